//! The first byte of a stream, which tells its type.

/// A request and its answer.
pub(super) const REQUEST: u8 = 1;
/// A message stream.
pub(super) const MESSAGES: u8 = 2;
/// Gossip and its answer.
pub(super) const GOSSIP: u8 = 3;
/// Broadcasts between ring neighbours.
pub(super) const RELAY: u8 = 4;
/// A ping, which the peer's node answers with the same bytes.
pub(super) const ECHO: u8 = 5;
/// Grants for message streams.
pub(super) const CREDIT: u8 = 6;

/// First byte of an answer: the body follows.
pub(super) const REPLY_BODY: u8 = 0;
/// First byte of an answer: the handler failed. Its code (u32, big-endian) and text follow.
pub(super) const REPLY_FAILURE: u8 = 1;
/// First byte of an answer: the body would exceed [`REQUEST_MAX`](crate::limits::REQUEST_MAX).
pub(super) const REPLY_TOO_LARGE: u8 = 2;
