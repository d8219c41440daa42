//! Tracks outgoing messages until their outcome is known.

use super::{MessageFrame, cost};
use crate::{
    api::action::{Notification, SendError},
    id::MemberId,
    limits::{MESSAGE_DIAL_TIMEOUT, MESSAGE_WINDOW, MESSAGES_QUEUED_MAX, PAGE},
    links::Outbox,
    time::Mono,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

#[derive(Debug, Default)]
pub(crate) struct OutgoingMessages {
    /// Messages that are waiting for a link.
    queued: BTreeMap<MemberId, Queue>,
    /// Total cost of `queued`.
    queued_cost: usize,
    /// Messages that are waiting for a response.
    in_flight: BTreeMap<MemberId, InFlight>,
}

#[derive(Debug)]
struct Queue {
    messages: Vec<(u64, Vec<u8>)>,
    cost: usize,
    deadline: Mono,
}

#[derive(Debug, Default)]
struct InFlight {
    /// Token and cost of each message. The token is `None` once a failure has been reported.
    messages: VecDeque<(Option<u64>, usize)>,
    cost: usize,
}

impl OutgoingMessages {
    /// Returns `true` if another message to `to` is within the limits.
    pub(crate) fn has_capacity(&self, to: &MemberId, is_connected: bool) -> bool {
        if is_connected {
            return self.in_flight.get(to).is_none_or(|sent| sent.cost < MESSAGE_WINDOW);
        }
        self.queued_cost < MESSAGES_QUEUED_MAX
            && self.queued.get(to).is_none_or(|queue| queue.cost < MESSAGE_WINDOW)
    }

    /// Queues a message until there is a link to its recipient.
    pub(crate) fn enqueue(&mut self, to: MemberId, token: u64, bytes: &[u8], now: Mono) {
        let deadline = now + MESSAGE_DIAL_TIMEOUT;
        let queue =
            self.queued.entry(to).or_insert(Queue { messages: Vec::new(), cost: 0, deadline });
        queue.messages.push((token, bytes.to_vec()));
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
        self.await_response(to, token, bytes.len());
        while bytes.len() > PAGE {
            let (part, rest) = bytes.split_at(PAGE);
            MessageFrame::Data { bytes: part, is_last: false }.send(to, out);
            bytes = rest;
        }
        MessageFrame::Data { bytes, is_last: true }.send(to, out);
    }

    /// Records that a message of `len` bytes is in flight.
    pub(crate) fn await_response(&mut self, to: MemberId, token: u64, len: usize) {
        let sent = self.in_flight.entry(to).or_default();
        sent.messages.push_back((Some(token), cost(len)));
        sent.cost += cost(len);
    }

    /// Completes the oldest message in flight to `to`. Ignores unsolicited responses.
    pub(crate) fn on_response(&mut self, to: MemberId, is_accepted: bool, out: &mut Outbox) {
        let Some(sent) = self.in_flight.get_mut(&to) else { return };
        let Some((token, cost)) = sent.messages.pop_front() else { return };
        sent.cost -= cost;
        if sent.messages.is_empty() {
            self.in_flight.remove(&to);
        }
        if let Some(token) = token {
            let result = if is_accepted { Ok(()) } else { Err(SendError::Refused) };
            out.notify(Notification::Sent { to, token, result });
        }
    }

    pub(crate) fn on_link_up(&mut self, to: MemberId, out: &mut Outbox) {
        for (token, bytes) in self.dequeue(&to) {
            self.transmit(to, token, &bytes, out);
        }
    }

    pub(crate) fn on_link_down(&mut self, to: MemberId, out: &mut Outbox) {
        self.fail_in_flight(to, out);
        self.in_flight.remove(&to);
    }

    /// Reports the messages in flight as lost. They keep their share of the window, because the
    /// link may survive and still deliver their responses.
    pub(crate) fn fail_in_flight(&mut self, to: MemberId, out: &mut Outbox) {
        let messages = self.in_flight.get_mut(&to).into_iter().flat_map(|sent| &mut sent.messages);
        for token in messages.filter_map(|(token, _)| token.take()) {
            out.notify(Notification::Sent { to, token, result: Err(SendError::Lost) });
        }
    }

    /// Fails the messages that are waiting for a link to `to`.
    pub(crate) fn fail_queued(&mut self, to: MemberId, out: &mut Outbox) {
        for (token, _) in self.dequeue(&to) {
            out.notify(Notification::Sent { to, token, result: Err(SendError::Unreachable) });
        }
    }

    fn dequeue(&mut self, to: &MemberId) -> Vec<(u64, Vec<u8>)> {
        let Some(queue) = self.queued.remove(to) else { return Vec::new() };
        self.queued_cost -= queue.cost;
        queue.messages
    }

    /// Returns the members to dial, each with the time at which its messages fail.
    pub(crate) fn to_dial(&self) -> impl Iterator<Item = (MemberId, Mono)> {
        self.queued.iter().map(|(to, queue)| (*to, queue.deadline))
    }

    pub(crate) fn has_in_flight(&self, to: &MemberId) -> bool {
        self.in_flight.contains_key(to)
    }
}
