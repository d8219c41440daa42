//! Message streams, inside the loop: splits the bytes of a stream into messages, and keeps the callers that
//! wait.
//!
//! A message is its length (u32, big-endian) and its bytes. It is read only while the program asks for it,
//! and only once there is room for all of it. Otherwise a few peers that never finish a message could fill
//! the memory.

#[cfg(test)]
mod tests;

use super::{
    codes::{CODE_BUSY, CODE_NO_HANDLER, CODE_TOO_LARGE},
    handler::StreamHandler,
    inbox::{Batch, Side, StreamCall, StreamHalf, StreamHalves, StreamReply, TaskResult},
    runtime::Runtime,
    tasks::Tasks,
};
use crate::{
    limits::{
        STREAM_BYTES_PER_PEER, STREAM_BYTES_TOTAL, STREAM_MESSAGE_MAX, STREAMS_FROM_PEER, STREAMS_TOTAL,
        fair_share,
    },
    proto::{
        Node, NodeEvent,
        app::{StreamError, StreamId, StreamRead},
    },
};
use async_channel::Sender;
use bytes::Bytes;
use futures_channel::oneshot;
use ifrit_core::{id::MemberId, time::Now};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// Size of a message's length field.
const PREFIX: usize = 4;
/// Messages are handed over in batches of up to this many bytes, because each hand-over costs two task
/// switches.
const BATCH_BYTES: usize = 64 * 1024;

/// A message being sent.
struct OutgoingMessage {
    prefix: Bytes,
    message: Bytes,
    /// Bytes sent, including the length field.
    written: usize,
    done: StreamReply<()>,
}

impl OutgoingMessage {
    /// With `as_is`, the length field is left out.
    fn new(message: Bytes, as_is: bool, done: StreamReply<()>) -> Self {
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
        let prefix = Bytes::copy_from_slice(&length.to_be_bytes());
        Self { prefix, message, written: if as_is { PREFIX } else { 0 }, done }
    }

    /// What is being written, and how much of that is written.
    fn part(&self) -> (&Bytes, usize) {
        match self.written.checked_sub(PREFIX) {
            Some(written) => (&self.message, written),
            None => (&self.prefix, self.written),
        }
    }
}

/// A message being received.
#[derive(Default)]
struct IncomingMessage {
    prefix: Vec<u8>,
    message: Vec<u8>,
    /// Memory reserved for it; `None` before its length is known.
    room: Option<usize>,
}

/// The result of reading on.
enum ReadStep {
    Message(Bytes),
    Blocked,
    /// Nothing is reserved yet for a message of this length.
    NoRoom(usize),
    End(Result<(), StreamError>),
}

impl IncomingMessage {
    /// The length of the current message, once it is known.
    fn length(&self) -> Option<usize> {
        self.prefix.first_chunk().map(|length| u32::from_be_bytes(*length) as usize)
    }

    fn step(&mut self, now: Now, id: StreamId, node: &mut Node) -> ReadStep {
        loop {
            let missing = match self.room {
                Some(length) if self.message.len() == length => {
                    self.prefix.clear();
                    self.room = None;
                    return ReadStep::Message(std::mem::take(&mut self.message).into());
                }
                Some(length) => length - self.message.len(),
                None => match self.length() {
                    Some(length) => return ReadStep::NoRoom(length),
                    None => PREFIX - self.prefix.len(),
                },
            };
            let into = if self.room.is_some() { &mut self.message } else { &mut self.prefix };
            match node.read_stream(now, id, missing, into) {
                Ok(StreamRead::Bytes(_)) => {}
                Ok(StreamRead::Blocked) => return ReadStep::Blocked,
                Ok(StreamRead::Finished) if self.prefix.is_empty() => return ReadStep::End(Ok(())),
                Ok(StreamRead::Finished) => return ReadStep::End(Err(StreamError::Cut)),
                Err(error) => return ReadStep::End(Err(error)),
            }
        }
    }
}

/// One stream.
struct MuxStream {
    peer: MemberId,
    outgoing: Option<OutgoingMessage>,
    finishing: Option<StreamReply<()>>,
    asked: Option<oneshot::Sender<Batch>>,
    incoming: IncomingMessage,
    /// Whether it waits for memory.
    waits_for_room: bool,
    /// Whether its partial message was dropped to free memory. The program does not know yet.
    evicted: bool,
    /// Why it ended. The program gets this with its next call.
    over: Option<StreamError>,
    /// Halves that the program has dropped.
    released: usize,
}

/// Memory for messages being received.
#[derive(Default)]
struct ReceiveBudget {
    of: BTreeMap<MemberId, usize>,
    total: usize,
    /// Streams that wait for memory, per peer.
    waiting: BTreeMap<MemberId, VecDeque<StreamId>>,
}

impl ReceiveBudget {
    fn has(&self, peer: &MemberId, bytes: usize) -> bool {
        self.of.get(peer).copied().unwrap_or(0) + bytes <= STREAM_BYTES_PER_PEER
    }

    fn take(&mut self, peer: MemberId, bytes: usize) {
        *self.of.entry(peer).or_default() += bytes;
        self.total += bytes;
    }

    /// Returns memory.
    fn give(&mut self, peer: &MemberId, bytes: usize) {
        if let Some(of) = self.of.get_mut(peer) {
            *of -= bytes;
            self.total -= bytes;
            if *of == 0 {
                self.of.remove(peer);
            }
        }
    }

    /// The stream that has waited longest.
    fn first_waiting(&self, peer: &MemberId) -> Option<StreamId> {
        self.waiting.get(peer)?.front().copied()
    }

    /// Removes the stream that has waited longest.
    fn pop_waiting(&mut self, peer: &MemberId) {
        let Some(waiting) = self.waiting.get_mut(peer) else { return };
        waiting.pop_front();
        if waiting.is_empty() {
            self.waiting.remove(peer);
        }
    }

    /// The peer that uses most.
    fn largest(&self) -> Option<MemberId> {
        self.of.iter().max_by_key(|(_, bytes)| **bytes).map(|(peer, _)| *peer)
    }
}

/// All message streams of one member.
pub(crate) struct StreamMux {
    handler: Option<StreamHandler>,
    /// Streams opened by others that are being handled: per member and in total.
    running: BTreeMap<MemberId, usize>,
    total: usize,
    opening: BTreeMap<StreamId, (MemberId, StreamReply<StreamHalves>)>,
    all: BTreeMap<StreamId, MuxStream>,
    room: ReceiveBudget,
    /// Peers for which memory was freed.
    again: BTreeSet<MemberId>,
    results: Sender<TaskResult>,
}

impl StreamMux {
    /// Programs use their streams through `results`.
    pub(crate) fn new(handler: Option<StreamHandler>, results: Sender<TaskResult>) -> Self {
        Self {
            handler,
            running: BTreeMap::new(),
            total: 0,
            opening: BTreeMap::new(),
            all: BTreeMap::new(),
            room: ReceiveBudget::default(),
            again: BTreeSet::new(),
            results,
        }
    }

    /// Opens a stream for a program.
    pub(crate) fn open(
        &mut self,
        now: Now,
        node: &mut Node,
        to: MemberId,
        timeout: Duration,
        reply: StreamReply<StreamHalves>,
    ) {
        let id = node.open_stream(now, to, timeout);
        self.opening.insert(id, (to, reply));
    }

    /// Does what a program asks.
    pub(crate) fn on_call(&mut self, now: Now, node: &mut Node, id: StreamId, call: StreamCall) {
        match call {
            StreamCall::Send { message, as_is, done } => {
                self.send(now, node, id, OutgoingMessage::new(message, as_is, done));
            }
            StreamCall::Finish(done) => self.finish(now, node, id, done),
            StreamCall::Receive(reply) => self.receive(now, node, id, reply),
            StreamCall::Release(side, code) => self.release(now, node, id, side, code),
        }
    }

    fn send(&mut self, now: Now, node: &mut Node, id: StreamId, outgoing: OutgoingMessage) {
        match self.all.get_mut(&id) {
            Some(MuxStream { over: None, outgoing: place, .. }) => {
                *place = Some(outgoing);
                self.write(now, node, id);
            }
            other => refuse(other, outgoing.done),
        }
    }

    /// Ends the sending direction.
    fn finish(&mut self, now: Now, node: &mut Node, id: StreamId, done: StreamReply<()>) {
        let finished = node.finish_stream(now, id);
        match (self.all.get_mut(&id), finished) {
            (Some(stream), Ok(())) => stream.finishing = Some(done),
            (stream, result) => {
                let over = stream.and_then(|stream| stream.over);
                let _ = done.send(over.map_or(result, Err));
            }
        }
    }

    /// Hands over the next messages, at once or when they arrive.
    fn receive(&mut self, now: Now, node: &mut Node, id: StreamId, reply: oneshot::Sender<Batch>) {
        match self.all.get_mut(&id) {
            Some(MuxStream { over: None, evicted: true, .. }) => {
                drop(reply.send(Batch { end: Some(Err(StreamError::Busy)), ..Batch::default() }));
            }
            Some(MuxStream { over: None, asked, .. }) => {
                *asked = Some(reply);
                self.read(now, node, id);
                self.read_again(now, node);
            }
            other => {
                let why = other.and_then(|stream| stream.over).unwrap_or(StreamError::Lost);
                drop(reply.send(Batch { end: Some(Err(why)), ..Batch::default() }));
            }
        }
    }

    /// Half a stream was dropped by its program.
    fn release(&mut self, now: Now, node: &mut Node, id: StreamId, side: Side, code: Option<u32>) {
        match (side, code) {
            (Side::Sending, Some(code)) => node.reset_stream(now, id, code),
            (Side::Receiving, Some(code)) => node.stop_stream(now, id, code),
            (_, None) => {}
        }
        let Some(stream) = self.all.get_mut(&id) else { return };
        match side {
            // A message that the loop has accepted is sent, unless the stream was reset.
            Side::Sending if code.is_some() => stream.outgoing = None,
            Side::Sending => {}
            Side::Receiving => {
                stream.asked = None;
                self.drop_incoming(id);
            }
        }
        self.count_released(id);
        self.read_again(now, node);
    }

    fn count_released(&mut self, id: StreamId) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        stream.released += 1;
        if stream.released == 2 {
            self.all.remove(&id);
        }
    }

    /// Handles the node's events about streams.
    pub(crate) fn on_event<R: Runtime>(
        &mut self,
        now: Now,
        node: &mut Node,
        tasks: &Tasks<R>,
        event: NodeEvent,
    ) {
        match event {
            NodeEvent::StreamOpen { id, result } => self.on_opened(id, result),
            NodeEvent::StreamOpened { id, from } => self.accept(now, node, tasks, id, from),
            NodeEvent::StreamReadable { id } => {
                self.read(now, node, id);
                self.read_again(now, node);
            }
            NodeEvent::StreamWritable { id } => self.write(now, node, id),
            NodeEvent::StreamDelivered { id, result } => {
                let finishing = self.all.get_mut(&id).and_then(|stream| stream.finishing.take());
                if let Some(done) = finishing {
                    let _ = done.send(result);
                }
            }
            NodeEvent::StreamEnded { id, why } => {
                self.ended(id, why);
                self.read_again(now, node);
            }
            _ => {}
        }
    }

    fn add(&mut self, id: StreamId, peer: MemberId) -> StreamHalves {
        let stream = MuxStream {
            peer,
            outgoing: None,
            finishing: None,
            asked: None,
            incoming: IncomingMessage::default(),
            waits_for_room: false,
            evicted: false,
            over: None,
            released: 0,
        };
        self.all.insert(id, stream);
        StreamHalf::pair(id, peer, &self.results)
    }

    fn on_opened(&mut self, id: StreamId, result: Result<(), StreamError>) {
        let Some((peer, reply)) = self.opening.remove(&id) else { return };
        // If the program is gone, dropping the halves releases the stream.
        drop(reply.send(result.map(|()| self.add(id, peer))));
    }

    fn accept<R: Runtime>(
        &mut self,
        now: Now,
        node: &mut Node,
        tasks: &Tasks<R>,
        id: StreamId,
        from: MemberId,
    ) {
        let of_member = self.running.get(&from).copied().unwrap_or(0);
        let left = STREAMS_TOTAL - self.total;
        let refusal = match &self.handler {
            None => Some(CODE_NO_HANDLER),
            Some(_) if of_member >= fair_share(STREAMS_FROM_PEER, left, 2) => Some(CODE_BUSY),
            Some(_) => None,
        };
        if let Some(code) = refusal {
            node.reset_stream(now, id, code);
            return node.stop_stream(now, id, code);
        }
        let stream = self.add(id, from);
        if let Some(handler) = self.handler.clone() {
            self.running.insert(from, of_member + 1);
            self.total += 1;
            handler.spawn(tasks, stream);
        }
    }

    /// A handler has returned.
    pub(crate) fn handler_returned(&mut self, from: &MemberId) {
        self.total -= 1;
        if let Some(of_member) = self.running.get_mut(from) {
            *of_member -= 1;
            if *of_member == 0 {
                self.running.remove(from);
            }
        }
    }

    fn ended(&mut self, id: StreamId, why: StreamError) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        stream.over = Some(why);
        let outgoing = stream.outgoing.take().map(|outgoing| outgoing.done);
        for done in outgoing.into_iter().chain(stream.finishing.take()) {
            let _ = done.send(Err(why));
        }
        if let Some(asked) = stream.asked.take() {
            drop(asked.send(Batch { end: Some(Err(why)), ..Batch::default() }));
        }
        self.drop_incoming(id);
    }

    fn write(&mut self, now: Now, node: &mut Node, id: StreamId) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(outgoing) = &mut stream.outgoing else { return };
        let result = loop {
            let (part, from) = outgoing.part();
            match node.write_stream(now, id, part, from) {
                Ok(written) => {
                    let whole = from + written == part.len();
                    outgoing.written += written;
                    if !whole {
                        return;
                    }
                    if outgoing.written == PREFIX + outgoing.message.len() {
                        break Ok(());
                    }
                }
                Err(error) => break Err(error),
            }
        };
        if let Some(outgoing) = stream.outgoing.take() {
            let _ = outgoing.done.send(result);
        }
    }

    /// Reads messages while the program asks for them, and hands them over.
    fn read(&mut self, now: Now, node: &mut Node, id: StreamId) {
        let mut batch = Batch::default();
        let mut bytes = 0;
        while let Some(stream) = self.all.get_mut(&id).filter(|stream| stream.asked.is_some())
            && bytes < BATCH_BYTES
            && batch.end.is_none()
        {
            match stream.incoming.step(now, id, node) {
                ReadStep::Message(message) => {
                    bytes += PREFIX + message.len();
                    let peer = stream.peer;
                    self.give_room(peer, message.len());
                    batch.messages.push_back(message);
                }
                ReadStep::Blocked => break,
                ReadStep::NoRoom(length) if length > STREAM_MESSAGE_MAX => {
                    node.stop_stream(now, id, CODE_TOO_LARGE);
                    batch.end = Some(Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX }));
                }
                ReadStep::NoRoom(length) => {
                    if !self.make_room(now, node, id, length) {
                        break;
                    }
                }
                ReadStep::End(end) => {
                    batch.end = Some(end);
                    self.drop_incoming(id);
                }
            }
        }
        if (bytes > 0 || batch.end.is_some())
            && let Some(asked) = self.all.get_mut(&id).and_then(|stream| stream.asked.take())
        {
            drop(asked.send(batch));
        }
    }

    /// Reserves memory for a message. If its peer has used up its share, the stream waits.
    fn make_room(&mut self, now: Now, node: &mut Node, id: StreamId, length: usize) -> bool {
        let Some(stream) = self.all.get_mut(&id) else { return false };
        let peer = stream.peer;
        if !self.room.has(&peer, length) {
            if !std::mem::replace(&mut stream.waits_for_room, true) {
                self.room.waiting.entry(peer).or_default().push_back(id);
            }
            return false;
        }
        while self.room.total + length > STREAM_BYTES_TOTAL {
            // The peer that uses most gives way. Otherwise a few that never finish a message lock out all
            // others.
            let Some(most) = self.room.largest() else { break };
            self.evict_largest(now, node, most);
        }
        self.room.take(peer, length);
        if let Some(stream) = self.all.get_mut(&id) {
            stream.incoming.room = Some(length);
            stream.incoming.message.reserve_exact(length);
        }
        true
    }

    fn evict_largest(&mut self, now: Now, node: &mut Node, peer: MemberId) {
        let of_peer = self.all.iter().filter(|(_, stream)| stream.peer == peer);
        let Some(id) = of_peer.max_by_key(|(_, stream)| stream.incoming.room).map(|(id, _)| *id) else {
            return;
        };
        node.stop_stream(now, id, CODE_BUSY);
        self.drop_incoming(id);
        let Some(stream) = self.all.get_mut(&id) else { return };
        stream.evicted = true;
        if let Some(asked) = stream.asked.take() {
            drop(asked.send(Batch { end: Some(Err(StreamError::Busy)), ..Batch::default() }));
        }
    }

    /// Drops a partial message.
    fn drop_incoming(&mut self, id: StreamId) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        if let Some(bytes) = std::mem::take(&mut stream.incoming).room {
            let peer = stream.peer;
            self.give_room(peer, bytes);
        }
    }

    fn give_room(&mut self, peer: MemberId, bytes: usize) {
        self.room.give(&peer, bytes);
        self.again.insert(peer);
    }

    /// Continues with the waiting streams for which there is memory now. A stream whose program is not
    /// reading leaves its place to the next one.
    fn read_again(&mut self, now: Now, node: &mut Node) {
        while let Some(peer) = self.again.pop_first() {
            while let Some(id) = self.room.first_waiting(&peer) {
                let stream = self.all.get_mut(&id);
                let wants = stream
                    .as_ref()
                    .filter(|stream| stream.asked.is_some())
                    .and_then(|stream| stream.incoming.length());
                if wants.is_some_and(|length| !self.room.has(&peer, length)) {
                    break;
                }
                stream.into_iter().for_each(|stream| stream.waits_for_room = false);
                self.room.pop_waiting(&peer);
                self.read(now, node, id);
            }
        }
    }
}

/// Reports why the stream ended. It is unknown if it ended before.
fn refuse(stream: Option<&mut MuxStream>, done: StreamReply<()>) {
    let why = stream.and_then(|stream| stream.over).unwrap_or(StreamError::Lost);
    let _ = done.send(Err(why));
}
