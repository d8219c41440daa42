//! Tracks what a member needs from its own machine: a correct clock, CPU time, a disk, and an event
//! loop that responds to every action.

mod clock_vote;
mod persistence;
mod reseed;
mod slowdown;
mod unreported;
pub(crate) mod watchdog;

pub(crate) use clock_vote::{ClockVote, Voters};

use crate::{
    Mono, Now, Rng,
    api::{
        action::{Notification, Unreported},
        input::Input,
    },
    crypto::Signer,
    limits::{SLOWDOWN_MAX, STALL_REPORT_MIN},
    links::Outbox,
    membership::Membership,
    params::{ClusterParams, Params},
};
use core::time::Duration;
use persistence::Persistence;
use reseed::Reseed;
use slowdown::Slowdown;
use unreported::Outcomes;
use watchdog::{ClockWatchdog, LinkWatchdog, WakeWatchdog};

/// What the member knows about its own machine and event loop.
#[derive(Debug)]
pub(crate) struct HostHealth {
    clock: ClockVote,
    slowdown: Slowdown,
    /// Whether the network was congested at the last sweep.
    is_congested: bool,
    persistence: Persistence,
    outcomes: Outcomes,
    wake_watchdog: WakeWatchdog,
    clock_watchdog: ClockWatchdog,
    link_watchdog: LinkWatchdog,
    reseed: Reseed,
    /// Whether the event loop has completed a save, a wait or a handshake. A member may be created
    /// long before that.
    is_started: bool,
}

impl HostHealth {
    pub(crate) fn new(now: Mono) -> Self {
        Self {
            clock: ClockVote::default(),
            slowdown: Slowdown::default(),
            is_congested: false,
            persistence: Persistence::new(now),
            outcomes: Outcomes::default(),
            wake_watchdog: WakeWatchdog::default(),
            clock_watchdog: ClockWatchdog::default(),
            link_watchdog: LinkWatchdog::default(),
            reseed: Reseed::new(now),
            is_started: false,
        }
    }

    /// Checks that the slowdown is within its bounds (R25), and that the pending writes are
    /// consistent.
    pub(crate) fn assert_invariants(&self, params: &Params) {
        debug_assert!(
            (1..=SLOWDOWN_MAX).contains(&params.slowdown),
            "the slowdown is out of bounds"
        );
        self.persistence.assert_invariants();
    }

    pub(crate) fn clock(&self) -> &ClockVote {
        &self.clock
    }

    pub(crate) fn clock_mut(&mut self) -> &mut ClockVote {
        &mut self.clock
    }

    pub(crate) fn persistence(&self) -> &Persistence {
        &self.persistence
    }

    pub(crate) fn persistence_mut(&mut self) -> &mut Persistence {
        &mut self.persistence
    }

    pub(crate) fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    pub(crate) fn outcomes_mut(&mut self) -> &mut Outcomes {
        &mut self.outcomes
    }

    /// Records what an input shows about the event loop.
    pub(crate) fn on_input(&mut self, input: &Input<'_>) {
        self.outcomes.on_input(input);
        self.is_started |=
            matches!(input, Input::Wake | Input::Persisted { .. } | Input::LinkUp { .. });
    }

    /// Returns a mistake of the event loop that `input` reveals, once for each kind.
    pub(crate) fn find_mistake(
        &mut self,
        input: &Input<'_>,
        deadline: Option<Mono>,
        slowdown: u32,
        previous: Now,
        now: Now,
    ) -> Option<Unreported> {
        let overtakes_wake =
            *input != Input::Wake && deadline.is_some_and(|at| at <= previous.mono);
        let step = now.mono.since(previous.mono);

        let mistakes = [
            self.wake_watchdog.on_input(overtakes_wake, step, slowdown).then_some(Unreported::Wake),
            self.clock_watchdog.on_time(previous, now).then_some(Unreported::Clock),
            self.link_watchdog.on_input(input).then_some(Unreported::LinkUp),
        ];
        mistakes.into_iter().flatten().find(|kind| self.outcomes.on_mistake(*kind))
    }

    /// Reseeds `rng` if that is due (R10). Returns `true` in that case, because a reseed costs one
    /// signature.
    pub(crate) fn reseed(
        &mut self,
        rng: &mut Rng,
        cluster: &ClusterParams,
        signer: &mut dyn Signer,
        now: Mono,
    ) -> bool {
        self.reseed.poll(rng, cluster, signer, now)
    }

    /// Returns how late `now` is for a deadline, not counting the time before the `previous` input.
    pub(crate) fn lateness(&self, deadline: Option<Mono>, previous: Now, now: Now) -> Duration {
        let deadline = deadline.filter(|_| self.is_started);
        now.mono.since(deadline.unwrap_or(now.mono).max(previous.mono))
    }

    /// Reports a stall if the event loop has missed its `deadline` by at least
    /// [`STALL_REPORT_MIN`].
    pub(crate) fn report_stall(
        &self,
        deadline: Option<Mono>,
        previous: Now,
        now: Now,
        out: &mut Outbox,
    ) {
        let late = self.lateness(deadline, previous, now);
        if late >= STALL_REPORT_MIN {
            out.notify(Notification::Stalled { late_ms: late.as_millis() as u64 });
        }
    }

    /// Updates the slowdown with the time for which the event loop has just waited, as shown by a
    /// late timer or by the run queue (R25). Returns `true` if the slowdown has changed.
    pub(crate) fn update_slowdown(
        &mut self,
        lateness: Duration,
        run_queue_delay: Duration,
        members: &mut Membership,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        // Timers can fire slightly late even on an idle machine, so a small delay does not count.
        let Params { hop, ping_timeout_min, .. } = *members.params();
        let overdue = (lateness + hop).saturating_sub(ping_timeout_min);
        self.slowdown.on_wait(overdue.max(run_queue_delay), hop, now);

        let slowdown = self.slowdown.factor(hop, now);
        if self.slowdown.poll_warning(slowdown, now) {
            out.notify(Notification::Overloaded { slowdown });
        }

        members.set_slowdown(slowdown)
    }

    /// Reports the start of `congestion`, which is the delay that it causes (R25).
    pub(crate) fn report_congestion(&mut self, congestion: Option<Duration>, out: &mut Outbox) {
        if let Some(delay) = congestion.filter(|_| !self.is_congested) {
            out.notify(Notification::Congested { delay_ms: delay.as_millis() as u64 });
        }
        self.is_congested = congestion.is_some();
    }

    pub(crate) fn is_congested(&self) -> bool {
        self.is_congested
    }

    /// Reports the kinds of action to which the event loop has failed to respond.
    pub(crate) fn report_overdue(&mut self, out: &mut Outbox, now: Mono) {
        while let Some(kind) = self.outcomes.take_overdue(now) {
            out.notify(Notification::Unreported(kind));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::input::Inbox,
        membership::fixture::{id, now},
    };

    #[test]
    fn r25_lateness_counts_once_the_event_loop_runs() {
        let lateness_after = |input: Input<'_>| {
            let mut host = HostHealth::new(Mono(0));
            host.on_input(&input);
            host.lateness(Some(now(100).mono), now(0), now(2100)).as_secs()
        };

        assert_eq!(lateness_after(Input::SetInbox(Inbox::Open)), 0);
        assert_eq!(lateness_after(Input::Wake), 2);
        assert_eq!(lateness_after(Input::Persisted { seq: 1 }), 2);
        // With a slow disk, a member can have peers before its first save or wait has completed.
        assert_eq!(lateness_after(Input::LinkUp { member: id(1), certificate: &[] }), 2);
    }
}
