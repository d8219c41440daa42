//! Pending client calls: requests, messages, conditions and broadcasts.

use super::inbox::{BroadcastReply, Condition, OutgoingMessage, RequestReply, Ticket};
use bytes::Bytes;
use futures_channel::oneshot;
use ifrit_core::{MemberId, Mono, Now, Refused, SendError};
use ifrit_node::{BroadcastError, CallError, Node, RequestId, Topic, internals::RoundRobin};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Callers waiting for responses from other members.
#[derive(Default)]
pub(crate) struct PendingRequests {
    callers: BTreeMap<RequestId, (Ticket, RequestReply)>,
    ids: BTreeMap<Ticket, RequestId>,
}

impl PendingRequests {
    pub(crate) fn add(&mut self, id: RequestId, ticket: Ticket, reply: RequestReply) {
        self.ids.insert(ticket, id);
        self.callers.insert(id, (ticket, reply));
    }

    pub(crate) fn len(&self) -> usize {
        self.callers.len()
    }

    /// Delivers the response to the caller, unless the caller was dropped.
    pub(crate) fn complete(
        &mut self,
        id: RequestId,
        from: Option<MemberId>,
        result: Result<Bytes, CallError>,
    ) {
        let Some((ticket, reply)) = self.callers.remove(&id) else { return };
        self.ids.remove(&ticket);

        // `from` is always set for a successful response.
        let from = from.ok_or(CallError::Lost);
        let response = result.and_then(|body| Ok((from?, body)));
        drop(reply.send(response));
    }

    /// Returns the tickets of requests whose callers were dropped.
    pub(crate) fn abandoned(&self) -> Vec<Ticket> {
        let abandoned = self.callers.values().filter(|(_, reply)| reply.is_canceled());
        abandoned.map(|(ticket, _)| *ticket).collect()
    }

    /// Removes an abandoned request. Returns its id if it still needs to be cancelled in the node.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> Option<RequestId> {
        let id = self.ids.remove(&ticket)?;
        self.callers.remove(&id);
        Some(id)
    }
}

/// Callers waiting for the outcome of a message. Each queued message belongs to a waiting caller.
#[derive(Default)]
pub(crate) struct PendingMessages {
    /// The messages by their number, which gives their order.
    messages: BTreeMap<u64, PendingMessage>,
    next: u64,
    /// The messages that the node has rejected because of back-pressure, by recipient.
    queues: BTreeMap<MemberId, BTreeSet<u64>>,
    /// The messages that the node has accepted, by token.
    sent: BTreeMap<u64, u64>,
    deadlines: BTreeSet<(Mono, u64)>,
    /// Number of messages whose caller is a handler.
    from_handlers: usize,
    /// Time at which to retry all queues, which may be blocked by a limit that they share.
    retry_at: Option<Mono>,
}

struct PendingMessage {
    message: OutgoingMessage,
    deadline: Mono,
    is_sent: bool,
}

/// Interval between retries of all queued messages.
const MESSAGE_RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl PendingMessages {
    pub(crate) fn send(&mut self, now: Now, node: &mut Node, message: OutgoingMessage) {
        let number = self.next;
        self.next += 1;

        let to = message.to;
        let deadline = now.mono + message.timeout;
        self.deadlines.insert((deadline, number));
        self.from_handlers += usize::from(message.is_from_handler);
        self.messages.insert(number, PendingMessage { message, deadline, is_sent: false });

        // A longer queue is already blocked by back-pressure.
        let queue = self.queues.entry(to).or_default();
        queue.insert(number);
        if queue.len() == 1 {
            self.flush(now, node, to);
        }
    }

    pub(crate) fn on_sent(
        &mut self,
        now: Now,
        node: &mut Node,
        to: MemberId,
        token: u64,
        result: Result<(), SendError>,
    ) {
        if let Some(pending) = self.sent.remove(&token).and_then(|number| self.remove(number)) {
            _ = pending.message.reply.send(result.map_err(CallError::from));
        }
        self.flush(now, node, to);
    }

    pub(crate) fn len(&self) -> usize {
        self.sent.len()
    }

    /// Returns `true` if a handler is waiting for the outcome of a message.
    pub(crate) fn is_awaited_by_handler(&self) -> bool {
        self.from_handlers > 0
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        let timeout = self.deadlines.first().map(|(at, _)| *at);
        timeout.into_iter().chain(self.retry_at).min()
    }

    /// Fails the messages that have timed out, and retries the queued ones.
    pub(crate) fn poll(&mut self, now: Now, node: &mut Node) {
        while let Some(&(_, number)) = self.deadlines.first().filter(|(at, _)| *at <= now.mono)
            && let Some(pending) = self.remove(number)
        {
            let failure = if pending.is_sent { CallError::Timeout } else { CallError::NotSent };
            _ = pending.message.reply.send(Err(failure));
        }

        if self.retry_at.take_if(|at| *at <= now.mono).is_none() {
            return;
        }

        let is_abandoned = |number: &u64| self.messages[number].message.reply.is_canceled();
        for number in Vec::from_iter(self.queues.values().flatten().copied().filter(is_abandoned)) {
            self.remove(number);
        }
        for to in Vec::from_iter(self.queues.keys().copied()) {
            self.flush(now, node, to);
        }
    }

    /// Passes queued messages to the node until it applies back-pressure.
    fn flush(&mut self, now: Now, node: &mut Node, to: MemberId) {
        while let Some(&number) = self.queues.get(&to).and_then(BTreeSet::first)
            && let Some(pending) = self.messages.get_mut(&number)
        {
            if pending.message.reply.is_canceled() {
                self.remove(number);
                continue;
            }

            match node.send(now, to, &pending.message.body) {
                Ok(token) => {
                    pending.is_sent = true;
                    self.sent.insert(token, number);
                    self.dequeue(to, number);
                }
                Err(Refused::Backpressure) => {
                    self.retry_at.get_or_insert(now.mono + MESSAGE_RETRY_INTERVAL);
                    return;
                }
                // The client has checked the size, so the member is shutting down.
                Err(_) => {
                    if let Some(pending) = self.remove(number) {
                        _ = pending.message.reply.send(Err(CallError::Stopped));
                    }
                }
            }
        }
    }

    fn remove(&mut self, number: u64) -> Option<PendingMessage> {
        let pending = self.messages.remove(&number)?;
        self.deadlines.remove(&(pending.deadline, number));
        self.from_handlers -= usize::from(pending.message.is_from_handler);
        self.dequeue(pending.message.to, number);
        Some(pending)
    }

    fn dequeue(&mut self, to: MemberId, number: u64) {
        let Some(queue) = self.queues.get_mut(&to) else { return };
        queue.remove(&number);
        if queue.is_empty() {
            self.queues.remove(&to);
        }
    }
}

/// Callers waiting for a condition on the view.
#[derive(Default)]
pub(crate) struct Conditions {
    waiting: Vec<Waiter>,
    /// Time at which the next check is due. Zero forces a check of all conditions.
    due: Mono,
}

struct Waiter {
    condition: Condition,
    /// Polling interval in the absence of events.
    interval: Duration,
    due: Mono,
    met: oneshot::Sender<()>,
}

impl Waiter {
    /// Schedules the next poll, and returns `true` if the condition is met.
    fn check(&mut self, now: Mono, node: &Node) -> bool {
        self.due = now + self.interval;
        (self.condition)(now, node)
    }
}

impl Conditions {
    pub(crate) fn add(
        &mut self,
        condition: Condition,
        interval: Duration,
        met: oneshot::Sender<()>,
    ) {
        self.waiting.push(Waiter { condition, interval, due: Mono::ORIGIN, met });
        self.schedule_check();
    }

    /// Schedules a check of all conditions for the next turn, because the view may have changed.
    pub(crate) fn schedule_check(&mut self) {
        self.due = Mono::ORIGIN;
    }

    /// Returns the time at which to call [`Conditions::check`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.waiting.is_empty()).then_some(self.due)
    }

    /// Wakes callers whose condition is met, and removes callers that were dropped.
    pub(crate) fn check(&mut self, now: Mono, node: &Node) {
        if self.waiting.is_empty() || now < self.due {
            return;
        }

        let check_all = self.due == Mono::ORIGIN;
        self.waiting.retain(|waiter| !waiter.met.is_canceled());

        let met = self.waiting.extract_if(.., |waiter| {
            let is_due = check_all || waiter.due <= now;
            is_due && waiter.check(now, node)
        });
        for waiter in met {
            _ = waiter.met.send(());
        }

        self.due = self.waiting.iter().map(|waiter| waiter.due).min().unwrap_or_default();
    }
}

/// Callers whose broadcasts wait until the local member may send again. Topics take turns.
#[derive(Default)]
pub(crate) struct PendingBroadcasts {
    order: RoundRobin<Topic, u64>,
    queued: BTreeMap<u64, QueuedBroadcast>,
    next: u64,
    /// Number of broadcasts at which those whose callers were dropped are next removed.
    purge_at: usize,
    /// Time of the next attempt.
    due: Option<Mono>,
}

struct QueuedBroadcast {
    topic: Topic,
    body: Bytes,
    done: BroadcastReply,
}

impl PendingBroadcasts {
    pub(crate) fn add(&mut self, topic: Topic, body: Bytes, done: BroadcastReply) {
        // Waiting for the queue to double keeps the cost per broadcast constant.
        if self.queued.len() >= self.purge_at {
            self.queued.retain(|id, queued| {
                let is_dropped = queued.done.is_canceled();
                if is_dropped {
                    self.order.remove(&queued.topic, *id);
                }
                !is_dropped
            });
            self.purge_at = 2 * self.queued.len();
        }

        self.next += 1;
        self.order.push(topic.clone(), self.next);
        self.queued.insert(self.next, QueuedBroadcast { topic, body, done });
    }

    pub(crate) fn len(&self) -> usize {
        self.queued.len()
    }

    /// Returns the time at which to call [`PendingBroadcasts::send`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.due
    }

    /// Sends as many queued broadcasts as allowed. Discards those whose callers were dropped.
    pub(crate) fn send(&mut self, now: Now, node: &mut Node) {
        if self.due.is_some_and(|due| due > now.mono) {
            return;
        }
        self.due = None;

        // A topic that has to wait keeps its turn, but others may still fit.
        let mut waiting = 0;
        while let Some((id, queued)) = self.take_nth(waiting) {
            if !queued.done.is_canceled() {
                let result = node.broadcast_on_topic(now, &queued.topic, &queued.body);
                if let Err(BroadcastError::Busy { wait }) = result {
                    self.due = Some(now.mono + wait);
                    self.queued.insert(id, queued);
                    waiting += 1;
                    continue;
                }
                _ = queued.done.send(result);
            }

            self.order.remove(&queued.topic, id);
            self.order.end_turn(&queued.topic);
        }
    }

    fn take_nth(&mut self, n: usize) -> Option<(u64, QueuedBroadcast)> {
        let (_, id) = self.order.heads().nth(n)?;
        self.queued.remove_entry(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_either_completed_or_cancelled() {
        let mut requests = PendingRequests::default();
        let (reply, mut response) = oneshot::channel();
        requests.add(RequestId(1), 10, reply);
        let from = MemberId([1; 32]);
        requests.complete(RequestId(1), Some(from), Ok(Bytes::from_static(&[7])));
        assert_eq!(response.try_recv(), Ok(Some(Ok((from, Bytes::from_static(&[7]))))));
        assert_eq!(requests.cancel(10), None, "cancelling a completed request is a no-op");

        let (reply, response) = oneshot::channel();
        requests.add(RequestId(2), 11, reply);
        drop(response);
        assert_eq!(requests.cancel(11), Some(RequestId(2)));
        requests.complete(RequestId(2), None, Err(CallError::Cancelled));
        assert!(requests.callers.is_empty() && requests.ids.is_empty());
    }
}
