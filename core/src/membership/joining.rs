//! Handling of accusations while the local member is joining (R16).
//!
//! Most accusations that a newcomer receives skip members that are down in other views but not yet
//! in its own. The newcomer parks all of them and pushes none. Once it has joined, the members that
//! its contacts report as down are marked down together, and the accusations that skip them become
//! valid.

use super::{Ix, Membership, support::UNSUPPORTED};
use crate::time::Mono;
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};

impl Membership {
    pub(crate) fn begin_joining(&mut self) {
        self.is_joining = true;
    }

    /// Marks live members down without a rebuttal timeout or a notification, since the application
    /// has never seen them as live. Members without a supporting accusation are quarantined (R6).
    pub(crate) fn adopt_down(&mut self, members: &[Ix], now: Mono) {
        if members.is_empty() {
            return;
        }
        mark!(R16DownReported);
        self.add_newcomers(now);
        for ix in members {
            let suspicion = self.suspicions.entry(*ix).or_default();
            suspicion.rank = Some(UNSUPPORTED);
            suspicion.pushed_valid = true;
            suspicion.pushed_parked = true;
            self.downs.insert(*ix, now);
            self.doubts.insert(*ix, now);
            self.live -= 1;
        }
        // One pass over all accusations is cheaper than a ring search for each member.
        for (ix, suspicion) in &mut self.suspicions {
            for slot in &mut suspicion.slots {
                slot.unjudged = true;
            }
            self.unjudged.insert(*ix);
        }
        self.support_lost = true;
        self.mark_all_changed();
        self.judge_pending(now);
    }

    /// Returns the `candidates` that would be marked down if neither they nor the members `assumed`
    /// dead sent a rebuttal. The result is the least fixpoint of R2 over valid and parked
    /// accusations. A fabricated chain of accusations collapses as soon as its first correct member
    /// rebuts. The accusers could not have known the local member `me`, so it never blocks an
    /// accusation.
    pub(crate) fn condemned(
        &mut self,
        candidates: &BTreeSet<Ix>,
        assumed: &BTreeSet<Ix>,
        me: Ix,
        now: Mono,
    ) -> BTreeSet<Ix> {
        self.add_newcomers(now);
        let (mut condemned, mut pending) =
            (assumed.clone(), candidates.iter().copied().collect::<Vec<_>>());
        let mut blocked_by: BTreeMap<Ix, BTreeSet<Ix>> = BTreeMap::new();
        while let Some(ix) = pending.pop() {
            let Some(suspicion) = self.suspicions.get(&ix) else { continue };
            if condemned.contains(&ix) {
                continue;
            }
            let blocks =
                |other: &Ix| *other != me && self.is_live(*other) && !condemned.contains(other);
            let blockers =
                suspicion.slots.iter().map(|slot| self.between_slot(ix, slot).find(blocks));
            match blockers.collect::<Option<Vec<Ix>>>() {
                Some(blockers) => {
                    for blocker in blockers {
                        blocked_by.entry(blocker).or_default().insert(ix);
                    }
                }
                None => {
                    condemned.insert(ix);
                    pending.extend(blocked_by.remove(&ix).into_iter().flatten());
                }
            }
        }
        condemned
    }

    /// Returns the live members with a valid or parked accusation against them.
    pub(crate) fn accused(&self) -> impl Iterator<Item = Ix> {
        self.suspicions.keys().copied().filter(|ix| self.is_live(*ix))
    }

    /// Drops the parked accusations against a live member, which a contact may have fabricated.
    pub(crate) fn drop_parked(&mut self, ix: Ix) {
        let Some(suspicion) = self.suspicions.get_mut(&ix).filter(|suspicion| !suspicion.is_down())
        else {
            return;
        };
        suspicion.slots.retain(|slot| slot.valid);
        if suspicion.slots.is_empty() {
            self.suspicions.remove(&ix);
        }
    }

    /// Completes the join. Pushes one accusation per suspected member, since that member may not
    /// have received any yet (R7).
    pub(crate) fn end_joining(&mut self, now: Mono) {
        self.is_joining = false;
        let first_valid = |ix: &Ix| self.suspicions[ix].slots.iter().find(|slot| slot.valid);
        self.pushes = self
            .suspects
            .iter()
            .filter_map(first_valid)
            .map(|slot| Arc::clone(&slot.accusation))
            .collect();
        self.resume_ages(now);
        self.mark_all_changed();
    }
}
