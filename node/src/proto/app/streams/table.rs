//! Message streams of the application: bytes in both directions, each of which ends separately.
//!
//! The application reads when it wants to. Unread bytes stay in the QUIC window of their stream, and block
//! only that one.

#[cfg(test)]
mod tests;

use super::credit::{Credit, Window};
use crate::{
    limits::*,
    proto::{
        app::{
            api::{StreamError, StreamId},
            dials::{AddressError, LinkUse, Waiter},
            event::{NodeEvent, StreamEvent},
            io::{Io, Owner},
            stream_type,
        },
        transport::{Read, Reset, StreamKey},
    },
};
use bytes::Bytes;
use ifrit_core::{MemberId, Mono};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// The result of reading a message stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StreamRead {
    /// This many bytes were appended.
    Bytes(usize),
    /// Nothing is available now. [`StreamEvent::Readable`] tells
    /// when to try again.
    Blocked,
    /// The peer has finished, and all bytes were read.
    Finished,
}

/// The progress of one half of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Half {
    Open,
    /// All bytes are written, or the end was received but not reported yet.
    Ending,
    Over,
}

/// One message stream.
#[derive(Debug)]
struct AppStream {
    peer: MemberId,
    /// Who opened it: [`LinkUse::Own`] or [`LinkUse::Theirs`].
    opened: LinkUse,
    /// `None` while it waits for a link.
    key: Option<StreamKey>,
    sending: Half,
    receiving: Half,
    /// The application has finished it before the byte of its type was written.
    finish_later: bool,
    /// A write was incomplete. The application waits for `Writable`.
    blocked: bool,
    /// The application has received `Readable`, and has not read everything since.
    told: bool,
    /// When opening it times out.
    deadline: Option<Mono>,
    window: Window,
}

/// All message streams.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    next: u64,
    all: BTreeMap<StreamId, AppStream>,
    deadlines: BTreeSet<(Mono, StreamId)>,
    /// Streams per peer: opened by this member, and by the peer.
    of: BTreeMap<MemberId, [usize; 2]>,
    total: [usize; 2],
    /// Streams that could not be read because the turn's budget was used up.
    deferred: BTreeSet<StreamId>,
    pub(crate) credit: Credit,
}

impl Messages {
    pub(crate) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    pub(crate) fn peer(&self, id: StreamId, io: &Io<'_>) -> Result<MemberId, StreamError> {
        Ok(self.all.get(&id).ok_or_else(|| why_gone(id, io))?.peer)
    }

    /// Returns an error unless the sending half is open.
    pub(crate) fn check_sending(&self, id: StreamId, io: &Io<'_>) -> Result<(), StreamError> {
        let stream = self.all.get(&id).ok_or_else(|| why_gone(id, io))?;
        if stream.sending == Half::Open { Ok(()) } else { Err(StreamError::Closed) }
    }

    fn is_full(&self, peer: &MemberId, opened: LinkUse) -> bool {
        let side = usize::from(opened == LinkUse::Theirs);
        let of = self.of.get(peer).map_or(0, |of| of[side]);
        let left = STREAMS_TOTAL - self.total[side];
        match opened {
            LinkUse::Theirs => of >= fair_share(STREAMS_FROM_PEER, left, 2),
            _ => of >= STREAMS_PER_PEER || left == 0,
        }
    }

    fn add(&mut self, peer: MemberId, opened: LinkUse, key: Option<StreamKey>) -> StreamId {
        let side = usize::from(opened == LinkUse::Theirs);
        self.of.entry(peer).or_default()[side] += 1;
        self.total[side] += 1;
        let id = StreamId(self.next);
        self.next += 1;
        let stream = AppStream {
            peer,
            opened,
            key,
            sending: Half::Open,
            receiving: Half::Open,
            finish_later: false,
            blocked: false,
            told: false,
            deadline: None,
            window: Window::default(),
        };
        self.all.insert(id, stream);
        id
    }

    fn remove(&mut self, id: StreamId) -> Option<AppStream> {
        let stream = self.all.remove(&id)?;
        self.deferred.remove(&id);
        if let Some(at) = stream.deadline {
            self.deadlines.remove(&(at, id));
        }
        let side = usize::from(stream.opened == LinkUse::Theirs);
        self.total[side] -= 1;
        if let Some(of) = self.of.get_mut(&stream.peer) {
            of[side] -= 1;
            if *of == [0; 2] {
                self.of.remove(&stream.peer);
            }
        }
        Some(stream)
    }

    /// Opens a stream to a member. Exactly one `Connected` follows.
    pub(crate) fn open(
        &mut self,
        to: MemberId,
        timeout: Duration,
        is_closed: bool,
        io: &mut Io<'_>,
    ) -> StreamId {
        let admitted = match io.addresses.admit(io.now, to, io.transport, io.view) {
            _ if is_closed => Err(StreamError::Stopped),
            _ if self.is_full(&to, LinkUse::Own) => Err(StreamError::Busy),
            // The link to a dead member may take a minute to time out, and no time limit applies once it is
            // used.
            Ok(_) if !io.view.admits(&to) => Err(StreamError::Unreachable),
            Ok(addrs) => Ok(addrs),
            Err(AddressError::Unknown) => Err(StreamError::UnknownMember),
            Err(AddressError::Unreachable) => Err(StreamError::Unreachable),
        };
        match admitted {
            Ok(addrs) => {
                let id = self.add(to, LinkUse::Own, None);
                let deadline = io.now.mono + timeout.min(REQUEST_TIMEOUT_MAX);
                self.deadlines.insert((deadline, id));
                self.all.entry(id).and_modify(|stream| stream.deadline = Some(deadline));
                io.addresses.wait_for_stream(io.now, to, Waiter::Stream(id), addrs, io.transport);
                id
            }
            Err(error) => {
                let id = StreamId(self.next);
                self.next += 1;
                io.events.push_back(NodeEvent::Stream(StreamEvent::Connected { id, result: Err(error) }));
                id
            }
        }
    }

    /// There is a link for a stream of this member. Returns whether there was credit, too.
    pub(crate) fn connect(&mut self, id: StreamId, to: MemberId, io: &mut Io<'_>) -> bool {
        let owner = Owner::Messages(id);
        let Some(key) = io.open_stream(to, stream_type::MESSAGES, owner) else { return false };
        io.addresses.forget(&to, Waiter::Stream(id));
        io.uses.begin(io.now, key.link, LinkUse::Own, io.transport);
        if let Some(stream) = self.all.get_mut(&id) {
            stream.key = Some(key);
            if let Some(at) = stream.deadline.take() {
                self.deadlines.remove(&(at, id));
            }
        }
        tracing::trace!(?id, %to, "opened stream");
        io.counters.streams_out += 1;
        io.events.push_back(NodeEvent::Stream(StreamEvent::Connected { id, result: Ok(()) }));
        true
    }

    /// A stream of this member could not be opened.
    pub(crate) fn fail(&mut self, id: StreamId, error: StreamError, io: &mut Io<'_>) {
        if let Some(stream) = self.remove(id) {
            io.addresses.forget(&stream.peer, Waiter::Stream(id));
            io.events.push_back(NodeEvent::Stream(StreamEvent::Connected { id, result: Err(error) }));
        }
    }

    /// Accepts a stream of a peer; `None` refuses it.
    pub(crate) fn accept(&mut self, key: StreamKey, from: MemberId, io: &mut Io<'_>) -> Option<Owner> {
        if self.is_full(&from, LinkUse::Theirs) || !io.view.admits(&from) {
            return None;
        }
        let id = self.add(from, LinkUse::Theirs, Some(key));
        io.uses.begin(io.now, key.link, LinkUse::Theirs, io.transport);
        tracing::trace!(?id, %from, "accepted stream");
        io.counters.streams_in += 1;
        io.events.push_back(NodeEvent::Stream(StreamEvent::Incoming { id, from }));
        Some(Owner::Messages(id))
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
        if *budget == 0 && self.all.contains_key(&id) {
            self.deferred.insert(id);
            return Ok(StreamRead::Blocked);
        }
        let stream = self.all.get_mut(&id).ok_or_else(|| why_gone(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.receiving == Half::Over {
            return Err(why_gone(id, io));
        }
        let (read, outcome) = match stream.receiving {
            // The end arrived with the last bytes.
            Half::Ending => (0, Read::Finished),
            _ => io.transport.stream(key).read_all(max.min(*budget), into),
        };
        *budget -= read;
        io.counters.stream_bytes_in += read as u64;
        if read > 0 {
            if outcome == Read::Finished {
                stream.receiving = Half::Ending;
            } else {
                self.credit.grant(stream.peer, key, &mut stream.window, read, io);
            }
            return Ok(StreamRead::Bytes(read));
        }
        match outcome {
            Read::Finished => {
                stream.receiving = Half::Over;
                self.settle(id, io);
                Ok(StreamRead::Finished)
            }
            Read::Reset(why) => {
                stream.receiving = Half::Over;
                self.settle(id, io);
                Err(why.into())
            }
            Read::Blocked | Read::Bytes(_) => {
                stream.told = false;
                Ok(StreamRead::Blocked)
            }
        }
    }

    /// Whether a stream waits for the next turn's budget.
    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// A new turn: streams that found no budget in the last one can be read.
    pub(crate) fn resume_deferred(&mut self, events: &mut VecDeque<NodeEvent>) {
        let deferred = std::mem::take(&mut self.deferred);
        events.extend(deferred.into_iter().map(|id| NodeEvent::Stream(StreamEvent::Readable { id })));
    }

    /// Writes as much of a message, from the byte `from` on, as flow control allows.
    pub(crate) fn write(
        &mut self,
        id: StreamId,
        message: &Bytes,
        from: usize,
        io: &mut Io<'_>,
    ) -> Result<usize, StreamError> {
        let stream = self.all.get_mut(&id).ok_or_else(|| why_gone(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.sending != Half::Open || stream.finish_later {
            return Err(StreamError::Closed);
        }
        let left = message.len().saturating_sub(from);
        let begin = message.len() - left;
        let part = begin..begin + stream.window.room(left);
        match io.transport.stream(key).write_part(message, part) {
            Ok(written) => {
                stream.window.wrote(written);
                io.counters.stream_bytes_out += written as u64;
                stream.blocked = written < left;
                Ok(written)
            }
            Err(why) => {
                self.on_stopped(id, io);
                Err(why.into())
            }
        }
    }

    /// The peer has stopped reading, so the sending half ends.
    fn on_stopped(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        stream.sending = Half::Over;
        if let Some(key) = stream.key {
            io.transport.stream(key).reset(Reset::Dropped);
        }
        self.settle(id, io);
    }

    /// Ends the sending half. `Delivered` tells whether the peer has received everything.
    pub(crate) fn finish(&mut self, id: StreamId, io: &mut Io<'_>) -> Result<(), StreamError> {
        let stream = self.all.get_mut(&id).ok_or_else(|| why_gone(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.sending != Half::Open {
            return Err(StreamError::Closed);
        }
        if let Some(why) = io.transport.stream(key).stopped() {
            self.on_stopped(id, io);
            return Err(why.into());
        }
        // Without the byte of its type, the peer could not handle the stream.
        stream.finish_later = !io.transport.stream(key).is_header_sent();
        if !stream.finish_later {
            stream.sending = Half::Ending;
            io.transport.stream(key).finish();
        }
        Ok(())
    }

    /// Resets the sending half with an error code.
    pub(crate) fn reset(&mut self, id: StreamId, code: u32, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(key) = stream.key else { return self.fail(id, StreamError::Closed, io) };
        if stream.sending != Half::Over {
            stream.sending = Half::Over;
            io.transport.stream(key).reset(Reset::Code(code));
            self.settle(id, io);
        }
    }

    /// Stops the receiving half with an error code.
    pub(crate) fn stop(&mut self, id: StreamId, code: u32, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(key) = stream.key else { return self.fail(id, StreamError::Closed, io) };
        if stream.receiving != Half::Over {
            stream.receiving = Half::Over;
            io.transport.stream(key).stop(Reset::Code(code));
            self.settle(id, io);
        }
    }

    /// Data has arrived.
    pub(crate) fn on_readable(&mut self, id: StreamId, io: &mut Io<'_>) {
        if let Some(stream) = self.all.get_mut(&id)
            && stream.receiving != Half::Over
            && !std::mem::replace(&mut stream.told, true)
        {
            io.events.push_back(NodeEvent::Stream(StreamEvent::Readable { id }));
        }
    }

    /// Flow control allows more, or the peer has stopped reading.
    pub(crate) fn on_writable(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(key) = stream.key else { return };
        if stream.sending == Half::Over {
            return;
        }
        if let Some(why) = io.transport.stream(key).stopped() {
            if stream.sending == Half::Ending || stream.finish_later {
                io.events
                    .push_back(NodeEvent::Stream(StreamEvent::Delivered { id, result: Err(why.into()) }));
                self.on_stopped(id, io);
            } else if std::mem::take(&mut stream.blocked) {
                // The next write returns the reason.
                io.events.push_back(NodeEvent::Stream(StreamEvent::Writable { id }));
            }
            return;
        }
        let _ = io.transport.stream(key).write(&[]);
        if stream.finish_later && io.transport.stream(key).is_header_sent() {
            stream.finish_later = false;
            stream.sending = Half::Ending;
            io.transport.stream(key).finish();
        } else if std::mem::take(&mut stream.blocked) {
            io.events.push_back(NodeEvent::Stream(StreamEvent::Writable { id }));
        }
    }

    /// The peer has received everything that was written.
    pub(crate) fn on_delivered(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        if stream.sending == Half::Ending {
            stream.sending = Half::Over;
            io.events.push_back(NodeEvent::Stream(StreamEvent::Delivered { id, result: Ok(()) }));
            self.settle(id, io);
        }
    }

    /// Reads grants of the peer, and reports the streams that can be written again.
    pub(crate) fn read_grants(&mut self, key: StreamKey, budget: usize, io: &mut Io<'_>) -> usize {
        let (read, grants) = self.credit.read(key, budget, io);
        for (id, limit) in grants {
            let Some(stream) = self.all.get_mut(&id) else { continue };
            if self.credit.extend(key.link, &mut stream.window, limit, io)
                && std::mem::take(&mut stream.blocked)
            {
                io.events.push_back(NodeEvent::Stream(StreamEvent::Writable { id }));
            }
        }
        read
    }

    /// Forgets a stream once both halves have ended.
    fn settle(&mut self, id: StreamId, io: &mut Io<'_>) {
        let over = |stream: &AppStream| (stream.sending, stream.receiving) == (Half::Over, Half::Over);
        if !self.all.get(&id).is_some_and(over) {
            return;
        }
        let Some(stream) = self.remove(id) else { return };
        if let Some(key) = stream.key {
            io.streams.remove(key);
            self.credit.take_back(key, &stream.window, io);
            io.uses.end(io.now, key.link, stream.opened, io.transport);
        }
    }

    /// The stream's link is gone, and the table has removed its QUIC stream.
    pub(crate) fn on_lost(&mut self, id: StreamId, why: StreamError, io: &mut Io<'_>) {
        if self.remove(id).is_some() {
            io.events.push_back(NodeEvent::Stream(StreamEvent::Ended { id, reason: why }));
        }
    }

    /// Ends the streams that could not be opened in time.
    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.fail(id, StreamError::Timeout, io);
        }
    }

    /// Ends all streams, because the node stops.
    pub(crate) fn end_all(&mut self, io: &mut Io<'_>) {
        while let Some((&id, stream)) = self.all.first_key_value() {
            match stream.key {
                Some(key) => {
                    io.streams.remove(key);
                    self.on_lost(id, StreamError::Stopped, io);
                }
                None => self.fail(id, StreamError::Stopped, io),
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> [usize; 2] {
        assert_eq!(self.total[0] + self.total[1], self.all.len());
        assert_eq!(self.of.values().flatten().sum::<usize>(), self.all.len());
        self.total
    }

    #[cfg(test)]
    pub(crate) fn window(&mut self, id: StreamId) -> Option<&mut Window> {
        self.all.get_mut(&id).map(|stream| &mut stream.window)
    }
}

/// Why a stream does not exist. Its end may be among the events that the program has not polled yet.
fn why_gone(id: StreamId, io: &Io<'_>) -> StreamError {
    let end = |event: &NodeEvent| match event {
        NodeEvent::Stream(StreamEvent::Ended { id: ended, reason: why }) if *ended == id => Some(*why),
        NodeEvent::Stream(StreamEvent::Evicted { id: evicted }) if *evicted == id => Some(StreamError::Busy),
        _ => None,
    };
    io.events.iter().find_map(end).unwrap_or(StreamError::Closed)
}

impl From<Reset> for StreamError {
    fn from(why: Reset) -> Self {
        match why {
            Reset::Refused => Self::Refused,
            Reset::Dropped => Self::Lost,
            Reset::Code(code) => Self::Reset { code },
        }
    }
}
