//! The operator's decisions since a restore, which take precedence over whatever members return.
//!
//! Changes of roles, and issues of the root, are ordered by their dates: a later one supersedes an
//! earlier one. A restored CA does not know which dates it has used since its backup, and its clock
//! may be behind those dates. A lost change could then override a new one. The CA therefore
//! remembers the changes that the operator makes during its recovery. Whenever a member shows it a
//! later date, the CA signs those changes again with an even later date.

use super::{database::META, error::CaError, rows::Row};
use ifrit_core::MemberId;
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// [Suffix](MemberId::suffix) of a member's id → [`RoleDecisions`].
const ROLES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("decisions");
/// Key in [`META`] that is present if the operator has set the timing.
const TIMING: &str = "timing_decided";

/// The role changes of one member.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RoleDecisions {
    pub(super) id: [u8; 32],
    /// The lowest revision under which any of the changes is in force.
    pub(super) revision: u64,
    /// Whether the member has each role.
    pub(super) roles: BTreeMap<String, bool>,
}

impl Row for RoleDecisions {
    const NAME: &'static str = "decisions";
}

pub(super) fn roles(
    write: &WriteTransaction,
    member: &[u8; 8],
) -> Result<Option<RoleDecisions>, CaError> {
    write
        .open_table(ROLES)?
        .get(&member[..])?
        .map(|row| RoleDecisions::decode(row.value()))
        .transpose()
}

pub(super) fn save_roles(
    write: &WriteTransaction,
    decisions: &RoleDecisions,
) -> Result<(), CaError> {
    let member = MemberId(decisions.id).suffix();
    write.open_table(ROLES)?.insert(&member[..], &decisions.encode()[..])?;
    Ok(())
}

pub(super) fn has_timing(write: &WriteTransaction) -> Result<bool, CaError> {
    Ok(write.open_table(META)?.get(TIMING)?.is_some())
}

pub(super) fn save_timing(write: &WriteTransaction) -> Result<(), CaError> {
    write.open_table(META)?.insert(TIMING, &[][..])?;
    Ok(())
}

/// Forgets all decisions, because the database has been restored again. The operator may have
/// reversed them after the backup.
pub(super) fn forget(write: &WriteTransaction) -> Result<(), CaError> {
    write.delete_table(ROLES)?;
    write.open_table(META)?.remove(TIMING)?;
    Ok(())
}
