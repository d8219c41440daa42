//! Message streams of a [`Node`].

use super::{
    Node,
    app::{StreamError, StreamId, StreamRead},
};
use bytes::Bytes;
use ifrit_core::{id::MemberId, time::Now};
use std::time::Duration;

impl Node {
    /// Opens a message stream to `to`. Exactly one [`StreamOpen`](crate::NodeEvent::StreamOpen) follows, at
    /// the latest after `timeout`. Dials the member if there is no link to it. If the member refuses the
    /// stream, the first read or write fails.
    ///
    /// The two directions end separately: the sending half with [`Node::finish_stream`] or
    /// [`Node::reset_stream`], the receiving half with the peer's end or [`Node::stop_stream`]. When both
    /// have ended the stream is forgotten. An open stream keeps its link alive, and ends with it.
    pub fn open_stream(&mut self, now: Now, to: MemberId, timeout: Duration) -> StreamId {
        let now = self.advance(now);
        let id = self.app.open_stream(now, to, timeout, &mut self.links, &self.member.view());
        if self.stopped {
            self.app.end_all(now, &mut self.links);
        }
        id
    }

    /// Appends received bytes of a stream to `into`: at most `max`, and at most what is left of
    /// [`TURN_WORK`](crate::limits::TURN_WORK) in this turn.
    ///
    /// # Errors
    /// The peer has reset the stream, or it has ended.
    pub fn read_stream(
        &mut self,
        now: Now,
        id: StreamId,
        max: usize,
        into: &mut Vec<u8>,
    ) -> Result<StreamRead, StreamError> {
        let now = self.advance(now);
        if self.budget == 0 {
            self.app.owe(id);
            return Ok(StreamRead::Blocked);
        }
        let result = self.app.read_stream(now, id, max.min(self.budget), into, &mut self.links);
        if let Ok(StreamRead::Bytes(read)) = result {
            self.budget -= read;
        }
        result
    }

    /// Writes `message` to a stream, from its byte `from` on, and returns how many bytes were taken. If not
    /// all were, [`StreamWritable`](crate::NodeEvent::StreamWritable) follows when there is room again.
    ///
    /// # Errors
    /// The peer reads no more, or the sending half has ended.
    pub fn write_stream(
        &mut self,
        now: Now,
        id: StreamId,
        message: &Bytes,
        from: usize,
    ) -> Result<usize, StreamError> {
        let now = self.advance(now);
        self.app.write_stream(now, id, message, from, &mut self.links)
    }

    /// Ends the sending half of a stream. [`StreamDelivered`](crate::NodeEvent::StreamDelivered) follows when
    /// the peer has all bytes.
    ///
    /// # Errors
    /// The peer reads no more, or the sending half has ended.
    pub fn finish_stream(&mut self, now: Now, id: StreamId) -> Result<(), StreamError> {
        let now = self.advance(now);
        self.app.finish_stream(now, id, &mut self.links)
    }

    /// Gives up the sending half of a stream and tells the peer the code. What the peer has not read is lost.
    pub fn reset_stream(&mut self, now: Now, id: StreamId, code: u32) {
        let now = self.advance(now);
        self.app.reset_stream(now, id, code, &mut self.links);
    }

    /// Gives up the receiving half of a stream and tells the peer the code.
    pub fn stop_stream(&mut self, now: Now, id: StreamId, code: u32) {
        let now = self.advance(now);
        self.app.stop_stream(now, id, code, &mut self.links);
    }
}
