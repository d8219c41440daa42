//! The runtime-independent event loop that drives a [`Node`].
//!
//! ```text
//!   your code ── Client ──┐ calls (bounded)           ┌── handler tasks (bounded, timed)
//!                         ▼                           │
//!   UDP socket ◄──► the loop: owns the Node ──────────┼── saves: one at a time, the newest of each kind
//!   (Runtime)        one timer, a budget per turn     └── DNS lookups, requests to the CA
//! ```
//!
//! The loop works with any runtime: the tokio and smol driver crates differ only in their
//! implementation of [`Runtime`]. The loop never waits for a peer. Work triggered by a peer is done
//! immediately, queued subject to a named limit, or dropped.

pub(crate) mod clock;
mod datagrams;
pub(crate) mod events;
pub(crate) mod handler;
pub(crate) mod inbox;
mod log;
mod pause;
mod persister;
pub(crate) mod renewer;
mod runtime;
pub(crate) mod socket;
mod streams;
pub(crate) mod tasks;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod trace;
mod udp;
mod waits;

pub use self::{
    datagrams::{Datagrams, ReadBuffer},
    runtime::{Runtime, Socket},
    udp::Udp,
};

use self::{
    clock::Clock,
    events::Publisher,
    handler::{HandlerKind, HandlerPool, HandlerSet, StreamHandler},
    inbox::{Call, CommandReply, HandlerResult, RequestReply, RespondTo, Shutdown, TaskResult},
    log::EventLog,
    pause::{Alarm, cooperative, when, yield_now},
    persister::Persister,
    renewer::CertificateRenewer,
    socket::{BufferedSocket, Path},
    streams::StreamMux,
    tasks::{Lookups, Tasks},
    trace::TraceWriter,
    waits::{Conditions, PendingBroadcasts, PendingRequests},
};
use crate::{
    limits::{Limits, REQUEST_MAX, STARTUP_EVENTS_RETENTION},
    proto::{Broadcast, CODE_TIMEOUT, Input, Node, NodeEvent, Output, RequestError, Target},
    store::Store,
    types::event::Event,
};
use async_channel::Receiver;
use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::{FutureExt, StreamExt, pin_mut, select_biased};
use ifrit_core::{Command, MemberId, Mono, Notification, Now, Refused};
use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Maximum number of datagrams read per turn. With 64 signature checks of 40 µs each, a turn takes
/// about 3 ms.
const DATAGRAMS_PER_TURN: usize = 64;
/// Number of datagrams or node outputs handled between clock reads. Handling this many takes a
/// fraction of a millisecond.
const DATAGRAMS_PER_CLOCK: usize = 8;
/// Maximum number of client calls handled per turn.
const CALLS_PER_TURN: usize = 32;
/// Maximum number of task results and stream operations handled per turn. The limit is needed
/// because the application may issue another operation as soon as the previous one completes.
const RESULTS_PER_TURN: usize = 256;
/// Maximum number of node outputs handled per turn.
const OUTPUTS_PER_TURN: usize = 256;
/// Delay before retrying a command that the node rejected because of back-pressure.
const BACKPRESSURE_RETRY_DELAY: Duration = Duration::from_millis(5);
/// Delay after a socket polling error, so that a broken socket does not cause a busy loop.
const SOCKET_ERROR_DELAY: Duration = Duration::from_millis(100);

/// Maximum time beyond Δ allowed for leaving. The core closes its links after Δ/2.
pub const LEAVE_MARGIN: Duration = Duration::from_secs(1);
/// Timeout for stopping, not counting any preceding leave phase. Allows for a slow disk.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Owns a member's node, socket, tasks and pending calls. Dropping the driver wakes all waiting
/// clients.
pub(crate) struct Driver<R: Runtime> {
    node: Node,
    udp: BufferedSocket<R::Socket>,
    clock: Clock,
    tasks: Tasks<R>,
    results: Pin<Box<Receiver<TaskResult>>>,
    calls: Pin<Box<Receiver<Call>>>,
    /// A command that the node rejected because of back-pressure. Later calls queue behind it.
    deferred_call: Option<Call>,
    events: Publisher<Event>,
    /// Time until which startup events are buffered for the first subscriber.
    backlog_until: Option<Mono>,
    log: EventLog,
    broadcasts: Publisher<Broadcast>,
    pending_broadcasts: PendingBroadcasts,
    requests: PendingRequests,
    /// Set when a request cancellation could not be sent because the call queue was full.
    has_cancelled_calls: Arc<AtomicBool>,
    conditions: Conditions,
    persister: Persister,
    /// Certificate renewer, or `None` if the CA's address is unknown.
    renewer: Option<CertificateRenewer>,
    lookups: Lookups,
    handlers: HandlerPool,
    mux: StreamMux,
    trace: Option<TraceWriter>,
    alarm: Alarm,
    node_state: NodeState,
    phase: Phase,
    leave_timeout: Duration,
    shutdown_waiters: Vec<oneshot::Sender<()>>,
}

/// Configuration and resources for a [`Driver`].
pub(crate) struct DriverConfig<R: Runtime> {
    pub(crate) runtime: R,
    pub(crate) udp: BufferedSocket<R::Socket>,
    pub(crate) node: Node,
    pub(crate) clock: Clock,
    pub(crate) calls: Receiver<Call>,
    pub(crate) events: Publisher<Event>,
    pub(crate) broadcasts: Publisher<Broadcast>,
    pub(crate) store: Option<Store>,
    pub(crate) renewer: Option<CertificateRenewer>,
    pub(crate) handlers: HandlerSet,
    pub(crate) limits: Limits,
    pub(crate) streams: Option<StreamHandler>,
    pub(crate) has_cancelled_calls: Arc<AtomicBool>,
    pub(crate) trace: Option<TraceWriter>,
    /// The network's Δ.
    pub(crate) delta: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The departure note has until this deadline to be sent.
    Leaving(Mono),
    /// The links are closed. Pending socket and disk writes have until this deadline to complete.
    Stopping(Mono),
    /// The member was aborted. An in-flight save has until this deadline to complete.
    Aborted(Mono),
}

/// State of the node after the last turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeState {
    /// The node may have more output, so the next turn must follow immediately.
    Busy,
    /// The node is waiting for input or for this deadline.
    Waiting(Option<Mono>),
}

enum WakeReason {
    Ready,
    SocketError,
    TaskResult(TaskResult),
    /// A client call, or `None` if the last client was dropped.
    Call(Option<Call>),
}

impl<R: Runtime> Driver<R> {
    pub(crate) fn new(config: DriverConfig<R>) -> Self {
        let (tasks, results) = Tasks::new(config.runtime);
        let mux = StreamMux::new(config.streams, tasks.results.clone());
        let backlog_until = Some(config.clock.now().mono + STARTUP_EVENTS_RETENTION);
        Self {
            node: config.node,
            udp: config.udp,
            clock: config.clock,
            tasks,
            results: Box::pin(results),
            calls: Box::pin(config.calls),
            deferred_call: None,
            events: config.events,
            backlog_until,
            log: EventLog::default(),
            broadcasts: config.broadcasts,
            pending_broadcasts: PendingBroadcasts::default(),
            requests: PendingRequests::default(),
            has_cancelled_calls: config.has_cancelled_calls,
            conditions: Conditions::default(),
            persister: Persister::new(config.store),
            renewer: config.renewer,
            lookups: Lookups::default(),
            handlers: HandlerPool::new(config.handlers, config.limits),
            mux,
            trace: config.trace,
            alarm: Alarm::default(),
            node_state: NodeState::Waiting(Some(Mono(0))),
            phase: Phase::Running,
            leave_timeout: config.delta + LEAVE_MARGIN,
            shutdown_waiters: Vec::new(),
        }
    }

    /// Runs the event loop until a client stops it or the last client is dropped.
    pub(crate) async fn run(mut self) {
        let mut reason = WakeReason::Ready;
        while !self.turn(reason) {
            reason =
                if (self.node_state == NodeState::Busy || self.udp.has_more()) && self.is_alive() {
                    yield_now().await;
                    WakeReason::Ready
                } else {
                    // With multiple requests in flight, let all ready tasks submit their calls
                    // first, so that a single turn handles them all.
                    let is_concurrent = self.requests.len() > 1 || self.handlers.len() > 1;
                    cooperative(self.wait(), is_concurrent).await
                };
            if matches!(reason, WakeReason::SocketError) {
                self.tasks.runtime.sleep_until(self.tasks.runtime.now() + SOCKET_ERROR_DELAY).await;
            }
        }
        let shutdown_waiters = std::mem::take(&mut self.shutdown_waiters);
        let trace = self.trace.take().map(|trace| trace.end(self.node.recorder()));
        let runtime = self.tasks.runtime.clone();
        // Release the socket and the directory and finish the trace before reporting that shutdown
        // is complete.
        drop(self);
        if let Some(tail) = trace {
            tail.write(&runtime, STOP_TIMEOUT).await;
        }
        for done in shutdown_waiters {
            _ = done.send(());
        }
    }

    fn now(&self) -> Now {
        self.clock.now()
    }

    /// Processes input, up to a budget per source, and then the node's output. Returns `true` if
    /// this was the last turn.
    fn turn(&mut self, reason: WakeReason) -> bool {
        let mut now = self.now();
        self.on_wake(now, reason);
        for _ in 0..RESULTS_PER_TURN {
            let Ok(result) = self.results.try_recv() else { break };
            self.on_task_result(now, result);
        }
        if self.is_alive() {
            // R4: process received responses before firing the timers that they cancel.
            now = self.receive(now);
            self.wake(now);
            self.process_calls(now);
            self.cancel_abandoned(now);
            self.pending_broadcasts.send(now, &mut self.node);
        }
        // A call may have aborted the member.
        if self.is_alive() {
            now = self.drain(now);
        }
        if self.may_contact_ca()
            && let Some(renewer) = &mut self.renewer
        {
            renewer.ask(&self.tasks, now, &self.node);
        }
        self.write_trace();
        if self.backlog_until.take_if(|until| *until <= now.mono).is_some() {
            self.events.release_first();
        }
        self.persister.retry(&self.tasks, now.mono);
        self.conditions.check(now.mono, &self.node);
        self.advance(now.mono)
    }

    fn on_wake(&mut self, now: Now, reason: WakeReason) {
        match reason {
            WakeReason::TaskResult(result) => self.on_task_result(now, result),
            WakeReason::Call(Some(call)) => self.on_call(now, call),
            // Do not interrupt a graceful leave.
            WakeReason::Call(None) if self.phase == Phase::Running => {
                self.begin_shutdown(now, Shutdown::Stop)
            }
            WakeReason::Call(None) | WakeReason::Ready | WakeReason::SocketError => {}
        }
    }

    fn is_alive(&self) -> bool {
        !matches!(self.phase, Phase::Aborted(_))
    }

    fn may_contact_ca(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Leaving(_))
    }

    fn node_deadline(&self) -> Option<Mono> {
        match self.node_state {
            NodeState::Busy => None,
            NodeState::Waiting(deadline) => deadline,
        }
    }

    fn wake(&mut self, now: Now) {
        if self.node_deadline().is_some_and(|deadline| deadline <= now.mono) {
            self.feed(now, Input::Wake);
        }
    }

    /// Passes received datagrams to the node. Returns the updated time.
    fn receive(&mut self, mut now: Now) -> Now {
        for count in 1..=DATAGRAMS_PER_TURN {
            let Some((from, local, bytes)) = self.udp.receive() else { break };
            if count.is_multiple_of(DATAGRAMS_PER_CLOCK) {
                now = self.clock.now();
            }
            if let Err(refused) =
                self.node.handle(now, Input::Datagram { from, local, ecn: None, bytes })
            {
                tracing::debug!(%from, %refused, "node rejected a datagram");
            }
        }
        now
    }

    fn process_calls(&mut self, now: Now) {
        for _ in 0..CALLS_PER_TURN {
            let Some(call) = self.deferred_call.take().or_else(|| self.calls.try_recv().ok())
            else {
                return;
            };
            self.on_call(now, call);
            if self.deferred_call.is_some() {
                return;
            }
        }
    }

    /// Cancels requests whose callers were dropped but could not queue a cancellation.
    fn cancel_abandoned(&mut self, now: Now) {
        if self.has_cancelled_calls.swap(false, Ordering::Relaxed) {
            for ticket in self.requests.abandoned() {
                self.on_call(now, Call::Cancel(ticket));
            }
        }
    }

    /// Handles the node's output. Returns the updated time.
    fn drain(&mut self, mut now: Now) -> Now {
        self.udp.flush();
        for count in 1..=OUTPUTS_PER_TURN {
            if count.is_multiple_of(DATAGRAMS_PER_CLOCK) {
                now = self.now();
            }
            match self.node.poll(now) {
                Output::Datagram { to, local, segment, bytes, .. } => {
                    self.udp.send(Path { to, local }, bytes, segment);
                }
                Output::Resolve { seed, name } => {
                    self.lookups.resolve(&self.tasks, seed, name.to_owned())
                }
                Output::Persist { seq, what } => {
                    if let Some(seq) = self.persister.save(&self.tasks, seq, what) {
                        self.feed(now, Input::Persisted { seq });
                    }
                }
                Output::Notify(event) => self.on_event(now, event),
                Output::Wait { until, .. } => {
                    self.node_state = NodeState::Waiting(until);
                    return now;
                }
            }
        }
        self.node_state = NodeState::Busy;
        now
    }

    fn write_trace(&mut self) {
        if let (Some(trace), Some(recorder)) = (&mut self.trace, self.node.recorder()) {
            trace.write(recorder);
        }
    }

    fn on_event(&mut self, now: Now, event: NodeEvent) {
        match event {
            NodeEvent::Member(notification) => {
                self.conditions.schedule_check();
                if let (Notification::RootRotated { .. }, Some(renewer)) =
                    (&notification, &mut self.renewer)
                {
                    renewer.check_soon(now.mono);
                }
                let event = Event::new(&notification, &self.node.view());
                self.log.write(&event, self.tasks.runtime.now());
                self.events.publish(&event);
            }
            NodeEvent::Reply { id, from, result } => self.requests.complete(id, from, result),
            NodeEvent::Request { token, from, body } => {
                self.start_handler(now, HandlerKind::Request, RespondTo::Peer(token), from, body);
            }
            NodeEvent::Gossip { token, from, content } => {
                self.start_handler(now, HandlerKind::Gossip, RespondTo::Peer(token), from, content);
            }
            NodeEvent::GossipReply { from, body } => {
                self.start_handler(now, HandlerKind::GossipReply, RespondTo::Discard, from, body)
            }
            NodeEvent::Stream(event) => self.mux.on_event(now, &mut self.node, &self.tasks, event),
            NodeEvent::Broadcast(broadcast) => self.broadcasts.publish(&broadcast),
        }
    }

    fn start_handler(
        &mut self,
        now: Now,
        kind: HandlerKind,
        to: RespondTo,
        from: MemberId,
        body: Bytes,
    ) {
        if let Some((to, failure)) =
            self.handlers.start(&self.tasks, kind, to, from, body, Duration::MAX)
        {
            self.respond(now, to, Err(failure));
        }
    }

    /// Handles a request addressed to the local member by invoking its handler, as for a remote
    /// request.
    fn handle_local_request(
        &mut self,
        now: Now,
        body: Bytes,
        timeout: Duration,
        reply: RequestReply,
    ) {
        if body.len() > REQUEST_MAX {
            return drop(reply.send(Err(RequestError::TooLarge { limit: REQUEST_MAX })));
        }
        let (to, me) = (RespondTo::Local(reply), self.node.view().me());
        let rejection =
            self.handlers.start(&self.tasks, HandlerKind::Request, to, me, body, timeout);
        if let Some((to, failure)) = rejection {
            self.respond(now, to, Err(failure));
        }
    }

    fn respond(&mut self, now: Now, to: RespondTo, response: HandlerResult) {
        match to {
            RespondTo::Discard => {}
            RespondTo::Peer(token) => self.node.requests(now).respond(token, response),
            RespondTo::Local(reply) => {
                let result = match response {
                    Ok(body) if body.len() > REQUEST_MAX => {
                        Err(RequestError::TooLarge { limit: REQUEST_MAX })
                    }
                    Ok(body) => Ok((self.node.view().me(), body)),
                    Err(failure) if failure.code == CODE_TIMEOUT => Err(RequestError::Timeout),
                    Err(failure) => Err(RequestError::Remote(failure)),
                };
                _ = reply.send(result);
            }
        }
    }

    fn on_task_result(&mut self, now: Now, result: TaskResult) {
        match result {
            TaskResult::Saved(saved) => {
                for seq in self.persister.on_saved(&self.tasks, now.mono, saved) {
                    self.feed(now, Input::Persisted { seq });
                }
            }
            TaskResult::Resolved { seed, mut addrs } => {
                self.lookups.on_finished(&self.tasks);
                // Drop addresses that the socket cannot reach. Otherwise an IPv4 socket would dial
                // each IPv6 address and wait for it to time out.
                addrs.retain(|addr| self.udp.can_reach(addr));
                self.feed(now, Input::Resolved { seed, addrs: &addrs });
            }
            TaskResult::Stream(id, call) => self.mux.on_call(now, &mut self.node, id, call),
            TaskResult::StreamHandled { from } => self.mux.handler_returned(&from),
            TaskResult::CaResponded(response) => {
                if let Some(renewer) = &mut self.renewer {
                    renewer.on_answer(now, &mut self.node, response);
                }
            }
            TaskResult::Responded { to, from, response } => {
                self.handlers.on_finished(&from);
                self.respond(now, to, response);
            }
        }
    }

    fn on_call(&mut self, now: Now, call: Call) {
        match call {
            Call::Command(command, done) => self.command(now, command, done),
            Call::SetGossip(content, done) => {
                let result = self.node.set_gossip(now, content);
                _ = done.send(result);
            }
            Call::SetSeeds(seeds) => self.node.set_seeds(now, seeds),
            Call::Moved => self.node.local_address_changed(now),
            Call::Request { ticket, to, body, timeout, reply } => match to {
                // The caller was dropped, and its cancellation may have been lost because the queue
                // was full.
                _ if reply.is_canceled() => {}
                Target::Member(to) if to == self.node.view().me() => {
                    self.handle_local_request(now, body, timeout, reply)
                }
                Target::Echo(to) if to == self.node.view().me() => _ = reply.send(Ok((to, body))),
                _ => self.requests.add(
                    self.node.requests(now).send(to, body, timeout),
                    ticket,
                    reply,
                ),
            },
            Call::Cancel(ticket) => {
                if let Some(id) = self.requests.cancel(ticket) {
                    self.node.requests(now).cancel(id);
                }
            }
            Call::OpenStream { to, timeout, reply } => {
                self.mux.open(now, &mut self.node, to, timeout, reply);
            }
            Call::Query(query) => query(&self.node),
            #[cfg(feature = "fault-injection")]
            Call::SendRaw(to, frame, done) => {
                _ = done.send(self.node.send_raw(now, to, ifrit_core::Lane::Urgent, &frame));
            }
            Call::Broadcast(body, done) => {
                self.pending_broadcasts.add(body, done);
                self.pending_broadcasts.send(now, &mut self.node);
            }
            Call::WaitFor(condition, interval, met) => {
                self.conditions.add(condition, interval, met)
            }
            Call::Shutdown { mode: Shutdown::Leave, done } if self.phase == Phase::Running => {
                self.leave(now, done)
            }
            Call::Shutdown { mode, done } => {
                self.shutdown_waiters.push(done);
                self.begin_shutdown(now, mode);
            }
        }
    }

    fn command(&mut self, now: Now, command: Command, done: CommandReply) {
        match self.node.handle(now, Input::Command(command.clone())) {
            Err(Refused::Backpressure) => self.deferred_call = Some(Call::Command(command, done)),
            result => drop(done.send(result)),
        }
    }

    /// Feeds the node an input that is not subject to back-pressure.
    fn feed(&mut self, now: Now, input: Input<'_>) {
        if let Err(refused) = self.node.handle(now, input) {
            tracing::debug!(%refused, "node rejected an input");
        }
    }

    fn leave(&mut self, now: Now, done: oneshot::Sender<()>) {
        if self.node.handle(now, Input::Command(Command::Leave)) == Err(Refused::Backpressure) {
            self.deferred_call = Some(Call::Shutdown { mode: Shutdown::Leave, done });
            return;
        }
        self.shutdown_waiters.push(done);
        self.phase = Phase::Leaving(now.mono + self.leave_timeout);
        if let Some(renewer) = &mut self.renewer {
            renewer.leave(now.mono);
        }
    }

    /// Begins shutting down. `Stop` interrupts a graceful leave and `Abort` interrupts any phase;
    /// other requests are ignored.
    fn begin_shutdown(&mut self, now: Now, mode: Shutdown) {
        match (mode, self.phase) {
            (Shutdown::Abort, _) => self.phase = Phase::Aborted(now.mono + STOP_TIMEOUT),
            (Shutdown::Stop, Phase::Running | Phase::Leaving(_)) => self.close(now),
            (Shutdown::Leave | Shutdown::Stop, _) => {}
        }
    }

    fn close(&mut self, now: Now) {
        self.node.stop(now);
        self.phase = Phase::Stopping(now.mono + STOP_TIMEOUT);
        self.node_state = NodeState::Busy;
    }

    /// Advances the shutdown phase if it is due. Returns `true` once shutdown is complete.
    fn advance(&mut self, now: Mono) -> bool {
        match self.phase {
            Phase::Running => false,
            Phase::Leaving(limit) => {
                let links_closed =
                    self.node_state != NodeState::Busy && self.node.counters().transport.links == 0;
                let ca_notified = self.renewer.as_ref().is_none_or(CertificateRenewer::has_left);
                if links_closed && ca_notified || now >= limit {
                    self.close(self.now());
                }
                false
            }
            Phase::Stopping(limit) => {
                let is_idle = self.node_state != NodeState::Busy
                    && !self.udp.is_full()
                    && !self.persister.is_busy();
                is_idle || now >= limit
            }
            Phase::Aborted(limit) => !self.persister.is_busy() || now >= limit,
        }
    }

    /// Returns the time at which the next turn is due if no input arrives first.
    fn deadline(&self) -> Option<Mono> {
        let limit = match self.phase {
            Phase::Running => None,
            Phase::Aborted(limit) => return Some(limit),
            Phase::Leaving(limit) | Phase::Stopping(limit) => Some(limit),
        };
        let retry_at =
            self.deferred_call.as_ref().map(|_| self.now().mono + BACKPRESSURE_RETRY_DELAY);
        let renewer = if self.may_contact_ca() { self.renewer.as_ref() } else { None };
        let timers = [
            self.persister.deadline(),
            self.conditions.deadline(),
            self.pending_broadcasts.deadline(),
        ];
        let timers = timers.into_iter().chain([renewer.and_then(CertificateRenewer::deadline)]);
        let deadlines =
            [self.node_deadline(), limit, retry_at, self.backlog_until].into_iter().chain(timers);
        deadlines.flatten().min()
    }

    /// Waits for the next input or deadline. All branches are cancel-safe.
    async fn wait(&mut self) -> WakeReason {
        if let Some(at) = self.deadline().and_then(|at| self.clock.instant(at)) {
            self.alarm.set(&self.tasks.runtime, self.tasks.runtime.now(), at);
        }
        let alive = self.is_alive();
        let calls_closed = self.phase != Phase::Running && self.calls.is_closed();
        let socket = self.udp.socket();
        let readable = when(alive, socket.readable()).fuse();
        let writable = when(alive && self.udp.is_full(), socket.writable()).fuse();
        let calls =
            when(alive && self.deferred_call.is_none() && !calls_closed, self.calls.next()).fuse();
        let results = self.results.next().fuse();
        let alarm = self.alarm.wait().fuse();
        pin_mut!(readable, writable, calls, results, alarm);
        select_biased! {
            result = readable => wake_reason(&result),
            () = alarm => WakeReason::Ready,
            result = writable => wake_reason(&result),
            result = results => result.map_or(WakeReason::Ready, WakeReason::TaskResult),
            call = calls => WakeReason::Call(call),
        }
    }
}

/// Notifies all waiting clients that the member has stopped, even if the event loop panicked.
impl<R: Runtime> Drop for Driver<R> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Include the event that caused the panic.
            self.write_trace();
            tracing::error!(
                "member stopped after a panic; please report this unless your query caused it"
            );
        }
        self.calls.close();
        while let Ok(call) = self.calls.try_recv() {
            drop(call);
        }
        self.results.close();
        while let Ok(result) = self.results.try_recv() {
            drop(result);
        }
        self.events.end();
        self.broadcasts.end();
    }
}

fn wake_reason(result: &std::io::Result<()>) -> WakeReason {
    match result {
        Ok(()) => WakeReason::Ready,
        Err(error) => {
            tracing::error!(%error, "failed to poll the socket");
            WakeReason::SocketError
        }
    }
}

#[cfg(test)]
mod tests;
