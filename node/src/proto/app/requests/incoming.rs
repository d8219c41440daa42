//! Requests of other members.

use super::{Purpose, ledger::Ledger};
use crate::{
    limits::*,
    proto::{
        app::{
            api::{Failure, RequestToken},
            event::NodeEvent,
            io::{Io, Owner, StreamTable},
            stream_type::{REPLY_BODY, REPLY_FAILURE, REPLY_TOO_LARGE},
        },
        transport::{Read, Reset, StreamKey},
    },
};
use bytes::Bytes;
use ifrit_core::MemberId;
use std::collections::BTreeMap;

/// The progress of a request.
#[derive(Debug)]
enum State {
    /// The body is arriving; this is the beginning of it.
    Arriving(Vec<u8>),
    /// The application works on the answer.
    Handled,
    /// The answer is being sent: its first byte, then the rest.
    Answered { rest: Bytes, written: usize },
}

#[derive(Debug)]
struct IncomingRequest {
    from: MemberId,
    purpose: Purpose,
    stream: StreamKey,
    state: State,
    /// Bytes counted against the peer: the request until it is answered, then the answer.
    bytes: usize,
    answer: usize,
}

/// The requests of one peer.
#[derive(Debug, Default)]
struct PeerUsage {
    requests: usize,
    bytes: usize,
}

/// All requests of other members.
#[derive(Debug, Default)]
pub(crate) struct IncomingRequests {
    next: u64,
    requests: BTreeMap<RequestToken, IncomingRequest>,
    usage: BTreeMap<MemberId, PeerUsage>,
    bytes: usize,
    /// Bytes of requests that are still arriving, and may be dropped to free memory. Those that the
    /// application works on cannot.
    arriving: Ledger<RequestToken>,
    /// Bytes of answers that are being sent.
    answers: Ledger<RequestToken>,
}

impl IncomingRequests {
    /// The bytes that a peer may still send, by its own quota and by the total one.
    fn room(&self, from: &MemberId) -> usize {
        let own = self.usage.get(from).map_or(0, |usage| usage.bytes);
        (REQUEST_BYTES_PER_PEER - own).min(REQUEST_BYTES_TOTAL - self.bytes)
    }

    #[cfg(test)]
    pub(crate) fn streams(&self) -> Vec<StreamKey> {
        self.requests.values().map(|request| request.stream).collect()
    }

    #[cfg(test)]
    pub(crate) fn usage(&self) -> impl Iterator<Item = &MemberId> {
        self.usage.keys()
    }

    fn charge(&mut self, token: RequestToken, more: usize) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        self.arriving.set(request.from, token, request.bytes, request.bytes + more);
        request.bytes += more;
        self.bytes += more;
        self.usage.entry(request.from).or_default().bytes += more;
    }

    /// The body is complete. It is counted until the request is answered.
    fn arrived(&mut self, token: RequestToken) {
        if let Some(request) = self.requests.get(&token) {
            self.arriving.set(request.from, token, request.bytes, 0);
        }
    }

    /// Counts the answer instead of the request. Returns false if too many answers to this peer are unread.
    fn charge_answer(&mut self, token: RequestToken, bytes: usize) -> bool {
        let Some(request) = self.requests.get_mut(&token) else { return false };
        let (own, all) = (self.answers.of(&request.from), self.answers.total());
        if own + bytes > ANSWER_BYTES_PER_PEER || all + bytes > REQUEST_BYTES_TOTAL {
            return false;
        }
        let done = std::mem::take(&mut request.bytes);
        self.usage.entry(request.from).or_default().bytes -= done;
        self.bytes -= done;
        self.answers.set(request.from, token, 0, bytes);
        request.answer = bytes;
        true
    }

    fn remove(&mut self, token: RequestToken) -> Option<IncomingRequest> {
        let request = self.requests.remove(&token)?;
        self.bytes -= request.bytes;
        if let State::Arriving(_) = request.state {
            self.arriving.set(request.from, token, request.bytes, 0);
        }
        self.answers.set(request.from, token, request.answer, 0);
        if let Some(usage) = self.usage.get_mut(&request.from) {
            usage.bytes -= request.bytes;
            usage.requests -= 1;
            if usage.requests == 0 {
                self.usage.remove(&request.from);
            }
        }
        Some(request)
    }

    /// Accepts the stream of a request; `None` refuses it.
    pub(crate) fn accept(
        &mut self,
        stream: StreamKey,
        from: MemberId,
        purpose: Purpose,
        io: &mut Io<'_>,
    ) -> Option<Owner> {
        let open = self.usage.get(&from).map_or(0, |usage| usage.requests);
        if open >= REQUESTS_FROM_PEER || !io.view.admits(&from) {
            io.counters.requests_refused += 1;
            return None;
        }
        let token = RequestToken(self.next);
        self.next += 1;
        self.usage.entry(from).or_default().requests += 1;
        let request = IncomingRequest {
            from,
            purpose,
            stream,
            state: State::Arriving(Vec::new()),
            bytes: 0,
            answer: 0,
        };
        self.requests.insert(token, request);
        Some(Owner::In(token))
    }

    /// Reads the body of a request. Returns the number of bytes.
    pub(crate) fn read(
        &mut self,
        token: RequestToken,
        stream: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> usize {
        let Some(from) = self.requests.get(&token).map(|request| request.from) else { return 0 };
        self.make_room(&from, |incoming| (incoming.bytes, &incoming.arriving), budget, io);
        // One byte more than allowed shows that the body is too large.
        let room = self.room(&from);
        let Some(request) = self.requests.get_mut(&token) else { return 0 };
        let max = request.purpose.max();
        let State::Arriving(body) = &mut request.state else { return 0 };
        match io.transport.stream(stream).read(budget.min(room + 1), body) {
            Read::Bytes(read) if body.len() <= max && read <= room => {
                io.counters.request_bytes_in += read as u64;
                self.charge(token, read);
                return read;
            }
            Read::Finished if io.view.admits(&from) => {
                let body = Bytes::from(std::mem::take(body));
                request.state = State::Handled;
                let purpose = request.purpose;
                self.arrived(token);
                tracing::trace!(?token, %from, ?purpose, len = body.len(), "received request");
                match purpose {
                    Purpose::Request => io.events.push_back(NodeEvent::Request { token, from, body }),
                    Purpose::Gossip => {
                        io.events.push_back(NodeEvent::Gossip { token, from, content: body });
                    }
                    Purpose::Echo => {
                        self.respond(token, Ok(body), io);
                        return 0;
                    }
                }
                io.counters.requests_in += 1;
            }
            Read::Bytes(_) | Read::Finished => self.refuse(token, io),
            Read::Reset(_) => self.abandon(token, Reset::Dropped, io),
            Read::Blocked => {}
        }
        0
    }

    /// Sends the answer to a request. Does nothing if the requester is gone, or has an answer already.
    pub(crate) fn respond(&mut self, token: RequestToken, answer: Result<Bytes, Failure>, io: &mut Io<'_>) {
        let Some(request) = self.requests.get(&token) else { return };
        if !matches!(request.state, State::Handled) {
            return;
        }
        let (from, (first, rest)) = (request.from, encode(answer));
        let bytes = 1 + rest.len();
        self.make_room(&from, |incoming| (incoming.answers.total(), &incoming.answers), bytes, io);
        if !self.charge_answer(token, bytes) {
            return self.refuse(token, io);
        }
        if let Some(request) = self.requests.get_mut(&token) {
            request.state = State::Answered { rest, written: 0 };
            io.transport.stream(request.stream).set_header(first);
        }
        self.flush(token, io);
    }

    /// When all memory is taken, drops the largest request or answer of the peer that uses most. Otherwise a
    /// few peers that never finish a request, or never read an answer, lock out all others.
    fn make_room(
        &mut self,
        from: &MemberId,
        held: impl Fn(&Self) -> (usize, &Ledger<RequestToken>),
        bytes: usize,
        io: &mut Io<'_>,
    ) {
        loop {
            let (held, by) = held(self);
            let largest = by.largest().filter(|(most, _)| most != from && held + bytes > REQUEST_BYTES_TOTAL);
            let Some((_, token)) = largest.filter(|(_, token)| self.requests.contains_key(token)) else {
                return;
            };
            self.refuse(token, io);
        }
    }

    /// Bytes of requests that arrive or are being handled.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[cfg(test)]
    pub(crate) fn answer_bytes(&self) -> usize {
        self.answers.total()
    }

    /// Writes as much of an answer as flow control allows. Forgets the request if the requester has stopped
    /// reading.
    pub(crate) fn flush(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let stream = request.stream;
        let State::Answered { rest, written } = &mut request.state else {
            // Nothing to write yet; this finds out whether the requester has cancelled.
            if io.transport.stream(stream).write(&[]).is_err() {
                self.abandon(token, Reset::Dropped, io);
            }
            return;
        };
        match io.transport.stream(stream).write_part(rest, *written..rest.len()) {
            Ok(more) => {
                *written += more;
                io.counters.request_bytes_out += more as u64;
            }
            Err(_) => return self.abandon(token, Reset::Dropped, io),
        }
        if *written == rest.len() && io.transport.stream(stream).is_header_sent() {
            io.transport.stream(stream).finish();
            self.forget(token, io.streams);
        }
    }

    fn refuse(&mut self, token: RequestToken, io: &mut Io<'_>) {
        tracing::debug!(?token, "refusing request: quota exceeded or requester not live");
        io.counters.requests_refused += 1;
        self.abandon(token, Reset::Refused, io);
    }

    fn abandon(&mut self, token: RequestToken, why: Reset, io: &mut Io<'_>) {
        if let Some(request) = self.requests.get(&token) {
            io.transport.stream(request.stream).abandon(why);
        }
        self.forget(token, io.streams);
    }

    /// Forgets a request, however it ended.
    pub(crate) fn forget(&mut self, token: RequestToken, streams: &mut StreamTable) {
        if let Some(request) = self.remove(token) {
            streams.remove(request.stream);
        }
    }
}

/// Encodes an answer: its first byte, and the rest.
pub(crate) fn encode(answer: Result<Bytes, Failure>) -> (u8, Bytes) {
    match answer {
        Ok(body) if body.len() > REQUEST_MAX => (REPLY_TOO_LARGE, Bytes::new()),
        Ok(body) => (REPLY_BODY, body),
        Err(Failure { code, text }) => {
            let text = cut(&text, FAILURE_TEXT_MAX);
            (REPLY_FAILURE, [&code.to_be_bytes(), text.as_bytes()].concat().into())
        }
    }
}

/// The longest prefix that fits into `max` bytes and ends between characters.
fn cut(text: &str, max: usize) -> &str {
    let mut end = max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}
