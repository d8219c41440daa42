//! Decides when a newcomer has all values (R31).
//!
//! Only owners' signatures count: a note or an answer names the owner's current set. Nothing that a
//! third party says can delay or fake completion.

use crate::{MemberId, Mono};
use alloc::collections::BTreeMap;
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Completeness {
    is_complete: bool,
    /// The sequence number that each owner has named, until such a set arrives.
    missing: BTreeMap<MemberId, u64>,
    /// Start of the wait, which is limited because a Byzantine owner can name a set that it never
    /// provides.
    since: Option<Mono>,
}

impl Completeness {
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the owners whose sets are missing, or `None` before the wait has begun.
    pub(super) fn missing(&self) -> Option<impl Iterator<Item = &MemberId>> {
        self.since.map(|_| self.missing.keys())
    }

    pub(super) fn deadline(&self, timeout: Duration) -> Option<Mono> {
        self.since.map(|since| since + timeout)
    }

    pub(super) fn set_complete(&mut self) {
        *self = Self { is_complete: true, ..Self::default() };
    }

    pub(super) fn expect(&mut self, owner: MemberId, number: u64) {
        if !self.is_complete {
            let expected = self.missing.entry(owner).or_default();
            *expected = number.max(*expected);
        }
    }

    pub(super) fn on_set(&mut self, owner: &MemberId, number: u64) {
        if self.missing.get(owner).is_some_and(|expected| number >= *expected) {
            self.missing.remove(owner);
        }
    }

    /// Completes if nothing is missing and no further owner may turn out to be live (`may_grow`),
    /// or `timeout` after the first call.
    pub(super) fn poll(&mut self, may_grow: impl Fn() -> bool, timeout: Duration, now: Mono) {
        // `may_grow` scans the members that are not live. It is called last, so that an owner that
        // withholds a set cannot cause a scan on every poll.
        let is_waiting = !self.missing.is_empty() || may_grow();
        let since = *self.since.get_or_insert(now);
        if !is_waiting || now >= since + timeout {
            self.set_complete();
        }
    }

    /// See [`Values::assert_invariants`](super::Values::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(
            !self.is_complete || self.missing.is_empty(),
            "a member that is complete must not wait for any set"
        );
    }
}
