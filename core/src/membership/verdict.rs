//! Decides which accusations are valid (R1) and which one is kept for each ring (R2).
//!
//! An accusation *skips* the members between the accuser and the accused, and is valid if all of them
//! are *skippable*: they have left, or an accusation against them has timed out ([`ages`](super::ages)).
//!
//! Nothing here removes a member. A valid accusation only causes a test
//! ([`liveness`](crate::liveness)). The rules matter for the speed of detection, because a monitor stops
//! pinging a skippable member, and they make the digests of correct members converge.

use super::{Ix, Membership, Slot, Status, Suspicion};
use crate::{
    MemberId, Mono,
    records::{accusation::Accusation, mask::Mask},
};
use alloc::{collections::BTreeSet, sync::Arc};

/// The result of checking everything about an accusation except its signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccusationCheck {
    /// The accusation is already stored.
    Duplicate,
    /// An accusation from a closer accuser is already stored.
    Farther,
    /// The accusation is for an older epoch.
    Stale,
    /// The accusation is for a newer epoch, so the corresponding note is requested.
    Future,
    /// The accused disabled this ring.
    RingDisabled,
    /// The accused is unknown or has left.
    NotAccusable,
    /// The accuser is unknown, so its records are requested.
    UnknownAccuser,
    /// The accusation skips a live member that is not accused.
    Blocked,
    /// The accusation is new and its signature should be verified.
    Fresh,
}

impl Membership {
    /// Checks an accusation against R1 and R2, without verifying its signature.
    pub(crate) fn check(&self, accusation: &Accusation) -> AccusationCheck {
        let Some(accused) = self.roster.ix(&accusation.accused) else {
            return AccusationCheck::NotAccusable;
        };
        let peer = &self.roster[accused];
        if accusation.epoch < peer.note.epoch() {
            mark!(R1Stale);
            return AccusationCheck::Stale;
        }
        if accusation.epoch > peer.note.epoch() {
            mark!(R1Future);
            return AccusationCheck::Future;
        }
        if !self.is_ring_enabled(accused, accusation.ring) {
            mark!(R1Disabled);
            return AccusationCheck::RingDisabled;
        }
        if peer.declared == Status::Left {
            return AccusationCheck::NotAccusable;
        }
        let Some(accuser) = self.roster.ix(&accusation.accuser) else {
            mark!(R1UnknownAccuser);
            return AccusationCheck::UnknownAccuser;
        };
        if let Some(stored) =
            self.suspicion(accused).and_then(|suspicion| suspicion.slot(accusation.ring))
            && let Some(reason) = self.reason_to_discard(accusation, &stored.accusation)
        {
            return reason;
        }
        let mut between = self.between_members(accusation.ring, accuser, accused);
        let may_be_skipped = |ix| !self.is_live(ix) || self.is_suspected(ix);
        if self.is_joining || between.all(may_be_skipped) {
            AccusationCheck::Fresh
        } else {
            mark!(R1Blocked);
            AccusationCheck::Blocked
        }
    }

    /// Returns the reason why `new` does not replace `stored`, or `None` if it does (R2). The
    /// closest accuser wins; between two accusations by the same accuser, the lower hash wins.
    fn reason_to_discard(&self, new: &Accusation, stored: &Accusation) -> Option<AccusationCheck> {
        if new.accuser == stored.accuser {
            return (new.hash() >= stored.hash()).then_some(AccusationCheck::Duplicate);
        }
        planted!(LastAccuser => return None);
        let closer = self.is_closer(new.ring, &new.accused, &new.accuser, &stored.accuser);
        (!closer).then_some(AccusationCheck::Farther)
    }

    /// Returns the members strictly between the accuser and the accused, either of which may be
    /// unknown (R1).
    pub(crate) fn between(&self, accusation: &Accusation) -> impl Iterator<Item = Ix> {
        let between = self.rings.between(
            &self.roster,
            accusation.ring,
            &accusation.accuser,
            &accusation.accused,
        );
        #[cfg(ifrit_bug)]
        let between = between.take_while(|_| !crate::planted::is_on("NonPredecessor"));
        between
    }

    /// Like `between`, for two members that are on the rings. Walks back from the accused, which
    /// takes one search instead of two.
    fn between_members(&self, ring: u8, accuser: Ix, accused: Ix) -> impl Iterator<Item = Ix> {
        debug_assert!(self.newcomers.is_empty(), "newcomers must be added to the rings first");
        let before = self.predecessors(ring, &self.roster[accused].certificate.id);
        before.take_while(move |ix| {
            planted!(NonPredecessor => return false);
            *ix != accuser
        })
    }

    /// Like `between`, for a stored accusation.
    pub(super) fn between_slot(&self, accused: Ix, slot: &Slot) -> impl Iterator<Item = Ix> {
        self.between_members(slot.ring, slot.accuser, accused)
    }

    /// Returns the live members that an accusation skips. It is valid if there are none (R1).
    pub(crate) fn live_between(&self, accusation: &Accusation) -> impl Iterator<Item = Ix> {
        self.between(accusation).filter(|ix| self.is_live(*ix))
    }

    /// Returns `true` if the member's newest note accepts accusations on `ring` (R1).
    fn is_ring_enabled(&self, accused: Ix, ring: u8) -> bool {
        planted!(IgnoredMask => return true);
        self.roster[accused].note.mask().enabled(ring)
    }

    /// Returns `true` if a stored accusation is valid (R1). The accuser and accused must be known,
    /// and the epoch must be current.
    fn is_valid(&self, accused: Ix, slot: &Slot) -> bool {
        debug_assert_eq!(slot.accusation.epoch, self.roster[accused].note.epoch());
        planted!(AccuserMatters if !self.is_unsuspected(slot.accuser) => return false);
        planted!(SkipAccused => return self.is_valid_skipping_suspected(accused, slot));
        self.is_ring_enabled(accused, slot.ring)
            && self.between_slot(accused, slot).all(|ix| !self.is_live(ix))
    }

    /// Stores an accusation that is [`AccusationCheck::Fresh`] and has a valid signature.
    pub(crate) fn accuse(&mut self, accusation: Arc<Accusation>, now: Mono) {
        debug_assert_eq!(self.check(&accusation), AccusationCheck::Fresh);
        let (Some(accused), Some(accuser)) =
            (self.roster.ix(&accusation.accused), self.roster.ix(&accusation.accuser))
        else {
            return;
        };
        if self.suspicions.is_empty() {
            self.spanned = Mask::default();
        }
        let suspicion = self.suspicions.entry(accused).or_default();
        let ring = accusation.ring;
        let at = suspicion.slots.partition_point(|slot| slot.ring < ring);
        let mut slot = Slot::new(accuser, accusation);
        match suspicion.slots.get_mut(at).filter(|stored| stored.ring == ring) {
            Some(stored) => {
                // R2: the closer accuser wins. R4: the age restarts, because the accused has not
                // seen this accusation yet.
                mark!(R2Closer);
                slot.valid = stored.valid;
                *stored = slot;
            }
            None => {
                suspicion.slots.reserve_exact(1); // slots are few and long-lived
                suspicion.slots.insert(at, slot);
            }
        }
        self.unjudged.insert(accused);
        self.judge_pending(now);
    }

    /// Marks for re-evaluation the accusations that skip `ix` on any ring, since their validity
    /// depends on whether `ix` is live. A valid accusation skips no live member, so the search
    /// stops at the first live one.
    pub(super) fn invalidate_dependents(&mut self, ix: Ix) {
        self.invalidate_on(self.spanned, ix);
    }

    /// Like `invalidate_dependents`, restricted to `rings`.
    pub(super) fn invalidate_on(&mut self, rings: Mask, ix: Ix) {
        if self.suspicions.is_empty() {
            return;
        }
        let id = self.id(ix);
        let mut closer = BTreeSet::new();
        for ring in (0..self.params.rings).filter(|ring| rings.enabled(*ring)) {
            // Members whose accusations do not skip `ix`: `ix` itself, and the members between it
            // and the accused.
            closer.clear();
            closer.insert(ix);
            for next in self.rings.successors(&self.roster, ring, &id) {
                let slot =
                    self.suspicions.get_mut(&next).and_then(|suspicion| suspicion.slot_mut(ring));
                if let Some(slot) = slot
                    && !closer.contains(&slot.accuser)
                {
                    slot.unjudged = true;
                    self.unjudged.insert(next);
                }
                if self.is_live(next) {
                    break;
                }
                closer.insert(next);
            }
        }
    }

    /// Re-evaluates all marked accusations until the state converges.
    pub(super) fn judge_pending(&mut self, now: Mono) {
        debug_assert!(self.newcomers.is_empty(), "newcomers must be added to the rings first");
        loop {
            while let Some(ix) = self.unjudged.pop_first() {
                self.judge(ix, now);
            }
            if !core::mem::take(&mut self.support_lost) {
                break;
            }
            self.recompute_support(now);
        }
        self.compare_with_oracle();
    }

    fn judge(&mut self, ix: Ix, now: Mono) {
        let Some(mut suspicion) = self.suspicions.get_mut(&ix).map(core::mem::take) else { return };
        let was_valid = suspicion.is_valid();
        for at in 0..suspicion.slots.len() {
            if !core::mem::take(&mut suspicion.slots[at].unjudged) {
                continue;
            }
            if self.between_slot(ix, &suspicion.slots[at]).next().is_some() {
                self.spanned.enable(suspicion.slots[at].ring);
            }
            let valid = self.is_valid(ix, &suspicion.slots[at]);
            let start = || self.earliest_age_start(ix, &suspicion.slots[at]).max(now);
            let since = valid.then(|| suspicion.slots[at].since.unwrap_or_else(start));
            let slot = &mut suspicion.slots[at];
            if !slot.valid && !valid {
                mark!(R2Parked);
            }
            if slot.valid || valid {
                self.tree.invalidate(ix);
            }
            if slot.valid && !valid {
                self.changes.mark_changed(ix); // R5, R6: the monitors' duties may have changed
            }
            slot.valid = valid;
            slot.since = since;
        }
        let is_valid = suspicion.is_valid();
        if was_valid != is_valid {
            self.changes.mark_changed(ix);
        }
        self.mark_unreviewed(ix);
        // R7: otherwise attackers could spend the push on an accusation that they then invalidate.
        suspicion.pushed_valid &= is_valid || suspicion.is_timed_out();
        self.push_first_valid(&mut suspicion);
        self.support_lost |= self.lacks_support(ix, &suspicion);
        if is_valid && self.is_live(ix) {
            self.suspects.insert(ix);
        } else {
            self.suspects.remove(&ix);
        }
        self.suspicions.insert(ix, suspicion);
        self.update_timer(ix);
    }

    /// Pushes the first valid accusation against a member, unless it has been pushed before (R7). One
    /// note from a member that they skip can make k accusations valid again. The timeout, which takes seconds,
    /// does repeat the push: it stops the monitors, and peers may have rejected the first one.
    fn push_first_valid(&mut self, suspicion: &mut Suspicion) {
        planted!(PushAll => suspicion.pushed_valid = false);
        let is_timed_out = suspicion.is_timed_out();
        let first =
            suspicion.slots.iter_mut().find(|slot| slot.valid && (!slot.is_pushed || is_timed_out));
        let Some(slot) = first.filter(|_| !suspicion.pushed_valid) else { return };
        (slot.is_pushed, suspicion.pushed_valid) = (true, true);
        let accusation = Arc::clone(&slot.accusation);
        mark!(R1Valid);
        if cfg!(ifrit_bug) && self.between(&accusation).next().is_some() {
            mark!(R1OverOut);
        }
        self.changes.push(accusation);
    }

    // ---- stored accusations ----

    pub(crate) fn suspicion(&self, ix: Ix) -> Option<&Suspicion> {
        self.suspicions.get(&ix)
    }

    /// Returns all members with a valid or parked accusation against them.
    pub(crate) fn with_accusations(&self) -> impl Iterator<Item = Ix> + '_ {
        self.suspicions.keys().copied()
    }

    pub(crate) fn has_accusations(&self) -> bool {
        !self.suspicions.is_empty()
    }

    /// Returns `true` if the accusation stored for `ring` was made by `accuser`.
    pub(crate) fn is_accused_by(&self, accuser: &MemberId, accused: Ix, ring: u8) -> bool {
        let stored = self.suspicion(accused).and_then(|suspicion| suspicion.slot(ring));
        stored.is_some_and(|slot| slot.accusation.accuser == *accuser)
    }

    /// Returns the valid accusations against a member.
    pub(crate) fn valid_accusations(&self, ix: Ix) -> impl Iterator<Item = &Accusation> {
        let slots = self.suspicion(ix).map_or(&[][..], |suspicion| &suspicion.slots);
        slots.iter().filter(|slot| slot.valid).map(|slot| &*slot.accusation)
    }

    /// Returns a valid accusation, which calls for a test of the member (R29).
    pub(crate) fn evidence(&self, ix: Ix) -> Option<&Arc<Accusation>> {
        self.suspicion(ix)?.slots.iter().find(|slot| slot.valid).map(|slot| &slot.accusation)
    }

    /// Returns the live members with a valid accusation against them.
    pub(crate) fn suspects(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.suspects.iter().copied()
    }

    /// Returns `true` if there is a valid accusation against the member, which may already be skippable.
    pub(crate) fn is_suspected(&self, ix: Ix) -> bool {
        self.suspicion(ix).is_some_and(Suspicion::is_valid)
    }
}

#[cfg(ifrit_bug)]
impl Membership {
    fn is_unsuspected(&self, ix: Ix) -> bool {
        self.is_live(ix) && !self.is_suspected(ix)
    }

    fn is_valid_skipping_suspected(&self, accused: Ix, slot: &Slot) -> bool {
        self.is_ring_enabled(accused, slot.ring)
            && self.between_slot(accused, slot).all(|ix| !self.is_unsuspected(ix))
    }
}
