//! Chooses one of several links to the same member.
//!
//! Of several dials to a member, the first to authenticate it wins. If both members dial each other
//! and both dials authenticate, the dial of the member with the lower id wins. The other member
//! closes its own dial once it has accepted the winner.
//!
//! A link that arrives while another one is up does not replace it immediately. It becomes a
//! *spare* while the old link is pinged. The spare takes over if the old link is lost (a restarted
//! peer responds with a stateless reset within one round trip) or stays silent for
//! [`SPARE_TIMEOUT`]. Otherwise the spare is closed.

use super::{
    Transport,
    event::{CloseReason, LinkEvent},
    link::{Link, Stage},
};
use crate::limits::SPARE_TIMEOUT;
use ifrit_core::{MemberId, Now};
use std::time::Instant;

impl Transport {
    /// Handles the completion of the TLS handshake at this end.
    pub(super) fn on_connected(&mut self, slot: usize, at: Instant) {
        if self.connections.stage(slot) != Some(Stage::Handshake) {
            // The link was closed before quinn reported the completed handshake.
            return;
        }

        let certificate = self
            .connections
            .with(slot, |link| link.peer_certificate())
            .flatten()
            .unwrap_or_default();
        let peer = self.endpoint.id_of(&certificate);
        let Some(link) = self.connections.get_mut(slot) else { return };

        // The certificate verifier has already checked that the peer is the dialled member and not
        // the local member.
        let Some(member) =
            peer.filter(|&id| id != self.me && link.target().is_none_or(|target| target == id))
        else {
            self.abort(slot, at, CloseReason::Misbehaviour);
            return;
        };

        link.on_authenticated(at, member, certificate);
        if link.is_incoming() {
            self.acceptor.on_finished();
            self.counters.accepts += 1;
            self.on_accepted(slot, member, at);
        } else {
            self.on_dial_authenticated(slot, member, at);
        }
    }

    /// Activates an authenticated incoming link, or makes it a spare if another link has priority.
    fn on_accepted(&mut self, slot: usize, member: MemberId, at: Instant) {
        let own_dial_wins = self.authenticated_dial(&member).is_some() && self.me < member;
        if self.peers.active(&member).is_some() || own_dial_wins {
            self.add_spare(slot, member, at);
        } else {
            self.activate(slot, member, at);
        }
    }

    /// Handles a dial that has authenticated its peer. The peer may still refuse the link.
    fn on_dial_authenticated(&mut self, slot: usize, member: MemberId, at: Instant) {
        if self.is_up(&member) {
            // Either this was a dial by address, or the peer's dial completed first.
            self.resolve_tokens(slot, member);
            self.close_silently(slot, at, CloseReason::Duplicate);
            return;
        }

        let is_earlier =
            |other: &usize| *other != slot && self.connections.member(*other).is_some();
        match self.peers.dials(&member).into_iter().find(is_earlier) {
            Some(earlier) => self.supersede(slot, earlier, at),
            None => self.peers.add_dial(member, slot),
        }
    }

    /// Returns the dial that has authenticated `member`, and awaits its confirmation.
    pub(super) fn authenticated_dial(&self, member: &MemberId) -> Option<usize> {
        self.peers.dials(member).into_iter().find(|slot| self.connections.member(*slot).is_some())
    }

    /// Handles the first byte of a lane on an outgoing link, which confirms that the peer has
    /// accepted this link and has no other working link to the local member.
    pub(super) fn on_confirmed(&mut self, slot: usize, member: MemberId, at: Instant) {
        self.finish_dial(slot);
        if let Some(old) = self.peers.active(&member) {
            // The peer may have retired the old link, and its last frame may still be under way.
            self.retire_slot(old, member, at);
            self.events.push(LinkEvent::Down { member });
        }
        self.activate(slot, member, at);
    }

    /// Takes the active link to a member out of service. It carries no more frames or new streams,
    /// but stays open until [`Transport::close_retired`]. A spare link takes over.
    pub(crate) fn retire(&mut self, now: Now, member: MemberId) {
        let at = self.endpoint.tick(now);
        if let Some(slot) = self.peers.active(&member) {
            self.retire_slot(slot, member, at);
            self.promote_spare(member);
        }
    }

    /// Retires the active link in `slot`, or closes it if it is already lost.
    fn retire_slot(&mut self, slot: usize, member: MemberId, at: Instant) {
        let Some(key) = self.connections.key(slot).filter(|_| self.is_up(&member)) else {
            self.close_silently(slot, at, CloseReason::Idle);
            return;
        };

        if let Some(evicted) = self.peers.retire(member) {
            self.close_silently(evicted, at, CloseReason::Idle);
        }

        self.lanes.release(key, &mut self.connections);
        self.connections.with(slot, |link| link.retire(at));
        self.connections.mark_busy(slot);
        self.counters.links -= 1;
        self.events.push(LinkEvent::Retired { member, link: key });
    }

    pub(crate) fn close_retired(&mut self, now: Now, member: &MemberId) {
        let at = self.endpoint.tick(now);
        if let Some(slot) = self.peers.retired(member) {
            self.close_silently(slot, at, CloseReason::Idle);
        }
    }

    /// Makes the link in `slot` the active link to `member`, which ends all dials to it.
    fn activate(&mut self, slot: usize, member: MemberId, at: Instant) {
        self.peers.set_active(member, slot);
        self.dialer.cancel(member);
        for loser in self.peers.dials(&member) {
            self.supersede(loser, slot, at);
        }

        let Some(link) = self.connections.get_mut(slot) else { return };
        let addr = link.remote_addr();
        let certificate = link.activate();
        tracing::debug!(%member, %addr, "link established");

        self.dialer.probes().mark_reachable(&addr);
        self.counters.links += 1;
        self.events.push(LinkEvent::Up { member, certificate });
        self.resolve_tokens(slot, member);

        self.connections.with(slot, Link::confirm);
        self.connections.mark_busy(slot);
    }

    /// Puts a second link on standby, and pings the active link to check whether it still works.
    fn add_spare(&mut self, slot: usize, member: MemberId, at: Instant) {
        if let Some(evicted) = self.peers.push_spare(member, slot) {
            self.close_silently(evicted, at, CloseReason::Duplicate);
        }
        if let Some(link) = self.connections.get_mut(slot) {
            link.set_stage(Stage::Spare { until: at + SPARE_TIMEOUT });
        }

        if let Some(active) = self.peers.active(&member) {
            self.connections.with(active, |link| link.send_keep_alive(at));
            self.connections.mark_busy(active);
        }
    }

    /// Handles the expiry of a spare's standby period. The spare replaces the active link unless
    /// the active link has had its ping acknowledged.
    pub(super) fn on_spare_timeout(&mut self, slot: usize, at: Instant) {
        let Some(member) = self.connections.member(slot) else { return };
        match self.peers.active(&member) {
            Some(active) if self.connections.with(active, |link| link.is_alive()) == Some(true) => {
                self.close_silently(slot, at, CloseReason::Duplicate);
            }
            // Ending the active link promotes the spare.
            Some(active) => self.abort(active, at, CloseReason::Duplicate),
            None => self.activate(slot, member, at),
        }
    }

    /// Activates the newest spare of a member, if there is one.
    pub(super) fn promote_spare(&mut self, member: MemberId) {
        if let Some(spare) = self.peers.pop_spare(&member) {
            self.activate(spare, member, self.endpoint.now());
        }
    }

    /// Closes the duplicate link `loser` and transfers its pending address dials to `winner`.
    fn supersede(&mut self, loser: usize, winner: usize, at: Instant) {
        let tokens = self.connections.get_mut(loser).map(Link::take_tokens).unwrap_or_default();
        if let Some(link) = self.connections.get_mut(winner) {
            link.add_tokens(tokens);
        }
        self.close_silently(loser, at, CloseReason::Duplicate);
    }

    /// Reports `member` as the result of the address dials waiting on this link.
    fn resolve_tokens(&mut self, slot: usize, member: MemberId) {
        let Some(link) = self.connections.get_mut(slot) else { return };
        for token in link.take_tokens() {
            self.events.push(LinkEvent::AddrUp { token, member });
        }
    }
}
