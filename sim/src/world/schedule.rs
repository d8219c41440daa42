//! Virtual time: the event queue, the generations of each process, and CPU scheduling.

use super::{
    cpu::{Cpu, Processors, SOCKET_CAPACITY},
    event::{EventKind, SimEvent},
    queue::Queue,
};
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct Schedule {
    now: Mono,
    queue: Queue<SimEvent>,
    generations: Vec<Generation>,
    /// `None` if processing takes no time.
    cpu: Option<Box<Processors>>,
    /// Number of packets that a socket holds, or `None` if that is not limited.
    receive_buffer: Option<usize>,
}

/// The current generation of a member's process.
#[derive(Debug)]
struct Generation {
    /// Incremented on every start and stop. Events for an earlier generation are dropped.
    number: u32,
    state: ProcessState,
    /// Last time at which the socket dropped a packet.
    overflowed_at: Option<Mono>,
    /// Last time at which it did so while the process was running.
    overrun_at: Option<Mono>,
}

#[derive(Debug)]
enum ProcessState {
    Stopped,
    Running,
    /// The host is frozen, and incoming events are queued.
    Paused(Backlog),
}

#[derive(Debug, Default)]
struct Backlog {
    events: VecDeque<SimEvent>,
    /// Number of those events that occupy the socket.
    packets: usize,
}

/// The scheduling decision for a due event.
pub(super) enum Admission {
    /// The event is handled now.
    Handle(SimEvent),
    /// The event is queued until CPU time is available.
    Wait,
    /// The packet is dropped because the socket buffer is full.
    Drop(SimEvent),
}

impl Schedule {
    pub(super) fn new(members: usize) -> Self {
        let stopped = |_| Generation {
            number: 0,
            state: ProcessState::Stopped,
            overflowed_at: None,
            overrun_at: None,
        };
        let generations = (0..members).map(stopped).collect();
        Self {
            now: Mono::ORIGIN,
            queue: Queue::default(),
            generations,
            cpu: None,
            receive_buffer: None,
        }
    }

    pub(super) fn now(&self) -> Mono {
        self.now
    }

    /// Schedules an event for the current generation of a process.
    pub(super) fn enqueue(&mut self, node: usize, at: Mono, kind: EventKind) {
        let life = Some(self.generations[node].number);
        self.queue.push(at, SimEvent { node, life, kind });
    }

    /// Schedules an event for whichever generation of the process is current at that time.
    pub(super) fn enqueue_for_any_generation(&mut self, node: usize, at: Mono, kind: EventKind) {
        self.queue.push(at, SimEvent { node, life: None, kind });
    }

    pub(super) fn next_at(&self) -> Option<Mono> {
        self.queue.next_at()
    }

    /// Pops the next event due by `limit` and advances the clock to it.
    pub(super) fn pop(&mut self, limit: Mono) -> Option<SimEvent> {
        let (at, event) = self.queue.pop(limit)?;
        self.advance_to(at);
        Some(event)
    }

    pub(super) fn advance_to(&mut self, at: Mono) {
        self.now = self.now.max(at);
    }

    pub(super) fn start(&mut self, node: usize) {
        let generation = &mut self.generations[node];
        generation.number += 1;
        generation.state = ProcessState::Running;
    }

    pub(super) fn stop(&mut self, node: usize) {
        let generation = &mut self.generations[node];
        generation.number += 1;
        generation.state = ProcessState::Stopped;
    }

    pub(super) fn pause(&mut self, node: usize) {
        self.generations[node].state = ProcessState::Paused(Backlog::default());
    }

    /// Resumes a paused process and returns the events that arrived during the pause.
    pub(super) fn resume(&mut self, node: usize) -> VecDeque<SimEvent> {
        match core::mem::replace(&mut self.generations[node].state, ProcessState::Running) {
            ProcessState::Paused(backlog) => backlog.events,
            ProcessState::Stopped | ProcessState::Running => VecDeque::new(),
        }
    }

    pub(super) fn generation(&self, node: usize) -> u32 {
        self.generations[node].number
    }

    /// Returns `true` if the process is running and not paused.
    pub(super) fn is_running(&self, node: usize) -> bool {
        matches!(self.generations[node].state, ProcessState::Running)
    }

    pub(super) fn is_stopped(&self, node: usize) -> bool {
        matches!(self.generations[node].state, ProcessState::Stopped)
    }

    /// Returns the event if the process must handle it now. Returns `None` if it belongs to an
    /// earlier generation, is deferred by a pause, or does not apply in the process's current
    /// state.
    pub(super) fn deliver(&mut self, event: SimEvent) -> Option<EventKind> {
        let generation = &mut self.generations[event.node];
        if event.life.is_some_and(|number| number != generation.number) {
            return None;
        }

        match (&mut generation.state, &event.kind) {
            (ProcessState::Stopped, EventKind::Start)
            | (ProcessState::Paused(_), EventKind::Resume) => Some(event.kind),
            (ProcessState::Paused(backlog), _) => {
                backlog.packets += usize::from(event.kind.is_packet());
                backlog.events.push_back(event);
                None
            }
            (ProcessState::Stopped, _)
            | (ProcessState::Running, EventKind::Start | EventKind::Resume) => None,
            (ProcessState::Running, _) => Some(event.kind),
        }
    }
}

/// The sockets' receive buffers.
impl Schedule {
    pub(super) fn limit_receive_buffer(&mut self, packets: usize) {
        self.receive_buffer = Some(packets);
    }

    /// Returns `true` if a packet that arrives now is dropped. Packets accumulate while their
    /// process is paused, or waits for a CPU.
    fn overflows(&mut self, node: usize) -> bool {
        let (queued, capacity) = match (&self.generations[node].state, &self.cpu) {
            (ProcessState::Paused(backlog), _) => (backlog.packets, self.receive_buffer),
            (ProcessState::Running, Some(cpu)) => {
                (cpu.queued_packets(node), self.receive_buffer.or(Some(SOCKET_CAPACITY)))
            }
            _ => return false,
        };

        let is_full = capacity.is_some_and(|capacity| queued >= capacity);
        if is_full {
            let generation = &mut self.generations[node];
            generation.overflowed_at = Some(self.now);
            if let ProcessState::Running = generation.state {
                generation.overrun_at = Some(self.now);
            }
        }
        is_full
    }

    pub(super) fn overflowed_at(&self, node: usize) -> Option<Mono> {
        self.generations[node].overflowed_at
    }
}

/// CPU accounting. These methods are no-ops unless CPU time is limited.
impl Schedule {
    pub(super) fn limit_cpu(&mut self, cpu: Option<Cpu>, answer_time_max: Duration) {
        self.cpu = Some(Box::new(Processors::new(cpu, self.generations.len(), answer_time_max)));
    }

    pub(super) fn set_cpu_share(&mut self, node: usize, share: Option<f64>) {
        if let Some(cpu) = &mut self.cpu {
            cpu.set_share(node, share, self.now);
        }
        self.schedule_work();
    }

    pub(super) fn is_cpu_limited(&self) -> bool {
        self.cpu.is_some()
    }

    /// Decides whether a due event is handled now, waits for CPU time, or is dropped.
    pub(super) fn admit(&mut self, event: SimEvent) -> Admission {
        if event.kind.is_packet() && self.overflows(event.node) {
            return Admission::Drop(event);
        }

        let is_running = self.is_running(event.node);
        let Some(cpu) = &mut self.cpu else { return Admission::Handle(event) };

        match event.kind {
            EventKind::CpuFree => cpu.clear_plan(),
            // These events are external to the process.
            EventKind::AdversaryWake
            | EventKind::Effect(_)
            | EventKind::Stop
            | EventKind::Resume => {
                return Admission::Handle(event);
            }
            _ if !cpu.is_limited(event.node) => return Admission::Handle(event),
            EventKind::Start => cpu.enqueue(event, self.now),
            _ if !is_running => return Admission::Handle(event),
            _ => cpu.enqueue(event, self.now),
        }
        Admission::Wait
    }

    /// Returns the next event whose process can run now. Call [`Self::end_work`] after handling it.
    pub(super) fn begin_work(&mut self) -> Option<SimEvent> {
        self.cpu.as_mut()?.begin(self.now)
    }

    pub(super) fn end_work(&mut self) {
        if let Some(cpu) = &mut self.cpu {
            cpu.end(self.now);
        }
    }

    /// Schedules a wake-up for the time at which the next queued event can be handled.
    pub(super) fn schedule_work(&mut self) {
        if let Some(at) = self.cpu.as_mut().and_then(|cpu| cpu.plan()) {
            self.enqueue_for_any_generation(0, at, EventKind::CpuFree);
        }
    }

    /// Charges `work` ns to the member whose event is being handled.
    pub(super) fn charge(&mut self, work: u64) {
        if let Some(cpu) = &mut self.cpu {
            cpu.charge(work);
        }
    }

    /// Charges the current member for the increase in the cumulative work `total` of `node` since
    /// the previous call.
    pub(super) fn charge_total(&mut self, node: usize, total: u64) {
        if let Some(cpu) = &mut self.cpu {
            cpu.charge_total(node, total);
        }
    }

    /// Returns the time spent on the current event so far. Outgoing packets are delayed by this
    /// amount.
    pub(super) fn spent(&self) -> Duration {
        self.cpu.as_ref().map_or(Duration::ZERO, |cpu| cpu.spent())
    }

    /// Returns `true` if packets are queued because the process is busy.
    pub(super) fn is_behind(&self, node: usize) -> bool {
        self.cpu.as_ref().is_some_and(|cpu| cpu.queued_packets(node) > 0)
    }

    pub(super) fn take_run_queue_delay(&mut self, node: usize) -> Duration {
        self.cpu.as_mut().map_or(Duration::ZERO, |cpu| cpu.take_delay(node))
    }

    pub(super) fn overloaded_at(&self, node: usize) -> Option<Mono> {
        let late_at = self.cpu.as_ref().and_then(|cpu| cpu.late_at(node, self.now));
        late_at.max(self.generations[node].overrun_at)
    }

    pub(super) fn cpu_time(&self, node: usize) -> Duration {
        self.cpu.as_ref().map_or(Duration::ZERO, |cpu| cpu.cpu_time(node))
    }
}
