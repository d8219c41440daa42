//! Streams from the local member to itself. They need no link, but produce the same events.

use super::framing::{Received, Sent};
use crate::{
    app::{
        api::{StreamError, StreamId},
        event::{NodeEvent, StreamEvent},
    },
    limits::{CALL_OVERHEAD, STREAM_INITIAL_WINDOW, STREAM_MESSAGE_MAX},
    types::topic::Topic,
};
use bytes::Bytes;
use ifrit_core::MemberId;
use std::collections::{BTreeMap, VecDeque};

/// Marks the id of a local stream. The ids of its two ends differ in the lowest bit.
const LOCAL: u64 = 1 << 63;
/// Bytes added to the size of each buffered message, so that empty messages fill the window too.
const MESSAGE_OVERHEAD: usize = 64;

type Events = VecDeque<NodeEvent>;

#[derive(Debug)]
pub(crate) struct LocalStreams {
    /// Maximum number of streams.
    capacity: usize,
    next: u64,
    /// Both directions of every stream, keyed by the id of the sending end.
    pipes: BTreeMap<StreamId, Pipe>,
}

/// One direction of a stream. It is removed once both of its ends are closed.
#[derive(Debug, Default)]
struct Pipe {
    messages: VecDeque<Bytes>,
    bytes: usize,
    /// How the sender has ended this direction.
    end: Option<Result<(), StreamError>>,
    /// The error for the sender, once the receiver has closed its end.
    stopped: Option<StreamError>,
}

impl Pipe {
    fn is_full(&self) -> bool {
        self.bytes > STREAM_INITIAL_WINDOW as usize
    }
}

fn other_end(id: StreamId) -> StreamId {
    StreamId(id.0 ^ 1)
}

impl LocalStreams {
    pub(crate) fn new(outgoing_bytes: usize) -> Self {
        Self { capacity: outgoing_bytes / CALL_OVERHEAD, next: 0, pipes: BTreeMap::new() }
    }

    pub(super) fn owns(id: StreamId) -> bool {
        id.0 & LOCAL != 0
    }

    pub(crate) fn open(&mut self, me: MemberId, topic: Topic, events: &mut Events) -> StreamId {
        let id = StreamId(LOCAL | self.next);
        self.next += 2;

        let has_capacity = self.pipes.len() / 2 < self.capacity;
        let result = if has_capacity { Ok(()) } else { Err(StreamError::Busy) };
        events.push_back(NodeEvent::Stream(StreamEvent::Connected { id, result }));

        if has_capacity {
            let accepted = other_end(id);
            self.pipes.insert(id, Pipe::default());
            self.pipes.insert(accepted, Pipe::default());
            let incoming = StreamEvent::Incoming { id: accepted, from: me, topic };
            events.push_back(NodeEvent::Stream(incoming));
        }
        id
    }

    /// Returns the direction on which `id` sends, if it is still open at both ends.
    fn sending(&mut self, id: StreamId) -> Result<&mut Pipe, StreamError> {
        let pipe =
            self.pipes.get(&id).filter(|pipe| pipe.end.is_none()).ok_or(StreamError::Closed)?;
        if let Some(error) = pipe.stopped {
            self.pipes.remove(&id);
            return Err(error);
        }
        self.pipes.get_mut(&id).ok_or(StreamError::Closed)
    }

    pub(super) fn send(
        &mut self,
        id: StreamId,
        message: Bytes,
        events: &mut Events,
    ) -> Result<Sent, StreamError> {
        if message.len() > STREAM_MESSAGE_MAX {
            return Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX });
        }
        let pipe = self.sending(id)?;
        if pipe.is_full() {
            return Err(StreamError::Busy);
        }

        if pipe.messages.is_empty() {
            events.push_back(NodeEvent::Stream(StreamEvent::Readable { id: other_end(id) }));
        }
        pipe.bytes += MESSAGE_OVERHEAD + message.len();
        pipe.messages.push_back(message);
        self.flush(id)
    }

    pub(super) fn flush(&mut self, id: StreamId) -> Result<Sent, StreamError> {
        Ok(if self.sending(id)?.is_full() { Sent::Pending } else { Sent::Complete })
    }

    pub(super) fn recv(
        &mut self,
        id: StreamId,
        events: &mut Events,
    ) -> Result<Received, StreamError> {
        let sender = other_end(id);
        let pipe = self
            .pipes
            .get_mut(&sender)
            .filter(|pipe| pipe.stopped.is_none())
            .ok_or(StreamError::Closed)?;

        let was_full = pipe.is_full();
        let Some(message) = pipe.messages.pop_front() else {
            let Some(end) = pipe.end else { return Ok(Received::Blocked) };
            self.pipes.remove(&sender);
            return end.map(|()| Received::Finished);
        };

        pipe.bytes -= MESSAGE_OVERHEAD + message.len();
        if was_full && !pipe.is_full() {
            events.push_back(NodeEvent::Stream(StreamEvent::Writable { id: sender }));
        }
        Ok(Received::Message(message))
    }

    pub(super) fn finish(&mut self, id: StreamId, events: &mut Events) -> Result<(), StreamError> {
        self.sending(id)?.end = Some(Ok(()));
        events.push_back(NodeEvent::Stream(StreamEvent::Readable { id: other_end(id) }));
        events.push_back(NodeEvent::Stream(StreamEvent::Delivered { id, result: Ok(()) }));
        Ok(())
    }

    pub(super) fn reset(&mut self, id: StreamId, code: u32, events: &mut Events) {
        if let Ok(pipe) = self.sending(id) {
            *pipe = Pipe {
                end: Some(Err(StreamError::Reset { code: code.into() })),
                ..Pipe::default()
            };
            events.push_back(NodeEvent::Stream(StreamEvent::Readable { id: other_end(id) }));
        }
    }

    pub(super) fn stop(&mut self, id: StreamId, code: u32, events: &mut Events) {
        let sender = other_end(id);
        match self.pipes.get_mut(&sender) {
            Some(pipe) if pipe.end.is_some() => {
                self.pipes.remove(&sender);
            }
            Some(pipe) if pipe.stopped.is_none() => {
                if pipe.is_full() {
                    events.push_back(NodeEvent::Stream(StreamEvent::Writable { id: sender }));
                }
                *pipe = Pipe {
                    stopped: Some(StreamError::Reset { code: code.into() }),
                    ..Pipe::default()
                };
            }
            Some(_) | None => {}
        }
    }

    /// Ends all streams when the node shuts down.
    pub(crate) fn end_all(&mut self, events: &mut Events) {
        let ended = |id| NodeEvent::Stream(StreamEvent::Ended { id, reason: StreamError::Stopped });

        let pipes = std::mem::take(&mut self.pipes);
        for &id in pipes.keys() {
            // If the other end's own pipe is gone, this loop does not visit that end.
            if !pipes.contains_key(&other_end(id)) {
                events.push_back(ended(other_end(id)));
            }
            events.push_back(ended(id));
        }
    }
}
