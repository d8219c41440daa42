//! Outgoing requests. Those to the local member need no link, but produce the same events.

use super::{
    Purpose,
    incoming::encode,
    ledger::Ledger,
    shedding::{Admitted, FlowKey, Shedder, Verdict},
};
use crate::{
    app::{
        Session,
        api::{Failure, RequestError, RequestId, RequestToken},
        dials::{Class, LinkUse, Waiter},
        event::NodeEvent,
        io::{Io, Owner},
        stream_type::{Header, REPLY_BODY, REPLY_CONTINUE, REPLY_FAILURE, REPLY_TOO_LARGE},
    },
    diagnostics::stats::Queue,
    limits::{fair::Budget, *},
    transport::{Read, Reset, StreamKey},
    types::{
        code::Code,
        flow::{BySize, Flow, Size},
        topic::Topic,
    },
};
use bytes::{Buf, Bytes};
use ifrit_core::{LinkError, MemberId, Mono, Now};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// Marks the token of a request to the local member, whose other bits are the request's id.
const LOCAL: u64 = 1 << 63;

/// The recipient of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The application running on the given member.
    Member(MemberId),
    /// The application of whichever member listens on this address. [`NodeEvent::Reply`] identifies
    /// that member.
    Addr(SocketAddr),
    /// The given member's node, which echoes the body without involving its application. Use it as
    /// a ping.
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
    /// Sends a request, and dials the recipient if there is no link to it. Exactly one
    /// [`NodeEvent::Reply`] follows, within `timeout`.
    ///
    /// The recipient may be the local member. `body` is limited to [`REQUEST_MAX`] bytes, or to
    /// 64 bytes for [`Target::Echo`].
    ///
    /// The request waits in the node until the recipient has capacity for it. It fails with
    /// [`RequestError::Busy`] under lasting overload, or at once if the pending requests exceed the
    /// recipient's share of [`NodeLimits::outgoing_bytes`](crate::NodeLimits::outgoing_bytes).
    pub fn send(&mut self, to: impl Into<Target>, body: Bytes, timeout: Duration) -> RequestId {
        self.send_on_topic(to, Topic::default(), body, timeout)
    }

    /// Like [`Requests::send`], but addressed to a topic on the recipient.
    pub fn send_on_topic(
        &mut self,
        to: impl Into<Target>,
        topic: Topic,
        body: Bytes,
        timeout: Duration,
    ) -> RequestId {
        let Session { parts, io } = &mut self.0;
        let to = match to.into() {
            Target::Addr(addr) => {
                io.transport.member_at(addr).map_or(Target::Addr(addr), Target::Member)
            }
            to => to,
        };
        let purpose = if matches!(to, Target::Echo(_)) { Purpose::Echo } else { Purpose::Request };
        let id = parts.outgoing.next_id();
        tracing::trace!(?id, ?to, len = body.len(), "sending request");

        let queued = if parts.is_closed {
            Err(RequestError::Stopped)
        } else if body.len() > purpose.max() {
            Err(RequestError::TooLarge { limit: purpose.max() })
        } else if to == Target::Echo(io.transport.me()) {
            io.events.push_back(NodeEvent::Reply { id, from: to.member(), result: Ok(body) });
            Ok(())
        } else {
            let flow = Flow { stream_type: purpose.stream_type(), topic };
            parts.outgoing.enqueue(id, to, flow, body, timeout, io)
        };
        if let Err(error) = queued {
            io.events.push_back(NodeEvent::Reply { id, from: to.member(), result: Err(error) });
        }

        // Calls `OutgoingRequests::open` as soon as there is a link with stream credit.
        self.0.open_ready();
        id
    }

    /// Cancels a request. A [`NodeEvent::Reply`] follows, unless the request has already completed.
    pub fn cancel(&mut self, id: RequestId) {
        self.0.parts.outgoing.end(id, Err(RequestError::Cancelled), &mut self.0.io);
        self.0.open_ready();
    }

    /// Responds to a request or to gossip. Does nothing if the requester is gone or a response was
    /// already sent.
    pub fn respond(&mut self, token: RequestToken, response: Result<Bytes, Failure>) {
        let Session { parts, io } = &mut self.0;
        if token.0 & LOCAL == 0 {
            parts.incoming.respond(token, response, io);
        } else {
            parts.outgoing.respond_locally(RequestId(token.0 & !LOCAL), response, io);
        }
        self.0.open_ready();
    }
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The member at the recipient's address is not known yet.
    Resolving,
    /// The request waits for the [`Shedder`].
    Held,
    Admitted(Admitted),
}

#[derive(Debug)]
struct OutgoingRequest {
    to: Target,
    /// The recipient to whose share of the budget the request is charged. `None` stands for all addresses.
    account: Option<MemberId>,
    flow: Flow,
    timeout: Duration,
    deadline: Mono,
    /// Time at which the request fails, which is before its deadline while it is held.
    fails_at: Mono,
    stage: Stage,
    /// Whether the request counts against the limit of its flow's pool.
    is_pooled: bool,
    body: Bytes,
    stream: Option<StreamKey>,
    /// Number of streams that have been opened for the request, or 1 while the local handler has it.
    attempts: u8,
    /// Whether the body waits until the recipient asks for it.
    waits: bool,
    response: Vec<u8>,
    /// Number of response bytes charged to the peer.
    charged: usize,
    #[cfg(test)]
    is_last_byte_withheld: bool,
}

impl OutgoingRequest {
    /// Returns the maximum response size, including the status byte.
    fn response_max(&self) -> usize {
        1 + Purpose::of(&self.flow).max()
    }

    fn size(&self) -> Size {
        Size::of(self.body.len())
    }

    fn cost(&self) -> usize {
        CALL_OVERHEAD + self.body.len()
    }

    fn class(&self) -> Class {
        Class::Requests(self.flow.clone(), self.size())
    }

    fn flow_key(&self, to: MemberId) -> FlowKey {
        let key = FlowKey::new(to, self.flow.clone(), self.size(), self.timeout);
        if self.is_pooled { key.pool() } else { key }
    }

    /// Returns `true` if a body or a response of several packets is on its way.
    fn is_in_transfer(&self, io: &mut Io<'_>) -> bool {
        let is_upload = self.body.len() > usize::from(MTU) && !self.waits;
        let is_sending = |stream| io.transport.stream(stream).is_sending();
        !self.response.is_empty() || (is_upload && self.stream.is_some_and(is_sending))
    }

    /// Returns `true` if the timeout leaves time to repair several losses in a row.
    fn outlasts_loss(&self, to: &MemberId, io: &Io<'_>) -> bool {
        let round_trip = io.transport.min_round_trip(to);
        round_trip.is_some_and(|it| self.timeout >= (it + ACK_DELAY) * SHED_STALL_ROUND_TRIPS)
    }

    /// Returns `true` unless the recipient certainly lacks a part of the body, and so cannot have run its handler.
    fn may_have_arrived(&self, io: &mut Io<'_>) -> bool {
        let is_flushed = |stream| io.transport.stream(stream).is_flushed();
        self.attempts > 0 && !self.waits && self.stream.is_none_or(is_flushed)
    }

    /// Replaces an error that says that the handler may have run, for a request that was not sent.
    fn unsent_error(&self, error: RequestError, io: &Io<'_>) -> RequestError {
        let is_gone = self.to.member().is_some_and(|to| io.view.is_gone(&to));
        match error {
            RequestError::Timeout if matches!(self.stage, Stage::Held) => RequestError::Busy,
            RequestError::Timeout => RequestError::NotSent,
            RequestError::Lost if is_gone => RequestError::Unreachable(LinkError::NotLive),
            RequestError::Lost => RequestError::Unreachable(LinkError::TimedOut),
            error => error,
        }
    }

    /// Returns what the request's result says about the load. Its stream must still be open.
    fn verdict(&self, result: &Result<Bytes, RequestError>, io: &mut Io<'_>) -> Verdict {
        let (Some(to), Stage::Admitted(admitted)) = (self.to.member(), self.stage) else {
            return Verdict::Nothing;
        };

        // An outage or a pause is no overload, so the peer must have acknowledged a packet late in the request's life.
        let halfway = Now { mono: admitted.at + io.now.mono.since(admitted.at) / 2, ..io.now };
        let is_link_working =
            || to == io.transport.me() || io.transport.is_acked_since(&to, halfway);

        match result {
            Err(RequestError::Remote(Failure { code: Code::Timeout, .. })) => {
                Verdict::TimedOut { is_stalled: false }
            }
            Ok(_) | Err(RequestError::Remote(_)) => Verdict::Served(self.deadline),
            Err(RequestError::Timeout | RequestError::NotSent) if is_link_working() => {
                let is_stalled = self.is_in_transfer(io) && self.outlasts_loss(&to, io);
                Verdict::TimedOut { is_stalled }
            }
            Err(_) => Verdict::Nothing,
        }
    }

    /// Sends the body. If the peer has stopped the stream, its reset says why.
    fn send_body(&mut self, stream: StreamKey, io: &mut Io<'_>) {
        self.waits = false;
        io.counters.request_bytes_out += self.body.len() as u64;

        let mut stream = io.transport.stream(stream);
        #[cfg(test)]
        if self.is_last_byte_withheld {
            _ = stream.send_part(&self.flow, self.body.clone(), 0..self.body.len() - 1);
            return;
        }
        if stream.send(&self.flow, self.body.clone()).is_ok() {
            stream.finish();
        }
    }

    /// Releases what the request holds on its link.
    fn close(&mut self, is_answered: bool, io: &mut Io<'_>) {
        let (Some(stream), Some(to)) = (self.stream.take(), self.to.member()) else { return };
        io.streams.remove(stream);
        io.uses.end(stream.link, LinkUse::Request, io.transport);
        io.dials.on_closed(to, &self.class());

        // The response may arrive before the request is fully sent, which would leave the sending half open.
        let mut stream = io.transport.stream(stream);
        let is_sent = !self.waits && stream.is_flushed() && stream.stopped().is_none();
        #[cfg(test)]
        let is_sent = is_sent && !self.is_last_byte_withheld;
        if !(is_answered && is_sent) {
            stream.abandon(Reset::Dropped);
        }
    }
}

#[derive(Debug)]
pub(crate) struct OutgoingRequests {
    next: u64,
    requests: BTreeMap<RequestId, OutgoingRequest>,
    deadlines: BTreeSet<(Mono, RequestId)>,
    budgets: BySize<Budget<Option<MemberId>, Flow>>,
    /// Memory used by partially received responses.
    responses: Ledger<RequestId>,
    shedder: Shedder,
    /// Number of requests to the local member.
    local: usize,
}

impl OutgoingRequests {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            next: 0,
            requests: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            budgets: BySize::new(|_| Budget::new(capacity)),
            responses: Ledger::default(),
            shedder: Shedder::default(),
            local: 0,
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    /// Returns the number of pending requests to the local member.
    pub(crate) fn local(&self) -> usize {
        self.local
    }

    /// See [`Shedder::review`].
    pub(crate) fn review_shedding(&mut self, now: Mono) -> BTreeMap<MemberId, Topic> {
        self.shedder.review(now)
    }

    /// Returns the size of the requests in the fuller size class.
    pub(crate) fn queue(&self) -> Queue {
        let depth = self.budgets.iter().map(Budget::used).max().unwrap_or(0);
        let limit =
            self.budgets[Size::Large].capacity().saturating_add(CALL_OVERHEAD + REQUEST_MAX);
        Queue { name: "outgoing request bytes", depth, limit }
    }

    /// Admits a request and queues it for its share of the link to its recipient.
    fn enqueue(
        &mut self,
        id: RequestId,
        to: Target,
        flow: Flow,
        body: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
    ) -> Result<(), RequestError> {
        let timeout = timeout.min(REQUEST_TIMEOUT_MAX);
        let deadline = io.now.mono + timeout;
        let request = OutgoingRequest {
            to,
            account: to.member(),
            flow,
            timeout,
            deadline,
            fails_at: deadline,
            stage: Stage::Resolving,
            is_pooled: false,
            body,
            stream: None,
            attempts: 0,
            waits: false,
            response: Vec::new(),
            charged: 0,
            #[cfg(test)]
            is_last_byte_withheld: false,
        };

        let budget = &mut self.budgets[request.size()];
        let is_local = to.member() == Some(io.transport.me());
        match to {
            // A ping is still sent, because its purpose is to find out whether the member is really
            // gone.
            Target::Member(member) if !is_local && io.view.is_gone(&member) => {
                return Err(RequestError::Unreachable(LinkError::NotLive));
            }
            Target::Member(member) | Target::Echo(member)
                if !is_local && io.is_unknown(&member) =>
            {
                return Err(RequestError::UnknownMember);
            }
            _ if !budget.admits(&request.account, &request.flow) => return Err(RequestError::Busy),
            _ => {}
        }

        budget.take(&request.account, &request.flow, request.cost());
        self.deadlines.insert((deadline, id));
        self.requests.insert(id, request);
        self.local += usize::from(is_local);

        match to {
            Target::Member(member) | Target::Echo(member) => self.admit(id, member, io),
            Target::Addr(addr) => io.dials.wait_for_owner(io.now, addr, id, io.transport),
        }
        Ok(())
    }

    /// Starts a request whose recipient is known, or holds it while its flow is overloaded.
    fn admit(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        let now = io.now.mono;

        request.is_pooled = self.shedder.is_pooled(&request.flow_key(to));
        match self.shedder.admit(request.flow_key(to), id, request.cost(), request.deadline, now) {
            Some(admitted) => self.start(id, admitted, io),
            None => {
                request.stage = Stage::Held;
                let fails_at = now + request.deadline.since(now) / SHED_HOLD_SHARE;
                self.reschedule(id, fails_at);
            }
        }
    }

    fn reschedule(&mut self, id: RequestId, fails_at: Mono) {
        let Some(request) = self.requests.get_mut(&id).filter(|it| it.fails_at != fails_at) else {
            return;
        };
        self.deadlines.remove(&(request.fails_at, id));
        self.deadlines.insert((fails_at, id));
        request.fails_at = fails_at;
    }

    /// Queues an admitted request for its share of the link, or passes it to the local handler.
    fn start(&mut self, id: RequestId, admitted: Admitted, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        let Some(to) = request.to.member() else { return };
        request.stage = Stage::Admitted(admitted);

        if to == io.transport.me() {
            request.attempts = 1;
            let token = RequestToken(id.0 | LOCAL);
            let topic = request.flow.topic.clone();
            io.events.push_back(NodeEvent::Request {
                token,
                from: to,
                topic,
                body: request.body.clone(),
            });
        } else {
            io.dials.wait_for_stream(to, request.class(), Waiter::Request(id));
        }

        let deadline = request.deadline;
        self.reschedule(id, deadline);
    }

    /// Completes a request to the local member with its handler's response.
    fn respond_locally(
        &mut self,
        id: RequestId,
        response: Result<Bytes, Failure>,
        io: &mut Io<'_>,
    ) {
        // Use the wire encoding, so that the same limits apply as between members.
        let (status, rest) = encode(response);
        self.complete(id, parse([&[status], &rest[..]].concat().into()), io);
    }

    /// Sends gossip to a connected neighbour and waits up to `timeout` for the response.
    pub(crate) fn gossip(
        &mut self,
        to: MemberId,
        content: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
    ) {
        let id = self.next_id();
        let flow = Flow::of_type(Purpose::Gossip.stream_type());
        let queued = self.enqueue(id, Target::Member(to), flow, content, timeout, io);
        if let Err(error) = queued {
            tracing::debug!(%to, %error, "skipping gossip");
        }
    }

    /// Sets the recipient of a request sent by address, once the member at that address is known
    /// and connected.
    pub(crate) fn set_owner(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) {
        if io.view.is_revoked(&to) {
            self.end(id, Err(RequestError::UnknownMember), io);
            return;
        }

        if let Some(request) = self.requests.get_mut(&id) {
            request.to = Target::Member(to);
            self.admit(id, to, io);
        }
    }

    fn next_id(&mut self) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        id
    }

    /// Opens a stream for a request. Returns `true` on success.
    pub(crate) fn open(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) -> bool {
        let Some(request) = self.requests.get_mut(&id) else { return false };
        let header =
            Header { flow: request.flow.clone(), len: request.body.len(), waits: request.waits };
        let Some(stream) = io.open_stream(to, &header, Owner::Out(id)) else { return false };

        io.dials.on_opened(to, &request.class(), Waiter::Request(id));
        io.uses.begin(stream.link, LinkUse::Request, io.transport);
        let is_counted = request.attempts == 0 && Purpose::of(&request.flow) != Purpose::Echo;
        io.counters.requests_out += u64::from(is_counted);

        request.stream = Some(stream);
        request.attempts += 1;
        if !request.waits {
            request.send_body(stream, io);
        }
        true
    }

    /// Ends or repeats a request whose recipient has stopped reading it.
    pub(crate) fn on_writable(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(stream) = self.requests.get(&id).and_then(|request| request.stream) else {
            return;
        };
        if let Some(reason) = io.transport.stream(stream).stopped() {
            self.on_reset(id, reason, io);
        }
    }

    fn on_reset(&mut self, id: RequestId, reason: Reset, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        let Some(to) = request.to.member() else { return };

        match reason {
            Reset::Busy
                if request.attempts < REQUEST_ATTEMPTS_MAX && request.response.is_empty() =>
            {
                request.close(false, io);
                request.waits = true;
                io.dials.wait_for_stream(to, request.class(), Waiter::Request(id));
            }
            Reset::Busy => self.end(id, Err(RequestError::Refused), io),
            Reset::Refused => {
                let class = request.class();
                self.end(id, Err(RequestError::Refused), io);

                // The queued requests would be refused too, or lost when a stopping peer closes its link.
                while let Some(Waiter::Request(id)) = io.dials.take_first(&to, &class) {
                    self.end(id, Err(RequestError::Refused), io);
                }
            }
            Reset::Dropped | Reset::Code(_) => self.end(id, Err(RequestError::Lost), io),
        }
    }

    #[cfg(test)]
    pub(crate) fn response_bytes(&self) -> usize {
        self.requests.values().map(|request| request.response.len()).sum()
    }

    /// Withholds the last byte of a request so that it stays incomplete.
    #[cfg(test)]
    pub(crate) fn withhold_last_byte(&mut self, id: RequestId) {
        if let Some(request) = self.requests.get_mut(&id) {
            request.is_last_byte_withheld = true;
        }
    }

    /// Reads up to `budget` bytes of the response and returns the number of bytes read.
    pub(crate) fn read(
        &mut self,
        id: RequestId,
        stream: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> usize {
        let Some(request) = self.requests.get_mut(&id) else { return 0 };
        let (read, outcome) = io.transport.stream(stream).read_all(budget, &mut request.response);
        io.counters.request_bytes_in += read as u64;

        if request.waits && request.response.first() == Some(&REPLY_CONTINUE) {
            request.response.remove(0);
            request.send_body(stream, io);
        }

        match outcome {
            _ if request.response.len() > request.response_max() => {
                self.end(id, Err(RequestError::ResponseTooLarge), io)
            }
            Read::Finished => {
                let response = std::mem::take(&mut request.response);
                self.end(id, parse(response.into()), io);
            }
            Read::Reset(reason) => self.on_reset(id, reason, io),
            Read::Bytes(_) | Read::Blocked => self.charge_response(id, io),
        }
        read
    }

    /// Charges the buffered response bytes to the responder. Exceeding the per-peer limit drops
    /// this response; exceeding the global limit drops the largest responses. Otherwise a peer that
    /// receives many requests could exhaust memory with responses that it never completes.
    fn charge_response(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        // The request has a stream, so its peer is known.
        let Some(from) = request.to.member() else { return };
        let before = std::mem::replace(&mut request.charged, request.response.len());
        self.responses.set(from, id, before, request.charged);

        if self.responses.usage(&from) > RESPONSE_BYTES_FROM_PEER {
            self.end(id, Err(RequestError::Lost), io);
        }
        while self.responses.total() > RESPONSE_BYTES_TOTAL {
            let Some((_, largest, _)) = self.responses.largest() else { return };
            self.end(largest, Err(RequestError::Lost), io);
        }
    }

    /// Fails all requests whose deadline has passed.
    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.end(id, Err(RequestError::Timeout), io);
        }
    }

    pub(crate) fn end_all(&mut self, io: &mut Io<'_>) {
        // The held requests must not start.
        self.shedder = Shedder::default();

        while let Some((&id, request)) = self.requests.first_key_value() {
            let error = if request.may_have_arrived(io) {
                RequestError::Cancelled
            } else {
                RequestError::Stopped
            };
            self.end(id, Err(error), io);
        }
    }

    /// Ends a request and reports the result. Does nothing if the request has already completed.
    pub(crate) fn end(
        &mut self,
        id: RequestId,
        mut result: Result<Bytes, RequestError>,
        io: &mut Io<'_>,
    ) {
        let Some(request) = self.requests.get(&id) else { return };
        let is_handled_locally =
            request.attempts > 0 && request.to.member() == Some(io.transport.me());
        if result.is_err() && !request.may_have_arrived(io) {
            result = result.map_err(|error| request.unsent_error(error, io));
        }

        self.complete(id, result, io);
        if is_handled_locally {
            io.events.push_back(NodeEvent::Cancelled { token: RequestToken(id.0 | LOCAL) });
        }
    }

    /// Releases everything that a request holds, and reports `result`.
    fn complete(&mut self, id: RequestId, result: Result<Bytes, RequestError>, io: &mut Io<'_>) {
        let Some(mut request) = self.requests.remove(&id) else { return };
        self.deadlines.remove(&(request.fails_at, id));
        self.budgets[request.size()].release(&request.account, &request.flow, request.cost());
        self.local -= usize::from(request.account == Some(io.transport.me()));

        let from = request.to.member();
        tracing::trace!(?id, ?from, error = ?result.as_ref().err(), "request ended");
        if let Some(from) = from {
            self.responses.set(from, id, request.charged, 0);
        }

        let verdict = request.verdict(&result, io);
        match (request.stream, request.to) {
            (Some(_), _) => request.close(result.is_ok(), io),
            (None, Target::Member(to) | Target::Echo(to)) => {
                io.dials.remove_waiter(&to, &request.class(), Waiter::Request(id))
            }
            (None, Target::Addr(addr)) => io.dials.remove_addr_waiter(addr, id),
        }

        if let Some(to) = from {
            self.update_load(id, &request, to, verdict, io);
        }

        match (Purpose::of(&request.flow), from, result) {
            (Purpose::Request | Purpose::Echo, from, result) => {
                io.events.push_back(NodeEvent::Reply { id, from, result });
            }
            (Purpose::Gossip, Some(from), Ok(body)) => {
                io.events.push_back(NodeEvent::GossipReply { from, body })
            }
            (Purpose::Gossip, ..) => {}
        }
    }

    /// Tells the shedder that a request has ended, and starts the held requests that now fit.
    fn update_load(
        &mut self,
        id: RequestId,
        request: &OutgoingRequest,
        to: MemberId,
        verdict: Verdict,
        io: &mut Io<'_>,
    ) {
        let key = request.flow_key(to);
        let now = io.now.mono;

        match request.stage {
            Stage::Resolving => {}
            Stage::Held => self.shedder.remove_held(&key, id, request.fails_at <= now, now),
            Stage::Admitted(admitted) => self.shedder.on_end(&key, to, admitted, verdict, now),
        }

        while let Some((id, admitted)) = self.shedder.release(&key, now) {
            self.start(id, admitted, io);
        }
    }
}

/// Decodes a response. A malformed response is reported as [`RequestError::Lost`].
fn parse(mut response: Bytes) -> Result<Bytes, RequestError> {
    match response.first() {
        Some(&REPLY_BODY) => {
            response.advance(1);
            Ok(response)
        }
        Some(&REPLY_FAILURE) => match response[1..].split_first_chunk::<4>() {
            Some((code, text)) => {
                let text = &text[..text.len().min(FAILURE_TEXT_MAX)];
                let text = String::from_utf8_lossy(text).into_owned();
                Err(RequestError::Remote(Failure::new(u32::from_be_bytes(*code), text)))
            }
            None => Err(RequestError::Lost),
        },
        Some(&REPLY_TOO_LARGE) => Err(RequestError::ResponseTooLarge),
        _ => Err(RequestError::Lost),
    }
}
