//! State of the application's message streams. Each stream is bidirectional, and its two halves
//! close independently.
//!
//! A stream is open once its recipient has accepted it. Until then, it costs the recipient only its
//! header:
//!
//! ```text
//!  opener     waits for a link ─► header ─────────────────────► Connected ─► messages
//!  recipient                        └─► queued ─► Incoming, continue ─┘
//! ```
//!
//! The application reads at its own pace. Unread bytes use up the stream's credit, and block only
//! that stream.

#[cfg(test)]
mod tests;

use super::{
    admission::{Admission, Waiting},
    credit::{Credit, Window},
};
use crate::{
    app::{
        api::{StreamError, StreamId},
        dials::{Class, LinkUse, Waiter},
        event::{NodeEvent, StreamEvent},
        io::{Io, Owner},
        stream_type::{self, Header, REPLY_CONTINUE},
    },
    limits::{
        fair::{Budget, Usage, has_share},
        *,
    },
    transport::{Read, Reset, StreamKey},
    types::{flow::Flow, topic::Topic},
};
use bytes::{Buf, BufMut, Bytes};
use ifrit_core::{LinkError, MemberId, Mono};
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet, VecDeque},
    io::Cursor,
    time::Duration,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamRead {
    /// The given number of bytes was appended to the buffer.
    Bytes(usize),
    /// No data is available. Try again after [`StreamEvent::Readable`].
    Blocked,
    /// The peer has finished the stream, and all bytes have been read.
    Finished,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HalfState {
    Open,
    /// All bytes have been written, or the end of the stream has been received but not yet
    /// reported.
    Finishing,
    /// The peer has ended this half, which the next write or read reports.
    Stopped(Reset),
    Closed,
}

#[derive(Debug)]
struct AppStream {
    peer: MemberId,
    flow: Flow,
    /// The side that opened the stream: [`LinkUse::LocalStream`] or [`LinkUse::RemoteStream`].
    initiator: LinkUse,
    /// The roles with which the peer has opened an incoming stream.
    roles: BTreeSet<String>,
    /// The QUIC stream, once the recipient has accepted it.
    key: Option<StreamKey>,
    /// The QUIC stream of an outgoing stream that waits to be accepted.
    offered: Option<StreamKey>,
    sending: HalfState,
    receiving: HalfState,
    /// Whether the last write was incomplete, so that the application is waiting for `Writable`.
    blocked: bool,
    /// Whether `Readable` has been reported and the application has not drained the stream since.
    is_readable_reported: bool,
    /// Deadline for opening the stream.
    deadline: Option<Mono>,
    window: Window,
    /// The unread bytes of a finished stream that has outlived its link.
    remainder: Option<Cursor<Vec<u8>>>,
}

impl AppStream {
    fn new(peer: MemberId, flow: Flow, initiator: LinkUse) -> Self {
        Self {
            peer,
            flow,
            initiator,
            roles: BTreeSet::new(),
            key: None,
            offered: None,
            sending: HalfState::Open,
            receiving: HalfState::Open,
            blocked: false,
            is_readable_reported: false,
            deadline: None,
            window: Window::default(),
            remainder: None,
        }
    }

    fn release_link(&self, credit: &mut Credit, io: &mut Io<'_>) {
        let Some(key) = self.key else { return };
        io.streams.remove(key);
        credit.release(key, &self.window, io);
        io.uses.end(key.link, self.initiator, io.transport);
    }

    fn is_closed(&self) -> bool {
        self.sending == HalfState::Closed && self.receiving == HalfState::Closed
    }
}

#[derive(Debug)]
pub(crate) struct MessageStreams {
    next: u64,
    streams: BTreeMap<StreamId, AppStream>,
    deadlines: BTreeSet<(Mono, StreamId)>,
    /// The number of streams that were opened locally, including those that wait.
    outgoing: Budget<MemberId, Flow>,
    incoming: Admission,
    /// Streams that could not be read because the turn's budget was exhausted.
    deferred: BTreeSet<StreamId>,
    /// The sizes of the remainders.
    remainders: Usage<MemberId>,
    pub(crate) credit: Credit,
}

impl MessageStreams {
    pub(crate) fn new(outgoing_bytes: usize) -> Self {
        Self {
            next: 0,
            streams: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            outgoing: Budget::new(outgoing_bytes / CALL_OVERHEAD),
            incoming: Admission::default(),
            deferred: BTreeSet::new(),
            remainders: Usage::default(),
            credit: Credit::default(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    pub(crate) fn peer(&self, id: StreamId, io: &Io<'_>) -> Result<MemberId, StreamError> {
        Ok(self.streams.get(&id).ok_or_else(|| close_reason(id, io))?.peer)
    }

    /// Returns an error unless the sending half is open.
    pub(crate) fn check_sending(&self, id: StreamId, io: &Io<'_>) -> Result<(), StreamError> {
        let stream = self.streams.get(&id).ok_or_else(|| close_reason(id, io))?;
        match stream.sending {
            HalfState::Open | HalfState::Stopped(_) => Ok(()),
            HalfState::Finishing | HalfState::Closed => Err(StreamError::Closed),
        }
    }

    /// Closes the sending half and returns the reason, if the peer has stopped reading.
    fn report_stop(&mut self, id: StreamId, io: &mut Io<'_>) -> Result<(), StreamError> {
        let Some(&AppStream { sending: HalfState::Stopped(cause), .. }) = self.streams.get(&id)
        else {
            return Ok(());
        };
        self.on_stopped(id, io);
        Err(cause.into())
    }

    fn next_id(&mut self) -> StreamId {
        let id = StreamId(self.next);
        self.next += 1;
        id
    }

    fn remove(&mut self, id: StreamId, io: &mut Io<'_>) -> Option<AppStream> {
        let stream = self.streams.remove(&id)?;
        self.deferred.remove(&id);
        if let Some(at) = stream.deadline {
            self.deadlines.remove(&(at, id));
        }

        if let Some(remainder) = &stream.remainder {
            self.remainders.remove(&stream.peer, remainder.get_ref().len());
        }

        if stream.initiator == LinkUse::RemoteStream {
            self.incoming.on_closed(id);
            return Some(stream);
        }

        self.outgoing.release(&stream.peer, &stream.flow, 1);
        let class = Class::Streams(stream.flow.clone());
        match stream.key.or(stream.offered) {
            Some(_) => io.dials.on_closed(stream.peer, &class),
            None => io.dials.remove_waiter(&stream.peer, &class, Waiter::Stream(id)),
        }

        if let Some(key) = stream.offered {
            abandon(key, LinkUse::LocalStream, io);
        }
        Some(stream)
    }

    /// Opens a stream to a member. Exactly one `Connected` event follows.
    pub(crate) fn open(
        &mut self,
        to: MemberId,
        topic: Topic,
        timeout: Duration,
        is_closed: bool,
        io: &mut Io<'_>,
    ) -> StreamId {
        let flow = Flow { stream_type: stream_type::MESSAGES, topic };
        let error = if is_closed {
            Some(StreamError::Stopped)
        } else if !self.outgoing.admits(&to, &flow) {
            Some(StreamError::Busy)
        } else if io.is_unknown(&to) {
            Some(StreamError::UnknownMember)
        } else if io.view.is_gone(&to) || !io.view.admits(&to) {
            Some(StreamError::Unreachable(LinkError::NotLive))
        } else {
            None
        };
        if let Some(error) = error {
            let id = self.next_id();
            let failed = StreamEvent::Connected { id, result: Err(error) };
            io.events.push_back(NodeEvent::Stream(failed));
            return id;
        }

        let id = self.next_id();
        let deadline = io.now.mono + timeout.min(REQUEST_TIMEOUT_MAX);
        let stream = AppStream::new(to, flow.clone(), LinkUse::LocalStream);
        self.streams.insert(id, AppStream { deadline: Some(deadline), ..stream });
        self.deadlines.insert((deadline, id));
        self.outgoing.take(&to, &flow, 1);

        io.dials.wait_for_stream(to, Class::Streams(flow), Waiter::Stream(id));
        id
    }

    /// Sends the header of an outgoing stream once a link is available. Returns `false` if there is
    /// no stream credit.
    pub(crate) fn offer(&mut self, id: StreamId, to: MemberId, io: &mut Io<'_>) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        let header = Header::of(stream.flow.clone());
        let Some(key) = io.open_stream(to, &header, Owner::MessageStreams(id)) else {
            return false;
        };

        stream.offered = Some(key);
        io.dials.on_opened(to, &Class::Streams(header.flow), Waiter::Stream(id));
        io.uses.begin(key.link, LinkUse::LocalStream, io.transport);
        true
    }

    /// Reads the recipient's decision on an outgoing stream.
    fn read_decision(&mut self, id: StreamId, key: StreamKey, io: &mut Io<'_>) {
        let mut byte = Vec::new();
        let receiving = match io.transport.stream(key).read(1, &mut byte) {
            Read::Blocked => return,
            Read::Bytes(_) if byte == [REPLY_CONTINUE] => HalfState::Open,
            // Only an accepted stream gets an application's code. The reset has therefore overtaken
            // the byte that accepts the stream.
            Read::Reset(cause @ Reset::Code(_)) => HalfState::Stopped(cause),
            Read::Reset(cause) => return self.fail(id, cause.into(), io),
            Read::Bytes(_) | Read::Finished => return self.fail(id, StreamError::Lost, io),
        };

        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.key = stream.offered.take();
        stream.receiving = receiving;
        if let Some(at) = stream.deadline.take() {
            self.deadlines.remove(&(at, id));
        }

        tracing::trace!(?id, to = %stream.peer, "opened stream");
        io.counters.streams_out += 1;
        io.events.push_back(NodeEvent::Stream(StreamEvent::Connected { id, result: Ok(()) }));

        // Messages, or a stop, may have arrived with the decision.
        self.on_readable(id, key, io);
        self.on_writable(id, io);
    }

    /// Removes an outgoing stream that failed to open, and reports the error.
    pub(crate) fn fail(&mut self, id: StreamId, error: StreamError, io: &mut Io<'_>) {
        if self.remove(id, io).is_some() {
            let failed = StreamEvent::Connected { id, result: Err(error) };
            io.events.push_back(NodeEvent::Stream(failed));
        }
    }

    /// Queues an incoming stream for [`MessageStreams::accept_waiting`]. Returns `None` to refuse
    /// it.
    pub(crate) fn enqueue(
        &mut self,
        key: StreamKey,
        peer: MemberId,
        flow: Flow,
        io: &mut Io<'_>,
    ) -> Option<Owner> {
        let id = self.next_id();
        if !io.view.admits(&peer) || !self.incoming.enqueue(id, Waiting { peer, flow, key }) {
            return None;
        }

        io.uses.begin(key.link, LinkUse::Request, io.transport);
        Some(Owner::MessageStreams(id))
    }

    /// Accepts the incoming streams whose peer and topic have a share of the limit.
    pub(crate) fn accept_waiting(&mut self, io: &mut Io<'_>) {
        while let Some((id, Waiting { peer, flow, key })) = self.incoming.accept_next() {
            let decision = Bytes::from_static(&[REPLY_CONTINUE]);
            if io.transport.stream(key).send(&flow, decision).is_err() {
                self.incoming.on_closed(id);
                abandon(key, LinkUse::Request, io);
                continue;
            }

            io.uses.begin(key.link, LinkUse::RemoteStream, io.transport);
            io.uses.end(key.link, LinkUse::Request, io.transport);

            let topic = flow.topic.clone();
            let stream = AppStream::new(peer, flow, LinkUse::RemoteStream);
            let roles = io.view.roles(&peer);
            self.streams.insert(id, AppStream { key: Some(key), roles, ..stream });

            tracing::trace!(?id, from = %peer, "accepted stream");
            io.counters.streams_in += 1;
            io.events.push_back(NodeEvent::Stream(StreamEvent::Incoming { id, from: peer, topic }));
        }
    }

    /// Returns the incoming streams that `peer` has opened with a role that it no longer has.
    pub(crate) fn with_lost_role(&self, peer: &MemberId, io: &Io<'_>) -> Vec<StreamId> {
        let roles = LazyCell::new(|| io.view.roles(peer));
        let has_lost_role = |id: &StreamId| {
            self.streams.get(id).is_some_and(|it| it.roles.iter().any(|role| !roles.contains(role)))
        };

        let streams = io.transport.links_to(peer).flat_map(|link| io.streams.of_link(link));
        let ids = streams.filter_map(|(_, owner)| match owner {
            Owner::MessageStreams(id) => Some(id),
            _ => None,
        });
        ids.filter(has_lost_role).collect()
    }

    /// Refuses the incoming streams that wait to be accepted.
    pub(crate) fn refuse_waiting(&mut self, io: &mut Io<'_>) {
        while let Some(Waiting { key, .. }) = self.incoming.dequeue_first() {
            io.streams.remove(key);
            io.transport.stream(key).abandon(Reset::Refused);
            io.uses.end(key.link, LinkUse::Request, io.transport);
        }
    }

    /// Drops an incoming stream, if it waits to be accepted.
    fn drop_waiting(&mut self, id: StreamId, io: &mut Io<'_>) {
        if let Some(Waiting { key, .. }) = self.incoming.dequeue(id) {
            abandon(key, LinkUse::Request, io);
        }
    }

    /// See [`Stream::hold`](super::Stream::hold).
    pub(super) fn set_held(&mut self, id: StreamId, is_held: bool) -> bool {
        self.incoming.set_held(id, is_held)
    }

    /// Appends up to `max` received bytes, and charges them to the turn's `budget`.
    pub(crate) fn read(
        &mut self,
        id: StreamId,
        budget: &mut usize,
        max: usize,
        into: &mut Vec<u8>,
        io: &mut Io<'_>,
    ) -> Result<StreamRead, StreamError> {
        let stream = self.streams.get_mut(&id).ok_or_else(|| close_reason(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.receiving == HalfState::Closed {
            return Err(close_reason(id, io));
        }
        if *budget == 0 {
            self.deferred.insert(id);
            return Ok(StreamRead::Blocked);
        }

        if let Some(remainder) = stream.remainder.as_mut().filter(|rest| rest.has_remaining()) {
            let read = remainder.remaining().min(max).min(*budget);
            into.put(remainder.take(read));
            *budget -= read;
            return Ok(StreamRead::Bytes(read));
        }

        let (read, outcome) = match stream.receiving {
            // The end of the stream arrived with the previous read.
            HalfState::Finishing => (0, Read::Finished),
            HalfState::Stopped(cause) => (0, Read::Reset(cause)),
            _ => io.transport.stream(key).read_all(max.min(*budget), into),
        };
        *budget -= read;
        io.counters.stream_bytes_in += read as u64;

        if read > 0 {
            if outcome == Read::Finished {
                stream.receiving = HalfState::Finishing;
            } else {
                self.credit.grant(stream.peer, key, &mut stream.window, read, io);
            }
            return Ok(StreamRead::Bytes(read));
        }

        match outcome {
            Read::Finished => {
                stream.receiving = HalfState::Closed;
                self.remove_if_closed(id, io);
                Ok(StreamRead::Finished)
            }
            Read::Reset(cause) => {
                stream.receiving = HalfState::Closed;
                self.remove_if_closed(id, io);
                Err(cause.into())
            }
            Read::Blocked | Read::Bytes(_) => {
                stream.is_readable_reported = false;
                Ok(StreamRead::Blocked)
            }
        }
    }

    /// Returns `true` if any stream is waiting for the next turn, to be read or accepted.
    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty() || self.incoming.has_changed()
    }

    /// Reports streams that ran out of budget in the previous turn as readable.
    pub(crate) fn resume_deferred(&mut self, events: &mut VecDeque<NodeEvent>) {
        for id in std::mem::take(&mut self.deferred) {
            events.push_back(NodeEvent::Stream(StreamEvent::Readable { id }));
        }
    }

    /// Returns `true` if a stream may write. Otherwise, `Writable` follows. Only one part of a
    /// message is queued in the transport, whatever credit the peer grants.
    pub(crate) fn poll_ready(&mut self, id: StreamId, io: &mut Io<'_>) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return true };
        let Some(key) = stream.key else { return true };

        // After a stop, the write reports the error.
        let mut quic = io.transport.stream(key);
        stream.blocked = !quic.is_flushed() && quic.stopped().is_none();
        !stream.blocked
    }

    /// Sends as much of `message` as the stream's credit allows, starting at offset `from`.
    pub(crate) fn write(
        &mut self,
        id: StreamId,
        message: &Bytes,
        from: usize,
        io: &mut Io<'_>,
    ) -> Result<usize, StreamError> {
        self.report_stop(id, io)?;

        let stream = self.streams.get_mut(&id).ok_or_else(|| close_reason(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.sending != HalfState::Open {
            return Err(StreamError::Closed);
        }

        let left = message.len().saturating_sub(from);
        let begin = message.len() - left;
        let written = stream.window.send_capacity(left);
        let part = begin..begin + written;
        match io.transport.stream(key).send_part(&stream.flow, message.clone(), part) {
            Ok(()) => {
                stream.window.on_written(written);
                io.counters.stream_bytes_out += written as u64;
                stream.blocked = written < left;
                Ok(written)
            }
            Err(cause) => {
                self.on_stopped(id, io);
                Err(cause.into())
            }
        }
    }

    /// Closes the sending half after the peer has stopped reading.
    fn on_stopped(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.sending = HalfState::Closed;
        if let Some(key) = stream.key {
            io.transport.stream(key).reset(Reset::Dropped);
        }
        self.remove_if_closed(id, io);
    }

    /// Finishes the sending half. A `Delivered` event reports whether the peer has received all
    /// data.
    pub(crate) fn finish(&mut self, id: StreamId, io: &mut Io<'_>) -> Result<(), StreamError> {
        self.report_stop(id, io)?;

        let stream = self.streams.get_mut(&id).ok_or_else(|| close_reason(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.sending != HalfState::Open {
            return Err(StreamError::Closed);
        }
        if let Some(cause) = io.transport.stream(key).stopped() {
            self.on_stopped(id, io);
            return Err(cause.into());
        }

        stream.sending = HalfState::Finishing;
        io.transport.stream(key).finish();
        Ok(())
    }

    pub(crate) fn reset(&mut self, id: StreamId, code: u32, io: &mut Io<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(key) = stream.key else {
            self.fail(id, StreamError::Closed, io);
            return;
        };

        if stream.sending != HalfState::Closed {
            stream.sending = HalfState::Closed;
            io.transport.stream(key).reset(Reset::Code(code));
            self.remove_if_closed(id, io);
        }
    }

    pub(crate) fn stop(&mut self, id: StreamId, code: u32, io: &mut Io<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(key) = stream.key else {
            self.fail(id, StreamError::Closed, io);
            return;
        };

        if stream.receiving != HalfState::Closed {
            stream.receiving = HalfState::Closed;
            io.transport.stream(key).stop(Reset::Code(code));
            self.remove_if_closed(id, io);
        }
    }

    pub(crate) fn on_readable(&mut self, id: StreamId, key: StreamKey, io: &mut Io<'_>) {
        if self.incoming.is_waiting(id) {
            // The opener has given up, or has not waited for the decision.
            if io.transport.stream(key).read(1, &mut Vec::new()) != Read::Blocked {
                self.drop_waiting(id, io);
            }
            return;
        }

        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.offered.is_some() {
            self.read_decision(id, key, io);
        } else if stream.receiving != HalfState::Closed && !stream.is_readable_reported {
            stream.is_readable_reported = true;
            io.events.push_back(NodeEvent::Stream(StreamEvent::Readable { id }));
        }
    }

    /// Handles a stream becoming writable or being stopped by the peer.
    pub(crate) fn on_writable(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(key) = stream.key else { return };

        if let Some(cause) = io.transport.stream(key).stopped() {
            self.end_sending(id, key, cause, io);
        } else if stream.sending != HalfState::Closed && std::mem::take(&mut stream.blocked) {
            io.events.push_back(NodeEvent::Stream(StreamEvent::Writable { id }));
        }
    }

    /// Ends a sending half that the peer no longer reads.
    fn end_sending(&mut self, id: StreamId, key: StreamKey, cause: Reset, io: &mut Io<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match stream.sending {
            HalfState::Open => {
                // The stream uses credit that requests need until it is reset, and the application
                // may never write again.
                io.transport.stream(key).reset(Reset::Dropped);
                stream.sending = HalfState::Stopped(cause);

                if std::mem::take(&mut stream.blocked) {
                    io.events.push_back(NodeEvent::Stream(StreamEvent::Writable { id }));
                }
            }
            HalfState::Finishing => {
                let failed = StreamEvent::Delivered { id, result: Err(cause.into()) };
                io.events.push_back(NodeEvent::Stream(failed));
                self.on_stopped(id, io);
            }
            HalfState::Stopped(_) | HalfState::Closed => {}
        }
    }

    /// Handles the peer's acknowledgement of all written data.
    pub(crate) fn on_delivered(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.sending == HalfState::Finishing {
            stream.sending = HalfState::Closed;
            io.events.push_back(NodeEvent::Stream(StreamEvent::Delivered { id, result: Ok(()) }));
            self.remove_if_closed(id, io);
        }
    }

    /// Reads the peer's grants and reports the streams that have become writable.
    pub(crate) fn read_grants(&mut self, key: StreamKey, budget: usize, io: &mut Io<'_>) -> usize {
        let (read, grants) = self.credit.read(key, budget, io);
        for (id, limit) in grants {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let is_extended = stream.window.extend(limit);
            if is_extended && stream.blocked {
                stream.blocked = false;
                io.events.push_back(NodeEvent::Stream(StreamEvent::Writable { id }));
            }
        }
        read
    }

    fn remove_if_closed(&mut self, id: StreamId, io: &mut Io<'_>) {
        if !self.streams.get(&id).is_some_and(AppStream::is_closed) {
            return;
        }

        let Some(stream) = self.remove(id, io) else { return };
        if stream.remainder.is_none() {
            stream.release_link(&mut self.credit, io);
        }
    }

    /// Keeps a stream readable without its link, if the peer has finished it. Returns `true` if so.
    ///
    /// The peer's `finish` succeeds once the transport has the data, so it may leave before the
    /// application reads.
    pub(crate) fn keep_if_finished(&mut self, id: StreamId, io: &mut Io<'_>) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        let Some(key) = stream.key else { return false };

        let held = self.remainders.of(&stream.peer);
        if !has_share(held, self.remainders.total(), STREAM_REMAINDERS_TOTAL)
            || io.view.is_revoked(&stream.peer)
        {
            return false;
        }

        let mut remainder = Vec::new();
        let is_finished = match stream.receiving {
            HalfState::Open => {
                io.transport.stream(key).read_all(usize::MAX, &mut remainder).1 == Read::Finished
            }
            HalfState::Finishing => true,
            HalfState::Stopped(_) | HalfState::Closed => false,
        };
        if !is_finished {
            return false;
        }

        io.counters.stream_bytes_in += remainder.len() as u64;
        self.remainders.add(&stream.peer, remainder.len());
        stream.remainder = Some(Cursor::new(remainder));
        stream.receiving = HalfState::Finishing;
        stream.release_link(&mut self.credit, io);

        self.end_sending(id, key, Reset::Dropped, io);
        self.on_readable(id, key, io);
        true
    }

    /// Handles the loss of a stream's link. The QUIC stream has already been removed from the
    /// stream table.
    pub(crate) fn on_lost(&mut self, id: StreamId, cause: StreamError, io: &mut Io<'_>) {
        self.drop_waiting(id, io);

        let event = match self.remove(id, io) {
            Some(AppStream { key: Some(_), .. }) => StreamEvent::Ended { id, reason: cause },
            Some(_) => StreamEvent::Connected { id, result: Err(cause) },
            None => return,
        };
        io.events.push_back(NodeEvent::Stream(event));
    }

    /// Resets a stream whose peer is down, although its link is still open.
    pub(crate) fn abort(&mut self, id: StreamId, reason: Reset, io: &mut Io<'_>) {
        if let Some(stream @ &AppStream { key: Some(key), .. }) = self.streams.get(&id) {
            io.transport.stream(key).abandon(reason);
            stream.release_link(&mut self.credit, io);
        }
        self.on_lost(id, StreamError::Lost, io);
    }

    /// Returns the number of incoming streams that wait, whose sending half is open, or whose data
    /// has not been acknowledged.
    pub(crate) fn unfinished_incoming(&self) -> usize {
        let is_unfinished = |stream: &&AppStream| {
            stream.initiator == LinkUse::RemoteStream
                && matches!(stream.sending, HalfState::Open | HalfState::Finishing)
        };
        self.incoming.waiting() + self.streams.values().filter(is_unfinished).count()
    }

    /// Returns the number of finished outgoing streams whose data has not been acknowledged.
    pub(crate) fn unfinished_outgoing(&self) -> usize {
        let is_unfinished = |stream: &&AppStream| {
            stream.initiator != LinkUse::RemoteStream
                && matches!(stream.sending, HalfState::Finishing)
        };
        self.streams.values().filter(is_unfinished).count()
    }

    /// Fails all streams that could not be opened before their deadline.
    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.fail(id, StreamError::Timeout, io);
        }
    }

    /// Ends all streams when the node shuts down.
    pub(crate) fn end_all(&mut self, io: &mut Io<'_>) {
        self.refuse_waiting(io);
        while let Some((&id, stream)) = self.streams.first_key_value() {
            if let Some(key) = stream.key {
                io.streams.remove(key);
            }
            self.on_lost(id, StreamError::Stopped, io);
        }
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> [usize; 2] {
        let counts = [self.outgoing.used(), self.incoming.accepted()];
        assert_eq!(counts[0] + counts[1], self.streams.len());
        counts
    }

    #[cfg(test)]
    pub(crate) fn window(&mut self, id: StreamId) -> Option<&mut Window> {
        self.streams.get_mut(&id).map(|stream| &mut stream.window)
    }
}

/// Ends the QUIC stream of a stream that has not been accepted.
fn abandon(key: StreamKey, purpose: LinkUse, io: &mut Io<'_>) {
    io.streams.remove(key);
    io.transport.stream(key).abandon(Reset::Dropped);
    io.uses.end(key.link, purpose, io.transport);
}

/// Returns the error for a stream that no longer exists. The cause may be in an event that the
/// application has not polled yet.
fn close_reason(id: StreamId, io: &Io<'_>) -> StreamError {
    let reason = |event: &NodeEvent| match event {
        NodeEvent::Stream(StreamEvent::Ended { id: ended, reason: cause }) if *ended == id => {
            Some(*cause)
        }
        NodeEvent::Stream(StreamEvent::Evicted { id: evicted }) if *evicted == id => {
            Some(StreamError::Busy)
        }
        _ => None,
    };
    io.events.iter().find_map(reason).unwrap_or(StreamError::Closed)
}

impl From<Reset> for StreamError {
    fn from(cause: Reset) -> Self {
        match cause {
            Reset::Refused | Reset::Busy => Self::Refused,
            Reset::Dropped => Self::Lost,
            Reset::Code(code) => Self::Reset { code: code.into() },
        }
    }
}
