//! Stream types, which are identified by the first byte of a stream.

use crate::types::{flow::Flow, topic::Topic};
use bytes::Bytes;
use std::time::Duration;

/// A request and its response.
pub(super) const REQUEST: u8 = 1;
/// A message stream.
pub(super) const MESSAGES: u8 = 2;
/// Application gossip and its response.
pub(super) const GOSSIP: u8 = 3;
/// Broadcasts between ring neighbours.
pub(super) const BROADCAST: u8 = 4;
/// A ping, which the peer's node echoes back.
pub(super) const ECHO: u8 = 5;
/// Flow control grants for message streams.
pub(super) const CREDIT: u8 = 6;

/// Response status byte: the body follows.
pub(super) const REPLY_BODY: u8 = 0;
/// Response status byte: the handler failed. The error code (u32, big-endian) and text follow.
pub(super) const REPLY_FAILURE: u8 = 1;
/// Response status byte: the body would exceed [`REQUEST_MAX`](crate::limits::REQUEST_MAX).
pub(super) const REPLY_TOO_LARGE: u8 = 2;
/// The recipient's first byte on a message stream, or on a request that waits: the opener may
/// continue.
pub(super) const REPLY_CONTINUE: u8 = 3;

/// Flag in a stream type. The type is followed by a length (u8) and a topic.
const FLAG_TOPIC: u8 = 0x80;
/// Flag in the length of a request's body. The body follows only after [`REPLY_CONTINUE`].
const FLAG_WAITS: u32 = 1 << 31;

/// The first bytes of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) flow: Flow,
    /// Size of the body, if the stream is a request.
    pub(super) len: usize,
    /// Whether the request's body waits for [`REPLY_CONTINUE`].
    pub(super) waits: bool,
    /// Time until the requester gives up. It is sent in whole milliseconds.
    pub(super) time: Duration,
}

impl Header {
    /// Returns the header of a stream that is not a request.
    pub(super) fn of(flow: Flow) -> Self {
        Self { flow, len: 0, waits: false, time: Duration::ZERO }
    }

    pub(super) fn encode(&self) -> Bytes {
        let Flow { stream_type, topic } = &self.flow;
        let topic = topic.as_str().as_bytes();

        let mut header = Vec::with_capacity(10 + topic.len());
        if topic.is_empty() {
            header.push(*stream_type);
        } else {
            header.extend([stream_type | FLAG_TOPIC, topic.len() as u8]);
            header.extend(topic);
        }

        if is_request(*stream_type) {
            let flag = if self.waits { FLAG_WAITS } else { 0 };
            header.extend((self.len as u32 | flag).to_be_bytes());
            header.extend(u32::try_from(self.time.as_millis()).unwrap_or(u32::MAX).to_be_bytes());
        }
        header.into()
    }

    /// Returns the number of bytes to read next to complete `header`.
    pub(super) fn missing(header: &[u8]) -> usize {
        let (first, start) = match *header {
            [first, ..] if first & FLAG_TOPIC == 0 => (first, 1),
            [] | [_] => return 1,
            [first, len, ..] => (first & !FLAG_TOPIC, 2 + usize::from(len)),
        };

        let len = if is_request(first) { start + 8 } else { start };
        len - header.len()
    }

    /// Decodes a complete header. Returns `None` if the topic is invalid.
    pub(super) fn parse(header: &[u8]) -> Option<Self> {
        let stream_type = header.first()? & !FLAG_TOPIC;
        let (start, size, millis) = if is_request(stream_type) {
            let (rest, millis) = header.split_last_chunk()?;
            let (start, size) = rest.split_last_chunk()?;
            (start, u32::from_be_bytes(*size), u32::from_be_bytes(*millis))
        } else {
            (header, 0, 0)
        };

        let topic = Topic::new(str::from_utf8(start.get(2..).unwrap_or_default()).ok()?).ok()?;
        // Other types ignore the topic, so a peer could invent topics to multiply its share.
        if !topic.is_default() && !matches!(stream_type, REQUEST | MESSAGES) {
            return None;
        }

        Some(Self {
            flow: Flow { stream_type, topic },
            len: (size & !FLAG_WAITS) as usize,
            waits: size & FLAG_WAITS != 0,
            time: Duration::from_millis(millis.into()),
        })
    }
}

fn is_request(stream_type: u8) -> bool {
    matches!(stream_type, REQUEST | GOSSIP | ECHO)
}
