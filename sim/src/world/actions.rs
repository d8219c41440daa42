//! Executes the actions of processes.

use super::{
    Observation, SentMessage, World, cpu,
    delivery::TURN,
    disk::DiskWrite,
    event::{Dial, EventKind},
    interceptor::Message,
    net::{Net, UdpPacket},
    process::Program,
    quic::{QuicNode, Stack, Step},
    state_machine::{StateMachine, member_of},
};
use crate::rng::{CounterRng, Decision};
use core::net::SocketAddr;
use ifrit_core::{Action, Input as CoreInput, Lane, MemberId, Mono, Notification};
use ifrit_node::{Node, NodeInput};

impl World {
    /// Executes all pending actions of a process.
    pub(super) fn drain_actions(&mut self, node: usize) {
        // Take the program out: an adversary cannot inspect its member while the member is sending.
        match self.processes[node].program.take() {
            Some(Program::Core(mut machine)) => {
                self.drain_core_actions(node, &mut *machine);
                self.processes[node].program = Some(Program::Core(machine));
            }
            Some(Program::Quic(mut quic)) => {
                self.drain_quic_actions(node, &mut quic);
                self.processes[node].program = Some(Program::Quic(quic));
            }
            Some(Program::Client(mut client)) => {
                self.drain_client(node, &mut client);
                self.processes[node].program = Some(Program::Client(client));
            }
            None => {}
        }
    }

    fn drain_core_actions(&mut self, node: usize, machine: &mut dyn StateMachine) {
        let mut writes = Vec::new();
        loop {
            let action = machine.poll_action();
            if let Some(member) = self.steps.collecting_at().and_then(|_| member_of(machine)) {
                self.steps.on_action(node, member.view(), &action);
            }

            match action {
                Action::Wait { until, .. } => {
                    self.schedule_wake(node, until);
                    break;
                }
                Action::Persist { seq, what } => writes.push((seq, what)),
                action => self.execute_action(node, action),
            }
        }

        for (seq, request) in writes {
            self.write_to_disk(node, seq, || DiskWrite::new(request, member_of(machine)));
        }
    }

    fn drain_quic_actions(&mut self, node: usize, quic: &mut QuicNode) {
        let now = self.clocks(node);
        loop {
            match quic.poll(now) {
                Step::Send { to, ecn, segment, bytes, first } => {
                    // Packets are sent only after the preceding work has completed.
                    self.charge_node(node, quic.node());
                    for (number, bytes) in (first..).zip(bytes.chunks(segment)) {
                        self.send_udp(node, (self.processes[node].addr, to), ecn, bytes, number);
                    }
                }
                Step::Persist { seq, write } => self.write_to_disk(node, seq, || Some(write)),
                Step::Notify(notice) => self.observe(node, notice),
                Step::Wait { until } => {
                    self.charge_node(node, quic.node());
                    self.schedule_wake(node, until);
                    return;
                }
            }
        }
    }

    pub(super) fn charge_node(&mut self, node: usize, inner: &Node) {
        if self.schedule.is_cpu_limited() {
            self.schedule.charge_total(node, cpu::node_work(inner));
        }
    }

    pub(super) fn send_udp(
        &mut self,
        node: usize,
        (from, addr): (SocketAddr, SocketAddr),
        ecn: Option<u8>,
        bytes: &[u8],
        number: u64,
    ) {
        self.journal.on_action(&[self.now().as_nanos(), 10, node as u64], bytes);

        let count = (u64::from(self.schedule.generation(node)) << 40) | number;
        let is_quic = !self.cluster.is_packet(bytes);
        let to = self.by_addr.get(&addr).copied().filter(|peer| {
            (!is_quic || self.net.flows.passes(node, *peer, bytes))
                && self.tamper(node, *peer, bytes, count)
        });

        let packet = UdpPacket { from, to, port: addr.port(), ecn, bytes };
        self.net.send_udp(&mut self.schedule, node, packet, count);
    }

    /// Sends a packet that needs no link (R10) on behalf of `node`.
    pub fn send_packet(&mut self, node: usize, to: SocketAddr, bytes: &[u8]) {
        self.journal.on_action(&[self.now().as_nanos(), 11, node as u64], bytes);
        let count = self.processes[node].packets_sent;
        self.processes[node].packets_sent += 1;
        self.journal.on_packet(to, bytes.len());

        let port = to.port();
        let to = self.by_addr.get(&to).copied();
        let packet = UdpPacket { from: self.processes[node].addr, to, port, ecn: None, bytes };
        // The high bit separates these packets' random decisions from those of the links.
        self.net.send_udp(&mut self.schedule, node, packet, count | (1 << 62));
    }

    /// Passes a packet to the on-path attacker. Returns `true` if the packet is forwarded.
    fn tamper(&mut self, from: usize, to: usize, bytes: &[u8], count: u64) -> bool {
        let bits = CounterRng::new(self.setup.seed).bits(Decision::Liar, from, to, count);
        let is_receiver_running = self.schedule.is_running(to);
        let (passes, injected) =
            self.net.tamperer.on_packet(from, to, is_receiver_running, bytes, bits);

        for packet in injected {
            let udp = EventKind::Udp {
                from: self.processes[packet.from].addr,
                port: self.processes[packet.to].addr.port(),
                ecn: None,
                bytes: packet.bytes,
            };
            self.schedule.enqueue_for_any_generation(packet.to, self.now() + packet.delay, udp);
        }
        passes
    }

    fn schedule_wake(&mut self, node: usize, until: Option<Mono>) {
        let clock = self.processes[node].clock;
        let due = until.map(|until| clock.to_world(until)).filter(|due| *due != Mono::NEVER);
        let due = due.map(|due| due.max(self.now() + TURN));
        if let Some(at) = self.processes[node].timer.set(due) {
            self.schedule.enqueue(node, at, EventKind::Wake);
        }
    }

    fn write_to_disk(&mut self, node: usize, seq: u64, write: impl FnOnce() -> Option<DiskWrite>) {
        if let Some(latency) = self.setup.disk {
            let at = self.now() + latency;
            let write = write().map(Box::new);
            self.schedule.enqueue(node, at, EventKind::Persisted { seq, write });
        }
    }

    fn execute_action(&mut self, node: usize, action: Action) {
        match action {
            Action::Datagram { to, ref bytes } => {
                self.digest_action(1, node, Some(&to), bytes);
                if self.allows_outbound(node, to, Message::Datagram(bytes)) {
                    let peer = self.find_peer(node, &to).unwrap_or(node);
                    self.record_message(node, peer, false, bytes);
                    self.inject_datagram(node, peer, bytes);
                }
            }
            Action::Packet { to, ref bytes, .. } => {
                let passes = self.with_adversary(node, |adversary, ctx| {
                    adversary.on_send_packet(ctx, to, bytes)
                });
                if passes {
                    self.send_packet(node, to, bytes);
                }
            }
            Action::Frame { to, lane, ref bytes } => {
                self.digest_action(2 + lane as u64, node, Some(&to), bytes);
                if self.allows_outbound(node, to, Message::Frame(lane, bytes))
                    && let Some(peer) = self.find_peer(node, &to)
                {
                    self.record_message(node, peer, true, bytes);
                    self.net.send_frame(&mut self.schedule, node, peer, lane, bytes);
                }
            }
            Action::Dial { member, addr } => {
                self.digest_action(8, node, Some(&member), &[]);
                if let Some(peer) = self.find(&member) {
                    self.journal.on_dial(node, peer);
                }
                self.dial(node, member, addr);
            }
            Action::DialSeed { seed } => {
                self.digest_action(9 + u64::from(seed), node, None, &[]);
                self.dial_seed(node, seed);
            }
            Action::Disconnect { member, .. } => {
                self.digest_action(6, node, Some(&member), &[]);
                self.close_link(node, &member);
            }
            Action::Notify(notice) => self.observe(node, notice),
            Action::Persist { .. } | Action::Wait { .. } => {}
        }
    }

    fn digest_action(&mut self, kind: u64, node: usize, subject: Option<&MemberId>, bytes: &[u8]) {
        let subject = subject.map_or(u64::MAX, |id| {
            u64::from_le_bytes(id.0[..8].try_into().expect("slice is 8 bytes long"))
        });
        self.journal.on_action(&[self.now().as_nanos(), kind, node as u64, subject], bytes);
    }

    fn record_message(&mut self, from: usize, to: usize, frame: bool, bytes: &[u8]) {
        let at = self.now();
        self.journal.on_message(|| SentMessage { at, from, to, frame, bytes: bytes.to_vec() });
    }

    pub(super) fn observe(&mut self, observer: usize, notice: Notification) {
        self.digest_action(7, observer, notice.subject().as_ref(), &[]);
        if !self.greetings.consume(observer, &notice) {
            self.observations.push(Observation { at: self.now(), observer, notice });
        }
    }

    /// Sends a datagram on behalf of `from`. Does nothing if there is no link.
    pub fn inject_datagram(&mut self, from: usize, to: usize, bytes: &[u8]) {
        if self.setup.stack == Stack::Core {
            self.net.send_datagram(&mut self.schedule, from, to, bytes);
            return;
        }

        let to = self.id(to);
        self.with_node(from, |node, now| node.send_raw_datagram(now, to, bytes));
    }

    /// Sends a frame on behalf of `from`. Does nothing if there is no link.
    pub fn inject_frame(&mut self, from: usize, to: usize, lane: Lane, bytes: &[u8]) {
        if self.setup.stack == Stack::Core {
            self.net.send_frame(&mut self.schedule, from, to, lane, bytes);
            return;
        }

        let to = self.id(to);
        self.with_node(from, |node, now| node.send_raw(now, to, lane, bytes));
    }

    /// Sends a will to `to` from a process without a key (R21). A rejected will is dropped.
    pub fn send_will(&mut self, to: usize, will: &[u8]) {
        let from = self.processes[to].addr;
        match self.setup.stack {
            Stack::Core => {
                let input = CoreInput::Packet { from, local: None, bytes: will };
                self.try_deliver_event(to, input).ok();
            }
            Stack::Node | Stack::Client => {
                let input = NodeInput::Packet { from, local: None, ecn: None, bytes: will };
                self.deliver_quic_input(to, input).ok();
            }
        }
    }

    /// Dials a member at its advertised address.
    pub(super) fn dial(&mut self, node: usize, member: MemberId, addr: SocketAddr) {
        let target = self.by_addr.get(&addr).copied().filter(|target| *target != node);
        let is_expected = target.is_some_and(|target| self.identity(target) == member);
        let dial = Dial::new(target, Some((member, addr)), is_expected);
        self.net.dial(&mut self.schedule, node, dial);
    }

    fn dial_seed(&mut self, node: usize, seed: u16) {
        let target = self.processes[node].seeds.get(usize::from(seed)).copied();
        let dial = Dial {
            seed: Some(seed),
            ..Dial::new(target.filter(|target| *target != node), None, true)
        };
        match target {
            Some(_) => self.net.dial(&mut self.schedule, node, dial),
            None => Net::fail_dial(&mut self.schedule, node, dial),
        }
    }

    pub(super) fn close_link(&mut self, node: usize, member: &MemberId) {
        self.net.cancel_dial(node, member);
        if let Some(peer) = self.find_peer(node, member) {
            self.net.close(&mut self.schedule, node, peer);
        }
    }
}
