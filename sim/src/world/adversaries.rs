//! Passes a Byzantine member's inputs and outputs through its adversary.

use super::{
    World,
    delivery::TURN,
    event::EventKind,
    interceptor::{AdversaryAction, AdversaryCtx, Effect, Interceptor, Message},
    quic::Stack,
};
use crate::wire::read_probe;
use ifrit_core::{Input as CoreInput, MemberId};

impl World {
    /// Returns `true` unless the process's adversary hides the input from its member.
    pub(super) fn allows_inbound(&mut self, node: usize, input: &CoreInput<'_>) -> bool {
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
    pub(super) fn allows_outbound(
        &mut self,
        node: usize,
        to: MemberId,
        message: Message<'_>,
    ) -> bool {
        let passes =
            self.with_adversary(node, |adversary, ctx| adversary.on_send(ctx, to, message));
        if !passes && let Some(adversary) = &mut self.processes[node].adversary {
            adversary.stats.withheld += 1;
        }
        passes
    }

    pub(super) fn wake_adversary(&mut self, node: usize) {
        self.with_adversary(node, |adversary, ctx| {
            adversary.on_wake(ctx);
            true
        });
    }

    /// Calls `call` on the process's adversary and executes its actions. Returns `true` if there is
    /// no adversary.
    pub(super) fn with_adversary(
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
