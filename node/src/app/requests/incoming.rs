//! Incoming requests.
//!
//! A peer that reads its responses slowly gets back-pressure. Beyond [`RESPONSE_BYTES_PER_PEER`],
//! its responses are queued, and its new requests are deferred until that queue is empty.

use super::{Purpose, ledger::Ledger};
use crate::{
    app::{
        api::{Failure, RequestToken},
        event::NodeEvent,
        io::{Io, Owner},
        stream_type::{REPLY_BODY, REPLY_FAILURE, REPLY_TOO_LARGE},
    },
    limits::*,
    transport::{LinkKey, Read, Reset, StreamKey},
    types::name::Name,
};
use bytes::Bytes;
use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
enum State {
    /// The body is being received. Holds the bytes read so far.
    Receiving(Vec<u8>),
    /// The body is complete, but the peer's earlier responses are still queued.
    Deferred(Bytes),
    /// The application is preparing the response.
    Handling,
    /// The response, a header byte followed by `rest`, is waiting for earlier ones to be sent.
    Queued { status: u8, rest: Bytes },
    /// The response is being sent: a header byte followed by `rest`.
    Responding { rest: Bytes, written: usize },
}

#[derive(Debug)]
struct IncomingRequest {
    from: MemberId,
    purpose: Purpose,
    name: Name,
    stream: StreamKey,
    state: State,
    /// Request bytes charged to the peer, until the response is being sent.
    bytes: usize,
}

/// Resources used by one peer's requests.
#[derive(Debug, Default)]
struct PeerUsage {
    requests: usize,
    bytes: usize,
    deferred: BTreeSet<RequestToken>,
    queued: BTreeSet<RequestToken>,
}

/// All incoming requests in progress.
#[derive(Debug, Default)]
pub(crate) struct IncomingRequests {
    next: u64,
    requests: BTreeMap<RequestToken, IncomingRequest>,
    usage: BTreeMap<MemberId, PeerUsage>,
    bytes: usize,
    /// Bytes of partially received requests, which may be evicted to free memory. Requests already
    /// passed to the application cannot be evicted.
    receiving: Ledger<RequestToken>,
    /// Bytes of responses being sent.
    responses: Ledger<RequestToken>,
    /// Bytes of queued responses.
    queued: Ledger<RequestToken>,
    /// Streams whose response is written but not yet acknowledged.
    unacknowledged: BTreeSet<StreamKey>,
    /// Peers whose queue may be able to advance.
    unblocked: BTreeSet<MemberId>,
}

impl IncomingRequests {
    /// Returns the number of bytes a peer may still send under both the per-peer and global quotas.
    fn capacity(&self, from: &MemberId) -> usize {
        let used = self.usage.get(from).map_or(0, |usage| usage.bytes);
        (REQUEST_BYTES_PER_PEER - used).min(REQUEST_BYTES_TOTAL - self.bytes)
    }

    #[cfg(test)]
    pub(crate) fn streams(&self) -> Vec<StreamKey> {
        self.requests.values().map(|request| request.stream).collect()
    }

    #[cfg(test)]
    pub(crate) fn usage(&self) -> impl Iterator<Item = &MemberId> {
        self.usage.keys()
    }

    fn charge(&mut self, token: RequestToken, additional: usize) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        self.receiving.set(request.from, token, request.bytes, request.bytes + additional);
        request.bytes += additional;
        self.bytes += additional;
        self.usage.entry(request.from).or_default().bytes += additional;
    }

    /// Marks a request as fully received and no longer evictable. Its bytes remain charged until
    /// the response is queued.
    fn mark_received(&mut self, token: RequestToken) {
        if let Some(request) = self.requests.get(&token) {
            self.receiving.set(request.from, token, request.bytes, 0);
        }
    }

    fn remove(&mut self, token: RequestToken) -> Option<IncomingRequest> {
        let request = self.requests.remove(&token)?;
        let from = request.from;

        self.bytes -= request.bytes;
        match &request.state {
            State::Receiving(_) => self.receiving.set(from, token, request.bytes, 0),
            State::Queued { rest, .. } => self.queued.set(from, token, 1 + rest.len(), 0),
            State::Responding { rest, .. } => self.responses.set(from, token, 1 + rest.len(), 0),
            State::Deferred(_) | State::Handling => {}
        }

        if let Some(usage) = self.usage.get_mut(&from) {
            if !usage.queued.is_empty() {
                self.unblocked.insert(from);
            }
            usage.deferred.remove(&token);
            usage.queued.remove(&token);

            usage.bytes -= request.bytes;
            usage.requests -= 1;
            if usage.requests == 0 {
                self.usage.remove(&from);
            }
        }
        Some(request)
    }

    /// Accepts a request stream. Returns `None` to refuse it.
    pub(crate) fn accept(
        &mut self,
        stream: StreamKey,
        from: MemberId,
        (purpose, name): (Purpose, Name),
        io: &mut Io<'_>,
    ) -> Option<Owner> {
        let open = self.usage.get(&from).map_or(0, |usage| usage.requests);
        ifrit_core::planted!(UnlimitedRequests => let open = 0);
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
            name,
            stream,
            state: State::Receiving(Vec::new()),
            bytes: 0,
        };
        self.requests.insert(token, request);
        Some(Owner::In(token))
    }

    /// Reads a request body. Returns the number of bytes read.
    pub(crate) fn read(
        &mut self,
        token: RequestToken,
        stream: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> usize {
        let Some(from) = self.requests.get(&token).map(|request| request.from) else { return 0 };
        self.evict_to_fit(&from, budget, io);

        let capacity = self.capacity(&from);
        let Some(request) = self.requests.get_mut(&token) else { return 0 };
        let max = request.purpose.max();
        ifrit_core::planted!(OversizedRequest => let max = usize::MAX);
        let State::Receiving(body) = &mut request.state else { return 0 };

        // Read one byte past the limit to detect an oversized body.
        match io.transport.stream(stream).read(budget.min(capacity + 1), body) {
            Read::Bytes(read) if body.len() <= max && read <= capacity => {
                io.counters.request_bytes_in += read as u64;
                self.charge(token, read);
                return read;
            }
            Read::Finished if io.view.admits(&from) => {
                let body = Bytes::from(std::mem::take(body));
                request.state = State::Deferred(body);
                self.mark_received(token);

                if let Some(usage) = self.usage.get_mut(&from)
                    && !usage.queued.is_empty()
                {
                    usage.deferred.insert(token);
                } else {
                    self.dispatch(token, io);
                }
            }
            Read::Bytes(_) | Read::Finished => self.refuse(token, io),
            Read::Reset(_) => self.abandon(token, Reset::Dropped, io),
            Read::Blocked => {}
        }
        0
    }

    /// Passes a complete request to the application.
    fn dispatch(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let State::Deferred(body) = std::mem::replace(&mut request.state, State::Handling) else {
            return;
        };

        let from = request.from;
        let purpose = request.purpose;
        let name = std::mem::take(&mut request.name);
        tracing::trace!(?token, %from, ?purpose, len = body.len(), "received request");

        let event = match purpose {
            Purpose::Request => NodeEvent::Request { token, from, name, body },
            Purpose::Gossip => NodeEvent::Gossip { token, from, content: body },
            Purpose::Echo => {
                self.respond(token, Ok(body), io);
                return;
            }
        };
        io.events.push_back(event);
        io.counters.requests_in += 1;
    }

    /// Sends or queues the response to a request. Does nothing if the requester is gone or a
    /// response has already been sent.
    pub(crate) fn respond(
        &mut self,
        token: RequestToken,
        response: Result<Bytes, Failure>,
        io: &mut Io<'_>,
    ) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        if !matches!(request.state, State::Handling) {
            return;
        }

        let from = request.from;
        let (status, rest) = encode(response);
        let bytes = 1 + rest.len();
        let is_next = self.usage.get(&from).is_none_or(|usage| usage.queued.is_empty());
        if is_next && self.responses.usage(&from) + bytes <= RESPONSE_BYTES_PER_PEER {
            self.transmit(token, status, rest, io);
        } else {
            request.state = State::Queued { status, rest };
            self.queued.set(from, token, 0, bytes);
            self.usage.entry(from).or_default().queued.insert(token);
        }

        // Over the global limit, drop queued responses before those that are being sent.
        while self.queued.total() + self.responses.total() > RESPONSE_QUEUE_BYTES
            && let Some((_, largest)) = self.queued.largest().or_else(|| self.responses.largest())
        {
            self.refuse(largest, io);
        }
    }

    /// Starts sending a response, and charges the peer for it instead of the request.
    fn transmit(&mut self, token: RequestToken, status: u8, rest: Bytes, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let from = request.from;
        let bytes = 1 + rest.len();

        let released = std::mem::take(&mut request.bytes);
        request.state = State::Responding { rest, written: 0 };
        io.transport.stream(request.stream).set_header(vec![status]);

        self.usage.entry(from).or_default().bytes -= released;
        self.bytes -= released;
        self.responses.set(from, token, 0, bytes);

        self.flush(token, io);
    }

    /// Sends the queued responses that now fit. Once a peer has none left, passes its deferred
    /// requests to the application.
    pub(crate) fn advance_queues(&mut self, io: &mut Io<'_>) {
        while let Some(peer) = self.unblocked.pop_first() {
            while let Some(usage) = self.usage.get_mut(&peer) {
                let Some(&token) = usage.queued.first() else {
                    let Some(token) = usage.deferred.pop_first() else { break };
                    self.dispatch(token, io);
                    continue;
                };

                let Some(State::Queued { status, rest }) =
                    self.requests.get(&token).map(|request| &request.state)
                else {
                    break;
                };
                if self.responses.usage(&peer) + 1 + rest.len() > RESPONSE_BYTES_PER_PEER {
                    break;
                }

                usage.queued.remove(&token);
                self.queued.set(peer, token, 1 + rest.len(), 0);
                self.transmit(token, *status, rest.clone(), io);
            }
        }
    }

    /// If memory is exhausted, evicts the largest partial request of the peer with the most
    /// buffered data. This prevents a few peers that never finish a request from locking out all
    /// other peers.
    fn evict_to_fit(&mut self, from: &MemberId, bytes: usize, io: &mut Io<'_>) {
        while self.bytes + bytes > REQUEST_BYTES_TOTAL
            && let Some((_, token)) = self.receiving.largest().filter(|(peer, _)| peer != from)
        {
            self.refuse(token, io);
        }
    }

    /// Returns the number of complete requests whose response has not been acknowledged.
    pub(crate) fn unfinished(&self) -> usize {
        let is_complete =
            |request: &&IncomingRequest| !matches!(request.state, State::Receiving { .. });
        self.requests.values().filter(is_complete).count() + self.unacknowledged.len()
    }

    /// Returns `true` if a request from `peer`, or its response, is in progress on `link`.
    pub(crate) fn is_serving(&self, peer: &MemberId, link: LinkKey) -> bool {
        self.usage.contains_key(peer)
            || self.unacknowledged.range(StreamKey::all_of(link)).next().is_some()
    }

    /// Records that the requester has acknowledged a response, or has stopped reading it.
    pub(crate) fn on_delivered(&mut self, stream: StreamKey) {
        self.unacknowledged.remove(&stream);
    }

    /// Stops waiting for acknowledgements on a link.
    pub(crate) fn on_link_lost(&mut self, link: LinkKey) {
        let lost: Vec<_> = self.unacknowledged.range(StreamKey::all_of(link)).copied().collect();
        for stream in lost {
            self.unacknowledged.remove(&stream);
        }
    }

    /// Returns the total size of the requests being received or handled.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[cfg(test)]
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued.total()
    }

    #[cfg(test)]
    pub(crate) fn response_bytes(&self) -> usize {
        self.responses.total()
    }

    /// Writes as much of a response as flow control allows. Removes the request if the requester
    /// has stopped reading.
    pub(crate) fn flush(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let stream = request.stream;
        let State::Responding { rest, written } = &mut request.state else {
            // There is no response yet, but an empty write detects whether the requester has
            // cancelled.
            if io.transport.stream(stream).write(&[]).is_err() {
                self.abandon(token, Reset::Dropped, io);
            }
            return;
        };

        match io.transport.stream(stream).write_part(rest, *written..rest.len()) {
            Ok(len) => {
                *written += len;
                io.counters.request_bytes_out += len as u64;
            }
            Err(_) => {
                self.abandon(token, Reset::Dropped, io);
                return;
            }
        }

        if *written == rest.len() && io.transport.stream(stream).is_header_sent() {
            io.transport.stream(stream).finish();
            self.unacknowledged.insert(stream);
            self.release(token, io);
        }
    }

    /// Abandons a request because of a limit. `Refused` promises that no handler has run.
    fn refuse(&mut self, token: RequestToken, io: &mut Io<'_>) {
        tracing::debug!(?token, "refusing request: quota exceeded or requester not live");
        io.counters.requests_refused += 1;

        let state = self.requests.get(&token).map(|request| &request.state);
        let has_run = !matches!(state, Some(State::Receiving(_) | State::Deferred(_)));
        let reason = if has_run { Reset::Dropped } else { Reset::Refused };
        self.abandon(token, reason, io);
    }

    fn abandon(&mut self, token: RequestToken, reason: Reset, io: &mut Io<'_>) {
        if let Some(request) = self.requests.get(&token) {
            io.transport.stream(request.stream).abandon(reason);
        }
        self.release(token, io);
    }

    /// Removes a request and its stream table entry, regardless of how the request ended.
    pub(crate) fn release(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.remove(token) else { return };
        io.streams.remove(request.stream);
        if let (State::Handling, Purpose::Request) = (request.state, request.purpose) {
            io.events.push_back(NodeEvent::Cancelled { token });
        }
    }
}

/// Encodes a response as a header byte and a payload.
pub(crate) fn encode(response: Result<Bytes, Failure>) -> (u8, Bytes) {
    match response {
        Ok(body) if body.len() > REQUEST_MAX => (REPLY_TOO_LARGE, Bytes::new()),
        Ok(body) => (REPLY_BODY, body),
        Err(Failure { code, text }) => {
            let text = truncate(&text, FAILURE_TEXT_MAX);
            (REPLY_FAILURE, [&code.to_be_bytes(), text.as_bytes()].concat().into())
        }
    }
}

/// Returns the longest prefix of `text` that fits in `max` bytes and ends on a character boundary.
fn truncate(text: &str, max: usize) -> &str {
    let mut end = max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}
