//! Decides which neighbour is asked for which broadcasts of a series.
//!
//! One neighbour at a time, the *source*, is asked for a range of broadcasts. If it is slow, either
//! it is at fault, or the link is full. A second request for the range would help in the first
//! case, and keep the link full in the second. So there are only two ways to replace a source:
//!
//! 1. **A probe** asks another neighbour for one broadcast. If its copy arrives first, that
//!    neighbour becomes the source. [`Duplicates`](ifrit_core::internals::Duplicates) limits the
//!    probes while data is arriving.
//! 2. **The source's turn ends.** An attacker can win every probe and still hold back the rest, so
//!    the neighbour that has waited longest then becomes the source without a probe.
//!
//! Either way, the request to the former source is cancelled.

use super::{
    AUTHOR_LIMIT, BroadcastState,
    fetch::{Fetch, Offer, Purpose, Request, Transfer},
};
use crate::limits::BROADCAST_WAITING_BYTES;
use ifrit_core::{MemberId, Mono, records::SeriesId};
use std::ops::Range;

/// Time between the probes of a series whose source is sending, in gossip times.
const PROBE_INTERVAL: u32 = 2;
/// Round trips for which a source may be silent: one for the response, and one to retransmit it.
const SILENT_ROUND_TRIPS: u32 = 2;

/// A request that could be sent.
struct Candidate {
    peer: MemberId,
    range: Range<u64>,
    purpose: Purpose,
    turn_ends: Mono,
    /// The earliest time at which it may be sent.
    at: Mono,
    rank: Rank,
}

/// The lowest rank wins, so the order of the fields matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    lacks_turn: bool,
    /// See [`Offer::passed_over_at`].
    passed_over_at: Mono,
    start: u64,
    faults: u32,
    /// The offer's arrival order.
    order: u64,
}

impl BroadcastState {
    /// Sends the requests that are due, given the `next` broadcast to deliver. Returns the time at
    /// which to try again.
    pub(super) fn pull(
        &mut self,
        now: Mono,
        series_id: SeriesId,
        fetch: &mut Fetch,
        next: u64,
    ) -> Option<Mono> {
        for (id, offer) in &mut fetch.offers {
            // An overdue request may still be answered, but no longer rules out other requests.
            if offer.is_overdue(now) && !offer.has_failed {
                offer.has_failed = true;
                self.peers.get_mut(id)?.faults += 1;
            }
        }
        if let Some((&slow, _)) = fetch.offers.iter().find(|(_, offer)| offer.is_overdue(now)) {
            fetch.pass_over(&slow, next, now);
        }

        // Several requests may go out, because the best candidate need not start lowest.
        loop {
            let candidates = self.candidates(now, fetch, next);
            let due = candidates.iter().filter(|candidate| candidate.at <= now);
            let Some(best) = due.min_by_key(|candidate| candidate.rank) else {
                let overdue_at = fetch.lowest_pending().map(|(_, deadline)| deadline);
                return candidates.iter().map(|candidate| candidate.at).chain(overdue_at).min();
            };

            let quota = self.store.quota(now, series_id.author);
            if !quota.has(1, AUTHOR_LIMIT, now) {
                return Some(quota.ready_at(1, AUTHOR_LIMIT));
            }
            self.send_request(now, series_id, fetch, best)?;
        }
    }

    fn send_request(
        &mut self,
        now: Mono,
        series_id: SeriesId,
        fetch: &mut Fetch,
        Candidate { peer, range, purpose, turn_ends, .. }: &Candidate,
    ) -> Option<()> {
        if *purpose == Purpose::Probe {
            self.peers.get_mut(peer)?.probe_at = now + self.turn_time;
        } else {
            for (id, offer) in &mut fetch.offers {
                if offer.cancel_if(|request| request.transfer.range.contains(&range.start)) {
                    self.cancel_pull(*id, series_id);
                }
            }
            fetch.pass_over(peer, range.end, now);

            let offer = fetch.offers.get_mut(peer)?;
            offer.passed_over_at = None;
            offer.turn = None;
        }

        fetch.offers.get_mut(peer)?.request = Some(Request {
            transfer: Transfer::new(range.clone()),
            purpose: *purpose,
            deadline: now + self.gossip_time / 8,
            turn_ends: *turn_ends,
        });
        fetch.asked_at = now;

        self.peers.get_mut(peer)?.queue_pull(series_id, range.clone());
        self.active.insert(*peer);
        Some(())
    }

    /// Tells a neighbour to send no more of a series.
    pub(super) fn cancel_pull(&mut self, id: MemberId, series_id: SeriesId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.cancel_pull(series_id);
            self.active.insert(id);
        }
    }

    /// Returns a request for each neighbour that has none, and that offers something to request.
    fn candidates(&self, now: Mono, fetch: &Fetch, next: u64) -> Vec<Candidate> {
        let has_capacity = self.buffered_bytes < BROADCAST_WAITING_BYTES;
        let pending = fetch.lowest_pending();

        let idle = fetch.offers.iter().filter(|(_, offer)| offer.outstanding().is_none());
        let candidates = idle.filter_map(|(id, offer)| {
            let range = fetch.wanted(offer, next);
            let is_lower = pending.is_none_or(|(start, _)| range.start < start);
            // A full buffer must not block the broadcasts that would allow it to drain.
            let fits = has_capacity || fetch.is_lowest(range.start);
            if range.is_empty() || !(is_lower || offer.turn.is_some()) || !fits {
                return None;
            }

            self.candidate(now, fetch, (*id, offer), range)
        });
        candidates.collect()
    }

    /// Decides whether, and when, a neighbour is asked for all of `range` or only probed.
    fn candidate(
        &self,
        now: Mono,
        fetch: &Fetch,
        (peer, offer): (MemberId, &Offer),
        range: Range<u64>,
    ) -> Option<Candidate> {
        let rank = Rank {
            lacks_turn: offer.turn.is_none(),
            passed_over_at: offer.passed_over_at.unwrap_or(Mono::NEVER),
            start: range.start,
            faults: self.peers.get(&peer)?.faults,
            order: offer.order,
        };

        let current = fetch.requests_for(range.start).map(|(_, request)| request.turn_ends).max();
        if let Some(turn_ends) = current.filter(|end| now < *end && offer.turn.is_none()) {
            let at = self.probe_time(now, fetch, &peer, range.start)?.min(turn_ends);
            let range = range.start..range.start + 1;
            return Some(Candidate { peer, range, purpose: Purpose::Probe, turn_ends, at, rank });
        }

        let turn_ends = offer.turn.unwrap_or(now + self.turn_time);
        Some(Candidate { peer, range, purpose: Purpose::Range, turn_ends, at: now, rank })
    }

    /// Returns the time at which a neighbour may be probed for a broadcast that others have been
    /// asked for.
    fn probe_time(&self, now: Mono, fetch: &Fetch, id: &MemberId, sequence: u64) -> Option<Mono> {
        let peer = self.peers.get(id)?;

        // A probe that loses is wasted, and one that wins wastes what the source has in flight.
        let mut involved = fetch.requests_for(sequence).map(|(id, _)| id).chain([id]);
        let is_in_debt = involved.any(|id| self.duplicates.is_in_debt(id, now));

        let asked = || fetch.requests_for(sequence).filter_map(|(id, _)| self.peers.get(id));
        let silent_since = asked().map(|peer| peer.sending_at).fold(fetch.asked_at, Mono::max);

        // The neighbour's own round trip counts, because the source could inflate its own. Each
        // silent neighbour makes a fault of the link more likely, and so doubles the wait.
        let doubled = (self.gossip_time / 8) * (1 << asked().skip(1).count().min(3));
        let wait = if is_in_debt { self.gossip_time } else { doubled };
        let mut at = silent_since + wait.max(peer.round_trip * SILENT_ROUND_TRIPS);

        // A probe for a later broadcast than the source is at would win without being faster.
        let is_race =
            fetch.requests_for(sequence).all(|(_, it)| it.transfer.range.start == sequence);
        if is_race && !is_in_debt {
            at = at.min(fetch.asked_at + self.gossip_time * PROBE_INTERVAL);
        }
        at = at.max(peer.probe_at);

        // Every offer for a gap must be tried before the gap is reported as missed.
        if let Some(since) = self.gap_stalled_at(fetch)
            && fetch.is_lowest(sequence)
        {
            at = at.min(since + self.gap_timeout(peer.is_trusted()) / 2);
        }
        Some(at)
    }
}
