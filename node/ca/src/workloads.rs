//! Binds each workload to one identity, and passes names on to replacement workloads.
//!
//! The second half of a workload's id is its [tag](Workload::tag), so that a restored CA recognises the
//! workload in a certificate or a revocation. The first half is random.

use super::{
    database::{Ca, read_meta},
    error::{CaError, Refusal},
    revoke::{REVOKED_TAGS, records},
    rows::CertificateRecord,
    tokens::Workload,
};
use ifrit_core::{MemberId, Wall, certificate::Grant, crypto::PublicKey};
use ifrit_node::pki::random;
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use std::collections::BTreeSet;

/// Tag → id, key, and the time of the latest token. Entries outlive ephemeral certificates, or a workload
/// could wait for other ring positions.
const WORKLOADS: TableDefinition<'_, &[u8], Binding> = TableDefinition::new("workloads");

type Binding = ([u8; 32], [u8; 65], u64);

impl Ca {
    /// Returns the workload's id and whether that is new, and binds it to `key`.
    /// `known` is the id that the key already has.
    pub(super) fn identify(
        &self,
        write: &WriteTransaction,
        workload: &Workload,
        key: &PublicKey,
        known: Option<MemberId>,
        now: Wall,
    ) -> Result<(MemberId, bool), Refusal> {
        if known.is_some_and(|id| tag(&id) != workload.tag) {
            return Err(Refusal::OtherWorkload);
        }
        if is_tag_revoked(write, &workload.tag)? {
            return Err(Refusal::Revoked);
        }
        if read_meta(&self.db, &workload.rule)?.is_some() {
            return Err(Refusal::RevokedRule(workload.rule.clone()));
        }
        let bound = binding(write, &workload.tag)?.map(|(id, ..)| MemberId(id));
        ifrit_core::planted!(TokenReused => let bound = None);
        let id = match known.or(bound) {
            Some(id) => id,
            None => {
                self.check_settled(write, now)?;
                let mut id = MemberId(random());
                id.0[16..].copy_from_slice(&workload.tag);
                id
            }
        };
        bind(write, &id, key, workload.issued)?
            .then_some((id, known.or(bound).is_none()))
            .ok_or(Refusal::OtherKey)
    }

    /// Revokes other workloads that hold the grant's name. Given the time of a new workload's token, these are the
    /// earlier ones of its scope. For a member that a restored CA has recovered, they are those of all other scopes.
    pub(super) fn supersede(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
        grant: &Grant,
        issued: Option<Wall>,
        now: Wall,
    ) -> Result<(), CaError> {
        let is_holder = |row: &CertificateRecord| {
            let names = row.grant.name.as_ref().zip(grant.name.as_ref());
            names.is_some_and(|(a, b)| a.eq_ignore_ascii_case(b))
                && (row.grant.scope == grant.scope) == issued.is_some()
        };
        let (mut earlier, issued) = (BTreeSet::new(), issued.unwrap_or(Wall(u64::MAX)));
        for (_, row) in records(write, is_holder)? {
            let holder = row.id()?;
            let is_earlier = binding(write, tag(&holder))?.is_some_and(|(.., at)| at < issued.0);
            if is_earlier
                && holder != *id
                && self.is_renewable(row.not_after()?, &row.grant, now)?
            {
                earlier.insert(holder);
            }
        }
        if !earlier.is_empty() {
            self.revoke_all(write, &earlier, ("superseded", &id.to_string()), now)?;
        }
        Ok(())
    }
}

/// Records a workload's identity and token. Returns `false` if it has another identity.
pub(super) fn bind(
    write: &WriteTransaction,
    id: &MemberId,
    key: &PublicKey,
    issued: Wall,
) -> Result<bool, CaError> {
    let (bound_id, bound_key, at) = binding(write, tag(id))?.unwrap_or((id.0, key.0, 0));
    let is_same = (bound_id, bound_key) == (id.0, key.0);
    if is_same {
        write.open_table(WORKLOADS)?.insert(tag(id), (id.0, key.0, at.max(issued.0)))?;
    }
    Ok(is_same)
}

fn binding(write: &WriteTransaction, tag: &[u8]) -> Result<Option<Binding>, CaError> {
    Ok(write.open_table(WORKLOADS)?.get(tag)?.map(|row| row.value()))
}

fn is_tag_revoked(write: &WriteTransaction, tag: &[u8]) -> Result<bool, CaError> {
    Ok(write.open_table(REVOKED_TAGS)?.get(tag)?.is_some())
}

fn tag(id: &MemberId) -> &[u8] {
    &id.0[16..]
}
