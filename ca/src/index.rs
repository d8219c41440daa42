//! Finds certificates, invites and revocations, so that no member's request reads a whole table.
//!
//! Opening a database adds what the index lacks, because an earlier version may have written to it.

use super::{
    database::{INVITES, ISSUED, META, REVOKED},
    error::CaError,
    rows::{CertificateRecord, InviteRecord, RevocationRecord, Row},
};
use ifrit_core::{MemberId, Wall};
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use std::collections::BTreeSet;

/// A [`Key`], and the serial number of a certificate that has it.
const CERTIFICATES: TableDefinition<'_, (&[u8], u64), ()> = TableDefinition::new("issued_index");
/// A name in lower case, and the hash of an invite that has it.
const NAMED_INVITES: TableDefinition<'_, (&str, &[u8]), ()> = TableDefinition::new("invites_index");
/// A time at which a revocation ends or has once ended, in milliseconds, and the revoked id.
const REVOCATIONS: TableDefinition<'_, (u64, &[u8]), ()> = TableDefinition::new("revoked_index");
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

/// Adds all rows that the index lacks.
pub(super) fn complete(write: &WriteTransaction) -> Result<(), CaError> {
    for entry in write.open_table(INVITES)?.iter()? {
        let (hash, stored) = entry?;
        add_invite(write, hash.value(), &InviteRecord::decode(stored.value())?)?;
    }

    for entry in write.open_table(REVOKED)?.iter()? {
        let (id, stored) = entry?;
        add_revocation(write, id.value(), &RevocationRecord::decode(stored.value())?)?;
    }
    add_certificates(write)
}

/// Adds the certificates that have been recorded since the last call.
pub(super) fn add_certificates(write: &WriteTransaction) -> Result<(), CaError> {
    let mut meta = write.open_table(META)?;
    let indexed = meta.get(INDEXED)?.and_then(|last| last.value().try_into().ok());
    let indexed = indexed.map(u64::from_be_bytes);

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

pub(super) fn add_revocation(
    write: &WriteTransaction,
    id: &[u8],
    row: &RevocationRecord,
) -> Result<(), CaError> {
    write.open_table(REVOCATIONS)?.insert((row.until_ms, id), ())?;
    Ok(())
}

/// Returns ids that include all whose revocation ends at `from` or later.
pub(super) fn revoked_until(
    write: &WriteTransaction,
    from: Wall,
) -> Result<BTreeSet<MemberId>, CaError> {
    let mut ids = BTreeSet::new();
    for entry in write.open_table(REVOCATIONS)?.range((from.as_unix_millis(), &[][..])..)? {
        let id = entry?.0.value().1.try_into();
        ids.insert(MemberId(id.map_err(|_| CaError::damaged(RevocationRecord::NAME))?));
    }
    Ok(ids)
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
        drop(ca);

        let ca = Ca::open(dir.path())?;
        let issue = |name| ca.issue_with(&generate_key().public_key(), &named(name), wall());
        for other in ["first", "second"] {
            assert!(matches!(issue("DB"), Err(CaError(Reason::NameOfMember { .. }))));
            assert!(matches!(issue("Web"), Err(CaError(Reason::NameOfInvite { .. }))));
            issue(other)?;
        }
        Ok(())
    }

    #[test]
    fn rows_that_an_earlier_version_adds_are_indexed() -> TestResult {
        let dir = tempfile::tempdir()?;
        let ca = Ca::init(dir.path(), &Default::default(), wall())?;
        let named = |name: &str| Grant::default().with_name(name);
        let issue =
            |ca: &Ca, name| ca.issue_with(&generate_key().public_key(), &named(name), wall());

        issue(&ca, "first")?;
        issue(&ca, "second")?;
        let ids = [ca.find("first", wall())?, ca.find("second", wall())?];
        ca.revoke(&ids[0], "", wall())?;
        ca.invite_with("x:1", 1, DAY, &named("web"), wall())?;

        // After a rollback, the index exists, but is not maintained.
        let write = ca.begin()?;
        write.open_table(REVOCATIONS)?.retain(|_, ()| false)?;
        write.open_table(NAMED_INVITES)?.retain(|_, ()| false)?;
        write.commit()?;
        drop(ca);

        let ca = Ca::open(dir.path())?;
        assert!(matches!(issue(&ca, "web"), Err(CaError(Reason::NameOfInvite { .. }))));

        ca.revoke(&ids[1], "", wall())?;
        let lists = ca.revocations()?;
        assert!(lists.lists().any(|list| ids.iter().all(|id| list.contains(id))));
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
