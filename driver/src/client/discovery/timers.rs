//! A set of members with a time for each, which finds the earliest without a scan.

use ifrit_core::{MemberId, Mono};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Timers {
    by_member: BTreeMap<MemberId, Mono>,
    by_time: BTreeSet<(Mono, MemberId)>,
}

impl Timers {
    pub(super) fn len(&self) -> usize {
        self.by_member.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_member.is_empty()
    }

    pub(super) fn contains(&self, id: &MemberId) -> bool {
        self.by_member.contains_key(id)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.by_member.keys().copied()
    }

    pub(super) fn earliest(&self) -> Option<Mono> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Sets a member's time, and replaces any that it had.
    pub(super) fn insert(&mut self, id: MemberId, at: Mono) {
        self.remove(&id);
        self.by_member.insert(id, at);
        self.by_time.insert((at, id));
    }

    pub(super) fn remove(&mut self, id: &MemberId) {
        if let Some(at) = self.by_member.remove(id) {
            self.by_time.remove(&(at, *id));
        }
    }

    /// Removes and returns the member with the earliest time, if that time `is_due`.
    pub(super) fn pop_if(&mut self, is_due: impl FnOnce(Mono) -> bool) -> Option<MemberId> {
        let (_, id) = *self.by_time.first().filter(|(at, _)| is_due(*at))?;
        self.remove(&id);
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_is_due_only_at_its_latest_time() {
        let mut timers = Timers::default();
        let [first, second] = [1, 2].map(|n| MemberId([n; 32]));
        timers.insert(first, Mono::from_nanos(1));
        timers.insert(second, Mono::from_nanos(2));
        timers.insert(first, Mono::from_nanos(3));

        let mut pop = |now| timers.pop_if(|at| at <= Mono::from_nanos(now));
        assert_eq!([pop(1), pop(2), pop(2), pop(3)], [None, Some(second), None, Some(first)]);
        assert!(timers.is_empty());
    }
}
