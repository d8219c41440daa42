//! Determines which skippable members stay skippable (R3).
//!
//! R3 requires the least fixpoint: a member is skippable only for reasons that can be derived from
//! a state in which no member is skippable. This module maintains the fixpoint incrementally. Each
//! skippable member has a *rank*, its position in the derivation order. Its *support* is a valid
//! accusation that skips only members of lower rank, so two members cannot keep each other
//! skippable. If a member loses its support, the fixpoint is recomputed for that member and for
//! those whose support rested on it.

use super::{Accusations, Context, Suspicion, skips::skipped_by};
use crate::membership::{Ix, records::Records};
use alloc::{collections::BTreeSet, vec::Vec};

/// Rank of a member whose support is not known yet. It is the highest, so the member supports no
/// other.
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

    /// Recomputes the least fixpoint for the members that may have lost their support. Those outside
    /// it are no longer skippable.
    pub(super) fn recompute_support(&mut self, ctx: &mut Context<'_>) {
        mark!(R3Refound);
        let mut unsupported = self.withdraw_support(ctx.records);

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
                self.rank += 1;
                if let Some(suspicion) = self.suspicions.get_mut(&ix) {
                    suspicion.rank = Some(self.rank);
                }
            }
        }

        for ix in unsupported {
            mark!(R3Unsupported);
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

            // A join assigns this rank itself, and then judges every accusation.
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
