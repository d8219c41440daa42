//! Revocation records, and the signed revocation list that is distributed to members (R14).

use super::{
    database::{CHECK_INS, Ca, ISSUED, MEMBER_VALIDITY, META, OPERATOR, log, read_meta},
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

/// Member ID → [`RevocationRecord`].
pub(super) const REVOKED: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("revoked");
/// Maximum number of characters stored for a revocation reason.
const REASON_MAX: usize = 200;
/// Minimum length of an ID prefix. Shorter prefixes match too many members.
const PREFIX_MIN: usize = 4;

impl Ca {
    /// Revokes a member and returns the new revocation list. Members that receive the list remove
    /// the revoked member immediately and permanently, and no more certificates are issued for its
    /// key. This operation is idempotent.
    ///
    /// The list contains only revoked members that still have an unexpired certificate, since
    /// expired members are rejected anyway. Its sequence number is the current time in
    /// milliseconds, or the previous number plus one if that is higher, so a CA restored from a
    /// backup never reuses a number. However, a restored CA is unaware of revocations made after
    /// the backup, and its next list would readmit those members. They must be revoked again.
    ///
    /// # Errors
    /// Returns [`CaError::NoMember`], [`CaError::TooManyRevoked`] or a database error. The database
    /// is left unchanged.
    pub fn revoke(&self, id: &MemberId, reason: &str, now: Wall) -> Result<Revocations, CaError> {
        self.revoke_until(id, reason, None, now)
    }

    /// Revokes a member that is missing from the database because it enrolled after the backup from
    /// which the CA was restored. Its certificate is assumed to have the configured lifetime or the
    /// default lifetime, whichever is longer.
    ///
    /// # Errors
    /// Returns [`CaError::TooManyRevoked`] or a database error. The database is left unchanged.
    pub fn revoke_unknown(
        &self,
        id: &MemberId,
        reason: &str,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        let until = (now + self.lifetime()?.max(MEMBER_VALIDITY)).min(self.root().not_after);
        self.revoke_until(id, reason, Some(until), now)
    }

    /// Revokes a member. If `assumed_expiry` is set, a member that is not in the database is
    /// revoked until that time.
    fn revoke_until(
        &self,
        id: &MemberId,
        reason: &str,
        assumed_expiry: Option<Wall>,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        let write = self.begin()?;
        if is_revoked(&write, id)? {
            return self.revocations()?.ok_or(CaError::Damaged("revocations"));
        }
        let until = self.latest_expiry(&write, id)?.or(assumed_expiry);
        let until = until.ok_or_else(|| CaError::NoMember(id.to_string()))?;
        let reason: String = reason.chars().filter(|c| !c.is_control()).take(REASON_MAX).collect();
        let row = RevocationRecord { at_ms: now.0, until_ms: until.0, reason };
        write.open_table(REVOKED)?.insert(&id.0[..], &row.encode()[..])?;
        write.open_table(CHECK_INS)?.remove(&id.0[..])?;
        let list = self.sign_list(&self.authority(), &write, now)?;
        let suffix =
            if row.reason.is_empty() { String::new() } else { format!(": {}", row.reason) };
        log(&write, now, "revoke", &format!("{id}{suffix}"), OPERATOR)?;
        write.commit()?;
        Ok(list)
    }

    /// Returns the latest revocation list, or `None` if no list has been issued yet.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn revocations(&self) -> Result<Option<Revocations>, CaError> {
        let Some(bytes) = read_meta(&self.db, "revocations")? else { return Ok(None) };
        let list = Revocations::parse(&bytes, &self.root().params);
        list.map(Some).map_err(|_| CaError::Damaged("revocations"))
    }

    /// Looks up a member by its full ID or by an ID prefix (at least four characters, with or
    /// without `m-`).
    ///
    /// # Errors
    /// Returns [`CaError::NoMember`] if no member matches, or [`CaError::Ambiguous`] if more than
    /// one does.
    pub fn find(&self, text: &str) -> Result<MemberId, CaError> {
        if let Ok(id) = text.parse() {
            return Ok(id);
        }
        let not_found = || CaError::NoMember(text.to_owned());
        let lower = text.to_ascii_lowercase();
        let prefix = lower.strip_prefix("m-").unwrap_or(&lower);
        if prefix.len() < PREFIX_MIN {
            return Err(not_found());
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
            0 | 1 => found.pop_first().ok_or_else(not_found),
            _ => Err(CaError::Ambiguous(text.to_owned())),
        }
    }

    /// Returns the latest expiry among a member's certificates, or `None` if it never had one.
    /// Scans all certificates, which is acceptable because revocations are rare.
    fn latest_expiry(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
    ) -> Result<Option<Wall>, CaError> {
        let issued = write.open_table(ISSUED)?;
        let mut last = None;
        for entry in issued.iter()? {
            let row = CertificateRecord::decode(entry?.1.value())?;
            if row.id()? == *id {
                last = last.max(Some(self.effective_expiry(&row.der()?)?));
            }
        }
        Ok(last)
    }

    /// Signs and stores the revocation list. During a root rotation, the list also contains the new
    /// root.
    pub(super) fn sign_list(
        &self,
        authority: &Authority,
        write: &WriteTransaction,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        let root = authority.root();
        let max_clock_skew = root.params.max_clock_skew();
        let mut entries = Vec::new();
        for entry in write.open_table(REVOKED)?.iter()? {
            let (id, row) = entry?;
            let id = MemberId(
                id.value().try_into().map_err(|_| CaError::Damaged(RevocationRecord::NAME))?,
            );
            let until = Wall(RevocationRecord::decode(row.value())?.until_ms);
            // Keep the entry until the certificate has expired for every member, allowing for clock
            // skew.
            if until + max_clock_skew * 2 >= now {
                entries.push(RevocationEntry { id, until });
            }
        }
        let last = self.revocations()?.map_or(0, |list| list.sequence());
        let sequence = now.0.max(last.saturating_add(1));
        let is_rotating =
            root.former().is_some_and(|former| former.until + max_clock_skew * 2 >= now);
        let succession = if is_rotating { root.bundle() } else { Vec::new() };
        let fields = RevocationFields { sequence, entries, succession };
        let list = fields.sign(&root.params, &mut authority.key().clone());
        let list = list.ok_or(CaError::TooManyRevoked)?;
        write.open_table(META)?.insert("revocations", list.signed().bytes())?;
        Ok(list)
    }

    /// Returns `true` if the member was ever revoked.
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

/// PEM label of a revocation list.
const LABEL: &str = "IFRIT REVOCATIONS";

/// Encodes a revocation list as PEM with the label `IFRIT REVOCATIONS`.
pub fn list_to_pem(list: &Revocations) -> String {
    pem(LABEL, list.signed().bytes())
}

/// Extracts a signed revocation list from PEM without verifying it. Returns `None` if `text`
/// contains no list.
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
    fn pem_round_trip_ignores_surrounding_text() {
        let network = NetworkParams::new(NetworkId([3; 32]), &NetworkSpec::default())
            .expect("default parameters are valid");
        let entries =
            (0..9).map(|n| RevocationEntry { id: MemberId([n; 32]), until: Wall(7) }).collect();
        let list = RevocationFields { sequence: 5, entries, succession: vec![] }
            .sign(&network, &mut generate_key())
            .expect("list is within the size limit");
        let text =
            format!("revoked on Monday\r\n{}\nthanks", list_to_pem(&list).replace('\n', "\r\n"));
        assert_eq!(list_from_pem(&text).as_deref(), Some(list.signed().bytes()));
        assert_eq!(list_from_pem(&text.replace("REVOCATIONS", "CERTIFICATE")), None);
        assert_eq!(
            list_from_pem("-----BEGIN IFRIT REVOCATIONS-----\n!\n-----END IFRIT REVOCATIONS-----"),
            None
        );
    }
}
