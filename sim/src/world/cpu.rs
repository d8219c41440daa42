//! CPU time: what work costs members, and what waits for it.
//!
//! Without `cpu` in a scenario, work takes no time. With it, each member is a process with one thread. The
//! time of an event is its counted work, at the prices in this file, and never the time that it took here: so
//! runs repeat. Until the event is done everything else waits, the member's own timers included, and what it
//! sends leaves afterwards. An adversary works for free beside its honest member: attackers may have better
//! machines.
//!
//! - **Order.** With `stack = "node"`, packets wait in order of arrival; the rest is production's code. With
//!   the core alone, frames wait behind everything else, more important lanes first, and the peers of a lane
//!   take turns, as in a good driver.
//! - **Bounds.** A socket holds `SOCKET_ROOM` packets; more are lost. Frames wait at their senders, as in
//!   QUIC.
//!
//! It is off by default: an idle member uses 0.2 % of a core, so nearly all runs would show the same and take
//! longer.

use super::event::SimEvent;
use core::time::Duration;
use ifrit_core::{counters::Counters, event::Lane, time::Mono};
use ifrit_node::TransportCounters as LinkCounters;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// How much CPU time members have.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Cpu {
    /// Each has this share of a core, above 0, as with a CPU limit in Linux: it runs at full speed until it has used its
    /// quota for 100 ms, and is throttled from then on.
    Share(f64),
    /// All run on one machine with this many cores.
    Cores(usize),
}

// What work costs, in ns. All but START and WAKE are measured by `cargo bench -p ifrit-sim --bench cpu`.

/// A process starts: the time until `ifrit agent` says "started".
pub(super) const START: u64 = 6_000_000;
/// A process continues after it slept or gave its core away, with cold caches. An idle agent in a network of
/// 64 takes 100 ms a minute by `/proc/PID/schedstat`, for 18 wakes and packets a second.
const WAKE: u64 = 90_000;
/// A UDP packet is received: system call, QUIC, decryption.
pub(super) const PACKET_IN: u64 = 8_000;
/// A UDP packet is sent.
pub(super) const PACKET_OUT: u64 = 8_000;
/// One end's share of a handshake.
pub(super) const HANDSHAKE: u64 = 500_000;
/// The core handles an event, without what its content costs.
pub(super) const EVENT: u64 = 2_000;
/// The core signs.
const SIGN: u64 = 170_000;
/// A unit of the core's own count of work: frames and signature checks.
const UNIT: u64 = 20;

/// A process that shares a core yields after this time, in ns: Linux's base slice.
const SLICE: u64 = 3_000_000;
/// The period of a CPU quota: the default of `cpu.cfs_period_us`.
const QUOTA_PERIOD: Duration = Duration::from_millis(100);
/// UDP packets that fit a socket: full ones in 416 kB, the most that Linux gives an ordinary user.
const SOCKET_ROOM: usize = 180;

/// What a core has done so far, without its events.
pub(super) fn core_work(done: &Counters) -> u64 {
    UNIT * done.work + SIGN * done.signed
}

/// What the links of a QUIC node have done so far.
pub(super) fn link_work(done: &LinkCounters) -> u64 {
    let packets = PACKET_IN * done.datagrams_in + PACKET_OUT * done.datagrams_out;
    let events = EVENT * (done.frames_in + done.pings_in);
    packets + events + HANDSHAKE * (done.dials + done.accepts + done.accepts_failed)
}

/// The order in which events are handled: by class, then by turn, then as they came.
type Priority = (usize, u64, u64);

/// What waits for a member's process, and what it has used.
#[derive(Debug, Default)]
struct ProcessQueue {
    /// When the last event is done.
    busy: Mono,
    waiting: BTreeMap<Priority, SimEvent>,
    /// UDP packets among them.
    packets: usize,
    /// The last turn of each peer in each class of frames.
    turns: BTreeMap<(usize, usize), u64>,
    /// The turn that each class has reached.
    reached: [u64; 1 + Lane::ALL.len()],
    /// Used of its slice of a shared core, in ns.
    slice: u64,
    /// With a share of a core: when its quota has paid for all its work.
    paid: Mono,
    /// All work by the member's counters when they were last read.
    counted: u64,
    /// All work charged.
    worked: u64,
}

impl ProcessQueue {
    fn push(&mut self, event: SimEvent, sequence: u64) {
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
        self.waiting.insert((class, turn, sequence), event);
    }

    fn pop(&mut self) -> Option<SimEvent> {
        let ((class, turn, _), event) = self.waiting.pop_first()?;
        self.reached[class] = turn;
        self.packets -= usize::from(event.kind.is_packet());
        Some(event)
    }
}

/// The event that is handled now.
#[derive(Clone, Copy, Debug)]
struct Working {
    node: usize,
    /// When its turn came.
    since: Mono,
    /// When it began.
    began: Mono,
    /// What it has taken so far, in ns.
    spent: u64,
}

/// The processors of all members, and what waits for them.
#[derive(Debug)]
pub(super) struct Processors {
    cpu: Cpu,
    /// When each core of the shared machine is free; empty if each member has its own.
    cores: Vec<Mono>,
    processes: Vec<ProcessQueue>,
    /// Members for which something waits, by when they can continue.
    ready: BTreeSet<(Mono, usize)>,
    sequence: u64,
    /// The moment for which the world has planned to look again.
    planned: Option<Mono>,
    working: Option<Working>,
}

impl Processors {
    pub(super) fn new(cpu: Cpu, members: usize) -> Self {
        let cores = if let Cpu::Cores(cores) = cpu { vec![Mono(0); cores.max(1)] } else { Vec::new() };
        let processes = (0..members).map(|_| ProcessQueue::default()).collect();
        Self { cpu, cores, processes, ready: BTreeSet::new(), sequence: 0, planned: None, working: None }
    }

    pub(super) fn enqueue(&mut self, event: SimEvent, now: Mono) {
        let process = &mut self.processes[event.node];
        if process.waiting.is_empty() {
            self.ready.insert((process.busy.max(now), event.node));
        }
        self.sequence += 1;
        process.push(event, self.sequence);
    }

    pub(super) fn is_socket_full(&self, node: usize) -> bool {
        self.processes[node].packets >= SOCKET_ROOM
    }

    /// Whether packets wait for a process that is busy.
    pub(super) fn is_behind(&self, node: usize) -> bool {
        self.processes[node].packets > 0
    }

    /// Which member continues next, and when. Those that work now may stand before it, one for each core.
    fn next(&self) -> Option<(Mono, (Mono, usize))> {
        let free = self.cores.iter().min().copied().unwrap_or(Mono(0));
        let first = self.ready.iter().take(self.cores.len() + 1);
        first.map(|place| (free.max(place.0).max(self.processes[place.1].busy), *place)).min()
    }

    /// Begins the next event that can be handled now.
    pub(super) fn begin(&mut self, now: Mono) -> Option<SimEvent> {
        let (_, place) = self.next().filter(|(at, _)| *at <= now)?;
        self.ready.remove(&place);
        let (since, node) = place;
        let process = &mut self.processes[node];
        let continues = process.busy == now && (self.cores.is_empty() || process.slice > 0);
        self.working = Some(Working { node, since, began: now, spent: 0 });
        let event = process.pop();
        if !continues {
            self.charge(WAKE);
        }
        event
    }

    /// Ends the event that is handled now.
    pub(super) fn end(&mut self, now: Mono) {
        let Some(Working { node, since, spent, .. }) = self.working.take() else { return };
        let process = &mut self.processes[node];
        process.busy = now + Duration::from_nanos(spent);
        process.slice += spent;
        let keeps_core = !process.waiting.is_empty() && process.slice < SLICE;
        if !keeps_core {
            process.slice = 0;
        }
        if !process.waiting.is_empty() {
            self.ready.insert((if keeps_core { since } else { process.busy }, node));
        }
        if let Some(core) = self.cores.iter_mut().min() {
            *core = process.busy;
        }
    }

    /// When the next waiting event can be handled; `None` if nothing waits or the world looks again earlier
    /// anyway.
    pub(super) fn plan(&mut self) -> Option<Mono> {
        let (at, _) = self.next()?;
        let is_earlier = self.planned.is_none_or(|planned| at < planned);
        is_earlier.then(|| *self.planned.insert(at))
    }

    /// The planned moment has come.
    pub(super) fn forget_plan(&mut self) {
        self.planned = None;
    }

    /// Charges the member whose event is handled now, in ns.
    pub(super) fn charge(&mut self, work: u64) {
        let Some(working) = &mut self.working else { return };
        let process = &mut self.processes[working.node];
        process.worked += work;
        working.spent += work;
        if let Cpu::Share(share) = self.cpu {
            process.paid =
                process.paid.max(working.began) + Duration::from_nanos((work as f64 / share) as u64);
            let throttled = process.paid.since(working.began + QUOTA_PERIOD);
            working.spent = working.spent.max(throttled.as_nanos() as u64);
        }
    }

    /// Charges that member for what was added to the counters of `node` since the last call.
    pub(super) fn charge_total(&mut self, node: usize, total: u64) {
        let before = core::mem::replace(&mut self.processes[node].counted, total);
        // Another life counts from 0.
        self.charge(total.checked_sub(before).unwrap_or(total));
    }

    /// How long the event that is handled now has taken so far.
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

    /// (ms, member, sender of the frame) of each event that was handled; each takes 1 ms.
    fn serve(processors: &mut Processors, ms: u64) -> Vec<(u64, usize, usize)> {
        let mut served = Vec::new();
        for now in (0..ms * 1_000_000).step_by(100_000) {
            while let Some(event) = processors.begin(Mono(now)) {
                processors.working.as_mut().expect("begun").spent = 0;
                processors.charge(1_000_000);
                processors.end(Mono(now));
                let peer = event.kind.frame().map_or(99, |(_, peer)| peer);
                served.push((now / 1_000_000, event.node, peer));
            }
        }
        served
    }

    #[test]
    fn frames_wait_behind_all_else_and_peers_take_turns() {
        let mut processors = Processors::new(Cpu::Share(1.0), 1);
        let frames =
            [(5, Lane::Sync), (6, Lane::Records), (6, Lane::Records), (7, Lane::Records), (8, Lane::Urgent)];
        for (peer, lane) in frames {
            processors.enqueue(event(0, frame(peer, lane)), Mono(0));
        }
        processors.enqueue(event(0, EventKind::Wake), Mono(0));
        let served: Vec<_> = serve(&mut processors, 10).into_iter().map(|(ms, _, peer)| (ms, peer)).collect();
        assert_eq!(served, [(0, 99), (1, 8), (2, 6), (3, 7), (4, 6), (5, 5)]);
    }

    #[test]
    fn a_process_is_throttled_after_its_quota_and_a_machine_works_on_as_much_as_it_has_cores() {
        let at = |cpu| {
            let mut processors = Processors::new(cpu, 3);
            (0..3).for_each(|node| processors.enqueue(event(node, EventKind::Wake), Mono(0)));
            (0..3).for_each(|node| processors.enqueue(event(node, EventKind::Wake), Mono(0)));
            serve(&mut processors, 40).into_iter().map(|(ms, node, _)| (ms, node)).collect::<Vec<_>>()
        };
        let mut processors = Processors::new(Cpu::Share(0.1), 1);
        (0..13).for_each(|_| processors.enqueue(event(0, EventKind::Wake), Mono(0)));
        let starts: Vec<_> = serve(&mut processors, 40).into_iter().map(|(ms, ..)| ms).collect();
        assert_eq!(starts[9..], [9, 10, 11, 20], "a quota of 10 ms, then 1 ms in 10");
        assert_eq!(
            at(Cpu::Cores(2)),
            [(0, 0), (0, 1), (1, 0), (1, 1), (2, 2), (3, 2)],
            "each keeps its core for a slice"
        );
    }
}
