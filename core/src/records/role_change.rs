//! Role changes, which are entries of revocation lists (R14).

use crate::{
    certificate::Grant,
    codes::HASH_ROLE,
    crypto::hash,
    id::{IdPrefix, MemberId},
};
use core::ops::RangeInclusive;

/// Starts the key of a role change. A member's id does so with probability 2⁻⁶⁴.
const MARKER: [u8; 8] = *b"ifritrol";

/// States that the CA has granted or withdrawn a role. The role is void in the member's grants of an
/// earlier [revision](Grant::revision), and the member should renew its certificate.
///
/// In a revocation list, its [key](RoleChange::key) takes the place of a member's id, so it spreads
/// and expires like a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The first bytes of the member's id.
    pub member: IdPrefix,
    /// The first revision that reflects the change.
    pub revision: u64,
    role: [u8; 8],
}

impl RoleChange {
    /// Describes a change of one role.
    pub fn new(member: &MemberId, revision: u64, role: &str) -> Self {
        Self { member: member.prefix(), revision, role: role_hash(role) }
    }

    /// Decodes the id in a [`RevocationEntry`](super::RevocationEntry). Returns `None` for a member's id.
    pub fn from_key(key: &MemberId) -> Option<Self> {
        let &[MARKER, member, revision, role] = key.0.as_chunks().0 else { return None };
        Some(Self { member, revision: u64::from_be_bytes(revision), role })
    }

    /// Encodes the change as a marker, the member, the revision and the role's hash: 8 bytes each.
    pub fn key(&self) -> MemberId {
        let parts = [MARKER, self.member, self.revision.to_be_bytes(), self.role];
        MemberId(core::array::from_fn(|at| parts.as_flattened()[at]))
    }

    /// Returns the keys of the member's changes after `revision`.
    pub fn keys_after(member: &MemberId, revision: u64) -> RangeInclusive<MemberId> {
        let key = |revision, role| Self { member: member.prefix(), revision, role }.key();
        key(revision.saturating_add(1), [0; 8])..=key(u64::MAX, [u8::MAX; 8])
    }

    /// Removes the role from a grant that precedes this change.
    pub fn apply(&self, grant: &mut Grant) {
        grant.roles.retain(|role| role_hash(role) != self.role);
    }
}

fn role_hash(role: &str) -> [u8; 8] {
    hash(HASH_ROLE, &[role.as_bytes()]).as_chunks().0[0]
}
