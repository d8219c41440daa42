//! Requests for value sets (R31).
//!
//! All state is kept per peer. A set that one peer has been asked for is requested from a second
//! only as a *probe*: if the first has stalled, the second has nothing else to send, and its earlier
//! duplicates have been made up for. Behind a full link, every peer is slow, and further copies
//! would keep it full. An attacker can delay another peer's offer only once, by at most one turn.

use crate::{
    MemberId, Mono, limits::VALUES_ASKED_PER_PEER, membership::Membership,
    records::values::SetVersion, util::duplicates::Duplicates,
};
use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

/// Bytes up to which a duplicate is not counted, because it costs no more than any other packet.
const DUPLICATE_MIN: usize = 1024;

/// The timers of requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timers {
    /// Time without a new set after which a peer has stalled.
    stall: Duration,
    /// See [`Params::download_turn`](crate::params::Params::download_turn).
    turn: Duration,
}

impl Timers {
    pub(super) fn of(members: &Membership) -> Self {
        let gossip_time = members.slow_gossip_time();
        Self { stall: gossip_time / 4, turn: members.params().download_turn().max(gossip_time * 2) }
    }
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    peers: BTreeMap<MemberId, Peer>,
    duplicates: Duplicates,
}

/// The sets that one peer has, by owner.
#[derive(Debug, Default)]
struct Peer {
    offers: BTreeMap<MemberId, Offer>,
    in_flight: BTreeMap<MemberId, Request>,
    /// The last time at which a response brought a new set.
    delivered_at: Mono,
}

impl Peer {
    /// Returns `true` if another request may be in flight.
    fn has_capacity(&self) -> bool {
        self.in_flight.len() < VALUES_ASKED_PER_PEER
    }

    /// Returns the time at which a request times out. Its response is then ignored, so this must
    /// not happen while the peer is working through its queue.
    fn deadline(&self, request: &Request, timers: Timers) -> Mono {
        request.since.max(self.delivered_at) + timers.turn
    }
}

#[derive(Clone, Copy, Debug)]
struct Offer {
    /// The announced version, or `None` if a sync merely found a difference.
    version: Option<SetVersion>,
    /// Whether the owner is probably down, so that the sets of live members come first.
    is_owner_down: bool,
    /// The time at which the offer first had to wait for a request to another peer.
    waiting_since: Option<Mono>,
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
    pub(super) fn add(&mut self, owner: MemberId, peer: MemberId, version: Option<SetVersion>) {
        let offers = &mut self.peers.entry(peer).or_default().offers;
        let offer = Offer { version, is_owner_down: false, waiting_since: None };
        let offer = offers.entry(owner).or_insert(offer);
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
        is_down: impl Fn(&MemberId) -> bool,
        timers: Timers,
        now: Mono,
    ) -> Vec<Due> {
        for peer in self.peers.values_mut() {
            let mut in_flight = core::mem::take(&mut peer.in_flight);
            in_flight.retain(|_, request| peer.deadline(request, timers) > now);
            peer.in_flight = in_flight;

            for (owner, offer) in &mut peer.offers {
                offer.is_owner_down = is_down(owner);
            }
        }

        let mut due = Vec::new();
        for id in self.peers.keys().copied().collect::<Vec<_>>() {
            while let Some(owner) = self.next_offer(&id, timers, now)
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
        self.begin_waits(now);
        due
    }

    /// Starts the wait of each offer for a set that another peer has been asked for.
    fn begin_waits(&mut self, now: Mono) {
        let requested = self.peers.values().flat_map(|peer| peer.in_flight.keys().copied());
        for owner in Vec::from_iter(requested) {
            for peer in self.peers.values_mut().filter(|it| !it.in_flight.contains_key(&owner)) {
                if let Some(offer) = peer.offers.get_mut(&owner) {
                    offer.waiting_since.get_or_insert(now);
                }
            }
        }
    }

    /// Returns the owner of the next set to request from `peer`. The sets of live members come
    /// first, and then those that no other peer is sending, so that peers share a download.
    fn next_offer(&self, peer: &MemberId, timers: Timers, now: Mono) -> Option<MemberId> {
        let due = || self.offer_times(peer, timers, now).filter(|(.., at)| *at <= now);
        let best =
            due().find(|(owner, offer, _)| !offer.is_owner_down && !self.is_requested(owner));
        best.or_else(|| due().min_by_key(|(_, offer, _)| offer.is_owner_down)).map(|(id, ..)| *id)
    }

    /// Returns the time at which each offer is due, unless it waits for a response from that peer.
    fn offer_times(
        &self,
        id: &MemberId,
        timers: Timers,
        now: Mono,
    ) -> impl Iterator<Item = (&MemberId, &Offer, Mono)> {
        let is_in_debt = self.duplicates.is_in_debt(id, now);
        let peer = self.peers.get(id).filter(|peer| peer.has_capacity());

        peer.into_iter().flat_map(move |peer| {
            let is_busy = !peer.in_flight.is_empty();
            let offers = peer.offers.iter().filter(move |(owner, offer)| {
                !(peer.in_flight.contains_key(owner) || (offer.is_owner_down && is_busy))
            });
            offers.map(move |(owner, offer)| {
                let since = offer.waiting_since.unwrap_or(now);
                (owner, offer, self.due_at(owner, since, !is_busy && !is_in_debt, timers))
            })
        })
    }

    /// Returns the time at which to request a set whose offer has waited `since` then.
    fn due_at(&self, owner: &MemberId, since: Mono, may_probe: bool, timers: Timers) -> Mono {
        let Some(delivered_at) = self.asked_for(owner).map(|peer| peer.delivered_at).max() else {
            return Mono::ORIGIN;
        };

        // Each further peer that stalls makes it more likely that the link is at fault.
        let wait = timers.stall * (1 << (self.asked_for(owner).count() - 1).min(3));
        let probe_at = if may_probe { since.max(delivered_at) + wait } else { Mono::NEVER };
        probe_at.min(since + timers.turn)
    }

    fn asked_for(&self, owner: &MemberId) -> impl Iterator<Item = &Peer> {
        self.peers.values().filter(|peer| peer.in_flight.contains_key(owner))
    }

    fn is_requested(&self, owner: &MemberId) -> bool {
        self.asked_for(owner).next().is_some()
    }

    /// Counts a response of this many `bytes` that has brought a new set.
    pub(super) fn on_new(&mut self, from: &MemberId, bytes: usize, now: Mono) {
        self.duplicates.on_new(bytes);
        if let Some(peer) = self.peers.get_mut(from) {
            peer.delivered_at = now;
        }
    }

    /// Counts a response that has brought nothing new, from one of this many `peers`.
    pub(super) fn on_duplicate(&mut self, from: MemberId, bytes: usize, peers: usize, now: Mono) {
        if bytes > DUPLICATE_MIN {
            self.duplicates.on_duplicate(from, bytes, peers, now);
        }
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
        self.duplicates.remove(peer);
    }

    /// Returns the next timer deadline.
    pub(super) fn next(&self, timers: Timers, now: Mono) -> Option<Mono> {
        let requests = self.peers.values().flat_map(|peer| {
            peer.in_flight.values().map(move |request| peer.deadline(request, timers))
        });
        let offers = self.peers.keys().flat_map(|peer| self.offer_times(peer, timers, now));
        requests.chain(offers.map(|(.., at)| at.max(now))).min()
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

    const TIMERS: Timers =
        Timers { stall: Duration::from_millis(200), turn: Duration::from_secs(14) };

    fn at(ms: u64) -> Mono {
        Mono(0) + Duration::from_millis(ms)
    }

    /// Returns the peers that are asked at `ms`.
    fn asked(requests: &mut Requests, ms: u64) -> Vec<MemberId> {
        let due = requests.due(|_| Some(SetVersion::default()), |_| false, TIMERS, at(ms));
        due.into_iter().map(|request| request.peer).collect()
    }

    #[test]
    fn r31_useless_responses_delay_another_offer_only_once() {
        let mut requests = Requests::default();
        let [owner, attacker, correct] = [9, 1, 2].map(id);
        requests.add(owner, attacker, None);
        requests.add(owner, correct, None);

        for ms in [0, 50, 199] {
            assert_eq!(asked(&mut requests, ms), [attacker]);
            assert_eq!(requests.next(TIMERS, at(ms)), Some(at(200)));
            requests.set(owner, attacker, None);
            requests.add(owner, attacker, None);
        }

        assert_eq!(asked(&mut requests, 200), [attacker, correct]);
    }

    #[test]
    fn r31_unresponsive_peers_block_only_their_own_requests() {
        let mut requests = Requests::default();
        for (peer, owner) in (1..6).flat_map(|peer| (0..20).map(move |at| (peer, peer * 20 + at))) {
            requests.add(id(owner), id(peer), None);
        }
        assert_eq!(asked(&mut requests, 0).len(), 5 * VALUES_ASKED_PER_PEER);

        requests.add(id(200), id(7), None);
        assert_eq!(asked(&mut requests, 1), [id(7)]);
        assert_eq!(asked(&mut requests, 14_000).len(), 5 * VALUES_ASKED_PER_PEER);
    }

    #[test]
    fn r31_set_that_is_on_its_way_is_requested_again_only_after_a_turn() {
        let mut requests = Requests::default();
        let [owner, slow, other] = [9, 1, 2].map(id);
        requests.add(owner, slow, None);
        requests.add(owner, other, None);
        assert_eq!(asked(&mut requests, 0), [slow]);

        // The slow peer keeps sending other sets.
        for ms in (100..14_000).step_by(100) {
            requests.on_new(&slow, 10_000, at(ms));
            assert_eq!(asked(&mut requests, ms), []);
        }
        assert_eq!(asked(&mut requests, 14_000), [other]);
    }

    #[test]
    fn r31_peer_is_not_probed_until_its_duplicate_is_made_up_for() {
        let mut requests = Requests::default();
        let [owner, silent, other] = [9, 1, 2].map(id);
        requests.on_duplicate(other, 10_000, 2, at(0));
        requests.add(owner, silent, None);
        requests.add(owner, other, None);
        assert_eq!(asked(&mut requests, 0), [silent]);
        assert_eq!(asked(&mut requests, 5000), []);

        requests.on_new(&id(3), 320_000, at(5000));
        assert_eq!(asked(&mut requests, 5000), [other]);
    }

    #[test]
    fn r31_sets_of_live_members_come_first() {
        let mut requests = Requests::default();
        (10..20).for_each(|owner| requests.add(id(owner), id(1), None));
        let mut respond = || {
            let is_down = |owner: &MemberId| *owner < id(18);
            let due = requests.due(|_| Some(SetVersion::default()), is_down, TIMERS, at(0));
            due.iter().for_each(|due| requests.set(due.owner, due.peer, None));
            Vec::from_iter(due.iter().map(|due| due.owner))
        };

        assert_eq!(respond(), [id(18), id(19)]);
        assert_eq!(respond(), [id(10)]);
    }

    #[test]
    fn r31_peers_share_a_long_download() {
        let mut requests = Requests::default();
        for (peer, owner) in (1..3).flat_map(|peer| (10..50).map(move |owner| (peer, owner))) {
            requests.add(id(owner), id(peer), None);
        }

        let due = requests.due(|_| Some(SetVersion::default()), |_| false, TIMERS, at(1000));
        let owners: BTreeMap<_, _> = due.iter().map(|due| (due.owner, due.peer)).collect();
        assert_eq!(owners.len(), 2 * VALUES_ASKED_PER_PEER);
    }

    #[test]
    fn r30_announcement_during_a_request_is_fetched_afterwards() {
        let mut requests = Requests::default();
        requests.add(id(9), id(1), None);
        assert_eq!(asked(&mut requests, 0), [id(1)]);

        requests.add(id(9), id(1), None);
        assert_eq!(asked(&mut requests, 500), []);

        requests.set(id(9), id(1), None);
        assert_eq!(asked(&mut requests, 501), [id(1)]);
    }
}
