//! Opens and closes links, and notifies the components that keep per-peer state.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::{
        action::{Action, DisconnectReason, Misbehaviour, Notification},
        link_error::LinkError,
    },
    certificate::Certificate,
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

        if !is_dialed && self.links.is_crowded_for(&member, self.monitor.neighbours()) {
            let Some(evicted) = self.least_needed_link(now.mono) else {
                self.refuse_link(member, DisconnectReason::Crowded);
                return;
            };
            self.disconnect(evicted, DisconnectReason::Crowded);
        }

        self.open_link(member, certificate, is_dialed, now);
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
        self.serve_waiters(member);
        self.values.on_link_up(&self.me, member, &mut self.out);

        let needs_sync = self.bootstrap.on_link_up(&member, is_dialed, &self.membership, now.mono);
        if needs_sync {
            self.reconcile().start_sync(member);
        }
    }

    /// Returns the non-neighbour whose link is the best to close in favour of a new one (R9).
    fn least_needed_link(&self, now: Mono) -> Option<MemberId> {
        let gossip_time = self.membership.slow_gossip_time();
        let is_served = |peer: &MemberId, is_silent: bool| {
            self.out.is_drained(peer)
                && self.intake.inboxes().is_empty_for(peer)
                && self.dissemination.has_served(peer, is_silent, &self.membership, now)
        };

        self.links.least_needed(self.monitor.neighbours(), is_served, gossip_time, now)
    }

    /// Drains the links that are no longer needed (R34).
    pub(super) fn close_idle_links(&mut self, now: Mono) {
        if !self.bootstrap.has_joined() {
            return;
        }

        let idle =
            self.links.idle(|peer| self.needs_link(peer), self.membership.slow_gossip_time(), now);
        for peer in idle {
            self.drain_link(peer);
        }
    }

    /// Returns `true` if the link to `peer` must be kept even while it is unused.
    fn needs_link(&self, peer: &MemberId) -> bool {
        // Links to skippable members help to heal a partition.
        let is_wanted = self.monitor.is_neighbour(peer) || self.membership.is_timed_out(peer);
        is_wanted || self.messages.has_pending(peer)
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
        let is_contact = self.bootstrap.on_seed_up(seed, member, now);
        if is_contact && self.links.contains(&member) {
            self.links.adopt(&member, now);
            if self.bootstrap.has_joined() {
                self.reconcile().start_sync(member);
            }
        }
    }

    pub(super) fn on_seed_down(&mut self, seed: u16, now: Mono) {
        let Self { bootstrap, links, membership, rng, .. } = self;
        if bootstrap.on_seed_down(seed, links, membership, rng, now) {
            self.out.notify(Notification::SeedsUnreachable);
        }
    }
}
