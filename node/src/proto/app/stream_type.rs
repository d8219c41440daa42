//! Stream types, which are identified by the first byte of a stream.

/// A request and its response.
pub(super) const REQUEST: u8 = 1;
/// A message stream.
pub(super) const MESSAGES: u8 = 2;
/// Application gossip and its response.
pub(super) const GOSSIP: u8 = 3;
/// Broadcasts between ring neighbours.
pub(super) const RELAY: u8 = 4;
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
