//! Which accusations are valid (R1), and which one counts on each ring (R2).
//!
//! An accusation is *over* the members between accuser and accused. It *depends on* itself, on the last note of every
//! member that it is over, and on what keeps those of them down that are down.
//!
//! # Why liars remove no correct member
//! Liars choose who gets which of these records, and when. Three rules make sure that correct members still judge by
//! the same ones:
//! * **Judges wait (R4).** An accusation is no older than the newest record on which it depends. When a member that is
//!   not live signs a new note and is still not live, the age of every accusation over it starts again.
//! * **A newer record never ends sooner (R9).** Epochs are dates, and a lease counts from them. Of one member's notes
//!   everybody takes the newest, whatever its date. The CA does the same for certificates.
//! * **Near the end of a lease, nobody relies on it.** Correct clocks differ by at most the allowance. While less than
//!   twice that is left of a lease, its owner's accusations do not age, and the accused answers accusations over the
//!   owner.
//!
//! *Claim*: a correct member v that is connected does not go down at a correct member A. *Assumptions*: without rate
//! limits, a record that a correct member holds, or a newer one of its owner, is everywhere within Δ/2. PROTOCOL.md ("The
//! delay budget") lists what each limit adds. Only the note limit (R12) adds more than a few milliseconds: a note of a
//! Byzantine member may wait Δ/2 at every hop, so it is everywhere within S
//! ([`Params::note_spread`](crate::params::Params::note_spread)). The simulator's invariant `spread` checks both times.
//!
//! *Proof*: suppose that v goes down at A at time T, by an accusation of accuser L. W is the answer time, at least 2Δ.
//! Since T - W, nothing on which the accusation depends has changed at A. A has had the notes of the members between L
//! and v since T - W - 2S (`earliest_age_start`).
//! 1. At T - W - S, v has had each of these notes, or a newer one. It has had no newer one by T - S: that would have
//!    reached A by T, and would have restarted the age. So the accusations spread unhindered, and v has them at T - W + Δ.
//! 2. So v has seen what A sees. Take a member m between L and v. If m is down at A, it was accused by T - 2W, and v
//!    has known that for W. So at v, m is not live either, or it is suspected and v's timer is only behind A's, or an
//!    accusation of m has been parked for long, because the same is true for the members that this one is over. Or m
//!    expires soon. v also knows L, whose lease does not end soon. R3 answers in all these cases, and for 2W after
//!    them, or for S if that is longer: so long may a note that ends them be on its way to A.
//! 3. v's last note is at least Δ old at T - W, so v may sign at once. Its notes are Δ/2 apart, so they wait nowhere. The
//!    answer is at A by T. A processes it before the timer fires (R4), and it ends the accusation. ∎
//!
//! *Pauses*: v may stand still for the network's patience, which is W without the time of a push, after it has run for Δ.
//! All that was sent to it meanwhile waits for it, so it answers as soon as it continues. The accusation's way to v and
//! the answer's way back share the time of a push.
//!
//! The proof does not need the limit of t liars directly before v. That limit bounds how often v must answer
//! ([`rebuttal`](crate::rebuttal)). It also makes sure that v is reported down when it has crashed: on at least one
//! ring no liar can restart the age.

use super::{Ix, Membership, Slot, Standing, Suspicion};
use crate::{
    api::action::Notification,
    id::MemberId,
    records::{accusation::Accusation, mask::Mask},
    time::Mono,
};
use alloc::{collections::BTreeSet, sync::Arc};

/// The result of all checks on an accusation before that of its signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccusationCheck {
    /// Held already.
    Duplicate,
    /// A closer one is held.
    Farther,
    /// Of an older epoch.
    Stale,
    /// Of a newer epoch: its note is asked for.
    Future,
    /// The accused disabled this ring.
    RingDisabled,
    /// The accused is unknown, has left or is degraded.
    NotAccusable,
    /// The accuser is unknown: its records are asked for.
    UnknownAccuser,
    /// A live member that nobody accuses is between accuser and accused.
    Blocked,
    /// Worth a signature check.
    Fresh,
}

impl Membership {
    /// R1 and R2, all but the signature.
    pub(crate) fn check(&self, accusation: &Accusation, now: Mono) -> AccusationCheck {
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
        if matches!(peer.declared, Standing::Left | Standing::Degraded) {
            return AccusationCheck::NotAccusable;
        }
        let Some(accuser) = self.roster.ix(&accusation.accuser) else {
            mark!(R1UnknownAccuser);
            return AccusationCheck::UnknownAccuser;
        };
        if let Some(held) = self.suspicion(accused).and_then(|suspicion| suspicion.slot(accusation.ring))
            && let Some(why) = self.is_no_better(accusation, &held.accusation)
        {
            return why;
        }
        let mut between = self.between_members(accusation.ring, accuser, accused);
        if self.is_joining || between.all(|ix| !self.is_live(ix) || self.is_in_doubt(ix, now)) {
            AccusationCheck::Fresh
        } else {
            mark!(R1Blocked);
            AccusationCheck::Blocked
        }
    }

    /// R2: keeps the accusation of the closest accuser; of two by one accuser, the one with the lower hash. Says why
    /// the new one is not better, if so.
    fn is_no_better(&self, new: &Accusation, held: &Accusation) -> Option<AccusationCheck> {
        if new.accuser == held.accuser {
            return (new.hash() >= held.hash()).then_some(AccusationCheck::Duplicate);
        }
        planted!(LastAccuser => return None);
        let closer = self.is_closer(new.ring, &new.accused, &new.accuser, &held.accuser);
        (!closer).then_some(AccusationCheck::Farther)
    }

    /// R1: the members strictly between accuser and accused. These two may be unknown.
    pub(crate) fn between(&self, accusation: &Accusation) -> impl Iterator<Item = Ix> {
        let between =
            self.rings.between(&self.roster, accusation.ring, &accusation.accuser, &accusation.accused);
        between.take(planted!(NonPredecessor => 0, else usize::MAX))
    }

    /// The same for two members on the rings. It walks back from the accused, which costs one search instead of two.
    fn between_members(&self, ring: u8, accuser: Ix, accused: Ix) -> impl Iterator<Item = Ix> {
        debug_assert!(self.newcomers.is_empty(), "an accuser that is not on the ring would be missed");
        let before = self.predecessors(ring, &self.roster[accused].certificate.id);
        let between = before.take_while(move |ix| *ix != accuser);
        between.take(planted!(NonPredecessor => 0, else usize::MAX))
    }

    /// The same for an accusation that is held.
    pub(super) fn between_slot(&self, accused: Ix, slot: &Slot) -> impl Iterator<Item = Ix> {
        self.between_members(slot.ring, slot.accuser, accused)
    }

    /// R1 for an accusation of this member itself.
    pub(crate) fn is_valid_against_me(&self, accusation: &Accusation) -> bool {
        self.between(accusation).all(|ix| !self.is_live(ix))
    }

    /// R1: whether the newest note of a member accepts accusations on `ring`.
    fn is_ring_enabled(&self, accused: Ix, ring: u8) -> bool {
        planted!(IgnoredMask => return true);
        self.roster[accused].note.mask().enabled(ring)
    }

    /// R1 for an accusation that is held: accuser and accused are known, and the epoch is current.
    fn is_valid(&self, accused: Ix, slot: &Slot) -> bool {
        debug_assert_eq!(slot.accusation.epoch, self.roster[accused].note.epoch());
        planted!(AccuserMatters => if !self.is_live(slot.accuser) || self.is_suspected(slot.accuser) {
            return false;
        });
        planted!(SkipAccused => return self.is_ring_enabled(accused, slot.ring)
            && self.between_slot(accused, slot).all(|ix| !self.is_live(ix) || self.is_suspected(ix)));
        self.is_ring_enabled(accused, slot.ring)
            && self.between_slot(accused, slot).all(|ix| !self.is_live(ix))
    }

    /// R4, R6: whether a valid accusation ages. It does not while it is over a quarantined member. Otherwise two silent
    /// members with accusations over each other would be quarantined and put down in turns, forever. Nor does it while
    /// the accuser expires soon: the accused may have removed its accuser already, and could not answer.
    fn is_ageing(&self, accused: Ix, slot: &Slot, now: Mono) -> bool {
        !self.expires_soon(slot.accuser, now)
            && !self.between_slot(accused, slot).any(|ix| self.is_quarantined(ix))
    }

    /// Adds an accusation that is [`AccusationCheck::Fresh`] and has a good signature.
    pub(crate) fn accuse(&mut self, accusation: Arc<Accusation>, now: Mono) {
        debug_assert_eq!(self.check(&accusation, now), AccusationCheck::Fresh);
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
        let mut slot = Slot::new(accuser, accusation, now);
        match suspicion.slots.get_mut(at).filter(|held| held.ring == ring) {
            Some(held) => {
                // R2: the closer one counts. R4: its age starts now, because the accused has not seen it yet.
                mark!(R2Closer);
                slot.valid = held.valid;
                *held = slot;
            }
            None => {
                suspicion.slots.reserve_exact(1); // few follow, and they are kept for long
                suspicion.slots.insert(at, slot);
            }
        }
        self.unjudged.insert(accused);
        self.judge_pending(now);
        self.push_parked(accused);
    }

    /// R7: pushes the first parked accusation of a member and epoch too.
    fn push_parked(&mut self, accused: Ix) {
        planted!(ParkedKept => return);
        let Some(suspicion) = self.suspicions.get_mut(&accused) else { return };
        if !suspicion.is_valid()
            && !suspicion.pushed_parked
            && let Some(slot) = suspicion.slots.first()
        {
            mark!(R7PushParked);
            suspicion.pushed_parked = true;
            self.pushes.push(Arc::clone(&slot.accusation));
        }
    }

    /// Marks the accusations whose validity depends on whether `ix` is live: on each ring, those that are over it. A
    /// valid accusation is only over members that are not live, so the search ends at the first live one.
    pub(super) fn invalidate_dependents(&mut self, ix: Ix) {
        self.invalidate_on(self.spanned, ix);
    }

    /// The same on these rings.
    pub(super) fn invalidate_on(&mut self, rings: Mask, ix: Ix) {
        if self.suspicions.is_empty() {
            return;
        }
        let id = self.id(ix);
        let mut nearer = BTreeSet::new();
        for ring in (0..self.params.rings).filter(|ring| rings.enabled(*ring)) {
            // The accusations of these members are not over `ix`: they are `ix` itself, or between it and the accused.
            nearer.clear();
            nearer.insert(ix);
            for next in self.rings.successors(&self.roster, ring, &id) {
                let slot = self.suspicions.get_mut(&next).and_then(|suspicion| suspicion.slot_mut(ring));
                if let Some(slot) = slot
                    && !nearer.contains(&slot.accuser)
                {
                    slot.unjudged = true;
                    self.unjudged.insert(next);
                }
                if self.is_live(next) {
                    break;
                }
                nearer.insert(next);
            }
        }
    }

    /// Marks all accusations by `accuser`, to judge them again.
    pub(super) fn reopen_accusations_by(&mut self, accuser: Ix) {
        for (accused, suspicion) in &mut self.suspicions {
            for slot in suspicion.slots.iter_mut().filter(|slot| slot.accuser == accuser) {
                slot.unjudged = true;
                self.unjudged.insert(*accused);
            }
        }
    }

    /// Judges everything that is marked, until nothing changes any more.
    pub(super) fn judge_pending(&mut self, now: Mono) {
        loop {
            while let Some(ix) = self.unjudged.pop_first() {
                self.judge(ix, now);
            }
            if !core::mem::take(&mut self.support_lost) {
                break;
            }
            self.recompute_support(now);
        }
        self.compare_with_oracle(now);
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
            let is_ageing = valid && self.is_ageing(ix, &suspicion.slots[at], now);
            let start = || self.earliest_age_start(ix, &suspicion.slots[at]).max(now);
            let since = is_ageing.then(|| suspicion.slots[at].since.unwrap_or_else(start));
            let slot = &mut suspicion.slots[at];
            match (slot.valid, valid) {
                (false, false) => mark!(R2Parked),
                (false, true) if suspicion.pushed_parked => mark!(R2Unparked),
                (_, _) => {}
            }
            if slot.valid || valid {
                self.stale_leaves.insert(ix);
            }
            if slot.valid && !valid {
                self.mark_changed(ix); // R6: somebody owes an accusation on that ring again
            }
            (slot.valid, slot.since) = (valid, since);
        }
        let is_valid = suspicion.is_valid();
        if was_valid != is_valid {
            self.doubts.insert(ix, now);
            self.mark_changed(ix);
            self.rejudged.insert(ix);
        }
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

    /// R7: pushes the first valid accusation of a member and epoch, and notifies the application.
    fn push_first_valid(&mut self, suspicion: &mut Suspicion) {
        let first = suspicion.slots.iter().find(|slot| slot.valid);
        let Some(accusation) = first.map(|slot| Arc::clone(&slot.accusation)) else { return };
        planted!(PushAll => suspicion.pushed_valid = false);
        if suspicion.pushed_valid {
            return;
        }
        suspicion.pushed_valid = true;
        mark!(R1Valid);
        if cfg!(ifrit_bug) && self.between(&accusation).next().is_some() {
            mark!(R1OverOut);
        }
        self.pushes.push(Arc::clone(&accusation));
        if suspicion.rank.is_none() {
            suspicion.is_reported = true;
            self.notifications.push(Notification::Accused { accusation });
        }
    }

    /// Reports live members whose accusations do not count any more, or count again, without a new note.
    pub(super) fn report_rejudged(&mut self) {
        for ix in core::mem::take(&mut self.rejudged) {
            let is_suspected = self.suspects.contains(&ix);
            let Some(suspicion) = self.suspicions.get_mut(&ix) else { continue };
            if suspicion.rank.is_some() || suspicion.is_reported == is_suspected {
                continue;
            }
            suspicion.is_reported = is_suspected;
            let first = suspicion.slots.iter().find(|slot| slot.valid).filter(|_| is_suspected);
            let notification = match first.map(|slot| Arc::clone(&slot.accusation)) {
                Some(accusation) => Notification::Accused { accusation },
                None => Notification::Cleared { member: self.id(ix) },
            };
            self.notifications.push(notification);
        }
    }

    // ---- accusations held -----------------------------------------------------------------------------------------

    pub(crate) fn suspicion(&self, ix: Ix) -> Option<&Suspicion> {
        self.suspicions.get(&ix)
    }

    /// All members with accusations, valid or parked.
    pub(crate) fn with_accusations(&self) -> impl Iterator<Item = Ix> + '_ {
        self.suspicions.keys().copied()
    }

    pub(crate) fn has_accusations(&self) -> bool {
        !self.suspicions.is_empty()
    }

    /// Whether the accusation that is held for `ring` is by `accuser`.
    pub(crate) fn is_accused_by(&self, accuser: &MemberId, accused: Ix, ring: u8) -> bool {
        let held = self.suspicion(accused).and_then(|suspicion| suspicion.slot(ring));
        held.is_some_and(|slot| slot.accusation.accuser == *accuser)
    }

    /// The valid accusations of a member.
    pub(crate) fn valid_accusations(&self, ix: Ix) -> impl Iterator<Item = &Accusation> {
        let slots = self.suspicion(ix).map_or(&[][..], |suspicion| &suspicion.slots);
        slots.iter().filter(|slot| slot.valid).map(|slot| &*slot.accusation)
    }

    /// Live members with a valid accusation.
    pub(crate) fn suspects(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.suspects.iter().copied()
    }

    /// Whether a member has a valid accusation. It may be down already.
    pub(crate) fn is_suspected(&self, ix: Ix) -> bool {
        self.suspicion(ix).is_some_and(Suspicion::is_valid)
    }

    /// R3: whether others may see the member as down, as far as is known here: it has a valid accusation, or a parked
    /// one that it would have answered by now.
    pub(crate) fn is_in_doubt(&self, ix: Ix, now: Mono) -> bool {
        let unanswered = self.params.delta * 3 / 2;
        let counts = |slot: &Slot| slot.valid || now.since(slot.received) >= unanswered;
        self.suspicion(ix).is_some_and(|suspicion| suspicion.slots.iter().any(counts))
    }

    /// R3: whether others may see the member as down: it is not live here, or in doubt, or was within the last two
    /// answer times, or expires soon.
    pub(crate) fn may_be_down_elsewhere(&self, ix: Ix, now: Mono) -> bool {
        !self.is_live(ix)
            || self.is_in_doubt(ix, now)
            || now.since(self.last_doubt(ix)) <= (self.params.answer_time * 2).max(self.params.note_spread)
            || self.expires_soon(ix, now)
    }
}
