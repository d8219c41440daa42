//! Handling of accusations while the local member is joining (R16).
//!
//! Most accusations that a newcomer receives skip members that are skippable in other views but not
//! yet in its own. Waiting for one rebuttal timeout per layer could take hours. The newcomer parks
//! them all instead, and makes the accused members that do not answer its probes skippable together.

use super::{Ix, Membership, support::UNSUPPORTED};
use crate::{MemberId, Mono};
use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};

impl Membership {
    pub(crate) fn begin_joining(&mut self) {
        self.is_joining = true;
    }

    /// Completes the join. The accused members that have stayed `silent` become skippable, if an
    /// accusation supports that (R2). The parked accusations against the others,
    /// which a contact may have fabricated, are dropped.
    pub(crate) fn end_joining(&mut self, silent: &BTreeSet<MemberId>, now: Mono) {
        self.add_newcomers(now);
        for ix in self.suspicions.keys().copied().collect::<Vec<_>>() {
            let is_silent = silent.contains(&self.id(ix));
            let Some(suspicion) = self.suspicions.get_mut(&ix) else { continue };
            suspicion.slots.retain(|slot| is_silent || slot.valid);
            if suspicion.slots.is_empty() && !suspicion.is_timed_out() {
                self.drop_suspicion(ix);
                continue;
            }
            if is_silent && !suspicion.is_timed_out() {
                mark!(R16Silent);
                (suspicion.rank, suspicion.pushed_valid) = (Some(UNSUPPORTED), true);
                self.timed_out.insert(ix, now);
                self.live -= 1;
                self.support_lost = true;
            }
            // One pass over all accusations is cheaper than a ring search for each member.
            suspicion.slots.iter_mut().for_each(|slot| slot.unjudged = true);
            self.unjudged.insert(ix);
        }
        self.judge_pending(now);
        self.is_joining = false;
        // R7: a suspected member may not have received any accusation yet.
        let accusation = |ix: &Ix| self.evidence(*ix).map(Arc::clone);
        let pushes = self.suspects.iter().filter_map(accusation).collect();
        self.changes.set_pushes(pushes);
        self.resume_ages(now);
        self.changes.mark_all_changed();
    }
}
