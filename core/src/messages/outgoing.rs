//! Tracks outgoing messages until their outcome is known.

use super::{MessageFrame, UNANSWERED_MAX, cost};
use crate::{
    MemberId,
    api::{
        action::{Notification, SendError},
        input::Lane,
        link_error::LinkError,
    },
    limits::{MESSAGE_WINDOW, MESSAGES_QUEUED_MAX, PAGE},
    links::{Outbox, Stall},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

#[derive(Debug, Default)]
pub(crate) struct OutgoingMessages {
    /// Messages that are waiting for a link, or for a stale link to pass a keep-alive.
    queued: BTreeMap<MemberId, Queue>,
    /// Total cost of `queued`.
    queued_cost: usize,
    /// The links that have carried a frame.
    channels: BTreeMap<MemberId, Channel>,
}

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<Queued>,
    /// Total cost of `messages`.
    cost: usize,
}

#[derive(Debug)]
struct Queued {
    token: u64,
    bytes: Vec<u8>,
}

/// A message that has been sent, but not answered.
#[derive(Debug)]
struct InFlight {
    /// `None` once a failure has been reported.
    token: Option<u64>,
    cost: usize,
}

/// The sending side of one link.
#[derive(Debug, Default)]
struct Channel {
    /// The unanswered messages, oldest first.
    messages: VecDeque<InFlight>,
    /// Total cost of `messages`.
    cost: usize,
    /// Sequence number of the next frame.
    sequence: u32,
    stall: Stall,
    /// Whether new messages must wait for the next link.
    is_draining: bool,
    has_sent_close: bool,
    has_received_close: bool,
}

impl OutgoingMessages {
    /// Returns `true` if another message to `to` can be accepted. Queued messages share the window
    /// with those in flight, because they may follow on the same link.
    pub(crate) fn has_capacity(&self, to: &MemberId) -> bool {
        let in_flight = self.channels.get(to).map_or(0, |channel| channel.cost);
        let queued = self.queued.get(to).map_or(0, |queue| queue.cost);

        // A recipient without a queue may always start one, so that others cannot block it.
        let may_queue = queued == 0 || self.queued_cost < MESSAGES_QUEUED_MAX;
        may_queue && in_flight + queued < MESSAGE_WINDOW
    }

    /// Queues a message until there is a link to its recipient.
    pub(crate) fn enqueue(&mut self, to: MemberId, token: u64, bytes: &[u8]) {
        let queue = self.queued.entry(to).or_default();
        queue.messages.push(Queued { token, bytes: bytes.to_vec() });
        queue.cost += cost(bytes.len());
        self.queued_cost += cost(bytes.len());
    }

    /// Sends a message over the link to `to`.
    pub(crate) fn transmit(
        &mut self,
        to: MemberId,
        token: u64,
        mut bytes: &[u8],
        out: &mut Outbox,
    ) {
        debug_assert!(!self.is_draining(&to), "a draining link must not carry new messages");
        self.await_response(to, token, bytes.len());

        while bytes.len() > PAGE {
            let (part, rest) = bytes.split_at(PAGE);
            self.send(to, MessageFrame::Data { bytes: part, is_last: false }, out);
            bytes = rest;
        }
        self.send(to, MessageFrame::Data { bytes, is_last: true }, out);
    }

    pub(crate) fn send(&mut self, to: MemberId, frame: MessageFrame<'_>, out: &mut Outbox) {
        let channel = self.channels.entry(to).or_default();
        out.send(to, Lane::App, frame.encode(channel.sequence));
        channel.sequence = channel.sequence.wrapping_add(1);
    }

    /// Stops sending new messages on the link to `to`. `by_peer` is `true` if the peer's `Close`
    /// has arrived.
    pub(crate) fn drain(&mut self, to: MemberId, by_peer: bool) {
        let channel = self.channels.entry(to).or_default();
        channel.is_draining = true;
        channel.has_received_close |= by_peer;
    }

    pub(crate) fn is_draining(&self, to: &MemberId) -> bool {
        self.channels.get(to).is_some_and(|channel| channel.is_draining)
    }

    /// Sends `Close` if it is due. Returns `true` if the link has drained in both directions.
    pub(crate) fn poll_drain(&mut self, to: MemberId, out: &mut Outbox) -> bool {
        let Some(channel) = self.channels.get_mut(&to) else { return false };
        if !channel.is_draining || !channel.messages.is_empty() {
            return false;
        }

        let is_drained = channel.has_received_close;
        if !channel.has_sent_close {
            channel.has_sent_close = true;
            self.send(to, MessageFrame::Close, out);
        }
        is_drained
    }

    /// Reports the recipients that have stopped responding to messages that have been written.
    pub(crate) fn sweep(&mut self, out: &mut Outbox) {
        for (peer, Channel { messages, stall, .. }) in &mut self.channels {
            let is_waiting = !messages.is_empty() && out.queued(peer, Lane::App) == 0;
            if stall.on_sweep(is_waiting) {
                out.notify(Notification::LaneStalled { peer: *peer, lane: Lane::App });
            }
        }
    }

    /// Records that a message of `len` bytes is in flight.
    pub(crate) fn await_response(&mut self, to: MemberId, token: u64, len: usize) {
        let channel = self.channels.entry(to).or_default();
        channel.messages.push_back(InFlight { token: Some(token), cost: cost(len) });
        channel.cost += cost(len);
    }

    /// Completes the oldest message in flight to `to`. Ignores unsolicited responses.
    pub(crate) fn on_response(&mut self, to: MemberId, is_accepted: bool, out: &mut Outbox) {
        let Some(channel) = self.channels.get_mut(&to) else { return };
        let Some(message) = channel.messages.pop_front() else { return };
        channel.cost -= message.cost;
        channel.stall = Stall::default();

        if let Some(token) = message.token {
            let result = if is_accepted { Ok(()) } else { Err(SendError::Refused) };
            out.notify(Notification::Sent { to, token, result });
        }
    }

    pub(crate) fn transmit_queued(&mut self, to: MemberId, out: &mut Outbox) {
        for Queued { token, bytes } in self.dequeue(&to) {
            self.transmit(to, token, &bytes, out);
        }
    }

    pub(crate) fn on_link_down(&mut self, to: MemberId, out: &mut Outbox) {
        self.fail_in_flight(to, out);
        self.channels.remove(&to);
    }

    /// Reports the messages in flight as lost. They keep their share of the window, because the
    /// link may survive and still deliver their responses.
    pub(crate) fn fail_in_flight(&mut self, to: MemberId, out: &mut Outbox) {
        let Some(channel) = self.channels.get_mut(&to) else { return };
        for message in &mut channel.messages {
            if let Some(token) = message.token.take() {
                out.notify(Notification::Sent { to, token, result: Err(SendError::Lost) });
            }
        }
    }

    /// Fails the messages that are waiting for a link to `to`.
    pub(crate) fn fail_queued(&mut self, to: MemberId, error: LinkError, out: &mut Outbox) {
        for Queued { token, .. } in self.dequeue(&to) {
            out.notify(Notification::Sent {
                to,
                token,
                result: Err(SendError::Unreachable(error)),
            });
        }
    }

    fn dequeue(&mut self, to: &MemberId) -> Vec<Queued> {
        let Some(queue) = self.queued.remove(to) else { return Vec::new() };
        self.queued_cost -= queue.cost;
        queue.messages
    }

    pub(crate) fn has_queued(&self, to: &MemberId) -> bool {
        self.queued.contains_key(to)
    }

    pub(crate) fn has_in_flight(&self, to: &MemberId) -> bool {
        self.channels.get(to).is_some_and(|channel| !channel.messages.is_empty())
    }

    /// See [`Messages::assert_invariants`](super::Messages::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert_eq!(
            self.queued_cost,
            self.queued.values().map(|queue| queue.cost).sum::<usize>(),
            "`queued_cost` must be the total of all queues"
        );

        for queue in self.queued.values() {
            debug_assert!(!queue.messages.is_empty(), "an empty queue must be removed");
            debug_assert_eq!(
                queue.cost,
                queue.messages.iter().map(|message| cost(message.bytes.len())).sum::<usize>(),
                "a queue's cost must be the total of its messages"
            );
            debug_assert!(queue.cost <= UNANSWERED_MAX, "a queue must not exceed one window");
        }

        for channel in self.channels.values() {
            debug_assert_eq!(
                channel.cost,
                channel.messages.iter().map(|message| message.cost).sum::<usize>(),
                "a link's cost must be the total of its messages in flight"
            );
            // The recipient would treat an excess as misbehaviour.
            debug_assert!(channel.cost <= UNANSWERED_MAX, "a link must not exceed its window");
            debug_assert!(
                channel.is_draining || !(channel.has_sent_close || channel.has_received_close),
                "a link must be draining once `Close` has been sent or received"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r34_full_queues_do_not_block_another_recipient() {
        let mut outgoing = OutgoingMessages::default();
        for to in (0..100).map(|n| MemberId([n; 32])) {
            assert!(outgoing.has_capacity(&to));
            while outgoing.has_capacity(&to) {
                outgoing.enqueue(to, 0, &[0; PAGE]);
            }
        }

        assert!(outgoing.queued_cost <= MESSAGES_QUEUED_MAX + 100 * cost(PAGE));
    }
}
