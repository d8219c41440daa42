//! Opens and closes links, and notifies the components that keep per-peer state.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::{
        action::{Action, DisconnectReason, Misbehaviour, Notification},
        link_error::LinkError,
    },
    certificate::Certificate,
    links::Capacity,
    liveness::State,
};
use alloc::{sync::Arc, vec::Vec};

impl Protocol {
    pub(super) fn on_link_up(&mut self, member: MemberId, der: &[u8], now: Now) {
        let is_dialed = self.dialer.on_link_up(member);
        if is_dialed {
            self.monitor.on_dial_possible(now.mono);
        }

        let certificate = match self.validator(now).link_certificate(&member, der) {
            Ok(certificate) => certificate,
            Err(Some(kind)) => {
                self.blame(member, kind);
                self.dialer.penalise(member, now.mono);
                self.refuse_link(member, DisconnectReason::Misbehaviour);
                return;
            }
            Err(None) => {
                self.refuse_link(member, DisconnectReason::Expired);
                return;
            }
        };
        if self.membership.ignores(&member) {
            self.dissemination.lists_mut().close_revoked(
                member,
                &self.membership,
                &mut self.out,
                now.mono,
            );
            self.fail_waiters(member, LinkError::NotLive);
            return;
        }

        let is_admitted = is_dialed || self.admit_inbound_link(&member, now);
        if !is_admitted {
            self.refuse_link(member, DisconnectReason::Crowded);
            return;
        }

        self.open_link(member, certificate, is_dialed, now);
    }

    /// Returns `true` if there is capacity for a link that `member` has opened. At the limit, a
    /// newcomer takes the place of the least recently used link, which drains meanwhile.
    fn admit_inbound_link(&mut self, member: &MemberId, now: Now) -> bool {
        // A link that replaces another needs no capacity.
        if self.monitor.is_neighbour(member) || self.links.contains(member) {
            return true;
        }

        let neighbours = self.monitor.neighbours();
        let capacity = self.links.capacity(neighbours);
        if matches!(capacity, Capacity::Anybody) {
            return true;
        }
        if !self.may_be_joining(member, now) {
            return false;
        }

        // A newcomer that is refused also evicts a link, so that its next attempt succeeds.
        let is_open = |peer: &MemberId| self.messages.is_open(peer, &self.out);
        let gossip_time = self.membership.slow_gossip_time();
        if let Some(peer) = self.links.least_used(neighbours, is_open, gossip_time, now.mono) {
            debug!("draining the link to {peer}: the newcomer {member} needs its place");
            self.drain_link(peer);
        }
        matches!(capacity, Capacity::Newcomers)
    }

    fn may_be_joining(&self, member: &MemberId, now: Now) -> bool {
        let is_new = |joined| self.membership.is_newcomer(member, joined, now);
        !self.view().state_of(member).is_some_and(State::is_live)
            || self.bootstrap.joined().is_some_and(is_new)
    }

    /// Lowers the limit on inbound links. This is a test hook for the simulator, whose clusters are
    /// mostly too small to reach the real limit.
    #[doc(hidden)]
    pub fn limit_inbound_links(&mut self, max: usize) {
        self.links.set_inbound_max(max);
    }

    /// Closes a new link, and forgets any link that it has replaced.
    fn refuse_link(&mut self, member: MemberId, reason: DisconnectReason) {
        self.remove_link(&member);
        self.out.push(Action::Disconnect { member, reason });

        let is_crowded = reason == DisconnectReason::Crowded;
        self.fail_waiters(
            member,
            if is_crowded { LinkError::Busy } else { LinkError::Authentication },
        );
    }

    /// Registers an accepted link with each component, and sends its first frames.
    fn open_link(
        &mut self,
        member: MemberId,
        certificate: Arc<Certificate>,
        is_dialed: bool,
        now: Now,
    ) {
        // The driver may replace a link without closing the old one first, so drop any state kept
        // for it.
        self.remove_link(&member);

        debug!("the link to {member} is up");
        self.links.open(member, certificate, is_dialed, self.membership.params(), now);
        self.out.link_up(member);
        self.dissemination.on_link_up(member, now.mono);
        self.liveness.on_contact(member, now.mono);
        self.monitor.on_links_changed();
        self.monitor.on_link_up(&member, now.mono);

        self.dissemination.greet(
            member,
            self.local.ix(),
            &self.membership,
            &mut self.out,
            now.mono,
        );
        self.values.on_link_up(&self.me, member, &mut self.out);

        let needs_sync = self.bootstrap.on_link_up(&member, is_dialed, &self.membership, now.mono);
        if needs_sync {
            self.reconcile().start_sync(member);
        }
    }

    /// Drains the links that are no longer needed (R34).
    pub(super) fn close_idle_links(&mut self, now: Mono) {
        if !self.bootstrap.has_joined() {
            return;
        }

        let idle =
            self.links.idle(|peer| self.needs_link(peer), self.membership.slow_gossip_time(), now);
        for peer in idle {
            debug!("draining the link to {peer}: it is idle");
            self.drain_link(peer);
        }
    }

    /// Returns `true` if the link to `peer` must be kept even while it is unused.
    fn needs_link(&self, peer: &MemberId) -> bool {
        // Links to skippable members help to heal a partition.
        let is_wanted = self.monitor.is_neighbour(peer) || self.membership.is_timed_out(peer);
        is_wanted || self.messages.has_pending(peer)
    }

    /// Handles [`Input::LinkDown`](crate::Input::LinkDown).
    pub(super) fn on_link_lost(&mut self, member: MemberId) {
        debug!("the transport has lost the link to {member}");

        if self.links.may_be_refused(&member, self.membership.slow_gossip_time(), self.now.mono) {
            self.fail_waiters(member, LinkError::Refused);
        }
        self.on_link_down(member);
    }

    pub(super) fn on_link_down(&mut self, member: MemberId) {
        self.dissemination.lists_mut().on_closed(&member);
        self.remove_link(&member);
        self.bootstrap.on_link_down(&member, &self.membership, &mut self.rng, self.now.mono);
        self.renew_demand(member, self.now.mono);
    }

    /// Drops all state that is kept for the link to `member`, if there is one.
    fn remove_link(&mut self, member: &MemberId) {
        let Some(heard) = self.links.last_heard(member) else { return };
        self.links.close(member);

        self.liveness.on_link_down(member, heard);
        self.probes.keep_alives().end(member);
        self.out.link_down(member);
        self.messages.on_link_down(*member, &mut self.out);
        self.intake.on_link_down(member);
        self.dissemination.on_link_down(member);
        self.values.on_link_down(member);
        self.monitor.on_links_changed();
    }

    pub(super) fn disconnect(&mut self, member: MemberId, reason: DisconnectReason) {
        if self.links.contains(&member) {
            self.out.push(Action::Disconnect { member, reason });
            self.on_link_down(member);
        }
    }

    pub(super) fn disconnect_all(&mut self, members: Vec<MemberId>, reason: DisconnectReason) {
        for member in members {
            self.disconnect(member, reason);
        }
    }

    pub(super) fn close_expired_links(&mut self, now: Now) {
        let expired = self.links.expired(&self.membership, now);
        self.disconnect_all(expired, DisconnectReason::Expired);
    }

    /// Closes the link and stops dialling the peer for a while (R22). Used only for behaviour that
    /// cannot be accidental.
    pub(super) fn on_misbehaviour(&mut self, peer: MemberId, kind: Misbehaviour, now: Mono) {
        self.blame(peer, kind);
        self.dialer.penalise(peer, now);
        self.disconnect(peer, DisconnectReason::Misbehaviour);
    }

    fn blame(&mut self, peer: MemberId, kind: Misbehaviour) {
        self.counters.misbehaved += 1;
        self.out.notify(Notification::Misbehaviour { peer, kind });
    }

    pub(super) fn on_seed_up(&mut self, seed: u16, member: MemberId, now: Mono) {
        debug!("seed {seed} is {member}");
        let is_contact = self.bootstrap.on_seed_up(seed, member, &self.links, now);
        if is_contact {
            self.links.adopt(&member);
            if self.bootstrap.has_joined() {
                self.reconcile().start_sync(member);
            }
        }
    }

    pub(super) fn on_seed_down(&mut self, seed: u16, now: Mono) {
        debug!("seed {seed} is unreachable");
        let Self { bootstrap, links, membership, rng, .. } = self;
        if bootstrap.on_seed_down(seed, links, membership, rng, now) {
            self.out.notify(Notification::SeedsUnreachable);
        }
    }
}
