//! Accusations while this member joins (R16).
//!
//! Most accusations that a newcomer receives are over members that are down elsewhere, but not here yet. It parks them all,
//! and pushes none. When it has joined, the members that its contacts report as down go down together, and the accusations
//! over them become valid.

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

    /// Puts live members down without an answer time and without a notification: the application has never seen them as
    /// live. Those that no accusation keeps down are quarantined (R6).
    pub(crate) fn adopt_down(&mut self, members: &[Ix], now: Mono) {
        if members.is_empty() {
            return;
        }
        mark!(R16DownReported);
        self.add_newcomers(now);
        for ix in members {
            let suspicion = self.suspicions.entry(*ix).or_default();
            (suspicion.rank, suspicion.pushed_valid, suspicion.pushed_parked) =
                (Some(UNSUPPORTED), true, true);
            self.downs.insert(*ix, now);
            self.doubts.insert(*ix, now);
            self.live -= 1;
        }
        // One pass over all accusations costs less than a search along the rings for each member.
        for (ix, suspicion) in &mut self.suspicions {
            suspicion.slots.iter_mut().for_each(|slot| slot.unjudged = true);
            self.unjudged.insert(*ix);
        }
        self.support_lost = true;
        self.mark_all_changed();
        self.judge_pending(now);
    }

    /// The `candidates` that would go down if none of them answered, nor those `assumed` to be dead: the least fixpoint of
    /// R2 over valid and parked accusations. A made-up chain of accusations collapses as soon as its first correct member
    /// answers. Accusers could not know this member, `me`, so it does not count as being between.
    pub(crate) fn condemned(
        &mut self,
        candidates: &BTreeSet<Ix>,
        assumed: &BTreeSet<Ix>,
        me: Ix,
        now: Mono,
    ) -> BTreeSet<Ix> {
        self.add_newcomers(now);
        let (mut condemned, mut pending) = (assumed.clone(), candidates.iter().copied().collect::<Vec<_>>());
        let mut blocked_by: BTreeMap<Ix, BTreeSet<Ix>> = BTreeMap::new();
        while let Some(ix) = pending.pop() {
            let Some(suspicion) = self.suspicions.get(&ix).filter(|_| !condemned.contains(&ix)) else {
                continue;
            };
            let blocks = |other: &Ix| *other != me && self.is_live(*other) && !condemned.contains(other);
            let blockers = suspicion.slots.iter().map(|slot| self.between_slot(ix, slot).find(blocks));
            match blockers.collect::<Option<Vec<Ix>>>() {
                Some(blockers) => blockers
                    .into_iter()
                    .for_each(|blocker| _ = blocked_by.entry(blocker).or_default().insert(ix)),
                None => {
                    condemned.insert(ix);
                    pending.extend(blocked_by.remove(&ix).into_iter().flatten());
                }
            }
        }
        condemned
    }

    /// The live members with an accusation, valid or parked.
    pub(crate) fn accused(&self) -> impl Iterator<Item = Ix> {
        self.suspicions.keys().copied().filter(|ix| self.is_live(*ix))
    }

    /// Drops the parked accusations of a live member: a contact may have made them up.
    pub(crate) fn drop_parked(&mut self, ix: Ix) {
        let Some(suspicion) = self.suspicions.get_mut(&ix).filter(|suspicion| suspicion.rank.is_none())
        else {
            return;
        };
        suspicion.slots.retain(|slot| slot.valid);
        if suspicion.slots.is_empty() {
            self.suspicions.remove(&ix);
        }
    }

    /// This member has joined. Pushes an accusation of each suspected member, which may not have received one (R7).
    pub(crate) fn end_joining(&mut self, now: Mono) {
        self.is_joining = false;
        let first_valid = |ix: &Ix| self.suspicions[ix].slots.iter().find(|slot| slot.valid);
        self.pushes =
            self.suspects.iter().filter_map(first_valid).map(|slot| Arc::clone(&slot.accusation)).collect();
        self.resume_ages(now);
        self.mark_all_changed();
    }
}
