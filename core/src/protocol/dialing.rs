//! Opens the links that messages and the driver wait for, and reports their outcome (R24, R35).

use super::Protocol;
use crate::{MemberId, Mono, Now, api::link_error::LinkError, links::DialEvent, liveness::Route};
use core::time::Duration;

impl Protocol {
    /// Handles [`Input::NeedLink`](crate::Input::NeedLink).
    pub(super) fn on_need_link(&mut self, member: MemberId, now: Mono) {
        self.dialer.on_need_link(member);
        self.links.on_used(&member, now);

        if member == self.me {
            self.fail_waiters(member, LinkError::NoAddress);
            return;
        }
        if self.links.contains(&member) && !self.is_link_stale(&member) {
            self.dialer.report_link(member, Ok(()), &mut self.out);
        }
        self.demand_link(member, now);
    }

    /// Dials a member that has no link, or starts a keep-alive on a link that is stale or soon will
    /// be (R35).
    pub(super) fn demand_link(&mut self, member: MemberId, now: Mono) {
        if !self.links.contains(&member) {
            debug!("a call or a ping is waiting for a link to {member}");
        }

        self.dialer.demand(member, &self.membership, &mut self.out, now);
        if self.links.is_half_stale(&member, self.membership.slow_gossip_time(), now) {
            self.start_keep_alive(member, now);
        }
    }

    /// Dials a member again if its link has closed while messages or the event loop were waiting
    /// for that link.
    pub(super) fn renew_demand(&mut self, member: MemberId, now: Mono) {
        if self.has_waiters(&member) {
            self.demand_link(member, now);
        }
    }

    /// Returns `true` if messages or the event loop are waiting for a working link to `member`.
    pub(super) fn has_waiters(&self, member: &MemberId) -> bool {
        self.dialer.is_needed(member) || self.messages.has_queued(member)
    }

    /// Sends the queued messages and notifies the event loop, because a link has shown that it
    /// works.
    pub(super) fn serve_waiters(&mut self, member: MemberId) {
        self.messages.on_link_working(member, &mut self.out);
        self.dialer.report_link(member, Ok(()), &mut self.out);
    }

    pub(super) fn fail_waiters(&mut self, member: MemberId, error: LinkError) {
        self.messages.outgoing().fail_queued(member, error, &mut self.out);
        self.dialer.report_link(member, Err(error), &mut self.out);
    }

    pub(super) fn poll_dialer(&mut self, now: Mono) {
        self.dialer.poll(&self.membership, &mut self.out, now);

        while let Some(event) = self.dialer.next_event() {
            match event {
                DialEvent::Probe(member) => self.probe_directly(member),
                DialEvent::RoundFailed(member) => {
                    self.monitor.on_dial_possible(now);
                    self.bootstrap.on_link_down(&member, &self.membership, &mut self.rng, now);
                }
                DialEvent::DemandFailed(member, error) => {
                    // Attackers may be hiding the crash of a member that the application uses
                    // (R15).
                    if self.has_waiters(&member) {
                        self.audit_members(&[member.prefix()], now);
                    }
                    self.fail_waiters(member, error);
                }
            }
        }
    }

    /// Sends a member one probe on each route, outside any liveness check or audit.
    pub(super) fn probe_directly(&mut self, member: MemberId) {
        self.with_probes(|probes, _, ctx| probes.direct().send(member, ctx));
    }

    /// Handles the verified answer to a probe from [`Protocol::probe_directly`].
    pub(super) fn on_direct_answer(
        &mut self,
        member: MemberId,
        route: Route,
        rtt: Duration,
        now: Now,
    ) {
        self.probes.direct().cancel(&member);

        // The member has missed a ping on its link but answers at an address, so the link may be
        // dead.
        if self.monitor.is_silent(&member) && route != Route::Link {
            self.start_keep_alive(member, now.mono);
        }
        self.monitor.on_answer(&member, rtt, now, self.membership.params());
        self.liveness.on_reached_directly(member, now.mono);

        // The monitor dials ring neighbours itself, because it limits the number of concurrent
        // dials.
        if self.monitor.is_neighbour(&member) {
            self.monitor.request_link(member, &self.out, now.mono);
        } else {
            self.dialer.maintain(member, &self.membership, &mut self.out, now.mono);
        }
    }
}
