//! When an accusation puts a member down (R4).
//!
//! The *age* of an accusation starts when it is valid, and starts again when anything changes on which it depends. When
//! the oldest accusation of a member reaches the answer time, [`Membership::on_timeout`] puts the member down. Time in
//! which this member could not have received an answer does not count.

use super::{Ix, Membership, Slot, Standing, Suspicion};
use crate::{
    api::action::Notification,
    params::{NetworkParams, Params},
    time::Mono,
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

impl Membership {
    /// R4: the earliest start of an accusation's age. Rate limits (R12) may delay what follows a recent note:
    /// * After a note of the accused, its next one waits for Δ/2, and accusations of it are announced, not pushed.
    /// * A note of a member that the accusation is over may wait at every hop to the accused, and so may a newer one on
    ///   the way back.
    pub(super) fn earliest_age_start(&self, accused: Ix, slot: &Slot) -> Mono {
        let own = self.roster[accused].note_since + self.params.delta;
        planted!(AgesAtOnce => return Mono(0));
        let over = self.between_slot(accused, slot).map(|ix| self.roster[ix].note_since).max();
        over.map_or(own, |latest| own.max(latest + self.params.note_spread * 2))
    }

    /// Updates a member's timer after its accusations changed.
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

    /// When a suspected member goes down, or the quarantine of one that is down ends.
    pub(super) fn timer_of(&self, suspicion: &Suspicion) -> Option<Mono> {
        match suspicion.rank {
            Some(_) => suspicion.quarantined_until,
            None => {
                let oldest = suspicion.oldest().and_then(|slot| slot.since);
                oldest.map(|since| since + self.params.answer_time)
            }
        }
    }

    /// When the next timer fires; `None` while ages are paused.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        if self.paused_since.is_some() {
            return None;
        }
        self.timers.first().map(|(at, _)| *at)
    }

    /// A member whose timer has fired, the earliest first. Process what was received about it before
    /// [`Membership::on_timeout`].
    pub(crate) fn due(&self, now: Mono) -> Option<Ix> {
        if self.paused_since.is_some() {
            return None;
        }
        self.timers.first().filter(|(at, _)| *at <= now).map(|(_, ix)| *ix)
    }

    /// **Decides that a member is down** (R4). If it is down already, ends its quarantine, and it is live again (R6).
    /// Does nothing before the timer fires.
    pub(crate) fn on_timeout(&mut self, ix: Ix, now: Mono) {
        self.reopen_expiring_accusations(ix, now);
        let Some(suspicion) = self.suspicions.get_mut(&ix) else { return };
        if suspicion.timer.is_none_or(|at| at > now) {
            return;
        }
        if suspicion.rank.is_some() {
            mark!(R6HoldEnds);
            suspicion.rank = None;
            suspicion.quarantined_until = None;
            suspicion.is_reported = false;
            let (member, epoch) = (self.id(ix), self.roster[ix].note.epoch());
            self.set_standing(ix, Standing::Live, now);
            self.notifications.push(Notification::Up { member, epoch });
            self.rejudged.insert(ix);
        } else if let Some(accusation) = suspicion.oldest().map(|slot| Arc::clone(&slot.accusation)) {
            mark!(R4Down);
            self.rank += 1;
            suspicion.rank = Some(self.rank);
            self.set_standing(ix, Standing::Down, now);
            self.notifications.push(Notification::Down { accusation });
        }
        self.unjudged.insert(ix);
        self.judge_pending(now);
    }

    /// Judges accusations again whose accuser expires soon by now: they no longer age.
    fn reopen_expiring_accusations(&mut self, ix: Ix, now: Mono) {
        let accusers = self.suspicion(ix).map(|suspicion| suspicion.slots.iter().map(|slot| slot.accuser));
        for accuser in accusers.into_iter().flatten().collect::<Vec<_>>() {
            if self.expires_soon(accuser, now) {
                self.reopen_accusations_by(accuser);
            }
        }
        self.judge_pending(now);
    }

    /// Removes a member's accusations, because a newer note answers them.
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

    /// The start of the age of a live member's oldest valid accusation. It may be in the future.
    pub(crate) fn suspected_since(&self, ix: Ix) -> Option<Mono> {
        let suspicion = self.suspicion(ix).filter(|_| self.suspects.contains(&ix))?;
        suspicion.oldest().and_then(|slot| slot.since)
    }

    /// Whether everybody has received an accusation of this member by now, because it is older than the answer time.
    /// Always false for members that left or are degraded: nobody accuses them.
    pub(crate) fn is_old_news(&self, ix: Ix, now: Mono) -> bool {
        let since = self.suspicion(ix).and_then(Suspicion::oldest).and_then(|slot| slot.since);
        since.is_some_and(|since| now.since(since) >= self.params.answer_time)
    }

    /// R4: makes all accusations younger by the time in which this member could not have received an answer.
    pub(crate) fn reduce_ages(&mut self, by: Duration, now: Mono) {
        if !by.is_zero() {
            self.reduce_each_age(now, |_| by);
        }
    }

    /// R4: the same for the time that input had to wait here, but at most 4Δ for each accusation. Otherwise a peer that
    /// keeps this member busy keeps crashed members alive.
    pub(crate) fn reduce_ages_for_waiting(&mut self, by: Duration, now: Mono) {
        if by.is_zero() {
            return;
        }
        let most = self.params.delta * 4;
        self.reduce_each_age(now, |waited| {
            let by = by.min(most.saturating_sub(*waited));
            *waited += by;
            by
        });
    }

    fn reduce_each_age(&mut self, now: Mono, mut by: impl FnMut(&mut Duration) -> Duration) {
        for suspicion in self.suspicions.values_mut().filter(|suspicion| suspicion.rank.is_none()) {
            for slot in &mut suspicion.slots {
                let by = by(&mut slot.waited);
                slot.since = slot.since.map(|since| (since + by).min(now.max(since)));
            }
        }
        self.update_all_timers();
    }

    fn update_all_timers(&mut self) {
        let all: Vec<Ix> = self.suspicions.keys().copied().collect();
        all.into_iter().for_each(|ix| self.update_timer(ix));
    }

    /// R14: the CA has changed the patience, and others may not know that yet. So for two answer times, this member
    /// answers as soon as the shorter patience demands, and waits for answers for as long as the longer one allows.
    pub(crate) fn change_patience(&mut self, network: &NetworkParams, now: Mono) {
        let (old, new) = (self.params, Params::derive(network));
        let (delta, answer_time) = (old.delta.min(new.delta), old.answer_time.max(new.answer_time));
        self.params = Params { delta, answer_time, note_spread: old.note_spread.max(new.note_spread), ..new };
        self.settles = Some((now + answer_time * 2, new));
        self.update_all_timers();
    }

    /// Ends that time.
    pub(super) fn settle_patience(&mut self, now: Mono) {
        if let Some((_, params)) = self.settles.take_if(|(at, _)| *at <= now) {
            self.params = params;
            self.update_all_timers();
        }
    }

    /// R4: pauses all ages.
    pub(crate) fn pause_ages(&mut self, now: Mono) {
        self.paused_since.get_or_insert(now);
    }

    /// Continues all ages. The pause does not count.
    pub(crate) fn resume_ages(&mut self, now: Mono) {
        if let Some(from) = self.paused_since.take() {
            self.reduce_ages(now.since(from), now);
        }
    }
}
