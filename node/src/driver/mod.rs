//! The asynchronous loop around a [`Node`], one for every runtime.
//!
//! ```text
//!   your code ── Client ──┐ calls (bounded)           ┌── handler tasks (bounded, timed)
//!                         ▼                           │
//!   UDP socket ◄──► the loop: owns the Node ──────────┼── saves: one at a time, the newest of each kind
//!   (Runtime)        one timer, a budget per turn     └── name look-ups, questions to the CA
//! ```
//!
//! The loop works with any runtime: a driver crate implements [`Runtime`], the only difference between tokio
//! and smol. It never waits for a peer. Work that a peer causes is done at once, queued within a named limit,
//! or dropped.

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
    inbox::{Answer, AnswerTo, Call, CommandReply, RequestReply, Shutdown, TaskResult},
    log::EventLog,
    pause::{Alarm, when, yield_now, yield_now_and_then},
    persister::Persister,
    renewer::CertificateRenewer,
    socket::{BufferedSocket, Path},
    streams::StreamMux,
    tasks::{Lookups, Tasks},
    trace::TraceWriter,
    waits::{Conditions, PendingBroadcasts, Requests},
};
use crate::{
    limits::{FIRST_EVENTS_KEPT, Limits, REQUEST_MAX},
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

/// Datagrams read per turn. With 64 signature checks of 40 µs each, a turn takes about 3 ms.
const DATAGRAMS_PER_TURN: usize = 64;
/// Datagrams, or outputs of the node, handled between two readings of the clock: a fraction of a millisecond.
const DATAGRAMS_PER_CLOCK: usize = 8;
/// Calls of clients handled per turn.
const CALLS_PER_TURN: usize = 32;
/// Results of tasks, and uses of streams, handled per turn. A program may cause the next as soon as it has an
/// answer.
const RESULTS_PER_TURN: usize = 256;
/// Outputs of the node handled per turn.
const OUTPUTS_PER_TURN: usize = 256;
/// Wait before a command that the node refused for back-pressure is tried again.
const REFUSED_RETRY: Duration = Duration::from_millis(5);
/// Wait after an error while polling the socket, so that a broken one does not keep a core busy.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The longest that leaving takes beyond Δ: the core keeps its links for Δ/2, then they are closed.
pub const LEAVE_MARGIN: Duration = Duration::from_secs(1);
/// The longest that stopping takes, after leaving if that comes first: the disk may be slow.
pub const STOP_LIMIT: Duration = Duration::from_secs(5);

/// One member with its socket, its tasks and its waiting callers. Dropping it ends all waits of clients.
pub(crate) struct Driver<R: Runtime> {
    node: Node,
    udp: BufferedSocket<R::Socket>,
    clock: Clock,
    tasks: Tasks<R>,
    results: Pin<Box<Receiver<TaskResult>>>,
    calls: Pin<Box<Receiver<Call>>>,
    /// A command that the node refused for back-pressure. Later calls wait behind it.
    refused: Option<Call>,
    events: Publisher<Event>,
    /// Until when the events since the start are kept for the first subscriber.
    first_events: Option<Mono>,
    log: EventLog,
    broadcasts: Publisher<Broadcast>,
    pending_broadcasts: PendingBroadcasts,
    requests: Requests,
    /// Set if the queue had no room for the message that cancels a request.
    has_cancelled_calls: Arc<AtomicBool>,
    conditions: Conditions,
    persister: Persister,
    /// `None` if the CA's address is unknown.
    renewer: Option<CertificateRenewer>,
    lookups: Lookups,
    handlers: HandlerPool,
    mux: StreamMux,
    trace: Option<TraceWriter>,
    alarm: Alarm,
    node_state: NodeState,
    phase: Phase,
    leave_limit: Duration,
    stopping: Vec<oneshot::Sender<()>>,
}

/// What a [`Driver`] needs.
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
    /// The note of departure is being sent, until this time at the latest.
    Leaving(Mono),
    /// The links are closed. Pending writes to the socket and the disk have until this time.
    Stopping(Mono),
    /// Aborted. A save in progress has until this time.
    Aborted(Mono),
}

/// The state in which the last turn left the node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeState {
    /// The node may have more output, so the next turn must follow immediately.
    Busy,
    /// The node waits for input, or for this deadline.
    Waiting(Option<Mono>),
}

/// What ended a wait.
enum WakeReason {
    Ready,
    Broken,
    TaskResult(TaskResult),
    /// `None`: the last client was dropped.
    Call(Option<Call>),
}

impl<R: Runtime> Driver<R> {
    pub(crate) fn new(parts: DriverConfig<R>) -> Self {
        let (tasks, results) = Tasks::new(parts.runtime);
        let mux = StreamMux::new(parts.streams, tasks.results.clone());
        let first_events = Some(parts.clock.now().mono + FIRST_EVENTS_KEPT);
        Self {
            node: parts.node,
            udp: parts.udp,
            clock: parts.clock,
            tasks,
            results: Box::pin(results),
            calls: Box::pin(parts.calls),
            refused: None,
            events: parts.events,
            first_events,
            log: EventLog::default(),
            broadcasts: parts.broadcasts,
            pending_broadcasts: PendingBroadcasts::default(),
            requests: Requests::default(),
            has_cancelled_calls: parts.has_cancelled_calls,
            conditions: Conditions::default(),
            persister: Persister::new(parts.store),
            renewer: parts.renewer,
            lookups: Lookups::default(),
            handlers: HandlerPool::new(parts.handlers, parts.limits),
            mux,
            trace: parts.trace,
            alarm: Alarm::default(),
            node_state: NodeState::Waiting(Some(Mono(0))),
            phase: Phase::Running,
            leave_limit: parts.delta + LEAVE_MARGIN,
            stopping: Vec::new(),
        }
    }

    /// Runs until a client stops it or the last client is dropped.
    pub(crate) async fn run(mut self) {
        let mut reason = WakeReason::Ready;
        while !self.turn(reason) {
            reason = if (self.node_state == NodeState::Busy || self.udp.has_more()) && self.is_alive() {
                yield_now().await;
                WakeReason::Ready
            } else {
                // With several requests in progress, let every ready task send its call first, so that one
                // turn serves all.
                let several = self.requests.len() > 1 || self.handlers.len() > 1;
                yield_now_and_then(self.wait(), several).await
            };
            if matches!(reason, WakeReason::Broken) {
                self.tasks.runtime.sleep_until(self.tasks.runtime.now() + ERROR_PAUSE).await;
            }
        }
        let stopping = std::mem::take(&mut self.stopping);
        let trace = self.trace.take().map(|trace| trace.end(self.node.recorder()));
        let runtime = self.tasks.runtime.clone();
        // Free the socket and the directory, and finish the trace, before reporting the end.
        drop(self);
        if let Some(tail) = trace {
            tail.write(&runtime, STOP_LIMIT).await;
        }
        stopping.into_iter().for_each(|done| _ = done.send(()));
    }

    fn now(&self) -> Now {
        self.clock.now()
    }

    /// Takes input, within a budget for each source, then handles the node's output. Returns whether this was
    /// the last turn.
    fn turn(&mut self, reason: WakeReason) -> bool {
        let mut now = self.now();
        self.on_wake(now, reason);
        for _ in 0..RESULTS_PER_TURN {
            let Ok(result) = self.results.try_recv() else { break };
            self.on_task_result(now, result);
        }
        if self.is_alive() {
            // R4: an answer that has arrived counts before the timer that it stops.
            now = self.receive(now);
            self.wake(now);
            self.take_calls(now);
            self.cancel_abandoned(now);
            self.pending_broadcasts.send(now, &mut self.node);
        }
        // A call may have aborted the member.
        if self.is_alive() {
            now = self.drain(now);
        }
        if self.asks_ca()
            && let Some(renewer) = &mut self.renewer
        {
            renewer.ask(&self.tasks, now, &self.node);
        }
        self.write_trace();
        if self.first_events.take_if(|until| *until <= now.mono).is_some() {
            self.events.forget_first();
        }
        self.persister.retry(&self.tasks, now.mono);
        self.conditions.check(now.mono, &self.node);
        self.advance(now.mono)
    }

    fn on_wake(&mut self, now: Now, reason: WakeReason) {
        match reason {
            WakeReason::TaskResult(result) => self.on_task_result(now, result),
            WakeReason::Call(Some(call)) => self.on_call(now, call),
            // If the member is leaving already, it goes on with that.
            WakeReason::Call(None) if self.phase == Phase::Running => self.end(now, Shutdown::Stop),
            WakeReason::Call(None) | WakeReason::Ready | WakeReason::Broken => {}
        }
    }

    fn is_alive(&self) -> bool {
        !matches!(self.phase, Phase::Aborted(_))
    }

    fn asks_ca(&self) -> bool {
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

    /// Returns the time at the end.
    fn receive(&mut self, mut now: Now) -> Now {
        for count in 1..=DATAGRAMS_PER_TURN {
            let Some((from, local, bytes)) = self.udp.receive() else { break };
            if count.is_multiple_of(DATAGRAMS_PER_CLOCK) {
                now = self.clock.now();
            }
            if let Err(refused) = self.node.handle(now, Input::Datagram { from, local, ecn: None, bytes }) {
                tracing::debug!(%from, %refused, "the node refused a datagram");
            }
        }
        now
    }

    fn take_calls(&mut self, now: Now) {
        for _ in 0..CALLS_PER_TURN {
            let Some(call) = self.refused.take().or_else(|| self.calls.try_recv().ok()) else { return };
            self.on_call(now, call);
            if self.refused.is_some() {
                return;
            }
        }
    }

    /// Cancels the requests whose callers could not report that they are gone.
    fn cancel_abandoned(&mut self, now: Now) {
        if self.has_cancelled_calls.swap(false, Ordering::Relaxed) {
            self.requests.gone().into_iter().for_each(|ticket| self.on_call(now, Call::Cancel(ticket)));
        }
    }

    /// Handles the node's output. Returns the time at the end.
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
                Output::Resolve { seed, name } => self.lookups.ask(&self.tasks, seed, name.to_owned()),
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
            NodeEvent::Member(notice) => {
                self.conditions.look_again();
                if let (Notification::RootRotated { .. }, Some(renewer)) = (&notice, &mut self.renewer) {
                    renewer.check_soon(now.mono);
                }
                if let Some(event) = Event::new(&notice, &self.node.view()) {
                    self.log.write(&event, self.tasks.runtime.now());
                    self.events.publish(&event);
                }
            }
            NodeEvent::Reply { id, from, result } => self.requests.answer(id, from, result),
            NodeEvent::Request { token, from, body } => {
                self.start_handler(now, HandlerKind::Request, AnswerTo::Peer(token), from, body);
            }
            NodeEvent::Gossip { token, from, content } => {
                self.start_handler(now, HandlerKind::Gossip, AnswerTo::Peer(token), from, content);
            }
            NodeEvent::GossipReply { from, body } => {
                self.start_handler(now, HandlerKind::GossipReply, AnswerTo::Nobody, from, body)
            }
            NodeEvent::Stream(event) => self.mux.on_event(now, &mut self.node, &self.tasks, event),
            NodeEvent::Broadcast(broadcast) => self.broadcasts.publish(&broadcast),
        }
    }

    fn start_handler(&mut self, now: Now, kind: HandlerKind, to: AnswerTo, from: MemberId, body: Bytes) {
        if let Some((to, failure)) = self.handlers.start(&self.tasks, kind, to, from, body, Duration::MAX) {
            self.answer(now, to, Err(failure));
        }
    }

    /// A client asks this member itself: its own handler answers, as it would answer others.
    fn ask_myself(&mut self, now: Now, body: Bytes, timeout: Duration, reply: RequestReply) {
        if body.len() > REQUEST_MAX {
            return drop(reply.send(Err(RequestError::TooLarge { limit: REQUEST_MAX })));
        }
        let (to, me) = (AnswerTo::Myself(reply), self.node.view().me());
        let refused = self.handlers.start(&self.tasks, HandlerKind::Request, to, me, body, timeout);
        if let Some((to, failure)) = refused {
            self.answer(now, to, Err(failure));
        }
    }

    fn answer(&mut self, now: Now, to: AnswerTo, answer: Answer) {
        match to {
            AnswerTo::Nobody => {}
            AnswerTo::Peer(token) => self.node.requests(now).respond(token, answer),
            AnswerTo::Myself(reply) => {
                let answer = match answer {
                    Ok(body) if body.len() > REQUEST_MAX => {
                        Err(RequestError::TooLarge { limit: REQUEST_MAX })
                    }
                    Ok(body) => Ok((self.node.view().me(), body)),
                    Err(failure) if failure.code == CODE_TIMEOUT => Err(RequestError::Timeout),
                    Err(failure) => Err(RequestError::Remote(failure)),
                };
                _ = reply.send(answer);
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
                self.lookups.ended(&self.tasks);
                // An IPv4 socket would otherwise dial the IPv6 addresses of a name in vain, and wait for
                // each.
                addrs.retain(|addr| self.udp.reaches(addr));
                self.feed(now, Input::Resolved { seed, addrs: &addrs });
            }
            TaskResult::Stream(id, call) => self.mux.on_call(now, &mut self.node, id, call),
            TaskResult::StreamHandled { from } => self.mux.handler_returned(&from),
            TaskResult::CaAnswered(answer) => {
                if let Some(renewer) = &mut self.renewer {
                    renewer.on_answer(now, &mut self.node, answer);
                }
            }
            TaskResult::Answered { to, from, answer } => {
                self.handlers.ended(&from);
                self.answer(now, to, answer);
            }
        }
    }

    fn on_call(&mut self, now: Now, call: Call) {
        match call {
            Call::Command(command, done) => self.command(now, command, done),
            Call::SetGossip(content, done) => {
                let set = self.node.set_gossip(now, content);
                _ = done.send(set);
            }
            Call::SetSeeds(seeds) => self.node.set_seeds(now, seeds),
            Call::Moved => self.node.moved(now),
            Call::Request { ticket, to, body, timeout, reply } => match to {
                // The caller is gone, and its cancellation may not have fitted into the queue.
                _ if reply.is_canceled() => {}
                Target::Member(to) if to == self.node.view().me() => {
                    self.ask_myself(now, body, timeout, reply)
                }
                Target::Echo(to) if to == self.node.view().me() => _ = reply.send(Ok((to, body))),
                _ => self.requests.add(self.node.requests(now).send(to, body, timeout), ticket, reply),
            },
            Call::Cancel(ticket) => {
                if let Some(id) = self.requests.cancel(ticket) {
                    self.node.requests(now).cancel(id);
                }
            }
            Call::OpenStream { to, timeout, reply } => {
                self.mux.open(now, &mut self.node, to, timeout, reply);
            }
            Call::Query(look) => look(&self.node),
            #[cfg(feature = "fault-injection")]
            Call::SendAsIs(to, frame, done) => {
                _ = done.send(self.node.send_as_is(now, to, ifrit_core::Lane::Urgent, &frame));
            }
            Call::Broadcast(body, done) => {
                self.pending_broadcasts.add(body, done);
                self.pending_broadcasts.send(now, &mut self.node);
            }
            Call::WaitFor(condition, every, met) => self.conditions.add(condition, every, met),
            Call::Shutdown { how: Shutdown::Leave, done } if self.phase == Phase::Running => {
                self.leave(now, done)
            }
            Call::Shutdown { how, done } => {
                self.stopping.push(done);
                self.end(now, how);
            }
        }
    }

    fn command(&mut self, now: Now, command: Command, done: CommandReply) {
        match self.node.handle(now, Input::Command(command.clone())) {
            Err(Refused::Backpressure) => self.refused = Some(Call::Command(command, done)),
            result => drop(done.send(result)),
        }
    }

    /// Passes an input that the node never refuses for back-pressure.
    fn feed(&mut self, now: Now, input: Input<'_>) {
        if let Err(refused) = self.node.handle(now, input) {
            tracing::debug!(%refused, "the node refused an input");
        }
    }

    fn leave(&mut self, now: Now, done: oneshot::Sender<()>) {
        if self.node.handle(now, Input::Command(Command::Leave)) == Err(Refused::Backpressure) {
            self.refused = Some(Call::Shutdown { how: Shutdown::Leave, done });
            return;
        }
        self.stopping.push(done);
        self.phase = Phase::Leaving(now.mono + self.leave_limit);
        self.renewer.iter_mut().for_each(|renewer| renewer.leave(now.mono));
    }

    /// Starts to end the member. A stop interrupts leaving, an abort interrupts everything, and the rest is
    /// ignored.
    fn end(&mut self, now: Now, how: Shutdown) {
        match (how, self.phase) {
            (Shutdown::Abort, _) => self.phase = Phase::Aborted(now.mono + STOP_LIMIT),
            (Shutdown::Stop, Phase::Running | Phase::Leaving(_)) => self.close(now),
            (Shutdown::Leave | Shutdown::Stop, _) => {}
        }
    }

    fn close(&mut self, now: Now) {
        self.node.stop(now);
        self.phase = Phase::Stopping(now.mono + STOP_LIMIT);
        self.node_state = NodeState::Busy;
    }

    /// Moves to the next phase when it is time. Returns whether the member has ended.
    fn advance(&mut self, now: Mono) -> bool {
        match self.phase {
            Phase::Running => false,
            Phase::Leaving(limit) => {
                let said = self.node_state != NodeState::Busy && self.node.counters().transport.links == 0;
                let ca_knows = self.renewer.as_ref().is_none_or(CertificateRenewer::has_left);
                if said && ca_knows || now >= limit {
                    self.close(self.now());
                }
                false
            }
            Phase::Stopping(limit) => {
                let quiet =
                    self.node_state != NodeState::Busy && !self.udp.is_full() && !self.persister.is_busy();
                quiet || now >= limit
            }
            Phase::Aborted(limit) => !self.persister.is_busy() || now >= limit,
        }
    }

    /// When the next turn is due if nothing arrives before.
    fn deadline(&self) -> Option<Mono> {
        let limit = match self.phase {
            Phase::Running => None,
            Phase::Aborted(limit) => return Some(limit),
            Phase::Leaving(limit) | Phase::Stopping(limit) => Some(limit),
        };
        let again = self.refused.as_ref().map(|_| self.now().mono + REFUSED_RETRY);
        let renewer = self.renewer.as_ref().filter(|_| self.asks_ca());
        let waits =
            [self.persister.deadline(), self.conditions.deadline(), self.pending_broadcasts.deadline()];
        let waits = waits.into_iter().chain([renewer.and_then(CertificateRenewer::deadline)]);
        let soonest = [self.node_deadline(), limit, again, self.first_events].into_iter().chain(waits);
        soonest.flatten().min()
    }

    /// Waits for the first input. All branches are cancel-safe.
    async fn wait(&mut self) -> WakeReason {
        if let Some(at) = self.deadline().and_then(|at| self.clock.instant(at)) {
            self.alarm.set(&self.tasks.runtime, self.tasks.runtime.now(), at);
        }
        let alive = self.is_alive();
        let gone = self.phase != Phase::Running && self.calls.is_closed();
        let socket = self.udp.socket();
        let readable = when(alive, socket.readable()).fuse();
        let writable = when(alive && self.udp.is_full(), socket.writable()).fuse();
        let calls = when(alive && self.refused.is_none() && !gone, self.calls.next()).fuse();
        let results = self.results.next().fuse();
        let alarm = self.alarm.ring().fuse();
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

/// Tells everyone who still waits that the member has ended, even if a panic ended the loop.
impl<R: Runtime> Drop for Driver<R> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Include the event that caused the panic.
            self.write_trace();
            tracing::error!("the member stops on a panic; unless your own query caused it, please report it");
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
            tracing::error!(%error, "the socket fails");
            WakeReason::Broken
        }
    }
}

#[cfg(test)]
mod tests;
