//! The life of one link: its events, its packets and its end.

use super::{
    CloseReason, LinkEvent, Links, StreamKey, cut,
    event::in_words,
    lane::FramingError,
    link::{Direction, Link, Stage},
};
use crate::{
    limits::{BATCHES_PER_SERVICE, PINGS_WAITING_MAX},
    proto::offenders::Offence,
};
use bytes::Bytes;
use ifrit_core::{event::Lane, time::Now};
use quinn_proto::{ConnectionError, Dir, Event, StreamEvent};
use std::time::Instant;

impl Links {
    /// Handles a link's events. Packets are sent later by [`Links::transmit`], so that an answer and the
    /// acknowledgement of its request share one packet.
    pub(super) fn service(&mut self, slot: usize, at: Instant) {
        self.drain(slot, at);
        self.lanes(slot, at);
        self.connections.mark_sender(slot);
    }

    /// Handles quinn's events, and what may have changed with any call.
    fn drain(&mut self, slot: usize, at: Instant) {
        self.endpoint_events(slot);
        while let Some(event) = self.with(slot, |link| link.conn.poll()).flatten() {
            self.on_event(slot, at, event);
        }
    }

    /// Sends a batch of packets for one link. Returns false if no link has any. A link with more moves to the
    /// end of the queue.
    pub(crate) fn transmit(&mut self, now: Now) -> bool {
        let at = self.tick(now);
        let Some(slot) = self.connections.next_sender() else { return false };
        let mut buf = std::mem::take(&mut self.scratch);
        buf.clear();
        let has_more = (0..BATCHES_PER_SERVICE).all(|_| self.send_batch(slot, at, &mut buf));
        self.scratch = buf;
        if has_more {
            self.connections.mark_sender(slot);
        } else {
            self.drain(slot, at);
            self.settle(slot);
        }
        true
    }

    /// Sends one batch. Returns false if there was none.
    fn send_batch(&mut self, slot: usize, at: Instant, buf: &mut Vec<u8>) -> bool {
        match self.with(slot, |link| link.transmit(at, buf)).flatten() {
            Some(transmit) => self.push_packet(&transmit, cut(buf, transmit.size)),
            None => return self.with(slot, Link::acknowledge) == Some(true),
        }
        true
    }

    fn endpoint_events(&mut self, slot: usize) {
        while let Some(event) = self.with(slot, |link| link.conn.poll_endpoint_events()).flatten() {
            let Some(handle) = self.connections.get(slot).map(|link| link.handle) else { return };
            if event.is_drained() {
                return self.discard(slot);
            }
            if let Some(answer) = self.endpoint.handle_event(handle, event) {
                self.with(slot, |link| link.conn.handle_event(answer));
            }
        }
    }

    /// Updates the link's deadline.
    fn settle(&mut self, slot: usize) {
        if let Some(at) = self.with(slot, Link::next_deadline) {
            self.connections.set_deadline(slot, at);
        }
    }

    fn on_event(&mut self, slot: usize, at: Instant, event: Event) {
        match event {
            Event::Connected => self.connected(slot, at),
            Event::ConnectionLost { reason } => {
                self.log_loss(slot, at, &reason);
                self.log_double(slot, at, &reason);
                self.lost(slot);
            }
            Event::DatagramReceived => self.pings(slot, at),
            Event::Stream(event) => self.on_stream(slot, event),
            Event::HandshakeDataReady | Event::DatagramsUnblocked => {}
        }
    }

    fn on_stream(&mut self, slot: usize, event: StreamEvent) {
        let Some(link) = self.connections.get(slot).filter(|link| link.stage == Stage::Up) else { return };
        let Some(member) = link.member else { return };
        let Some(key) = self.connections.key(slot) else { return };
        let event = match event {
            StreamEvent::Readable { id } if id.dir() == Dir::Uni => {
                let lane = link.lane_by_stream(id);
                return lane.map_or((), |lane| self.queue_lane(slot, lane));
            }
            StreamEvent::Readable { id } => LinkEvent::Readable { stream: StreamKey::new(key, id) },
            StreamEvent::Writable { id } | StreamEvent::Stopped { id, .. } if id.dir() == Dir::Bi => {
                LinkEvent::Writable { stream: StreamKey::new(key, id) }
            }
            StreamEvent::Finished { id } if id.dir() == Dir::Bi => {
                LinkEvent::Finished { stream: StreamKey::new(key, id) }
            }
            StreamEvent::Available { dir: Dir::Bi } => LinkEvent::Available { member },
            // Lanes are checked after every event. New streams are accepted there too.
            _ => return,
        };
        self.events.push_back(event);
    }

    /// Reads and writes lanes as far as possible, and accepts new streams.
    fn lanes(&mut self, slot: usize, at: Instant) {
        let Some(link) = self.connections.get(slot) else { return };
        let (stage, member) = (link.stage, link.member);
        if !matches!(stage, Stage::Up | Stage::Unconfirmed) {
            return;
        }
        let Some(member) = member else { return };
        match self.with(slot, Link::name_lanes) {
            Some(Ok(named)) => {
                if stage == Stage::Unconfirmed && !named.is_empty() {
                    self.confirmed(slot, at);
                }
                named.into_iter().for_each(|lane| self.queue_lane(slot, lane));
            }
            Some(Err(FramingError)) => return self.malformed(slot, at),
            None => return,
        }
        if self.connections.get(slot).is_none_or(|link| link.stage != Stage::Up) {
            return;
        }
        self.accept_streams(slot, member);
        self.flush(slot, at);
        if let Some(round_trip) = self.with(slot, Link::take_acked).flatten() {
            self.events.push_back(LinkEvent::Acked { member, round_trip });
        }
    }

    fn flush(&mut self, slot: usize, at: Instant) {
        let mut written = Vec::new();
        let flushed = self.with(slot, |link| link.flush(|lane, bytes| written.push((lane, bytes))));
        let Some(member) = self.connections.get(slot).and_then(|link| link.member) else { return };
        let events = written.into_iter().map(|(lane, bytes)| LinkEvent::Written { member, lane, bytes });
        self.events.extend(events);
        if flushed == Some(Err(FramingError)) {
            self.malformed(slot, at);
        }
    }

    fn pings(&mut self, slot: usize, at: Instant) {
        self.with(slot, |link| link.was_pinged = true);
        while let Some(bytes) = self.with(slot, |link| link.conn.datagrams().recv()).flatten() {
            let up = self.connections.get(slot).filter(|link| link.stage == Stage::Up);
            let Some(from) = up.and_then(|link| link.member) else { continue };
            self.counters.pings_in += 1;
            let admitted = self.with(slot, |link| link.admits_ping(at)) == Some(true);
            if !admitted || self.pings_waiting >= PINGS_WAITING_MAX {
                self.counters.pings_dropped += 1;
                continue;
            }
            self.pings_waiting += 1;
            self.events.push_back(LinkEvent::Datagram { from, bytes: bytes.to_vec() });
        }
    }

    /// Logs why a link ended. A failed dial or handshake is how a wrong certificate or clock shows. Strangers
    /// can cause any number of them, so one of each kind is logged at info per `LOG_EVERY`, with the number
    /// of those left out.
    fn log_loss(&mut self, slot: usize, at: Instant, reason: &ConnectionError) {
        let Some(link) = self.connections.get(slot) else { return };
        // A peer cancels its dial when another link to this member is up first. That is no failure, and must not
        // use up the log throttle.
        let is_cancelled = matches!(reason, ConnectionError::ConnectionClosed(close)
            if close.error_code == quinn_proto::TransportErrorCode::APPLICATION_ERROR);
        let (addr, reason) = (link.conn.remote_address(), in_words(reason));
        let (gate, what) = match (link.stage, link.accepted()) {
            (Stage::Handshake, true) if !is_cancelled => (0, "an incoming handshake failed"),
            (Stage::Handshake | Stage::Unconfirmed, false) => (1, "a dial failed"),
            _ => return tracing::debug!(%addr, member = ?link.member, %reason, "link lost"),
        };
        match self.gates[gate].pass(at) {
            Some(suppressed) => tracing::info!(%addr, %reason, suppressed, "{what}"),
            None => tracing::debug!(%addr, %reason, "{what}"),
        }
    }

    /// Warns if a peer refuses this member's dial because it has a working link to this member already. If
    /// that link does not exist here, another process uses this member's key.
    fn log_double(&mut self, slot: usize, at: Instant, reason: &ConnectionError) {
        let Some(link) = self.connections.get(slot).filter(|link| link.stage == Stage::Unconfirmed) else {
            return;
        };
        let Some(member) = link.member else { return };
        let is_refused = matches!(reason, ConnectionError::ApplicationClosed(closed) if closed.error_code == CloseReason::Duplicate.code());
        let has_other =
            self.peers.get(&member).is_some_and(|peer| peer.active.is_some() || peer.spares != [None; 2]);
        if is_refused
            && !has_other
            && let Some(suppressed) = self.gates[3].pass(at)
        {
            tracing::warn!(
                %member,
                suppressed,
                "identity-in-use: this member is connected with another process that uses this one's key: stop one of the two. A copied \
                 machine or directory needs an identity of its own"
            );
        }
    }

    pub(super) fn malformed(&mut self, slot: usize, at: Instant) {
        self.counters.malformed += 1;
        let member = self.connections.get(slot).and_then(|link| link.member);
        member.into_iter().for_each(|member| self.offenders.record(member, Offence::Framing));
        if let Some(suppressed) = self.gates[2].pass(at) {
            tracing::warn!(?member, suppressed, "this member sends invalid frames: its link is closed");
        }
        self.lose(slot, at, CloseReason::Malformed);
    }

    /// Quinn reports that the connection has ended. Data that arrived before is still delivered.
    fn lost(&mut self, slot: usize) {
        if self.connections.get(slot).is_none_or(|link| link.stage != Stage::Up) {
            return self.ended(slot);
        }
        let named = self.with(slot, Link::name_lanes);
        let Some(link) = self.connections.get_mut(slot) else { return };
        link.stage = Stage::Lost;
        let left: Vec<_> =
            Lane::ALL.into_iter().filter(|&lane| link.lanes_in[lane as usize].is_some()).collect();
        if left.is_empty() || named == Some(Err(FramingError)) {
            return self.ended(slot);
        }
        left.into_iter().for_each(|lane| self.queue_lane(slot, lane));
    }

    /// Closes a link, tells the peer why, and reports the end.
    pub(super) fn lose(&mut self, slot: usize, at: Instant, why: CloseReason) {
        self.with(slot, |link| link.conn.close(at, why.code(), Bytes::new()));
        self.ended(slot);
        self.connections.mark_busy(slot);
    }

    /// Closes a link and tells the peer why. Only streams and seeds learn of it here.
    pub(super) fn shut(&mut self, slot: usize, at: Instant, why: CloseReason) {
        self.with(slot, |link| link.conn.close(at, why.code(), Bytes::new()));
        self.leave(slot);
        self.connections.mark_busy(slot);
    }

    /// A link has ended, in whatever stage. Cleans up and reports it.
    pub(super) fn ended(&mut self, slot: usize) {
        let Some((stage, direction)) = self.leave(slot) else { return };
        let Some(link) = self.connections.get(slot) else { return };
        let (member, addr) = (link.member, link.conn.remote_address());
        match (stage, direction) {
            (Stage::Handshake, Direction::Accepted) => self.counters.accepts_failed += 1,
            (Stage::Handshake | Stage::Unconfirmed, Direction::Dialed(target)) => {
                self.counters.dials_failed += 1;
                self.dials.knocks.doubt(addr);
                self.dial_ended(target, member);
            }
            (Stage::Up | Stage::Lost, _) => {
                self.counters.links_lost += 1;
                if let Some(member) = member {
                    self.down(member);
                }
            }
            _ => {}
        }
    }

    /// Ends the stage of a link for good; `None` if that was done before.
    fn leave(&mut self, slot: usize) -> Option<(Stage, Direction)> {
        let key = self.connections.key(slot)?;
        Lane::ALL.into_iter().for_each(|lane| self.widen_lane(key, lane, false));
        let link = self.connections.get_mut(slot)?;
        let stage = std::mem::replace(&mut link.stage, Stage::Closed);
        let direction = link.direction.clone();
        let seeds = std::mem::take(&mut link.seeds);
        let member = link.member.or(match direction {
            Direction::Dialed(target) => target,
            Direction::Accepted => None,
        });
        self.connections.set_deadline(slot, None);
        // This must happen before the slot is used again.
        member.into_iter().for_each(|member| self.forget(slot, member));
        self.events.extend(seeds.into_iter().map(|seed| LinkEvent::SeedDown { seed }));
        match stage {
            Stage::Closed => return None,
            // It counts as half-open until it is forgotten.
            Stage::Handshake if direction == Direction::Accepted => {}
            Stage::Handshake | Stage::Unconfirmed => self.dial_over(slot),
            Stage::Up | Stage::Lost => {
                self.counters.links -= 1;
                self.events.push_back(LinkEvent::Gone { link: key });
            }
            Stage::Spare { .. } => {}
        }
        Some((stage, direction))
    }
}
