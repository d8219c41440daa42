//! Accusation ages and timeouts (R4).
//!
//! An accusation's *age* starts when it becomes valid, and restarts whenever one of its
//! dependencies changes. When the oldest accusation against a member reaches the rebuttal timeout,
//! [`Membership::on_timeout`] makes the member skippable. Time before the join is not
//! counted, and a slow member waits longer (R34).

use super::{Ix, Membership, Slot, Status, Suspicion};
use crate::{
    Mono,
    params::{NetworkParams, Params},
};
use alloc::vec::Vec;

impl Membership {
    /// Returns the earliest time at which an accusation may start to age (R4). Rate limits (R12)
    /// can delay the records that follow a recent note:
    /// * After a note from the accused, its next note is delayed by Δ/2, and accusations against it
    ///   are announced rather than pushed.
    /// * A note from a skipped member may be delayed at every hop to the accused, and so may a
    ///   newer note on the way back.
    pub(super) fn earliest_age_start(&self, accused: Ix, slot: &Slot) -> Mono {
        let own = self.roster[accused].note_since + self.params.delta;
        planted!(AgesAtOnce => return Mono(0));
        let latest_skipped =
            self.between_slot(accused, slot).map(|ix| self.roster[ix].note_since).max();
        latest_skipped.map_or(own, |latest| own.max(latest + self.params.note_spread * 2))
    }

    /// Updates a member's timer after the accusations against it have changed.
    pub(super) fn update_timer(&mut self, ix: Ix) {
        let Some(suspicion) = self.suspicions.get(&ix) else { return };
        let timer = self.timer_of(suspicion);
        if timer == suspicion.timer {
            return;
        }
        if let Some(old) = suspicion.timer {
            self.timers.remove(&(old, ix));
        }
        if let Some(new) = timer {
            self.timers.insert((new, ix));
        }
        if let Some(suspicion) = self.suspicions.get_mut(&ix) {
            suspicion.timer = timer;
        }
    }

    /// Returns the time at which a suspected member becomes skippable.
    pub(super) fn timer_of(&self, suspicion: &Suspicion) -> Option<Mono> {
        let oldest = suspicion.oldest().filter(|_| !suspicion.is_timed_out())?;
        Some(oldest.since? + self.params.rebuttal_timeout)
    }

    /// Returns the next timer and its member, or `None` while ages are paused.
    fn first_timer(&self) -> Option<(Mono, Ix)> {
        let (at, ix) = self.timers.first().filter(|_| self.paused_since.is_none())?;
        let timeout = self.params.rebuttal_timeout;
        Some((*at + (self.params.stretch(timeout) - timeout), *ix))
    }

    /// Returns the time at which the next timer fires.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.first_timer().map(|(at, _)| at)
    }

    /// Returns the member with the earliest expired timer. Process any queued records about it
    /// before calling [`Membership::on_timeout`].
    pub(crate) fn due(&self, now: Mono) -> Option<Ix> {
        self.first_timer().filter(|(at, _)| *at <= now).map(|(_, ix)| ix)
    }

    /// Makes a member skippable (R4). Does nothing if the timer has not expired.
    pub(crate) fn on_timeout(&mut self, ix: Ix, now: Mono) {
        let Some(suspicion) = self.suspicions.get_mut(&ix) else { return };
        if suspicion.timer.is_none_or(|at| at > now) {
            return;
        }
        mark!(R4Down);
        self.rank += 1;
        suspicion.rank = Some(self.rank);
        self.set_status(ix, Status::TimedOut, now);
        self.unjudged.insert(ix);
        self.judge_pending(now);
    }

    /// Removes the accusations against a member because a newer note rebuts them.
    pub(super) fn end_suspicion(&mut self, ix: Ix) -> Option<Suspicion> {
        planted!(TimerSurvives => return None);
        self.drop_suspicion(ix)
    }

    pub(super) fn drop_suspicion(&mut self, ix: Ix) -> Option<Suspicion> {
        let suspicion = self.suspicions.remove(&ix)?;
        self.suspects.remove(&ix);
        if let Some(timer) = suspicion.timer {
            self.timers.remove(&(timer, ix));
        }
        Some(suspicion)
    }

    /// Returns the time from which a member's oldest valid accusation ages, which may be in
    /// the future.
    pub(crate) fn suspected_since(&self, ix: Ix) -> Option<Mono> {
        self.suspicion(ix)?.oldest()?.since
    }

    /// Returns `true` if an accusation against the member is older than the rebuttal timeout, so
    /// all members have received it. Always `false` for members that have left,
    /// since they are never accused.
    pub(crate) fn is_accusation_propagated(&self, ix: Ix, now: Mono) -> bool {
        self.suspected_since(ix)
            .is_some_and(|since| now.since(since) >= self.params.rebuttal_timeout)
    }

    fn update_all_timers(&mut self) {
        for ix in self.suspicions.keys().copied().collect::<Vec<_>>() {
            self.update_timer(ix);
        }
    }

    /// Applies the CA's change to the timing, which peers may not have seen yet (R14). For two
    /// rebuttal timeouts, this member rebuts as quickly as the shorter patience requires, and waits
    /// for rebuttals as long as the longer patience allows.
    pub(crate) fn change_timing(&mut self, network: &NetworkParams, now: Mono) {
        let (old, new) = (self.params, Params::derive(network));
        let (delta, rebuttal_timeout) =
            (old.delta.min(new.delta), old.rebuttal_timeout.max(new.rebuttal_timeout));
        self.params = Params {
            delta,
            rebuttal_timeout,
            push_time: old.push_time.min(new.push_time),
            ping_timeout: old.ping_timeout.max(new.ping_timeout),
            note_spread: old.note_spread.max(new.note_spread),
            slowdown: old.slowdown,
            ..new
        };
        self.pending_params = Some((now + rebuttal_timeout * 2, new));
        self.update_all_timers();
    }

    /// Ends the transition period after a patience change, once it has elapsed.
    pub(crate) fn settle_timing(&mut self, now: Mono) {
        if let Some((_, params)) = self.pending_params.take_if(|(at, _)| *at <= now) {
            self.params = Params { slowdown: self.params.slowdown, ..params };
            self.update_all_timers();
        }
    }

    /// Resumes the ageing of all accusations, excluding the time spent paused.
    pub(crate) fn resume_ages(&mut self, now: Mono) {
        let Some(from) = self.paused_since.take() else { return };
        for suspicion in self.suspicions.values_mut().filter(|it| !it.is_timed_out()) {
            for since in suspicion.slots.iter_mut().filter_map(|slot| slot.since.as_mut()) {
                *since = (*since + now.since(from)).min(now.max(*since));
            }
        }
        self.update_all_timers();
    }
}
