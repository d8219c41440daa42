//! Message streams of the application: bytes in both directions, each of which ends separately.
//!
//! The application reads when it wants to. Unread bytes stay in the QUIC window of their stream, and block
//! only that one.

#[cfg(test)]
mod tests;

use super::{
    addresses::{AddressError, LinkUse, Waiter},
    api::{StreamError, StreamId, StreamRead},
    credit::{Credit, Window},
    directory::Directory,
    stream_type,
    streams::{Io, Owner},
};
use crate::{
    limits::*,
    proto::{
        api::NodeEvent,
        transport::{Read, Reset, StreamKey},
    },
};
use bytes::Bytes;
use ifrit_core::{id::MemberId, time::Mono};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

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
    /// A write was incomplete. The application waits for `StreamWritable`.
    blocked: bool,
    /// The application has received `StreamReadable`, and has not read everything since.
    told: bool,
    /// When opening it times out.
    deadline: Option<Mono>,
    window: Window,
}

/// All message streams.
#[derive(Debug, Default)]
pub(super) struct Messages {
    next: u64,
    all: BTreeMap<StreamId, AppStream>,
    deadlines: BTreeSet<(Mono, StreamId)>,
    /// Streams per peer: opened by this member, and by the peer.
    of: BTreeMap<MemberId, [usize; 2]>,
    total: [usize; 2],
    /// Streams that could not be read because the turn's budget was used up.
    owed: BTreeSet<StreamId>,
    pub(super) credit: Credit,
}

impl Messages {
    pub(super) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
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
        self.owed.remove(&id);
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

    /// Opens a stream to a member. Exactly one `StreamOpen` follows.
    pub(super) fn open(
        &mut self,
        to: MemberId,
        timeout: Duration,
        io: &mut Io<'_>,
        view: &impl Directory,
    ) -> StreamId {
        let admitted = match io.addresses.admit(io.now, to, io.links, view) {
            _ if self.is_full(&to, LinkUse::Own) => Err(StreamError::Busy),
            // The link to a dead member may take a minute to time out, and no time limit applies once it is
            // used.
            Ok(_) if !view.admits(&to) => Err(StreamError::Unreachable),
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
                io.addresses.wait_for_stream(io.now, to, Waiter::Stream(id), addrs, io.links);
                id
            }
            Err(error) => {
                let id = StreamId(self.next);
                self.next += 1;
                io.events.push_back(NodeEvent::StreamOpen { id, result: Err(error) });
                id
            }
        }
    }

    /// There is a link for a stream of this member. Returns whether there was credit, too.
    pub(super) fn connect(&mut self, id: StreamId, to: MemberId, io: &mut Io<'_>) -> bool {
        let owner = Owner::Messages(id);
        let Some(key) = io.streams.open(to, stream_type::MESSAGES, owner, io.links) else { return false };
        io.addresses.forget(&to, Waiter::Stream(id));
        io.uses.begin(io.now, key.link, LinkUse::Own, io.links);
        if let Some(stream) = self.all.get_mut(&id) {
            stream.key = Some(key);
            if let Some(at) = stream.deadline.take() {
                self.deadlines.remove(&(at, id));
            }
        }
        io.links.counters.streams_out += 1;
        io.events.push_back(NodeEvent::StreamOpen { id, result: Ok(()) });
        true
    }

    /// A stream of this member could not be opened.
    pub(super) fn fail(&mut self, id: StreamId, error: StreamError, io: &mut Io<'_>) {
        if let Some(stream) = self.remove(id) {
            io.addresses.forget(&stream.peer, Waiter::Stream(id));
            io.events.push_back(NodeEvent::StreamOpen { id, result: Err(error) });
        }
    }

    /// Accepts a stream of a peer; `None` refuses it.
    pub(super) fn accept(
        &mut self,
        key: StreamKey,
        from: MemberId,
        io: &mut Io<'_>,
        view: &impl Directory,
    ) -> Option<Owner> {
        if self.is_full(&from, LinkUse::Theirs) || !view.admits(&from) {
            return None;
        }
        let id = self.add(from, LinkUse::Theirs, Some(key));
        io.uses.begin(io.now, key.link, LinkUse::Theirs, io.links);
        io.links.counters.streams_in += 1;
        io.events.push_back(NodeEvent::StreamOpened { id, from });
        Some(Owner::Messages(id))
    }

    /// Appends what has arrived, at most `max` bytes.
    pub(super) fn read(
        &mut self,
        id: StreamId,
        max: usize,
        into: &mut Vec<u8>,
        io: &mut Io<'_>,
    ) -> Result<StreamRead, StreamError> {
        let stream = self.all.get_mut(&id).ok_or_else(|| why_gone(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.receiving == Half::Over {
            return Err(StreamError::Closed);
        }
        let (read, outcome) = match stream.receiving {
            // The end arrived with the last bytes.
            Half::Ending => (0, Read::Finished),
            _ => io.links.read_all(key, max, into),
        };
        io.links.counters.stream_bytes_in += read as u64;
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

    /// Remembers that there was no budget for this stream in this turn.
    pub(super) fn owe(&mut self, id: StreamId) {
        if self.all.contains_key(&id) {
            self.owed.insert(id);
        }
    }

    /// Whether a stream waits for the next turn's budget.
    pub(super) fn owes(&self) -> bool {
        !self.owed.is_empty()
    }

    /// A new turn: streams that found no budget in the last one can be read.
    pub(super) fn pay(&mut self, events: &mut VecDeque<NodeEvent>) {
        let owed = std::mem::take(&mut self.owed);
        events.extend(owed.into_iter().map(|id| NodeEvent::StreamReadable { id }));
    }

    /// Writes as much of a message, from the byte `from` on, as flow control allows.
    pub(super) fn write(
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
        match io.streams.write_part(key, message, part, io.links) {
            Ok(written) => {
                stream.window.wrote(written);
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
            io.links.reset(key, Reset::Dropped);
        }
        self.settle(id, io);
    }

    /// Ends the sending half. `StreamDelivered` tells whether the peer has received everything.
    pub(super) fn finish(&mut self, id: StreamId, io: &mut Io<'_>) -> Result<(), StreamError> {
        let stream = self.all.get_mut(&id).ok_or_else(|| why_gone(id, io))?;
        let key = stream.key.ok_or(StreamError::Closed)?;
        if stream.sending != Half::Open {
            return Err(StreamError::Closed);
        }
        if let Some(why) = io.links.stopped(key) {
            self.on_stopped(id, io);
            return Err(why.into());
        }
        // Without the byte of its type, the peer could not handle the stream.
        stream.finish_later = !io.streams.is_typed(key);
        if !stream.finish_later {
            stream.sending = Half::Ending;
            io.links.finish(key);
        }
        Ok(())
    }

    /// Resets the sending half with an error code.
    pub(super) fn reset(&mut self, id: StreamId, code: u32, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(key) = stream.key else { return self.fail(id, StreamError::Closed, io) };
        if stream.sending != Half::Over {
            stream.sending = Half::Over;
            io.links.reset(key, Reset::Code(code));
            self.settle(id, io);
        }
    }

    /// Stops the receiving half with an error code.
    pub(super) fn stop(&mut self, id: StreamId, code: u32, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(key) = stream.key else { return self.fail(id, StreamError::Closed, io) };
        if stream.receiving != Half::Over {
            stream.receiving = Half::Over;
            io.links.stop(key, Reset::Code(code));
            self.settle(id, io);
        }
    }

    /// Data has arrived.
    pub(super) fn on_readable(&mut self, id: StreamId, io: &mut Io<'_>) {
        if let Some(stream) = self.all.get_mut(&id)
            && stream.receiving != Half::Over
            && !std::mem::replace(&mut stream.told, true)
        {
            io.events.push_back(NodeEvent::StreamReadable { id });
        }
    }

    /// Flow control allows more, or the peer has stopped reading.
    pub(super) fn on_writable(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        let Some(key) = stream.key else { return };
        if stream.sending == Half::Over {
            return;
        }
        if let Some(why) = io.links.stopped(key) {
            if stream.sending == Half::Ending || stream.finish_later {
                io.events.push_back(NodeEvent::StreamDelivered { id, result: Err(why.into()) });
                self.on_stopped(id, io);
            } else if std::mem::take(&mut stream.blocked) {
                // The next write returns the reason.
                io.events.push_back(NodeEvent::StreamWritable { id });
            }
            return;
        }
        let _ = io.streams.write(key, &[], io.links);
        if stream.finish_later && io.streams.is_typed(key) {
            stream.finish_later = false;
            stream.sending = Half::Ending;
            io.links.finish(key);
        } else if std::mem::take(&mut stream.blocked) {
            io.events.push_back(NodeEvent::StreamWritable { id });
        }
    }

    /// The peer has received everything that was written.
    pub(super) fn on_delivered(&mut self, id: StreamId, io: &mut Io<'_>) {
        let Some(stream) = self.all.get_mut(&id) else { return };
        if stream.sending == Half::Ending {
            stream.sending = Half::Over;
            io.events.push_back(NodeEvent::StreamDelivered { id, result: Ok(()) });
            self.settle(id, io);
        }
    }

    /// Reads grants of the peer, and reports the streams that can be written again.
    pub(super) fn read_grants(&mut self, key: StreamKey, budget: usize, io: &mut Io<'_>) -> usize {
        let (read, grants) = self.credit.read(key, budget, io);
        for (id, limit) in grants {
            let Some(stream) = self.all.get_mut(&id) else { continue };
            if self.credit.extend(key.link, &mut stream.window, limit, io)
                && std::mem::take(&mut stream.blocked)
            {
                io.events.push_back(NodeEvent::StreamWritable { id });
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
            io.uses.end(io.now, key.link, stream.opened, io.links);
        }
    }

    /// The stream's link is gone, and the table has removed its QUIC stream.
    pub(super) fn on_lost(&mut self, id: StreamId, why: StreamError, io: &mut Io<'_>) {
        if self.remove(id).is_some() {
            io.events.push_back(NodeEvent::StreamEnded { id, why });
        }
    }

    /// Ends the streams that could not be opened in time.
    pub(super) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.fail(id, StreamError::Timeout, io);
        }
    }

    /// Ends all streams, because the node stops.
    pub(super) fn end_all(&mut self, io: &mut Io<'_>) {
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
    pub(super) fn count(&self) -> [usize; 2] {
        assert_eq!(self.total[0] + self.total[1], self.all.len());
        assert_eq!(self.of.values().flatten().sum::<usize>(), self.all.len());
        self.total
    }

    #[cfg(test)]
    pub(super) fn window(&mut self, id: StreamId) -> Option<&mut Window> {
        self.all.get_mut(&id).map(|stream| &mut stream.window)
    }
}

/// Why a stream does not exist. Its end may be among the events that the program has not polled yet.
fn why_gone(id: StreamId, io: &Io<'_>) -> StreamError {
    let end = |event: &NodeEvent| match event {
        NodeEvent::StreamEnded { id: ended, why } if *ended == id => Some(*why),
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
