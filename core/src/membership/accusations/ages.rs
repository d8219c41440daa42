//! Accusation ages and timeouts (R5).
//!
//! An accusation's *age* starts when it becomes valid, and restarts whenever one of its
//! dependencies changes. When the oldest accusation against a member reaches the rebuttal timeout,
//! [`Accusations::on_timeout`] makes the member skippable. Time before the join is not
//! counted, and a slow member waits longer (R25).

use super::{Accusations, Context, Slot, Suspicion, skips::skipped_by};
use crate::{Mono, membership::Ix, params::Params};
use alloc::vec::Vec;

/// Returns the earliest time at which an accusation may start to age. Rate limits (R24)
/// can delay the records that follow a recent note:
/// * After a note from the accused, its next note is delayed by half the gossip time, and
///   accusations against it are announced rather than pushed.
/// * A note from a skipped member may be delayed at every hop to the accused, and so may a
///   newer note on the way back.
pub(super) fn earliest_start(accused: Ix, slot: &Slot, ctx: &Context<'_>) -> Mono {
    let note_since = |ix| ctx.records.peer(ix).note_since;

    let after_accused = note_since(accused) + ctx.params.gossip_time;
    match skipped_by(accused, slot, ctx.records).map(note_since).max() {
        Some(latest_skipped) => after_accused.max(latest_skipped + ctx.params.note_spread * 2),
        None => after_accused,
    }
}

/// Returns the time at which a suspected member becomes skippable.
pub(super) fn timer_of(suspicion: &Suspicion, params: &Params) -> Option<Mono> {
    if suspicion.is_timed_out() {
        return None;
    }
    Some(suspicion.oldest()?.since? + params.rebuttal_timeout)
}

impl Accusations {
    /// Updates a member's timer after the accusations against it have changed.
    pub(super) fn update_timer(&mut self, ix: Ix, params: &Params) {
        let Some(suspicion) = self.suspicions.get_mut(&ix) else { return };
        let timer = timer_of(suspicion, params);
        if timer == suspicion.timer {
            return;
        }

        if let Some(old) = core::mem::replace(&mut suspicion.timer, timer) {
            self.timers.remove(&(old, ix));
        }
        if let Some(new) = timer {
            self.timers.insert((new, ix));
        }
    }

    /// Updates all timers, after the rebuttal timeout has changed.
    pub(in crate::membership) fn update_timers(&mut self, params: &Params) {
        for ix in self.accused().collect::<Vec<_>>() {
            self.update_timer(ix, params);
        }
    }

    /// Returns the next timer and its member, or `None` while ages are paused.
    pub(in crate::membership) fn first_timer(&self, params: &Params) -> Option<(Mono, Ix)> {
        if self.paused_since.is_some() {
            return None;
        }
        let (at, ix) = self.timers.first()?;

        // The stored timers do not include the slowdown (R25).
        let extension = params.stretch(params.rebuttal_timeout) - params.rebuttal_timeout;
        Some((*at + extension, *ix))
    }

    /// Makes a member skippable if its timer has expired.
    pub(in crate::membership) fn on_timeout(&mut self, ix: Ix, ctx: &mut Context<'_>) {
        let timer = self.suspicion(ix).and_then(|suspicion| suspicion.timer);
        if timer.is_none_or(|at| at > ctx.now) {
            return;
        }

        mark!(R5Down);
        self.rank += 1;
        self.set_rank(ix, Some(self.rank), ctx);
        self.judge_pending(ctx);
    }

    /// Pauses all ages, because a member that has not joined may miss a rebuttal.
    pub(in crate::membership) fn pause_ages(&mut self, now: Mono) {
        self.paused_since = Some(now);
    }

    /// Resumes all ages, excluding the time spent paused.
    pub(in crate::membership) fn resume_ages(&mut self, params: &Params, now: Mono) {
        let Some(paused_since) = self.paused_since.take() else { return };

        let ageing = self.suspicions.values_mut().filter(|suspicion| !suspicion.is_timed_out());
        for suspicion in ageing {
            for since in suspicion.slots.iter_mut().filter_map(|slot| slot.since.as_mut()) {
                // An age that started during the pause starts now. An age that has yet to start is
                // not postponed.
                let latest = now.max(*since);
                *since = (*since + now.since(paused_since)).min(latest);
            }
        }

        self.update_timers(params);
    }
}
