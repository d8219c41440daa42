//! Notices when a set that its owner has named does not arrive (R31).
//!
//! Probes need no link, but values do. A member can therefore stay live while its stored values
//! grow old.

use crate::{MemberId, Mono};
use alloc::collections::{BTreeMap, BTreeSet, btree_map::Entry};
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Overdue {
    /// The first missing set of each owner. Later ones do not extend the wait.
    missing: BTreeMap<MemberId, Missing>,
    /// The sets that are not overdue yet, oldest first. Their timeout changes with the slowdown
    /// (R25).
    waiting: BTreeSet<(Mono, MemberId)>,
}

#[derive(Debug)]
struct Missing {
    number: u64,
    /// Time at which the set was named, or `None` once it is overdue.
    named: Option<Mono>,
}

impl Overdue {
    pub(super) fn expect(&mut self, owner: MemberId, number: u64, named: Mono) {
        if let Entry::Vacant(entry) = self.missing.entry(owner) {
            self.waiting.insert((named, owner));
            entry.insert(Missing { number, named: Some(named) });
        }
    }

    pub(super) fn on_set(&mut self, owner: &MemberId, number: u64) {
        let Some(missing) = self.missing.get(owner) else { return };
        if number < missing.number {
            return;
        }

        if let Some(named) = missing.named {
            let was_pending = self.waiting.remove(&(named, *owner));
            debug_assert!(was_pending, "a set that is not overdue yet must have a timer");
        }
        self.missing.remove(owner);
    }

    pub(super) fn contains(&self, owner: &MemberId) -> bool {
        self.missing.get(owner).is_some_and(|missing| missing.named.is_none())
    }

    pub(super) fn next(&self, timeout: Duration) -> Option<Mono> {
        self.waiting.first().map(|(named, _)| *named + timeout)
    }

    /// Returns an owner whose set has just become overdue.
    pub(super) fn poll(&mut self, timeout: Duration, now: Mono) -> Option<MemberId> {
        if self.next(timeout)? > now {
            return None;
        }

        let (_, owner) = self.waiting.pop_first()?;
        debug_assert!(self.missing.contains_key(&owner), "a timer must belong to a missing set");
        self.missing.get_mut(&owner)?.named = None;
        Some(owner)
    }

    /// See [`Values::assert_invariants`](super::Values::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(
            self.waiting.len() <= self.missing.len(),
            "a missing set must have at most one timer"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r31_set_is_overdue_from_its_first_timeout_until_it_arrives() {
        let mut overdue = Overdue::default();
        let owner = MemberId([1; 32]);
        let timeout = Duration::from_secs(1);

        for number in [10, 20] {
            let named = Mono(0) + Duration::from_secs(number);
            let due = named + timeout;
            overdue.expect(owner, number, named);
            overdue.expect(owner, number + 1, named + timeout / 2);
            overdue.on_set(&owner, number - 1);

            assert_eq!(overdue.poll(timeout, Mono(due.0 - 1)), None);
            assert_eq!(overdue.poll(timeout * 2, due), None, "a slow member waits longer");
            assert!(!overdue.contains(&owner));
            assert_eq!((overdue.poll(timeout, due), overdue.contains(&owner)), (Some(owner), true));

            overdue.on_set(&owner, number);
            assert_eq!((overdue.next(timeout), overdue.contains(&owner)), (None, false));
        }
    }
}
