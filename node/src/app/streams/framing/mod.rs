//! Splits the bytes of a stream into messages.
//!
//! A message is its length (u32, big-endian) followed by its bytes. The body is read only after
//! memory for all of it has been reserved. Otherwise a few peers that never complete a message
//! could exhaust the memory.

#[cfg(test)]
mod tests;

use super::messages::{MessageStreams, StreamRead};
use crate::{
    app::{
        api::{StreamError, StreamId},
        event::{NodeEvent, StreamEvent},
        io::Io,
    },
    limits::{SMALL_MAX, STREAM_BYTES_PER_PEER, STREAM_BYTES_TOTAL, STREAM_MESSAGE_MAX},
    types::{code::Code, shares::Shares},
};
use bytes::Bytes;
use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry};

/// Size of a message's length prefix.
const PREFIX: usize = 4;

/// The progress of [`Stream::send`](crate::Stream::send).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Sent {
    /// The transport has accepted the whole message.
    Complete,
    /// The rest of the message is blocked by flow control. Call
    /// [`Stream::flush`](crate::Stream::flush) after [`StreamEvent::Writable`].
    Pending,
}

/// The result of [`Stream::recv`](crate::Stream::recv).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Received {
    /// The next message.
    Message(Bytes),
    /// No complete message is available. Try again after [`StreamEvent::Readable`].
    Blocked,
    /// The peer has finished the stream, and all messages have been received.
    Finished,
}

/// The partially sent and partially received messages of all streams.
#[derive(Debug, Default)]
pub(crate) struct Framing {
    outgoing: BTreeMap<StreamId, Outgoing>,
    incoming: BTreeMap<StreamId, Incoming>,
    /// Bytes reserved for each peer's incoming messages.
    reserved: Shares<MemberId>,
    /// Streams blocked because their peer's memory quota is exhausted, oldest first.
    waiting: BTreeMap<MemberId, VecDeque<StreamId>>,
    /// Peers that have released memory and whose waiting streams should be woken.
    released: BTreeSet<MemberId>,
    /// The stream most recently returned by [`Framing::wake_next`].
    woken: Option<StreamId>,
}

#[derive(Debug)]
struct Outgoing {
    /// The prefix, followed by the body if that is small.
    head: Bytes,
    rest: Bytes,
    /// Number of bytes written, including the head.
    written: usize,
}

#[derive(Debug)]
struct Incoming {
    peer: MemberId,
    /// The bytes of the prefix or body received so far.
    buf: Vec<u8>,
    state: ReadState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadState {
    Prefix,
    /// The prefix is complete, and the stream is waiting for memory for the body.
    Waiting,
    /// The body is being read. Holds the number of bytes reserved for it.
    Body(usize),
}

impl Framing {
    pub(super) fn enqueue(&mut self, id: StreamId, body: Bytes) -> Result<(), StreamError> {
        if body.len() > STREAM_MESSAGE_MAX {
            return Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX });
        }
        let prefix = (body.len() as u32).to_be_bytes();

        // For each packet, quinn searches all unacknowledged writes. A small copy costs less.
        let (head, rest) = if PREFIX + body.len() <= SMALL_MAX {
            ([&prefix[..], &body].concat().into(), Bytes::new())
        } else {
            (Bytes::copy_from_slice(&prefix), body)
        };
        self.insert_outgoing(id, Outgoing { head, rest, written: 0 })
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn enqueue_unframed(
        &mut self,
        id: StreamId,
        body: Bytes,
    ) -> Result<(), StreamError> {
        self.insert_outgoing(id, Outgoing { head: Bytes::new(), rest: body, written: 0 })
    }

    fn insert_outgoing(&mut self, id: StreamId, message: Outgoing) -> Result<(), StreamError> {
        let Entry::Vacant(entry) = self.outgoing.entry(id) else { return Err(StreamError::Busy) };
        entry.insert(message);
        Ok(())
    }

    pub(super) fn is_sending(&self, id: StreamId) -> bool {
        self.outgoing.contains_key(&id)
    }

    /// Writes as much of the pending message as flow control allows.
    pub(super) fn flush(
        &mut self,
        id: StreamId,
        streams: &mut MessageStreams,
        io: &mut Io<'_>,
    ) -> Result<Sent, StreamError> {
        let Some(message) = self.outgoing.get_mut(&id) else {
            // Nothing is pending, or the message was dropped together with its stream.
            return streams.check_sending(id, io).map(|()| Sent::Complete);
        };

        if !streams.poll_ready(id, io) {
            return Ok(Sent::Pending);
        }

        let result = loop {
            let (part, from) = match message.written.checked_sub(message.head.len()) {
                Some(written) => (&message.rest, written),
                None => (&message.head, message.written),
            };
            let written = match streams.write(id, part, from, io) {
                Ok(written) => written,
                Err(error) => break Err(error),
            };

            message.written += written;
            if from + written < part.len() {
                return Ok(Sent::Pending);
            }
            if message.written == message.head.len() + message.rest.len() {
                break Ok(Sent::Complete);
            }
        };

        self.drop_outgoing(id);
        result
    }

    pub(super) fn recv(
        &mut self,
        id: StreamId,
        budget: &mut usize,
        streams: &mut MessageStreams,
        io: &mut Io<'_>,
    ) -> Result<Received, StreamError> {
        let result = self.read_message(id, budget, streams, io);
        if result != Ok(Received::Blocked) {
            self.drop_incoming(id);
        }
        result
    }

    fn read_message(
        &mut self,
        id: StreamId,
        budget: &mut usize,
        streams: &mut MessageStreams,
        io: &mut Io<'_>,
    ) -> Result<Received, StreamError> {
        let peer = streams.peer(id, io)?;
        loop {
            let message = self.incoming.entry(id).or_insert(Incoming {
                peer,
                buf: Vec::new(),
                state: ReadState::Prefix,
            });

            let missing = match (message.state, message.buf.first_chunk()) {
                (ReadState::Body(len), _) if message.buf.len() == len => {
                    return Ok(Received::Message(std::mem::take(&mut message.buf).into()));
                }
                (ReadState::Body(len), _) => len - message.buf.len(),
                (ReadState::Prefix, None) => PREFIX - message.buf.len(),
                // The prefix is complete, but the body has no memory yet.
                (_, prefix) => {
                    let len = prefix.map_or(0, |prefix| u32::from_be_bytes(*prefix) as usize);
                    if len > STREAM_MESSAGE_MAX {
                        streams.stop(id, Code::TooLarge.into(), io);
                        return Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX });
                    }
                    if self.reserve(id, peer, len, streams, io) {
                        continue;
                    }
                    return Ok(Received::Blocked);
                }
            };

            let is_between_messages = message.state == ReadState::Prefix && message.buf.is_empty();
            match streams.read(id, budget, missing, &mut message.buf, io)? {
                StreamRead::Bytes(_) => {}
                StreamRead::Blocked => return Ok(Received::Blocked),
                StreamRead::Finished if is_between_messages => return Ok(Received::Finished),
                StreamRead::Finished => return Err(StreamError::Truncated),
            }
        }
    }

    /// Reserves memory for a body. Returns `false` and queues the stream if its peer's quota is
    /// exhausted.
    fn reserve(
        &mut self,
        id: StreamId,
        peer: MemberId,
        len: usize,
        streams: &mut MessageStreams,
        io: &mut Io<'_>,
    ) -> bool {
        let reserved = self.reserved.of(peer);
        let fits = len <= SMALL_MAX || reserved + len <= STREAM_BYTES_PER_PEER;
        while fits && self.reserved.total() + len > STREAM_BYTES_TOTAL {
            if !self.evict(streams, io) {
                break;
            }
        }

        let Some(message) = self.incoming.get_mut(&id) else { return false };
        let was_waiting = message.state == ReadState::Waiting;
        if fits {
            message.state = ReadState::Body(len);
            message.buf = Vec::with_capacity(len);
            self.reserved.add(peer, len);
            if was_waiting {
                self.dequeue(peer, id);
            }
        } else if !was_waiting {
            message.state = ReadState::Waiting;
            let queue = self.waiting.entry(peer).or_default();
            if self.woken == Some(id) {
                // The stream keeps its place, and later streams wait behind it.
                queue.push_front(id);
                self.released.remove(&peer);
            } else {
                queue.push_back(id);
            }
        }
        fits
    }

    /// Evicts the largest partial message of the peer with the most reserved memory. Otherwise a
    /// few peers that never complete a message could starve all others. Returns `false` if there is
    /// nothing to evict.
    fn evict(&mut self, streams: &mut MessageStreams, io: &mut Io<'_>) -> bool {
        let Some(peer) = self.reserved.largest() else {
            return false;
        };
        let peer_messages = self.incoming.iter().filter(|(_, message)| message.peer == peer);
        let Some((&id, _)) = peer_messages.max_by_key(|(_, message)| message.reserved()) else {
            return false;
        };

        tracing::debug!(?id, %peer, "evicting a partial message");
        self.drop_incoming(id);
        streams.stop(id, Code::Busy.into(), io);
        io.events.push_back(NodeEvent::Stream(StreamEvent::Evicted { id }));
        true
    }

    /// Returns a waiting stream to report as readable after its peer's memory was released.
    ///
    /// Memory is reserved only when the application reads the stream. An unread stream therefore
    /// yields its place to the next one, and a stream that still does not fit stops the wake-ups.
    pub(crate) fn wake_next(&mut self) -> Option<StreamId> {
        self.woken = None;
        while let Some(&peer) = self.released.first() {
            if let Some(&id) = self.waiting.get(&peer).and_then(VecDeque::front) {
                self.dequeue(peer, id);
                self.incoming.get_mut(&id)?.state = ReadState::Prefix;
                self.woken = Some(id);
                return self.woken;
            }
            self.released.pop_first();
        }
        None
    }

    fn dequeue(&mut self, peer: MemberId, id: StreamId) {
        let Entry::Occupied(mut queue) = self.waiting.entry(peer) else { return };
        if let Some(index) = queue.get().iter().position(|other| *other == id) {
            queue.get_mut().remove(index);
        }
        if queue.get().is_empty() {
            queue.remove();
        }
    }

    pub(crate) fn drop_outgoing(&mut self, id: StreamId) {
        self.outgoing.remove(&id);
    }

    /// Drops the state of a stream's current message, and releases its memory.
    pub(crate) fn drop_incoming(&mut self, id: StreamId) {
        let Some(message) = self.incoming.remove(&id) else { return };
        let peer = message.peer;
        if message.state == ReadState::Waiting {
            self.dequeue(peer, id);
        }

        self.reserved.subtract(peer, message.reserved());

        if message.state != ReadState::Prefix && self.waiting.contains_key(&peer) {
            self.released.insert(peer);
        }
    }
}

impl Incoming {
    fn reserved(&self) -> usize {
        match self.state {
            ReadState::Body(len) => len,
            ReadState::Prefix | ReadState::Waiting => 0,
        }
    }
}
