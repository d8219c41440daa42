//! Borrowed handles to bidirectional streams and to the flow control of their links.

use super::{
    connections::Connections,
    event::{LinkKey, StreamKey},
    link::Link,
    read::{Read, Reset},
};
use crate::types::flow::Flow;
use bytes::Bytes;
use quinn_proto::WriteError;
use std::ops::Range;
use std::time::Duration;

pub(crate) struct Stream<'a> {
    connections: &'a mut Connections,
    key: StreamKey,
}

impl<'a> Stream<'a> {
    pub(super) fn new(connections: &'a mut Connections, key: StreamKey) -> Self {
        Self { connections, key }
    }

    /// Appends up to `max` bytes. The end of the stream is reported only once all data has been read.
    pub(crate) fn read(&mut self, max: usize, into: &mut Vec<u8>) -> Read {
        let read = self.connections.read(self.key.link, |link| link.read(self.key.id, max, into));
        read.unwrap_or(Read::Reset(Reset::Dropped))
    }

    /// Appends all available data, up to `max` bytes. Returns the number of bytes read and the
    /// reason why reading stopped. The end of the stream is reported only once.
    pub(crate) fn read_all(&mut self, max: usize, into: &mut Vec<u8>) -> (usize, Read) {
        let before = into.len();
        let read =
            self.connections.read(self.key.link, |link| link.read_all(self.key.id, max, into));
        (into.len() - before, read.unwrap_or(Read::Reset(Reset::Dropped)))
    }

    /// Sends `bytes` as part of `flow`. Fails if the peer has stopped reading, or the link is gone.
    ///
    /// What does not fit into the send window is queued, and a `Writable` event follows once it has
    /// been written. The caller must bound what it queues.
    pub(crate) fn send(&mut self, flow: &Flow, bytes: Bytes) -> Result<(), Reset> {
        let all = 0..bytes.len();
        self.send_part(flow, bytes, all)
    }

    /// Like [`Stream::send`], for `message[part]`.
    pub(crate) fn send_part(
        &mut self,
        flow: &Flow,
        message: Bytes,
        part: Range<usize>,
    ) -> Result<(), Reset> {
        let id = self.key.id;
        let sent = self.connections.update(self.key.link, |link| {
            let (queue, conn) = link.send_queue();
            match conn.send_stream(id).stopped() {
                Ok(None) => queue.write(conn, (id, flow), message, part),
                Ok(Some(code)) => Err(WriteError::Stopped(code)),
                Err(_) => Err(WriteError::ClosedStream),
            }
        });

        match sent {
            Some(Ok(())) => Ok(()),
            Some(Err(WriteError::Stopped(code))) => Err(Reset::from_code(code)),
            Some(Err(_)) | None => Err(Reset::Dropped),
        }
    }

    /// Returns `true` if none of the data that has been sent is still queued.
    pub(crate) fn is_flushed(&mut self) -> bool {
        let link = self.connections.by_key(self.key.link);
        link.is_none_or(|link| !link.send_queue().0.contains(self.key.id))
    }

    /// Returns `true` if the peer has yet to acknowledge the end of the sending half.
    pub(crate) fn is_sending(&mut self) -> bool {
        // Quinn forgets a sending half once it is finished and acknowledged.
        let link = self.connections.by_key(self.key.link);
        link.is_some_and(|link| link.quic().send_stream(self.key.id).stopped() == Ok(None))
    }

    /// Writes as much as flow control allows, ahead of the queue, like a peer with another
    /// implementation.
    #[cfg(test)]
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<usize, Reset> {
        let id = self.key.id;
        match self
            .connections
            .update(self.key.link, |link| link.quic().send_stream(id).write(bytes))
        {
            Some(Ok(written)) => Ok(written),
            Some(Err(WriteError::Blocked)) => Ok(0),
            Some(Err(_)) | None => Err(Reset::Dropped),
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

    /// Finishes the sending half after the bytes sent so far. Does nothing if that half has
    /// already ended.
    pub(crate) fn finish(&mut self) {
        self.connections.update(self.key.link, |link| {
            let (queue, conn) = link.send_queue();
            queue.finish(conn, self.key.id);
        });
    }

    /// Resets the sending half. Does nothing if that half has already ended.
    pub(crate) fn reset(&mut self, reason: Reset) {
        self.connections.update(self.key.link, |link| {
            let (queue, conn) = link.send_queue();
            queue.discard(self.key.id);
            conn.send_stream(self.key.id).reset(reason.code())
        });
        on_window_freed(self.connections, self.key.link);
    }

    /// Stops the receiving half. Does nothing if that half has already ended.
    pub(crate) fn stop(&mut self, reason: Reset) {
        self.connections.update(self.key.link, |link| link.stop(self.key.id, reason.code()));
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

    /// Records that `bytes` of requests or responses have been read, which may grow the receive
    /// window.
    pub(crate) fn on_bodies_read(&mut self, bytes: usize) {
        self.connections.on_bodies_read(self.link, bytes);
    }

    /// Returns the shortest round trip that the link has seen.
    pub(crate) fn min_round_trip(&mut self) -> Option<Duration> {
        self.connections.by_key(self.link).map(|link| link.min_round_trip())
    }

    /// Returns the link's smoothed round trip, which includes the time spent in queues.
    pub(crate) fn round_trip(&mut self) -> Option<Duration> {
        self.connections.by_key(self.link).map(|link| link.round_trip())
    }
}

/// Lets queued writes use space in the send window that was freed without a packet from the peer.
fn on_window_freed(connections: &mut Connections, key: LinkKey) {
    if connections.by_key(key).is_some_and(|link| !link.send_queue().0.is_empty()) {
        connections.mark_busy(key.slot);
    }
}
