//! Requests for value sets. Only a few are in flight at a time, each to a single peer (R22).

use crate::{
    id::MemberId,
    limits::{VALUES_ASKED_MAX, VALUES_ASKED_PER_PEER, VALUES_MUTE, VALUES_SOURCES_MAX},
    links::Outbox,
    records::values::{Head, SetVersion},
    time::Mono,
};
use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Requests {
    /// Sets that have not been requested yet.
    queued: BTreeMap<MemberId, Offer>,
    /// Whether a queued set might be ready to request.
    may_request: bool,
    in_flight: BTreeMap<MemberId, Request>,
    /// Peers that failed to send an announced set, mapped to the time until which they are not
    /// queried.
    penalised: BTreeMap<MemberId, Mono>,
}

/// The peers that have a set. The flag is `true` if the peer announced a newer version, and `false`
/// if a comparison merely found a difference.
#[derive(Debug, Default)]
struct Offer(Vec<(MemberId, bool)>);

#[derive(Debug)]
struct Request {
    offer: Offer,
    /// Number of peers in the offer that have been tried.
    tried: usize,
    since: Mono,
    /// Whether the last queried peer has no newer version.
    has_none: bool,
    response: Option<SetResponse>,
    failed_delta: Option<FailedDelta>,
    /// Whether the owner has since pushed a change, which the response may not include.
    is_outdated: bool,
}

/// A received full set or delta.
#[derive(Debug)]
pub(super) struct SetResponse {
    pub(super) from: MemberId,
    pub(super) head: Head,
    pub(super) is_whole: bool,
    pub(super) pairs: Vec<u8>,
}

/// A delta that did not match the signed hash: its sender, the local version, and the expected
/// resulting version (R20).
pub(super) type FailedDelta = (MemberId, SetVersion, SetVersion);

impl Offer {
    fn add(&mut self, peer: MemberId, is_announced: bool) {
        if self.0.len() < VALUES_SOURCES_MAX && !self.0.iter().any(|(other, _)| *other == peer) {
            self.0.push((peer, is_announced));
        }
    }

    /// Retains only the peers that match `predicate`. Returns `true` if any remain.
    fn retain(&mut self, predicate: impl Fn(&(MemberId, bool)) -> bool) -> bool {
        self.0.retain(predicate);
        !self.0.is_empty()
    }
}

impl Request {
    fn new(offer: Offer, now: Mono) -> Self {
        Self {
            offer,
            tried: 0,
            since: now,
            has_none: false,
            response: None,
            failed_delta: None,
            is_outdated: false,
        }
    }

    /// Returns the most recently queried peer.
    fn peer(&self) -> Option<&MemberId> {
        self.offer.0.get(self.tried.checked_sub(1)?).map(|(peer, _)| peer)
    }

    /// Advances to the next eligible peer, if any.
    fn next_peer(
        &mut self,
        is_eligible: impl Fn(&MemberId) -> bool,
        now: Mono,
    ) -> Option<MemberId> {
        let untried = &self.offer.0[self.tried..];
        let at = untried.iter().position(|(peer, _)| is_eligible(peer))?;
        self.tried += at + 1;
        self.since = now;
        self.has_none = false;
        self.peer().copied()
    }

    /// Returns the deadline of the request, which is shorter if another peer also has the set.
    fn deadline(&self, delta: Duration) -> Mono {
        match self.tried < self.offer.0.len() {
            _ if self.has_none => self.since,
            true => self.since + delta / 4,
            false => self.since + delta * 2,
        }
    }
}

impl Requests {
    /// Records that a peer has a different set for `id`.
    pub(super) fn add(&mut self, id: MemberId, peer: MemberId, is_announced: bool) {
        match self.in_flight.get_mut(&id) {
            Some(request) => request.offer.add(peer, is_announced),
            None => {
                self.queued.entry(id).or_default().add(peer, is_announced);
                self.may_request = true;
            }
        }
    }

    /// Drops the queued requests from an expired comparison. The next comparison finds any
    /// remaining differences.
    /// Returns `true` if any request was dropped.
    pub(super) fn end_comparison(&mut self) -> bool {
        let before = self.queued.len();
        self.queued.retain(|_, offer| offer.retain(|(_, is_announced)| *is_announced));
        self.queued.len() < before
    }

    pub(super) fn is_penalised(&self, peer: &MemberId, now: Mono) -> bool {
        self.penalised.get(peer).is_some_and(|until| *until > now)
    }

    /// Returns the number of sets that have not been requested yet.
    pub(super) fn queued(&self) -> usize {
        self.queued.len()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queued.is_empty() && self.in_flight.is_empty()
    }

    /// Returns the number of requests in flight and the number of received bytes not yet processed.
    pub(super) fn load(&self) -> (usize, usize) {
        let responses = self.in_flight.values().filter_map(|request| request.response.as_ref());
        (self.in_flight.len(), responses.map(|response| response.pairs.len()).sum())
    }

    /// Returns the requests to send now, as pairs of the peer to query and the owner of the set.
    ///
    /// R22: a peer that does not respond, or does not have a set it announced, receives no requests
    /// for a while, and its other offers are dropped. It can therefore stall only a few requests,
    /// and only once.
    pub(super) fn due(
        &mut self,
        delta: Duration,
        out: &Outbox,
        now: Mono,
    ) -> Vec<(MemberId, MemberId)> {
        let Self { queued, may_request, in_flight, penalised } = self;
        let (mut due, penalised_before) = (Vec::new(), penalised.len());
        in_flight.retain(|id, request| {
            if request.response.is_some() || request.deadline(delta) > now {
                return true;
            }
            *may_request = true;
            let (peer, has_announced) = request.offer.0[request.tried - 1];
            if has_announced || !request.has_none {
                penalised.insert(peer, now + VALUES_MUTE);
            }
            let is_eligible =
                |peer: &MemberId| out.is_connected(peer) && !penalised.contains_key(peer);
            let next = request.next_peer(is_eligible, now);
            due.extend(next.map(|peer| (peer, *id)));
            next.is_some()
        });
        if penalised.len() > penalised_before {
            queued.retain(|_, offer| offer.retain(|(peer, _)| !penalised.contains_key(peer)));
        }
        penalised.retain(|_, until| *until > now);
        while *may_request && in_flight.len() < VALUES_ASKED_MAX {
            let requests_to = |peer: &MemberId| {
                in_flight.values().filter(|request| request.peer() == Some(peer)).count()
            };
            let is_eligible = |peer: &MemberId| {
                out.is_connected(peer)
                    && !penalised.contains_key(peer)
                    && requests_to(peer) < VALUES_ASKED_PER_PEER
            };
            let next =
                queued.iter().find(|(_, offer)| offer.0.iter().any(|(peer, _)| is_eligible(peer)));
            let Some(id) = next.map(|(id, _)| *id) else {
                *may_request = false;
                break;
            };
            let mut request = Request::new(queued.remove(&id).unwrap_or_default(), now);
            if let Some(peer) = request.next_peer(is_eligible, now) {
                due.push((peer, id));
                in_flight.insert(id, request);
            }
        }
        due
    }

    /// Requests the full set from a peer whose delta did not match (R20). Falls back to `others` if
    /// the peer does not respond.
    pub(super) fn request_full(
        &mut self,
        id: MemberId,
        failed_delta: FailedDelta,
        others: Vec<MemberId>,
        now: Mono,
    ) {
        let mut offer = Offer::default();
        for peer in core::iter::once(failed_delta.0).chain(others) {
            offer.add(peer, true);
        }
        self.queued.remove(&id); // the response will be the peer's latest set
        let request =
            Request { tried: 1, failed_delta: Some(failed_delta), ..Request::new(offer, now) };
        self.in_flight.insert(id, request);
    }

    /// Records that a peer has no newer set for `id`, so that the next peer can be tried.
    pub(super) fn on_none(&mut self, id: &MemberId, peer: &MemberId) {
        if let Some(request) = self.in_flight.get_mut(id)
            && request.peer() == Some(peer)
        {
            request.has_none = true;
        }
    }

    /// Stores the response to a pending request. Ignores unsolicited responses, including a late
    /// delta after the full set was requested.
    pub(super) fn on_response(&mut self, response: SetResponse) {
        let is_late =
            |failed_delta: FailedDelta| failed_delta.0 == response.from && !response.is_whole;
        if let Some(request) = self.in_flight.get_mut(&response.head.owner())
            && request.offer.0[..request.tried].iter().any(|(peer, _)| *peer == response.from)
            && !request.failed_delta.is_some_and(is_late)
        {
            request.response.get_or_insert(response);
        }
    }

    /// Stores a pushed change as if it had been requested. Returns `false` if there is no capacity,
    /// or if a request for the same set is in flight.
    pub(super) fn on_push(&mut self, push: SetResponse, applies: bool, now: Mono) -> bool {
        if let Some(request) = self.in_flight.get_mut(&push.from) {
            request.is_outdated = true;
            return false;
        }
        if !applies || self.in_flight.len() >= VALUES_ASKED_MAX {
            return false;
        }
        let (owner, offer) = (push.from, Offer(alloc::vec![(push.from, true)]));
        let request = Request { tried: 1, response: Some(push), ..Request::new(offer, now) };
        self.in_flight.insert(owner, request);
        true
    }

    /// Returns the next response to process, the failed delta that preceded it, if any, and the
    /// other peers that have the set.
    pub(super) fn take_response(
        &mut self,
    ) -> Option<(SetResponse, Option<FailedDelta>, Vec<MemberId>)> {
        let id = *self.in_flight.iter().find(|(_, request)| request.response.is_some())?.0;
        let Request { offer, tried, response, failed_delta, is_outdated, .. } =
            self.in_flight.remove(&id)?;
        if is_outdated {
            self.add(id, id, false);
        }
        self.may_request = true;
        Some((response?, failed_delta, offer.0[tried..].iter().map(|(peer, _)| *peer).collect()))
    }

    /// Returns the next timer deadline.
    pub(super) fn next(&self, delta: Duration, now: Mono) -> Option<Mono> {
        let until = |request: &Request| {
            if request.response.is_some() { now } else { request.deadline(delta) }
        };
        self.in_flight.values().map(until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{crypto::P256Signer, membership::fixture, values::ValueSet};
    use alloc::vec;

    const DELTA: Duration = Duration::from_millis(800);

    fn peer(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    #[test]
    fn r22_push_during_a_request_is_fetched_afterwards() {
        let push = || {
            let mut signer = P256Signer::from_scalar(&[5; 32]).expect("valid scalar");
            let network = fixture::network(3);
            let set = ValueSet::sign(&network, &peer(1), 5, None, [].into_iter(), &mut signer);
            SetResponse { from: peer(1), head: set.head().clone(), is_whole: true, pairs: vec![] }
        };
        let (mut requests, mut out) = (Requests::default(), Outbox::default());
        out.link_up(peer(1));
        assert!(requests.on_push(push(), true, at(0)) && !requests.on_push(push(), false, at(0)));
        assert!(requests.take_response().is_some());
        assert_eq!(requests.due(DELTA, &out, at(0)), [(peer(1), peer(1))]);
    }

    #[test]
    fn r22_unresponsive_announcer_is_temporarily_penalised() {
        let (mut requests, mut out) = (Requests::default(), Outbox::default());
        for n in 1..4 {
            out.link_up(peer(n));
        }
        for n in [1, 9, 2] {
            requests.add(peer(0), peer(n), true);
        }
        assert_eq!(requests.due(DELTA, &out, at(0)), [(peer(1), peer(0))]);
        assert_eq!(requests.due(DELTA, &out, at(199)), []);
        assert_eq!(requests.next(DELTA, at(199)), Some(at(200)));
        assert_eq!(
            requests.due(DELTA, &out, at(200)),
            [(peer(2), peer(0))],
            "falls back to the next connected peer"
        );
        assert!(
            requests.is_penalised(&peer(1), at(201))
                && !requests.is_penalised(&peer(1), at(10_200))
        );
        requests.on_none(&peer(0), &peer(2));
        assert_eq!(requests.due(DELTA, &out, at(201)), []);
        assert!(
            requests.is_idle() && requests.is_penalised(&peer(2), at(202)),
            "a false announcement is penalised"
        );
        requests.add(peer(0), peer(3), false);
        assert_eq!(requests.due(DELTA, &out, at(300)), [(peer(3), peer(0))]);
        requests.on_none(&peer(0), &peer(3));
        assert_eq!(requests.due(DELTA, &out, at(301)), []);
        assert!(
            requests.is_idle() && !requests.is_penalised(&peer(3), at(302)),
            "a mere version mismatch is not penalised"
        );
    }

    #[test]
    fn r22_unresponsive_peer_blocks_bounded_number_of_requests() {
        let (mut requests, mut out) = (Requests::default(), Outbox::default());
        for n in [200, 201] {
            out.link_up(peer(n));
        }
        for n in 0..100 {
            requests.add(peer(n), peer(200), false);
        }
        assert_eq!(requests.due(DELTA, &out, at(0)).len(), VALUES_ASKED_PER_PEER);
        requests.add(peer(101), peer(201), true);
        assert_eq!(
            requests.due(DELTA, &out, at(1)),
            [(peer(201), peer(101))],
            "other peers are not blocked"
        );
        requests.due(DELTA, &out, at(1_600));
        assert!(requests.queued() == 0 && requests.is_penalised(&peer(200), at(1_601)));
    }

    #[test]
    fn r22_ending_comparison_drops_its_requests() {
        let (mut requests, out) = (Requests::default(), Outbox::default());
        requests.add(peer(1), peer(3), false);
        requests.add(peer(2), peer(3), true);
        requests.end_comparison();
        assert_eq!((requests.queued(), requests.due(DELTA, &out, at(0))), (1, vec![]));
    }

    #[test]
    fn r22_requests_in_flight_are_bounded() {
        let (mut requests, mut out) = (Requests::default(), Outbox::default());
        for n in 200..204 {
            out.link_up(peer(n));
        }
        for n in 0..100 {
            requests.add(peer(n), peer(200 + n % 4), false);
        }
        assert_eq!(requests.due(DELTA, &out, at(0)).len(), VALUES_ASKED_MAX);
        assert_eq!(
            (requests.queued(), requests.load()),
            (100 - VALUES_ASKED_MAX, (VALUES_ASKED_MAX, 0))
        );
        assert_eq!(requests.due(DELTA, &out, at(1)), vec![]);
    }
}
