//! CPU time model: the cost of a member's work, and the queueing that it causes.

use super::event::SimEvent;
use core::time::Duration;
use ifrit_core::{Lane, Mono, view::Counters};
use ifrit_node::{Node, TransportCounters as LinkCounters};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The CPU time available to members.
///
/// Unless a scenario sets `cpu`, work takes no time. If it does, each member is a single-threaded
/// process. The duration of an event is computed from its work counters and the costs in this file,
/// never measured, so runs are reproducible. While an event is being handled, everything else
/// waits, including the member's own timers, and outgoing messages leave only when it completes. An
/// adversary's work is free and runs alongside its member's, because attackers may have better
/// machines.
///
/// - **Ordering.** With QUIC, packets are queued in arrival order and production code
///   does the rest. With the bare core, frames are handled after all other events, higher-priority
///   lanes first and round-robin between the peers of a lane, as a well-behaved driver would do.
/// - **Limits.** A socket buffers 180 packets by default, and drops any excess. Frames are queued
///   at the sender, as in QUIC.
///
/// The model is disabled by default. An idle member uses 0.2 % of a core, so nearly all runs would
/// give the same results but take longer.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cpu {
    /// Each member gets this fraction of a core, which must be positive. As with a Linux CPU limit,
    /// a member runs at full speed until it has used its quota for a 100 ms period, and is then
    /// throttled.
    Share(f64),
    /// All members share one machine with this many cores.
    Cores(usize),
}

// Costs in nanoseconds. All except START and WAKE are measured by `cargo bench --bench
// cpu`.

/// Cost of starting `ifrit agent` with its supervisor, including the first writes to disk.
pub(super) const START: u64 = 21_000_000;
/// Cost of resuming a process with cold caches after it slept or yielded its core. According to
/// `/proc/PID/schedstat`, an idle agent in a 64-member cluster uses 100 ms of CPU time per minute
/// while handling 18 wake-ups and packets per second.
const WAKE: u64 = 90_000;
/// Cost of receiving a UDP packet: system call, QUIC processing and decryption.
pub(super) const PACKET_IN: u64 = 8_000;
/// Cost of sending a UDP packet.
pub(super) const PACKET_OUT: u64 = 8_000;
/// Cost of a handshake for one endpoint.
pub(super) const HANDSHAKE: u64 = 500_000;
/// Fixed cost of handling an event in the core, excluding its payload.
pub(super) const EVENT: u64 = 2_000;
/// Cost of creating a signature in the core.
const SIGN: u64 = 170_000;
/// Cost of one unit of the core's work counter, which covers frames and signature checks.
const UNIT: u64 = 20;

/// Time slice on a shared core in nanoseconds, equal to Linux's base slice.
const SLICE: u64 = 3_000_000;
/// The period of a CPU quota: the default of `cpu.cfs_period_us`.
const QUOTA_PERIOD: Duration = Duration::from_millis(100);
/// Default number of UDP packets that a busy member's socket holds: full-size packets in 416 kB,
/// Linux's limit for unprivileged users.
pub(super) const SOCKET_CAPACITY: usize = 180;

/// Returns the total cost of a core's work so far, excluding the fixed cost per event.
pub(super) fn core_work(counters: &Counters) -> u64 {
    UNIT * counters.work + SIGN * counters.signed
}

/// Returns the total cost of a node's work so far.
pub(super) fn node_work(node: &Node) -> u64 {
    core_work(&node.core_counters()) + link_work(&node.counters().transport)
}

fn link_work(counters: &LinkCounters) -> u64 {
    let packets = PACKET_IN * counters.packets_in + PACKET_OUT * counters.packets_out;
    let events = EVENT * (counters.frames_in + counters.pings_in);
    packets + events + HANDSHAKE * (counters.dials + counters.accepts + counters.accepts_failed)
}

/// Sort key for queued events: class, then round-robin turn, then arrival order. Frames have one
/// class per lane, preceded by class 0 for all other events.
type Priority = (usize, u64, u64);

/// The event queue and CPU accounting of a member's process.
#[derive(Debug, Default)]
struct ProcessQueue {
    /// Time at which the last event completes.
    busy_until: Mono,
    /// The queued events, with their arrival times.
    waiting: BTreeMap<Priority, (Mono, SimEvent)>,
    /// Number of UDP packets in `waiting`.
    packets: usize,
    /// Last round-robin turn assigned to each (priority class, peer) pair.
    turns: BTreeMap<(usize, usize), u64>,
    /// Current round-robin turn of each priority class.
    reached: [u64; 1 + Lane::ALL.len()],
    /// Nanoseconds used of the current time slice on a shared core.
    slice: u64,
    /// The fraction of a core that the process may use, if it has a quota.
    share: Option<f64>,
    /// With a share, the time by which the quota covers all work done so far.
    paid: Mono,
    /// Total work according to the member's counters when they were last read.
    counted: u64,
    /// Total CPU time charged, in nanoseconds.
    worked: u64,
    /// Time spent waiting for a core or for quota that the member has not been told of yet.
    delay: Duration,
    /// Last time at which a packet was handled too late.
    late_at: Option<Mono>,
}

impl ProcessQueue {
    fn push(&mut self, event: SimEvent, sequence: u64, now: Mono) {
        self.packets += usize::from(event.kind.is_packet());

        let (class, turn) = match event.kind.frame() {
            Some((lane, peer)) => {
                let class = 1 + lane as usize;
                let last = self.turns.entry((class, peer)).or_default();
                *last = (*last + 1).max(self.reached[class]);
                (class, *last)
            }
            None => (0, 0),
        };
        self.waiting.insert((class, turn, sequence), (now, event));
    }

    fn pop(&mut self) -> Option<(Mono, SimEvent)> {
        let ((class, turn, _), (arrived, event)) = self.waiting.pop_first()?;
        self.reached[class] = turn;
        self.packets -= usize::from(event.kind.is_packet());
        Some((arrived, event))
    }
}

/// The time since which a member has been ready to run, and its index.
type Ready = (Mono, usize);

/// The event currently being handled.
#[derive(Clone, Copy, Debug)]
struct CurrentEvent {
    node: usize,
    /// Time at which the process became ready to run.
    since: Mono,
    /// Time at which handling began.
    began: Mono,
    /// Nanoseconds spent so far.
    spent: u64,
    /// If the event is a packet, the time at which it arrived.
    arrived: Option<Mono>,
}

/// The processors of all members, and their queued events.
#[derive(Debug)]
pub(super) struct Processors {
    /// The longest time to answer a packet that the guarantees allow (R36).
    answer_time_max: Duration,
    /// Time at which each core of the shared machine becomes free. Empty if each member has its own
    /// core.
    cores: Vec<Mono>,
    processes: Vec<ProcessQueue>,
    /// Members with queued events, ordered by the time at which they can run.
    ready: BTreeSet<Ready>,
    sequence: u64,
    /// Time at which the world is next scheduled to poll the processors.
    planned: Option<Mono>,
    working: Option<CurrentEvent>,
}

impl Processors {
    /// Creates the processors. Without `cpu`, a member's work takes no time until it is given a
    /// share.
    pub(super) fn new(cpu: Option<Cpu>, members: usize, answer_time_max: Duration) -> Self {
        let (cores, share) = match cpu {
            Some(Cpu::Cores(cores)) => (vec![Mono::ORIGIN; cores.max(1)], None),
            Some(Cpu::Share(share)) => (Vec::new(), Some(share)),
            None => (Vec::new(), None),
        };
        let processes =
            (0..members).map(|_| ProcessQueue { share, ..ProcessQueue::default() }).collect();
        Self {
            answer_time_max,
            cores,
            processes,
            ready: BTreeSet::new(),
            sequence: 0,
            planned: None,
            working: None,
        }
    }

    /// Changes the quota of a member that has its own core. Throttling under the old quota ends at
    /// once.
    pub(super) fn set_share(&mut self, node: usize, share: Option<f64>, now: Mono) {
        let process = &mut self.processes[node];
        if process.share == share {
            return;
        }

        process.share = share;
        process.paid = now;
        process.delay = process.delay.saturating_sub(process.busy_until.since(now));
        process.busy_until = process.busy_until.min(now);
        if !process.waiting.is_empty() {
            self.ready.retain(|(_, other)| *other != node);
            self.ready.insert((now, node));
        }
    }

    /// Returns `true` if a member's events have to queue: it has a limit, or a backlog from an
    /// earlier one.
    pub(super) fn is_limited(&self, node: usize) -> bool {
        let process = &self.processes[node];
        !self.cores.is_empty() || process.share.is_some() || !process.waiting.is_empty()
    }

    pub(super) fn enqueue(&mut self, event: SimEvent, now: Mono) {
        let process = &mut self.processes[event.node];
        if process.waiting.is_empty() {
            self.ready.insert((process.busy_until.max(now), event.node));
        }

        self.sequence += 1;
        process.push(event, self.sequence, now);
    }

    /// Returns the last time at which a packet had waited for a member's CPU for longer than the
    /// guarantees allow.
    pub(super) fn late_at(&self, node: usize, now: Mono) -> Option<Mono> {
        let process = &self.processes[node];
        let mut packets = process.waiting.values().filter(|(_, event)| event.kind.is_packet());
        let is_late = packets.any(|(arrived, _)| now.since(*arrived) > self.answer_time_max);
        process.late_at.max(is_late.then_some(now))
    }

    /// Returns the number of packets that wait for a busy process.
    pub(super) fn queued_packets(&self, node: usize) -> usize {
        self.processes[node].packets
    }

    /// Returns the start time and `ready` entry of the next member to run. Up to one busy member
    /// per core may precede it in `ready`.
    fn next(&self) -> Option<(Mono, Ready)> {
        let core_free_at = self.cores.iter().min().copied().unwrap_or(Mono::ORIGIN);
        let start_time =
            |(since, node): Ready| core_free_at.max(since).max(self.processes[node].busy_until);

        let candidates = self.ready.iter().take(self.cores.len() + 1);
        candidates.map(|ready| (start_time(*ready), *ready)).min()
    }

    /// Starts handling the next event that is ready at `now`.
    pub(super) fn begin(&mut self, now: Mono) -> Option<SimEvent> {
        let (_, ready) = self.next().filter(|(at, _)| *at <= now)?;
        self.ready.remove(&ready);

        let (since, node) = ready;
        let process = &mut self.processes[node];
        let is_still_on_core =
            process.busy_until == now && (self.cores.is_empty() || process.slice > 0);
        let (arrived, event) = process.pop()?;
        let arrived = event.kind.is_packet().then_some(arrived);
        self.working = Some(CurrentEvent { node, since, began: now, spent: 0, arrived });

        process.delay += now.since(since.max(process.busy_until));
        if !is_still_on_core {
            self.charge(WAKE);
        }
        Some(event)
    }

    /// Finishes the event currently being handled.
    pub(super) fn end(&mut self, now: Mono) {
        let Some(CurrentEvent { node, since, spent, arrived, .. }) = self.working.take() else {
            return;
        };

        let process = &mut self.processes[node];
        process.busy_until = now + Duration::from_nanos(spent);
        if arrived.is_some_and(|at| process.busy_until.since(at) > self.answer_time_max) {
            process.late_at = Some(process.busy_until);
        }

        process.slice += spent;
        let keeps_core = !process.waiting.is_empty() && process.slice < SLICE;
        if !keeps_core {
            process.slice = 0;
        }
        if !process.waiting.is_empty() {
            // Within its time slice, a process keeps its place in the queue for the shared cores.
            // With a core of its own, it would only hold up the other processes there.
            let since =
                if keeps_core && !self.cores.is_empty() { since } else { process.busy_until };
            self.ready.insert((since, node));
        }

        if let Some(core) = self.cores.iter_mut().min() {
            *core = process.busy_until;
        }
    }

    /// Returns the time at which the next queued event can be handled, or `None` if nothing is
    /// queued or an earlier poll is already scheduled.
    pub(super) fn plan(&mut self) -> Option<Mono> {
        let (at, _) = self.next()?;
        if self.planned.is_some_and(|planned| planned <= at) {
            return None;
        }

        self.planned = Some(at);
        Some(at)
    }

    /// Clears the scheduled poll once its time has been reached.
    pub(super) fn clear_plan(&mut self) {
        self.planned = None;
    }

    /// Charges `work` nanoseconds to the member whose event is being handled.
    pub(super) fn charge(&mut self, work: u64) {
        let Some(working) = &mut self.working else { return };
        let process = &mut self.processes[working.node];
        process.worked += work;
        working.spent += work;

        if let Some(share) = process.share {
            process.paid = process.paid.max(working.began)
                + Duration::from_nanos((work as f64 / share) as u64);

            // The quota is refilled once per period.
            let period = QUOTA_PERIOD.as_nanos() as u64;
            let refill =
                Mono::from_nanos(process.paid.as_nanos().saturating_sub(1) / period * period);
            let throttled = refill.since(working.began);
            process.delay += throttled.saturating_sub(Duration::from_nanos(working.spent));
            working.spent = working.spent.max(throttled.as_nanos() as u64);
        }
    }

    /// Charges the current member for the increase in the counters of `node` since the last call.
    pub(super) fn charge_total(&mut self, node: usize, total: u64) {
        let before = core::mem::replace(&mut self.processes[node].counted, total);
        // The counters restart from 0 when the process restarts.
        self.charge(total.checked_sub(before).unwrap_or(total));
    }

    /// Takes the run-queue delay of a member, as its driver would read it from the OS (R25).
    pub(super) fn take_delay(&mut self, node: usize) -> Duration {
        core::mem::take(&mut self.processes[node].delay)
    }

    /// Returns the time spent on the current event so far.
    pub(super) fn spent(&self) -> Duration {
        Duration::from_nanos(self.working.map_or(0, |working| working.spent))
    }

    pub(super) fn cpu_time(&self, node: usize) -> Duration {
        Duration::from_nanos(self.processes[node].worked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::event::{EventKind, Link, LinkEvent};

    fn event(node: usize, kind: EventKind) -> SimEvent {
        SimEvent { node, life: None, kind }
    }

    fn frame(peer: usize, lane: Lane) -> EventKind {
        EventKind::Link(LinkEvent::Redeliver { link: Link { peer, generation: 1 }, lane })
    }

    /// Handles events at a cost of 1 ms each, and returns (time in ms, member, frame sender) for
    /// every event.
    fn serve(processors: &mut Processors, ms: u64) -> Vec<(u64, usize, usize)> {
        let mut served = Vec::new();
        for now in (0..ms * 1_000_000).step_by(100_000) {
            while let Some(event) = processors.begin(Mono::from_nanos(now)) {
                processors.working.as_mut().expect("an event is in progress").spent = 0;
                processors.charge(1_000_000);
                processors.end(Mono::from_nanos(now));
                let peer = event.kind.frame().map_or(99, |(_, peer)| peer);
                served.push((now / 1_000_000, event.node, peer));
            }
        }
        served
    }

    #[test]
    fn frames_are_served_last_in_round_robin_order() {
        let mut processors = Processors::new(Some(Cpu::Share(1.0)), 1, Duration::MAX);
        let frames = [
            (5, Lane::Sync),
            (6, Lane::Records),
            (6, Lane::Records),
            (7, Lane::Records),
            (8, Lane::Urgent),
        ];
        for (peer, lane) in frames {
            processors.enqueue(event(0, frame(peer, lane)), Mono::ORIGIN);
        }
        processors.enqueue(event(0, EventKind::Wake), Mono::ORIGIN);
        let served: Vec<_> =
            serve(&mut processors, 10).into_iter().map(|(ms, _, peer)| (ms, peer)).collect();
        assert_eq!(served, [(0, 99), (1, 8), (2, 6), (3, 7), (4, 6), (5, 5)]);
    }

    #[test]
    fn member_is_overloaded_only_while_packets_wait_too_long() {
        let overloaded_at = |packets| {
            let mut processors =
                Processors::new(Some(Cpu::Share(1.0)), 1, Duration::from_millis(5));
            for _ in 0..packets {
                let from = ([127, 0, 0, 1], 1).into();
                let packet =
                    EventKind::Udp { from, port: 1, ecn: None, bytes: [0].as_slice().into() };
                processors.enqueue(event(0, packet), Mono::ORIGIN);
            }
            serve(&mut processors, 10);
            processors.late_at(0, Mono::from_nanos(10_000_000))
        };
        assert_eq!(overloaded_at(5), None);
        assert_eq!(overloaded_at(6), Some(Mono::from_nanos(6_000_000)));
    }

    #[test]
    fn members_with_their_own_cores_do_not_wait_for_each_other() {
        let mut processors = Processors::new(Some(Cpu::Share(1.0)), 2, Duration::MAX);
        for node in [0, 0, 1, 1] {
            processors.enqueue(event(node, EventKind::Wake), Mono::ORIGIN);
        }
        let starts = Vec::from_iter(serve(&mut processors, 10).into_iter().map(|(ms, ..)| ms));
        assert_eq!(starts, [0, 0, 1, 1]);
    }

    #[test]
    fn quota_throttles_process_and_cores_limit_parallelism() {
        let at = |cpu| {
            let mut processors = Processors::new(Some(cpu), 3, Duration::MAX);
            for node in 0..3 {
                processors.enqueue(event(node, EventKind::Wake), Mono::ORIGIN);
            }
            for node in 0..3 {
                processors.enqueue(event(node, EventKind::Wake), Mono::ORIGIN);
            }
            serve(&mut processors, 40)
                .into_iter()
                .map(|(ms, node, _)| (ms, node))
                .collect::<Vec<_>>()
        };
        let mut processors = Processors::new(Some(Cpu::Share(0.1)), 1, Duration::MAX);
        for _ in 0..13 {
            processors.enqueue(event(0, EventKind::Wake), Mono::ORIGIN);
        }
        let starts: Vec<_> = serve(&mut processors, 40).into_iter().map(|(ms, ..)| ms).collect();
        assert_eq!(starts[9..], [9, 10], "10 ms of quota, then nothing until the next period");
        assert_eq!(
            at(Cpu::Cores(2)),
            [(0, 0), (0, 1), (1, 0), (1, 1), (2, 2), (3, 2)],
            "each process keeps its core for a time slice"
        );
    }
}
