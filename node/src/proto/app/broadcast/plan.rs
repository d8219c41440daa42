//! Advances a run: delivers broadcasts in order, skips unavailable ones and requests the rest.

use super::{
    AUTHOR_LIMIT, BroadcastEvent, BroadcastState, Timer, Validator,
    fetch::{Fetch, Offer, Transfer},
    peer::PeerState,
    store::{Stamp, size},
};
use crate::limits::*;
use ifrit_core::{MemberId, Mono, records::RunId};

/// Timeout for a gap that a trusted neighbour offers to fill, in multiples of Δ.
const OFFERED_GAP_TIMEOUT: u32 = 4;

impl BroadcastState {
    /// Advances a possibly incomplete run and reschedules its timer.
    pub(super) fn plan(&mut self, now: Mono, run_id: RunId, validator: &impl Validator) {
        let Some(mut fetch) = self.fetches.remove(&run_id) else { return };
        if let Some(at) = fetch.timer.take() {
            self.timers.remove(&(at, Timer::Run(run_id)));
        }
        match self.advance(now, run_id, &mut fetch, validator) {
            Some(at) => {
                fetch.timer = Some(at);
                self.timers.insert((at, Timer::Run(run_id)));
                self.fetches.insert(run_id, fetch);
            }
            None => {
                self.buffered_bytes -=
                    fetch.buffered.values().map(|(_, it)| size(it)).sum::<usize>();
                self.discard_offers(run_id, &mut fetch, u64::MAX);
            }
        }
    }

    /// Makes as much progress as possible. Returns the time at which to resume, or `None` if the
    /// run is up to date or has ended.
    fn advance(
        &mut self,
        now: Mono,
        run_id: RunId,
        fetch: &mut Fetch,
        validator: &impl Validator,
    ) -> Option<Mono> {
        loop {
            let next = self.deliver(now, run_id, fetch, validator)?;
            self.discard_offers(run_id, fetch, next);
            if fetch.offers.is_empty() && fetch.buffered.is_empty() {
                return None;
            }
            // An unknown author may become known later. Poll infrequently, since anyone can
            // fabricate author ids.
            let is_known = validator.knows(&run_id.author);
            let resume_at = if is_known { self.request(now, run_id, fetch, next) } else { None };
            let resume_at = resume_at.unwrap_or(now + self.delta);
            let deadline = self.gap_deadline(now, run_id, fetch, next);
            let Some((&first, (_, message))) =
                fetch.buffered.first_key_value().filter(|_| deadline <= now)
            else {
                return Some(resume_at.min(deadline));
            };
            let starts = || fetch.offers.values().map(|offer| (offer.range.start, offer.is_start));
            let is_undisputed = starts().all(|(start, _)| start >= first)
                && starts().any(|start| start == (first, true));
            let is_history =
                next == 0 && (is_undisputed || fetch.is_start_by(&run_id.author, first));
            if !is_history {
                self.events.push_back(BroadcastEvent::missed(message, next..first));
            }
            let sent = if is_history { self.since } else { Stamp::at(now) };
            self.store.skip(now, run_id, first, sent);
        }
    }

    /// Delivers the buffered broadcasts that are next in order. Returns the sequence number after
    /// them, or `None` if the run has ended.
    fn deliver(
        &mut self,
        now: Mono,
        run_id: RunId,
        fetch: &mut Fetch,
        validator: &impl Validator,
    ) -> Option<u64> {
        let first = self.store.next(run_id)?;
        let mut next = first;
        while let Some((sent, message)) = fetch.buffered.remove(&next) {
            self.buffered_bytes -= size(&message);
            self.events.push_back(BroadcastEvent::Delivered(message.clone()));
            self.store.append(now, sent, message);
            next += 1;
        }
        if next > first {
            fetch.blocked_since = None;
            self.announce(run_id, fetch, validator);
        }
        Some(next)
    }

    /// Discards the offers and requests that end at or before `next`.
    fn discard_offers(&mut self, run_id: RunId, fetch: &mut Fetch, next: u64) {
        fetch.offers.retain(|id, offer| {
            offer.request.take_if(|(transfer, _)| transfer.range.end <= next);
            let is_useful = offer.range.end > next;
            if !is_useful
                && self.peers.get_mut(id).is_some_and(|peer| peer.on_offer_removed(run_id))
            {
                self.active.insert(*id);
            }
            is_useful
        });
    }

    /// Returns the time at which to give up on `next`, because later broadcasts are buffered.
    fn gap_deadline(&mut self, now: Mono, run_id: RunId, fetch: &mut Fetch, next: u64) -> Mono {
        let Some(first) = fetch.buffered.keys().next() else { return Mono::NEVER };
        // Only the author's offer ends a newcomer's wait, because a relay may be withholding.
        if next == 0 && fetch.is_start_by(&run_id.author, *first) {
            return now;
        }
        let is_trusted = |id: &MemberId| self.peers.get(id).is_some_and(PeerState::is_trusted);
        let mut offers =
            fetch.offers.iter().filter(|(id, it)| it.range.start < *first && is_trusted(id));
        let deltas = if offers.clone().next().is_some() { OFFERED_GAP_TIMEOUT } else { 1 };
        // The timeout does not run while the author's quota prevents a request.
        let has_quota = self.store.quota(now, run_id.author).has(1, AUTHOR_LIMIT, now);
        if !has_quota && offers.any(|(_, offer)| offer.request.is_none()) {
            fetch.blocked_since = None;
        }
        let deadline = *fetch.blocked_since.get_or_insert(now) + self.delta * deltas;
        // What the author no longer offers is unlikely to be stored elsewhere, and history is not wanted.
        let is_settled = fetch.offers.contains_key(&run_id.author)
            || next == 0 && fetch.offers.values().all(|offer| offer.is_start);
        if is_settled { deadline } else { deadline.max(self.gaps_until) }
    }

    /// Requests the lowest broadcasts on offer, unless a request for them is not overdue yet. Prefers
    /// an offer that was passed over, then the neighbour with the fewest faults, and then the oldest
    /// offer. Returns the time at which to try again.
    fn request(&mut self, now: Mono, run_id: RunId, fetch: &mut Fetch, next: u64) -> Option<Mono> {
        for (id, offer) in &mut fetch.offers {
            let is_overdue = offer.request.as_ref().is_some_and(|(_, deadline)| *deadline <= now);
            if is_overdue && !std::mem::replace(&mut offer.has_failed, true) {
                self.peers.get_mut(id)?.faults += 1;
            }
        }
        let has_capacity = self.buffered_bytes < BROADCAST_WAITING_BYTES;
        loop {
            let pending = fetch.offers.values().filter(|offer| !offer.has_failed);
            let pending = pending.filter_map(|offer| offer.request.as_ref());
            let pending =
                pending.map(|(transfer, deadline)| (transfer.range.start, *deadline)).min();
            let candidate = |(id, offer): (&MemberId, &Offer)| {
                let (wanted, peer) = (fetch.wanted(offer, next), self.peers.get(id)?);
                let is_lower = pending.is_none_or(|(start, _)| wanted.start < start);
                let rank = (offer.passed_over_at.unwrap_or(Mono::NEVER), wanted.start, peer.faults);
                (!wanted.is_empty() && is_lower && (has_capacity || fetch.is_lowest(wanted.start)))
                    .then_some((rank, offer.order, wanted.end, *id))
            };
            let idle = fetch.offers.iter().filter(|(_, offer)| offer.request.is_none());
            let Some(((_, start, _), _, end, id)) = idle.filter_map(candidate).min() else {
                return pending.map(|(_, deadline)| deadline);
            };
            let quota = self.store.quota(now, run_id.author);
            if !quota.has(1, AUTHOR_LIMIT, now) {
                return Some(quota.ready_at(1, AUTHOR_LIMIT));
            }
            for (other, offer) in &mut fetch.offers {
                if *other == id {
                    offer.request = Some((Transfer::new(start..end), now + self.delta / 8));
                    offer.passed_over_at = None;
                } else if offer.range.end > end && offer.request.is_none() {
                    offer.passed_over_at.get_or_insert(now);
                }
            }
            self.peers.get_mut(&id)?.queue_pull(run_id, start..end);
            self.active.insert(id);
        }
    }
}
