//! Determines which skippable members stay skippable (R2, R6).
//!
//! R2 requires the least fixpoint: a member is skippable only for reasons that can be derived from a
//! state in which no member is skippable. This module maintains the fixpoint incrementally. Each skippable
//! member has a *rank*, its position in the derivation order. Its *support* is a valid accusation
//! that skips only members of lower rank, so two members cannot keep each other skippable. If a member
//! loses its support but still has valid accusations, the fixpoint is recomputed. This is rare,
//! because most accusations skip no members.
//!
//! A skippable member without support is quarantined and cannot support any other member. Otherwise,
//! three members with accusations that skip each other would flap between skippable and live forever.

use super::{Ix, Membership, Suspicion};
use crate::{MemberId, Mono};
use alloc::{collections::BTreeSet, vec::Vec};

/// Rank of quarantined members. It is higher than any other rank, so they provide no support.
pub(super) const UNSUPPORTED: u64 = u64::MAX;

impl Membership {
    /// Returns `true` if a skippable member must be re-evaluated, because it may have lost its support
    /// or no longer need its quarantine.
    pub(super) fn lacks_support(&self, ix: Ix, suspicion: &Suspicion) -> bool {
        let Some(rank) = suspicion.rank else { return false };
        suspicion.quarantined_until.is_some() == self.is_supported(ix, suspicion, rank)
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

    /// Recomputes the least fixpoint over all skippable members (R2), and quarantines the members
    /// outside it (R6).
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
                    if suspicion.quarantined_until.take().is_some() {
                        self.changes.mark_changed(ix);
                        self.invalidate_dependents(ix);
                    }
                }
            }
        }
        for ix in unsupported {
            self.quarantine(ix, now);
        }
        for ix in self.timed_out().collect::<Vec<_>>() {
            self.update_timer(ix);
        }
    }

    fn is_supported_without(&self, ix: Ix, unsupported: &BTreeSet<Ix>) -> bool {
        let mut valid = self.suspicions[&ix].slots.iter().filter(|slot| slot.valid);
        valid.any(|slot| self.between_slot(ix, slot).all(|between| !unsupported.contains(&between)))
    }

    /// Keeps an unsupported member skippable for the detection bound plus 2Δ, so that its new monitors
    /// can accuse it again (R6).
    ///
    /// If the member may have returned together with other members, its monitors ping it first.
    fn quarantine(&mut self, ix: Ix, now: Mono) {
        // The members on the far side of a partition become skippable within a few rounds of accusations.
        let is_related = |since: Mono| since <= self.status_since(ix) + self.params.detection * 2;
        let may_have_returned =
            self.healing.recently_returned(self.params.detection, now).is_some_and(is_related);
        let duration = self.params.detection + self.params.delta * 2;
        if let Some(suspicion) = self.suspicions.get_mut(&ix) {
            suspicion.rank = Some(UNSUPPORTED);
            if suspicion.quarantined_until.is_none() {
                mark!(R6Hold);
                suspicion.quarantined_until = Some(now + duration);
                planted!(NoHold => suspicion.quarantined_until = Some(now));
                suspicion.may_have_returned = may_have_returned;
                self.invalidate_dependents(ix);
                self.changes.mark_changed(ix);
                self.mark_unreviewed(ix);
            }
        }
    }

    /// Returns `true` if only a quarantine keeps the member skippable (R6).
    pub(crate) fn is_quarantined(&self, ix: Ix) -> bool {
        self.suspicion(ix).is_some_and(|suspicion| suspicion.quarantined_until.is_some())
    }

    /// Returns `true` if the member is skippable and not merely quarantined. If such a member is alive,
    /// it was partitioned.
    pub(crate) fn is_cut_off(&self, id: &MemberId) -> bool {
        self.is_timed_out(id) && self.ix(id).is_some_and(|ix| !self.is_quarantined(ix))
    }
}
