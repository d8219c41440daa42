//! The runtime-independent event loop that drives a [`Node`].
//!
//! ```text
//!   your code ── Client ──┐ calls (bounded)           ┌── handler tasks (bounded, timed)
//!                         ▼                           │
//!   UDP socket ◄──► the loop: owns the Node ──────────┼── saves: one at a time, the newest of each kind
//!   (Runtime)        one timer, a budget per turn     └── DNS lookups, requests to the CA
//! ```
//!
//! By default the loop has its own thread, and only handlers run on the application's runtime.
//!
//! The loop works with any runtime: the tokio and smol driver crates differ only in their
//! implementation of [`Runtime`]. The loop never waits for a peer. Work triggered by a peer is done
//! immediately, queued subject to a named limit, or dropped.

mod calls;
mod dispatch;
pub(crate) mod events;
mod handler;
pub(crate) mod inbox;
mod lendable;
pub(crate) mod limits;
mod log;
pub(crate) mod outbox;
mod overflow;
mod packets;
mod pause;
mod persister;
pub(crate) mod registry;
pub(crate) mod roster;
mod run_queue;
mod runtime;
mod send_failures;
pub(crate) mod sequencer;
mod shutdown;
pub(crate) mod signal;
pub(crate) mod socket;
mod starts;
mod streams;
pub(crate) mod tasks;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod thread;
#[doc(hidden)]
pub mod timeline;
pub(crate) mod trace;
mod udp;
mod waits;
mod workers;

pub use self::{
    packets::{PacketBatch, ReadBuffer},
    runtime::{Isolation, Runtime, Socket, Task},
    trace::is_unrelated_file,
    udp::Udp,
};

use self::{
    events::Publisher,
    handler::HandlerPool,
    inbox::{Call, Completion, Observer, ShutdownMode, TaskResult},
    lendable::Lendable,
    log::EventLog,
    pause::{LoopTimer, cooperative, when, yield_now},
    persister::Persister,
    registry::Registry,
    roster::SharedRoster,
    run_queue::RunQueue,
    signal::Trigger,
    socket::{BufferedSocket, Path},
    starts::StartMonitor,
    streams::StreamMux,
    tasks::{Lookups, Spawner, Tasks},
    trace::Recording,
    waits::{Callers, Conditions},
};
use crate::{
    clock::Clock,
    driver::limits::{Limits, STARTUP_EVENTS_RETENTION},
    enrol,
    store::Store,
};
use async_channel::{Receiver, Sender};
use futures_channel::oneshot;
use futures_util::{FutureExt, StreamExt, pin_mut, select_biased};
use ifrit_core::{Mono, Now};
use ifrit_node::{
    Broadcast, CaRequest, CaResponse, Event, Node, NodeInput, NodeOutput, Problem, ProblemKind,
    ShutdownOutcome, ShutdownPhase,
};
use std::{pin::Pin, time::Duration};

/// Maximum number of packets read per turn. With 64 signature checks of 40 µs each, a turn takes
/// about 3 ms.
const PACKETS_PER_TURN: usize = 64;
/// Number of node outputs handled between clock reads. Handling this many takes a
/// fraction of a millisecond.
const OUTPUTS_PER_CLOCK: usize = 8;
/// Maximum number of task results and stream operations handled per turn. The limit is needed
/// because the application may issue another operation as soon as the previous one completes.
const RESULTS_PER_TURN: usize = 256;
/// Maximum number of node outputs handled per turn.
const OUTPUTS_PER_TURN: usize = 256;
/// Delay before retrying a command that the node rejected because of back-pressure.
const BACKPRESSURE_RETRY_DELAY: Duration = Duration::from_millis(5);
/// Delay after a socket polling error, so that a broken socket does not cause a busy loop.
const SOCKET_ERROR_DELAY: Duration = Duration::from_millis(100);

/// Default time for which leaving or stopping waits for unfinished work. Together with the other
/// phases, it fits in the 10 s that `docker stop` allows, unless the disk is slow.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for stopping, not counting draining and leaving. Allows for a slow disk.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Owns a member's node, socket, tasks and pending calls. Dropping the driver wakes all waiting
/// clients.
pub(crate) struct Driver<R: Runtime> {
    node: Lendable,
    udp: BufferedSocket<R::Socket>,
    clock: Clock,
    run_queue: Option<RunQueue>,
    tasks: Tasks<R>,
    results: Pin<Box<Receiver<TaskResult>>>,
    calls: Pin<Box<Receiver<Call>>>,
    /// A command that the node rejected because of back-pressure. Later calls queue behind it.
    deferred_call: Option<Call>,
    /// The operations whose callers wait until their effects are in the roster.
    completions: Vec<Completion>,
    roster: SharedRoster,
    events: Publisher<Event>,
    /// Time until which startup events and broadcasts are buffered for the first subscriber.
    backlog_until: Option<Mono>,
    log: EventLog,
    broadcasts: Publisher<Broadcast>,
    callers: Callers,
    observers: Vec<Observer>,
    conditions: Conditions,
    persister: Persister,
    lookups: Lookups,
    registry: Registry,
    handlers: HandlerPool,
    starts: StartMonitor,
    /// Number of gossip replies so far, which identifies their handlers.
    gossip_replies: u64,
    mux: StreamMux,
    trace: Option<Recording>,
    timer: LoopTimer,
    node_state: NodeState,
    phase: Phase,
    /// Fires when the member begins to refuse new work.
    stopping: Trigger,
    shutdown_waiters: Vec<oneshot::Sender<ShutdownOutcome>>,
}

/// Configuration and resources for a [`Driver`].
pub(crate) struct DriverConfig<R: Runtime> {
    pub(crate) runtime: R,
    pub(crate) udp: BufferedSocket<R::Socket>,
    pub(crate) node: Node,
    pub(crate) node_slot: Option<crate::internals::NodeSlot>,
    pub(crate) clock: Clock,
    pub(crate) calls: Receiver<Call>,
    pub(crate) roster: SharedRoster,
    pub(crate) events: Publisher<Event>,
    pub(crate) broadcasts: Publisher<Broadcast>,
    pub(crate) store: Option<Store>,
    pub(crate) spawner: Option<Spawner>,
    pub(crate) registry: Registry,
    pub(crate) limits: Limits,
    pub(crate) trace: Option<Recording>,
    pub(crate) stopping: Trigger,
    pub(crate) is_announced: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The loop serves calls, but neither runs the node nor reads the socket.
    Unannounced,
    /// The node runs, and may be shutting down.
    Running,
    /// The links are closed. Pending socket and disk writes have until this deadline to complete.
    Stopping(Mono),
    /// The member was aborted. An in-flight save has until this deadline to complete.
    Aborted(Mono),
    /// The member was shut down while it was unannounced, so there is nothing to finish or to
    /// announce.
    Discarded,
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
        // Only a loop with its own thread stays on the thread that creates it.
        let run_queue = config.spawner.as_ref().and_then(|_| RunQueue::of_this_thread());
        let (tasks, results) = Tasks::new(config.runtime, config.spawner, config.node.view().me());
        let mux = StreamMux::new(tasks.results.clone());
        let backlog_until =
            config.is_announced.then(|| config.clock.now().mono + STARTUP_EVENTS_RETENTION);

        Self {
            node: Lendable::new(config.node, config.node_slot),
            udp: config.udp,
            clock: config.clock,
            run_queue,
            tasks,
            results: Box::pin(results),
            calls: Box::pin(config.calls),
            deferred_call: None,
            completions: Vec::new(),
            roster: config.roster,
            events: config.events,
            backlog_until,
            log: EventLog::default(),
            broadcasts: config.broadcasts,
            callers: Callers::default(),
            conditions: Conditions::default(),
            persister: Persister::new(config.store),
            observers: Vec::new(),
            registry: config.registry,
            gossip_replies: 0,
            lookups: Lookups::default(),
            handlers: HandlerPool::new(config.limits),
            starts: StartMonitor::default(),
            mux,
            trace: config.trace,
            timer: LoopTimer::default(),
            node_state: NodeState::Waiting(Some(Mono::ORIGIN)),
            phase: if config.is_announced { Phase::Running } else { Phase::Unannounced },
            stopping: config.stopping,
            shutdown_waiters: Vec::new(),
        }
    }

    pub(crate) fn results(&self) -> Sender<TaskResult> {
        self.tasks.results.clone()
    }

    /// Runs the event loop until a client stops it or the last client is dropped. Then fires
    /// `closed`.
    pub(crate) async fn run(self, closed: Trigger) {
        // Even after a panic, the driver is dropped before `closed`.
        let (outcome, waiters) = self.run_until_stopped().await;

        closed.fire();
        for done in waiters {
            _ = done.send(outcome);
        }
    }

    /// Returns the outcome of the shutdown, and the callers that wait for it.
    async fn run_until_stopped(
        mut self,
    ) -> (ShutdownOutcome, Vec<oneshot::Sender<ShutdownOutcome>>) {
        self.on_handlers_added(self.now());

        let mut reason = WakeReason::Ready;
        while !self.turn(reason) {
            let has_work = self.node_state == NodeState::Busy || self.udp.has_more();
            reason = if has_work && self.is_online() {
                yield_now().await;
                WakeReason::Ready
            } else {
                // With multiple requests in flight, let all ready tasks submit their calls first,
                // so that a single turn handles them all.
                let is_concurrent = self.callers.len() > 1 || self.handlers.len() > 1;

                let accepts_calls = self.accepts_calls();
                self.node.lend();
                let reason = cooperative(self.wait(accepts_calls), is_concurrent).await;
                self.node.reclaim();
                reason
            };

            if matches!(reason, WakeReason::SocketError) {
                let retry_at = self.tasks.runtime.now() + SOCKET_ERROR_DELAY;
                self.tasks.runtime.sleep_until(retry_at).await;
            }
        }

        let shutdown_waiters = std::mem::take(&mut self.shutdown_waiters);
        let (now, runtime) = (self.now(), self.tasks.runtime.clone());
        let trace =
            self.trace.take().map(|trace| trace.end(&mut self.node, now, runtime, STOP_TIMEOUT));
        let mut outcome = self.node.shutdown_outcome();
        outcome.has_left |= self.phase == Phase::Discarded;
        self.tasks.drop_on_application_runtime(std::mem::take(&mut self.registry));

        // Release the socket and the directory and finish the trace before reporting that shutdown
        // is complete.
        drop(self);
        if let Some(written) = trace {
            written.await;
        }
        (outcome, shutdown_waiters)
    }

    fn now(&self) -> Now {
        self.clock.now()
    }

    /// Processes input, and then the node's output. Returns `true` if this was the last turn.
    fn turn(&mut self, reason: WakeReason) -> bool {
        let mut now = self.now();

        // The node fires its timers and reads its links only once its other output has been taken.
        // New input could keep producing such output, so input waits until the node is idle.
        if !self.has_output() {
            now = self.handle_input(now, reason);
        }

        // A call may have aborted the member.
        if self.is_online() {
            now = self.drain(now);
        }
        self.write_trace();

        // Until then, the roster may lack changes whose events the node has yet to emit.
        if !self.has_output() {
            self.wake_callers(now);
        }

        self.handle_timers(now);
        self.has_ended(now)
    }

    fn has_output(&self) -> bool {
        self.node_state == NodeState::Busy && self.is_online()
    }

    /// Completes operations and conditions, whose effects their callers then find in the roster.
    fn wake_callers(&mut self, now: Now) {
        let view = self.node.view();
        self.roster.set_stalls(self.node.stalls());
        self.roster.update(&view, (!self.completions.is_empty()).then(|| view.me()));

        for complete in self.completions.drain(..) {
            complete();
        }
        self.conditions.check(now.mono, &self.node);
    }

    /// Processes input, up to a budget per source. Returns the updated time.
    fn handle_input(&mut self, mut now: Now, reason: WakeReason) -> Now {
        if let Some(delay) = self.run_queue.as_mut().and_then(|queue| queue.poll(now.mono)) {
            self.feed(now, NodeInput::RunQueueDelay(delay));
        }

        self.on_wake(now, reason);
        for _ in 0..RESULTS_PER_TURN {
            let Ok(result) = self.results.try_recv() else { break };
            self.on_task_result(now, result);
        }

        if self.is_online() {
            // Process received responses before firing the timers that they cancel (R5).
            now = self.receive(now);
            self.wake(now);
        }

        if self.is_alive() {
            self.process_calls(now);
            self.run_message_handler(now);
        }
        now
    }

    /// Handles the driver's own timers, as opposed to the node's.
    fn handle_timers(&mut self, now: Now) {
        if self.backlog_until.take_if(|until| *until <= now.mono).is_some() {
            self.events.drop_backlog();
            self.broadcasts.drop_backlog();
        }

        self.persister.retry(&self.tasks, now.mono);
    }

    fn on_wake(&mut self, now: Now, reason: WakeReason) {
        match reason {
            WakeReason::TaskResult(result) => self.on_task_result(now, result),
            WakeReason::Call(Some(call)) => self.on_call(now, call),
            // Do not interrupt a graceful leave.
            WakeReason::Call(None) if !self.is_shutting_down() => {
                self.begin_shutdown(now, ShutdownMode::Stop, DRAIN_TIMEOUT)
            }
            WakeReason::Call(None) | WakeReason::Ready | WakeReason::SocketError => {}
        }
    }

    fn is_shutting_down(&self) -> bool {
        !self.is_alive() || self.node.shutdown_phase() != ShutdownPhase::Running
    }

    fn is_alive(&self) -> bool {
        !matches!(self.phase, Phase::Aborted(_) | Phase::Discarded)
    }

    /// Returns `true` if the node runs, and exchanges packets.
    fn is_online(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Stopping(_))
    }

    fn node_deadline(&self) -> Option<Mono> {
        match self.node_state {
            NodeState::Waiting(deadline) if self.is_online() => deadline,
            NodeState::Waiting(_) | NodeState::Busy => None,
        }
    }

    fn wake(&mut self, now: Now) {
        if self.node_deadline().is_some_and(|deadline| deadline <= now.mono) {
            self.feed(now, NodeInput::Wake);
        }
    }

    /// Passes received packets to the node. Returns the updated time.
    fn receive(&mut self, mut now: Now) -> Now {
        // The budget grows with the slowdown. A slow member would otherwise spend its turns on
        // retransmissions whose acknowledgements are waiting in its socket (R25).
        let budget = PACKETS_PER_TURN * self.node.view().params().slowdown as usize;

        for _ in 0..budget {
            let is_new_read = !self.udp.has_more();
            let Some((from, local, bytes)) = self.udp.receive() else { break };
            // An earlier time could precede the packet's arrival, and quinn never forgets a round
            // trip that is too short.
            if is_new_read {
                now = self.clock.now();
            }

            let input = NodeInput::Packet { from, local, ecn: None, bytes };
            if let Err(refused) = self.node.handle(now, input) {
                tracing::debug!(%from, %refused, "node rejected a packet");
            }
        }
        now
    }

    /// Handles the node's output. Returns the updated time.
    fn drain(&mut self, mut now: Now) -> Now {
        self.udp.flush(now.mono);
        match self.udp.failure(now.mono) {
            Some(failure) => self.node.report(failure.clone()),
            None => self.node.resolve(ProblemKind::SendFailed),
        }
        self.check_runtime(now);
        // Handlers must see a stall that precedes their requests.
        self.roster.set_stalls(self.node.stalls());

        let cluster = self.node.view().root().params;
        for count in 1..=OUTPUTS_PER_TURN {
            if count.is_multiple_of(OUTPUTS_PER_CLOCK) {
                now = self.now();
            }

            self.report_unfinished();
            match self.node.poll(now) {
                NodeOutput::Packet { to, bytes, .. } if cluster.is_probe(bytes) => {
                    self.udp.send_probe(to, bytes, now.mono);
                }
                NodeOutput::Packet { to, local, segment, bytes, reply: Some(reply), .. } => {
                    let path = Path { to, local };
                    // The core's own packets, such as answers, may come from another port. QUIC's
                    // replies must come from the member's port.
                    if cluster.is_packet(bytes) {
                        self.udp.send_answer(path, bytes, reply, now.mono);
                    } else {
                        self.udp.send_quic_reply(path, bytes, segment, reply, now.mono);
                    }
                }
                NodeOutput::Packet { to, local, segment, bytes, .. } => {
                    self.udp.send_on_link(Path { to, local }, bytes, segment, now.mono);
                }
                NodeOutput::Resolve { seed, name } => {
                    self.lookups.resolve(&self.tasks, seed, name.to_owned())
                }
                NodeOutput::Ca(request) => self.call_ca(request),
                NodeOutput::Persist { seq, what: data } => {
                    if let Some(seq) = self.persister.save(&self.tasks, seq, data) {
                        self.feed(now, NodeInput::Persisted { seq });
                    }
                }
                NodeOutput::Notify(event) => self.on_event(now, event),
                NodeOutput::Wait { until, .. } => {
                    self.node_state = NodeState::Waiting(until);
                    self.log.flush(now.mono);
                    return now;
                }
            }
        }

        self.node_state = NodeState::Busy;
        now
    }

    /// Reports an application whose runtime does not start handlers.
    fn check_runtime(&mut self, now: Now) {
        let is_handling = self.handlers.len() > 0;
        match self.starts.poll(&self.tasks.starts, is_handling, now.mono) {
            Some(true) => self.node.report(Problem::RuntimeBlocked),
            Some(false) => self.node.resolve(ProblemKind::RuntimeBlocked),
            None => return,
        }

        // If the blocked handlers hold all permits, no further one is spawned. An empty task stands
        // in for it.
        if is_handling && !self.tasks.starts.is_waiting() {
            self.tasks.spawn_handler(async {});
        }
    }

    /// Performs a request to the CA on a blocking thread.
    fn call_ca(&self, request: CaRequest) {
        let host = self.tasks.runtime.host();
        self.tasks.lookup(
            move || enrol::perform_on(&*host, request),
            |response| {
                let response = response.unwrap_or_else(|| CaResponse::failed("the task panicked"));
                TaskResult::CaResponded(response)
            },
        );
    }

    fn write_trace(&mut self) {
        if let Some(trace) = &mut self.trace {
            trace.write(&mut self.node, self.clock.now());
        }
    }

    /// Feeds the node an input that is not subject to back-pressure.
    fn feed(&mut self, now: Now, input: NodeInput<'_>) {
        if let Err(refused) = self.node.handle(now, input) {
            tracing::debug!(%refused, "node rejected an input");
        }
    }

    /// Returns the time at which the next turn is due if no input arrives first.
    fn deadline(&self) -> Option<Mono> {
        let limit = match self.phase {
            Phase::Unannounced | Phase::Running | Phase::Discarded => None,
            Phase::Aborted(limit) => return Some(limit),
            Phase::Stopping(limit) => Some(limit),
        };
        let retry_at =
            self.deferred_call.as_ref().map(|_| self.now().mono + BACKPRESSURE_RETRY_DELAY);

        let deadlines = [
            self.node_deadline(),
            limit,
            retry_at,
            self.backlog_until,
            self.persister.deadline(),
            self.conditions.deadline(),
            self.log.deadline(),
            self.starts.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn accepts_calls(&self) -> bool {
        // A closed channel is always ready, so stop polling it once shutdown has begun.
        let calls_closed = self.is_shutting_down() && self.calls.is_closed();
        self.is_alive() && self.deferred_call.is_none() && !calls_closed
    }

    /// Waits for the next input or deadline, while the node is lent. All branches are cancel-safe.
    async fn wait(&mut self, accepts_calls: bool) -> WakeReason {
        if let Some(at) = self.deadline().and_then(|at| self.clock.instant(at)) {
            self.timer.set(&self.tasks.runtime, self.tasks.runtime.now(), at);
        }

        let is_online = self.is_online();
        let socket = self.udp.socket();
        let readable = when(is_online, socket.readable()).fuse();
        let writable = when(is_online && self.udp.is_full(), socket.writable()).fuse();
        let calls = when(accepts_calls, self.calls.next()).fuse();
        let results = self.results.next().fuse();
        let timer = self.timer.wait().fuse();
        pin_mut!(readable, writable, calls, results, timer);

        select_biased! {
            result = readable => wake_reason(&result),
            () = timer => WakeReason::Ready,
            result = writable => wake_reason(&result),
            result = results => result.map_or(WakeReason::Ready, WakeReason::TaskResult),
            call = calls => WakeReason::Call(call),
        }
    }
}

/// Notifies all waiting clients that the member has stopped, even if the event loop panicked.
impl<R: Runtime> Drop for Driver<R> {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.node.is_lent() {
            // Include the input that caused the panic.
            self.write_trace();
            tracing::error!(
                "member stopped after a panic; please report this unless your query caused it"
            );
        }

        self.roster.end();

        // Queued calls and results own reply channels. Dropping them wakes their callers.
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
