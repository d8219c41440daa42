//! Wall-clock handling (R20). See [`clock_check`](crate::host::clock_check).

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::action::Notification,
    host::clock_check::{ClockCheck, ClockStep},
};
use core::time::Duration;

impl Protocol {
    /// Handles a peer's wall-clock time, sent in response to a query or because the peer rejected a
    /// note's timestamp.
    pub(super) fn on_clock(&mut self, from: MemberId, wall: u64, now: Now) {
        let ahead_ms = ClockCheck::ahead(wall, now.wall);
        let skew = Duration::from_millis(ahead_ms.unsigned_abs());
        if skew > self.membership.params().max_clock_skew {
            self.start_clock_check(now.mono);
        }

        self.clock_check.on_response(&from, ahead_ms);
    }

    /// Handles clock skew with a peer: sends it the local time and starts a clock check.
    pub(super) fn on_clock_skew(&mut self, from: MemberId, now: Now) {
        self.handshakes.send_clock(from, &self.membership, &mut self.out, now);
        self.start_clock_check(now.mono);
    }

    fn start_clock_check(&mut self, now: Mono) {
        if self.clock_check.on_difference(now) {
            self.query_clocks(now);
        }
    }

    /// Starts a vote on the local clock, which lasts at most Δ.
    pub(super) fn query_clocks(&mut self, now: Mono) {
        let until = now + self.membership.gossip_time();
        let others = self.membership.non_skippable().saturating_sub(1);
        self.clock_check.start_vote(
            self.monitor.neighbours(),
            others,
            &mut self.out,
            &mut self.rng,
            until,
        );
    }

    pub(super) fn poll_clock_check(&mut self, now: Mono) {
        // A clock can become right without a jump, if it is slewed or the peers' clocks are set.
        if self.clock_check.is_wrong() && !self.links.is_empty() {
            self.start_clock_check(now);
        }

        match self.clock_check.poll(self.membership.params().max_clock_skew, now) {
            Some(ClockStep::Retry) => self.query_clocks(now),
            Some(ClockStep::Done { report, renew }) => {
                if let Some(ahead_ms) = report {
                    mark!(R20ToldClock);
                    self.out.notify(Notification::ClockWrong { ahead_ms });
                }
                if renew {
                    mark!(R20Renew);
                    self.own.renew(now);
                }
            }
            None => {}
        }
    }
}
