//! Delivers events to processes and executes the resulting actions.

use super::{
    Observation, SentMessage, World, cpu,
    disk::DiskWrite,
    event::{Dial, EventKind, Link, LinkEvent, Packet, Payload, SimEvent},
    interceptor::{AdversaryAction, AdversaryCtx, Effect, Interceptor, Message},
    net::{Net, UdpPacket},
    process::{Program, Progress},
    quic::{QuicNode, Stack, Step},
    schedule::Admission,
    state_machine::{StateMachine, member_of},
};
use crate::{
    rng::{CounterRng, Decision},
    wire::read_probe,
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{
    Action, Command, Input as CoreInput, Lane, LinkError, MemberId, Mono, Notification, Refused,
};
use ifrit_node::{Node, NodeInput};
use std::rc::Rc;

/// Minimum delay before a member with more pending work is woken again: roughly the cost of 64
/// signature checks.
const TURN: Duration = Duration::from_micros(500);

/// Event delivery.
impl World {
    /// Handles a due event. If CPU time is limited, the event is queued until its process is
    /// scheduled.
    pub(super) fn handle(&mut self, event: SimEvent) {
        self.net.conditions.advance(self.now());
        self.steps.set_now(self.now());

        match self.schedule.admit(event) {
            Admission::Handle(event) => self.dispatch(event),
            Admission::Drop(event) => {
                if let EventKind::Link(LinkEvent::Packet { link, .. }) = event.kind {
                    self.net.drop_at_socket(&mut self.schedule, event.node, link);
                }
            }
            Admission::Wait => self.handle_ready_events(),
        }
    }

    /// Handles the queued events whose processes can run now, and schedules the next attempt.
    fn handle_ready_events(&mut self) {
        while let Some(event) = self.schedule.begin_work() {
            self.report_run_queue_delay(event.node);
            self.dispatch(event);
            self.schedule.end_work();
        }
        self.schedule.schedule_work();
    }

    /// Tells a member how long it has waited for a CPU, as its driver would (R25). Its actions are
    /// drained after the event that has waited.
    fn report_run_queue_delay(&mut self, node: usize) {
        let delay = self.schedule.take_run_queue_delay(node);
        if delay.is_zero() || !self.schedule.is_running(node) {
            return;
        }

        let now = self.clocks(node);
        let result = match &mut self.processes[node].program {
            Some(Program::Core(machine)) => machine.handle(now, CoreInput::RunQueueDelay(delay)),
            _ => {
                let handle = |node: &mut Node| node.handle(now, NodeInput::RunQueueDelay(delay));
                self.processes[node].with_node(handle).unwrap_or(Ok(()))
            }
        };
        result.expect("a run-queue delay is never rejected");
    }

    fn dispatch(&mut self, event: SimEvent) {
        let node = event.node;
        let Some(kind) = self.schedule.deliver(event) else { return };

        match kind {
            EventKind::Start => {
                self.schedule.charge(cpu::START);
                self.start(node);
                if !self.has_process(node) {
                    self.failed_starts.push(node);
                }
            }
            EventKind::Stop => self.stop(node),
            EventKind::Resume => self.resume(node),
            EventKind::CpuFree => {}
            EventKind::Wake => self.wake(node),
            EventKind::AdversaryWake => self.wake_adversary(node),
            EventKind::Effect(effect) => self.apply_effect(node, effect),
            EventKind::Link(event) => self.handle_link_event(node, event),
            EventKind::Udp { from, bytes, .. } if self.setup.stack == Stack::Core => {
                let input = CoreInput::Packet { from, local: None, bytes: &bytes };
                // A rejected packet is dropped.
                self.try_deliver_event(node, input).ok();
            }
            EventKind::Udp { from, port, bytes, .. } if self.setup.stack == Stack::Client => {
                if let Some(Program::Client(client)) = &self.processes[node].program {
                    client.receive(from, port, &bytes);
                    self.wake_clients();
                }
            }
            EventKind::Udp { from, ecn, bytes, .. } => {
                let input = NodeInput::Packet { from, local: None, ecn, bytes: &bytes };
                // Only commands can be rejected.
                self.deliver_quic_input(node, input).ok();
            }
            EventKind::Persisted { seq, write } => {
                if let Some(write) = write {
                    self.processes[node].disk.write(*write);
                }
                self.deliver_event(node, CoreInput::Persisted { seq });
            }
        }
    }

    fn handle_link_event(&mut self, node: usize, event: LinkEvent) {
        let Self { net, schedule, .. } = self;
        match event {
            LinkEvent::Packet { link, packet } => self.receive(node, link, packet),
            LinkEvent::Retransmit { link, lane, sequence, attempt } => {
                net.retransmit(schedule, node, link, lane, sequence, attempt);
            }
            LinkEvent::Redeliver { link, lane } => {
                net.unblock(node, link, lane);
                self.deliver_frames(node, link, lane, None);
            }
            LinkEvent::Probe { link, ping, attempt } => {
                net.probe(schedule, node, link, ping, attempt)
            }
            LinkEvent::Written { link, lane } => {
                if let Some(bytes) = net.take_written(node, link, lane) {
                    let member = self.identity(link.peer);
                    self.deliver_event(node, CoreInput::Written { member, lane, bytes });
                }
            }
            LinkEvent::IdleCheck => {
                if let Some(peer) = net.timed_out(schedule, node) {
                    self.lose_link(node, peer);
                }
            }
            LinkEvent::Dial(dial) => self.continue_dial(node, *dial),
            LinkEvent::Accept { from, dial } => {
                if let Some(at) = net.accept(schedule, node, from, *dial) {
                    self.lose_link(node, from);
                    let link = self.net.connect(&mut self.schedule, node, from, at, *dial);
                    self.open_link(node, link);
                }
            }
            LinkEvent::Connected { link, dial } => {
                schedule.charge(cpu::HANDSHAKE);
                if net.finish_connecting(node, link) {
                    self.lose_link(node, link.peer);
                    self.open_link(node, link);
                }

                if self.net.is_linked(node, link.peer) {
                    self.finish_dial(node, link.peer, &dial);
                } else {
                    self.fail_dial(node, &dial);
                }
            }
            LinkEvent::DialFailed(dial) => self.fail_dial(node, &dial),
        }
    }

    fn wake(&mut self, node: usize) {
        let now = self.now();
        let timer = &mut self.processes[node].timer;
        if let Some(at) = timer.fired(now) {
            self.schedule.enqueue(node, at, EventKind::Wake);
        } else if timer.is_due(now) && self.setup.stack == Stack::Client {
            self.step_client(node);
        } else if timer.is_due(now) {
            let digest_before = self.digest();
            self.deliver_event(node, CoreInput::Wake);
            let has_acted = digest_before != self.digest();
            self.count_idle_wakeup(node, has_acted);
        }
    }

    /// Records whether a woken member made progress or merely requested another immediate wake-up.
    fn count_idle_wakeup(&mut self, node: usize, has_acted: bool) {
        let is_idle = !has_acted && self.processes[node].timer.is_due(self.now() + TURN);
        let progress = self.running_member(node).filter(|_| is_idle).map(Progress::of);
        self.processes[node].idle_wakeups.count(progress);
    }

    fn receive(&mut self, node: usize, link: Link, packet: Packet) {
        let received = self.net.receive(&mut self.schedule, node, link, packet);
        let Some((packet, round_trip)) = received else { return };

        let from = self.identity(link.peer);
        let alive = round_trip.map(|round_trip| CoreInput::PeerAlive { member: from, round_trip });
        self.net.end_outage(&mut self.schedule, node, link, packet.acks);

        let sent_before = self.net.packets_sent(node, link);
        let is_datagram = matches!(packet.payload, Payload::Datagram(_));
        match packet.payload {
            Payload::Ack { .. } => {
                if let Some(alive) = alive {
                    self.deliver_event(node, alive);
                }
                return;
            }
            Payload::Close => {
                self.net.drop_end(node, link.peer);
                self.deliver_event(node, CoreInput::LinkDown { member: from });
                return;
            }
            Payload::Datagram(bytes) => {
                // A rejected datagram is dropped.
                self.try_deliver_event(node, CoreInput::Datagram { from, bytes: &bytes }).ok();
                if let Some(alive) = alive {
                    self.deliver_event(node, alive);
                }
            }
            Payload::Frame { lane, sequence, bytes } => {
                if let Some(alive) = alive {
                    self.deliver_event(node, alive);
                }

                let adversary = self.processes[node].adversary.as_ref();
                let read_delay = adversary
                    .map_or(Duration::ZERO, |adversary| adversary.interceptor.read_delay());
                let frame = (lane, sequence, bytes);
                let next =
                    self.net.receive_frame(&mut self.schedule, node, link, frame, read_delay);
                self.deliver_frames(node, link, lane, next);
            }
        }

        // Any packet that the member has sent in response already carries the acknowledgement.
        if self.net.packets_sent(node, link) == sent_before {
            self.net.acknowledge(&mut self.schedule, node, link, packet.sent, is_datagram);
        }
    }

    /// Delivers `first` to the member, followed by all frames queued behind it.
    fn deliver_frames(&mut self, node: usize, link: Link, lane: Lane, first: Option<Rc<[u8]>>) {
        let from = self.identity(link.peer);
        let mut next = first.or_else(|| self.net.next_frame(node, link, lane));
        while let Some(bytes) = next {
            let result =
                self.try_deliver_event(node, CoreInput::Frame { from, lane, bytes: &bytes });
            let refused = result.is_err().then_some(bytes);
            self.net.frame_handled(&mut self.schedule, node, link, lane, refused);
            next = self.net.next_frame(node, link, lane);
        }
    }

    fn open_link(&mut self, node: usize, link: Link) {
        let member = self.identity(link.peer);
        // A transport keeps one link per identity, so linking to one twin unlinks the other.
        if let Some(other) = self.find_peer(node, &member).filter(|other| *other != link.peer) {
            self.lose_link(node, other);
        }

        self.net.open(&mut self.schedule, node, link, &member);
        let certificate = self.certificate(link.peer).to_vec();
        self.deliver_event(node, CoreInput::LinkUp { member, certificate: &certificate });
    }

    /// Drops the link to `peer`, if any, and notifies the member.
    fn lose_link(&mut self, node: usize, peer: usize) {
        if self.net.drop_end(node, peer) {
            let member = self.identity(peer);
            self.deliver_event(node, CoreInput::LinkDown { member });
        }
    }

    fn continue_dial(&mut self, node: usize, dial: Dial) {
        if !self.net.is_wanted(node, &dial) {
            return;
        }

        if let Some(peer) = self.net.continue_dial(&mut self.schedule, node, dial) {
            self.finish_dial(node, peer, &dial);
        }
    }

    fn finish_dial(&mut self, node: usize, peer: usize, dial: &Dial) {
        if let Some(seed) = dial.seed {
            let member = self.identity(peer);
            self.deliver_event(node, CoreInput::SeedUp { seed, member });
        }
    }

    fn fail_dial(&mut self, node: usize, dial: &Dial) {
        if let Some(seed) = dial.seed {
            self.net.mark_unreachable(node, dial);
            self.deliver_event(node, CoreInput::SeedDown { seed });
        }

        if let Some((member, addr)) = dial.expect.filter(|_| self.net.is_wanted(node, dial)) {
            let is_wrong_member = dial.target.is_some() && !dial.is_expected;
            let error =
                if is_wrong_member { LinkError::Authentication } else { LinkError::TimedOut };
            self.deliver_event(node, CoreInput::DialFailed { member, addr, error });
        }
    }

    /// Delivers an input that the member must accept.
    ///
    /// # Panics
    /// Panics if the member rejects the input. This indicates a bug in the core, since all actions
    /// from the previous input have been executed.
    pub(super) fn deliver_event(&mut self, node: usize, input: CoreInput<'_>) {
        if let Err(refused) = self.try_deliver_event(node, input.clone()) {
            panic!("member {node} rejected {input:?}: {refused}");
        }
    }

    /// Delivers an input to a member and executes the resulting actions.
    pub(super) fn try_deliver_event(
        &mut self,
        node: usize,
        input: CoreInput<'_>,
    ) -> Result<(), Refused> {
        if self.setup.stack != Stack::Core {
            return match input {
                CoreInput::Wake => self.deliver_quic_input(node, NodeInput::Wake),
                CoreInput::Persisted { seq } => {
                    self.deliver_quic_input(node, NodeInput::Persisted { seq })
                }
                CoreInput::Command(command) => {
                    self.deliver_quic_input(node, NodeInput::Command(command))
                }
                _ => Ok(()),
            };
        }
        if !self.allows_inbound(node, &input) {
            return Ok(());
        }

        let now = self.clocks(node);
        let Some(Program::Core(machine)) = &mut self.processes[node].program else { return Ok(()) };
        self.journal.on_event();
        if let Some(member) = self.steps.collecting_at().and_then(|_| member_of(&**machine)) {
            self.steps.on_input(node, member.view(), &input);
        }
        let result = machine.handle(now, input);

        self.schedule.charge(cpu::EVENT);
        if self.schedule.is_cpu_limited() {
            let work =
                self.running_member(node).map_or(0, |member| cpu::core_work(&member.counters()));
            self.schedule.charge_total(node, work);
        }

        self.drain_actions(node);
        result
    }

    fn deliver_quic_input(&mut self, node: usize, input: NodeInput<'_>) -> Result<(), Refused> {
        self.journal.on_event();
        self.with_node(node, |node, now| node.handle(now, input)).unwrap_or(Ok(()))
    }

    /// Sends a one-way message, as the member's application would. Its delivery and its outcome are
    /// observed as notifications.
    ///
    /// # Errors
    /// Returns an error if the member rejects the message.
    pub fn send_message(&mut self, node: usize, to: usize, bytes: &[u8]) -> Result<(), Refused> {
        let (to, now) = (self.id(to), self.clocks(node));
        match &mut self.processes[node].program {
            Some(Program::Client(client)) => {
                let result = client.send(to, bytes);
                self.wake_clients();
                result
            }
            Some(Program::Quic(quic)) => {
                let result = quic.send(now, to, bytes);
                self.drain_actions(node);
                result
            }
            _ => self.try_deliver_event(node, CoreInput::Send { to, token: 0, bytes }),
        }
    }

    /// Submits a command to a member, as its application would.
    ///
    /// # Errors
    /// Returns an error if the member rejects the command.
    pub fn command(&mut self, node: usize, command: Command) -> Result<(), Refused> {
        self.try_deliver_event(node, CoreInput::Command(command))
    }
}

/// Action execution.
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
    fn dial(&mut self, node: usize, member: MemberId, addr: SocketAddr) {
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

    fn close_link(&mut self, node: usize, member: &MemberId) {
        self.net.cancel_dial(node, member);
        if let Some(peer) = self.find_peer(node, member) {
            self.net.close(&mut self.schedule, node, peer);
        }
    }
}

/// Adversaries.
impl World {
    /// Returns `true` unless the process's adversary hides the input from its member.
    fn allows_inbound(&mut self, node: usize, input: &CoreInput<'_>) -> bool {
        let (from, message) = match *input {
            CoreInput::Datagram { from, bytes } => (from, Message::Datagram(bytes)),
            CoreInput::Frame { from, lane, bytes } => (from, Message::Frame(lane, bytes)),
            CoreInput::Packet { from, bytes, .. } => {
                return self
                    .with_adversary(node, |adversary, ctx| adversary.on_packet(ctx, from, bytes));
            }
            _ => return true,
        };

        let passes =
            self.with_adversary(node, |adversary, ctx| adversary.on_receive(ctx, from, message));
        if !passes && let Some(adversary) = &mut self.processes[node].adversary {
            adversary.stats.hidden += 1;
        }
        passes
    }

    /// Returns `true` unless the process's adversary withholds the outgoing message.
    fn allows_outbound(&mut self, node: usize, to: MemberId, message: Message<'_>) -> bool {
        let passes =
            self.with_adversary(node, |adversary, ctx| adversary.on_send(ctx, to, message));
        if !passes && let Some(adversary) = &mut self.processes[node].adversary {
            adversary.stats.withheld += 1;
        }
        passes
    }

    fn wake_adversary(&mut self, node: usize) {
        self.with_adversary(node, |adversary, ctx| {
            adversary.on_wake(ctx);
            true
        });
    }

    /// Calls `call` on the process's adversary and executes its actions. Returns `true` if there is
    /// no adversary.
    fn with_adversary(
        &mut self,
        node: usize,
        call: impl FnOnce(&mut dyn Interceptor, &mut AdversaryCtx<'_>) -> bool,
    ) -> bool {
        let Some(mut adversary) = self.processes[node].adversary.take() else { return true };

        let peers: Vec<_> = self.linked(node).into_iter().map(|peer| self.identity(peer)).collect();
        let mut ctx = AdversaryCtx {
            now: self.adversary_clocks(node),
            id: self.id(node),
            params: self.pki.params(),
            signer: &mut *adversary.signer,
            member: self.running_member(node),
            peers: &peers,
            actions: Vec::new(),
            wake_at: None,
        };
        let result = call(&mut *adversary.interceptor, &mut ctx);
        let AdversaryCtx { actions, wake_at, .. } = ctx;
        self.processes[node].adversary = Some(adversary);

        for action in actions {
            self.execute_adversary_action(node, action);
        }
        if let Some(at) = wake_at {
            let at = self.processes[node].clock.to_world(at).max(self.now() + TURN);
            self.schedule.enqueue(node, at, EventKind::AdversaryWake);
        }
        result
    }

    fn execute_adversary_action(&mut self, node: usize, action: AdversaryAction) {
        if let Some(adversary) = &mut self.processes[node].adversary {
            match &action {
                AdversaryAction::Effect(_) => adversary.stats.effects += 1,
                AdversaryAction::Packet(_, bytes) if read_probe(bytes).is_some() => {
                    adversary.stats.sent += 1;
                    adversary.stats.probe_bytes += bytes.len() as u64;
                }
                AdversaryAction::Datagram(..)
                | AdversaryAction::Frame(..)
                | AdversaryAction::Packet(..) => adversary.stats.sent += 1,
            }
        }

        match action {
            AdversaryAction::Datagram(to, bytes) => {
                let peer = self.find_peer(node, &to).unwrap_or(node);
                self.inject_datagram(node, peer, &bytes);
            }
            AdversaryAction::Packet(to, bytes) => self.send_packet(node, to, &bytes),
            AdversaryAction::Frame(to, lane, bytes) => {
                let peer = self.find_peer(node, &to).unwrap_or(node);
                if self.setup.stack != Stack::Core || self.net.has_capacity(node, peer, lane) {
                    self.inject_frame(node, peer, lane, &bytes);
                }
            }
            AdversaryAction::Effect(effect) => {
                self.schedule.enqueue(node, self.now(), EventKind::Effect(effect));
            }
        }
    }

    pub(crate) fn apply_effect(&mut self, node: usize, effect: Effect) {
        match effect {
            // A real node manages its own links.
            Effect::Dial(_) | Effect::CloseLink(_) if self.setup.stack != Stack::Core => {}
            Effect::Dial(to) => {
                if let Some(peer) = self.find(&to) {
                    self.dial(node, to, self.processes[peer].addr);
                }
            }
            Effect::CloseLink(to) => {
                self.close_link(node, &to);
                self.deliver_event(node, CoreInput::LinkDown { member: to });
            }
            Effect::DropPackets { ppm } => self.net.conditions.adversary_loss_ppm[node] = ppm,
            Effect::DelayPackets(delay) => self.net.conditions.adversary_delay[node] = delay,
            Effect::Crash => {
                self.crashed_adversaries.push((self.now(), node));
                self.crash(node);
            }
        }
    }
}
