//! Handling of accusations while the local member is joining (R9).
//!
//! Most accusations that a newcomer receives skip members that are skippable in other views but not
//! yet in its own. Waiting for one rebuttal timeout per layer could take hours. The newcomer parks
//! them all instead, and makes the accused members that do not answer its probes skippable
//! together.

use super::{Accusations, Context, support::UNSUPPORTED};
use crate::MemberId;
use alloc::{collections::BTreeSet, vec::Vec};

impl Accusations {
    pub(in crate::membership) fn begin_joining(&mut self) {
        self.is_joining = true;
    }

    pub(in crate::membership) fn is_joining(&self) -> bool {
        self.is_joining
    }

    /// Completes the join. The accused members that have stayed `silent` become skippable, if an
    /// accusation supports that (R3). The parked accusations against the others, which a contact
    /// may have fabricated, are dropped.
    pub(in crate::membership) fn end_joining(
        &mut self,
        silent: &BTreeSet<MemberId>,
        ctx: &mut Context<'_>,
    ) {
        for ix in self.accused().collect::<Vec<_>>() {
            // Parked accusations no longer count in the digest.
            ctx.tree.invalidate(ix);

            let is_silent = silent.contains(&ctx.records.id(ix));
            if !is_silent {
                self.drop_slots(ix, |slot| !slot.valid);
            }

            let Some(suspicion) = self.suspicions.get_mut(&ix) else { continue };
            if suspicion.slots.is_empty() && !suspicion.is_timed_out() {
                self.drop_suspicion(ix);
                continue;
            }

            if is_silent && !suspicion.is_timed_out() {
                mark!(R9Silent);
                suspicion.rank = Some(UNSUPPORTED);
                suspicion.pushed_valid = true;
                self.timed_out.insert(ix, ctx.now);
                self.unsupported.insert(ix);
            }

            // One pass over all accusations is cheaper than a ring search for each member.
            for slot in &mut suspicion.slots {
                slot.unjudged = true;
            }
            self.unjudged.insert(ix);
        }

        self.judge_pending(ctx);
        self.is_joining = false;

        // Push one accusation against each suspect, which may not have received any yet (R7).
        let pushes = self.suspects().filter_map(|ix| self.first_valid(ix)).cloned().collect();
        ctx.changes.set_pushes(pushes);

        ctx.changes.mark_all_changed();
        self.resume_ages(ctx.params, ctx.now);
    }
}
