//! Finds certificates and invites by name or member, so that no member's request reads a whole table.
//!
//! Each use first adds what the index lacks. That fills it in the database of an earlier version.

use super::{
    database::{INVITES, ISSUED, META},
    error::CaError,
    rows::{CertificateRecord, InviteRecord, Row},
};
use ifrit_core::MemberId;
use redb::{ReadableTable, TableDefinition, WriteTransaction};

/// A [`Key`], and the serial number of a certificate that has it.
const CERTIFICATES: TableDefinition<'_, (&[u8], u64), ()> = TableDefinition::new("issued_index");
/// A name in lower case, and the hash of an invite that has it.
const NAMED_INVITES: TableDefinition<'_, (&str, &[u8]), ()> = TableDefinition::new("invites_index");
/// The entry of [`META`] with the last serial number that has been indexed.
const INDEXED: &str = "indexed";

/// A property by which certificates are found.
#[derive(Clone, Copy)]
pub(super) enum Key<'a> {
    Name(&'a str),
    /// The [suffix](MemberId::suffix) of an id, which is all that a change of roles names.
    Member([u8; 8]),
}

impl Key<'_> {
    fn encode(self) -> Vec<u8> {
        match self {
            Self::Name(name) => [b"n", name.to_ascii_lowercase().as_bytes()].concat(),
            Self::Member(suffix) => [&b"m"[..], &suffix].concat(),
        }
    }
}

fn keys(row: &CertificateRecord) -> Result<impl Iterator<Item = Vec<u8>>, CaError> {
    let keys = [Some(Key::Member(row.id()?.suffix())), row.grant.name.as_deref().map(Key::Name)];
    Ok(keys.into_iter().flatten().map(Key::encode))
}

/// Adds the certificates that have been recorded since the last call, and at first all invites.
pub(super) fn update(write: &WriteTransaction) -> Result<(), CaError> {
    let mut meta = write.open_table(META)?;
    let indexed = meta.get(INDEXED)?.and_then(|last| last.value().try_into().ok());
    let indexed = indexed.map(u64::from_be_bytes);

    if indexed.is_none() {
        for entry in write.open_table(INVITES)?.iter()? {
            let (hash, stored) = entry?;
            add_invite(write, hash.value(), &InviteRecord::decode(stored.value())?)?;
        }
    }

    let mut last = indexed.unwrap_or(0);
    for entry in write.open_table(ISSUED)?.range(last + 1..)? {
        let (serial, row) = entry?;
        last = serial.value();
        for key in keys(&CertificateRecord::decode(row.value())?)? {
            write.open_table(CERTIFICATES)?.insert((&key[..], last), ())?;
        }
    }

    if indexed != Some(last) {
        meta.insert(INDEXED, &last.to_be_bytes()[..])?;
    }
    Ok(())
}

/// Returns the certificates that have `key`, with their serial numbers, oldest first.
pub(super) fn certificates(
    write: &WriteTransaction,
    key: Key<'_>,
) -> Result<Vec<(u64, CertificateRecord)>, CaError> {
    update(write)?;
    let (issued, key) = (write.open_table(ISSUED)?, key.encode());

    let mut found = Vec::new();
    for entry in write.open_table(CERTIFICATES)?.range((&key[..], 0)..=(&key[..], u64::MAX))? {
        let (_, serial) = entry?.0.value();
        if let Some(row) = issued.get(serial)? {
            found.push((serial, CertificateRecord::decode(row.value())?));
        }
    }
    Ok(found)
}

/// Returns a member's certificates with their serial numbers, oldest first.
pub(super) fn certificates_of(
    write: &WriteTransaction,
    id: &MemberId,
) -> Result<Vec<(u64, CertificateRecord)>, CaError> {
    let mut found = certificates(write, Key::Member(id.suffix()))?;
    found.retain(|(_, row)| row.is_of(id));
    Ok(found)
}

pub(super) fn remove_certificate(
    write: &WriteTransaction,
    serial: u64,
    row: &CertificateRecord,
) -> Result<(), CaError> {
    for key in keys(row)? {
        write.open_table(CERTIFICATES)?.remove((&key[..], serial))?;
    }
    Ok(())
}

pub(super) fn add_invite(
    write: &WriteTransaction,
    hash: &[u8],
    invite: &InviteRecord,
) -> Result<(), CaError> {
    if let Some(name) = &invite.grant.name {
        write.open_table(NAMED_INVITES)?.insert((&*name.to_ascii_lowercase(), hash), ())?;
    }
    Ok(())
}

/// Returns the invites that have `name`, with their hashes.
pub(super) fn invites(
    write: &WriteTransaction,
    name: &str,
) -> Result<Vec<(Vec<u8>, InviteRecord)>, CaError> {
    update(write)?;
    let (invites, name) = (write.open_table(INVITES)?, name.to_ascii_lowercase());

    let mut found = Vec::new();
    let range = (&*name, &[][..])..=(&*name, &[u8::MAX; 32][..]);
    for entry in write.open_table(NAMED_INVITES)?.range(range)? {
        let hash = entry?.0.value().1.to_vec();
        if let Some(stored) = invites.get(&hash[..])? {
            found.push((hash, InviteRecord::decode(stored.value())?));
        }
    }
    Ok(found)
}

pub(super) fn remove_invite(
    write: &WriteTransaction,
    hash: &[u8],
    invite: &InviteRecord,
) -> Result<(), CaError> {
    if let Some(name) = &invite.grant.name {
        write.open_table(NAMED_INVITES)?.remove((&*name.to_ascii_lowercase(), hash))?;
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ca, Grant, ephemeral, error::Reason, wall};
    use ifrit_core::crypto::Signer;
    use ifrit_node::pki::generate_key;
    use redb::ReadableTableMetadata;
    use std::time::Duration;

    const DAY: Duration = Duration::from_hours(24);

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    #[test]
    fn database_without_the_index_keeps_its_names() -> TestResult {
        let dir = tempfile::tempdir()?;
        let ca = Ca::init(dir.path(), &Default::default(), wall())?;
        let named = |name: &str| Grant::default().with_name(name);
        ca.issue_with(&generate_key().public_key(), &named("db"), wall())?;
        ca.invite_with("x:1", 1, DAY, &named("web"), wall())?;

        let write = ca.begin()?;
        assert!(write.delete_table(CERTIFICATES)? && write.delete_table(NAMED_INVITES)?);
        write.open_table(META)?.remove(INDEXED)?;
        write.commit()?;

        let issue = |name| ca.issue_with(&generate_key().public_key(), &named(name), wall());
        for other in ["first", "second"] {
            assert!(matches!(issue("DB"), Err(CaError(Reason::NameOfMember { .. }))));
            assert!(matches!(issue("Web"), Err(CaError(Reason::NameOfInvite { .. }))));
            issue(other)?;
        }
        Ok(())
    }

    #[test]
    fn forgotten_certificate_leaves_the_index() -> TestResult {
        let dir = tempfile::tempdir()?;
        let ca = Ca::init(dir.path(), &Default::default(), wall())?;
        let grant = Grant::default().with_name("job").ephemeral();
        ca.issue_with(&generate_key().public_key(), &grant, wall())?;

        let write = ca.begin()?;
        assert_eq!(write.open_table(CERTIFICATES)?.len()?, 2);
        ephemeral::forget_due(&write, wall() + DAY)?;
        assert_eq!(write.open_table(CERTIFICATES)?.len()?, 0);
        Ok(())
    }
}
