//! One link: a QUIC connection and its state.

use super::{
    congestion::{PingBypass, last_acked},
    lane::{FramingError, LaneIn, LaneOut, lane_of, read},
};
use crate::limits::{
    ACK_DELAY, BATCH_SEGMENTS, DIAL_PATIENCE, HANDSHAKE_TIMEOUT, KEEP_ALIVE, LANE_RESERVE, LINK_WINDOW,
    PINGS_BURST, PINGS_PER_SECOND, SEED_DIAL_PATIENCE, SEND_WINDOW, STREAM_WINDOW,
};
use bytes::Bytes;
use ifrit_core::{
    event::Lane,
    id::MemberId,
    rate_limit::{RateLimit, TokenBucket},
    time::Mono,
};
use quinn_proto::{Connection, ConnectionHandle, Dir, StreamId, Transmit, VarInt};
use std::time::{Duration, Instant};

/// The side that opened a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    /// This member dialed this peer; `None` for a seed whose id is unknown.
    Dialed(Option<MemberId>),
    /// The peer dialed this member.
    Accepted,
}

/// The stage of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The TLS handshake is in progress.
    Handshake,
    /// This member dialed and knows the peer. The peer's first byte will show whether it accepts the link.
    Unconfirmed,
    /// The peer has dialed although there is another link or dial. This link is held back: nothing is read or
    /// written.
    Spare {
        /// When to decide which one to keep.
        until: Instant,
    },
    /// The active link to its member.
    Up,
    /// Lost. What arrived before the end is still being read.
    Lost,
    /// Closed. Quinn still needs it for a while.
    Closed,
}

/// A QUIC connection and its state.
pub(super) struct Link {
    pub(super) conn: Connection,
    pub(super) handle: ConnectionHandle,
    pub(super) direction: Direction,
    pub(super) stage: Stage,
    pub(super) started: Instant,
    /// Whether it counts as an incoming handshake.
    pub(super) half_open: bool,
    /// The peer's id, once its certificate has been checked.
    pub(super) member: Option<MemberId>,
    pub(super) certificate: Vec<u8>,
    /// Seeds that wait for this dial.
    pub(super) seeds: Vec<u32>,
    /// Whether it was dialed to replace an active link.
    pub(super) replaces: bool,
    /// Whether it counts towards the limit of dials in progress.
    pub(super) in_flight: bool,
    /// When this link was probed, because a spare arrived beside it.
    pub(super) probed: Instant,
    /// When the last ping was sent, until it is acknowledged.
    pinged: Option<Instant>,
    /// When the last packet came.
    pub(super) heard: Instant,
    /// Whether a ping or pong came in this turn.
    pub(super) was_pinged: bool,
    /// Limits the pings and pongs of the peer, on a clock that begins at `started`.
    pings: TokenBucket,
    /// When to send a QUIC ping, while requests are open.
    pub(super) keep_alive: Option<Instant>,
    pub(super) lanes_out: [LaneOut; 3],
    pub(super) lanes_in: [Option<LaneIn>; 3],
    /// Streams whose first byte has not arrived. The peer can open only a limited number.
    unnamed: Vec<StreamId>,
    /// Accepted streams of the peer, over the whole life of the link.
    pub(super) opened: u64,
    send_window: u64,
    /// How many unread bytes the peer may have sent, not counting lanes that the core does not read.
    receive_window: u64,
    #[cfg(test)]
    pub(super) panic_next: bool,
}

impl Link {
    pub(super) fn new(
        conn: Connection,
        handle: ConnectionHandle,
        direction: Direction,
        started: Instant,
    ) -> Self {
        Self {
            conn,
            handle,
            in_flight: direction != Direction::Accepted,
            half_open: direction == Direction::Accepted,
            direction,
            stage: Stage::Handshake,
            started,
            member: None,
            certificate: Vec::new(),
            seeds: Vec::new(),
            replaces: false,
            probed: started,
            pinged: None,
            heard: started,
            was_pinged: false,
            pings: TokenBucket::default(),
            keep_alive: None,
            lanes_out: Default::default(),
            lanes_in: Default::default(),
            unnamed: Vec::new(),
            opened: 0,
            send_window: SEND_WINDOW,
            receive_window: LINK_WINDOW.into(),
            #[cfg(test)]
            panic_next: false,
        }
    }

    pub(super) fn accepted(&self) -> bool {
        self.direction == Direction::Accepted
    }

    /// Whether the peer has acknowledged a packet that was sent at `since` or later, and so was alive then. An ACK frame alone
    /// proves nothing: somebody on the path may have held it back.
    pub(super) fn is_acked_since(&self, since: Instant) -> bool {
        last_acked(&self.conn).is_some_and(|sent| sent >= since)
    }

    /// The next deadline, of quinn or of this link.
    pub(super) fn next_deadline(&mut self) -> Option<Instant> {
        let own = self.own_deadline();
        self.conn.poll_timeout().into_iter().chain(own).min()
    }

    /// When a pending dial stops counting towards the limit on dials in progress.
    pub(super) fn in_flight_until(&self) -> Instant {
        self.started + if self.seeds.is_empty() { DIAL_PATIENCE } else { SEED_DIAL_PATIENCE }
    }

    /// When the current stage times out.
    pub(super) fn own_deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::Handshake | Stage::Unconfirmed if self.in_flight => Some(self.in_flight_until()),
            Stage::Handshake | Stage::Unconfirmed => Some(self.started + HANDSHAKE_TIMEOUT),
            Stage::Spare { until } => Some(until),
            Stage::Up => self.keep_alive,
            Stage::Lost | Stage::Closed => None,
        }
    }

    /// The next batch of datagrams.
    pub(super) fn transmit(&mut self, now: Instant, buf: &mut Vec<u8>) -> Option<Transmit> {
        #[cfg(test)]
        assert!(!std::mem::take(&mut self.panic_next), "a planted panic");
        self.conn.poll_transmit(now, BATCH_SEGMENTS, buf)
    }

    /// Sends a ping or pong regardless of congestion control. Returns a packet that must be sent, and whether
    /// it contains the ping.
    pub(super) fn ping(&mut self, now: Instant, bytes: &[u8], buf: &mut Vec<u8>) -> (Option<Transmit>, bool) {
        let before = self.conn.stats().frame_tx.datagram;
        let Some(bypass) = PingBypass::of(&self.conn) else { return (None, false) };
        if self.conn.datagrams().send(Bytes::copy_from_slice(bytes), true).is_err() {
            return (None, false);
        }
        self.pinged = Some(now);
        let packet = bypass.open(|| self.conn.poll_transmit(now, 1, buf));
        (packet, self.conn.stats().frame_tx.datagram > before)
    }

    /// Acknowledges a ping or pong that got no answer. Returns whether there is a packet to send for that.
    ///
    /// Quinn would wait [`ACK_DELAY`] for something to send with the acknowledgement. But after a ping or pong
    /// nothing follows, so that timer would only wake this process once more, and the peer's timer for losses might
    /// run out first.
    pub(super) fn acknowledge(&mut self) -> bool {
        let due = self.heard + ACK_DELAY;
        // No other timer ends at this very moment.
        let is_due = std::mem::take(&mut self.was_pinged) && self.conn.poll_timeout() == Some(due);
        if is_due {
            self.conn.handle_timeout(due);
        }
        is_due
    }

    /// Accepts a ping or pong of the peer, unless it sends too many.
    pub(super) fn admits_ping(&mut self, now: Instant) -> bool {
        let limit = RateLimit::per_second(PINGS_BURST.into(), PINGS_PER_SECOND.into());
        self.pings.try_take(limit, Mono(0) + now.saturating_duration_since(self.started))
    }

    /// The round-trip time, once the peer has acknowledged the last ping or a later packet.
    pub(super) fn take_acked(&mut self) -> Option<Duration> {
        self.pinged.filter(|pinged| self.is_acked_since(*pinged))?;
        self.pinged = None;
        Some(self.conn.rtt())
    }

    /// Writes as much as flow control allows from all lanes. Important lanes come first, and each may write
    /// more than all below it.
    pub(super) fn flush(&mut self, written: impl FnMut(Lane, u32)) -> Result<(), FramingError> {
        let flushed = self.flush_lanes(written);
        self.conn.set_send_window(self.send_window);
        flushed
    }

    /// Sets how many unread bytes the peer may have sent, not counting lanes that the core does not read.
    pub(super) fn set_receive_window(&mut self, window: u64) {
        self.receive_window = window;
        self.apply_receive_window();
    }

    /// Updates quinn's window when a lane gets a window of its own, or loses it.
    pub(super) fn apply_receive_window(&mut self) {
        let wide = self.lanes_in.iter().flatten().filter(|lane| lane.wide).count() as u64;
        let window = self.receive_window + wide * u64::from(STREAM_WINDOW);
        self.conn.set_receive_window(VarInt::from_u64(window).unwrap_or(VarInt::MAX));
    }

    /// Sets how many bytes may be unacknowledged, not counting lanes.
    pub(super) fn set_send_window(&mut self, window: u64) {
        self.send_window = window;
        self.conn.set_send_window(window);
    }

    fn flush_lanes(&mut self, mut written: impl FnMut(Lane, u32)) -> Result<(), FramingError> {
        for lane in Lane::ALL {
            let out = &mut self.lanes_out[lane as usize];
            if out.is_idle() {
                continue;
            }
            let before = Lane::ALL.len() as u64 - lane as u64;
            self.conn.set_send_window(self.send_window + before * LANE_RESERVE);
            let bytes = out.flush(lane, &mut self.conn)?;
            if bytes > 0 {
                written(lane, bytes);
            }
        }
        Ok(())
    }

    /// Opens the Urgent lane. Its first byte tells the dialer that the link is accepted.
    pub(super) fn confirm(&mut self) {
        let urgent = &mut self.lanes_out[Lane::Urgent as usize];
        urgent.open(Lane::Urgent, &mut self.conn);
    }

    /// Accepts new lanes and reads their first bytes. Returns the lanes that were named.
    pub(super) fn name_lanes(&mut self) -> Result<Vec<Lane>, FramingError> {
        while let Some(stream) = self.conn.streams().accept(Dir::Uni) {
            self.unnamed.push(stream);
        }
        let mut named = Vec::new();
        for stream in std::mem::take(&mut self.unnamed) {
            let mut opener = Vec::new();
            if !read(&mut self.conn, stream, 1, &mut opener)? {
                self.unnamed.push(stream);
                continue;
            }
            match opener.first().copied().and_then(lane_of) {
                Some(lane) if self.lanes_in[lane as usize].is_some() => return Err(FramingError),
                Some(lane) => {
                    self.lanes_in[lane as usize] = Some(LaneIn::new(stream));
                    named.push(lane);
                }
                // A lane of a later version. Refuse the lane, but keep the link.
                None => drop(self.conn.recv_stream(stream).stop(super::CloseReason::Unknown.code())),
            }
        }
        Ok(named)
    }

    /// The lane that a stream carries.
    pub(super) fn lane_by_stream(&self, stream: StreamId) -> Option<Lane> {
        Lane::ALL
            .into_iter()
            .find(|&lane| self.lanes_in[lane as usize].as_ref().is_some_and(|lane| lane.stream == stream))
    }

    /// The next complete frame of a lane.
    pub(super) fn next_frame(&mut self, lane: Lane) -> Result<Option<Vec<u8>>, FramingError> {
        match &mut self.lanes_in[lane as usize] {
            Some(lane) => lane.next(&mut self.conn),
            None => Ok(None),
        }
    }

    /// Sends a QUIC ping if it is due.
    pub(super) fn keep_alive(&mut self, now: Instant) {
        if self.keep_alive.is_some_and(|at| at <= now) {
            self.conn.ping();
            self.keep_alive = Some(now + KEEP_ALIVE);
        }
    }
}
