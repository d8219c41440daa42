//! The application layer of a node: requests, message streams, gossip, broadcasts and signatures.
//!
//! [`App`] owns the state. A [`Session`] borrows it together with the transport and the view,
//! routes transport events to the component that owns each QUIC stream, and backs the public
//! handles [`Requests`] and [`Stream`].
//!
//! The first byte of every bidirectional QUIC stream is its type (`stream_type`). Adding a type
//! requires an [`Owner`] variant, an arm in each match on `Owner` in this file, and an arm in
//! `Parts::accept`. Each type has its own per-peer quota, so that no type can starve another. The
//! QUIC stream limit is the sum of these quotas
//! ([`PEER_STREAMS_MAX`](crate::limits::PEER_STREAMS_MAX)).
//!
//! The crate documentation lists the delivery guarantees. `tests/library` checks them under packet
//! loss, partitions and restarts.

mod api;
mod broadcast;
mod dials;
mod directory;
mod event;
mod io;
mod outbox;
mod permits;
mod queue;
mod requests;
mod sign;
mod stream_type;
mod streams;
#[cfg(test)]
mod tests;

pub use self::{
    api::{
        BroadcastError, CallError, Failure, RequestId, RequestToken, StreamError, StreamId,
        Unfinished,
    },
    event::{Broadcast, NodeEvent, StreamEvent},
    requests::{Requests, Target},
    sign::{AppSigner, SignatureStatus},
    streams::{Received, Sent, Stream},
};
pub(crate) use self::{broadcast::Quorum, directory::Directory};

use self::{
    broadcast::Disseminator,
    dials::{Dials, LinkUses, Waiter},
    io::{Io, Owner, StreamTable},
    outbox::Outbox,
    permits::Dispatcher,
    requests::{Gossip, IncomingRequests, OutgoingRequests},
    stream_type::Header,
    streams::{Framing, LocalStreams, MessageStreams},
};
use crate::{
    Code,
    diagnostics::{
        offenders::{Offence, Offenders},
        stats::{AppCounters, Queue},
    },
    limits::*,
    transport::{LinkEvent, LinkKey, Read, Reset, StreamKey, Transport},
    types::topic::Topic,
};
use bytes::Bytes;
use ifrit_core::{LinkError, MemberId, Mono, Now, Refused};
use std::{collections::VecDeque, fmt, time::Duration};

#[derive(Debug)]
pub(crate) struct App {
    signer: AppSigner,
    parts: Parts,
    streams: StreamTable,
    uses: LinkUses,
    dials: Dials,
    dispatcher: Dispatcher,
    events: VecDeque<NodeEvent>,
    counters: AppCounters,
}

/// The components that use streams. Their shared state is in [`Io`].
#[derive(Debug)]
struct Parts {
    outgoing: OutgoingRequests,
    incoming: IncomingRequests,
    outbox: Outbox,
    local_streams: LocalStreams,
    gossip: Gossip,
    messages: MessageStreams,
    framing: Framing,
    disseminator: Disseminator,
    /// Whether the node has stopped, in which case new operations fail.
    is_closed: bool,
}

impl Parts {
    /// Hands an incoming stream to the component for its type, or returns the reason to refuse it.
    fn accept(
        &mut self,
        key: StreamKey,
        from: MemberId,
        header: Header,
        io: &mut Io<'_>,
    ) -> Result<Owner, Reset> {
        let owner = match header.flow.stream_type {
            stream_type::BROADCAST => self.disseminator.accept(key, from, io),
            stream_type::CREDIT => self.messages.credit.accept(key, from),
            stream_type::ECHO => return self.incoming.accept(key, from, header, io),
            // The remaining types bring new work for the application.
            _ if self.incoming.is_draining() => None,
            stream_type::REQUEST | stream_type::GOSSIP => {
                return self.incoming.accept(key, from, header, io);
            }
            stream_type::MESSAGES => self.messages.enqueue(key, from, header.flow, io),
            _ => None,
        };
        owner.ok_or(Reset::Refused)
    }

    /// Fails the requests and streams to a member that have not started.
    fn fail_waiters(&mut self, to: MemberId, error: LinkError, io: &mut Io<'_>) {
        self.outgoing.fail_queued(to, error, io);

        for waiter in io.dials.take_waiters(&to) {
            match waiter {
                Waiter::Request(id) => {
                    self.outgoing.end(id, Err(CallError::Unreachable(error)), io)
                }
                Waiter::Stream(id) => self.messages.fail(id, StreamError::Unreachable(error), io),
            }
        }
    }
}

impl App {
    pub(crate) fn new(
        signer: AppSigner,
        limits: &NodeLimits,
        gossip_interval: Option<Duration>,
    ) -> Self {
        let parts = Parts {
            outgoing: OutgoingRequests::new(limits.outgoing_bytes),
            incoming: IncomingRequests::new(limits.response_bytes),
            outbox: Outbox::new(limits.outgoing_bytes),
            local_streams: LocalStreams::new(limits.outgoing_bytes),
            gossip: Gossip::new(signer.cluster(), gossip_interval),
            messages: MessageStreams::new(limits.outgoing_bytes),
            framing: Framing::default(),
            disseminator: Disseminator::new(signer.clone(), limits.broadcast_bytes),
            is_closed: false,
        };

        Self {
            signer,
            parts,
            streams: StreamTable::default(),
            uses: LinkUses::default(),
            dials: Dials::default(),
            dispatcher: Dispatcher::new(limits.handler_timeout),
            events: VecDeque::new(),
            counters: AppCounters::default(),
        }
    }

    pub(crate) fn session<'a>(
        &'a mut self,
        now: Now,
        transport: &'a mut Transport,
        view: &'a dyn Directory,
        offenders: &'a mut Offenders,
    ) -> Session<'a> {
        let Self { parts, streams, uses, dials, dispatcher, events, counters, .. } = self;
        Session {
            parts,
            io: Io {
                now,
                transport,
                view,
                streams,
                uses,
                dials,
                dispatcher,
                events,
                counters,
                offenders,
            },
        }
    }

    pub(crate) fn signer(&self) -> &AppSigner {
        &self.signer
    }

    pub(crate) fn next_event(&mut self) -> Option<NodeEvent> {
        self.events.pop_front().or_else(|| {
            // Wake streams blocked on memory one at a time, so that the application can read each
            // stream before the next is woken.
            let id = self.parts.framing.wake_next()?;
            Some(NodeEvent::Stream(StreamEvent::Readable { id }))
        })
    }

    /// Returns the time at which [`Session::wake`] must be called.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let Parts { outgoing, incoming, messages, disseminator, gossip, .. } = &self.parts;
        [
            outgoing.deadline(),
            incoming.deadline(),
            self.parts.outbox.deadline(),
            self.dispatcher.deadline(),
            messages.deadline(),
            disseminator.deadline(),
            gossip.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns `true` if a stream has data that was not read in this turn, or if a waiting stream
    /// may now open.
    pub(crate) fn has_backlog(&self) -> bool {
        self.streams.has_readable() || self.parts.messages.has_deferred() || self.dials.has_ready()
    }

    /// Returns the next member to whom requests or streams need a working link. Pass the outcome to
    /// [`Session::on_link_result`].
    pub(crate) fn next_needed_link(&mut self) -> Option<MemberId> {
        self.dials.next_needed()
    }

    /// Returns `true` if any request or message stream uses this link.
    pub(crate) fn uses(&self, peer: &MemberId, link: LinkKey) -> bool {
        self.uses.contains(link) || self.parts.incoming.is_serving(peer, link)
    }

    /// Returns the peers that requests or message streams have used since the last call.
    pub(crate) fn take_used(&mut self, transport: &Transport) -> Vec<MemberId> {
        let Self { streams, uses, parts, .. } = self;
        let is_used =
            |peer: &MemberId, link| uses.contains(link) || parts.incoming.is_serving(peer, link);
        streams.take_used(|peer| transport.links_to(peer).any(|link| is_used(peer, link)))
    }

    /// Drops the queues' state for peers that no longer use them.
    pub(crate) fn forget_peers(&mut self, now: Mono) {
        self.dispatcher.forget_peers(now);
        self.parts.outgoing.forget_peers(now);
    }

    /// Returns `true` if a cancelled request has had no response in time, since the last call.
    pub(crate) fn take_expired_permit(&mut self) -> bool {
        self.dispatcher.take_expired()
    }

    pub(crate) fn is_broadcast_due(&self, now: Mono) -> bool {
        self.parts.outbox.is_broadcast_due(now)
    }

    /// Returns a message to offer to the core. Pass the result to [`Session::on_message_offered`].
    pub(crate) fn next_message(&mut self) -> Option<(RequestId, MemberId, Bytes)> {
        self.parts.outbox.next_message()
    }

    /// Handles a view change, which may affect the ring neighbours.
    pub(crate) fn on_members_changed(&mut self) {
        self.parts.disseminator.on_members_changed();
    }

    /// Records that the cluster has no other member.
    pub(crate) fn on_alone(&mut self, now: Mono) {
        self.parts.disseminator.broadcasts.on_alone(now);
    }

    /// Sets the gossip content; `None` stops gossiping. Returns `false` if the content is too
    /// large.
    pub(crate) fn set_gossip(&mut self, content: Option<Bytes>) -> bool {
        self.parts.gossip.set(content)
    }

    /// Returns the accepted work that is not complete yet. Takes O(streams) time.
    pub(crate) fn unfinished(&self, me: MemberId, quorum: &Quorum) -> Unfinished {
        let Parts { incoming, outgoing, outbox, messages, disseminator, .. } = &self.parts;
        let (local_requests, outgoing_requests) = outgoing.unfinished(me);
        let (waiting_messages, waiting_broadcasts) = outbox.unfinished();
        Unfinished {
            broadcasts: waiting_broadcasts + disseminator.broadcasts.unconfirmed(quorum),
            messages: waiting_messages,
            requests: incoming.unfinished() + local_requests,
            outgoing_requests,
            streams: messages.unfinished_incoming(),
            outgoing_streams: messages.unfinished_outgoing(),
            ..Unfinished::default()
        }
    }

    /// Resumes broadcast delivery from the positions that an earlier generation has saved.
    pub(crate) fn restore_broadcasts(&mut self, now: Now, saved: &[u8], wants_history: bool) {
        self.parts.disseminator.broadcasts.restore(now, saved, wants_history);
    }

    /// Returns the position up to which each author's broadcasts have been delivered.
    pub(crate) fn delivered_broadcasts(&self) -> Vec<u8> {
        self.parts.disseminator.delivered()
    }

    pub(crate) fn redeliver_after_restart(&mut self, broadcast: &crate::Broadcast) {
        self.parts.disseminator.redeliver_after_restart(broadcast);
    }

    /// Leaves the broadcasts that the event loop has not polled yet to the member's next
    /// generation.
    pub(crate) fn withhold_broadcasts(&mut self) {
        self.events.retain(|event| {
            let NodeEvent::Broadcast(broadcast) = event else { return true };
            self.parts.disseminator.redeliver_after_restart(broadcast);

            // An equivocation is reported now, because the next generation may never see both of
            // its messages.
            matches!(broadcast, crate::Broadcast::Equivocation { .. })
        });
    }

    pub(crate) fn counters(&self) -> AppCounters {
        self.counters
    }

    pub(crate) fn queues(&self) -> [Queue; 3] {
        let Parts { outgoing, incoming, disseminator, .. } = &self.parts;
        [
            outgoing.queue(),
            incoming.queue(),
            Queue {
                name: "stored broadcast bytes",
                depth: disseminator.stored_bytes(),
                limit: disseminator.capacity(),
            },
        ]
    }

    /// Returns the number of bytes buffered for incoming requests and for their responses.
    #[cfg(test)]
    pub(crate) fn buffered_bytes(&self) -> (usize, usize) {
        (self.parts.incoming.queue().depth, self.parts.incoming.response_bytes())
    }

    #[cfg(test)]
    pub(crate) fn stream_count(&self) -> usize {
        self.streams.len()
    }
}

/// The application layer with access to the transport and the view.
pub(crate) struct Session<'a> {
    parts: &'a mut Parts,
    io: Io<'a>,
}

impl fmt::Debug for Session<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("now", &self.io.now).finish_non_exhaustive()
    }
}

impl<'a> Session<'a> {
    pub(crate) fn requests(self) -> Requests<'a> {
        Requests(self)
    }

    /// Returns a handle to a message stream. Reads are charged to `budget`.
    pub(crate) fn stream(self, id: StreamId, budget: &'a mut usize) -> Stream<'a> {
        Stream { session: self, id, budget }
    }

    /// Opens a message stream. Exactly one [`StreamEvent::Connected`] follows.
    pub(crate) fn open_stream(
        &mut self,
        to: MemberId,
        topic: Topic,
        timeout: Duration,
    ) -> StreamId {
        if to == self.io.transport.me() && !self.parts.is_closed {
            return self.parts.local_streams.open(to, topic, self.io.events);
        }

        let id = self.parts.messages.open(to, topic, timeout, self.parts.is_closed, &mut self.io);
        self.open_ready();
        id
    }

    /// Queues a message. Exactly one [`NodeEvent::Sent`] follows.
    pub(crate) fn send(&mut self, to: MemberId, body: Bytes, timeout: Duration) -> RequestId {
        let Self { parts, io } = self;
        let id = parts.outgoing.next_id();
        let queued = match parts.is_closed {
            true => Err(CallError::Stopped),
            false => parts.outbox.add_message(id, to, body, timeout, io.now.mono),
        };

        io.events.extend(queued.err().map(|error| NodeEvent::Sent { id, to, result: Err(error) }));
        id
    }

    pub(crate) fn on_message_offered(&mut self, id: RequestId, result: Result<(), Refused>) {
        self.parts.outbox.on_offered(id, result, self.io.now.mono, self.io.events);
    }

    pub(crate) fn on_message_ended(&mut self, id: RequestId, result: Result<(), CallError>) {
        self.parts.outbox.on_sent(id, result, self.io.events);
    }

    /// Queues a broadcast. Exactly one [`NodeEvent::Published`] follows.
    pub(crate) fn broadcast(&mut self, topic: Topic, body: Bytes) -> RequestId {
        let Self { parts, io } = self;
        let id = parts.outgoing.next_id();
        let queued = match parts.is_closed {
            true => Err(BroadcastError::Stopped),
            false => parts.outbox.add_broadcast(id, topic, body, io.now.mono),
        };

        io.events.extend(queued.err().map(|error| NodeEvent::Published { id, result: Err(error) }));
        id
    }

    /// Sends the waiting broadcasts that fit, or fails them if the member `has_left`. Returns `true` if
    /// one of them has an outcome.
    pub(crate) fn publish(&mut self, has_left: bool) -> bool {
        let Self { parts, io } = self;
        let outcomes = parts.outbox.publish(io.now.mono, |topic, body| match has_left {
            true => Err(BroadcastError::Stopped),
            false => parts.disseminator.publish(io, topic, body),
        });

        let has_outcomes = !outcomes.is_empty();
        io.events.extend(outcomes);
        has_outcomes
    }

    /// Starts a turn: handles expired timers and resumes the streams deferred when the previous
    /// turn's budget ran out.
    pub(crate) fn wake(&mut self) {
        self.parts.outgoing.wake(&mut self.io);
        self.parts.incoming.wake(&mut self.io);
        self.parts.outbox.wake(self.io.now.mono, self.io.events);
        self.open_ready();

        self.parts.messages.wake(&mut self.io);
        self.parts.disseminator.wake(&mut self.io);
        self.parts.gossip.wake(&mut self.parts.outgoing, &mut self.io);
        self.open_ready();

        self.parts.messages.resume_deferred(self.io.events);
    }

    /// Writes pending broadcast frames, so that they share a packet with the ping that is about to
    /// be sent.
    pub(crate) fn on_ping(&mut self, to: MemberId) {
        self.parts.disseminator.on_ping(to, &mut self.io);
    }

    /// Refuses the work from peers that is new or waits for capacity, and asks neighbours to confirm
    /// the local member's broadcasts.
    pub(crate) fn drain(&mut self) {
        self.parts.gossip.set(None);
        self.parts.incoming.refuse_unstarted(false, &mut self.io);
        self.parts.messages.refuse_waiting(&mut self.io);
        self.parts.disseminator.drain(&mut self.io);
    }

    /// Refuses the requests that have still not reached the application.
    pub(crate) fn end_drain(&mut self) {
        self.parts.incoming.refuse_unstarted(true, &mut self.io);
    }

    /// Opens or fails the requests and streams that were waiting for a working link.
    pub(crate) fn on_link_result(&mut self, member: MemberId, result: Result<(), LinkError>) {
        let Self { parts, io } = self;
        match result {
            Ok(()) if io.transport.is_up(&member) => io.dials.set_ready(member),
            // The link has been lost in the meantime. Its `Down` event requests another link.
            Ok(()) => {}
            Err(error) => parts.fail_waiters(member, error, io),
        }
        self.open_ready();
    }

    /// Asks for another link for the requests and streams that have not started, because the core
    /// has closed their link.
    pub(crate) fn on_disconnected(&mut self, member: MemberId) {
        self.on_link_event(&LinkEvent::Down { member });
    }

    /// Fails the requests and streams that have not started. A member that has left may still
    /// respond to the others.
    pub(crate) fn on_member_left(&mut self, member: MemberId) {
        self.parts.fail_waiters(member, LinkError::NotLive, &mut self.io);
        self.advance_queues();
    }

    /// Ends the streams that a member has opened with a role that it has since lost, because a
    /// handler checks the roles only once.
    pub(crate) fn on_grant_changed(&mut self, member: MemberId) {
        let Self { parts, io } = self;
        for id in parts.messages.with_lost_role(&member, io) {
            parts.framing.drop_outgoing(id);
            parts.framing.drop_incoming(id);
            parts.messages.abort(id, Reset::Code(Code::Forbidden.into()), io);
        }
    }

    /// Fails the requests and streams of a member that is down. After a will or a revocation, its
    /// link stays open for a moment.
    pub(crate) fn on_member_down(&mut self, member: MemberId) {
        self.on_member_left(member);

        let Self { parts, io } = self;
        if io.view.is_revoked(&member) {
            parts.disseminator.remove_neighbour(member, io);
        }

        let links: Vec<_> = io.transport.links_to(&member).collect();
        let streams: Vec<_> = links.iter().flat_map(|link| io.streams.of_link(*link)).collect();
        for (key, owner) in streams {
            match owner {
                Owner::Unidentified(_) | Owner::Broadcast(_) | Owner::Credit(_) => {}
                Owner::Out(id) => parts.outgoing.end(id, Err(CallError::Lost), io),
                Owner::In(token) => {
                    io.transport.stream(key).abandon(Reset::Dropped);
                    parts.incoming.release(token, io);
                }
                Owner::MessageStreams(id) if parts.messages.keep_if_finished(id, io) => {}
                Owner::MessageStreams(id) => {
                    parts.framing.drop_outgoing(id);
                    parts.framing.drop_incoming(id);
                    parts.messages.abort(id, Reset::Dropped, io);
                }
            }
        }
        for link in links {
            parts.incoming.on_link_lost(link, io);
        }

        self.open_ready();
    }

    /// Fails all current and future outgoing calls and message streams.
    pub(crate) fn close(&mut self) {
        self.parts.is_closed = true;
        self.parts.outgoing.end_all(&mut self.io);
        self.parts.outbox.end_all(self.io.events);
        self.parts.messages.end_all(&mut self.io);
        self.parts.local_streams.end_all(self.io.events);
        self.parts.framing = Framing::default();
    }

    /// Opens QUIC streams for pending requests and message streams whose target has a link with
    /// stream credit, and resumes queued requests, responses and incoming streams.
    fn open_ready(&mut self) {
        self.advance_queues();
        let Self { parts, io } = self;
        parts.messages.accept_waiting(io);

        while let Some(to) = io.dials.next_ready() {
            if !io.transport.is_up(&to) || io.view.is_link_stale(&to) {
                io.dials.need_link(to);
                continue;
            }

            while let Some(waiter) = io.dials.next(&to) {
                let is_opened = match waiter {
                    Waiter::Request(id) => parts.outgoing.open(id, to, io),
                    Waiter::Stream(id) => parts.messages.offer(id, to, io),
                };
                if !is_opened {
                    break;
                }
            }

            // The next request of each flow has waited for those streams.
            requests::advance_queues(&mut parts.outgoing, &mut parts.incoming, io);
        }
    }

    fn advance_queues(&mut self) {
        requests::advance_queues(&mut self.parts.outgoing, &mut self.parts.incoming, &mut self.io);
    }

    /// Lets more requests and responses use a member's link, which has run out of data, or has been
    /// lost or replaced.
    fn on_link_idle(&mut self, member: MemberId) {
        self.parts.outgoing.on_link_idle(member, &mut self.io);
        self.parts.incoming.on_link_idle(member, &mut self.io);
    }

    pub(crate) fn on_link_event(&mut self, event: &LinkEvent) {
        let Self { parts, io } = self;
        match *event {
            LinkEvent::Up { member, .. } => {
                io.dials.set_ready(member);
                self.on_link_idle(member);
                self.open_ready();

                self.parts.disseminator.refresh_neighbours(&self.io);
                self.parts.disseminator.flush_to(member, &mut self.io);
            }
            // A single packet can trigger hundreds of these events, so only service the peer that
            // sent it.
            LinkEvent::Available { member } => {
                for link in io.transport.links_to(&member) {
                    parts.messages.credit.send(member, link, io);
                }
                io.dials.set_ready(member);
                self.open_ready();
                self.parts.disseminator.flush_to(member, &mut self.io);
            }
            LinkEvent::Idle { member } => self.on_link_idle(member),
            LinkEvent::Down { member } => {
                io.dials.set_ready(member);
                self.on_link_idle(member);
            }
            LinkEvent::Retired { member, link } => {
                parts.disseminator.on_link_lost(link, io);
                io.dials.set_ready(member);
                self.on_link_idle(member);
            }
            LinkEvent::AddrUp { token, member } => {
                for id in io.dials.end_dial(token) {
                    parts.outgoing.set_owner(id, member, io);
                }
            }
            LinkEvent::AddrDown { token, error } => {
                for id in io.dials.end_dial(token) {
                    parts.outgoing.end(id, Err(CallError::Unreachable(error)), io);
                }
            }
            LinkEvent::Opened { stream, from } => {
                io.streams.insert(stream, Owner::Unidentified(from));
                // The transport emits no `Readable` event for data that arrives together with a new
                // stream.
                io.streams.mark_readable(stream);
            }
            LinkEvent::Readable { stream } => io.streams.mark_readable(stream),
            LinkEvent::Writable { stream } => self.on_writable(stream),
            LinkEvent::Finished { stream } => match io.streams.owner(stream) {
                Some(Owner::MessageStreams(id)) => parts.messages.on_delivered(id, io),
                None => parts.incoming.on_delivered(stream, io),
                Some(_) => self.on_writable(stream),
            },
            LinkEvent::Gone { link } => self.on_link_lost(link),
            LinkEvent::Malformed { member } => io.offenders.record(member, Offence::Framing),
            LinkEvent::DialFailed { .. }
            | LinkEvent::RefusedAsDuplicate { .. }
            | LinkEvent::ClosedByPeer
            | LinkEvent::Datagram { .. }
            | LinkEvent::Acked { .. }
            | LinkEvent::Written { .. } => {}
        }

        self.open_ready();
    }

    /// Reads up to `budget` bytes from the next readable stream. Returns the work done in bytes, or
    /// `None` if no stream is readable.
    pub(crate) fn read(&mut self, budget: usize) -> Option<usize> {
        let Self { parts, io } = self;
        let key = io.streams.next_readable()?;

        let owner = io.streams.owner(key);
        let read = match owner {
            None => 0,
            Some(Owner::Unidentified(from)) => self.accept(key, from, budget),
            Some(Owner::Out(id)) => parts.outgoing.read(id, key, budget, io),
            Some(Owner::In(token)) => parts.incoming.read(token, key, budget, io),
            Some(Owner::MessageStreams(id)) => {
                parts.messages.on_readable(id, key, io);
                0
            }
            Some(Owner::Broadcast(from)) => parts.disseminator.read(from, key, budget, io),
            Some(Owner::Credit(_)) => parts.messages.read_grants(key, budget, io),
        };

        // Message streams raise the link's window through their own credit.
        if matches!(owner, Some(Owner::Unidentified(_) | Owner::Out(_) | Owner::In(_))) {
            self.io.transport.flow_control(key.link).on_bodies_read(read);
        }

        self.open_ready();
        if read > 0 {
            self.io.streams.mark_readable(key);
        }
        Some(read)
    }

    /// Reads an incoming stream's header and assigns the stream to its owner. Returns the number of
    /// bytes read.
    fn accept(&mut self, key: StreamKey, from: MemberId, budget: usize) -> usize {
        let Self { parts, io } = self;
        let Some(bytes) = io.streams.header(key) else { return 0 };

        let before = bytes.len();
        while let missing @ 1.. = Header::missing(bytes) {
            match io.transport.stream(key).read(missing, bytes) {
                Read::Bytes(_) => {}
                Read::Blocked => return bytes.len() - before,
                Read::Finished => break,
                Read::Reset(reason) => {
                    io.streams.remove(key);
                    io.transport.stream(key).abandon(reason);
                    return 0;
                }
            }
        }
        let read = bytes.len() - before;

        let header = Header::parse(bytes).filter(|_| Header::missing(bytes) == 0);
        match header.ok_or(Reset::Refused).and_then(|header| parts.accept(key, from, header, io)) {
            Ok(owner) => {
                io.transport.flow_control(key.link).on_stream_accepted();
                io.streams.assign(key, from, owner);

                // A small body has arrived with its header.
                let Owner::In(token) = owner else { return read };
                read + parts.incoming.read(token, key, budget, io)
            }
            Err(reason) => {
                tracing::trace!(%from, ?reason, "refusing stream");
                io.counters.streams_refused += u64::from(reason == Reset::Refused);
                io.streams.remove(key);
                io.transport.stream(key).abandon(reason);
                read
            }
        }
    }

    fn on_writable(&mut self, key: StreamKey) {
        let Self { parts, io } = self;
        match io.streams.owner(key) {
            Some(Owner::In(token)) => parts.incoming.on_writable(token, io),
            Some(Owner::Broadcast(to)) => parts.disseminator.flush_to(to, io),
            Some(Owner::Out(id)) => parts.outgoing.on_writable(id, io),
            Some(Owner::MessageStreams(id)) => parts.messages.on_writable(id, io),
            Some(Owner::Credit(to)) => parts.messages.credit.send(to, key.link, io),
            None if io.transport.stream(key).stopped().is_some() => {
                parts.incoming.on_stopped(key, io)
            }
            Some(Owner::Unidentified(_)) | None => {}
        }
    }

    fn on_link_lost(&mut self, link: LinkKey) {
        let Self { parts, io } = self;
        for (key, owner) in io.streams.of_link(link) {
            io.streams.remove(key);
            match owner {
                Owner::Unidentified(_) | Owner::Broadcast(_) | Owner::Credit(_) => {}
                Owner::Out(id) => parts.outgoing.end(id, Err(CallError::Lost), io),
                Owner::In(token) => parts.incoming.release(token, io),
                Owner::MessageStreams(id) if parts.messages.keep_if_finished(id, io) => {}
                Owner::MessageStreams(id) => {
                    parts.framing.drop_outgoing(id);
                    parts.framing.drop_incoming(id);
                    parts.messages.on_lost(id, StreamError::Lost, io);
                }
            }
        }

        io.uses.remove(link);
        parts.incoming.on_link_lost(link, io);
        parts.messages.credit.remove_link(link);
        parts.disseminator.on_link_lost(link, io);
    }
}
