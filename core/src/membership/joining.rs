//! Accusations while this member joins (R16).
//!
//! Most accusations that a newcomer receives are over members that are down elsewhere, but not here yet. It parks them all,
//! and pushes none. When it has joined, the members that its contacts report as down go down together, and the accusations
//! over them become valid.

use super::{Ix, Membership, support::UNSUPPORTED};
use crate::time::Mono;
use alloc::{collections::BTreeSet, sync::Arc};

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

    /// This member has joined. Drops the parked accusations of live members, unless they are `doubted`: a contact may have
    /// made them up. Pushes an accusation of each suspected member, which may not have received one (R7).
    pub(crate) fn end_joining(&mut self, doubted: &BTreeSet<Ix>, now: Mono) {
        self.is_joining = false;
        self.suspicions.retain(|ix, suspicion| {
            let is_kept = suspicion.rank.is_some() || doubted.contains(ix);
            suspicion.slots.retain(|slot| is_kept || slot.valid);
            is_kept || !suspicion.slots.is_empty()
        });
        let first_valid = |ix: &Ix| self.suspicions[ix].slots.iter().find(|slot| slot.valid);
        self.pushes =
            self.suspects.iter().filter_map(first_valid).map(|slot| Arc::clone(&slot.accusation)).collect();
        self.resume_ages(now);
        self.mark_all_changed();
    }
}
