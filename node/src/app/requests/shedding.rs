//! Sheds the requests that an overloaded link or handler cannot complete in time.
//!
//! Every queue on a request's way serves the oldest request first. Under lasting overload, each request therefore
//! starts just before its deadline, uses the resource, and times out. Some of these queues are inside the recipient's
//! handler, so only the sender can keep them all short: it limits the bytes that each flow has in flight.
//!
//! * A flow has **no limit until a request times out,** so a burst that can finish in time is never shed.
//! * A timeout sets the limit to half of what the flow can complete within that timeout.
//! * A response raises the limit to the size at which requests would queue for a third of their spare time.
//! * Requests beyond the limit are *held*, and the newest is sent first, because it has the most time left. The caller
//!   fails a request that has been held for an eighth of its timeout.
//! * The limit ends when it has held no request for two timeouts, and requests no longer queue.
//!   After an isolated timeout, it ends as soon as the flow is idle.
//!
//! For example, a link completes 9 uploads a second, and 90 are offered with a timeout of 2 s. The first upload to
//! time out has seen 18 others complete. The limit becomes 9 uploads, which take 1 s and keep the link full.
//!
//! Flows to many members can also share one bottleneck, such as the sender's uplink. Even one request per flow may
//! then be too much. A flow is *starved* if a request times out in mid-transfer, and no other has completed meanwhile.
//! A timeout of only a few round trips does not count, because a lost packet is enough to cause it.
//! For a while, the starved flows of a topic form a *pool*, to which the rules above apply as to a single flow.
//! A flow joins only by its own timeout. If it keeps timing out in the pool, it is assumed to have a bottleneck of
//! its own, and is excluded.

use crate::{
    app::api::RequestId,
    limits::{
        SHED_LIMIT_TIMEOUTS, SHED_POOL_FAILURES, SHED_POOL_PENALTY, SHED_POOL_TIMEOUTS,
        SHED_PROBLEM_DELAY, SHED_QUEUE_SHARE, SHED_SPARE_TIME_SHARE,
    },
    types::{
        flow::{Flow, Size},
        topic::Topic,
    },
};
use ifrit_core::{MemberId, Mono};
use std::{collections::BTreeMap, ops::RangeInclusive, time::Duration};

/// The requests that share a limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FlowKey {
    /// The recipient, or `None` for a pool.
    to: Option<MemberId>,
    flow: Flow,
    size: Size,
    /// Timeouts in one class differ by less than a factor of two. That a much shorter timeout has expired says nothing
    /// about overload.
    timeout_class: u32,
}

impl FlowKey {
    pub(super) fn new(to: MemberId, flow: Flow, size: Size, timeout: Duration) -> Self {
        Self { to: Some(to), flow, size, timeout_class: timeout.as_millis().max(1).ilog2() }
    }

    /// Returns the key of the pool that this flow joins if it is starved.
    pub(super) fn pool(&self) -> Self {
        Self { to: None, ..self.clone() }
    }
}

#[derive(Debug, Default)]
pub(super) struct Shedder {
    flows: BTreeMap<FlowKey, FlowLoad>,
    pools: BTreeMap<FlowKey, Pool>,
}

/// The recipients of the starved flows of one topic.
#[derive(Debug, Default)]
struct Pool(BTreeMap<MemberId, Starved>);

#[derive(Debug)]
struct Starved {
    until: Mono,
    /// Rises with each request that times out despite the pool's limit, and falls with each response.
    penalty: u32,
}

impl Starved {
    fn is_excluded(&self) -> bool {
        self.penalty > (SHED_POOL_FAILURES - 1) * SHED_POOL_PENALTY
    }
}

impl Pool {
    fn members(&self) -> impl Iterator<Item = &MemberId> {
        self.0.keys().filter(|to| self.contains(to))
    }

    fn contains(&self, to: &MemberId) -> bool {
        self.0.get(to).is_some_and(|flow| !flow.is_excluded())
    }
}

#[derive(Debug, Default)]
struct FlowLoad {
    /// Bytes of the requests that have been admitted, and have not ended.
    in_flight: usize,
    /// Bytes of all requests that have had a response.
    served: u64,
    /// The held requests, with their sizes.
    held: BTreeMap<RequestId, usize>,
    limit: Option<Limit>,
}

#[derive(Debug)]
struct Limit {
    bytes: usize,
    /// Time of the last decrease. The requests that were admitted earlier say nothing about the new limit.
    lowered: Mono,
    /// Time after which a request last timed out. The recipient's handler timeout can be shorter than the caller's.
    timeout: Duration,
    /// The shortest latency under this limit, which stands for the latency without a queue.
    shortest: Duration,
    expires: Mono,
    /// Whether the latest response has waited in a queue. Under slight overload, that queue takes many timeouts
    /// to reach the limit.
    has_queue: bool,
    /// Whether a second request has timed out, or one has been shed.
    is_confirmed: bool,
    /// Times at which the first and the latest request were shed.
    shedding: Option<RangeInclusive<Mono>>,
}

/// The state of a flow when it admitted a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Admitted {
    pub(super) at: Mono,
    cost: usize,
    /// Includes the request itself.
    in_flight: usize,
    served: u64,
}

/// What the end of a request says about the load.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    /// The response has arrived before this deadline.
    Served(Mono),
    /// The request has timed out, although the link was working.
    TimedOut {
        /// Whether the request or its response was still being transferred, for longer than packet loss explains.
        is_stalled: bool,
    },
    Nothing,
}

impl FlowLoad {
    fn admit(&mut self, cost: usize, now: Mono) -> Option<Admitted> {
        let is_full = self.limit.as_ref().is_some_and(|limit| self.in_flight + cost > limit.bytes);
        if is_full && self.in_flight > 0 {
            return None;
        }

        self.in_flight += cost;
        Some(Admitted { at: now, cost, in_flight: self.in_flight, served: self.served })
    }

    fn on_served(&mut self, request: Admitted, deadline: Mono, now: Mono) {
        self.served += request.cost as u64;
        let Some(limit) = self.limit.as_mut().filter(|limit| limit.lowered <= request.at) else {
            return;
        };

        let latency = now.since(request.at);
        limit.shortest = limit.shortest.min(latency);

        let mut timeout = deadline.since(request.at);
        if latency < limit.timeout {
            timeout = timeout.min(limit.timeout);
        }
        let spare = timeout.saturating_sub(limit.shortest);
        let target = limit.shortest + spare / SHED_SPARE_TIME_SHARE;
        limit.has_queue = latency > limit.shortest + spare / SHED_QUEUE_SHARE;

        // By Little's law, the bytes in flight are the throughput times the latency. Other senders
        // may share the queue, so each takes at most twice as much as it had.
        let served = u128::from(self.served - request.served);
        let fitting = served * target.as_nanos() / latency.as_nanos().max(1);
        let fitting = fitting.min(2 * request.in_flight as u128) as usize;
        limit.bytes = limit.bytes.max(fitting);
    }

    fn on_timeout(&mut self, request: Admitted, now: Mono) {
        if let Some(limit) = &mut self.limit {
            limit.is_confirmed = true;
        }

        // A request that had none ahead of it did not wait for this flow.
        let is_outdated = self.limit.as_ref().is_some_and(|limit| request.at < limit.lowered);
        if is_outdated || request.in_flight == request.cost {
            return;
        }

        // If only a few requests hang, many others have been served meanwhile. The limit then holds none.
        let served = usize::try_from(self.served - request.served).unwrap_or(usize::MAX);
        let bytes = request.in_flight.max(served) / 2;
        self.lower_limit(bytes, now.since(request.at), now);
    }

    fn lower_limit(&mut self, bytes: usize, timeout: Duration, now: Mono) {
        let new = Limit {
            bytes,
            lowered: now,
            timeout,
            shortest: Duration::MAX,
            expires: now,
            has_queue: false,
            is_confirmed: false,
            shedding: None,
        };
        let limit = self.limit.get_or_insert(new);
        limit.bytes = limit.bytes.min(bytes);
        limit.lowered = now;
        limit.timeout = timeout;
        limit.expires = limit.expires.max(now + timeout * SHED_LIMIT_TIMEOUTS);
    }

    fn expire(&mut self, now: Mono) {
        self.limit.take_if(|limit| {
            let is_queueing = limit.has_queue && self.in_flight > 0;
            limit.expires <= now && self.held.is_empty() && !is_queueing
        });
    }

    fn is_overloaded(&self) -> bool {
        let shedding = self.limit.as_ref().and_then(|limit| limit.shedding.as_ref());
        shedding.is_some_and(|times| times.end().since(*times.start()) >= SHED_PROBLEM_DELAY)
    }

    fn is_idle(&self) -> bool {
        let is_limited = self.limit.as_ref().is_some_and(|limit| limit.is_confirmed);
        self.in_flight == 0 && self.held.is_empty() && !is_limited
    }
}

impl Shedder {
    /// Returns `true` if the flow's new requests belong to its [pool](FlowKey::pool).
    pub(super) fn is_pooled(&self, key: &FlowKey) -> bool {
        let pool = self.pools.get(&key.pool()).filter(|pool| pool.members().nth(1).is_some());
        pool.zip(key.to).is_some_and(|(pool, to)| pool.contains(&to))
    }

    /// Adds a starved flow to its pool, whose limit starts at a single request.
    fn join_pool(&mut self, key: &FlowKey, timeout: Duration, now: Mono) {
        let Some(to) = key.to else { return };
        let until = now + timeout * SHED_POOL_TIMEOUTS;
        let pool = self.pools.entry(key.pool()).or_default();
        pool.0.entry(to).or_insert(Starved { until, penalty: 0 });
        if !self.is_pooled(key) {
            return;
        }

        let pool = self.flows.entry(key.pool()).or_default();
        if pool.limit.is_none() {
            pool.lower_limit(0, timeout, now);
        }
    }

    /// Admits a new request of `cost` bytes, or holds it and returns `None`.
    pub(super) fn admit(
        &mut self,
        key: FlowKey,
        id: RequestId,
        cost: usize,
        deadline: Mono,
        now: Mono,
    ) -> Option<Admitted> {
        let flow = self.flows.entry(key).or_default();
        flow.expire(now);

        let admitted = flow.admit(cost, now);
        if let Some(limit) = flow.limit.as_mut().filter(|_| admitted.is_none()) {
            limit.expires = limit.expires.max(now + deadline.since(now) * SHED_LIMIT_TIMEOUTS);
            flow.held.insert(id, cost);
        }
        admitted
    }

    /// Admits the newest held request, if it fits now.
    pub(super) fn release(&mut self, key: &FlowKey, now: Mono) -> Option<(RequestId, Admitted)> {
        let flow = self.flows.get_mut(key)?;
        let (&id, &cost) = flow.held.last_key_value()?;
        let admitted = flow.admit(cost, now)?;

        flow.held.remove(&id);
        Some((id, admitted))
    }

    /// Removes a held request that has been shed or cancelled.
    pub(super) fn remove_held(&mut self, key: &FlowKey, id: RequestId, is_shed: bool, now: Mono) {
        let Some(flow) = self.flows.get_mut(key) else { return };
        flow.held.remove(&id);

        if let Some(limit) = flow.limit.as_mut().filter(|_| is_shed) {
            let first = limit.shedding.as_ref().map_or(now, |shedding| *shedding.start());
            limit.shedding = Some(first..=now);
            limit.is_confirmed = true;
        }
    }

    /// Handles the end of an admitted request. [`Shedder::release`] must follow.
    pub(super) fn on_end(
        &mut self,
        key: &FlowKey,
        to: MemberId,
        request: Admitted,
        verdict: Verdict,
        now: Mono,
    ) {
        let Some(flow) = self.flows.get_mut(key) else { return };
        flow.in_flight -= request.cost;

        let is_starved = matches!(verdict, Verdict::TimedOut { is_stalled: true })
            && flow.served == request.served;
        let is_holding = !flow.held.is_empty();
        let was_limited = flow.limit.as_ref().is_some_and(|limit| limit.lowered <= request.at);
        match verdict {
            Verdict::Served(deadline) => flow.on_served(request, deadline, now),
            Verdict::TimedOut { .. } => flow.on_timeout(request, now),
            Verdict::Nothing => {}
        }

        if flow.is_idle() {
            self.flows.remove(key);
        }

        if let Some(starved) = self.pools.get_mut(key).and_then(|pool| pool.0.get_mut(&to))
            && !starved.is_excluded()
        {
            match verdict {
                Verdict::TimedOut { .. } if was_limited => starved.penalty += SHED_POOL_PENALTY,
                Verdict::Served(deadline) => {
                    starved.penalty = starved.penalty.saturating_sub(1);

                    // The pool is working, and is still needed.
                    if is_holding {
                        starved.until = now + deadline.since(request.at) * SHED_POOL_TIMEOUTS;
                    }
                }
                _ => {}
            }
        }
        if is_starved {
            self.join_pool(key, now.since(request.at), now);
        }
    }

    /// Drops the limits that have expired. Returns the recipients with lasting overload, each with one such topic.
    pub(super) fn review(&mut self, now: Mono) -> BTreeMap<MemberId, Topic> {
        self.pools.retain(|_, pool| {
            pool.0.retain(|_, flow| now < flow.until);

            // The last flow would otherwise share a limit with an excluded one again, as soon as the exclusion ends.
            if pool.members().nth(1).is_none() && pool.0.values().any(Starved::is_excluded) {
                pool.0.retain(|_, flow| flow.is_excluded());
            }
            !pool.0.is_empty()
        });
        self.flows.retain(|_, flow| {
            flow.expire(now);
            !flow.is_idle()
        });

        let mut overloaded = BTreeMap::new();
        for (key, _) in self.flows.iter().filter(|(_, flow)| flow.is_overloaded()) {
            let pooled = self.pools.get(key).into_iter().flat_map(Pool::members);
            overloaded.extend(pooled.chain(&key.to).map(|to| (*to, key.flow.topic.clone())));
        }
        overloaded
    }
}
