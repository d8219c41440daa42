//! Which members that are down stay down (R2, R6).
//!
//! R2 asks for the least fixpoint: a member is down only for reasons that can be derived, starting from nobody being
//! down. This module updates it step by step. Each member that is down has a *rank*, its place in the order of
//! derivation. Its *support* is a valid accusation over members of lower rank only, so no two members keep each other
//! down. If a member loses its support but still has valid accusations, the fixpoint is computed again. That is rare,
//! because most accusations are over nobody.
//!
//! A member that is down without support is quarantined, and supports nobody. Otherwise three members with accusations
//! over each other would go down and come back in turns, forever.

use super::{Ix, Membership, Suspicion};
use crate::{id::MemberId, time::Mono};
use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

/// The rank of quarantined members: above all others, so they support nobody.
pub(super) const UNSUPPORTED: u64 = u64::MAX;

impl Membership {
    /// Whether a member that is down must be looked at again: it may have lost its support, or no longer need its
    /// quarantine.
    pub(super) fn lacks_support(&self, ix: Ix, suspicion: &Suspicion) -> bool {
        let Some(rank) = suspicion.rank else { return false };
        suspicion.quarantined_until.is_some() == self.is_supported(ix, suspicion, rank)
    }

    /// Whether a valid accusation is only over members that went down for reasons derived before `rank`.
    fn is_supported(&self, ix: Ix, suspicion: &Suspicion, rank: u64) -> bool {
        planted!(Circle => return suspicion.is_valid());
        let earlier =
            |ix: Ix| self.suspicion(ix).and_then(|suspicion| suspicion.rank).is_none_or(|other| other < rank);
        let mut valid = suspicion.slots.iter().filter(|slot| slot.valid);
        valid.any(|slot| self.between_slot(ix, slot).all(earlier))
    }

    /// R2: computes the least fixpoint over all members that are down. Members outside it are quarantined (R6).
    pub(super) fn recompute_support(&mut self, now: Mono) {
        mark!(R2Refound);
        let mut unsupported: BTreeSet<Ix> = self.down().collect();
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
                        self.mark_changed(ix);
                        self.invalidate_dependents(ix);
                    }
                }
            }
        }
        for ix in unsupported {
            self.quarantine(ix, now);
        }
        self.down().collect::<Vec<_>>().into_iter().for_each(|ix| self.update_timer(ix));
    }

    fn is_supported_without(&self, ix: Ix, unsupported: &BTreeSet<Ix>) -> bool {
        let mut valid = self.suspicions[&ix].slots.iter().filter(|slot| slot.valid);
        valid.any(|slot| self.between_slot(ix, slot).all(|between| !unsupported.contains(&between)))
    }

    /// R6: a member that is down and has lost its support stays down for the detection bound + 2Δ. Meanwhile its new
    /// monitors accuse it again.
    ///
    /// If it may be back with others, they ping it first, and within 4Δ after a partition healed, it stays down for 4Δ
    /// only, the time in which views are compared. A member that was cut off alone sees nearly all others as down, and most
    /// of them never learn that.
    fn quarantine(&mut self, ix: Ix, now: Mono) {
        let (short, long) = (self.params.delta * 4, self.params.detection + self.params.delta * 2);
        // The members beyond a partition go down within a few layers of accusations.
        let is_related = |down: Mono| down <= self.standing_since(ix) + self.params.detection * 2;
        let may_be_back = self.returned_lately(now).is_some_and(is_related);
        let lasts = if may_be_back && self.has_reconnected(short, now) { short } else { long };
        if let Some(suspicion) = self.suspicions.get_mut(&ix) {
            suspicion.rank = Some(UNSUPPORTED);
            if suspicion.quarantined_until.is_none() {
                mark!(R6Hold);
                suspicion.quarantined_until = Some(planted!(NoHold => now, else now + lasts));
                suspicion.may_be_back = may_be_back;
                self.invalidate_dependents(ix);
                self.mark_changed(ix);
            }
        }
    }

    /// R6: a member that has been down since `down` has signed a new note.
    pub(super) fn on_returned(&mut self, down: Mono, now: Mono) {
        self.returned = Some((now, self.returned_lately(now).map_or(down, |earlier| earlier.min(down))));
    }

    /// If members that were down have returned lately: since when the first of them had been down.
    fn returned_lately(&self, now: Mono) -> Option<Mono> {
        self.returned.filter(|(at, _)| now.since(*at) <= self.params.detection).map(|(_, down)| down)
    }

    /// R6: whether only a quarantine keeps a member down.
    pub(crate) fn is_quarantined(&self, ix: Ix) -> bool {
        self.suspicion(ix).is_some_and(|suspicion| suspicion.quarantined_until.is_some())
    }

    /// Whether a member is down, and not only by a quarantine: if it is alive, it was cut off.
    pub(crate) fn is_cut_off(&self, id: &MemberId) -> bool {
        self.is_down(id) && self.ix(id).is_some_and(|ix| !self.is_quarantined(ix))
    }

    /// R6: a member that was down here was reached.
    pub(crate) fn on_reconnected(&mut self, now: Mono) {
        self.reconnected = Some(now);
    }

    /// Whether a member that was down was reached within the last `span`.
    pub(crate) fn has_reconnected(&self, span: Duration, now: Mono) -> bool {
        self.reconnected.is_some_and(|at| now.since(at) <= span)
    }
}
