//! Requests for value sets (R31).
//!
//! All state is kept per peer. The only effect that a peer has on another peer's offer is to delay
//! it once, by at most a quarter of the gossip time, so that a set is not normally fetched twice.

use crate::{MemberId, Mono, limits::VALUES_ASKED_PER_PEER, records::values::SetVersion};
use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Requests {
    peers: BTreeMap<MemberId, Peer>,
}

/// The sets that one peer has, by owner.
#[derive(Debug, Default)]
struct Peer {
    offers: BTreeMap<MemberId, Offer>,
    in_flight: BTreeMap<MemberId, Request>,
}

impl Peer {
    /// Returns `true` if another request may be in flight.
    fn has_capacity(&self) -> bool {
        self.in_flight.len() < VALUES_ASKED_PER_PEER
    }
}

#[derive(Clone, Copy, Debug)]
struct Offer {
    /// The announced version, or `None` if a sync merely found a difference.
    version: Option<SetVersion>,
    since: Mono,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    /// The local version when the request was sent.
    pub(super) base: SetVersion,
    pub(super) is_announced: bool,
    /// The version of a delta that did not match its signed hash. The full set was requested (R28).
    pub(super) failed_delta: Option<SetVersion>,
    pub(super) since: Mono,
}

impl Request {
    /// Returns the time at which the request times out.
    fn deadline(&self, gossip_time: Duration) -> Mono {
        self.since + gossip_time * 2
    }
}

/// A request that must be sent to `peer`.
#[derive(Debug)]
pub(super) struct Due {
    pub(super) peer: MemberId,
    pub(super) owner: MemberId,
    /// The local version of the owner's set.
    pub(super) base: SetVersion,
}

impl Requests {
    /// Records that `peer` has a different set of `owner`.
    pub(super) fn add(
        &mut self,
        owner: MemberId,
        peer: MemberId,
        version: Option<SetVersion>,
        now: Mono,
    ) {
        let offers = &mut self.peers.entry(peer).or_default().offers;
        let offer = offers.entry(owner).or_insert(Offer { version, since: now });
        offer.version = version.max(offer.version);
    }

    /// Returns the number of sets that `peer` has offered but has not been asked for.
    pub(super) fn queued(&self, peer: &MemberId) -> usize {
        self.peers.get(peer).map_or(0, |peer| peer.offers.len())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.peers.is_empty()
    }

    /// Returns the largest number of requests in flight to one peer.
    pub(super) fn load(&self) -> usize {
        self.peers.values().map(|peer| peer.in_flight.len()).max().unwrap_or(0)
    }

    /// Returns the requests to send now. `base` returns the local version of an owner's set, or
    /// `None` if no newer one may be fetched.
    pub(super) fn due(
        &mut self,
        base: impl Fn(&MemberId) -> Option<SetVersion>,
        gossip_time: Duration,
        now: Mono,
    ) -> Vec<Due> {
        for peer in self.peers.values_mut() {
            peer.in_flight.retain(|_, request| request.deadline(gossip_time) > now);
        }

        let mut due = Vec::new();
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            while let Some(owner) = self.next_offer(&id, gossip_time, now)
                && let Some(peer) = self.peers.get_mut(&id)
            {
                let version = peer.offers.remove(&owner).and_then(|offer| offer.version);
                let Some(base) = base(&owner) else { continue };
                if version.is_some_and(|version| version <= base) {
                    continue;
                }

                let is_announced = version.is_some();
                let request = Request { base, is_announced, failed_delta: None, since: now };
                peer.in_flight.insert(owner, request);
                due.push(Due { peer: id, owner, base });
            }
        }

        self.peers.retain(|_, peer| !peer.offers.is_empty() || !peer.in_flight.is_empty());
        due
    }

    /// Returns the owner of the next set to request from `peer`. Sets that no other peer is sending
    /// come first, so that peers share a download.
    fn next_offer(&self, peer: &MemberId, gossip_time: Duration, now: Mono) -> Option<MemberId> {
        let due = || self.offer_times(peer, gossip_time).filter(|(_, at)| *at <= now);
        let unrequested = due().find(|(owner, _)| !self.is_requested(owner));
        unrequested.or_else(|| due().next()).map(|(owner, _)| owner)
    }

    /// Returns the time at which each offer is due, unless it waits for a response from that peer.
    fn offer_times(
        &self,
        peer: &MemberId,
        gossip_time: Duration,
    ) -> impl Iterator<Item = (MemberId, Mono)> {
        let peer = self.peers.get(peer).filter(|peer| peer.has_capacity());
        let offers = peer.into_iter().flat_map(|peer| {
            peer.offers.iter().filter(|(owner, _)| !peer.in_flight.contains_key(owner))
        });

        offers.map(move |(owner, offer)| {
            let delay = if self.is_requested(owner) { gossip_time / 4 } else { Duration::ZERO };
            (*owner, offer.since + delay)
        })
    }

    fn is_requested(&self, owner: &MemberId) -> bool {
        self.peers.values().any(|peer| peer.in_flight.contains_key(owner))
    }

    pub(super) fn get(&self, owner: &MemberId, peer: &MemberId) -> Option<Request> {
        self.peers.get(peer)?.in_flight.get(owner).copied()
    }

    /// Replaces or ends the request to `peer` for the set of `owner`.
    pub(super) fn set(&mut self, owner: MemberId, peer: MemberId, request: Option<Request>) {
        let peer = self.peers.entry(peer).or_default();
        peer.in_flight.remove(&owner);
        if let Some(request) = request
            && peer.has_capacity()
        {
            peer.in_flight.insert(owner, request);
        }
    }

    /// Returns `true` if another request could be sent to `peer`.
    pub(super) fn has_capacity(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_none_or(Peer::has_capacity)
    }

    pub(super) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Returns the next timer deadline.
    pub(super) fn next(&self, gossip_time: Duration) -> Option<Mono> {
        let requests = self.peers.values().flat_map(|peer| peer.in_flight.values());
        let offers = self.peers.keys().flat_map(|peer| self.offer_times(peer, gossip_time));
        requests.map(|request| request.deadline(gossip_time)).chain(offers.map(|(_, at)| at)).min()
    }

    /// See [`Values::assert_invariants`](super::Values::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(
            self.load() <= VALUES_ASKED_PER_PEER,
            "the requests in flight to a peer must be within their limit (R31)"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::id;

    const GOSSIP_TIME: Duration = Duration::from_millis(800);

    fn at(ms: u64) -> Mono {
        Mono(0) + Duration::from_millis(ms)
    }

    /// Returns the peers that are asked at `ms`.
    fn asked(requests: &mut Requests, ms: u64) -> Vec<MemberId> {
        let due = requests.due(|_| Some(SetVersion::default()), GOSSIP_TIME, at(ms));
        due.into_iter().map(|request| request.peer).collect()
    }

    #[test]
    fn r31_useless_responses_delay_another_offer_only_once() {
        let mut requests = Requests::default();
        let [owner, attacker, correct] = [9, 1, 2].map(id);
        requests.add(owner, attacker, None, at(0));
        requests.add(owner, correct, None, at(0));

        for ms in [0, 50, 199] {
            assert_eq!(asked(&mut requests, ms), [attacker]);
            assert_eq!(requests.next(GOSSIP_TIME), Some(at(200)));
            requests.set(owner, attacker, None);
            requests.add(owner, attacker, None, at(ms));
        }

        assert_eq!(asked(&mut requests, 200), [attacker, correct]);
    }

    #[test]
    fn r31_unresponsive_peers_block_only_their_own_requests() {
        let mut requests = Requests::default();
        for (peer, owner) in (1..6).flat_map(|peer| (0..20).map(move |at| (peer, peer * 20 + at))) {
            requests.add(id(owner), id(peer), None, at(0));
        }
        assert_eq!(asked(&mut requests, 0).len(), 5 * VALUES_ASKED_PER_PEER);

        requests.add(id(200), id(7), None, at(1));
        assert_eq!(asked(&mut requests, 1), [id(7)]);
        assert_eq!(asked(&mut requests, 1600).len(), 5 * VALUES_ASKED_PER_PEER);
    }

    #[test]
    fn r31_peers_share_a_long_download() {
        let mut requests = Requests::default();
        for (peer, owner) in (1..3).flat_map(|peer| (10..50).map(move |owner| (peer, owner))) {
            requests.add(id(owner), id(peer), None, at(0));
        }

        let due = requests.due(|_| Some(SetVersion::default()), GOSSIP_TIME, at(1000));
        let owners: BTreeMap<_, _> = due.iter().map(|due| (due.owner, due.peer)).collect();
        assert_eq!(owners.len(), 2 * VALUES_ASKED_PER_PEER);
    }

    #[test]
    fn r30_announcement_during_a_request_is_fetched_afterwards() {
        let mut requests = Requests::default();
        requests.add(id(9), id(1), None, at(0));
        assert_eq!(asked(&mut requests, 0), [id(1)]);

        requests.add(id(9), id(1), None, at(1));
        assert_eq!(asked(&mut requests, 500), []);

        requests.set(id(9), id(1), None);
        assert_eq!(asked(&mut requests, 501), [id(1)]);
    }
}
