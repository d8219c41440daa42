//! Outgoing requests. Those to the local member need no link, but produce the same events.

use super::{
    Purpose,
    ledger::Ledger,
    links::{self, LinkQueues, Route},
    response::{encode, parse},
};
use crate::{
    app::{
        api::{CallError, Failure, RequestId, RequestToken},
        dials::{Class, LinkUse, Waiter},
        event::NodeEvent,
        io::{Io, Owner},
        permits::{Call, Permits},
        queue::{Exit, Verdict},
        stream_type::{Header, REPLY_CONTINUE},
    },
    diagnostics::stats::Queue,
    limits::{
        fair::{Budget, Usage},
        *,
    },
    transport::{Read, Reset, StreamKey},
    types::flow::{BySize, Flow, Size},
};
use bytes::Bytes;
use ifrit_core::{LinkError, MemberId, Mono};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// Marks the token of a request to the local member, whose other bits are the request's id.
const LOCAL: u64 = 1 << 63;

fn local_token(id: RequestId) -> RequestToken {
    RequestToken(id.0 | LOCAL)
}

/// Returns the request to the local member that a token stands for, if it does.
pub(super) fn local_request(token: RequestToken) -> Option<RequestId> {
    (token.0 & LOCAL != 0).then_some(RequestId(token.0 & !LOCAL))
}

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

#[derive(Debug)]
struct OutgoingRequest {
    to: Target,
    /// The recipient to whose share of the budget the request is charged. `None` stands for all
    /// addresses.
    account: Option<MemberId>,
    flow: Flow,
    deadline: Mono,
    body: Bytes,
    stream: Option<StreamKey>,
    /// Number of streams that have been opened for the request, or 1 while the local handler has
    /// it.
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

    fn route(&self, peer: MemberId) -> Route {
        Route { peer, flow: self.flow.clone(), size: self.size() }
    }

    /// Returns `true` unless the recipient certainly lacks a part of the body, and so cannot have
    /// run its handler.
    fn may_have_arrived(&self, id: RequestId, io: &mut Io<'_>) -> bool {
        if io.dispatcher.is_waiting(local_token(id)) {
            return false;
        }

        let is_flushed = |stream| io.transport.stream(stream).is_flushed();
        self.attempts > 0 && !self.waits && self.stream.is_none_or(is_flushed)
    }

    /// Replaces an error that says that the handler may have run, for a request that was not sent.
    fn unsent_error(&self, error: CallError, io: &Io<'_>) -> CallError {
        let is_gone = self.to.member().is_some_and(|to| io.view.is_gone(&to));
        match error {
            CallError::Timeout => CallError::NotSent,
            CallError::Lost if is_gone => CallError::Unreachable(LinkError::NotLive),
            CallError::Lost => CallError::Unreachable(LinkError::TimedOut),
            error => error,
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

        // The response may arrive before the request is fully sent, which would leave the sending
        // half open.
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
    pub(super) permits: Permits<RequestId>,
    /// The requests whose body has not been acknowledged.
    links: LinkQueues<RequestId>,
    /// The number of each route's requests whose body waits until the recipient asks for it.
    deferred: Usage<Route>,
    /// The number of the application's requests for each account, which excludes gossip.
    awaited: Usage<Option<MemberId>>,
}

impl OutgoingRequests {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            next: 0,
            requests: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            budgets: BySize::new(|_| Budget::new(capacity)),
            responses: Ledger::default(),
            permits: Permits::default(),
            links: LinkQueues::default(),
            deferred: Usage::default(),
            awaited: Usage::default(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let timeout = self.deadlines.first().map(|(at, _)| *at);
        [timeout, self.permits.deadline(), self.links.deadline()].into_iter().flatten().min()
    }

    /// Returns the numbers of the application's pending requests to the local member, and to all
    /// members.
    pub(crate) fn unfinished(&self, me: MemberId) -> (usize, usize) {
        (self.awaited.of(&Some(me)), self.awaited.total())
    }

    pub(crate) fn forget_peers(&mut self, now: Mono) {
        self.permits.forget_peers(now);
    }

    /// Returns the size of the requests in the fuller size class.
    pub(crate) fn queue(&self) -> Queue {
        let depth = self.budgets.iter().map(Budget::used).max().unwrap_or(0);
        let limit =
            self.budgets[Size::Large].capacity().saturating_add(CALL_OVERHEAD + REQUEST_MAX);
        Queue { name: "outgoing request bytes", depth, limit }
    }

    /// Admits a request and queues it for its share of the link to its recipient.
    pub(super) fn enqueue(
        &mut self,
        id: RequestId,
        to: Target,
        flow: Flow,
        body: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
    ) -> Result<(), CallError> {
        let deadline = io.now.mono + timeout.min(REQUEST_TIMEOUT_MAX);
        let request = OutgoingRequest {
            to,
            account: to.member(),
            flow,
            deadline,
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
                return Err(CallError::Unreachable(LinkError::NotLive));
            }
            Target::Member(member) | Target::Echo(member)
                if !is_local && io.is_unknown(&member) =>
            {
                return Err(CallError::UnknownMember);
            }
            _ if !budget.admits(&request.account, &request.flow) => return Err(CallError::Busy),
            _ => {}
        }

        budget.take(&request.account, &request.flow, request.cost());
        if Purpose::of(&request.flow) != Purpose::Gossip {
            self.awaited.add(&request.account, 1);
        }
        self.deadlines.insert((deadline, id));
        self.requests.insert(id, request);

        match to {
            Target::Member(member) | Target::Echo(member) => self.admit(id, member, io),
            Target::Addr(addr) => io.dials.wait_for_owner(io.now, addr, id, io.transport),
        }
        Ok(())
    }

    /// Starts a request whose recipient is known, unless it must wait for a permit.
    fn admit(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) {
        let Some(OutgoingRequest { flow, deadline, .. }) = self.requests.get(&id) else { return };
        if Purpose::of(flow) != Purpose::Request
            || self.permits.enter(id, &flow.topic, to, *deadline, io.now.mono)
        {
            self.start(id, io);
        }
    }

    /// Queues a request for its link, or for the local handler.
    fn start(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&id) else { return };
        let Some(to) = request.to.member() else { return };

        if to == io.transport.me() {
            if let Err(failure) = io.dispatcher.check(&request.flow.topic) {
                return self.complete(id, Err(CallError::Remote(failure)), io);
            }

            request.attempts = 1;
            let (topic, body) = (request.flow.topic.clone(), request.body.clone());
            let call = Call { token: local_token(id), from: to, topic, body };
            io.dispatcher.submit(call, request.deadline, io.now.mono, io.events);
            return;
        }

        let route = request.route(to);
        let window = window(&route, &self.deferred, io);
        if self.links.enter((id, request.body.len()), route, window, request.deadline, io) {
            self.wait_for_stream(id, io);
        }
    }

    fn wait_for_stream(&self, id: RequestId, io: &mut Io<'_>) {
        let Some(request) = self.requests.get(&id) else { return };
        let Some(to) = request.to.member() else { return };
        io.dials.wait_for_stream(to, request.class(), Waiter::Request(id));
    }

    /// Starts or sheds one request whose wait has ended. Returns `false` if there is none.
    pub(super) fn advance(&mut self, io: &mut Io<'_>) -> bool {
        let now = io.now.mono;
        if let Some((id, verdict)) = self.permits.next(now) {
            match verdict {
                Verdict::Admitted => self.start(id, io),
                Verdict::Shed => self.end(id, Err(CallError::Busy), io),
            }
            return true;
        }

        match self.links.next(now, |route| window(route, &self.deferred, io)) {
            Some((id, Verdict::Admitted)) => self.wait_for_stream(id, io),
            Some((id, Verdict::Shed)) => self.end(id, Err(CallError::Busy), io),
            None => return false,
        }
        true
    }

    /// See [`LinkQueues::on_idle`].
    pub(crate) fn on_link_idle(&mut self, to: MemberId, io: &mut Io<'_>) {
        for id in self.links.on_idle(to, |route, io| window(route, &self.deferred, io), io) {
            self.wait_for_stream(id, io);
        }
    }

    /// Fails the requests to a member that wait for a permit, or for their link's window.
    pub(crate) fn fail_queued(&mut self, to: MemberId, error: LinkError, io: &mut Io<'_>) {
        for id in [self.permits.waiting(&to), self.links.waiting(to)].concat() {
            self.end(id, Err(CallError::Unreachable(error)), io);
        }
    }

    /// Fails a request to the local member that has waited too long for its handler.
    pub(super) fn shed_locally(&mut self, id: RequestId, io: &mut Io<'_>) {
        self.complete(id, Err(CallError::Busy), io);
    }

    /// Completes a request to the local member with its handler's response.
    pub(super) fn respond_locally(
        &mut self,
        id: RequestId,
        response: Result<Bytes, Failure>,
        io: &mut Io<'_>,
    ) {
        io.dispatcher.release(local_token(id), Exit::Done, io.now.mono);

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
            self.end(id, Err(CallError::UnknownMember), io);
            return;
        }

        if let Some(request) = self.requests.get_mut(&id) {
            request.to = Target::Member(to);
            self.admit(id, to, io);
        }
    }

    pub(crate) fn next_id(&mut self) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        id
    }

    /// Opens a stream for a request. Returns `true` on success.
    pub(crate) fn open(&mut self, id: RequestId, to: MemberId, io: &mut Io<'_>) -> bool {
        let Some(request) = self.requests.get_mut(&id) else { return false };
        let header = Header {
            flow: request.flow.clone(),
            len: request.body.len(),
            waits: request.waits,
            time: request.deadline.since(io.now.mono),
        };
        let Some(stream) = io.open_stream(to, &header, Owner::Out(id)) else { return false };

        io.dials.on_opened(to, &request.class(), Waiter::Request(id));
        self.links.on_changed(&request.route(to));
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

    /// Handles a request whose recipient has acknowledged its body, or has stopped reading it.
    pub(crate) fn on_writable(&mut self, id: RequestId, io: &mut Io<'_>) {
        let Some(stream) = self.requests.get(&id).and_then(|request| request.stream) else {
            return;
        };
        if let Some(reason) = io.transport.stream(stream).stopped() {
            self.on_reset(id, reason, io);
        } else if !io.transport.stream(stream).is_sending() {
            self.links.exit(id, Exit::Done, io.now.mono);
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
                if !std::mem::replace(&mut request.waits, true) {
                    self.deferred.add(&request.route(to), 1);
                }
                io.dials.wait_for_stream(to, request.class(), Waiter::Request(id));
            }
            Reset::Busy => self.end(id, Err(CallError::Refused), io),
            Reset::Refused => {
                let (class, route) = (request.class(), request.route(to));
                self.end(id, Err(CallError::Refused), io);

                // The queued requests would be refused too, or lost when a stopping peer closes its
                // link.
                while let Some(Waiter::Request(id)) = io.dials.take_first(&to, &class) {
                    self.end(id, Err(CallError::Refused), io);
                }
                let mut queued = self.links.waiting_on(&route);
                if Purpose::of(&route.flow) == Purpose::Request {
                    queued.extend(self.permits.waiting_on(&route.flow.topic, &to));
                }
                for id in queued {
                    self.end(id, Err(CallError::Refused), io);
                }
            }
            Reset::Dropped | Reset::Code(_) => self.end(id, Err(CallError::Lost), io),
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

        if request.waits
            && request.response.first() == Some(&REPLY_CONTINUE)
            && let Some(to) = request.to.member()
        {
            self.deferred.remove(&request.route(to), 1);
            self.links.on_changed(&request.route(to));

            request.response.remove(0);
            request.send_body(stream, io);
        }

        match outcome {
            _ if request.response.len() > request.response_max() => {
                self.end(id, Err(CallError::ResponseTooLarge), io)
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
            self.end(id, Err(CallError::Lost), io);
        }
        while self.responses.total() > RESPONSE_BYTES_TOTAL {
            let Some((_, largest, _)) = self.responses.largest() else { return };
            self.end(largest, Err(CallError::Lost), io);
        }
    }

    /// Fails all requests whose deadline has passed.
    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.end(id, Err(CallError::Timeout), io);
        }
    }

    pub(crate) fn end_all(&mut self, io: &mut Io<'_>) {
        while let Some((&id, request)) = self.requests.first_key_value() {
            let error = if request.may_have_arrived(id, io) {
                CallError::Cancelled
            } else {
                CallError::Stopped
            };
            self.end(id, Err(error), io);
        }
    }

    /// Ends a request and reports the result. Does nothing if the request has already completed.
    pub(crate) fn end(
        &mut self,
        id: RequestId,
        mut result: Result<Bytes, CallError>,
        io: &mut Io<'_>,
    ) {
        let Some(request) = self.requests.get(&id) else { return };
        let is_handled_locally =
            request.attempts > 0 && request.to.member() == Some(io.transport.me());
        if result.is_err() && !request.may_have_arrived(id, io) {
            result = result.map_err(|error| request.unsent_error(error, io));
        }

        let exit = exit_of(&result);
        self.complete(id, result, io);
        if is_handled_locally {
            io.dispatcher.cancel(local_token(id), exit, io.now.mono, io.events);
        }
    }

    /// Releases everything that a request holds, and reports `result`.
    fn complete(&mut self, id: RequestId, result: Result<Bytes, CallError>, io: &mut Io<'_>) {
        let Some(mut request) = self.requests.remove(&id) else { return };
        self.deadlines.remove(&(request.deadline, id));
        self.budgets[request.size()].release(&request.account, &request.flow, request.cost());

        let from = request.to.member();
        tracing::trace!(?id, ?from, error = ?result.as_ref().err(), "request ended");
        if let Some(from) = from {
            self.responses.set(from, id, request.charged, 0);
        }

        match (request.stream, request.to) {
            (Some(_), _) => request.close(result.is_ok(), io),
            (None, Target::Member(to) | Target::Echo(to)) => {
                io.dials.remove_waiter(&to, &request.class(), Waiter::Request(id))
            }
            (None, Target::Addr(addr)) => io.dials.remove_addr_waiter(addr, id),
        }

        self.leave_queues(id, &request, exit_of(&result), io.now.mono);

        match (Purpose::of(&request.flow), from, result) {
            (Purpose::Request | Purpose::Echo, from, result) => {
                self.awaited.remove(&request.account, 1);
                io.events.push_back(NodeEvent::Reply { id, from, result });
            }
            (Purpose::Gossip, Some(from), Ok(body)) => {
                io.events.push_back(NodeEvent::GossipReply { from, body })
            }
            (Purpose::Gossip, ..) => {}
        }
    }

    /// Removes a request that has ended from its queues, and records its outcome.
    fn leave_queues(&mut self, id: RequestId, request: &OutgoingRequest, exit: Exit, now: Mono) {
        self.permits.exit(id, exit, now);
        self.links.exit(id, exit, now);

        if let Some(to) = request.to.member().filter(|_| request.waits) {
            self.deferred.remove(&request.route(to), 1);
            self.links.on_changed(&request.route(to));
        }
    }
}

/// Returns the bytes of requests that a route may have unacknowledged.
fn window(route: &Route, deferred: &Usage<Route>, io: &Io<'_>) -> usize {
    // Requests that wait for a stream, or for the recipient's memory, are never shed. So further
    // ones wait here.
    let class = Class::Requests(route.flow.clone(), route.size);
    let is_blocked = io.dials.is_blocked(&route.peer, &class) || deferred.of(route) > 0;

    if is_blocked { 0 } else { links::window(route, io) }
}

fn exit_of(result: &Result<Bytes, CallError>) -> Exit {
    match result {
        Err(CallError::Timeout | CallError::NotSent | CallError::Cancelled) => Exit::Abandoned,
        _ => Exit::Done,
    }
}
