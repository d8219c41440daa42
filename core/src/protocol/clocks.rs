//! Routes the passing of time and the peers' clocks to the [`HostHealth`](crate::host::HostHealth)
//! (R20, R25).

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::{action::Notification, input::Input},
    host::{ClockVote, Voters},
};
use core::time::Duration;

impl Protocol {
    /// Warns if `input` shows that the event loop breaks its contract. Call this before the time
    /// advances.
    pub(super) fn report_mistake(&mut self, input: &Input<'_>, now: Now) {
        let slowdown = self.membership.params().slowdown;
        let mistake =
            self.host.find_mistake(input, self.timers.deadline(), slowdown, self.now, now);
        if let Some(mistake) = mistake {
            self.out.notify(Notification::Unreported(mistake));
        }
    }

    /// Advances the time. Measures the slowdown, and detects stalls and clock jumps.
    pub(super) fn on_time(&mut self, run_queue_delay: Duration, now: Now) {
        self.update_slowdown(run_queue_delay, now);
        self.host.report_stall(self.timers.deadline(), self.now, now, &mut self.out);

        if let Some(jump_ms) =
            ClockVote::jump(self.now, now, self.membership.params().max_clock_skew)
        {
            let (clock, mut voters) = self.clock_vote();
            clock.on_jump(jump_ms, &mut voters, now.mono);
            self.timers.invalidate();
        }

        // The steps above compare `now` with the time of the previous input.
        self.now = now;
    }

    fn update_slowdown(&mut self, run_queue_delay: Duration, now: Now) {
        // Only the timers for pings and for joining count. Any peer can arm the other timers as
        // often as it likes, and an event loop that wakes at a fixed rate would be late for each of
        // them. A member that has left or was revoked waits for neither.
        let own_timer =
            if self.is_monitoring() { self.monitor.next() } else { self.bootstrap.next() };
        let own_timer = own_timer.filter(|_| !self.local.is_leaving());
        let lateness = self.host.lateness(own_timer, self.now, now);

        let Self { host, membership, out, .. } = self;
        let has_changed =
            host.update_slowdown(lateness, run_queue_delay, membership, out, now.mono);
        if has_changed {
            // Deadlines depend on the slowdown.
            self.timers.invalidate();
        }

        if self.membership.params().slowdown == 1 && self.liveness.has_view() {
            self.liveness.on_full_speed(now.mono);
        }
    }

    pub(super) fn on_clock(&mut self, from: MemberId, wall: u64, now: Now) {
        let (clock, mut voters) = self.clock_vote();
        clock.on_peer_time(from, wall, &mut voters, now);
    }

    /// Handles clock skew with a peer. Either clock may be wrong, so both members start a vote on
    /// their own clock.
    pub(super) fn on_clock_skew(&mut self, from: MemberId, now: Now) {
        self.dissemination.handshakes_mut().send_clock(from, &self.membership, &mut self.out, now);

        let (clock, mut voters) = self.clock_vote();
        clock.on_skew(&mut voters, now.mono);
    }

    pub(super) fn poll_clock_vote(&mut self, now: Mono) {
        let has_links = !self.links.is_empty();
        let (clock, mut voters) = self.clock_vote();

        let needs_new_note = clock.poll(has_links, &mut voters, now);
        if needs_new_note {
            mark!(R20Renew);
            self.local.note_mut().renew(now);
        }
        self.follow_clock_lead(now);
    }

    /// Lets leases allow for a local clock that is ahead, which would hide the members with older
    /// notes. Only a vote during the join can raise that allowance, because a later one could be won
    /// by attackers that keep trying.
    fn follow_clock_lead(&mut self, now: Mono) {
        let (lead, allowed) = (self.host.clock().lead(), self.membership.clock_lead());

        if lead <= allowed {
            self.membership.set_clock_lead(lead);
        } else if allowed.is_zero() && self.bootstrap.is_syncing() {
            self.membership.set_clock_lead(lead);
            self.intake.forget_expiries();
            self.dissemination.reconciler_mut().sync_mut().discard_results();
            self.bootstrap.sync_again(now);
        }
    }

    fn clock_vote(&mut self) -> (&mut ClockVote, Voters<'_>) {
        let Self { host, membership: members, monitor, out, rng, .. } = self;
        (host.clock_mut(), Voters { members, neighbours: monitor.neighbours(), out, rng })
    }
}
