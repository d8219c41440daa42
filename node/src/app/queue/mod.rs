//! The queue in which a request waits for a permit, and a request or a response for its link.
//!
//! Peers take turns, and each peer's entries are served in order, so a burst that can finish in
//! time succeeds. An entry is *shed* when only the last [eighth](QUEUE_TIME_DIVISOR) of its time is
//! left.
//!
//! Under lasting overload, that order would start every request just before its deadline. So once
//! an entry has waited in vain, the queue is *standing* for that entry's peer. It then serves that
//! peer's newest entry first, and sheds new entries after an eighth of their time. This lasts for
//! [eight times](QUEUE_STANDING_FACTOR) the vain wait, or until the queue has had room to spare for
//! as long as an entry takes, but at most for an eighth of that entry's time. Nothing extends it.
//!
//! A wait was in vain if the entry is shed, times out or is cancelled, although it was no faster
//! than its peer's latest success. An entry that is merely less patient than the others says
//! nothing about the queue. Neither does one that hangs, while later ones complete.
//!
//! For example, a handler completes 50 requests a second, and gets 100 with a timeout of 1 s. After
//! 1.75 s, the first request has waited for 875 ms and is shed. For the next 7 s, half of the
//! requests are served at once, and the others are shed after 125 ms. The queue then fills again,
//! if the overload has lasted.
//!
//! This is Facebook's adaptive LIFO ("Fail at Scale", ACM Queue 13(8), 2015), but without CoDel's
//! trigger, which a fixed pool of workers would set off without any overload.

use crate::limits::{
    PERMITS_RESERVED_DIVISOR, PERMITS_RESERVED_PEERS, QUEUE_STANDING_FACTOR, QUEUE_TIME_DIVISOR,
    fair::{RoundRobin, Usage},
};
use ifrit_core::{MemberId, Mono};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// What a request or a response asks of a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// The member at the other end of the request.
    pub(crate) peer: MemberId,
    /// The part of the queue's capacity that is needed: one permit, or some bytes.
    pub(crate) cost: usize,
    /// Time at which the caller gives up.
    pub(crate) deadline: Mono,
}

/// How an entry's wait has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The entry holds its part of the capacity until it exits.
    Admitted,
    /// The entry has been removed.
    Shed,
}

/// Why an entry leaves its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// It no longer needs the resource.
    Done,
    /// It has run out of time, or its caller has cancelled it.
    Abandoned,
}

/// One queue for each resource `K` that is in use. A higher id `T` is a newer entry.
#[derive(Debug)]
pub(super) struct Queues<K, T> {
    queues: BTreeMap<K, Queue<T>>,
    entries: BTreeMap<T, Entry<K>>,
    /// The waiting entries, by the time at which they are shed.
    deadlines: BTreeSet<(Mono, T)>,
    /// The queues that may be able to admit a waiting entry.
    changed: BTreeSet<K>,
    /// Whether several peers share each queue, which therefore keeps a [reserve](Queue::reserve).
    is_shared: bool,
    /// Whether the entries are responses. None is shed early, because its handler has run. A
    /// standing queue [refuses further requests](Queues::is_shedding) instead.
    holds_responses: bool,
    /// The queues that have become idle while they were standing, by the time at which they are dropped.
    idle: BTreeSet<(Mono, K)>,
}

#[derive(Debug)]
struct Entry<K> {
    key: K,
    peer: MemberId,
    cost: usize,
    entered: Mono,
    /// The longest time for which the queue keeps standing after this entry. It is zero if the entry
    /// has neither waited nor filled the queue.
    grace: Duration,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Waiting {
        until: Mono,
    },
    Admitted {
        waited: Duration,
        /// Whether the entry counts against the capacity for all peers, or only for its own.
        blocks_others: bool,
    },
}

#[derive(Debug)]
struct Queue<T> {
    waiting: RoundRobin<MemberId, T>,
    /// The cost of each peer's admitted entries.
    held: Usage<MemberId>,
    /// The part of that cost that blocks other peers.
    blocking: Usage<MemberId>,
    histories: BTreeMap<MemberId, History>,
    /// The time until which the queue keeps standing although it has room. An overloaded queue with
    /// few, slow entries now and then has room by chance.
    kept_until: Option<Mono>,
}

/// What has become of one peer's earlier entries.
#[derive(Debug, Default)]
struct History {
    /// The time until which the queue is standing.
    standing_until: Mono,
    /// The wait of the latest completed entry.
    waited: Duration,
    /// The time at which this entry was admitted.
    admitted: Mono,
    /// The time that this entry has taken in all.
    latency: Duration,
    /// Number of entries that have completed.
    completed: usize,
}

impl<T: Ord + Copy> Queue<T> {
    fn new() -> Self {
        Self {
            waiting: RoundRobin::default(),
            held: Usage::default(),
            blocking: Usage::default(),
            histories: BTreeMap::new(),
            kept_until: None,
        }
    }

    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.held.total() == 0
    }

    fn is_standing(&self, peer: &MemberId, at: Mono) -> bool {
        self.histories.get(peer).is_some_and(|history| at < history.standing_until)
    }

    /// Records that an entry has found room, which may show that the overload is over.
    fn on_room(&mut self, now: Mono) {
        if self.kept_until.take_if(|until| *until <= now).is_some() {
            self.histories.values_mut().for_each(|history| history.standing_until = now);
        }
    }

    /// Returns the time at which an entry that begins to wait now is shed early, unless the queue
    /// stops standing first.
    fn early_deadline(&self, claim: &Claim, now: Mono) -> Option<Mono> {
        Some(now + margin(claim, now)).filter(|at| self.is_standing(&claim.peer, *at))
    }

    /// Returns the permits that `peer` must leave for peers that hold none, because a permit is never
    /// taken away.
    fn reserve(&self, peer: &MemberId, capacity: usize) -> usize {
        let most = capacity / PERMITS_RESERVED_DIVISOR;
        if most == 0 || self.blocking.of(peer) == 0 {
            return 0;
        }

        // A peer may lose more than `most` until it has shown that its entries do not hang.
        let is_proven = self.histories.get(peer).is_some_and(|it| it.completed >= capacity);
        let absent = PERMITS_RESERVED_PEERS.saturating_sub(self.blocking.len());
        let absent = if is_proven { absent.min(most) } else { absent };
        absent.max(most / 2)
    }

    fn has_room(&self, peer: &MemberId, capacity: usize, is_shared: bool) -> bool {
        let reserve = if is_shared { self.reserve(peer, capacity) } else { 0 };
        self.blocking.total() + reserve < capacity && self.held.of(peer) < capacity
    }

    /// Returns the peer whose turn it is. A peer that holds half of the capacity lets all others go
    /// first.
    fn next_peer(&self, capacity: usize, is_shared: bool) -> Option<MemberId> {
        let peers = || {
            let peers = self.waiting.heads().map(|(peer, _)| *peer);
            peers.filter(|peer| self.has_room(peer, capacity, is_shared))
        };
        peers().find(|peer| self.held.of(peer) < capacity.div_ceil(2)).or_else(|| peers().next())
    }
}

/// Returns the part of a claim's time that is kept for serving it. It is also the longest wait in a
/// standing queue.
fn margin(claim: &Claim, now: Mono) -> Duration {
    claim.deadline.since(now) / QUEUE_TIME_DIVISOR
}

impl<K, T> Default for Queues<K, T> {
    fn default() -> Self {
        Self {
            queues: BTreeMap::new(),
            entries: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            changed: BTreeSet::new(),
            is_shared: false,
            holds_responses: false,
            idle: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Clone, T: Ord + Copy> Queues<K, T> {
    pub(super) fn shared() -> Self {
        Self { is_shared: true, ..Self::default() }
    }

    pub(super) fn for_responses() -> Self {
        Self { holds_responses: true, ..Self::default() }
    }

    /// Adds an entry. Returns `true` if it is admitted at once. Otherwise it waits until
    /// [`Queues::next`] returns it.
    ///
    /// The last entry that is admitted may exceed the capacity.
    pub(super) fn enter(
        &mut self,
        id: T,
        key: K,
        claim: Claim,
        capacity: usize,
        now: Mono,
    ) -> bool {
        self.drop_idle(now);

        let Claim { peer, cost, deadline } = claim;
        let queue = self.queues.entry(key.clone()).or_insert_with(Queue::new);
        let is_admitted =
            queue.waiting.is_empty() && queue.has_room(&peer, capacity, self.is_shared);

        let state = if is_admitted {
            queue.on_room(now);
            queue.blocking.add(&peer, cost);
            queue.held.add(&peer, cost);
            State::Admitted { waited: Duration::ZERO, blocks_others: true }
        } else {
            let late = now + (deadline.since(now) - margin(&claim, now));
            let early = queue.early_deadline(&claim, now).filter(|_| !self.holds_responses);
            let until = early.unwrap_or(late);

            queue.waiting.push(peer, id);
            self.deadlines.insert((until, id));
            self.changed.insert(key.clone());
            State::Waiting { until }
        };

        let has_room = is_admitted && queue.has_room(&peer, capacity, self.is_shared);
        let grace = if has_room { Duration::ZERO } else { margin(&claim, now) };

        self.entries.insert(id, Entry { key, peer, cost, entered: now, grace, state });
        is_admitted
    }

    /// Returns an entry whose wait has ended.
    pub(super) fn next(
        &mut self,
        now: Mono,
        mut capacity: impl FnMut(&K) -> usize,
    ) -> Option<(T, Verdict)> {
        self.drop_idle(now);

        if let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.exit(id, Exit::Abandoned, now);
            return Some((id, Verdict::Shed));
        }

        while let Some(key) = self.changed.pop_first() {
            if let Some(id) = self.admit(&key, capacity(&key), now) {
                return Some((id, Verdict::Admitted));
            }
        }
        None
    }

    /// Admits the next waiting entry of a queue, if there is capacity for it.
    pub(super) fn admit(&mut self, key: &K, capacity: usize, now: Mono) -> Option<T> {
        let queue = self.queues.get_mut(key).filter(|queue| queue.blocking.total() < capacity)?;
        let peer = queue.next_peer(capacity, self.is_shared)?;
        let id = match queue.is_standing(&peer, now) {
            true => queue.waiting.items_of(&peer).next_back()?,
            false => queue.waiting.first_of(&peer)?,
        };

        let entry = self.entries.get_mut(&id)?;
        let State::Waiting { until } = entry.state else { return None };
        entry.state = State::Admitted { waited: now.since(entry.entered), blocks_others: true };
        self.deadlines.remove(&(until, id));

        queue.waiting.end_turn(&peer);
        queue.waiting.remove(&peer, id);
        queue.blocking.add(&peer, entry.cost);
        queue.held.add(&peer, entry.cost);

        self.on_changed(key);
        Some(id)
    }

    /// Removes an entry, whether it is waiting or admitted. Does nothing if there is no such entry.
    pub(super) fn exit(&mut self, id: T, exit: Exit, now: Mono) {
        self.record(id, exit, now);
        self.remove(id);
    }

    /// Records the outcome that an entry has had for its caller.
    pub(super) fn record(&mut self, id: T, exit: Exit, now: Mono) {
        let Some(&Entry { ref key, peer, entered, grace, state, .. }) = self.entries.get(&id)
        else {
            return;
        };
        let Some(queue) = self.queues.get_mut(key) else { return };

        let age = now.since(entered);
        let history = queue.histories.entry(peer).or_default();
        let (waited, blames_wait) = match state {
            State::Waiting { .. } => (age, age >= history.waited),
            State::Admitted { waited, .. } => {
                // Cheap requests also overtake one that a long wait has left too little time.
                let has_hung = history.admitted > entered + waited && waited < age / 2;
                (waited, age >= history.latency && !has_hung)
            }
        };

        if exit == Exit::Done {
            (history.waited, history.latency) = (waited, age);
            history.admitted = entered + waited;
            history.completed += 1;
        } else if blames_wait && history.standing_until <= now {
            history.standing_until = now + waited * QUEUE_STANDING_FACTOR;
        }

        if now < history.standing_until {
            queue.kept_until = queue.kept_until.max(Some(now + grace.min(age - waited)));
        }
    }

    /// Removes an entry without recording an outcome.
    pub(super) fn remove(&mut self, id: T) {
        let Some(Entry { key, peer, cost, state, .. }) = self.entries.remove(&id) else { return };
        let Some(queue) = self.queues.get_mut(&key) else { return };

        match state {
            State::Waiting { until } => {
                queue.waiting.remove(&peer, id);
                self.deadlines.remove(&(until, id));
            }
            State::Admitted { blocks_others, .. } => {
                queue.blocking.remove(&peer, if blocks_others { cost } else { 0 });
                queue.held.remove(&peer, cost);
            }
        }

        match queue.kept_until {
            _ if !queue.is_idle() => self.on_changed(&key),
            Some(until) => _ = self.idle.insert((until, key)),
            None => _ = self.queues.remove(&key),
        }
    }

    /// Drops the queues that have been idle for long enough, and with them their histories.
    fn drop_idle(&mut self, now: Mono) {
        while self.idle.first().is_some_and(|(until, _)| *until <= now)
            && let Some((until, key)) = self.idle.pop_first()
        {
            if self.queues.get(&key).is_some_and(|it| it.is_idle() && it.kept_until == Some(until))
            {
                self.queues.remove(&key);
            }
        }
    }

    /// Records that the peer now decides when an admitted entry exits. If that peer blocks more
    /// than half of the capacity for others, the entry blocks only that peer from now on.
    pub(super) fn await_peer(&mut self, id: T, capacity: impl FnOnce(&K) -> usize) {
        let Some(Entry { key, peer, .. }) = self.entries.get(&id) else { return };
        if self.queues.get(key).is_some_and(|queue| queue.blocking.of(peer) > capacity(key) / 2) {
            self.unblock_others(id);
        }
    }

    pub(super) fn blocks_others(&self, id: T) -> bool {
        let state = self.entries.get(&id).map(|entry| entry.state);
        matches!(state, Some(State::Admitted { blocks_others: true, .. }))
    }

    /// Makes an admitted entry count only against its own peer.
    pub(super) fn unblock_others(&mut self, id: T) {
        let Some(Entry { key, peer, cost, state, .. }) = self.entries.get_mut(&id) else { return };
        let Some(queue) = self.queues.get_mut(key) else { return };

        if let State::Admitted { blocks_others: blocks_others @ true, .. } = state {
            *blocks_others = false;
            queue.blocking.remove(peer, *cost);
            self.changed.insert(key.clone());
        }
    }

    /// Records that a queue's capacity may have grown.
    pub(super) fn on_changed(&mut self, key: &K) {
        if self.has_waiting(key) {
            self.changed.insert(key.clone());
        }
    }

    pub(super) fn has_waiting(&self, key: &K) -> bool {
        self.queues.get(key).is_some_and(|queue| !queue.waiting.is_empty())
    }

    /// Returns `true` if an entry for `claim` would have to wait behind another in a standing queue.
    pub(super) fn is_shedding(&self, key: &K, claim: &Claim, now: Mono) -> bool {
        self.queues.get(key).is_some_and(|queue| {
            !queue.waiting.is_empty() && queue.early_deadline(claim, now).is_some()
        })
    }

    /// Returns a peer's waiting entries.
    pub(super) fn waiting(&self, key: &K, peer: &MemberId) -> Vec<T> {
        self.queues.get(key).into_iter().flat_map(|queue| queue.waiting.items_of(peer)).collect()
    }

    /// Returns the time at which [`Queues::next`] must be called.
    pub(super) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    /// Forgets the peers that no longer use their queues. A busy queue would otherwise collect
    /// departed peers.
    pub(super) fn forget_peers(&mut self, now: Mono) {
        for Queue { waiting, held, histories, .. } in self.queues.values_mut() {
            histories.retain(|peer, history| {
                now < history.standing_until
                    || held.of(peer) > 0
                    || waiting.first_of(peer).is_some()
            });
        }
    }
}

#[cfg(test)]
mod tests;
