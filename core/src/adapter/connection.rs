//! One connection, from its handshake to its close.

use super::framing::{Chunk, Kind, Next, Reader, Writer};
use crate::{
    MemberId, Mono, api::link_error::LinkError, limits::PING_LIMIT, util::rate_limit::TokenBucket,
};
use alloc::vec::Vec;
use core::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Identifies a connection of a [`StreamAdapter`](super::StreamAdapter). Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Why a connection was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Accepted(IpAddr),
    Dial(MemberId, SocketAddr),
    Seed(u16),
}

/// Identifies a group of connections that a member has offered to a peer. A session lasts for as
/// long as at least one of its connections is open. Connections of the same session are duplicates,
/// whereas a connection of a new session replaces the link.
pub(super) type Session = [u8; 16];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// TLS has not authenticated the peer yet.
    Handshake,
    /// The members have not agreed yet whether this is their link. Only the member with the higher
    /// id knows the session, because that member has offered it.
    Candidate {
        peer: MemberId,
        certificate: Vec<u8>,
        session: Option<Session>,
    },
    Link {
        peer: MemberId,
        session: Session,
    },
    /// The core has closed the link, and its last frames are being written.
    Closing,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) origin: Origin,
    pub(super) state: State,
    /// The time at which a link is read again after back-pressure. In other states, the timeout.
    pub(super) deadline: Option<Mono>,
    opened: Mono,
    reader: Reader,
    writer: Writer,
    /// Whether the transport is still writing the last chunk.
    is_writing: bool,
    last_written: Option<Mono>,
    /// Why the transport has lost the connection. The bytes that were received before the loss are
    /// still delivered.
    error: Option<LinkError>,
    pings: TokenBucket,
}

impl Connection {
    pub(super) fn new(origin: Origin, opened: Mono) -> Self {
        Self {
            origin,
            state: State::Handshake,
            deadline: None,
            opened,
            reader: Reader::default(),
            writer: Writer::default(),
            is_writing: false,
            last_written: None,
            error: None,
            pings: TokenBucket::default(),
        }
    }

    /// Returns the member that this connection leads to, or is meant to.
    pub(super) fn peer(&self) -> Option<MemberId> {
        match (&self.state, self.origin) {
            (State::Candidate { peer, .. } | State::Link { peer, .. }, _) => Some(*peer),
            (State::Handshake, Origin::Dial(member, _)) => Some(member),
            (State::Handshake | State::Closing, _) => None,
        }
    }

    pub(super) fn session(&self) -> Option<Session> {
        match self.state {
            State::Candidate { session, .. } => session,
            State::Link { session, .. } => Some(session),
            State::Handshake | State::Closing => None,
        }
    }

    pub(super) fn is_link(&self) -> bool {
        matches!(self.state, State::Link { .. })
    }

    pub(super) fn is_candidate(&self) -> bool {
        matches!(self.state, State::Candidate { .. })
    }

    /// Returns `true` if the connection has just been offered to the peer, whose acceptance may be
    /// in flight.
    pub(super) fn expects_confirmation(&self, now: Mono, round_trip: Duration) -> bool {
        // A candidate writes nothing but its offer. The handshake before it took at least one round
        // trip.
        let is_recent = |offered: Mono| now < offered + round_trip.max(offered.since(self.opened));
        self.is_candidate() && self.last_written.is_some_and(is_recent)
    }

    /// Returns the peer's host if it has opened the connection, which is not a link yet.
    pub(super) fn pending_host(&self) -> Option<IpAddr> {
        let Origin::Accepted(host) = self.origin else { return None };
        (self.state == State::Handshake || self.is_candidate()).then_some(host)
    }

    pub(super) fn wants_read(&self) -> bool {
        self.error.is_none() && self.state != State::Closing && self.peek() == Next::Incomplete
    }

    pub(super) fn on_received(&mut self, bytes: &[u8]) {
        self.reader.extend(bytes);
    }

    pub(super) fn peek(&self) -> Next<'_> {
        self.reader.peek()
    }

    pub(super) fn advance(&mut self) {
        self.reader.advance();
    }

    /// Returns `true` if the peer may send another ping or pong.
    pub(super) fn admit_ping(&mut self, now: Mono) -> bool {
        self.pings.try_take(PING_LIMIT, now)
    }

    pub(super) fn send(&mut self, kind: Kind, payload: Vec<u8>) {
        self.writer.push(kind, payload);
    }

    /// Returns the next bytes to write, unless the transport is still busy with the previous ones.
    pub(super) fn take_chunk(&mut self, now: Mono) -> Option<Chunk> {
        if self.is_writing || self.error.is_some() || self.writer.is_empty() {
            return None;
        }

        self.is_writing = true;
        self.last_written = Some(now);
        Some(self.writer.take_chunk())
    }

    pub(super) fn on_flushed(&mut self) {
        self.is_writing = false;
    }

    /// Returns `true` if nothing is left to write, or nothing more can be written.
    pub(super) fn is_flushed(&self) -> bool {
        self.error.is_some() || (!self.is_writing && self.writer.is_empty())
    }

    pub(super) fn on_closed(&mut self, error: LinkError) {
        self.error.get_or_insert(error);
    }

    pub(super) fn error(&self) -> Option<LinkError> {
        self.error
    }
}
