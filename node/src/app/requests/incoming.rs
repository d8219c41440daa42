//! Incoming requests.
//!
//! A request is admitted when its topic and peer have a share of both the memory for requests and
//! the memory for responses. Until then the request waits, and costs only its header.

use super::{
    Purpose,
    backlog::Backlog,
    intake::{Intake, Source},
};
use crate::{
    app::{
        api::{Failure, RequestToken},
        event::NodeEvent,
        io::{Io, Owner},
        stream_type::{Header, REPLY_BODY, REPLY_CONTINUE, REPLY_FAILURE, REPLY_TOO_LARGE},
    },
    diagnostics::stats::Queue,
    limits::{fair::RoundRobin, *},
    transport::{LinkKey, Read, Reset, StreamKey},
    types::flow::{BySize, Flow, Size},
};
use bytes::Bytes;
use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
enum State {
    /// The body is still with the requester.
    Waiting,
    /// The body is being received. Holds the bytes read so far.
    Receiving(Vec<u8>),
    /// The application is preparing the response.
    Handling,
    /// The response, a status byte followed by `rest`, is large and waits for earlier ones to be sent.
    Queued { status: u8, rest: Bytes },
    /// The transport is sending a response, of which this many bytes follow the status.
    Responding(usize),
}

#[derive(Debug)]
struct IncomingRequest {
    source: Source,
    stream: StreamKey,
    /// Size of the body.
    len: usize,
    /// Bytes reserved for the response, until there is one.
    reserved: usize,
    state: State,
}

impl IncomingRequest {
    fn peer(&self) -> MemberId {
        self.source.1
    }

    fn size(&self) -> Size {
        Size::of(self.len)
    }

    fn cost(&self) -> usize {
        CALL_OVERHEAD + self.len
    }
}

/// The open requests of one peer.
#[derive(Debug, Default)]
struct PeerRequests {
    count: usize,
    /// Bytes of the large responses that are being sent.
    sending: usize,
    queued: RoundRobin<Flow, RequestToken>,
}

/// All incoming requests in progress.
#[derive(Debug)]
pub(crate) struct IncomingRequests {
    next: u64,
    requests: BTreeMap<RequestToken, IncomingRequest>,
    peers: BTreeMap<MemberId, PeerRequests>,
    intakes: BySize<Intake>,
    backlog: Backlog,
    /// Streams whose response is written but not yet acknowledged.
    unacknowledged: BTreeSet<StreamKey>,
    /// Sources that have released capacity for which requests or responses may be waiting.
    unblocked: BTreeSet<Source>,
}

impl IncomingRequests {
    pub(crate) fn new(response_bytes: usize) -> Self {
        Self {
            next: 0,
            requests: BTreeMap::new(),
            peers: BTreeMap::new(),
            intakes: BySize::new(Intake::new),
            backlog: Backlog::new(response_bytes),
            unacknowledged: BTreeSet::new(),
            unblocked: BTreeSet::new(),
        }
    }

    #[cfg(test)]
    pub(crate) fn streams(&self) -> Vec<StreamKey> {
        self.requests.values().map(|request| request.stream).collect()
    }

    #[cfg(test)]
    pub(crate) fn usage(&self) -> impl Iterator<Item = &MemberId> {
        self.peers.keys()
    }

    /// Accepts a request stream, or returns the reason to refuse it.
    pub(crate) fn accept(
        &mut self,
        stream: StreamKey,
        from: MemberId,
        Header { flow, len, waits }: Header,
        io: &mut Io<'_>,
    ) -> Result<Owner, Reset> {
        let max = Purpose::of(&flow).max();
        if len > max || !io.view.admits(&from) {
            io.counters.requests_refused += 1;
            return Err(Reset::Refused);
        }

        let open = self.peers.get(&from).map_or(0, |peer| peer.count);
        if open >= REQUESTS_FROM_PEER {
            io.counters.requests_refused += 1;
            return Err(Reset::Busy);
        }

        // A body that is already on its way cannot wait here, because it would fill the link's receive window.
        let source = (flow, from);
        let size = Size::of(len);
        let is_next = self.intakes[size].first_waiting(&source).is_none();
        if !(waits || is_next && self.make_room(size, &source, io)) {
            return Err(Reset::Busy);
        }

        let token = RequestToken(self.next);
        self.next += 1;
        self.peers.entry(from).or_default().count += 1;
        if waits {
            self.intakes[size].enqueue(source.clone(), token);
            self.unblocked.insert(source.clone());
        }

        self.requests.insert(
            token,
            IncomingRequest { source, stream, len, reserved: 0, state: State::Waiting },
        );
        if !waits {
            self.admit(token);
        }
        Ok(Owner::In(token))
    }

    /// Returns `true` if a request from `source` can be admitted, if necessary after evicting others.
    fn make_room(&mut self, size: Size, source: &Source, io: &mut Io<'_>) -> bool {
        if !self.backlog.admits(source) {
            return false;
        }

        while let Some(victim) = self.intakes[size].victim(source) {
            self.abandon(victim, Reset::Busy, io);
        }
        self.intakes[size].admits(source)
    }

    fn admit(&mut self, token: RequestToken) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        request.state = State::Receiving(Vec::new());
        request.reserved = self.backlog.reserve(&request.source);
        self.intakes[request.size()].admit(&request.source, token, request.cost());
    }

    /// Admits a waiting request, and asks for its body.
    fn resume(&mut self, token: RequestToken, io: &mut Io<'_>) {
        self.admit(token);

        let Some(IncomingRequest { source: (flow, _), stream, .. }) = self.requests.get(&token)
        else {
            return;
        };
        if io.transport.stream(*stream).send(flow, Bytes::from_static(&[REPLY_CONTINUE])).is_err() {
            self.abandon(token, Reset::Dropped, io);
        }
    }

    /// Reads a request body. Returns the number of bytes read.
    pub(crate) fn read(
        &mut self,
        token: RequestToken,
        stream: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> usize {
        let Some(request) = self.requests.get_mut(&token) else { return 0 };
        let from = request.peer();
        let (body, len) = match &mut request.state {
            State::Receiving(body) => (body, request.len),
            State::Waiting => (&mut Vec::new(), 0),
            State::Handling | State::Queued { .. } | State::Responding(_) => return 0,
        };

        // Read one byte past the end to detect a body that is longer than announced.
        let (read, outcome) =
            io.transport.stream(stream).read_all(budget.min(len - body.len() + 1), body);
        io.counters.request_bytes_in += read as u64;

        let received = body.len();
        let is_complete = received == len && !matches!(request.state, State::Waiting);
        match outcome {
            Read::Reset(_) => self.abandon(token, Reset::Dropped, io),
            Read::Finished if is_complete && io.view.admits(&from) => self.dispatch(token, io),
            Read::Blocked | Read::Bytes(_) if received <= len => {}
            Read::Finished | Read::Blocked | Read::Bytes(_) => {
                self.refuse(token, Reset::Refused, io)
            }
        }
        read
    }

    /// Passes a complete request to the application.
    fn dispatch(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let State::Receiving(body) = std::mem::replace(&mut request.state, State::Handling) else {
            return;
        };

        let (flow, from) = request.source.clone();
        self.intakes[request.size()].end_receiving(from, token, request.cost());
        self.unblock(token);
        tracing::trace!(?token, %from, ?flow, len = body.len(), "received request");

        let body = Bytes::from(body);
        let event = match Purpose::of(&flow) {
            Purpose::Request => NodeEvent::Request { token, from, topic: flow.topic, body },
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

        let (status, rest) = encode(response);
        let source = &request.source;
        self.intakes[request.size()].release(source, request.cost());
        self.backlog.unreserve(source, std::mem::take(&mut request.reserved));
        self.backlog.add(source, token, rest.len());

        let size = Size::of(rest.len());
        request.state = State::Queued { status, rest };
        if size == Size::Small {
            self.transmit(token, io);
        } else {
            self.peers.entry(source.1).or_default().queued.push(source.0.clone(), token);
        }
        self.unblock(token);

        while let Some(victim) = self.backlog.victim() {
            self.refuse(victim, Reset::Dropped, io);
        }
    }

    /// Hands a queued response to the transport.
    fn transmit(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let State::Queued { status, rest } = &mut request.state else { return };
        let status = Bytes::copy_from_slice(&[*status]);
        let rest = std::mem::take(rest);

        let (flow, from) = &request.source;
        request.state = State::Responding(rest.len());
        if Size::of(rest.len()) == Size::Large {
            self.peers.entry(*from).or_default().sending += rest.len();
        }
        io.counters.request_bytes_out += rest.len() as u64;

        let mut stream = io.transport.stream(request.stream);
        if stream.send(flow, status).and_then(|()| stream.send(flow, rest)).is_err() {
            self.abandon(token, Reset::Dropped, io);
            return;
        }
        stream.finish();
        self.on_writable(token, io);
    }

    /// Removes a request whose response has been written, or whose requester has stopped reading.
    pub(crate) fn on_writable(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get(&token) else { return };
        let mut stream = io.transport.stream(request.stream);

        if stream.stopped().is_some() {
            self.abandon(token, Reset::Dropped, io);
        } else if matches!(request.state, State::Responding(_)) && stream.is_flushed() {
            self.unacknowledged.insert(request.stream);
            self.release(token, io);
        }
    }

    /// Records that a request has released capacity, if any request or response is waiting for
    /// capacity.
    fn unblock(&mut self, token: RequestToken) {
        let Some(request) = self.requests.get(&token) else { return };
        let has_queued =
            self.peers.get(&request.peer()).is_some_and(|peer| !peer.queued.is_empty());
        if has_queued || self.intakes.iter().any(Intake::has_waiting) {
            self.unblocked.insert(request.source.clone());
        }
    }

    /// Sends the queued responses that now fit, and admits the waiting requests that now fit.
    pub(crate) fn advance_queues(&mut self, io: &mut Io<'_>) {
        while let Some(source) = self.unblocked.pop_first() {
            while let Some(peer) = self.peers.get_mut(&source.1)
                && peer.sending < RESPONSE_BYTES_PER_PEER
                && let Some((_, token)) = peer.queued.next_admitted(|_| true)
            {
                self.transmit(token, io);
            }

            for size in Size::ALL {
                while let Some(token) =
                    self.intakes[size].next_waiting(&source, |it| self.backlog.admits(it))
                {
                    self.resume(token, io);
                }

                // If the budget is full, this source may still be entitled to an eviction.
                while let Some(token) = self.intakes[size].first_waiting(&source)
                    && self.make_room(size, &source, io)
                {
                    self.intakes[size].dequeue(&source, token);
                    self.resume(token, io);
                }
            }
        }
    }

    /// Returns the number of requests whose response has not been acknowledged.
    pub(crate) fn unfinished(&self) -> usize {
        self.requests.len() + self.unacknowledged.len()
    }

    /// Returns `true` if a request from `peer`, or its response, is in progress on `link`.
    pub(crate) fn is_serving(&self, peer: &MemberId, link: LinkKey) -> bool {
        self.peers.contains_key(peer)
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

    /// Returns the size of the requests being received or handled, in the fuller size class.
    pub(crate) fn queue(&self) -> Queue {
        let depth = self.intakes.iter().map(Intake::bytes).max().unwrap_or(0);
        let limit = REQUEST_BYTES_TOTAL + CALL_OVERHEAD + REQUEST_MAX;
        Queue { name: "incoming request bytes", depth, limit }
    }

    /// Returns the size of the responses that are queued or being sent.
    #[cfg(test)]
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.backlog.unsent_bytes()
    }

    /// Returns the size of the large responses that are being sent.
    #[cfg(test)]
    pub(crate) fn response_bytes(&self) -> usize {
        self.peers.values().map(|peer| peer.sending).sum()
    }

    /// Abandons a request because of a limit. `Refused` promises that no handler has run.
    fn refuse(&mut self, token: RequestToken, reason: Reset, io: &mut Io<'_>) {
        tracing::debug!(?token, "refusing request: quota exceeded or requester not live");
        io.counters.requests_refused += 1;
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
        self.unblock(token);
        let Some(request) = self.requests.remove(&token) else { return };
        io.streams.remove(request.stream);
        self.backlog.unreserve(&request.source, request.reserved);

        let source @ (flow, from) = &request.source;
        let intake = &mut self.intakes[request.size()];
        let peer = self.peers.entry(*from).or_default();
        match &request.state {
            State::Waiting => intake.dequeue(source, token),
            State::Receiving(_) => {
                intake.end_receiving(*from, token, request.cost());
                intake.release(source, request.cost());
            }
            State::Handling => {
                intake.release(source, request.cost());
                if Purpose::of(flow) == Purpose::Request {
                    io.events.push_back(NodeEvent::Cancelled { token });
                }
            }
            State::Queued { rest, .. } => {
                self.backlog.remove(source, token, rest.len());
                peer.queued.remove(flow, token);
            }
            State::Responding(len) => {
                self.backlog.remove(source, token, *len);
                if Size::of(*len) == Size::Large {
                    peer.sending -= len;
                }
            }
        }

        peer.count -= 1;
        if peer.count == 0 {
            self.peers.remove(from);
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
            (REPLY_FAILURE, [&u32::from(code).to_be_bytes(), text.as_bytes()].concat().into())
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
