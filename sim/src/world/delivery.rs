//! Delivers events to processes.

use super::{
    World, cpu,
    event::{Dial, EventKind, Link, LinkEvent, Packet, Payload, SimEvent},
    process::{Program, Progress},
    quic::Stack,
    schedule::Admission,
    state_machine::member_of,
};
use core::time::Duration;
use ifrit_core::{Command, Input as CoreInput, Lane, LinkError, Refused};
use ifrit_node::{Node, NodeInput};
use std::rc::Rc;

/// Minimum delay before a member with more pending work is woken again: roughly the cost of 64
/// signature checks.
pub(super) const TURN: Duration = Duration::from_micros(500);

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

    pub(super) fn fail_dial(&mut self, node: usize, dial: &Dial) {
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

    pub(super) fn deliver_quic_input(
        &mut self,
        node: usize,
        input: NodeInput<'_>,
    ) -> Result<(), Refused> {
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
