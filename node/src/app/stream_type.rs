//! Stream types, which are identified by the first byte of a stream.

use crate::types::name::Name;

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

/// Flag in a stream type. The type is followed by a length (u8) and a name.
const FLAG_NAMED: u8 = 0x80;

/// Encodes the header of a stream.
pub(super) fn header(stream_type: u8, name: &Name) -> Vec<u8> {
    if name.is_default() {
        return vec![stream_type];
    }

    let name = name.as_str().as_bytes();
    [&[stream_type | FLAG_NAMED, name.len() as u8], name].concat()
}

/// Returns the number of bytes to read next to complete `header`.
pub(super) fn missing(header: &[u8]) -> usize {
    match header {
        [first] if first & FLAG_NAMED == 0 => 0,
        [] | [_] => 1,
        [_, len, name @ ..] => usize::from(*len) - name.len(),
    }
}

/// Decodes a complete header. Returns `None` if the name is invalid.
pub(super) fn parse(header: &[u8]) -> Option<(u8, Name)> {
    let stream_type = header.first()? & !FLAG_NAMED;
    let name = str::from_utf8(header.get(2..).unwrap_or_default()).ok()?;
    Some((stream_type, Name::new(name).ok()?))
}
