//! Outgoing requests.

use super::{Purpose, ledger::Ledger};
use crate::{
    limits::*,
    proto::{
        app::{
            Session,
            api::{Failure, RequestError, RequestId, RequestToken},
            dials::{AddressError, LinkUse, Waiter},
            event::NodeEvent,
            io::{Io, Owner},
            stream_type::{REPLY_BODY, REPLY_FAILURE, REPLY_TOO_LARGE},
        },
        transport::{Read, Reset, StreamKey},
    },
};
use bytes::{Buf, Bytes};
use ifrit_core::{MemberId, Mono};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ops::Range,
    time::Duration,
};

/// The recipient of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The application of this member.
    Member(MemberId),
    /// The application of whichever member is at this address. [`NodeEvent::Reply`] identifies that member.
    Addr(SocketAddr),
    /// The node of this member, which echoes the body without involving its application. Use it as a ping.
    Echo(MemberId),
}

impl Target {
    /// Returns the recipient's id, if it is known.
    pub fn member(self) -> Option<MemberId> {
        match self {
            Self::Member(member) | Self::Echo(member) => Some(member),
            Self::Addr(_) => None,
        }
    }
}

impl From<MemberId> for Target {
    fn from(member: MemberId) -> Self {
        Self::Member(member)
    }
}

impl From<SocketAddr> for Target {
    fn from(addr: SocketAddr) -> Self {
        Self::Addr(addr)
    }
}

/// Sends, cancels and responds to requests. Created by [`Node::requests`](crate::Node::requests).
#[derive(Debug)]
pub struct Requests<'a>(pub(crate) Session<'a>);

impl Requests<'_> {
    /// Sends a request, and dials the recipient if there is no link to it. Exactly one [`NodeEvent::Reply`] follows,
    /// within `timeout`.
    ///
    /// `body` is limited to [`REQUEST_MAX`] bytes, or to [`ECHO_MAX`] for [`Target::Echo`].
    pub fn send(&mut self, to: impl Into<Target>, body: Bytes, timeout: Duration) -> RequestId {
        let Session { parts, io } = &mut self.0;
        let to = match to.into() {
            Target::Addr(addr) => io.transport.member_at(addr).map_or(Target::Addr(addr), Target::Member),
            to => to,
        };
        let purpose = if matches!(to, Target::Echo(_)) { Purpose::Echo } else { Purpose::Request };
        let id = parts.outgoing.next_id();
        tracing::trace!(?id, ?to, len = body.len(), "sending request");
        let queued = if parts.is_closed {
            Err(RequestError::Cancelled)
        } else {
            parts.outgoing.enqueue(id, to, purpose, body, timeout, io)
        };
        if let Err(error) = queued {
            io.events.push_back(NodeEvent::Reply { id, from: to.member(), result: Err(error) });
        }
        // Calls `OutgoingRequests::open` as soon as there is a link with stream credit.
        self.0.open_ready();
        id
    }

    /// Cancels a request. Its [`NodeEvent::Reply`] follows, unless it has already ended.
    pub fn cancel(&mut self, id: RequestId) {
        self.0.parts.outgoing.end(id, Err(RequestError::Cancelled), &mut self.0.io);
        self.0.open_ready();
    }

    /// Responds to a request or to gossip. Does nothing if the requester is gone or already has a response.
    pub fn respond(&mut self, token: RequestToken, response: Result<Bytes, Failure>) {
        self.0.parts.incoming.respond(token, response, &mut self.0.io);
    }
}

/// A request that has not ended.
#[derive(Debug)]
struct OutgoingRequest {
    to: Target,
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
pub(crate) struct OutgoingRequests {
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
    pub(crate) fn new(most: usize) -> Self {
        Self {
            most,
            next: 0,
            requests: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            bytes: 0,
            answers: Ledger::default(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Admits a request and queues it until its recipient has a link with stream credit.
    fn enqueue(
        &mut self,
        id: RequestId,
        to: Target,
        purpose: Purpose,
        body: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
    ) -> Result<(), RequestError> {
        if body.len() > purpose.max() {
            return Err(RequestError::TooLarge { limit: purpose.max() });
        }
        if self.requests.len() >= self.most || self.bytes + body.len() > REQUEST_BYTES_TOTAL {
            return Err(RequestError::Busy);
        }
        match to {
            Target::Member(member) | Target::Echo(member) => {
                let addrs =
                    io.addresses.admit(io.now, member, io.transport, io.view).map_err(
                        |error| match error {
                            AddressError::Unknown => RequestError::UnknownMember,
                            AddressError::Unreachable => RequestError::Unreachable,
                        },
                    )?;
                io.addresses.wait_for_stream(io.now, member, Waiter::Request(id), addrs, io.transport);
            }
            Target::Addr(addr) => io.addresses.wait_for_owner(io.now, addr, id, io.transport),
        }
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
        Ok(())
    }

    /// Sends gossip to a neighbour with a link, and waits up to `timeout` for the response.
    pub(crate) fn gossip(&mut self, to: MemberId, content: Bytes, timeout: Duration, io: &mut Io<'_>) {
        let id = self.next_id();
        if let Err(error) = self.enqueue(id, Target::Member(to), Purpose::Gossip, content, timeout, io) {
            tracing::debug!(%to, %error, "skipping gossip");
        }
    }

    /// The member at the request's address is known now, and has a link. It may be this one.
    pub(crate) fn set_owner(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.to = Target::Member(to);
        }
        io.addresses.wait_for_stream(io.now, to, Waiter::Request(id), None, io.transport);
    }

    fn next_id(&mut self) -> RequestId {
        self.next += 1;
        RequestId(self.next - 1)
    }

    /// Opens a stream for a request. Returns whether that was possible.
    pub(crate) fn open(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) -> bool {
        let purpose = self.requests.get(&id).map_or(Purpose::Request, |request| request.purpose);
        let Some(stream) = io.open_stream(to, purpose.stream_type(), Owner::Out(id)) else { return false };
        io.addresses.forget(&to, Waiter::Request(id));
        io.uses.begin(io.now, stream.link, LinkUse::Request, io.transport);
        if let Some(request) = self.requests.get_mut(&id) {
            request.stream = Some(stream);
        }
        io.counters.requests_out += u64::from(purpose != Purpose::Echo);
        self.write(id, io);
        true
    }

    /// Writes as much of a request as flow control allows.
    pub(crate) fn write(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        let Some(stream) = request.stream else { return };
        if request.finished {
            // Only the answer is left. If the peer refuses the stream, reading shows that.
            return io.streams.mark_readable(stream);
        }
        match io.transport.stream(stream).write_part(&request.body, request.rest()) {
            Ok(written) => {
                request.written += written;
                io.counters.request_bytes_out += written as u64;
            }
            Err(_) => return self.end(id, Err(RequestError::Refused), io),
        }
        request.finished =
            request.written == request.body.len() && io.transport.stream(stream).is_header_sent();
        if request.finished {
            io.transport.stream(stream).finish();
        }
    }

    #[cfg(test)]
    pub(crate) fn answer_bytes(&self) -> usize {
        self.requests.values().map(|request| request.answer.len()).sum()
    }

    /// Leaves out the last byte of a request.
    #[cfg(test)]
    pub(crate) fn hold_back(&mut self, id: RequestId) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.held_back = true;
        }
    }

    /// Reads the answer.
    pub(crate) fn read(&mut self, id: RequestId, stream: StreamKey, budget: usize, io: &mut Io<'_>) -> usize {
        let Some(request) = self.requests.get_mut(&id) else { return 0 };
        match io.transport.stream(stream).read(budget, &mut request.answer) {
            Read::Bytes(read) if request.answer.len() <= request.answer_max() => {
                io.counters.request_bytes_in += read as u64;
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
        let Some(from) = request.to.member() else { return };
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
    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.end(id, Err(RequestError::Timeout), io);
        }
    }

    /// Ends all requests of this member.
    pub(crate) fn end_all(&mut self, io: &mut Io<'_>) {
        while let Some((&id, _)) = self.requests.first_key_value() {
            self.end(id, Err(RequestError::Cancelled), io);
        }
    }

    /// Ends a request and reports the result. Later calls do nothing.
    pub(crate) fn end(&mut self, id: RequestId, result: Result<Bytes, RequestError>, io: &mut Io<'_>) {
        let Some(request) = self.requests.remove(&id) else { return };
        self.deadlines.remove(&(request.deadline, id));
        self.bytes -= request.body.len();
        let from = request.to.member();
        tracing::trace!(?id, ?from, error = ?result.as_ref().err(), "request ended");
        if let Some(from) = from {
            self.answers.set(from, id, request.charged, 0);
        }
        match (request.stream, request.to) {
            (Some(stream), _) => {
                io.streams.remove(stream);
                // A request may be answered before it was sent completely. Its sending half would stay open.
                if result.is_err() || !request.finished {
                    io.transport.stream(stream).abandon(Reset::Dropped);
                }
                io.uses.end(io.now, stream.link, LinkUse::Request, io.transport);
            }
            (None, Target::Member(to) | Target::Echo(to)) => io.addresses.forget(&to, Waiter::Request(id)),
            (None, Target::Addr(addr)) => io.addresses.forget_at(addr, id),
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
        if let Some(to) = from {
            io.addresses.set_ready(to);
        }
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
