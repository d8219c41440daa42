//! Debug-build check of the incrementally updated state against a full recomputation.

use super::{Accusations, AccuserIndex, Context, Slot, ages::timer_of, skips::between};
use crate::{
    MemberId,
    membership::{Ix, records::Records},
};
use alloc::collections::BTreeSet;

/// Number of ring comparisons that each change adds to the budget. Large views are checked less
/// often.
const CREDIT: usize = 100;

impl Accusations {
    /// Asserts that validity, the least fixpoint and the timers match a full recomputation.
    pub(super) fn compare_with_oracle(&mut self, ctx: &Context<'_>) {
        if !cfg!(debug_assertions) || self.suspicions.is_empty() {
            return;
        }

        self.oracle_credit += CREDIT;
        let slots: usize = self.suspicions.values().map(|suspicion| suspicion.slots.len()).sum();
        if self.oracle_credit >= slots * ctx.records.roster().len() {
            self.oracle_credit = 0;
            self.compare_all(ctx);
        }
    }

    /// Makes the next change run the oracle, however large the view is.
    #[cfg(test)]
    pub(in crate::membership) fn force_oracle(&mut self) {
        self.oracle_credit = usize::MAX / 2;
    }

    fn compare_all(&self, ctx: &Context<'_>) {
        let records = ctx.records;
        let mut accusers = AccuserIndex::default();
        for (ix, suspicion) in &self.suspicions {
            let epoch = records.peer(*ix).note.epoch();
            for slot in &suspicion.slots {
                accusers.insert(*ix, slot);
                assert_eq!(
                    slot.accusation.epoch, epoch,
                    "accusations for other epochs must be dropped"
                );
                assert_eq!(slot.valid, self.recompute_validity(*ix, slot, records), "R2");
                assert_eq!(
                    slot.since.is_some(),
                    slot.valid,
                    "R5: exactly the valid accusations age"
                );
            }

            let timer = timer_of(suspicion, ctx.params);
            assert_eq!(suspicion.timer, timer, "R5: the timer is a function of the accusations");
        }

        assert_eq!(self.accusers, accusers, "`accusers` is out of date");

        let is_suspect = |ix: &Ix| self.is_suspected(*ix) && !self.is_skippable(*ix, records);
        assert!(self.accused().filter(is_suspect).eq(self.suspects()), "`suspects` is out of date");

        let is_timed_out = |ix: &Ix| self.suspicions[ix].is_timed_out();
        assert!(
            self.accused().filter(is_timed_out).eq(self.timed_out()),
            "`timed_out` is out of date"
        );

        let timers = self.suspicions.values().filter(|suspicion| suspicion.timer.is_some());
        assert_eq!(self.timers.len(), timers.count(), "`timers` is out of date");

        assert!(self.timed_out().eq(self.least_fixpoint(records)), "R3: no circular support");
    }

    /// Decides R2 by comparing the position of every member, without walking the ring.
    fn recompute_validity(&self, accused: Ix, slot: &Slot, records: &Records) -> bool {
        let note = &records.peer(accused).note;
        let accuser = &slot.accusation.accuser;
        let is_between = |id: &MemberId| {
            records.rings().is_closer(slot.ring, &note.id(), id, accuser)
                && *id != note.id()
                && id != accuser
        };

        note.mask().enabled(slot.ring)
            && records
                .roster()
                .iter()
                .all(|(id, ix)| !is_between(id) || self.is_skippable(ix, records))
    }

    /// Computes the least fixpoint of R3: the smallest set containing every skippable member with a
    /// valid accusation that skips only members that are in the set or have left.
    fn least_fixpoint(&self, records: &Records) -> BTreeSet<Ix> {
        let mut least = BTreeSet::new();
        loop {
            let may_skip = |ix: Ix| records.has_left(ix) || least.contains(&ix);
            let is_supported = |ix: &Ix| {
                let mut valid = self.suspicions[ix].slots.iter().filter(|slot| slot.valid);
                valid.any(|slot| between(&slot.accusation, records).all(may_skip))
            };

            let next: BTreeSet<Ix> = self.timed_out().filter(is_supported).collect();
            if next == least {
                return least;
            }
            least = next;
        }
    }
}
