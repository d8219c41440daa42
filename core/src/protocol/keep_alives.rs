//! Runs keep-alives and closes the links that have stopped working, so that traffic to a live
//! member gets a new link (R35).

use super::Protocol;
use crate::{
    MemberId, Mono,
    api::{
        action::{DisconnectReason, Notification},
        link_error::LinkError,
    },
    records::note::Note,
    wire::{Datagram, Kind},
};

impl Protocol {
    /// Handles the arrival of anything on the link to `peer`. Returns `false` if the link was
    /// already closed locally.
    pub(super) fn on_heard(&mut self, peer: MemberId, now: Mono) -> bool {
        if !self.links.on_heard(&peer, now) {
            return false;
        }

        if !self.links.is_outdated(&peer) {
            self.probes.keep_alives().end(&peer);
            self.serve_waiters(peer);
        }
        true
    }

    /// Keeps an outdated link if a pong answers its keep-alive. Anything else may have been sent
    /// before the process ended.
    pub(super) fn keep_outdated_link(&mut self, peer: MemberId, pong: &Datagram, now: Mono) {
        if self.links.outdated_by(&peer) == Some(pong.token) {
            self.links.clear_outdated(&peer);
            self.on_heard(peer, now);
        }
    }

    /// Starts a keep-alive on the link to `peer`, if there is such a link.
    pub(super) fn start_keep_alive(&mut self, peer: MemberId, now: Mono) {
        if !self.links.contains(&peer) {
            return;
        }

        let has_started = self.probes.keep_alives().start(peer, self.membership.params(), now);
        if has_started {
            // No ping from before the link became outdated can have had the new generation as its
            // token.
            let token = self.links.outdated_by(&peer).unwrap_or(0);
            self.send_datagram(peer, Kind::Ping, token);
        }
    }

    pub(super) fn is_link_stale(&self, peer: &MemberId) -> bool {
        self.links.is_stale(peer, self.membership.slow_gossip_time(), self.now.mono)
    }

    pub(super) fn keep_silent_links_alive(&mut self, now: Mono) {
        // A link that drains waits for the peer's agreement, which a dead link never delivers.
        let is_in_use = |peer: &MemberId| {
            self.messages.has_pending(peer)
                || self.has_waiters(peer)
                || !self.messages.is_open(peer, &self.out)
        };
        for peer in self.links.silent(is_in_use, self.membership.slow_gossip_time(), now) {
            self.start_keep_alive(peer, now);
        }
    }

    /// Sends the pings that are due, and closes the links whose keep-alive has failed.
    pub(super) fn poll_keep_alives(&mut self, now: Mono) {
        let due = self.probes.keep_alives().poll(&self.membership, now);
        for peer in due.to_ping {
            if self.links.is_outdated(&peer) {
                self.disconnect(peer, DisconnectReason::Outdated);
            } else {
                self.send_datagram(peer, Kind::Ping, 0);
            }
        }

        self.disconnect_all(due.failed, DisconnectReason::Unresponsive);
    }

    /// Applies a change of a member's state to its link.
    pub(super) fn update_link(&mut self, notification: &Notification) {
        if let Some((member, false)) = notification.liveness() {
            self.fail_waiters(member, LinkError::NotLive);
        }

        if let Notification::Up { member, .. } = notification {
            self.links.on_reported_up(member, self.now.mono);
            self.dialer.on_returned(*member, self.membership.params());
        } else if let Notification::Down { member, .. } = notification {
            // The failed probes were also sent over the link, so the link is closed. On a transport
            // without packets, the link was the only direct route. The fault may then lie with the
            // link alone, so the member is dialled again.
            let needs_new_link = !self.has_packets && self.links.contains(member);
            self.disconnect(*member, DisconnectReason::Unresponsive);
            if needs_new_link {
                self.demand_link(*member, self.now.mono);
            }
        } else if let Notification::Died { member, .. } = notification {
            // An owner that is still alive needs the link to receive its will and rebut it (R21).
            self.messages.outgoing().fail_in_flight(*member, &mut self.out);
            self.start_keep_alive(*member, self.now.mono);
        } else if let Notification::Left { member, .. } = notification {
            self.bootstrap.on_left(member, &self.membership, &mut self.rng, self.now.mono);
        }
    }

    /// Closes the link to a member if its new note shows that the link leads to an earlier
    /// generation.
    ///
    /// A link that is in use is closed only if the first ping of a keep-alive times out. The
    /// process may still be running, because a note from before the loss of its disk can look newer
    /// (R19).
    pub(super) fn end_outdated_link(&mut self, note: &Note) {
        let member = note.id();
        if !self.links.on_note(&member, note.generation()) {
            return;
        }

        let recently = self.now.mono - self.membership.params().max_round_trip;
        if self.messages.has_pending(&member) || self.links.last_heard(&member) > Some(recently) {
            self.probes.keep_alives().end(&member);
            self.start_keep_alive(member, self.now.mono);
        } else {
            self.disconnect(member, DisconnectReason::Outdated);
        }
    }
}
