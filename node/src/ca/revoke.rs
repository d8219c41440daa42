//! Revocations: the CA's records, and the signed list for the members (R14).

use super::{
    database::{Ca, HEARD, ISSUED, MEMBER_VALIDITY, META, OPERATOR, log, read_meta},
    error::CaError,
    rows::{CertificateRecord, RevocationRecord, Row},
};
use crate::pki::{authority::Authority, identity::pem};
use data_encoding::BASE64;
use ifrit_core::{
    MemberId, Wall,
    records::{RevocationEntry, RevocationFields, Revocations},
};
use redb::{ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use std::collections::BTreeSet;

/// Member id → [`RevocationRecord`].
pub(super) const REVOKED: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("revoked");
/// Characters of a reason that are stored.
const REASON_MAX: usize = 200;
/// The minimum length of an id's beginning. Shorter ones match too many members.
const PREFIX_MIN: usize = 4;

impl Ca {
    /// Revokes a member and returns the new revocation list. Members that receive the list remove the member
    /// at once and permanently. Its key gets no more certificates. Repeating this has no effect.
    ///
    /// The list contains revoked members that still have an unexpired certificate; others are excluded
    /// anyway. Its sequence number is the clock in ms, or the last number plus one if that is higher. So a CA
    /// that was restored from a backup does not use a number twice. But it does not know the revocations
    /// since that backup, and its next list would admit those members again. Revoke them again.
    ///
    /// # Errors
    /// [`CaError::NoMember`], [`CaError::TooManyRevoked`], or a problem with the database. Nothing was
    /// changed.
    pub fn revoke(&self, id: &MemberId, reason: &str, now: Wall) -> Result<Revocations, CaError> {
        self.revoke_until(id, reason, None, now)
    }

    /// Revokes a member that the CA does not know, because it enrolled after the backup from which the CA was
    /// restored. Its certificate is assumed to have the current lifetime, or the default one if that is
    /// longer.
    ///
    /// # Errors
    /// [`CaError::TooManyRevoked`], or a problem with the database. Nothing was changed.
    pub fn revoke_unknown(&self, id: &MemberId, reason: &str, now: Wall) -> Result<Revocations, CaError> {
        let until = (now + self.lifetime()?.max(MEMBER_VALIDITY)).min(self.root().not_after);
        self.revoke_until(id, reason, Some(until), now)
    }

    /// `unknown` allows a member that the CA does not know. It is the assumed end of its certificate.
    fn revoke_until(
        &self,
        id: &MemberId,
        reason: &str,
        unknown: Option<Wall>,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        let write = self.begin()?;
        if is_revoked(&write, id)? {
            return self.revocations()?.ok_or(CaError::Damaged("revocations"));
        }
        let until = self.last_end(&write, id)?.or(unknown);
        let until = until.ok_or_else(|| CaError::NoMember(id.to_string()))?;
        let reason: String = reason.chars().filter(|c| !c.is_control()).take(REASON_MAX).collect();
        let row = RevocationRecord { at_ms: now.0, until_ms: until.0, reason };
        write.open_table(REVOKED)?.insert(&id.0[..], &row.encode()[..])?;
        write.open_table(HEARD)?.remove(&id.0[..])?;
        let list = self.sign_list(&self.authority(), &write, now)?;
        let why = if row.reason.is_empty() { String::new() } else { format!(": {}", row.reason) };
        log(&write, now, "revoke", &format!("{id}{why}"), OPERATOR)?;
        write.commit()?;
        Ok(list)
    }

    /// The latest list; `None` if no member was ever revoked.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn revocations(&self) -> Result<Option<Revocations>, CaError> {
        let Some(bytes) = read_meta(&self.db, "revocations")? else { return Ok(None) };
        let list = Revocations::parse(&bytes, &self.root().params);
        list.map(Some).map_err(|_| CaError::Damaged("revocations"))
    }

    /// The member with this id, or whose id starts with this text (at least four characters, with or without
    /// `m-`).
    ///
    /// # Errors
    /// [`CaError::NoMember`] if there is none, [`CaError::Ambiguous`] if there are several.
    pub fn find(&self, text: &str) -> Result<MemberId, CaError> {
        if let Ok(id) = text.parse() {
            return Ok(id);
        }
        let none = || CaError::NoMember(text.to_owned());
        let lower = text.to_ascii_lowercase();
        let prefix = lower.strip_prefix("m-").unwrap_or(&lower);
        if prefix.len() < PREFIX_MIN {
            return Err(none());
        }
        let read = self.db.begin_read()?;
        let issued = read.open_table(ISSUED)?;
        let mut found = BTreeSet::new();
        for entry in issued.iter()? {
            let id = CertificateRecord::decode(entry?.1.value())?.id()?;
            if id.base32().starts_with(prefix) {
                found.insert(id);
            }
        }
        match found.len() {
            0 | 1 => found.pop_first().ok_or_else(none),
            _ => Err(CaError::Ambiguous(text.to_owned())),
        }
    }

    /// When the last certificate of a member expires; `None` if it never had one. O(all certificates), which
    /// is fine because revocations are rare.
    fn last_end(&self, write: &WriteTransaction, id: &MemberId) -> Result<Option<Wall>, CaError> {
        let issued = write.open_table(ISSUED)?;
        let mut last = None;
        for entry in issued.iter()? {
            let row = CertificateRecord::decode(entry?.1.value())?;
            if row.id()? == *id {
                last = last.max(Some(self.end_of(&row.der()?)?));
            }
        }
        Ok(last)
    }

    /// Signs and stores the list of revoked members. During a change of root, the list also contains the new
    /// root.
    pub(super) fn sign_list(
        &self,
        authority: &Authority,
        write: &WriteTransaction,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        let root = authority.root();
        let allowance = std::time::Duration::from_secs(u64::from(root.params.max_clock_skew_s));
        let mut entries = Vec::new();
        for entry in write.open_table(REVOKED)?.iter()? {
            let (id, row) = entry?;
            let id = MemberId(id.value().try_into().map_err(|_| CaError::Damaged(RevocationRecord::NAME))?);
            let until = Wall(RevocationRecord::decode(row.value())?.until_ms);
            // According to every acceptable clock.
            if until + allowance * 2 >= now {
                entries.push(RevocationEntry { id, until });
            }
        }
        let last = self.revocations()?.map_or(0, |list| list.sequence());
        let sequence = now.0.max(last.saturating_add(1));
        let follows = root.former().is_some_and(|former| former.until + allowance * 2 >= now);
        let succession = if follows { root.bundle() } else { Vec::new() };
        let fields = RevocationFields { sequence, entries, succession };
        let list = fields.sign(&root.params, &mut authority.key().clone());
        let list = list.ok_or(CaError::TooManyRevoked)?;
        write.open_table(META)?.insert("revocations", list.signed().bytes())?;
        Ok(list)
    }

    /// Whether the member was ever revoked.
    pub(super) fn was_revoked(&self, id: &MemberId) -> Result<bool, CaError> {
        match self.db.begin_read()?.open_table(REVOKED) {
            Ok(table) => Ok(table.get(&id.0[..])?.is_some()),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

pub(super) fn is_revoked(write: &WriteTransaction, id: &MemberId) -> Result<bool, CaError> {
    Ok(write.open_table(REVOKED)?.get(&id.0[..])?.is_some())
}

/// The PEM label of a list.
const LABEL: &str = "IFRIT REVOCATIONS";

/// A list as PEM, with the label `IFRIT REVOCATIONS`.
pub fn list_to_pem(list: &Revocations) -> String {
    pem(LABEL, list.signed().bytes())
}

/// Reads a signed list from PEM without checking it. `None` if there is none.
pub fn list_from_pem(text: &str) -> Option<Vec<u8>> {
    let body = text.split_once(&format!("-----BEGIN {LABEL}-----"))?.1;
    let body = body.split_once(&format!("-----END {LABEL}-----"))?.0;
    let body: String = body.split_whitespace().collect();
    BASE64.decode(body.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::identity::generate_key;
    use ifrit_core::{
        NetworkId,
        params::{NetworkParams, NetworkSpec},
    };

    #[test]
    fn a_list_comes_back_from_its_file_whatever_stands_around_it() {
        let network = NetworkParams::new(NetworkId([3; 32]), &NetworkSpec::default()).expect("defaults");
        let entries = (0..9).map(|n| RevocationEntry { id: MemberId([n; 32]), until: Wall(7) }).collect();
        let list = RevocationFields { sequence: 5, entries, succession: vec![] }
            .sign(&network, &mut generate_key())
            .expect("few");
        let text = format!("revoked on Monday\r\n{}\nthanks", list_to_pem(&list).replace('\n', "\r\n"));
        assert_eq!(list_from_pem(&text).as_deref(), Some(list.signed().bytes()));
        assert_eq!(list_from_pem(&text.replace("REVOCATIONS", "CERTIFICATE")), None);
        assert_eq!(
            list_from_pem("-----BEGIN IFRIT REVOCATIONS-----\n!\n-----END IFRIT REVOCATIONS-----"),
            None
        );
    }
}
