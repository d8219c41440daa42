//! Fetches the records that peers have announced, or have listed in a sync (R7).
//!
//! Several peers usually offer the same records. Asking all of them wastes traffic, but relying on
//! one lets an attacker withhold what it has offered. One ring neighbour is therefore asked first,
//! and the neighbours that make an offer while that request is in flight are remembered as
//! *fallbacks*. A request covers the records of one member.
//!
//! For example, with a gossip time of 0.9 s:
//!
//! 1. Bob announces a new note from Erin, and Alice requests it from him.
//! 2. Alice's neighbours Carol and Dave announce it too, and become fallbacks.
//! 3. If Bob's response gives Alice what Carol and Dave announced, she is done.
//! 4. If he sends something else, or nothing for 0.11 s, she asks both Carol and Dave. If Erin were
//!    unknown to her, the response would include a certificate, so she would ask one at a time, in
//!    random order.
//!
//! Without a fallback, Alice gives up on Bob after 1.8 s, and leaves the note to a later
//! announcement or sync.
//!
//! A peer that is not a ring neighbour gets a request of its own. It cannot be a fallback, because
//! attackers could then outnumber the correct neighbours. Nor can its offer be ignored, because the
//! missing record may be the one that makes it a neighbour.

use super::frames::{summary, want_newer};
use crate::{
    MemberId, Mono, Rng,
    api::input::Lane,
    limits::{ANNOUNCE_MAX, ASKED_MAX, PULLS_MAX, WANT_MAX, WANTS_WAITING},
    links::{Links, Outbox},
    membership::Membership,
    types::id::IdPrefix,
    wire::{Frame, Want, pack::pack},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

/// In-flight and queued record requests.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// Peers with queued or in-flight requests.
    peers: BTreeMap<MemberId, Queue>,
    /// The requests that await a response.
    pending: BTreeMap<Key, Pending>,
    /// Pending requests whose peer will not respond. Listed separately so that a peer cannot
    /// trigger a full scan.
    abandoned: Vec<(MemberId, Key)>,
    /// Time of the next scan of pending requests.
    next: Option<Mono>,
    /// Whether requests may be ready to send, because a request was added or a peer has spare
    /// capacity.
    needs_flush: bool,
    /// Whether any peer's queue may be non-empty.
    is_waiting: bool,
}

/// Identifies a request. Offers with the same key share one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    /// The member whose records are requested.
    member: IdPrefix,
    /// The peer that is asked, unless it is a ring neighbour.
    non_neighbour: Option<MemberId>,
}

/// A peer's offer of one member's records.
#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) want: Want,
    /// The hash of the records, if the peer advertised it.
    pub(crate) advertised: Option<IdPrefix>,
    /// Whether the peer was a ring neighbour at the time. Before the join, every peer counts as
    /// one.
    pub(crate) is_from_neighbour: bool,
}

impl Offer {
    fn key(&self, from: MemberId) -> Key {
        Key { member: self.want.id, non_neighbour: (!self.is_from_neighbour).then_some(from) }
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// Offers that wait for capacity.
    waiting: VecDeque<Offer>,
    /// Requests that have been sent and await a response.
    in_flight: BTreeSet<Key>,
}

impl Queue {
    fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.waiting.is_empty()
    }

    /// Returns `true` if another request may be in flight.
    fn has_capacity(&self) -> bool {
        self.in_flight.len() < ASKED_MAX as usize
    }
}

/// A request that is in flight.
#[derive(Debug)]
struct Pending {
    from: MemberId,
    want: Want,
    sent: Mono,
    /// Other peers that have the records, with the hashes they advertised.
    fallbacks: BTreeMap<MemberId, Option<IdPrefix>>,
}

impl Pending {
    /// Returns `true` if the wait for the response is over. It is shorter if there is a fallback.
    fn is_overdue(&self, members: &Membership, now: Mono) -> bool {
        let wait =
            if self.fallbacks.is_empty() { request_timeout(members) } else { retry_delay(members) };
        now.since(self.sent) >= wait
    }
}

/// Returns the time after which a request is abandoned: two gossip times.
fn request_timeout(members: &Membership) -> Duration {
    members.slow_gossip_time() * 2
}

/// Returns the time after which a request is retried with another peer that has the records: an
/// eighth of the gossip time.
fn retry_delay(members: &Membership) -> Duration {
    members.slow_gossip_time() / 8
}

/// Returns `true` if the view already has what a peer offered. Without an `advertised` hash to
/// compare, that is certain only if the request was for an unknown member, and that member is now
/// known.
fn has_arrived(want: &Want, advertised: Option<IdPrefix>, members: &Membership) -> bool {
    let Some(ix) = members.ix_by_prefix(&want.id) else { return false };
    match advertised {
        Some(advertised) => advertised == summary(members, ix).leaf,
        None => want.certificate,
    }
}

impl Requests {
    /// Queues a request for the records that `from` has offered, or keeps `from` as a fallback.
    ///
    /// All fallbacks are kept and the next one is chosen at random, so a few Byzantine members that
    /// announce records but never send them cannot block correct peers.
    pub(crate) fn add(&mut self, from: MemberId, offer: Offer, members: &Membership) {
        let key = offer.key(from);

        // A revoked member's records would be rejected. The peer may not know of the revocation yet
        // (R18).
        if members.revocations().contains_prefix(&key.member) {
            return;
        }

        if let Some(pending) = self.pending.get_mut(&key) {
            if pending.from != from {
                pending.fallbacks.insert(from, offer.advertised);
            }
            return;
        }

        self.enqueue(from, offer);
    }

    fn enqueue(&mut self, from: MemberId, offer: Offer) {
        let queue = self.peers.entry(from).or_default();
        // Look for a duplicate only in one announcement's worth of entries. The peer controls the
        // queue's length, so a full search would let it make every call expensive.
        let mut recent = queue.waiting.iter().rev().take(ANNOUNCE_MAX);
        if queue.waiting.len() < WANTS_WAITING
            && !recent.any(|queued| queued.want.id == offer.want.id)
        {
            queue.waiting.push_back(offer);
            self.needs_flush = true;
            self.is_waiting = true;
        }
    }

    /// Returns `true` if there are no queued or in-flight requests for this peer.
    pub(crate) fn is_idle(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_none_or(Queue::is_idle)
    }

    /// Returns `true` if a request to this peer is awaiting a response.
    pub(crate) fn has_in_flight(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|queue| !queue.in_flight.is_empty())
    }

    /// Returns `true` if this peer is a fallback for a pending request for an unknown member's
    /// records.
    pub(crate) fn is_fallback(&self, peer: &MemberId) -> bool {
        self.pending
            .values()
            .any(|pending| pending.want.certificate && pending.fallbacks.contains_key(peer))
    }

    fn is_pending_at(&self, key: &Key, peer: &MemberId) -> bool {
        self.pending.get(key).is_some_and(|pending| pending.from == *peer)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && !self.is_waiting
    }

    /// Returns the largest number of requests in flight to one peer.
    pub(crate) fn most_in_flight(&self) -> usize {
        self.peers.values().map(|queue| queue.in_flight.len()).max().unwrap_or(0)
    }

    pub(crate) fn longest_queue(&self) -> usize {
        self.peers.values().map(|queue| queue.waiting.len()).max().unwrap_or(0)
    }

    /// See [`Dissemination::assert_invariants`](super::Dissemination::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        debug_assert!(self.pending.is_empty() || self.next.is_some(), "a request has no timeout");

        for (peer, queue) in &self.peers {
            debug_assert!(links.contains(peer), "a queue of requests has no link");
            debug_assert!(queue.in_flight.len() <= PULLS_MAX, "too many requests are in flight");
            debug_assert!(queue.waiting.len() <= WANTS_WAITING, "too many requests are queued");
            debug_assert!(
                self.is_waiting || queue.waiting.is_empty(),
                "a request is queued, although `is_waiting` is not set"
            );

            debug_assert!(
                queue.in_flight.iter().all(|key| self.is_pending_at(key, peer)),
                "a request is in flight to a peer, but is not pending at that peer"
            );
        }

        let in_flight = self.peers.values().map(|queue| queue.in_flight.len()).sum::<usize>();
        debug_assert!(
            self.pending.len() <= in_flight + self.abandoned.len(),
            "a pending request is neither in flight nor abandoned"
        );
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        if self.abandoned.is_empty() { self.next } else { Some(Mono(0)) }
    }

    /// Sends queued requests to peers that have spare capacity.
    pub(crate) fn flush(&mut self, members: &Membership, out: &mut Outbox, now: Mono) {
        if !self.needs_flush {
            return;
        }
        self.needs_flush = false;

        self.peers.retain(|_, queue| !queue.is_idle());
        self.is_waiting = self.peers.values().any(|queue| !queue.waiting.is_empty());

        let ready: Vec<MemberId> = self
            .peers
            .iter()
            .filter(|(_, queue)| !queue.waiting.is_empty() && queue.has_capacity())
            .map(|(id, _)| *id)
            .collect();
        for peer in ready {
            for chunk in self.take_next(peer, members, now).chunks(WANT_MAX) {
                out.send(peer, Lane::Records, pack(Frame::Want(chunk.to_vec()).encode()));
            }
        }
    }

    /// Marks as many of a peer's queued requests as possible as in flight, and returns them.
    fn take_next(&mut self, peer: MemberId, members: &Membership, now: Mono) -> Vec<Want> {
        let mut wants = Vec::new();
        let Some(queue) = self.peers.get_mut(&peer) else { return wants };

        while queue.has_capacity()
            && let Some(offer) = queue.waiting.pop_front()
        {
            let key = offer.key(peer);
            let Offer { want, advertised, .. } = offer;

            if let Some(pending) = self.pending.get_mut(&key) {
                // Another peer was asked while this offer waited, and may withhold the records.
                if pending.from != peer {
                    // Of two different offers by this peer, either may be the newer one.
                    let hash = pending.fallbacks.entry(peer).or_insert(advertised);
                    hash.take_if(|hash| Some(*hash) != advertised);
                }
                continue;
            }
            if has_arrived(&want, advertised, members) {
                continue;
            }

            queue.in_flight.insert(key);
            let pending =
                Pending { from: peer, want: want.clone(), sent: now, fallbacks: BTreeMap::new() };
            self.pending.insert(key, pending);
            wants.push(want);
        }

        if !wants.is_empty() {
            let next = now + retry_delay(members);
            self.next = Some(self.next.map_or(next, |at| at.min(next)));
        }
        wants
    }

    /// Frees the slot of a request that was answered or abandoned. If the peer is still connected,
    /// it can take the next request.
    fn settle(&mut self, peer: &MemberId, key: &Key, out: &Outbox) {
        self.needs_flush |= out.is_connected(peer);

        let Some(queue) = self.peers.get_mut(peer) else { return };
        queue.in_flight.remove(key);
        if queue.is_idle() {
            self.peers.remove(peer);
        }
    }

    /// Handles a member's records received from `from`, and returns `true` if they were the
    /// response to a request. The request is retried with the peers that announced something else,
    /// so that no response can hide what other peers have offered.
    pub(crate) fn on_response(
        &mut self,
        id: &IdPrefix,
        from: &MemberId,
        mut requester: Requester<'_>,
        now: Mono,
    ) -> bool {
        // The peer may have become a ring neighbour since it was asked, or may have ceased to be
        // one.
        let keys = [None, Some(*from)].map(|non_neighbour| Key { member: *id, non_neighbour });
        let Some(key) = keys.iter().find(|key| self.is_pending_at(key, from)) else { return false };

        self.reassign(key, &mut requester, now);
        true
    }

    /// Retries a request with another peer that has the records (R7). The remaining fallbacks are
    /// kept, so that two stalling peers cannot hide the records of a third.
    fn retry_with_fallback(
        &mut self,
        key: Key,
        pending: Pending,
        requester: Requester<'_>,
        now: Mono,
    ) {
        let Requester { members, out, rng } = requester;

        let mut fallbacks = pending.fallbacks;
        fallbacks.retain(|other, advertised| {
            out.is_connected(other) && !has_arrived(&pending.want, *advertised, members)
        });
        if fallbacks.is_empty() {
            return;
        }

        // Some records may have arrived since the first attempt, so ask only for what is still
        // missing.
        let want = match members.ix_by_prefix(&pending.want.id) {
            Some(ix) => want_newer(members, ix),
            None => pending.want,
        };

        // A retry skips the peer's queue, but only up to a limit. Two attackers could otherwise
        // pile up requests by passing them to each other.
        let is_available = |peer: &MemberId| {
            self.peers.get(peer).is_none_or(|queue| queue.in_flight.len() < PULLS_MAX)
        };
        let available: Vec<MemberId> = fallbacks.keys().copied().filter(is_available).collect();
        if available.is_empty() {
            for (peer, advertised) in fallbacks {
                let offer = Offer { want: want.clone(), advertised, is_from_neighbour: true };
                self.enqueue(peer, offer);
            }
            return;
        }

        mark!(R7Another);
        // Choose at random, so that attackers gain nothing by announcing first or by having low
        // ids.
        let from = available[rng.below(available.len() as u64) as usize];
        fallbacks.remove(&from);

        // A known member's records are small and may be urgent, so all peers are asked at once.
        let others = if want.certificate {
            Vec::new()
        } else {
            core::mem::take(&mut fallbacks).into_keys().collect()
        };

        // Only the request to `from` is tracked, even if other peers are asked as well.
        self.peers.entry(from).or_default().in_flight.insert(key);
        self.pending.insert(key, Pending { from, want: want.clone(), sent: now, fallbacks });
        self.next = self.next.or_else(|| Some(now + retry_delay(members)));

        let frame = Frame::Want(alloc::vec![want]).encode();
        for peer in others.into_iter().chain([from]) {
            out.send(peer, Lane::Records, frame.clone());
        }
    }

    /// Reassigns timed-out requests. Returns the peers that failed to send records they had listed.
    pub(crate) fn poll(&mut self, requester: &mut Requester<'_>, now: Mono) -> Vec<MemberId> {
        let mut unanswered = Vec::new();
        for (peer, key) in core::mem::take(&mut self.abandoned) {
            // The request may have been answered or passed to another peer since it was abandoned.
            if self.is_pending_at(&key, &peer) {
                unanswered.push(peer);
                self.reassign(&key, requester, now);
            }
        }

        if self.next.is_none_or(|at| at > now) {
            return unanswered;
        }

        let members = requester.members;
        let overdue: Vec<_> = self
            .pending
            .iter()
            .filter(|(_, pending)| pending.is_overdue(members, now))
            .map(|(key, pending)| (*key, pending.from, pending.sent))
            .collect();
        for (key, peer, sent) in overdue {
            // Missing the short retry delay is no failure, because a correct peer may simply be far
            // away.
            if now.since(sent) >= request_timeout(members) {
                unanswered.push(peer);
            }
            self.reassign(&key, requester, now);
        }

        self.next = (!self.pending.is_empty()).then(|| now + retry_delay(members));
        unanswered
    }

    /// Ends a pending request and retries it with a fallback peer, if there is one.
    fn reassign(&mut self, key: &Key, requester: &mut Requester<'_>, now: Mono) {
        let Some(pending) = self.pending.remove(key) else { return };
        self.settle(&pending.from, key, requester.out);
        self.retry_with_fallback(*key, pending, requester.reborrow(), now);
    }

    /// Abandons all requests to a disconnected or busy peer, so that they can be reassigned.
    pub(crate) fn give_up_on(&mut self, peer: &MemberId) {
        let asked = self.peers.remove(peer).unwrap_or_default().in_flight;
        self.abandoned.extend(asked.into_iter().map(|key| (*peer, key)));
    }
}

/// Context needed to retry a request with another peer.
#[derive(Debug)]
pub(crate) struct Requester<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
}

impl Requester<'_> {
    fn reborrow(&mut self) -> Requester<'_> {
        Requester { members: self.members, out: self.out, rng: self.rng }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        RngSeed,
        membership::fixture::{RINGS, cluster, id, world},
    };

    fn offer(member: u64, is_from_neighbour: bool) -> Offer {
        let want = Want::unknown_member(member.to_be_bytes(), true);
        Offer { want, advertised: Some([1; 8]), is_from_neighbour }
    }

    #[test]
    fn r7_no_peer_cancels_a_request_to_a_non_neighbour() {
        let members = world(&cluster(RINGS));
        let mut out = Outbox::default();
        let mut rng = RngSeed([0; 32]).rng();

        // Offers from attackers arrive before and after that of the correct peer.
        let correct = 3;
        let mut requests = Requests::default();
        for (peer, is_neighbour) in [(1, true), (2, false), (correct, false), (4, true), (5, false)]
        {
            out.link_up(id(peer));
            requests.add(id(peer), offer(7, is_neighbour), &members);
            requests.flush(&members, &mut out, Mono(0));
        }
        assert!(requests.has_in_flight(&id(correct)));

        let late = Mono(0) + request_timeout(&members) / 2;
        let mut requester = Requester { members: &members, out: &mut out, rng: &mut rng };
        requests.poll(&mut requester, late);
        assert!(requests.on_response(&7u64.to_be_bytes(), &id(correct), requester, late));
        assert!(requests.is_idle(&id(correct)));
    }

    #[test]
    fn r7_no_peer_cancels_an_offer_that_waits_for_capacity() {
        let members = world(&cluster(RINGS));
        let mut out = Outbox::default();
        let mut rng = RngSeed([0; 32]).rng();
        let [correct, attacker] = [1, 2].map(id);
        out.link_up(correct);
        out.link_up(attacker);

        // The correct peer's last offer has to wait, so the attacker is asked for that member.
        let mut requests = Requests::default();
        let offered = 100..=100 + u64::from(ASKED_MAX);
        let last = *offered.end();
        for member in offered.clone() {
            requests.add(correct, offer(member, true), &members);
        }
        requests.add(attacker, offer(last, true), &members);
        requests.flush(&members, &mut out, Mono(0));

        let mut respond = |requests: &mut Requests, member: u64, peer| {
            let requester = Requester { members: &members, out: &mut out, rng: &mut rng };
            let is_expected = requests.on_response(&member.to_be_bytes(), peer, requester, Mono(0));
            requests.flush(&members, &mut out, Mono(0));
            is_expected
        };
        for member in offered.filter(|member| *member != last) {
            assert!(respond(&mut requests, member, &correct));
        }

        // The attacker's response lacks the records.
        assert!(respond(&mut requests, last, &attacker));
        assert!(respond(&mut requests, last, &correct), "the correct peer should be asked");
    }

    #[test]
    fn r7_queued_offer_does_not_hide_a_newer_offer_of_the_same_peer() {
        let members = world(&cluster(RINGS));
        let mut out = Outbox::default();
        let [correct, attacker] = [1, 2].map(id);
        out.link_up(correct);
        out.link_up(attacker);

        // The first offer is still queued when the attacker is asked.
        let mut requests = Requests::default();
        let (older, newer) =
            (offer(100, true), Offer { advertised: Some([2; 8]), ..offer(100, true) });
        requests.add(correct, older, &members);
        requests.add(attacker, offer(100, true), &members);
        requests.take_next(attacker, &members, Mono(0));
        requests.add(correct, newer, &members);
        requests.flush(&members, &mut out, Mono(0));

        // Without a hash, the peer is asked whichever records the attacker supplies.
        let (_, pending) = requests.pending.first_key_value().unwrap();
        assert_eq!(pending.fallbacks.get(&correct), Some(&None));
    }

    #[test]
    fn r23_colluding_neighbours_cannot_crowd_out_other_requests() {
        let members = world(&cluster(RINGS));
        let mut out = Outbox::default();
        let mut rng = RngSeed([0; 32]).rng();
        let [first, accomplice, correct] = [1, 2, 3].map(id);
        for peer in [first, accomplice, correct] {
            out.link_up(peer);
        }

        // Each empty response from the first attacker passes a request on to its silent accomplice.
        let mut requests = Requests::default();
        for bogus in 0..20_000 {
            for attacker in [first, accomplice] {
                requests.add(attacker, offer(bogus, true), &members);
                requests.flush(&members, &mut out, Mono(0));
            }
            let requester = Requester { members: &members, out: &mut out, rng: &mut rng };
            requests.on_response(&bogus.to_be_bytes(), &first, requester, Mono(0));
        }

        requests.add(correct, offer(u64::MAX, true), &members);
        requests.flush(&members, &mut out, Mono(0));
        assert!(requests.has_in_flight(&correct));
        assert_eq!(requests.pending.len(), PULLS_MAX + 1);
        assert_eq!(requests.longest_queue(), WANTS_WAITING);
    }

    #[test]
    fn r23_giving_up_on_peer_does_not_trigger_full_scan() {
        let members = world(&cluster(RINGS));
        let mut out = Outbox::default();
        let mut rng = RngSeed([0; 32]).rng();

        let mut requests = Requests::default();
        for peer in [1, 2] {
            out.link_up(id(peer));
            requests.add(id(peer), offer(peer.into(), true), &members);
        }
        requests.flush(&members, &mut out, Mono(0));
        let scan = requests.next;

        requests.give_up_on(&id(1));
        assert_eq!((requests.next(), requests.next), (Some(Mono(0)), scan));

        let mut requester = Requester { members: &members, out: &mut out, rng: &mut rng };
        assert_eq!(requests.poll(&mut requester, Mono(1)), [id(1)]);
        assert_eq!((requests.pending.len(), requests.next()), (1, scan));
    }
}
