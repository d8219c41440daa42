//! Stores the identity to which each workload is bound, and the rule behind each scope.

use super::{error::CaError, tokens::Workload};
use ifrit_core::{MemberId, Wall, certificate::Grant, crypto::PublicKey};
use redb::{ReadableTable, TableDefinition, WriteTransaction};

/// Tag → id, key, and the time of the latest token. Entries outlive ephemeral certificates.
/// Otherwise a workload could let its certificate expire to get a new id, and with it new positions
/// on the rings.
const WORKLOADS: TableDefinition<'_, &[u8], StoredBinding> = TableDefinition::new("workloads");

/// Scope → the trust rule that the scope belongs to. A certificate states only its scope, and a
/// restore may lose the record that names its rule.
const RULES: TableDefinition<'_, u64, &str> = TableDefinition::new("rules");

/// The fields of a [`Binding`], in order.
type StoredBinding = ([u8; 32], [u8; 65], u64);

/// The identity to which a workload is bound.
pub(super) struct Binding {
    pub(super) id: MemberId,
    pub(super) key: PublicKey,
    /// Issue time of the workload's latest token.
    pub(super) issued: Wall,
}

/// Records a workload's identity and token. Returns `false` if it has another identity.
pub(super) fn bind(
    write: &WriteTransaction,
    id: &MemberId,
    key: &PublicKey,
    issued: Wall,
) -> Result<bool, CaError> {
    let latest = match binding(write, tag(id))? {
        Some(bound) if bound.id != *id || bound.key != *key => return Ok(false),
        Some(bound) => bound.issued.max(issued),
        None => issued,
    };

    write.open_table(WORKLOADS)?.insert(tag(id), (id.0, key.0, latest.as_unix_millis()))?;
    Ok(true)
}

pub(super) fn record_rule(write: &WriteTransaction, workload: &Workload) -> Result<(), CaError> {
    if let Some(scope) = workload.grant.scope {
        write.open_table(RULES)?.insert(scope, &*workload.rule)?;
    }
    Ok(())
}

/// Returns the rule that has issued a grant, if any workload of its scope is known to have
/// enrolled.
pub(super) fn rule_of(write: &WriteTransaction, grant: &Grant) -> Result<Option<String>, CaError> {
    let Some(scope) = grant.scope else { return Ok(None) };
    Ok(write.open_table(RULES)?.get(scope)?.map(|rule| rule.value().into()))
}

pub(super) fn binding(write: &WriteTransaction, tag: &[u8]) -> Result<Option<Binding>, CaError> {
    let stored = write.open_table(WORKLOADS)?.get(tag)?.map(|row| row.value());
    Ok(stored.map(|(id, key, issued_ms)| Binding {
        id: MemberId(id),
        key: PublicKey(key),
        issued: Wall::from_unix_millis(issued_ms),
    }))
}

/// Returns the second half of an ID, which for a workload is its [tag](Workload::tag).
pub(super) fn tag(id: &MemberId) -> &[u8] {
    &id.0[16..]
}
