//! Callers that wait: for the outcome of a call in the node, or for a condition.

use super::inbox::{
    BroadcastReply, Condition, MessageReply, RequestReply, StreamHalves, StreamReply, Ticket,
};
use futures_channel::oneshot;
use ifrit_core::{MemberId, Mono};
use ifrit_node::{Node, RequestId, StreamId};
use std::{collections::BTreeMap, time::Duration};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallId {
    /// A request, message or broadcast.
    Request(RequestId),
    Stream(StreamId),
}

pub(super) enum Caller {
    Request(RequestReply),
    Message { reply: MessageReply, is_handler: bool },
    Broadcast(BroadcastReply),
    Stream(MemberId, StreamReply<StreamHalves>),
}

impl Caller {
    fn is_sending_handler(&self) -> bool {
        matches!(self, Self::Message { is_handler: true, .. })
    }
}

/// The caller of each call that the node holds.
#[derive(Default)]
pub(super) struct Callers {
    callers: BTreeMap<CallId, (Ticket, Caller)>,
    ids: BTreeMap<Ticket, CallId>,
    sending_handlers: usize,
}

impl Callers {
    pub(super) fn add(&mut self, id: CallId, ticket: Ticket, caller: Caller) {
        self.sending_handlers += usize::from(caller.is_sending_handler());
        self.ids.insert(ticket, id);
        self.callers.insert(id, (ticket, caller));
    }

    pub(super) fn remove(&mut self, id: CallId) -> Option<Caller> {
        let (ticket, caller) = self.callers.remove(&id)?;
        self.ids.remove(&ticket);
        self.sending_handlers -= usize::from(caller.is_sending_handler());
        Some(caller)
    }

    pub(super) fn len(&self) -> usize {
        self.callers.len()
    }

    /// Returns the id of a call that has no outcome yet.
    pub(super) fn id_of(&self, ticket: Ticket) -> Option<CallId> {
        self.ids.get(&ticket).copied()
    }

    /// Returns `true` if a handler is waiting for the outcome of a message.
    pub(super) fn has_sending_handler(&self) -> bool {
        self.sending_handlers > 0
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
            if !check_all && waiter.due > now {
                return false;
            }
            waiter.due = now + waiter.interval;
            (waiter.condition)(now, node)
        });
        for waiter in met {
            _ = waiter.met.send(());
        }

        self.due = self.waiting.iter().map(|waiter| waiter.due).min().unwrap_or_default();
    }
}
