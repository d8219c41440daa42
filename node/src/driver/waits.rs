//! Callers that wait, and what they wait for.

use super::inbox::{BroadcastReply, Condition, RequestReply, Ticket};
use crate::proto::{BroadcastError, Node, RequestError, RequestId};
use bytes::Bytes;
use futures_channel::oneshot;
use ifrit_core::{MemberId, Mono, Now};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// Callers that wait for answers from other members. The node limits how many requests are in flight.
#[derive(Default)]
pub(crate) struct Requests {
    callers: BTreeMap<RequestId, (Ticket, RequestReply)>,
    ids: BTreeMap<Ticket, RequestId>,
}

impl Requests {
    pub(crate) fn add(&mut self, id: RequestId, ticket: Ticket, reply: RequestReply) {
        self.ids.insert(ticket, id);
        self.callers.insert(id, (ticket, reply));
    }

    pub(crate) fn len(&self) -> usize {
        self.callers.len()
    }

    /// Passes on the answer. The caller may be gone.
    pub(crate) fn answer(
        &mut self,
        id: RequestId,
        from: Option<MemberId>,
        result: Result<Bytes, RequestError>,
    ) {
        if let Some((ticket, reply)) = self.callers.remove(&id) {
            self.ids.remove(&ticket);
            // The sender of an answer is always known.
            let from = from.ok_or(RequestError::Unreachable);
            drop(reply.send(result.and_then(|body| Ok((from?, body)))));
        }
    }

    /// The requests whose callers are gone.
    pub(crate) fn gone(&self) -> Vec<Ticket> {
        let gone = self.callers.values().filter(|(_, reply)| reply.is_canceled());
        gone.map(|(ticket, _)| *ticket).collect()
    }

    /// Removes a request whose caller is gone. Returns its id if it must still be cancelled.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> Option<RequestId> {
        let id = self.ids.remove(&ticket)?;
        self.callers.remove(&id);
        Some(id)
    }
}

/// Callers that wait for a condition on the view.
#[derive(Default)]
pub(crate) struct Conditions {
    waiting: Vec<Wait>,
    /// When to check the next one; 0 to check all.
    due: Mono,
}

struct Wait {
    condition: Condition,
    /// How often to check it without an event.
    every: Duration,
    due: Mono,
    met: oneshot::Sender<()>,
}

impl Conditions {
    pub(crate) fn add(&mut self, condition: Condition, every: Duration, met: oneshot::Sender<()>) {
        self.waiting.push(Wait { condition, every, due: Mono(0), met });
        self.look_again();
    }

    /// Checks in the next turn, because the view may have changed.
    pub(crate) fn look_again(&mut self) {
        self.due = Mono(0);
    }

    /// When to call [`Conditions::check`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.waiting.is_empty()).then_some(self.due)
    }

    /// Answers the callers whose condition is true, and forgets those that are gone.
    pub(crate) fn check(&mut self, now: Mono, node: &Node) {
        if self.waiting.is_empty() || now < self.due {
            return;
        }
        let all = self.due == Mono(0);
        self.waiting.retain(|wait| !wait.met.is_canceled());
        let is_met = |wait: &mut Wait| {
            let is_due = all || wait.due <= now;
            if is_due {
                wait.due = now + wait.every;
            }
            is_due && (wait.condition)(now, node)
        };
        for wait in self.waiting.extract_if(.., is_met) {
            _ = wait.met.send(());
        }
        self.due = self.waiting.iter().map(|wait| wait.due).min().unwrap_or_default();
    }
}

/// Broadcasts that wait until this member may send again. When [`PENDING_BROADCASTS_MAX`] are waiting,
/// further callers get an error.
#[derive(Default)]
pub(crate) struct PendingBroadcasts {
    waiting: VecDeque<(Bytes, BroadcastReply)>,
    /// When to try again.
    due: Option<Mono>,
}

/// Waiting broadcasts: 16 MiB at most.
const PENDING_BROADCASTS_MAX: usize = 256;

impl PendingBroadcasts {
    pub(crate) fn add(&mut self, body: Bytes, done: BroadcastReply) {
        if self.waiting.len() < PENDING_BROADCASTS_MAX {
            self.waiting.push_back((body, done));
        } else {
            _ = done.send(Err(BroadcastError::Busy { wait: Duration::from_secs(1) }));
        }
    }

    /// When to call [`PendingBroadcasts::send`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.due
    }

    /// Sends as many as allowed, in the order of the calls. Those whose callers are gone are dropped.
    pub(crate) fn send(&mut self, now: Now, node: &mut Node) {
        if self.due.is_some_and(|due| due > now.mono) {
            return;
        }
        self.due = None;
        self.waiting.retain(|(_, done)| !done.is_canceled());
        while let Some((body, _)) = self.waiting.front() {
            let said = node.broadcast(now, body);
            if let Err(BroadcastError::Busy { wait }) = said {
                self.due = Some(now.mono + wait);
                return;
            }
            if let Some((_, done)) = self.waiting.pop_front() {
                _ = done.send(said);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_ends_once_by_its_answer_or_by_its_caller() {
        let mut requests = Requests::default();
        let (reply, mut answer) = oneshot::channel();
        requests.add(RequestId(1), 10, reply);
        let from = MemberId([1; 32]);
        requests.answer(RequestId(1), Some(from), Ok(Bytes::from_static(&[7])));
        assert_eq!(answer.try_recv(), Ok(Some(Ok((from, Bytes::from_static(&[7]))))));
        assert_eq!(requests.cancel(10), None, "the caller's guard comes too late");

        let (reply, answer) = oneshot::channel();
        requests.add(RequestId(2), 11, reply);
        drop(answer);
        assert_eq!(requests.cancel(11), Some(RequestId(2)));
        requests.answer(RequestId(2), None, Err(RequestError::Cancelled));
        assert!(requests.callers.is_empty() && requests.ids.is_empty());
    }
}
