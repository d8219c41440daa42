//! Starts outgoing and incoming handshakes, subject to admission by the [`Dialer`](super::Dialer)
//! and the [`Acceptor`](super::Acceptor).

use super::{
    Transport,
    acceptor::{Admission, Eviction},
    event::{CloseReason, DialTarget, DialToken, LinkEvent},
    link::{Direction, Link},
    probe::ProbePacket,
};
use crate::limits::{DIAL_SLOT_TIMEOUT, LINKS_MAX};
use ifrit_core::{MemberId, Now};
use quinn_proto::Incoming;
use std::{
    net::{IpAddr, SocketAddr},
    panic::{AssertUnwindSafe, catch_unwind},
    time::Instant,
};

impl Transport {
    /// Dials a member unless a link to it already exists. Emits `Dialing` when the dial starts,
    /// then `Up` or `Down`.
    pub(crate) fn dial(&mut self, now: Now, member: MemberId, addr: SocketAddr) {
        if member == self.me {
            self.events.push(LinkEvent::Down { member });
            return;
        }
        if self.is_up(&member) || self.dialer.is_queued(member) {
            return;
        }

        if !self.join_dial(member) {
            self.enqueue(now, DialTarget::Member(member), addr);
        }
    }

    /// Like [`Transport::dial`], but replaces a dial that has been without a response for a while.
    /// That dial may be for an old address, or about to time out after a fault that is over.
    pub(crate) fn dial_afresh(&mut self, now: Now, member: MemberId, addr: SocketAddr) {
        let at = self.endpoint.tick(now);
        let handshake = self.peers.dial(&member).and_then(|slot| self.connections.get(slot));
        let is_recent = handshake.is_some_and(|link| {
            link.remote_addr() == addr && at < link.started() + DIAL_SLOT_TIMEOUT
        });

        if !is_recent {
            self.cancel_unanswered_dial(member, at);
        }
        self.dial(now, member, addr);
    }

    /// Cancels the dial to a member, unless the member has responded to it. Emits no `Down`.
    pub(super) fn cancel_unanswered_dial(&mut self, member: MemberId, at: Instant) {
        self.dialer.cancel(member);

        let is_unanswered =
            |slot: &usize| self.connections.get(*slot).is_some_and(|link| !link.has_received());
        if let Some(slot) = self.peers.dial(&member).filter(is_unanswered) {
            self.close_silently(slot, at, CloseReason::Timeout);
        }
    }

    /// Dials whichever member is at this address. Emits `AddrUp` or `AddrDown`.
    pub(crate) fn dial_addr(&mut self, now: Now, token: DialToken, addr: SocketAddr) {
        self.enqueue(now, DialTarget::Any(token), addr);
    }

    /// Moves the link to `member` to a new address. Emits `Replaceable` if the member responds
    /// there, and `Up` once the existing link has ended or been retired.
    pub(crate) fn move_link(&mut self, now: Now, member: MemberId, addr: SocketAddr) {
        let at = self.endpoint.tick(now);
        if !self.is_up(&member) || self.is_dialing(&member) {
            return;
        }

        if let Some(link) = self.connect(at, Some(member), addr) {
            link.set_replacement();
        }
    }

    /// Reuses an in-progress handshake with this member, such as a dial to a seed. Returns `false`
    /// if there is none.
    fn join_dial(&mut self, member: MemberId) -> bool {
        let Some(slot) = self.peers.dial(&member) else { return false };
        if let Some(link) = self.connections.get_mut(slot) {
            link.set_target(member);
        }
        self.events.push(LinkEvent::Dialing { member });
        true
    }

    fn enqueue(&mut self, now: Now, target: DialTarget, addr: SocketAddr) {
        let at = self.endpoint.tick(now);
        let is_queued = self.dialer.push(target, addr);
        if is_queued {
            self.start_dials(at);
        } else {
            self.fail_dial(target);
        }
    }

    /// Starts as many queued dials as the limits allow.
    pub(super) fn start_dials(&mut self, at: Instant) {
        while let Some((target, addr)) = self.dialer.pop() {
            if let DialTarget::Member(member) = target {
                if self.is_up(&member) || self.join_dial(member) {
                    continue;
                }
                // Reported even if the dial fails immediately: an invalid address is the member's
                // fault.
                self.events.push(LinkEvent::Dialing { member });
            }

            let is_probing = self.dialer.probes().start(at, target, addr);
            if is_probing {
                self.send_probes(at);
            } else {
                self.start_handshake(at, target, addr);
            }
        }
    }

    /// Sends the probes that are due, and fails the dials whose probes have timed out.
    pub(super) fn send_probes(&mut self, at: Instant) {
        let timed_out =
            self.dialer.probes().poll(at, |to, probe| self.packets.push_probe(to, probe));
        for target in timed_out {
            self.fail_dial(target);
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
            ProbePacket::Response(target, addr) => {
                let may_start = self.dialer.admit_probed(target, addr);
                if may_start {
                    self.start_handshake(at, target, addr);
                }
            }
            ProbePacket::Probe(_) | ProbePacket::Ignored => {}
        }
    }

    /// Starts the handshake of a dial, unless another handshake has reached the member in the
    /// meantime.
    fn start_handshake(&mut self, at: Instant, target: DialTarget, addr: SocketAddr) {
        if let Some(member) = target.member()
            && self.join_dial(member)
        {
            return;
        }

        let Some(link) = self.connect(at, target.member(), addr) else {
            self.fail_dial(target);
            return;
        };
        if let DialTarget::Any(token) = target {
            link.add_tokens([token]);
        }
    }

    /// Creates an outgoing link, which takes a dial permit. Returns `None` if quinn refuses.
    fn connect(
        &mut self,
        at: Instant,
        member: Option<MemberId>,
        addr: SocketAddr,
    ) -> Option<&mut Link> {
        let (handle, conn) = self.endpoint.connect(at, addr, member)?;
        tracing::debug!(%addr, ?member, "dialing");

        self.counters.dials += 1;
        self.dialer.on_started();
        if let Some(member) = member {
            self.peers.set_dial(member, Some(handle.0));
        }

        self.connections.insert(handle, Link::new(conn, Direction::Outgoing(member), at));
        self.connections.get_mut(handle.0)
    }

    fn fail_dial(&mut self, target: DialTarget) {
        self.counters.dials_failed += 1;
        self.events.push(match target {
            DialTarget::Member(member) => LinkEvent::Down { member },
            DialTarget::Any(token) => LinkEvent::AddrDown { token },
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
        if !self.acceptor.is_full() && self.endpoint.open_connections() < LINKS_MAX {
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
        while let Some(transmit) =
            self.connections.with(slot, |link| link.transmit(at, &mut buf)).flatten()
        {
            self.packets.push(&transmit, &mut buf, true);
        }
        self.discard(slot);
        true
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
