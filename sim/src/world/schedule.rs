//! Virtual time: what happens next, which life of a process it is for, and who has CPU time.

use super::{
    cpu::{Cpu, Processors},
    event::{EventKind, SimEvent},
    queue::Queue,
};
use core::time::Duration;
use ifrit_core::time::Mono;
use std::collections::VecDeque;

#[derive(Debug)]
pub(super) struct Schedule {
    now: Mono,
    queue: Queue<SimEvent>,
    lives: Vec<Life>,
    /// `None`: work takes no time.
    cpu: Option<Box<Processors>>,
}

/// The present life of a member's process.
#[derive(Debug)]
struct Life {
    /// Counts starts and ends: events for an earlier life are dropped.
    number: u32,
    state: ProcessState,
}

#[derive(Debug)]
enum ProcessState {
    Stopped,
    Running,
    /// Its machine stands still; what arrives waits.
    Paused(VecDeque<SimEvent>),
}

/// What happens to an event that is due.
pub(super) enum Admission {
    /// It is handled now.
    Handle(SimEvent),
    /// It waits for CPU time.
    Wait,
    /// A packet that found no room in the socket.
    Drop(SimEvent),
}

impl Schedule {
    pub(super) fn new(members: usize) -> Self {
        let lives = (0..members).map(|_| Life { number: 0, state: ProcessState::Stopped }).collect();
        Self { now: Mono(0), queue: Queue::default(), lives, cpu: None }
    }

    pub(super) fn now(&self) -> Mono {
        self.now
    }

    /// Plans an event for the present life of a process.
    pub(super) fn plan(&mut self, node: usize, at: Mono, kind: EventKind) {
        let life = Some(self.lives[node].number);
        self.queue.push(at, SimEvent { node, life, kind });
    }

    /// Plans an event for the life that the process has at that time.
    pub(super) fn plan_for_any_life(&mut self, node: usize, at: Mono, kind: EventKind) {
        self.queue.push(at, SimEvent { node, life: None, kind });
    }

    /// Takes the next event until `limit`; its time becomes now.
    pub(super) fn pop(&mut self, limit: Mono) -> Option<SimEvent> {
        let (at, event) = self.queue.pop(limit)?;
        self.advance_to(at);
        Some(event)
    }

    pub(super) fn advance_to(&mut self, at: Mono) {
        self.now = self.now.max(at);
    }

    pub(super) fn start(&mut self, node: usize) {
        let life = &mut self.lives[node];
        life.number += 1;
        life.state = ProcessState::Running;
    }

    pub(super) fn stop(&mut self, node: usize) {
        let life = &mut self.lives[node];
        life.number += 1;
        life.state = ProcessState::Stopped;
    }

    pub(super) fn pause(&mut self, node: usize) {
        self.lives[node].state = ProcessState::Paused(VecDeque::new());
    }

    /// Ends a pause; what has arrived meanwhile.
    pub(super) fn resume(&mut self, node: usize) -> VecDeque<SimEvent> {
        match core::mem::replace(&mut self.lives[node].state, ProcessState::Running) {
            ProcessState::Paused(backlog) => backlog,
            ProcessState::Stopped | ProcessState::Running => VecDeque::new(),
        }
    }

    pub(super) fn life(&self, node: usize) -> u32 {
        self.lives[node].number
    }

    /// Whether it runs and is not paused.
    pub(super) fn is_running(&self, node: usize) -> bool {
        matches!(self.lives[node].state, ProcessState::Running)
    }

    pub(super) fn is_stopped(&self, node: usize) -> bool {
        matches!(self.lives[node].state, ProcessState::Stopped)
    }

    /// What the process has to handle now. `None`: the event was for an earlier life, waits until a pause is
    /// over, or means nothing to a process in this state.
    pub(super) fn deliver(&mut self, event: SimEvent) -> Option<EventKind> {
        let life = &mut self.lives[event.node];
        if event.life.is_some_and(|number| number != life.number) {
            return None;
        }
        match (&mut life.state, &event.kind) {
            (ProcessState::Stopped, EventKind::Start) | (ProcessState::Paused(_), EventKind::Resume) => {
                Some(event.kind)
            }
            (ProcessState::Paused(backlog), _) => {
                backlog.push_back(event);
                None
            }
            (ProcessState::Stopped, _) | (ProcessState::Running, EventKind::Start | EventKind::Resume) => {
                None
            }
            (ProcessState::Running, _) => Some(event.kind),
        }
    }
}

/// CPU time. Without a limit all of this costs nothing.
impl Schedule {
    pub(super) fn limit_cpu(&mut self, cpu: Cpu) {
        self.cpu = Some(Box::new(Processors::new(cpu, self.lives.len())));
    }

    pub(super) fn is_cpu_limited(&self) -> bool {
        self.cpu.is_some()
    }

    /// Decides whether a due event is handled now or waits for CPU time.
    pub(super) fn admit(&mut self, event: SimEvent) -> Admission {
        let is_running = self.is_running(event.node);
        let Some(cpu) = &mut self.cpu else { return Admission::Handle(event) };
        match event.kind {
            EventKind::CpuFree => cpu.forget_plan(),
            // The process does not do this itself.
            EventKind::AdversaryWake | EventKind::Effect(_) | EventKind::Stop | EventKind::Resume => {
                return Admission::Handle(event);
            }
            EventKind::Start => cpu.enqueue(event, self.now),
            _ if !is_running => return Admission::Handle(event),
            _ if event.kind.is_packet() && cpu.is_socket_full(event.node) => return Admission::Drop(event),
            _ => cpu.enqueue(event, self.now),
        }
        Admission::Wait
    }

    /// The next event whose process has CPU time now; [`Self::end_work`] follows when it is handled.
    pub(super) fn begin_work(&mut self) -> Option<SimEvent> {
        self.cpu.as_mut()?.begin(self.now)
    }

    pub(super) fn end_work(&mut self) {
        if let Some(cpu) = &mut self.cpu {
            cpu.end(self.now);
        }
    }

    /// Plans the moment at which the next waiting event can be handled.
    pub(super) fn plan_work(&mut self) {
        if let Some(at) = self.cpu.as_mut().and_then(|cpu| cpu.plan()) {
            self.plan_for_any_life(0, at, EventKind::CpuFree);
        }
    }

    /// Charges the member whose event is handled now, in ns.
    pub(super) fn charge(&mut self, work: u64) {
        if let Some(cpu) = &mut self.cpu {
            cpu.charge(work);
        }
    }

    /// Charges that member for what it has done since the last call, given all that its process has done so
    /// far.
    pub(super) fn charge_total(&mut self, node: usize, total: u64) {
        if let Some(cpu) = &mut self.cpu {
            cpu.charge_total(node, total);
        }
    }

    /// How long the event that is handled now has taken so far: what it sends leaves that much later.
    pub(super) fn spent(&self) -> Duration {
        self.cpu.as_ref().map_or(Duration::ZERO, |cpu| cpu.spent())
    }

    /// Whether packets wait for a process that is busy.
    pub(super) fn is_behind(&self, node: usize) -> bool {
        self.cpu.as_ref().is_some_and(|cpu| cpu.is_behind(node))
    }

    pub(super) fn cpu_time(&self, node: usize) -> Duration {
        self.cpu.as_ref().map_or(Duration::ZERO, |cpu| cpu.cpu_time(node))
    }
}
