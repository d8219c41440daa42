//! Requests of this member.

use super::{
    addresses::{AddressError, LinkUse, Waiter},
    api::{Failure, RequestError, RequestId},
    directory::Directory,
    ledger::Ledger,
    stream_type::{REPLY_BODY, REPLY_FAILURE, REPLY_TOO_LARGE},
    streams::{Io, Owner, Purpose},
};
use crate::{
    limits::*,
    proto::{
        api::NodeEvent,
        transport::{Read, Reset, StreamKey},
    },
};
use bytes::{Buf, Bytes};
use ifrit_core::{id::MemberId, time::Mono};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::Range,
    time::Duration,
};

/// The recipient of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recipient {
    Member(MemberId),
    /// Whichever member is at this address.
    Addr(SocketAddr),
}

/// A request that has not ended.
#[derive(Debug)]
struct OutgoingRequest {
    to: Recipient,
    deadline: Mono,
    body: Bytes,
    written: usize,
    finished: bool,
    stream: Option<StreamKey>,
    answer: Vec<u8>,
    /// Bytes of the answer counted against its peer.
    charged: usize,
    purpose: Purpose,
    #[cfg(test)]
    held_back: bool,
}

impl OutgoingRequest {
    /// The largest size of an answer.
    fn answer_max(&self) -> usize {
        1 + self.purpose.max()
    }

    /// The part of the body that is still to be written.
    fn rest(&self) -> Range<usize> {
        #[cfg(test)]
        if self.held_back {
            return self.written..self.body.len() - 1;
        }
        self.written..self.body.len()
    }
}

/// All requests of this member.
#[derive(Debug)]
pub(super) struct OutgoingRequests {
    most: usize,
    next: u64,
    requests: BTreeMap<RequestId, OutgoingRequest>,
    deadlines: BTreeSet<(Mono, RequestId)>,
    /// Bytes of all messages.
    bytes: usize,
    /// Answers that are arriving.
    answers: Ledger<RequestId>,
}

impl OutgoingRequests {
    /// Allows at most `most` at a time.
    pub(super) fn new(most: usize) -> Self {
        Self {
            most,
            next: 0,
            requests: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            bytes: 0,
            answers: Ledger::default(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Checks whether there is room for a request.
    fn admit(&self, body: &[u8]) -> Result<(), RequestError> {
        if body.len() > REQUEST_MAX {
            return Err(RequestError::too_large());
        }
        if self.requests.len() >= self.most || self.bytes + body.len() > REQUEST_BYTES_TOTAL {
            return Err(RequestError::Busy);
        }
        Ok(())
    }

    /// Sends a question to `to`. Exactly one `Reply` follows.
    pub(super) fn ask(
        &mut self,
        to: MemberId,
        purpose: Purpose,
        body: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
        view: &impl Directory,
    ) -> RequestId {
        let id = self.next_id();
        let addrs = self.admit(&body).and_then(|()| {
            io.addresses.admit(io.now, to, io.links, view).map_err(|why| match why {
                AddressError::Unknown => RequestError::UnknownMember,
                AddressError::Unreachable => RequestError::Unreachable,
            })
        });
        match addrs {
            Ok(addrs) => {
                self.add(id, Recipient::Member(to), purpose, body, timeout, io);
                io.addresses.wait_for_stream(io.now, to, Waiter::Request(id), addrs, io.links);
            }
            Err(error) => io.events.push_back(NodeEvent::Reply { id, from: Some(to), result: Err(error) }),
        }
        id
    }

    /// Sends gossip to `to`, which has a link, and waits up to `timeout` for the answer.
    pub(super) fn gossip(
        &mut self,
        to: MemberId,
        content: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
        view: &impl Directory,
    ) {
        if self.admit(&content).is_ok() && io.addresses.admit(io.now, to, io.links, view) == Ok(None) {
            let id = self.next_id();
            self.add(id, Recipient::Member(to), Purpose::Gossip, content, timeout, io);
            io.addresses.wait_for_stream(io.now, to, Waiter::Request(id), None, io.links);
        }
    }

    /// Sends a request to the member at `addr`, whichever it is. Exactly one `Reply` follows.
    pub(super) fn ask_addr(
        &mut self,
        addr: SocketAddr,
        body: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
    ) -> RequestId {
        let id = self.next_id();
        match (self.admit(&body), io.links.member_at(addr)) {
            (Ok(()), Some(to)) => {
                self.add(id, Recipient::Member(to), Purpose::Request, body, timeout, io);
                io.addresses.wait_for_stream(io.now, to, Waiter::Request(id), None, io.links);
            }
            (Ok(()), None) => {
                self.add(id, Recipient::Addr(addr), Purpose::Request, body, timeout, io);
                io.addresses.wait_for_owner(io.now, addr, id, io.links);
            }
            (Err(error), from) => {
                io.events.push_back(NodeEvent::Reply { id, from, result: Err(error) });
            }
        }
        id
    }

    /// The member at the request's address is known now, and has a link. It may be this one.
    pub(super) fn set_owner(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.to = Recipient::Member(to);
        }
        io.addresses.wait_for_stream(io.now, to, Waiter::Request(id), None, io.links);
    }

    fn next_id(&mut self) -> RequestId {
        self.next += 1;
        RequestId(self.next - 1)
    }

    fn add(
        &mut self,
        id: RequestId,
        to: Recipient,
        purpose: Purpose,
        body: Bytes,
        timeout: Duration,
        io: &Io<'_>,
    ) {
        let deadline = io.now.mono + timeout.min(REQUEST_TIMEOUT_MAX);
        self.bytes += body.len();
        self.deadlines.insert((deadline, id));
        let request = OutgoingRequest {
            to,
            deadline,
            body,
            written: 0,
            finished: false,
            stream: None,
            answer: Vec::new(),
            charged: 0,
            purpose,
            #[cfg(test)]
            held_back: false,
        };
        self.requests.insert(id, request);
    }

    /// Opens a stream for a request. Returns whether that was possible.
    pub(super) fn open(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) -> bool {
        let purpose = self.requests.get(&id).map_or(Purpose::Request, |request| request.purpose);
        let Some(stream) = io.streams.open(to, purpose.tag(), Owner::Out(id), io.links) else { return false };
        io.addresses.forget(&to, Waiter::Request(id));
        io.uses.begin(io.now, stream.link, LinkUse::Request, io.links);
        if let Some(request) = self.requests.get_mut(&id) {
            request.stream = Some(stream);
        }
        io.links.counters.requests_out += u64::from(purpose != Purpose::Echo);
        self.write(id, io);
        true
    }

    /// Writes as much of a request as flow control allows.
    pub(super) fn write(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        let Some(stream) = request.stream else { return };
        if request.finished {
            // Only the answer is left. If the peer refuses the stream, reading shows that.
            return io.streams.queue(stream);
        }
        match io.streams.write_part(stream, &request.body, request.rest(), io.links) {
            Ok(written) => request.written += written,
            Err(_) => return self.end(id, Err(RequestError::Refused), io),
        }
        request.finished = request.written == request.body.len() && io.streams.is_typed(stream);
        if request.finished {
            io.links.finish(stream);
        }
    }

    #[cfg(test)]
    pub(super) fn answer_bytes(&self) -> usize {
        self.requests.values().map(|request| request.answer.len()).sum()
    }

    /// Leaves out the last byte of a request.
    #[cfg(test)]
    pub(super) fn hold_back(&mut self, id: RequestId) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.held_back = true;
        }
    }

    /// Reads the answer.
    pub(super) fn read(&mut self, id: RequestId, stream: StreamKey, budget: usize, io: &mut Io<'_>) -> usize {
        let Some(request) = self.requests.get_mut(&id) else { return 0 };
        match io.links.read(stream, budget, &mut request.answer) {
            Read::Bytes(read) if request.answer.len() <= request.answer_max() => {
                self.charge_answer(id, io);
                return read;
            }
            Read::Bytes(_) => self.end(id, Err(RequestError::too_large()), io),
            Read::Finished => {
                let answer = std::mem::take(&mut request.answer);
                self.end(id, parse(answer.into()), io);
            }
            Read::Reset(Reset::Refused) => self.end(id, Err(RequestError::Refused), io),
            Read::Reset(_) => self.end(id, Err(RequestError::Unreachable), io),
            Read::Blocked => {}
        }
        0
    }

    /// Counts the answer against its peer. If that exceeds the limit, the largest answer is dropped.
    /// Otherwise a peer that receives many requests could fill the memory with answers that it never
    /// finishes.
    fn charge_answer(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        // The request has a stream, so its peer is known.
        let Recipient::Member(from) = request.to else { return };
        let before = std::mem::replace(&mut request.charged, request.answer.len());
        self.answers.set(from, id, before, request.charged);
        if self.answers.of(&from) > ANSWERS_FROM_PEER {
            self.end(id, Err(RequestError::Busy), io);
        }
        while self.answers.total() > ANSWERS_TOTAL {
            let Some((_, largest)) = self.answers.largest() else { return };
            self.end(largest, Err(RequestError::Busy), io);
        }
    }

    /// Ends the requests whose time is up.
    pub(super) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.end(id, Err(RequestError::Timeout), io);
        }
    }

    /// Ends all requests of this member.
    pub(super) fn end_all(&mut self, io: &mut Io<'_>) {
        while let Some((&id, _)) = self.requests.first_key_value() {
            self.end(id, Err(RequestError::Cancelled), io);
        }
    }

    /// Ends a request and reports the result. Later calls do nothing.
    pub(super) fn end(&mut self, id: RequestId, result: Result<Bytes, RequestError>, io: &mut Io<'_>) {
        let Some(request) = self.requests.remove(&id) else { return };
        self.deadlines.remove(&(request.deadline, id));
        self.bytes -= request.body.len();
        let from = match request.to {
            Recipient::Member(to) => Some(to),
            Recipient::Addr(_) => None,
        };
        if let Some(from) = from {
            self.answers.set(from, id, request.charged, 0);
        }
        match (request.stream, request.to) {
            (Some(stream), _) => {
                io.streams.remove(stream);
                // A request may be answered before it was sent completely. Its sending half would stay open.
                if result.is_err() || !request.finished {
                    io.links.abandon(stream, Reset::Dropped);
                }
                io.uses.end(io.now, stream.link, LinkUse::Request, io.links);
            }
            (None, Recipient::Member(to)) => io.addresses.forget(&to, Waiter::Request(id)),
            (None, Recipient::Addr(addr)) => io.addresses.forget_at(addr, id),
        }
        match (request.purpose, from, result) {
            (Purpose::Request | Purpose::Echo, from, result) => {
                io.events.push_back(NodeEvent::Reply { id, from, result });
            }
            (Purpose::Gossip, Some(from), Ok(body)) => {
                io.events.push_back(NodeEvent::GossipReply { from, body })
            }
            (Purpose::Gossip, ..) => {}
        }
        from.into_iter().for_each(|to| io.addresses.set_ready(to));
    }
}

/// Decodes an answer. An unknown format counts as none.
fn parse(mut answer: Bytes) -> Result<Bytes, RequestError> {
    match answer.first() {
        Some(&REPLY_BODY) => {
            answer.advance(1);
            Ok(answer)
        }
        Some(&REPLY_FAILURE) => match answer[1..].split_first_chunk::<4>() {
            Some((code, text)) => {
                let text = &text[..text.len().min(FAILURE_TEXT_MAX)];
                let text = String::from_utf8_lossy(text).into_owned();
                Err(RequestError::Remote(Failure { code: u32::from_be_bytes(*code), text }))
            }
            None => Err(RequestError::Unreachable),
        },
        Some(&REPLY_TOO_LARGE) => Err(RequestError::too_large()),
        _ => Err(RequestError::Unreachable),
    }
}
