//! Message streams: bidirectional, ordered sequences of messages. Each direction is closed
//! independently.
//!
//! `admission` decides when an incoming stream is accepted. `framing` splits the bytes of a stream
//! into messages, `messages` tracks both halves of each stream, and `credit` gives each stream its
//! own window. The window starts small and grows while the application reads, so an unread stream
//! blocks nothing else and a busy stream can saturate a high-latency link.

mod admission;
mod credit;
mod framing;
mod local;
mod messages;

#[cfg(test)]
pub(super) use self::credit::encode as encode_grant;
pub use self::framing::{Received, Sent};
pub(super) use self::{framing::Framing, local::LocalStreams, messages::MessageStreams};

use super::{
    Session,
    api::{StreamError, StreamId},
};
use crate::types::code::Code;
use bytes::Bytes;

/// A handle to a message stream. Created by [`Node::stream`](crate::Node::stream).
///
/// The sending half ends with [`finish`](Self::finish) or [`reset`](Self::reset). The receiving
/// half ends when the peer finishes, or with [`stop`](Self::stop). The node drops the stream once
/// both halves have ended. An open stream keeps its link alive, and ends if the link is lost or the
/// peer is down. If the peer has already finished the stream by then, its messages can still be
/// read.
#[derive(Debug)]
pub struct Stream<'a> {
    pub(super) session: Session<'a>,
    pub(super) id: StreamId,
    /// Number of bytes that may still be read in this turn.
    pub(super) budget: &'a mut usize,
}

impl Stream<'_> {
    /// Sends a message of up to [`STREAM_MESSAGE_MAX`](crate::limits::STREAM_MESSAGE_MAX) bytes.
    ///
    /// # Errors
    /// Returns [`StreamError::TooLarge`] if the message exceeds the limit, or [`StreamError::Busy`]
    /// while the previous message is [pending](Sent::Pending). In both cases the stream remains
    /// usable. Any other error means that the sending half has ended.
    pub fn send(&mut self, message: Bytes) -> Result<Sent, StreamError> {
        if LocalStreams::owns(self.id) {
            return self.session.parts.local_streams.send(self.id, message, self.session.io.events);
        }

        self.session.parts.framing.enqueue(self.id, message)?;
        self.flush()
    }

    /// Sends bytes without a length prefix, to test how the peer handles malformed messages.
    ///
    /// # Errors
    /// Same as [`Stream::send`].
    #[cfg(any(test, feature = "testing"))]
    pub fn send_raw(&mut self, bytes: Bytes) -> Result<Sent, StreamError> {
        self.session.parts.framing.enqueue_unframed(self.id, bytes)?;
        self.flush()
    }

    /// Continues sending a [pending](Sent::Pending) message.
    ///
    /// # Errors
    /// Fails if the peer has stopped reading or the sending half has ended.
    pub fn flush(&mut self) -> Result<Sent, StreamError> {
        let Session { parts, io } = &mut self.session;
        if LocalStreams::owns(self.id) {
            return parts.local_streams.flush(self.id);
        }
        parts.framing.flush(self.id, &mut parts.messages, io)
    }

    /// Receives the next message. Reads no more than the remaining 256 KiB budget of this turn.
    ///
    /// # Errors
    /// Fails if the peer has reset the stream, finished it in the middle of a message or exceeded
    /// the message size limit, or if the receiving half has ended.
    pub fn recv(&mut self) -> Result<Received, StreamError> {
        let Session { parts, io } = &mut self.session;
        if LocalStreams::owns(self.id) {
            return parts.local_streams.recv(self.id, io.events);
        }
        parts.framing.recv(self.id, self.budget, &mut parts.messages, io)
    }

    /// Ends the sending half. [`StreamEvent::Delivered`](crate::StreamEvent::Delivered) reports
    /// whether the peer has received all messages.
    ///
    /// # Errors
    /// Returns [`StreamError::Busy`] while a message is [pending](Sent::Pending). Also fails if the
    /// peer has stopped reading or the sending half has ended.
    pub fn finish(&mut self) -> Result<(), StreamError> {
        let Session { parts, io } = &mut self.session;
        if LocalStreams::owns(self.id) {
            return parts.local_streams.finish(self.id, io.events);
        }

        if parts.framing.is_sending(self.id) {
            return Err(StreamError::Busy);
        }
        parts.messages.finish(self.id, io)
    }

    /// Aborts the sending half with an error code for the peer. Messages that the peer has not read
    /// are lost.
    pub fn reset(&mut self, code: impl Into<Code>) {
        let code = code.into().into();
        let Session { parts, io } = &mut self.session;
        if LocalStreams::owns(self.id) {
            parts.local_streams.reset(self.id, code, io.events);
            return;
        }

        parts.framing.drop_outgoing(self.id);
        parts.messages.reset(self.id, code, io);
    }

    /// Aborts the receiving half with an error code for the peer.
    pub fn stop(&mut self, code: impl Into<Code>) {
        let code = code.into().into();
        let Session { parts, io } = &mut self.session;
        if LocalStreams::owns(self.id) {
            parts.local_streams.stop(self.id, code, io.events);
            return;
        }

        parts.framing.drop_incoming(self.id);
        parts.messages.stop(self.id, code, io);
    }

    /// Keeps an incoming stream counted towards its peer's share of the limit until
    /// [`release`](Self::release), even after it has ended. This bounds work that may outlive the
    /// stream, such as a handler's task.
    ///
    /// Returns `false` if the stream has already ended, or is not incoming.
    pub fn hold(&mut self) -> bool {
        LocalStreams::owns(self.id) || self.session.parts.messages.set_held(self.id, true)
    }

    /// Undoes [`hold`](Self::hold).
    pub fn release(&mut self) {
        self.session.parts.messages.set_held(self.id, false);
    }
}
