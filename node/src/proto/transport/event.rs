//! The events of links, and the reasons for closing them.

use crate::types::tags::escaped;
use ifrit_core::{DisconnectReason, Lane, MemberId};
use quinn_proto::{ConnectionError, StreamId, VarInt};
use std::{
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
    time::Duration,
};

/// An event of a link, a stream or a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LinkEvent {
    /// The link to a member is up.
    Up { member: MemberId, certificate: Vec<u8> },
    /// A dial to a member starts, or is in progress already.
    Dialing { member: MemberId },
    /// The link is gone, or the dial has failed.
    Down { member: MemberId },
    /// The address that was dialed with this token belongs to `member`, and there is a link to it.
    AddrUp { token: DialToken, member: MemberId },
    /// The dial of an address has failed.
    AddrDown { token: DialToken },
    /// A member violated the framing of a lane, and its link was closed.
    Malformed { member: MemberId },
    /// A ping or pong.
    Datagram { from: MemberId, bytes: Vec<u8> },
    /// The peer has acknowledged something since the last ping. Also tells the time there and back, as QUIC
    /// measures it.
    Acked { member: MemberId, round_trip: Duration },
    /// Bytes of frames have left the queue.
    Written { member: MemberId, lane: Lane, bytes: u32 },
    /// A peer opened a stream.
    Opened { stream: StreamKey, from: MemberId },
    /// A stream has bytes or an end to read.
    Readable { stream: StreamKey },
    /// A blocked stream can be written again, or the peer has stopped reading.
    Writable { stream: StreamKey },
    /// The peer has received everything written to a stream, and its end.
    Finished { stream: StreamKey },
    /// More streams to a member can be opened.
    Available { member: MemberId },
    /// A link is gone, and all its streams with it.
    Gone { link: LinkKey },
}

/// Identifies the dial of an address whose owner is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialToken {
    /// The seed at `index` in one generation of the seed list.
    Seed { generation: u32, index: u16 },
    /// Requests to an address.
    Request(u64),
}

/// The peer that a dial should reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DialTarget {
    Member(MemberId),
    /// Any member at the dialed address.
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

/// Identifies a stream of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct StreamKey {
    pub(crate) link: LinkKey,
    pub(super) id: StreamId,
}

impl StreamKey {
    pub(super) fn new(link: LinkKey, id: StreamId) -> Self {
        Self { link, id }
    }

    /// QUIC's number of the stream, which is the same at both ends.
    pub(crate) fn number(self) -> u64 {
        VarInt::from(self.id).into_inner()
    }

    /// The stream with this number on the same link; `None` if the number is invalid.
    pub(crate) fn of_same_link(self, number: u64) -> Option<Self> {
        Some(Self { link: self.link, id: VarInt::from_u64(number).ok()?.into() })
    }

    /// The range of all possible streams of a link.
    pub(crate) fn all_of(link: LinkKey) -> RangeInclusive<Self> {
        let (first, last) = (VarInt::from_u32(0).into(), VarInt::MAX.into());
        Self { link, id: first }..=Self { link, id: last }
    }
}

/// One UDP datagram to send, or several of `segment` bytes each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Packet {
    pub(crate) to: SocketAddr,
    pub(crate) local: Option<IpAddr>,
    pub(crate) ecn: Option<u8>,
    pub(crate) segment: Option<usize>,
    pub(crate) bytes: Vec<u8>,
}

/// A frame that has arrived, and its lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) from: MemberId,
    pub(crate) lane: Lane,
    pub(crate) bytes: Vec<u8>,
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
}

impl CloseReason {
    pub(super) fn code(self) -> VarInt {
        VarInt::from_u32(self as u32)
    }
}

/// Describes for the log why a connection has ended.
pub(super) fn in_words(reason: &ConnectionError) -> String {
    // Other reasons may contain a text of the peer, perhaps a stranger.
    let ConnectionError::ApplicationClosed(closed) = reason else { return escaped(&reason.to_string()) };
    let why = match closed.error_code.into_inner() {
        0 => "it does not need this link",
        1 => "it says that this member broke the rules",
        2 => "this member's certificate is not valid there: it has ended, or was revoked",
        3 => "it has no room for more links",
        4 => "it leaves",
        5 => "it has a link with this member already",
        6 => "it cannot read what this member sends",
        7 => "it waited too long for this member",
        code => return format!("closed by the peer with code {code}"),
    };
    format!("closed by the peer: {why}")
}

impl From<DisconnectReason> for CloseReason {
    fn from(why: DisconnectReason) -> Self {
        match why {
            DisconnectReason::Misbehaviour => Self::Misbehaviour,
            DisconnectReason::Expired => Self::Expired,
            DisconnectReason::Crowded => Self::Crowded,
            DisconnectReason::Leaving => Self::Leaving,
            _ => Self::Idle,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn_proto::{ApplicationClose, ConnectionClose, TransportErrorCode};

    #[test]
    fn a_close_is_named_in_words() {
        let of = |code| {
            let closed = ApplicationClose { error_code: code, reason: Default::default() };
            in_words(&ConnectionError::ApplicationClosed(closed))
        };
        assert_eq!(
            of(CloseReason::Duplicate.code()),
            "closed by the peer: it has a link with this member already"
        );
        assert_eq!(of(VarInt::from_u32(99)), "closed by the peer with code 99");
    }

    #[test]
    fn a_stranger_writes_no_line_of_its_own_into_the_log() {
        let reason = "x\nERROR \u{1b}[2J".into();
        let error_code = TransportErrorCode::NO_ERROR;
        let closed = ConnectionClose { error_code, frame_type: None, reason };
        let words = in_words(&ConnectionError::ConnectionClosed(closed));
        assert!(words.ends_with("x\\nERROR \\u{1b}[2J"), "{words}");
    }
}
