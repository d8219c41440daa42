//! Borrowed handles to bidirectional streams and to the flow control of their links.

use super::{
    connections::Connections,
    event::{CloseReason, LinkKey, StreamKey},
    link::Link,
};
use crate::limits::{SEND_WINDOW, SEND_WINDOW_EXTRA, STREAM_WINDOW_MAX};
use bytes::Bytes;
use quinn_proto::{Chunks, ReadError, SendStream, StreamId, VarInt, WriteError};
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    /// The number of bytes appended.
    Bytes(usize),
    /// No data is available. Try again after a `Readable` event.
    Blocked,
    /// The peer has finished the stream.
    Finished,
    /// The peer has reset the stream, or the link is gone.
    Reset(Reset),
}

/// The reason why one half of a stream ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reset {
    /// The peer refused the stream.
    Refused,
    /// The stream was cancelled, or the link is gone.
    Dropped,
    /// An application-defined error code.
    Code(u32),
}

/// Start of the application error code range. Lower codes belong to [`CloseReason`].
const APP_CODE_BASE: u64 = 1 << 32;

impl Reset {
    fn code(self) -> VarInt {
        match self {
            Self::Refused => CloseReason::Refused.code(),
            Self::Dropped => CloseReason::Idle.code(),
            Self::Code(code) => {
                VarInt::from_u64(APP_CODE_BASE | u64::from(code)).expect("33 bits fit in a varint")
            }
        }
    }

    /// Decodes a peer's error code. Unknown codes map to `Dropped`.
    fn from_code(code: VarInt) -> Self {
        match code.into_inner().checked_sub(APP_CODE_BASE).map(u32::try_from) {
            Some(Ok(code)) => Self::Code(code),
            None if code == CloseReason::Refused.code() => Self::Refused,
            _ => Self::Dropped,
        }
    }
}

pub(crate) struct Stream<'a> {
    connections: &'a mut Connections,
    key: StreamKey,
}

impl<'a> Stream<'a> {
    pub(super) fn new(connections: &'a mut Connections, key: StreamKey) -> Self {
        Self { connections, key }
    }

    /// Appends one chunk of up to `max` bytes. The end of the stream is reported only once all data
    /// has been read.
    pub(crate) fn read(&mut self, max: usize, into: &mut Vec<u8>) -> Read {
        self.read_with(|chunks| match read_chunk(chunks, max, into) {
            Ok(len) => Read::Bytes(len),
            Err(stop) => stop,
        })
    }

    /// Appends all available data, up to `max` bytes. Returns the number of bytes read and the
    /// reason why reading stopped. The end of the stream is reported only once.
    pub(crate) fn read_all(&mut self, max: usize, into: &mut Vec<u8>) -> (usize, Read) {
        let mut total = 0;
        let stop = self.read_with(|chunks| {
            while total < max {
                match read_chunk(chunks, max - total, into) {
                    Ok(len) => total += len,
                    Err(stop) => return stop,
                }
            }
            Read::Bytes(total)
        });
        (total, stop)
    }

    fn read_with(&mut self, read: impl FnOnce(&mut Chunks<'_>) -> Read) -> Read {
        let outcome = self.connections.update(self.key.link, |link| {
            let mut stream = link.quic().recv_stream(self.key.id);
            let mut chunks = stream.read(true).ok()?;
            let outcome = read(&mut chunks);
            // `update` has already queued the link for sending.
            let _ = chunks.finalize();
            Some(outcome)
        });
        outcome.flatten().unwrap_or(Read::Reset(Reset::Dropped))
    }

    /// Sets the bytes to send before the next write: the stream's type and name, or the status of a
    /// response.
    pub(crate) fn set_header(&mut self, header: Vec<u8>) {
        if let Some(link) = self.connections.by_key(self.key.link) {
            link.stream_headers().insert(self.key.id, header);
        }
    }

    /// Returns `true` if the header has been written. The stream must not be finished before that.
    pub(crate) fn is_header_sent(&mut self) -> bool {
        self.connections
            .by_key(self.key.link)
            .is_some_and(|link| !link.stream_headers().contains_key(&self.key.id))
    }

    /// Writes as much as flow control allows. Fails if the peer has stopped reading, or the link is
    /// gone.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<usize, Reset> {
        self.write_with(|mut stream| stream.write(bytes))
    }

    /// Writes as much of `message[part]` as flow control allows.
    ///
    /// Only writes that start in the first half of the message avoid a copy. Otherwise a peer that
    /// acknowledges all but the last byte would pin the whole message in memory, while only that
    /// byte counts towards the window.
    pub(crate) fn write_part(
        &mut self,
        message: &Bytes,
        part: Range<usize>,
    ) -> Result<usize, Reset> {
        let mut offset = part.start;
        loop {
            let written = if offset > message.len() / 2 {
                self.write(&message[offset..part.end])?
            } else {
                let mut chunks = [message.slice(offset..part.end)];
                self.write_with(|mut stream| {
                    stream.write_chunks(&mut chunks).map(|written| written.bytes)
                })?
            };
            offset += written;

            // Retry after a partial write, because quinn reports a stream as writable only after a
            // write that was blocked.
            if written == 0 || offset == part.end {
                return Ok(offset - part.start);
            }
        }
    }

    /// Runs `write` once the stream's header has been written.
    fn write_with(
        &mut self,
        write: impl FnOnce(SendStream<'_>) -> Result<usize, WriteError>,
    ) -> Result<usize, Reset> {
        let id = self.key.id;
        let written = self.connections.update(self.key.link, |link| {
            if !write_header(link, id)? {
                return Ok(0);
            }

            // Quinn checks for a full send window first, which would hide a cancellation.
            if let Ok(Some(code)) = link.quic().send_stream(id).stopped() {
                return Err(WriteError::Stopped(code));
            }
            write(link.quic().send_stream(id))
        });

        match written {
            Some(Ok(written)) => Ok(written),
            Some(Err(WriteError::Blocked)) => Ok(0),
            Some(Err(WriteError::Stopped(code))) => Err(Reset::from_code(code)),
            Some(Err(WriteError::ClosedStream)) | None => Err(Reset::Dropped),
        }
    }

    /// Returns the reason if the peer has stopped reading.
    pub(crate) fn stopped(&mut self) -> Option<Reset> {
        self.connections.by_key(self.key.link)?;
        let stopped = self
            .connections
            .with(self.key.link.slot, |link| link.quic().send_stream(self.key.id).stopped());
        stopped?.ok().flatten().map(Reset::from_code)
    }

    /// Finishes the sending half after the bytes written so far. Does nothing if that half has
    /// already ended.
    pub(crate) fn finish(&mut self) {
        self.connections
            .update(self.key.link, |link| link.quic().send_stream(self.key.id).finish());
    }

    /// Resets the sending half. Does nothing if that half has already ended.
    pub(crate) fn reset(&mut self, reason: Reset) {
        self.connections.update(self.key.link, |link| {
            link.stream_headers().remove(&self.key.id);
            link.quic().send_stream(self.key.id).reset(reason.code())
        });
    }

    /// Stops the receiving half. Does nothing if that half has already ended.
    pub(crate) fn stop(&mut self, reason: Reset) {
        self.connections
            .update(self.key.link, |link| link.quic().recv_stream(self.key.id).stop(reason.code()));
    }

    /// Resets the sending half and stops the receiving half.
    pub(crate) fn abandon(&mut self, reason: Reset) {
        self.reset(reason);
        self.stop(reason);
    }
}

/// The stream credit, windows and keep-alive of a link. Operations do nothing if the link is gone.
pub(crate) struct FlowControl<'a> {
    connections: &'a mut Connections,
    link: LinkKey,
}

impl<'a> FlowControl<'a> {
    pub(super) fn new(connections: &'a mut Connections, link: LinkKey) -> Self {
        Self { connections, link }
    }

    /// Records that a stream from the peer was accepted, which may raise the peer's stream credit.
    pub(crate) fn on_stream_accepted(&mut self) {
        self.connections.update(self.link, Link::on_stream_accepted);
    }

    /// Sets the maximum number of unread bytes from the peer, across all streams.
    pub(crate) fn set_receive_window(&mut self, window: u64) {
        self.connections.update(self.link, |link| link.set_receive_window(window));
    }

    /// Scales the send window to the number of streams on which the peer has granted more than the
    /// initial window.
    pub(crate) fn scale_send_window(&mut self, streams: u64) {
        if self.connections.by_key(self.link).is_some() {
            let window = SEND_WINDOW + (streams * STREAM_WINDOW_MAX).min(SEND_WINDOW_EXTRA);
            self.connections.with(self.link.slot, |link| link.set_send_window(window));
        }
    }
}

/// Writes what remains of a stream's header. Returns `true` once nothing remains.
fn write_header(link: &mut Link, id: StreamId) -> Result<bool, WriteError> {
    while let Some(header) = link.stream_headers().get(&id).cloned() {
        let written = link.quic().send_stream(id).write(&header)?;
        if written == 0 {
            return Ok(false);
        }

        if written == header.len() {
            link.stream_headers().remove(&id);
        } else {
            link.stream_headers().insert(id, header[written..].to_vec());
        }
    }
    Ok(true)
}

/// Appends the next chunk to `into`. The data is copied, because a slice from quinn would keep a
/// whole buffer alive. If there is no chunk, the error gives the reason.
fn read_chunk(chunks: &mut Chunks<'_>, max: usize, into: &mut Vec<u8>) -> Result<usize, Read> {
    match chunks.next(max) {
        Ok(Some(chunk)) => {
            into.extend_from_slice(&chunk.bytes);
            Ok(chunk.bytes.len())
        }
        Ok(None) => Err(Read::Finished),
        Err(ReadError::Blocked) => Err(Read::Blocked),
        Err(ReadError::Reset(code)) => Err(Read::Reset(Reset::from_code(code))),
    }
}
