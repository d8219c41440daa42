//! Starts outgoing and incoming handshakes, subject to admission by the [`Dialer`](super::Dialer)
//! and the [`Acceptor`](super::Acceptor).

use super::{
    Transport,
    acceptor::{Admission, Eviction},
    event::{CloseReason, DialTarget, DialToken, LinkEvent},
    link::{Direction, Link},
    probe::ProbePacket,
};
use crate::limits::INACTIVE_LINKS_MAX;
use ifrit_core::{LinkError, MemberId, Now};
use quinn_proto::Incoming;
use std::{
    net::{IpAddr, SocketAddr},
    panic::{AssertUnwindSafe, catch_unwind},
    time::Instant,
};

impl Transport {
    /// Dials one address of a member, unless it has a link or that dial is in progress. Emits `Up`
    /// or `DialFailed`, unless the dial is cancelled.
    pub(crate) fn dial(&mut self, now: Now, member: MemberId, addr: SocketAddr) {
        let target = DialTarget::Member(member);
        if member == self.me {
            self.fail_dial(target, addr, LinkError::Authentication);
            return;
        }

        let has_addr = |slot: &usize| {
            self.connections.get(*slot).is_some_and(|link| link.remote_addr() == addr)
        };
        let is_pending =
            self.peers.dials(&member).iter().any(has_addr) || self.dialer.is_queued(target, addr);
        if !self.is_up(&member) && !is_pending {
            self.enqueue(now, target, addr);
        }
    }

    /// Dials whichever member is at this address. Emits `AddrUp` or `AddrDown`.
    pub(crate) fn dial_addr(&mut self, now: Now, token: DialToken, addr: SocketAddr) {
        self.enqueue(now, DialTarget::Any(token), addr);
    }

    fn enqueue(&mut self, now: Now, target: DialTarget, addr: SocketAddr) {
        let at = self.endpoint.tick(now);
        let has_started =
            matches!(target, DialTarget::Member(member) if !self.peers.dials(&member).is_empty());
        let is_queued = self.dialer.push(target, addr, has_started);
        if is_queued {
            self.start_dials(at);
        } else {
            self.fail_dial(target, addr, LinkError::Busy);
        }
    }

    /// Starts as many queued dials as the limits allow.
    pub(super) fn start_dials(&mut self, at: Instant) {
        while let Some((target, addr)) = self.dialer.pop() {
            match target {
                DialTarget::Any(token) if self.dialer.probes().is_unreachable(&addr) => {
                    self.dialer.probes().start(at, token, addr);
                    self.send_probes(at);
                }
                DialTarget::Any(_) | DialTarget::Member(_) => {
                    self.start_handshake(at, target, addr)
                }
            }
        }
    }

    /// Sends the probes that are due, and fails the dials whose probes have timed out.
    pub(super) fn send_probes(&mut self, at: Instant) {
        let timed_out =
            self.dialer.probes().poll(at, |to, probe| self.packets.push_probe(to, probe));
        for (token, addr) in timed_out {
            self.fail_dial(DialTarget::Any(token), addr, LinkError::TimedOut);
        }
    }

    pub(super) fn on_probe(
        &mut self,
        at: Instant,
        from: SocketAddr,
        local: Option<IpAddr>,
        packet: ProbePacket,
    ) {
        match packet {
            ProbePacket::Probe(response) if !self.packets.is_full() => {
                self.packets.push_answer(from, local, response)
            }
            ProbePacket::Response(token, addr) => {
                self.dialer.push_probed(token, addr);
                self.start_dials(at);
            }
            ProbePacket::Probe(_) | ProbePacket::Ignored => {}
        }
    }

    /// Creates an outgoing link, which takes a dial permit.
    fn start_handshake(&mut self, at: Instant, target: DialTarget, addr: SocketAddr) {
        let member = target.member();
        let Some((handle, conn)) = self.endpoint.connect(at, addr, member) else {
            self.fail_dial(target, addr, LinkError::Unroutable);
            return;
        };
        tracing::debug!(%addr, ?member, "dialing");
        self.counters.dials += 1;

        let mut link = Link::new(conn, Direction::Outgoing(member), at);
        link.hold_permit(self.dialer.take_permit(at));
        match target {
            DialTarget::Member(member) => self.peers.add_dial(member, handle.0),
            DialTarget::Any(token) => link.add_tokens([token]),
        }
        self.connections.insert(handle, link);
    }

    fn fail_dial(&mut self, target: DialTarget, addr: SocketAddr, error: LinkError) {
        self.counters.dials_failed += 1;
        self.events.push(match target {
            DialTarget::Member(member) => LinkEvent::DialFailed { member, addr, error },
            DialTarget::Any(token) => LinkEvent::AddrDown { token, error },
        });
    }

    /// Handles the first packet of an incoming connection.
    pub(super) fn on_incoming(&mut self, at: Instant, incoming: Incoming, buf: &mut Vec<u8>) {
        buf.clear();
        let from = incoming.remote_address();

        match self.acceptor.screen(&incoming, self.endpoint.mono(at)) {
            Admission::Ignore => {
                tracing::trace!(%from, "rate-limited handshake");
                self.counters.refusals += 1;
                self.endpoint.quic().ignore(incoming);
            }
            Admission::Retry => {
                self.counters.retries += 1;
                if let Ok(transmit) = self.endpoint.quic().retry(incoming, buf) {
                    self.packets.push_response(&transmit, buf);
                }
            }
            Admission::Accept => {
                if self.reserve_slot(from, at) {
                    self.accept(at, incoming, buf);
                    return;
                }

                tracing::trace!(%from, "refused handshake: too many connections");
                self.counters.refusals += 1;
                let transmit = self.endpoint.quic().refuse(incoming, buf);
                self.packets.push_response(&transmit, buf);
            }
        }
    }

    /// Returns `true` if there is capacity for a handshake from `newcomer`, evicting a connection
    /// if necessary.
    fn reserve_slot(&mut self, newcomer: SocketAddr, at: Instant) -> bool {
        let has_slot =
            !self.acceptor.is_full() || self.acceptor.has_member_slot(&self.connections, newcomer);
        if has_slot && self.inactive_links() < INACTIVE_LINKS_MAX {
            return true;
        }

        let slot = match self.acceptor.select_eviction(&self.connections, newcomer, at) {
            Some(Eviction::Closed(slot)) => slot,
            Some(Eviction::Handshake(slot)) => {
                self.counters.accepts_displaced += 1;
                self.abort(slot, at, CloseReason::Crowded);
                slot
            }
            None => return false,
        };

        // Send the link's last packets now, because it is discarded without draining.
        let mut buf = Vec::new();
        while let Some(transmit) = self
            .connections
            .with(slot, |link| link.transmit(at, self.segments_max, &mut buf))
            .flatten()
        {
            self.packets.push(&transmit, &mut buf, true);
        }
        self.discard(slot);
        true
    }

    /// Returns the number of connections that the core does not know.
    pub(super) fn inactive_links(&self) -> usize {
        self.endpoint.open_connections().saturating_sub(self.counters.links as usize)
    }

    fn accept(&mut self, at: Instant, incoming: Incoming, buf: &mut Vec<u8>) {
        let from = incoming.remote_address();
        let now = self.endpoint.mono(at);
        let is_validated = !incoming.may_retry();
        let token = is_validated.then(|| *incoming.orig_dst_cid());

        let accept = || self.endpoint.quic().accept(incoming, at, buf, None).map_err(Box::new);
        match catch_unwind(AssertUnwindSafe(accept)) {
            Ok(Ok((handle, conn))) => {
                self.acceptor.on_started(from, token, now);
                self.connections.insert(handle, Link::new(conn, Direction::Incoming, at));
            }
            Ok(Err(error)) => {
                self.counters.accepts_failed += 1;
                if let Some(transmit) = error.response {
                    self.packets.push_response(&transmit, buf);
                }
            }
            Err(_) => self.counters.panics += 1,
        }
    }
}
