//! Lets a newcomer catch up with the crashes that happened before it joined (R9).
//!
//! An accusation is valid only if every member between the accuser and the accused is skippable,
//! and an accused member normally becomes skippable only after the rebuttal timeout. A newcomer
//! would thus have to replay the cluster's past crashes, one timeout after another. Instead, it
//! stores accusations whichever members they skip, and probes all members. Those that are accused
//! and do not answer become skippable together.
//!
//! For example, Bob, Carol, Dave and Erin follow each other on a ring. Carol and Dave crashed long
//! ago, and Bob accused both. A newcomer receives these two accusations, and a false one from Bob
//! against Erin:
//!
//! ```text
//! accused   skips         during the join             answers   after the join
//! Carol     nobody        valid                       no        Carol is skippable
//! Dave      Carol         parked (invalid but kept)   no        Dave is skippable
//! Erin      Carol, Dave   parked                      yes       the accusation is dropped
//! ```
//!
//! Silence alone is not enough. Had Carol answered, the accusation against Dave would have stayed
//! parked.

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

    /// Completes the join, given the members that stayed `silent` when they were probed.
    ///
    /// This first assumes that all silent, accused members are skippable.
    /// [`support`](super::support) then takes that back for those that could not have become
    /// skippable one after another (R3).
    pub(in crate::membership) fn end_joining(
        &mut self,
        silent: &BTreeSet<MemberId>,
        ctx: &mut Context<'_>,
    ) {
        for ix in self.accused().collect::<Vec<_>>() {
            // The digest covers parked accusations only during the join, so this member's hash may
            // change.
            ctx.tree.invalidate(ix);

            let is_silent = silent.contains(&ctx.records.id(ix));
            // These accusations were stored without the usual check of whom they skip, so any
            // attacker could have signed them. Only the member's silence would be a reason to keep
            // them.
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
                // Any rank makes the member skippable. This one is provisional: `judge_pending`
                // either assigns a real rank or removes it.
                suspicion.rank = Some(UNSUPPORTED);
                // The cluster already knows of this crash, so there is no need to gossip the
                // accusation.
                suspicion.pushed_valid = true;
                self.timed_out.insert(ix, ctx.now);
                self.unsupported.insert(ix);
            }

            // Accusations that skip a silent member may now be valid. Re-evaluating all accusations
            // is cheaper than searching the rings for those that each silent member affects.
            for slot in &mut suspicion.slots {
                slot.unjudged = true;
            }
            self.unjudged.insert(ix);
        }

        self.judge_pending(ctx);
        self.is_joining = false;

        // A member that is validly accused but not skippable may be alive, and cannot rebut an
        // accusation that it has not seen. Push one against each, in place of the pushes queued so
        // far (R7).
        let pushes = self.suspects().filter_map(|ix| self.first_valid(ix)).cloned().collect();
        ctx.changes.set_pushes(pushes);

        // The loop bypassed `set_rank`, so other components have not been told who became
        // skippable.
        ctx.changes.mark_all_changed();
        // Rebuttal timeouts run only from now on, because a rebuttal may have been missed during
        // the join.
        self.resume_ages(ctx.params, ctx.now);
    }
}
