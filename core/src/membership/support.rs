//! Determines which skippable members stay skippable (R2, R6).
//!
//! R2 requires the least fixpoint: a member is skippable only for reasons that can be derived from a
//! state in which no member is skippable. This module maintains the fixpoint incrementally. Each skippable
//! member has a *rank*, its position in the derivation order. Its *support* is a valid accusation
//! that skips only members of lower rank, so two members cannot keep each other skippable. If a member
//! loses its support but still has valid accusations, the fixpoint is recomputed. This is rare,
//! because most accusations skip no members.

use super::{Ix, Membership, Status, Suspicion};
use crate::Mono;
use alloc::{collections::BTreeSet, vec::Vec};

/// Rank of members whose support is not known yet. It is higher than any other rank, so they provide no support.
pub(super) const UNSUPPORTED: u64 = u64::MAX;

impl Membership {
    /// Returns `true` if a skippable member may have lost its support.
    pub(super) fn lacks_support(&self, ix: Ix, suspicion: &Suspicion) -> bool {
        suspicion.rank.is_some_and(|rank| !self.is_supported(ix, suspicion, rank))
    }

    /// Returns `true` if some valid accusation skips only members with a rank lower than `rank`.
    fn is_supported(&self, ix: Ix, suspicion: &Suspicion, rank: u64) -> bool {
        planted!(Circle => return suspicion.is_valid());
        let earlier = |ix: Ix| {
            self.suspicion(ix).and_then(|suspicion| suspicion.rank).is_none_or(|other| other < rank)
        };
        let mut valid = suspicion.slots.iter().filter(|slot| slot.valid);
        valid.any(|slot| self.between_slot(ix, slot).all(earlier))
    }

    /// Recomputes the least fixpoint over all skippable members (R2). Those outside it are no longer
    /// skippable.
    pub(super) fn recompute_support(&mut self, now: Mono) {
        mark!(R2Refound);
        let mut unsupported: BTreeSet<Ix> = self.timed_out().collect();
        loop {
            let supported = |ix: &Ix| self.is_supported_without(*ix, &unsupported);
            let supported: Vec<Ix> = unsupported.iter().copied().filter(supported).collect();
            if supported.is_empty() {
                break;
            }
            for ix in supported {
                self.rank += 1;
                unsupported.remove(&ix);
                if let Some(suspicion) = self.suspicions.get_mut(&ix) {
                    suspicion.rank = Some(self.rank);
                }
            }
        }
        for ix in unsupported {
            mark!(R2Unsupported);
            if let Some(suspicion) = self.suspicions.get_mut(&ix) {
                suspicion.rank = None;
            }
            self.set_status(ix, Status::Live, now);
            self.unjudged.insert(ix);
        }
    }

    fn is_supported_without(&self, ix: Ix, unsupported: &BTreeSet<Ix>) -> bool {
        let mut valid = self.suspicions[&ix].slots.iter().filter(|slot| slot.valid);
        valid.any(|slot| self.between_slot(ix, slot).all(|between| !unsupported.contains(&between)))
    }
}
