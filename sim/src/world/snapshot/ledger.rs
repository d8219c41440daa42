//! The commands that the real CA has acknowledged to its operator, and that must therefore take
//! effect.

use core::time::Duration;
use ifrit_core::{MemberId, Wall};
use std::collections::BTreeMap;

/// The operator's records. Empty in a run without the real CA.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// What is owed for each member, by index.
    pub(crate) members: Vec<Entry>,
    /// The last acknowledged patience, or `None` if a restore may have lost it.
    pub(crate) patience_ms: Option<u32>,
    /// The commands that the CA has refused although they were in order, each with the time since
    /// the last fault.
    pub(crate) refusals: Vec<(Duration, String)>,
}

/// The operator's records of one member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    /// Whether the operator has started it, and has not stopped it.
    pub(crate) is_wanted: bool,
    /// The ids under which it has run, oldest first.
    pub(crate) ids: Vec<MemberId>,
    /// The end of its certificate when it last ran.
    pub(crate) expires: Option<Wall>,
    /// The end of that certificate's root, if a rotation has replaced the root since.
    pub(crate) retired: Option<Wall>,
    /// Those of its ids that the operator has revoked.
    pub(crate) revoked: Vec<MemberId>,
    /// Whether the guide says that it may need a new invite.
    pub(crate) needs_invite: bool,
    pub(crate) roles: BTreeMap<String, Role>,
}

impl Entry {
    pub(crate) fn id(&self) -> Option<MemberId> {
        self.ids.last().copied()
    }

    /// Returns `true` if the member must be live in every view.
    pub(crate) fn is_owed(&self) -> bool {
        self.is_wanted
            && !self.needs_invite
            && !self.id().is_some_and(|id| self.revoked.contains(&id))
    }
}

/// The last acknowledged change of one role.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Role {
    /// Whether the member has the role, or `None` if the guide leaves that open.
    pub(crate) is_held: Option<bool>,
    pub(crate) revision: u64,
    pub(crate) is_in_backup: bool,
}
