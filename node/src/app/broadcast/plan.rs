//! Decides which broadcasts of a series to deliver, which to request from whom, and which to give
//! up on.
//!
//! Neighbours *offer* the ranges of sequence numbers that they store. Normally only one neighbour
//! is asked, so that each broadcast is downloaded once. Delivery is in order, so broadcasts that
//! arrive after a gap are buffered. The wait for a gap is limited, because nobody may store the
//! missing broadcasts any more.
//!
//! For example, Alice has delivered Dave's broadcasts `0..3`, and the gossip time is 0.9 s:
//!
//! 1. Bob offers `3..8`, and Alice requests them. Carol then offers `5..8`, but is not asked yet.
//! 2. Bob sends nothing for 0.11 s. Alice counts a fault against him, and requests `5..8` from
//!    Carol.
//! 3. Carol's broadcasts arrive and are buffered, which starts the wait for `3..5`.
//! 4. After another 0.9 s, Alice reports `3..5` as missed, and delivers `5..8`. She would wait four
//!    times as long if a *trusted* neighbour, one without faults or a current penalty, were
//!    offering `3..5`.
//!
//! A gap at the start of a series is not reported if it is *history*, that is, if it predates
//! Alice's first start.

use super::{
    AUTHOR_LIMIT, BroadcastEvent, BroadcastState, Timer, Validator,
    fetch::{Fetch, Transfer},
    frame::Tip,
    peer::PeerState,
    store::{Stamp, size, tip},
};
use crate::limits::*;
use ifrit_core::{MemberId, Mono, records::SeriesId};

/// Timeout for a gap that a trusted neighbour offers to fill, in gossip times.
const OFFERED_GAP_TIMEOUT: u32 = 4;
/// Time without a delivery after which a neighbour behind a full link is asked too, in multiples of
/// the delay beyond the max round-trip time. A response can need two retransmissions.
const SLOW_LINK_STALL: u32 = 4;
/// Time after which that neighbour is asked despite deliveries, which an attacker may be trickling.
/// Behind a queue of 2 s, this is two minutes, in which the backlog of a short outage passes. A
/// broadcast can wait twice.
const SLOW_LINK_TIMEOUT: u32 = 64;

/// A request that could be sent. The lowest candidate wins, so the order of the fields matters.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// The time at which a request that ends before this offer was first preferred to it, or
    /// [`Mono::NEVER`]. This is compared first, so that a neighbour cannot throttle a series by
    /// offering one broadcast at a time.
    passed_over_at: Mono,
    start: u64,
    faults: u32,
    /// The offer's arrival order.
    order: u64,
    end: u64,
    peer: MemberId,
}

impl BroadcastState {
    /// Advances a possibly incomplete series and reschedules its timer.
    pub(super) fn plan(&mut self, now: Mono, series_id: SeriesId, validator: &impl Validator) {
        // The state is moved out so that `self` can be borrowed, and is put back only if work
        // remains.
        let Some(mut fetch) = self.fetches.remove(&series_id) else { return };
        if let Some(at) = fetch.timer.take() {
            self.timers.remove(&(at, Timer::Series(series_id)));
        }

        match self.advance(now, series_id, &mut fetch, validator) {
            Some(at) => {
                fetch.timer = Some(at);
                self.timers.insert((at, Timer::Series(series_id)));
                self.fetches.insert(series_id, fetch);
            }
            None => {
                let discarded: usize =
                    fetch.buffered.values().map(|(_, message)| size(message)).sum();
                self.buffered_bytes -= discarded;
                self.discard_offers(series_id, &mut fetch, u64::MAX);
            }
        }
    }

    /// Makes as much progress as possible. Returns the time at which to resume, or `None` if the
    /// series is up to date or has ended.
    fn advance(
        &mut self,
        now: Mono,
        series_id: SeriesId,
        fetch: &mut Fetch,
        validator: &impl Validator,
    ) -> Option<Mono> {
        loop {
            let next = self.deliver(now, series_id, fetch, validator)?;
            self.discard_offers(series_id, fetch, next);
            if fetch.offers.is_empty() && fetch.buffered.is_empty() {
                return None;
            }

            // An unknown author may become known later. Poll infrequently, since anyone can
            // fabricate author ids.
            let is_known = validator.knows(&series_id.author);
            let resume_at = if is_known { self.request(now, series_id, fetch, next) } else { None };
            let resume_at = resume_at.unwrap_or(now + self.gossip_time);

            let deadline = self.gap_deadline(now, series_id, fetch, next);
            let Some((&first, (_, message))) =
                fetch.buffered.first_key_value().filter(|_| deadline <= now)
            else {
                return Some(resume_at.min(deadline));
            };

            // Neighbours that have started at about the same time cannot tell whether a gap is
            // history. By now, the others have the later broadcast too, so ask them, and wait once
            // more. A later generation than the first known one has no history, so an author cannot
            // cause questions by starting ever more series.
            let is_history = next == 0 && fetch.is_history_before(&series_id.author, first);
            let is_unknown = next == 0 && !is_history && !fetch.is_offered_before(first);
            if is_unknown && !self.store.has_earlier_generation(series_id) && !fetch.has_asked_all {
                self.request_offers(tip(message));
                fetch.has_asked_all = true;
                fetch.blocked_since = None;
                continue;
            }

            // The wait for the gap before `first` has ended, so skip it.
            if !is_history {
                self.events.push_back(BroadcastEvent::missed(message, next..first));
            }
            // This time decides which neighbours are later told that the gap is history to them.
            // Missed broadcasts may be recent, so they get the latest possible time.
            let sent = if is_history { self.since } else { Stamp::at(now) };
            self.store.skip(now, series_id, first, sent);
        }
    }

    /// Delivers the buffered broadcasts that are next in order. Returns the sequence number after
    /// them, or `None` if the series has ended.
    fn deliver(
        &mut self,
        now: Mono,
        series_id: SeriesId,
        fetch: &mut Fetch,
        validator: &impl Validator,
    ) -> Option<u64> {
        let first = self.store.next(series_id)?;
        let mut next = first;
        while let Some((sent, message)) = fetch.buffered.remove(&next) {
            self.buffered_bytes -= size(&message);
            self.events.push_back(BroadcastEvent::Delivered(message.clone()));
            self.append(now, sent, message);
            next += 1;
        }

        if next > first {
            // Any remaining gap is a different one, and gets a full wait of its own.
            fetch.blocked_since = None;
            fetch.delivered_at = now;
            self.announce(series_id, fetch, validator);
        }
        Some(next)
    }

    /// Discards the offers and requests that end at or before `next`.
    fn discard_offers(&mut self, series_id: SeriesId, fetch: &mut Fetch, next: u64) {
        fetch.offers.retain(|id, offer| {
            offer.request.take_if(|(transfer, _)| transfer.range.end <= next);
            if offer.range.end > next {
                return true;
            }

            if let Some(peer) = self.peers.get_mut(id) {
                let needs_resync = peer.on_offer_removed(series_id);
                if needs_resync {
                    self.active.insert(*id);
                }
            }
            false
        });
    }

    /// Returns the time at which to give up on `next`, because later broadcasts are buffered.
    fn gap_deadline(
        &mut self,
        now: Mono,
        series_id: SeriesId,
        fetch: &mut Fetch,
        next: u64,
    ) -> Mono {
        // Only a signed, later broadcast proves that there is a gap. An offer could be a lie.
        let Some(first) = fetch.buffered.keys().next() else { return Mono::NEVER };

        // There is nothing to wait for if the author says that the gap is history. Any other
        // neighbour might say so in order to withhold broadcasts.
        if next == 0 && fetch.is_start_by(&series_id.author, *first) {
            return now;
        }

        let is_trusted = |id: &MemberId| self.peers.get(id).is_some_and(PeerState::is_trusted);
        let mut gap_offers =
            fetch.offers.iter().filter(|(id, offer)| offer.range.start < *first && is_trusted(id));
        let is_offered = gap_offers.clone().next().is_some();
        let gossip_times = if is_offered { OFFERED_GAP_TIMEOUT } else { 1 };

        // Restart the wait while the author's rate limit prevents a request for the gap. The delay
        // is then the local member's own, and is no sign that the broadcasts are lost.
        let has_quota = self.store.quota(now, series_id.author).has(1, AUTHOR_LIMIT, now);
        if !has_quota && gap_offers.any(|(_, offer)| offer.request.is_none()) {
            fetch.blocked_since = None;
        }
        let blocked_since = *fetch.blocked_since.get_or_insert(now);
        let deadline = blocked_since + self.gossip_time * gossip_times;

        // A restarted member waits for more neighbours, except in two cases. If the author is among
        // the neighbours, broadcasts that it does not offer are unlikely to be stored elsewhere. If
        // all neighbours call the gap history, the member does not want those broadcasts.
        let is_settled = fetch.offers.contains_key(&series_id.author)
            || (next == 0 && fetch.offers.values().all(|offer| offer.is_start));
        if is_settled { deadline } else { deadline.max(self.gaps_until) }
    }

    /// Asks every neighbour for its offer of the series that contains `tip`.
    fn request_offers(&mut self, tip: Tip) {
        for (id, peer) in &mut self.peers {
            peer.ask_about([tip]);
            self.active.insert(*id);
        }
    }

    /// Requests the lowest broadcasts on offer, unless a request for them is not overdue yet.
    /// Returns the time at which to try again.
    fn request(
        &mut self,
        now: Mono,
        series_id: SeriesId,
        fetch: &mut Fetch,
        next: u64,
    ) -> Option<Mono> {
        for (id, offer) in &mut fetch.offers {
            // An overdue request may still be answered, but no longer keeps other neighbours from
            // being asked.
            if offer.is_overdue(now) && !offer.has_failed {
                offer.has_failed = true;
                self.peers.get_mut(id)?.faults += 1;
            }

            if offer.waiting_since.is_none_or(|(_, end)| end <= next) {
                offer.waiting_since = Some((now, offer.range.end));
            }
        }

        // Several requests may go out: the best candidate need not start lowest, and a request to a
        // neighbour that failed its last one does not hold back the others.
        while let Some(Candidate { start, end, peer, .. }) = self.best_candidate(now, fetch, next) {
            let quota = self.store.quota(now, series_id.author);
            if !quota.has(1, AUTHOR_LIMIT, now) {
                return Some(quota.ready_at(1, AUTHOR_LIMIT));
            }

            for (id, offer) in &mut fetch.offers {
                if *id == peer {
                    offer.request = Some((Transfer::new(start..end), now + self.gossip_time / 8));
                    offer.passed_over_at = None;
                } else if offer.range.end > end && offer.request.is_none() {
                    offer.passed_over_at.get_or_insert(now);
                }
            }

            self.peers.get_mut(&peer)?.queue_pull(series_id, start..end);
            self.active.insert(peer);
        }

        let overdue_at = fetch.lowest_pending().map(|(_, deadline)| deadline);
        if !fetch.is_in_transit(next) {
            return overdue_at;
        }

        let deferred = fetch.offers.keys().filter_map(|id| self.deferred_until(fetch, id));
        deferred.filter(|until| now < *until).chain(overdue_at).min()
    }

    /// Returns the time until which a neighbour behind a full link is not asked for a second copy
    /// of a broadcast. The first copy is probably late for the same reason, and more would keep the
    /// link full.
    fn deferred_until(&self, fetch: &Fetch, id: &MemberId) -> Option<Mono> {
        let delay = self.peers.get(id)?.round_trip.checked_sub(self.max_round_trip)?;
        let (since, _) = fetch.offers.get(id)?.waiting_since?;

        let stalled_at = since.max(fetch.delivered_at) + delay * SLOW_LINK_STALL;
        Some(stalled_at.min(since + delay * SLOW_LINK_TIMEOUT))
    }

    /// Selects a request that starts below all pending ones. Prefers an offer that was passed over,
    /// then the lowest broadcasts, then the neighbour with the fewest faults, and then the oldest
    /// offer.
    fn best_candidate(&self, now: Mono, fetch: &Fetch, next: u64) -> Option<Candidate> {
        let has_capacity = self.buffered_bytes < BROADCAST_WAITING_BYTES;
        let pending = fetch.lowest_pending();
        let is_in_transit = fetch.is_in_transit(next);

        let idle = fetch.offers.iter().filter(|(_, offer)| offer.request.is_none());
        let candidates = idle.filter_map(|(id, offer)| {
            let peer = self.peers.get(id)?;
            let wanted = fetch.wanted(offer, next);
            let is_lower = pending.is_none_or(|(start, _)| wanted.start < start);
            // A full buffer must not block the broadcasts that would allow it to drain.
            let fits = has_capacity || fetch.is_lowest(wanted.start);
            let is_deferred =
                is_in_transit && self.deferred_until(fetch, id).is_some_and(|until| now < until);
            if wanted.is_empty() || !is_lower || !fits || is_deferred {
                return None;
            }

            Some(Candidate {
                passed_over_at: offer.passed_over_at.unwrap_or(Mono::NEVER),
                start: wanted.start,
                faults: peer.faults,
                order: offer.order,
                end: wanted.end,
                peer: *id,
            })
        });
        candidates.min()
    }
}
