//! Prevents accused members from keeping each other skippable in a cycle (R3).
//!
//! A member stays skippable while an accusation against it is valid, which in turn requires the
//! members that the accusation skips to be skippable. To rule out circular reasoning, members are
//! numbered in the order in which they become skippable. That number is the member's *rank*. A
//! valid accusation *supports* its accused only if all members that it skips have a lower rank or
//! have left.
//!
//! For example, these accusations arrive one after another, and the first two time out:
//!
//! ```text
//! ring 0:  Alice accuses Carol, skipping nobody    Carol gets rank 1
//! ring 1:  Bob accuses Dave, skipping Carol        Dave gets rank 2
//! ring 2:  Erin accuses Carol, skipping Dave       valid, but does not support Carol
//! ```
//!
//! A newcomer now lands between Alice and Carol on ring 0, which invalidates Alice's accusation.
//! The other two would keep each other valid, although a member that received only those two would
//! accept neither, so views would disagree. The ranks expose the cycle: Carol has no support, and
//! Dave's depended on hers. Both cease to be skippable.
//!
//! If Dave also had an accusation against him that skips nobody, he would keep rank 2. Carol would
//! then stay skippable with the new rank 3, supported by Erin's accusation.

use super::{Accusations, Context, Suspicion, skips::skipped_by};
use crate::membership::{Ix, records::Records};
use alloc::{collections::BTreeSet, vec::Vec};

/// The provisional rank of a member whose support is in doubt. The member still counts as
/// skippable, but no rank is higher, so an accusation that skips it supports nobody.
pub(super) const UNSUPPORTED: u64 = u64::MAX;

impl Accusations {
    /// Returns `true` if a member is skippable, and no valid accusation against it skips only
    /// members of a lower rank.
    pub(super) fn lacks_support(&self, ix: Ix, suspicion: &Suspicion, records: &Records) -> bool {
        let Some(rank) = suspicion.rank else { return false };

        // A member that has left has no rank, and `None` is lower than any rank.
        let rank_of = |other| self.suspicion(other).and_then(|suspicion| suspicion.rank);
        !is_supported(ix, suspicion, |other| rank_of(other) < Some(rank), records)
    }

    /// Gives new ranks to the members whose support is in doubt, in an order in which each has
    /// support. Those that fit into no such order cease to be skippable.
    pub(super) fn recompute_support(&mut self, ctx: &mut Context<'_>) {
        mark!(R3Refound);
        let mut unsupported = self.withdraw_support(ctx.records);

        // Each pass ranks the members that depend on nobody who is still in doubt, which may
        // unblock others for the next pass. Members that depend only on each other are never
        // reached.
        loop {
            let may_skip = |other| !unsupported.contains(&other);
            let has_support =
                |ix: &Ix| is_supported(*ix, &self.suspicions[ix], may_skip, ctx.records);
            let supported: Vec<Ix> = unsupported.iter().copied().filter(has_support).collect();
            if supported.is_empty() {
                break;
            }

            for ix in supported {
                unsupported.remove(&ix);
                // A new rank is above those of all members that the supporting accusation skips.
                self.rank += 1;
                if let Some(suspicion) = self.suspicions.get_mut(&ix) {
                    suspicion.rank = Some(self.rank);
                }
            }
        }

        for ix in unsupported {
            mark!(R3Unsupported);
            // This queues the accusations that skip the member, which the caller then re-evaluates.
            self.set_rank(ix, None, ctx);
        }
    }

    /// Gives the rank [`UNSUPPORTED`] to the members that may have lost their support, and then to
    /// the members whose support rested on them. Returns all of these members.
    fn withdraw_support(&mut self, records: &Records) -> BTreeSet<Ix> {
        let mut pending = core::mem::take(&mut self.unsupported);
        let mut withdrawn = BTreeSet::new();

        while let Some(ix) = pending.pop_first() {
            let Some(suspicion) = self.suspicions.get_mut(&ix) else { continue };
            withdrawn.insert(ix);

            // Only `end_joining` sets this rank in advance. It has every accusation re-evaluated,
            // so the members that depend on this one have been found already.
            let previous = suspicion.rank.replace(UNSUPPORTED);
            if previous == Some(UNSUPPORTED) {
                continue;
            }

            for (accused, _) in self.dependents(self.spanned, ix, records) {
                let suspicion = &self.suspicions[&accused];
                let is_known = withdrawn.contains(&accused) || pending.contains(&accused);
                if !is_known && self.lacks_support(accused, suspicion, records) {
                    pending.insert(accused);
                }
            }
        }
        withdrawn
    }
}

/// Returns `true` if some valid accusation against a member skips only members that it `may_skip`.
fn is_supported(
    ix: Ix,
    suspicion: &Suspicion,
    may_skip: impl Fn(Ix) -> bool,
    records: &Records,
) -> bool {
    let mut valid = suspicion.slots.iter().filter(|slot| slot.valid);
    valid.any(|slot| skipped_by(ix, slot, records).all(&may_skip))
}
