//! Notices when a set that its owner has named does not arrive (R31).
//!
//! Probes need no link, but values do. A member can therefore stay live while its stored values
//! grow old.

use crate::{MemberId, Mono};
use alloc::collections::{BTreeMap, BTreeSet, btree_map::Entry};

#[derive(Debug, Default)]
pub(super) struct Overdue {
    /// The first missing set of each owner. Later ones do not extend its deadline.
    missing: BTreeMap<MemberId, Missing>,
    deadlines: BTreeSet<(Mono, MemberId)>,
}

#[derive(Debug)]
struct Missing {
    number: u64,
    /// `None` once it has passed.
    deadline: Option<Mono>,
}

impl Overdue {
    pub(super) fn expect(&mut self, owner: MemberId, number: u64, deadline: Mono) {
        if let Entry::Vacant(entry) = self.missing.entry(owner) {
            self.deadlines.insert((deadline, owner));
            entry.insert(Missing { number, deadline: Some(deadline) });
        }
    }

    pub(super) fn on_set(&mut self, owner: &MemberId, number: u64) {
        let Some(missing) = self.missing.get(owner) else { return };
        if number < missing.number {
            return;
        }

        if let Some(deadline) = missing.deadline {
            let was_pending = self.deadlines.remove(&(deadline, *owner));
            debug_assert!(was_pending, "a set that is not overdue yet must have a timer");
        }
        self.missing.remove(owner);
    }

    pub(super) fn contains(&self, owner: &MemberId) -> bool {
        self.missing.get(owner).is_some_and(|missing| missing.deadline.is_none())
    }

    pub(super) fn next(&self) -> Option<Mono> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns an owner whose set has just become overdue.
    pub(super) fn poll(&mut self, now: Mono) -> Option<MemberId> {
        if self.next()? > now {
            return None;
        }

        let (_, owner) = self.deadlines.pop_first()?;
        debug_assert!(self.missing.contains_key(&owner), "a timer must belong to a missing set");
        self.missing.get_mut(&owner)?.deadline = None;
        Some(owner)
    }

    /// See [`Values::assert_invariants`](super::Values::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(
            self.deadlines.len() <= self.missing.len(),
            "a missing set must have at most one timer"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r31_set_is_overdue_from_its_first_deadline_until_it_arrives() {
        let mut overdue = Overdue::default();
        let owner = MemberId([1; 32]);

        for number in [10, 20] {
            overdue.expect(owner, number, Mono(number));
            overdue.expect(owner, number + 1, Mono(number + 5));
            overdue.on_set(&owner, number - 1);
            assert_eq!((overdue.poll(Mono(number - 1)), overdue.contains(&owner)), (None, false));
            assert_eq!((overdue.poll(Mono(number)), overdue.contains(&owner)), (Some(owner), true));

            overdue.on_set(&owner, number);
            assert_eq!((overdue.next(), overdue.contains(&owner)), (None, false));
        }
    }
}
