//! The concurrency limits that the application has set for its topics.

use super::{
    api::{Failure, RequestToken},
    event::NodeEvent,
    queue::{Claim, Exit, Queues, Verdict},
};
use crate::types::{code::Code, topic::Topic};
use bytes::Bytes;
use ifrit_core::{MemberId, Mono};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// The requests that hold or await a permit. A topic without a limit needs no permits.
#[derive(Debug)]
pub(super) struct Permits<T> {
    limits: BTreeMap<Topic, usize>,
    queues: Queues<Topic, T>,
}

impl<T: Ord + Copy> Default for Permits<T> {
    fn default() -> Self {
        Self { limits: BTreeMap::new(), queues: Queues::shared() }
    }
}

impl<T: Ord + Copy> Permits<T> {
    pub(super) fn set_limit(&mut self, topic: Topic, limit: usize) {
        assert!(limit > 0, "the concurrency limit of {topic} must be at least 1");
        self.queues.on_changed(&topic);
        self.limits.insert(topic, limit);
    }

    /// Returns `true` if a request may proceed at once. Otherwise it waits until [`Permits::next`]
    /// returns it.
    pub(super) fn enter(
        &mut self,
        id: T,
        topic: &Topic,
        peer: MemberId,
        deadline: Mono,
        now: Mono,
    ) -> bool {
        let Some(&limit) = self.limits.get(topic) else { return true };
        self.queues.enter(id, topic.clone(), Claim { peer, cost: 1, deadline }, limit, now)
    }

    pub(super) fn next(&mut self, now: Mono) -> Option<(T, Verdict)> {
        self.queues.next(now, |topic| self.limits[topic])
    }

    pub(super) fn exit(&mut self, id: T, exit: Exit, now: Mono) {
        self.queues.exit(id, exit, now);
    }

    /// Returns a peer's waiting requests on one topic.
    pub(super) fn waiting_on(&self, topic: &Topic, peer: &MemberId) -> Vec<T> {
        self.queues.waiting(topic, peer)
    }

    /// Returns all of a peer's waiting requests.
    pub(super) fn waiting(&self, peer: &MemberId) -> Vec<T> {
        self.limits.keys().flat_map(|topic| self.waiting_on(topic, peer)).collect()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.queues.deadline()
    }

    pub(super) fn forget_peers(&mut self, now: Mono) {
        self.queues.forget_peers(now);
    }
}

/// A complete request, from a peer or from the local member.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) token: RequestToken,
    pub(super) from: MemberId,
    pub(super) topic: Topic,
    pub(super) body: Bytes,
}

impl From<Call> for NodeEvent {
    fn from(Call { token, from, topic, body }: Call) -> Self {
        Self::Request { token, from, topic, body }
    }
}

/// Passes requests to the application, as fast as their topics' limits allow.
///
/// A permit stands for work, so a request holds it until the application responds, even if it is
/// cancelled. A large response holds it until it is acknowledged, so that the limit also covers the
/// downloads that share the member's uplink.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    permits: Permits<RequestToken>,
    waiting: BTreeMap<RequestToken, Call>,
    /// The cancelled requests that the application still has, and when they lose their permits.
    cancelled: BTreeMap<RequestToken, Mono>,
    expiries: BTreeSet<(Mono, RequestToken)>,
    handler_timeout: Duration,
    /// Whether a permit has expired since the last call to [`Dispatcher::take_expired`].
    has_expired: bool,
}

impl Dispatcher {
    pub(crate) fn new(handler_timeout: Duration) -> Self {
        Self {
            permits: Permits::default(),
            waiting: BTreeMap::new(),
            cancelled: BTreeMap::new(),
            expiries: BTreeSet::new(),
            handler_timeout,
            has_expired: false,
        }
    }

    /// Checks that the application handles requests on `topic`, which it says by setting a limit.
    pub(super) fn check(&self, topic: &Topic) -> Result<(), Failure> {
        if !self.permits.limits.contains_key(topic) {
            return Err(Failure::new(
                Code::NoHandler,
                format!("no handler is registered for {topic}, or it has no concurrency limit"),
            ));
        }
        Ok(())
    }

    pub(super) fn is_waiting(&self, token: RequestToken) -> bool {
        self.waiting.contains_key(&token)
    }

    pub(crate) fn set_limit(&mut self, topic: Topic, limit: usize) {
        self.permits.set_limit(topic, limit);
    }

    pub(super) fn submit(
        &mut self,
        call: Call,
        deadline: Mono,
        now: Mono,
        events: &mut VecDeque<NodeEvent>,
    ) {
        if self.permits.enter(call.token, &call.topic, call.from, deadline, now) {
            events.push_back(call.into());
        } else {
            self.waiting.insert(call.token, call);
        }
    }

    /// Passes on the waiting requests that now have a permit. Stops at a request that is shed, and
    /// returns it.
    pub(super) fn next_shed(
        &mut self,
        now: Mono,
        events: &mut VecDeque<NodeEvent>,
    ) -> Option<RequestToken> {
        while let Some(&(_, token)) = self.expiries.first().filter(|(at, _)| *at <= now) {
            self.end_cancelled(token);
            self.has_expired = true;
        }

        loop {
            let (token, verdict) = self.permits.next(now)?;
            let call = self.waiting.remove(&token);
            match verdict {
                Verdict::Admitted => events.extend(call.map(NodeEvent::from)),
                Verdict::Shed => return Some(token),
            }
        }
    }

    /// Records that a request keeps its permit until the requester acknowledges this response, or
    /// earlier ones.
    pub(super) fn await_peer(&mut self, token: RequestToken) {
        let Permits { limits, queues } = &mut self.permits;
        queues.await_peer(token, |topic| limits[topic]);
    }

    /// Returns `true` if a request has a permit that is not available to other peers.
    pub(super) fn blocks_others(&self, token: RequestToken) -> bool {
        self.permits.queues.blocks_others(token)
    }

    pub(super) fn unblock_others(&mut self, token: RequestToken) {
        self.permits.queues.unblock_others(token);
    }

    /// Ends a request that has no response, and tells the application if it has seen the request.
    pub(super) fn cancel(
        &mut self,
        token: RequestToken,
        exit: Exit,
        now: Mono,
        events: &mut VecDeque<NodeEvent>,
    ) {
        if self.waiting.remove(&token).is_some() {
            return self.permits.exit(token, exit, now);
        }

        self.permits.queues.record(token, exit, now);
        self.cancelled.insert(token, now + self.handler_timeout);
        self.expiries.insert((now + self.handler_timeout, token));
        events.push_back(NodeEvent::Cancelled { token });
    }

    /// Releases the permit of a request, if it has been cancelled.
    pub(super) fn end_cancelled(&mut self, token: RequestToken) {
        if let Some(at) = self.cancelled.remove(&token) {
            self.expiries.remove(&(at, token));
            self.permits.queues.remove(token);
        }
    }

    /// Releases a request's permit, unless the application is still working on a cancelled one.
    pub(super) fn release(&mut self, token: RequestToken, exit: Exit, now: Mono) {
        if !self.cancelled.contains_key(&token) {
            self.permits.exit(token, exit, now);
        }
    }

    pub(crate) fn take_expired(&mut self) -> bool {
        std::mem::take(&mut self.has_expired)
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.expiries.first().map(|(at, _)| *at).into_iter().chain(self.permits.deadline()).min()
    }

    pub(crate) fn forget_peers(&mut self, now: Mono) {
        self.permits.forget_peers(now);
    }
}
