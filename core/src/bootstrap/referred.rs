//! Members referred by contacts (R9).
//!
//! A busy contact refers a newcomer to other members. Referred members never count towards the
//! required number of contacts, so a newcomer that obtained its records from them joins as
//! `unconfirmed` and keeps querying its contacts. By then its view matches theirs, and a sync is
//! never refused if the digests are equal.
//!
//! Attackers can keep a member busy only until their quotas run out (R8), but they can exhaust its
//! reserve for longer. This affects a member that has lost its disk: it does not count as a
//! newcomer, so it has to obtain the view from its suppliers.

use crate::{
    MemberId,
    limits::{INTRODUCED_ALL_MAX, INTRODUCED_MAX},
    membership::Membership,
    types::id::IdPrefix,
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
    /// Records a referral from `by` to the member `named`.
    pub(super) fn add(&mut self, by: MemberId, named: IdPrefix) {
        let count = self.members.values().filter(|status| status.by == by).count();
        let has_capacity = count < INTRODUCED_MAX && self.members.len() < INTRODUCED_ALL_MAX;
        let is_referrer = self.members.values().any(|status| status.by.prefix() == named);

        if has_capacity && !is_referrer {
            self.members.entry(named).or_insert(Status { by, was_tried: false, is_synced: false });
        }
    }

    /// See [`Bootstrap::assert_invariants`](super::Bootstrap::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(self.members.len() <= INTRODUCED_ALL_MAX, "too many referrals are stored");

        let count = |by: MemberId| self.members.values().filter(|status| status.by == by).count();
        debug_assert!(
            self.members.values().all(|status| count(status.by) <= INTRODUCED_MAX),
            "too many referrals from one contact are stored"
        );
    }

    pub(super) fn contains(&self, member: &MemberId) -> bool {
        self.members.contains_key(&member.prefix())
    }

    /// Stops waiting for `member` after a failed dial or a lost link.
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

    /// Removes the members that did not respond, so that they can be referred again.
    pub(super) fn retry(&mut self) {
        self.members.retain(|_, status| status.is_synced || !status.was_tried);
    }

    /// Returns the referred members whose records are known and that have yet to be dialled.
    pub(super) fn waiting(&self, members: &Membership) -> Vec<MemberId> {
        let waiting =
            self.members.iter().filter(|(_, status)| !status.is_synced && !status.was_tried);
        waiting.filter_map(|(id, _)| members.ix_by_prefix(id)).map(|ix| members.id(ix)).collect()
    }
}
