//! Debug-build check of the incrementally updated state against a full recomputation.

use super::{Ix, Membership};
use alloc::collections::BTreeSet;

/// Number of ring comparisons that each change adds to the budget. Large views are checked less
/// often.
const CREDIT: usize = 100;

impl Membership {
    /// Asserts that validity, the least fixpoint and the timers match a full recomputation.
    pub(super) fn compare_with_oracle(&mut self) {
        if !cfg!(debug_assertions) || self.suspicions.is_empty() {
            return;
        }
        self.oracle_credit += CREDIT;
        let slots: usize = self.suspicions.values().map(|suspicion| suspicion.slots.len()).sum();
        if self.oracle_credit < slots * self.roster.len() {
            return;
        }
        self.oracle_credit = 0;
        self.compare_all();
    }

    fn compare_all(&self) {
        for (ix, suspicion) in &self.suspicions {
            for slot in &suspicion.slots {
                assert_eq!(
                    slot.accusation.epoch,
                    self.roster[*ix].note.epoch(),
                    "accusations for other epochs must be dropped"
                );
                assert_eq!(slot.valid, self.recompute_validity(*ix, slot.accusation.ring), "R1");
                assert_eq!(
                    slot.since.is_some(),
                    slot.valid,
                    "R4: exactly the valid accusations age"
                );
            }
            assert_eq!(
                suspicion.timer,
                self.timer_of(suspicion),
                "R4: the timer is a function of the accusations"
            );
            assert_eq!(suspicion.is_timed_out(), self.status(*ix) == super::Status::TimedOut);
        }
        let listed = |ix: &&Ix| self.suspicions[*ix].is_valid() && self.is_live(**ix);
        assert!(
            self.suspicions.keys().filter(listed).eq(self.suspects.iter()),
            "`suspects` is out of date"
        );
        assert!(
            self.suspicions
                .keys()
                .filter(|ix| self.suspicions[*ix].is_timed_out())
                .eq(self.timed_out.keys())
        );
        assert_eq!(
            self.timers.len(),
            self.suspicions.values().filter(|suspicion| suspicion.timer.is_some()).count()
        );
        let supported: BTreeSet<_> = self.timed_out().collect();
        assert_eq!(supported, self.least_fixpoint(), "R2: no circular support");
    }

    fn recompute_validity(&self, accused: Ix, ring: u8) -> bool {
        let slot = self.suspicions[&accused].slot(ring).expect("slot should exist");
        let accused = &self.roster[accused].note;
        let between = |id| {
            self.rings.is_closer(ring, &accused.id(), id, &slot.accusation.accuser)
                && *id != accused.id()
                && *id != slot.accusation.accuser
        };
        accused.mask().enabled(ring)
            && self.roster.iter().all(|(id, ix)| !between(id) || !self.is_live(ix))
    }

    /// Computes the least fixpoint of R2: the smallest set containing every skippable member with a
    /// valid accusation that skips only members that are in the set or have left.
    fn least_fixpoint(&self) -> BTreeSet<Ix> {
        let candidates: BTreeSet<Ix> = self.timed_out().collect();
        let mut least = BTreeSet::new();
        loop {
            let out =
                |ix: &Ix| !self.is_live(*ix) && (!candidates.contains(ix) || least.contains(ix));
            let joins = |ix: &&Ix| {
                let suspicion = &self.suspicions[*ix];
                suspicion
                    .slots
                    .iter()
                    .any(|slot| slot.valid && self.between(&slot.accusation).all(|ix| out(&ix)))
            };
            let more: BTreeSet<Ix> = candidates.iter().filter(joins).copied().collect();
            if more == least {
                return least;
            }
            least = more;
        }
    }
}
