//! Link events and close reasons.

use crate::types::tags::escaped;
use ifrit_core::{DisconnectReason, Lane, LinkError, MemberId};
use quinn_proto::{ConnectionError, StreamId, TransportErrorCode, VarInt};
use rustls::AlertDescription;
use std::{
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    time::Duration,
};

/// An event concerning a link, a stream or a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkEvent {
    /// The link to a member is up.
    Up { member: MemberId, certificate: Vec<u8> },
    /// The dial to one address of a member has failed.
    DialFailed { member: MemberId, addr: SocketAddr, error: LinkError },
    /// The link is gone.
    Down { member: MemberId },
    /// The address dialled with this token belongs to `member`, and a link to that member is up.
    AddrUp { token: DialToken, member: MemberId },
    /// A dial by address has failed.
    AddrDown { token: DialToken, error: LinkError },
    /// A member violated the framing of a lane, and its link was closed.
    Malformed { member: MemberId },
    /// A ping or pong was received.
    Datagram { from: MemberId, bytes: Vec<u8> },
    /// The peer has acknowledged a packet since the last ping. Includes the round-trip time
    /// measured by QUIC.
    Acked { member: MemberId, round_trip: Duration },
    /// Frames totalling `bytes` have left the send queue.
    Written { member: MemberId, lane: Lane, bytes: u32 },
    /// A peer opened a stream.
    Opened { stream: StreamKey, from: MemberId },
    /// A stream has data to read or has ended.
    Readable { stream: StreamKey },
    /// The queued data of a stream has been written, or the peer has stopped reading.
    Writable { stream: StreamKey },
    /// The peer has received all data written to a stream, including the FIN.
    Finished { stream: StreamKey },
    /// The link to a member has run out of data, although its congestion window is open.
    Idle { member: MemberId },
    /// More streams to a member can be opened.
    Available { member: MemberId },
    /// A link is no longer active. Its streams continue.
    Retired { member: MemberId, link: LinkKey },
    /// A peer has refused a dial as a duplicate, although this process has no other link to it.
    RefusedAsDuplicate { member: MemberId },
    /// A peer has deliberately closed its active link. [`LinkEvent::Down`] follows.
    ClosedByPeer,
    /// A link is gone, along with all its streams.
    Gone { link: LinkKey },
}

/// Identifies a dial to an address whose owner is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialToken {
    /// The seed at `index` in one generation of the seed list.
    Seed { generation: u32, index: u16 },
    /// A dial made for requests sent to an address.
    Request(u64),
}

/// The peer that a dial should reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DialTarget {
    Member(MemberId),
    /// Any member at the dialled address.
    Any(DialToken),
}

impl DialTarget {
    pub(super) fn member(self) -> Option<MemberId> {
        match self {
            Self::Member(member) => Some(member),
            Self::Any(_) => None,
        }
    }
}

/// Identifies a link. Never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LinkKey {
    pub(super) slot: usize,
    pub(super) generation: u32,
}

/// Identifies a stream on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StreamKey {
    pub(crate) link: LinkKey,
    pub(super) id: StreamId,
}

impl StreamKey {
    pub(super) fn new(link: LinkKey, id: StreamId) -> Self {
        Self { link, id }
    }

    /// Returns the QUIC stream id, which is the same at both ends.
    pub(crate) fn number(self) -> u64 {
        VarInt::from(self.id).into_inner()
    }

    /// Returns the stream with this number on the same link, or `None` if the number is invalid.
    pub(crate) fn on_same_link(self, number: u64) -> Option<Self> {
        Some(Self { link: self.link, id: VarInt::from_u64(number).ok()?.into() })
    }

    /// Returns the range of all possible streams of a link.
    pub(crate) fn all_of(link: LinkKey) -> RangeInclusive<Self> {
        let first = Self { link, id: VarInt::from_u32(0).into() };
        let last = Self { link, id: VarInt::MAX.into() };
        first..=last
    }
}

/// One UDP packet to send, or several of `segment` bytes each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Packet {
    pub(crate) to: SocketAddr,
    pub(crate) local: Option<IpAddr>,
    pub(crate) ecn: Option<u8>,
    pub(crate) segment: Option<usize>,
    pub(crate) bytes: Vec<u8>,
    /// Whether it replies to an unauthenticated packet, whose source address may be spoofed.
    pub(crate) is_reply: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) from: MemberId,
    pub(crate) lane: Lane,
    pub(crate) bytes: Vec<u8>,
    /// Whether the link is retired. Its frames are read only to keep its receive window open.
    pub(crate) is_retired: bool,
    pub(super) link: LinkKey,
}

/// The reason for closing a link, as sent to the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(super) enum CloseReason {
    Idle = 0,
    Misbehaviour = 1,
    Expired = 2,
    Crowded = 3,
    Leaving = 4,
    Duplicate = 5,
    Malformed = 6,
    Timeout = 7,
    Unknown = 8,
    Refused = 9,
    Busy = 10,
}

impl CloseReason {
    pub(super) fn code(self) -> VarInt {
        VarInt::from_u32(self as u32)
    }
}

/// Returns the reason for a dial whose connection has ended with `error`.
pub(super) fn dial_error(error: &ConnectionError) -> LinkError {
    // QUIC maps TLS alerts to this range (RFC 9001, section 4.8).
    let is_alert = |code: TransportErrorCode| (0x100..0x200).contains(&u64::from(code));
    match error {
        ConnectionError::TimedOut => LinkError::TimedOut,
        ConnectionError::TransportError(error) if is_alert(error.code) => LinkError::Authentication,
        ConnectionError::ConnectionClosed(close) if is_alert(close.error_code) => {
            LinkError::Authentication
        }
        ConnectionError::ApplicationClosed(close)
            if close.error_code == CloseReason::Duplicate.code() =>
        {
            LinkError::Duplicate
        }
        _ => LinkError::Refused,
    }
}

/// Formats the reason why a connection ended, for logging.
pub(super) fn describe_close(reason: &ConnectionError) -> String {
    let mismatch = TransportErrorCode::crypto(AlertDescription::NoApplicationProtocol.into());
    if matches!(reason, ConnectionError::ConnectionClosed(close) if close.error_code == mismatch) {
        return "the peer runs an incompatible version: upgrade all members".into();
    }

    // Other errors may contain text supplied by the peer, which may be unauthenticated.
    let ConnectionError::ApplicationClosed(closed) = reason else {
        return escaped(&reason.to_string());
    };

    let description = match closed.error_code.into_inner() {
        0 => "link is not needed",
        1 => "protocol violation by this member",
        2 => "this member's certificate has expired or been revoked",
        3 => "too many links",
        4 => "leaving the cluster",
        5 => "duplicate link",
        6 => "malformed data from this member",
        7 => "timed out waiting for this member",
        code => return format!("closed by peer with code {code}"),
    };
    format!("closed by peer: {description}")
}

impl From<DisconnectReason> for CloseReason {
    fn from(reason: DisconnectReason) -> Self {
        match reason {
            DisconnectReason::Misbehaviour => Self::Misbehaviour,
            DisconnectReason::Expired => Self::Expired,
            DisconnectReason::Crowded => Self::Crowded,
            DisconnectReason::Leaving => Self::Leaving,
            DisconnectReason::Unresponsive => Self::Timeout,
            _ => Self::Idle,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn_proto::{ApplicationClose, ConnectionClose, TransportErrorCode};

    #[test]
    fn close_reason_is_human_readable() {
        let describe = |code| {
            let closed = ApplicationClose { error_code: code, reason: Default::default() };
            describe_close(&ConnectionError::ApplicationClosed(closed))
        };
        assert_eq!(describe(CloseReason::Duplicate.code()), "closed by peer: duplicate link");
        assert_eq!(describe(VarInt::from_u32(99)), "closed by peer with code 99");
    }

    #[test]
    fn peer_close_reason_cannot_inject_log_lines() {
        let reason = "x\nERROR \u{1b}[2J".into();
        let error_code = TransportErrorCode::NO_ERROR;
        let closed = ConnectionClose { error_code, frame_type: None, reason };
        let text = describe_close(&ConnectionError::ConnectionClosed(closed));
        assert!(text.ends_with("x\\nERROR \\u{1b}[2J"), "{text}");
    }
}
