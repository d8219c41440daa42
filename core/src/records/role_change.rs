//! Role changes, which are entries of revocation lists (R18).

use crate::{MemberId, certificate::Grant, codes::HASH_ROLE, crypto::hash};
use core::ops::RangeInclusive;

/// Starts the key of a role change. A member's id does so with probability 2⁻⁶⁴.
const MARKER: [u8; 8] = *b"ifritrol";

/// Withdraws a role from a member, unless it was [granted again](Grant::regranted) later. It also
/// asks the member to renew a certificate of an earlier [revision](Grant::revision); with an empty
/// role, it does only that.
///
/// In a revocation list, its [key](RoleChange::key) takes the place of a member's id, so it spreads
/// and expires like a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The [suffix](MemberId::suffix) of the member's id.
    pub member: [u8; 8],
    /// The first revision that reflects the change.
    pub revision: u64,
    role: [u8; 8],
}

impl RoleChange {
    /// Describes a change of one role.
    pub fn new(member: &MemberId, revision: u64, role: &str) -> Self {
        Self { member: member.suffix(), revision, role: role_hash(role) }
    }

    /// Decodes the id in a [`RevocationEntry`](super::RevocationEntry). Returns `None` for a
    /// member's id.
    pub fn from_key(key: &MemberId) -> Option<Self> {
        let &[MARKER, member, revision, role] = key.0.as_chunks().0 else { return None };
        Some(Self { member, revision: u64::from_be_bytes(revision), role })
    }

    /// Encodes the change as a marker, the member, the revision and the role's hash: 8 bytes each.
    pub fn key(&self) -> MemberId {
        let parts = [MARKER, self.member, self.revision.to_be_bytes(), self.role];
        MemberId(core::array::from_fn(|at| parts.as_flattened()[at]))
    }

    /// Returns the keys of the member's changes.
    pub fn keys(member: &MemberId) -> RangeInclusive<MemberId> {
        let key = |revision, role| Self { member: member.suffix(), revision, role }.key();
        key(0, [0; 8])..=key(u64::MAX, [u8::MAX; 8])
    }

    /// Removes the role from a grant, unless it was granted again later.
    pub fn apply(&self, grant: &mut Grant) {
        // Forget a regrant that this change overrides. One that remains protects the role.
        grant.regranted.retain(|role, revision| !self.affects(role) || *revision > self.revision);
        grant.roles.retain(|role| !self.affects(role) || grant.regranted.contains_key(role));
    }

    fn affects(&self, role: &str) -> bool {
        role_hash(role) == self.role
    }
}

fn role_hash(role: &str) -> [u8; 8] {
    hash(HASH_ROLE, &[role.as_bytes()]).as_chunks().0[0]
}
