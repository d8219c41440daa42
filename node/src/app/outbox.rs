//! Holds the application's one-way messages until the core takes them, and its broadcasts until the
//! member may send again. Recipients do not delay each other, and topics take turns.

use super::{
    api::{BroadcastError, CallError, RequestId},
    event::NodeEvent,
};
use crate::{
    limits::{
        CALL_OVERHEAD, MESSAGE_RETRY, REQUEST_TIMEOUT_MAX,
        fair::{Budget, RoundRobin},
    },
    types::topic::Topic,
};
use bytes::Bytes;
use ifrit_core::{BROADCAST_MAX, MESSAGE_MAX, MemberId, Mono, Refused};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

type Events = VecDeque<NodeEvent>;

#[derive(Debug)]
struct Message {
    to: MemberId,
    body: Bytes,
    deadline: Mono,
    is_in_core: bool,
}

#[derive(Debug)]
pub(crate) struct Outbox {
    /// The recipient `None` stands for broadcasts.
    budget: Budget<Option<MemberId>, Topic>,
    messages: BTreeMap<RequestId, Message>,
    /// Number of messages that have timed out or been cancelled, but that the core still delivers.
    abandoned: usize,
    unsent: RoundRobin<MemberId, RequestId>,
    /// The recipients whose next message the core may take.
    ready: BTreeSet<MemberId>,
    retry_at: Option<Mono>,
    deadlines: BTreeSet<(Mono, RequestId)>,
    broadcasts: BTreeMap<RequestId, (Topic, Bytes)>,
    turns: RoundRobin<Topic, RequestId>,
    publish_at: Option<Mono>,
}

impl Outbox {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            budget: Budget::new(capacity),
            messages: BTreeMap::new(),
            abandoned: 0,
            unsent: RoundRobin::default(),
            ready: BTreeSet::new(),
            retry_at: None,
            deadlines: BTreeSet::new(),
            broadcasts: BTreeMap::new(),
            turns: RoundRobin::default(),
            publish_at: None,
        }
    }

    /// Returns the numbers of messages and of broadcasts that are on their way.
    pub(super) fn unfinished(&self) -> (usize, usize) {
        (self.messages.len() + self.abandoned, self.broadcasts.len())
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        let timeout = self.deadlines.first().map(|(at, _)| *at);
        [timeout, self.retry_at, self.publish_at].into_iter().flatten().min()
    }

    /// Fails the messages that have timed out, and retries the others.
    pub(super) fn wake(&mut self, now: Mono, events: &mut Events) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            let is_in_core = self.messages[&id].is_in_core;
            let error = if is_in_core { CallError::Timeout } else { CallError::NotSent };
            self.end_message(id, Err(error), events);
        }

        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.ready.extend(self.unsent.heads().map(|(to, _)| *to));
        }
    }

    pub(super) fn cancel(&mut self, id: RequestId, events: &mut Events) {
        self.end_message(id, Err(CallError::Cancelled), events);
        self.end_broadcast(id, Err(BroadcastError::Cancelled), events);
    }

    pub(super) fn end_all(&mut self, events: &mut Events) {
        while let Some((&id, message)) = self.messages.first_key_value() {
            let error = if message.is_in_core { CallError::Lost } else { CallError::Stopped };
            self.end_message(id, Err(error), events);
        }
        while let Some((&id, _)) = self.broadcasts.first_key_value() {
            self.end_broadcast(id, Err(BroadcastError::Stopped), events);
        }
    }

    pub(super) fn add_message(
        &mut self,
        id: RequestId,
        to: MemberId,
        body: Bytes,
        timeout: Duration,
        now: Mono,
    ) -> Result<(), CallError> {
        if body.len() > MESSAGE_MAX {
            return Err(CallError::TooLarge { limit: MESSAGE_MAX });
        }
        if !self.budget.admits(&Some(to), &Topic::default()) {
            return Err(CallError::Busy);
        }

        // If earlier messages wait, the recipient is either ready already, or blocked.
        if self.unsent.first_of(&to).is_none() {
            self.ready.insert(to);
        }

        let deadline = now + timeout.min(REQUEST_TIMEOUT_MAX);
        self.budget.take(&Some(to), &Topic::default(), CALL_OVERHEAD + body.len());
        self.unsent.push(to, id);
        self.deadlines.insert((deadline, id));
        self.messages.insert(id, Message { to, body, deadline, is_in_core: false });
        Ok(())
    }

    /// Returns a message to offer to the core. Pass the result to [`Outbox::on_offered`].
    pub(crate) fn next_message(&mut self) -> Option<(RequestId, MemberId, Bytes)> {
        loop {
            let to = self.ready.pop_first()?;
            if let Some(id) = self.unsent.first_of(&to) {
                return Some((id, to, self.messages[&id].body.clone()));
            }
        }
    }

    pub(super) fn on_offered(
        &mut self,
        id: RequestId,
        result: Result<(), Refused>,
        now: Mono,
        events: &mut Events,
    ) {
        let Some(message) = self.messages.get_mut(&id) else { return };
        match result {
            Ok(()) => {
                message.is_in_core = true;
                self.unsent.remove(&message.to, id);
                self.ready.insert(message.to);
            }
            Err(Refused::Backpressure) => _ = self.retry_at.get_or_insert(now + MESSAGE_RETRY),
            // The size has been checked, so the member is no longer in the cluster.
            Err(_) => self.end_message(id, Err(CallError::Stopped), events),
        }
    }

    /// Handles the core's outcome for a message.
    pub(super) fn on_sent(
        &mut self,
        id: RequestId,
        result: Result<(), CallError>,
        events: &mut Events,
    ) {
        match self.messages.get_mut(&id) {
            Some(message) => message.is_in_core = false,
            None => self.abandoned -= 1,
        }
        self.end_message(id, result, events);
    }

    /// Reports a message's outcome, unless it has had one.
    fn end_message(&mut self, id: RequestId, result: Result<(), CallError>, events: &mut Events) {
        let Some(Message { to, body, deadline, is_in_core }) = self.messages.remove(&id) else {
            return;
        };
        self.abandoned += usize::from(is_in_core);
        self.budget.release(&Some(to), &Topic::default(), CALL_OVERHEAD + body.len());
        self.deadlines.remove(&(deadline, id));
        self.unsent.remove(&to, id);
        self.ready.insert(to);
        events.push_back(NodeEvent::Sent { id, to, result });
    }

    pub(super) fn add_broadcast(
        &mut self,
        id: RequestId,
        topic: Topic,
        body: Bytes,
        now: Mono,
    ) -> Result<(), BroadcastError> {
        if body.len() > BROADCAST_MAX {
            return Err(BroadcastError::TooLarge { limit: BROADCAST_MAX });
        }

        if !self.budget.admits(&None, &topic) {
            return Err(BroadcastError::Busy { wait: MESSAGE_RETRY });
        }

        self.budget.take(&None, &topic, CALL_OVERHEAD + body.len());
        self.publish_at.get_or_insert(now);
        self.turns.push(topic.clone(), id);
        self.broadcasts.insert(id, (topic, body));
        Ok(())
    }

    pub(super) fn is_broadcast_due(&self, now: Mono) -> bool {
        self.publish_at.is_some_and(|at| at <= now)
    }

    /// Passes as many broadcasts to `publish` as it accepts, and returns their outcomes.
    pub(super) fn publish(
        &mut self,
        now: Mono,
        mut publish: impl FnMut(&Topic, &[u8]) -> Result<u64, BroadcastError>,
    ) -> Events {
        let mut events = Events::new();
        self.publish_at = None;

        // A topic that has to wait keeps its turn, but others may still fit.
        let mut waiting = 0;
        while let Some((topic, id)) = self.nth_turn(waiting) {
            match publish(&topic, &self.broadcasts[&id].1) {
                Err(BroadcastError::Busy { wait }) => {
                    self.publish_at = Some(now + wait);
                    waiting += 1;
                }
                result => {
                    self.end_broadcast(id, result, &mut events);
                    self.turns.end_turn(&topic);
                }
            }
        }
        events
    }

    fn nth_turn(&self, n: usize) -> Option<(Topic, RequestId)> {
        self.turns.heads().nth(n).map(|(topic, id)| (topic.clone(), id))
    }

    fn end_broadcast(
        &mut self,
        id: RequestId,
        result: Result<u64, BroadcastError>,
        events: &mut Events,
    ) {
        let Some((topic, body)) = self.broadcasts.remove(&id) else { return };
        self.budget.release(&None, &topic, CALL_OVERHEAD + body.len());
        self.turns.remove(&topic, id);
        events.push_back(NodeEvent::Published { id, result });
    }
}
