//! Members that others named (R16).
//!
//! A contact that is too busy names other members to ask instead. These never count among the c contacts. So a newcomer
//! that got its records from them has joined `unconfirmed`, and keeps asking its contacts. By then its view equals
//! theirs, and a comparison that finds equal digests is never refused.
//!
//! Liars can keep a member busy only for as long as their quotas last (R13). They can use up its reserve for longer. That
//! matters to a member that has lost its disk: it is no newcomer, so it gets the view from its suppliers.

use crate::{
    id::{IdPrefix, MemberId},
    limits::{INTRODUCED_ALL_MAX, INTRODUCED_MAX},
    membership::Membership,
};
use alloc::{collections::BTreeMap, vec::Vec};

#[derive(Debug, Default)]
pub(super) struct Referred {
    members: BTreeMap<IdPrefix, Status>,
}

#[derive(Clone, Copy, Debug)]
struct Status {
    by: MemberId,
    was_tried: bool,
    is_synced: bool,
}

impl Referred {
    /// `by` named a member to ask instead of itself.
    pub(super) fn add(&mut self, by: MemberId, named: IdPrefix) {
        let count = self.members.values().filter(|status| status.by == by).count();
        let has_room = count < INTRODUCED_MAX && self.members.len() < INTRODUCED_ALL_MAX;
        if has_room && !self.members.values().any(|status| status.by.prefix() == named) {
            self.members.entry(named).or_insert(Status { by, was_tried: false, is_synced: false });
        }
    }

    pub(super) fn contains(&self, member: &MemberId) -> bool {
        self.members.contains_key(&member.prefix())
    }

    /// It has no link, or lost it: do not wait for it.
    pub(super) fn on_tried(&mut self, member: &MemberId) {
        if let Some(status) = self.members.get_mut(&member.prefix()) {
            status.was_tried = true;
        }
    }

    pub(super) fn on_synced(&mut self, member: &MemberId) {
        if let Some(status) = self.members.get_mut(&member.prefix()) {
            status.is_synced = true;
        }
    }

    pub(super) fn is_synced(&self, member: &MemberId) -> bool {
        self.members.get(&member.prefix()).is_some_and(|status| status.is_synced)
    }

    pub(super) fn is_any_synced(&self) -> bool {
        self.members.values().any(|status| status.is_synced)
    }

    /// Forgets those that did not answer, so that they can be named again.
    pub(super) fn retry(&mut self) {
        self.members.retain(|_, status| status.is_synced || !status.was_tried);
    }

    /// Members that are still to be dialled, and whose records are known.
    pub(super) fn waiting(&self, members: &Membership) -> Vec<MemberId> {
        let waiting = self.members.iter().filter(|(_, status)| !status.is_synced && !status.was_tried);
        waiting.filter_map(|(id, _)| members.ix_by_prefix(id)).map(|ix| members.id(ix)).collect()
    }
}
