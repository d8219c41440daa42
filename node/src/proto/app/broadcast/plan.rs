//! Advances a run: delivers broadcasts in order, skips unavailable ones and requests the rest.

use super::{
    AUTHOR_LIMIT, BroadcastEvent, BroadcastState, Timer, Validator, fetch::Fetch, peer::PeerState,
};
use crate::limits::*;
use ifrit_core::{MemberId, Mono, records::RunId};
use std::time::Duration;

/// Timeout for a gap that a trusted neighbour offers to fill, in multiples of Δ.
const OFFERED_GAP_TIMEOUT: u32 = 4;

/// Maximum number of partial skips within one gap. A correct neighbour offers a single contiguous
/// range, whereas an attacker could stall a run by offering one sequence number at a time.
const PARTIAL_SKIPS_MAX: u8 = 4;

/// The action to take on a gap in a run.
enum Gap {
    /// Wait until this time, which is [`Mono::NEVER`] if no broadcasts are blocked.
    WaitUntil(Mono),
    /// Skip to this sequence number, because the broadcasts before it are unavailable.
    SkipTo(u64),
}

impl BroadcastState {
    /// Returns the timeout after which a request is retried with another neighbour.
    fn request_timeout(&self) -> Duration {
        self.delta / 8
    }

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
            None => self.discard_below(&mut fetch, u64::MAX),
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
            let next = self.store.next(run_id)?;
            self.discard_below(fetch, next);
            if self.deliver(now, run_id, fetch, next, validator) {
                continue;
            }
            if fetch.offers.is_empty() && fetch.buffered.is_empty() {
                return None;
            }
            // An unknown author may become known later. Poll infrequently, since anyone can
            // fabricate author ids.
            let known = validator.knows(&run_id.author);
            let at = if known {
                self.request_missing(now, run_id, fetch, next)
            } else {
                now + self.delta
            };
            match self.check_gap(now, run_id, fetch, next) {
                Gap::WaitUntil(deadline) => return Some(at.min(deadline)),
                Gap::SkipTo(to) => {
                    fetch.blocked_since = None;
                    self.events.push_back(BroadcastEvent::Missed { run_id, numbers: next..to });
                    self.store.skip(now, run_id, to);
                }
            }
        }
    }

    /// Delivers consecutive buffered broadcasts starting at `next`. Returns `true` if any were
    /// delivered.
    fn deliver(
        &mut self,
        now: Mono,
        run_id: RunId,
        fetch: &mut Fetch,
        next: u64,
        validator: &impl Validator,
    ) -> bool {
        let mut at = next;
        while let Some(message) = fetch.buffered.remove(&at) {
            self.buffered_bytes -= message.signed().bytes().len();
            self.events.push_back(BroadcastEvent::Delivered(message.clone()));
            self.store.append(now, message);
            at += 1;
        }
        if at > next {
            fetch.blocked_since = None;
            fetch.partial_skips = 0;
            self.announce(run_id, fetch, validator);
        }
        at > next
    }

    /// Discards offers, requests and buffered broadcasts below `next`.
    fn discard_below(&mut self, fetch: &mut Fetch, next: u64) {
        let old = fetch.offers.iter().filter(|(_, offer)| offer.range.end <= next);
        for id in old.map(|(id, _)| *id).collect::<Vec<_>>() {
            fetch.offers.remove(&id);
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            peer.offers -= 1;
            if peer.overflowed && peer.offers <= BROADCAST_OFFERS_PER_PEER / 2 {
                peer.overflowed = false;
                peer.needs_resync = true;
                self.active.insert(id);
            }
        }
        let requests = fetch.requests.split_off(&next);
        self.release(std::mem::replace(&mut fetch.requests, requests).into_values().flatten());
        let buffered = fetch.buffered.split_off(&next);
        for message in std::mem::replace(&mut fetch.buffered, buffered).into_values() {
            self.buffered_bytes -= message.signed().bytes().len();
        }
    }

    /// Decides whether to keep waiting for `next` when later broadcasts are already buffered.
    fn check_gap(&mut self, now: Mono, run_id: RunId, fetch: &mut Fetch, next: u64) -> Gap {
        let Some(first) = fetch.buffered.keys().next().copied() else {
            fetch.blocked_since = None;
            return Gap::WaitUntil(Mono::NEVER);
        };
        let since = *fetch.blocked_since.get_or_insert(now);
        // The gap timeout does not run while local limits prevent sending requests.
        let can_request = self.in_flight < BROADCAST_PULLS_MAX
            && self.store.quota(now, run_id.author).has(1, AUTHOR_LIMIT, now);
        let trusted = |peer: &MemberId| self.peers.get(peer).is_some_and(PeerState::is_trusted);
        let offers = |peer: &MemberId| fetch.offers[peer].range.contains(&next) && trusted(peer);
        if !can_request
            && fetch.offers.keys().any(|peer| offers(peer) && !fetch.was_requested(next, peer))
        {
            fetch.blocked_since = None;
            return Gap::WaitUntil(now + self.request_timeout());
        }
        let deltas = if fetch.offers.keys().any(offers) { OFFERED_GAP_TIMEOUT } else { 1 };
        let until = since + self.delta * deltas;
        if now < until {
            return Gap::WaitUntil(until);
        }
        // Disregard later offers from neighbours that failed to deliver `next`.
        let is_eligible = |peer: &MemberId| trusted(peer) && !fetch.was_requested(next, peer);
        let offered = if fetch.partial_skips < PARTIAL_SKIPS_MAX {
            fetch.next_offered(next + 1, is_eligible)
        } else {
            None
        };
        fetch.partial_skips += u8::from(offered.is_some());
        Gap::SkipTo(offered.unwrap_or(first).min(first))
    }

    /// Requests offered broadcasts in ascending order. Returns the time at which to resume.
    fn request_missing(&mut self, now: Mono, run_id: RunId, fetch: &mut Fetch, next: u64) -> Mono {
        let mut resume_at = now + self.delta;
        let (mut from, mut is_next) = (next, true);
        for _ in 0..BROADCAST_WINDOW {
            // No author ever reaches `u64::MAX`, but an attacker can offer it.
            let offered =
                fetch.next_offered(from, |_| true).filter(|sequence| *sequence < u64::MAX);
            let Some(sequence) = offered else { break };
            from = sequence + 1;
            if fetch.buffered.contains_key(&sequence) {
                continue;
            }
            let first = std::mem::take(&mut is_next);
            let overdue_at = fetch.overdue_at(sequence, first, self.request_timeout(), &self.peers);
            if let Some(at) = overdue_at.filter(|at| *at > now) {
                resume_at = resume_at.min(at);
                continue;
            }
            for id in fetch.mark_overdue(sequence) {
                self.in_flight -= 1;
                if let Some(peer) = self.peers.get_mut(&id) {
                    peer.faults += 1;
                }
            }
            if !self.has_capacity(fetch, first || overdue_at.is_some()) {
                break;
            }
            let quota = self.store.quota(now, run_id.author);
            if overdue_at.is_none() && !quota.has(1, AUTHOR_LIMIT, now) {
                resume_at = resume_at.min(quota.ready_at(1, AUTHOR_LIMIT));
                break;
            }
            let Some(id) = self.select_peer(fetch, sequence, first) else { continue };
            self.send_request(now, run_id, fetch, sequence, id);
            resume_at = resume_at.min(now + self.request_timeout());
        }
        resume_at
    }

    /// Returns `true` if another request may be sent. Retries and requests for the next broadcast
    /// are exempt from the per-run limit.
    fn has_capacity(&self, fetch: &Fetch, is_next: bool) -> bool {
        let is_full = fetch.buffered.len() + fetch.requests.len() >= BROADCAST_WINDOW
            || self.buffered_bytes >= BROADCAST_WAITING_BYTES;
        self.in_flight < BROADCAST_PULLS_MAX && (is_next || !is_full)
    }

    /// Selects a neighbour that offers `sequence` and has not been asked for it, preferring the
    /// fewest faults, then the fewest outstanding requests, then the oldest offer.
    ///
    /// Part of each neighbour's quota is reserved for next-in-order broadcasts, so that they do not
    /// queue behind long runs. Part of the global quota always remains free, no matter how many
    /// requests attackers leave unanswered.
    fn select_peer(&self, fetch: &Fetch, sequence: u64, is_next: bool) -> Option<MemberId> {
        let (per_peer, parts) = if is_next {
            (BROADCAST_PULLS_PER_PEER, 4)
        } else {
            (BROADCAST_PULLS_PER_PEER * 3 / 4, 8)
        };
        let limit = fair_share(per_peer, BROADCAST_PULLS_MAX.saturating_sub(self.in_flight), parts);

        let offers = fetch.offers.iter().filter(|(id, offer)| {
            offer.range.contains(&sequence) && !fetch.was_requested(sequence, id)
        });
        let free = offers.filter_map(|(id, offer)| {
            let peer = self.peers.get(id).filter(|peer| peer.can_accept_request(limit))?;
            Some(((peer.faults, peer.in_flight, offer.order), *id))
        });
        free.min().map(|(_, id)| id)
    }

    fn send_request(
        &mut self,
        now: Mono,
        run_id: RunId,
        fetch: &mut Fetch,
        sequence: u64,
        id: MemberId,
    ) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.in_flight += 1;
        peer.pulls.push_back((run_id, sequence));
        self.in_flight += 1;
        fetch.request(now, sequence, id);
        self.active.insert(id);
    }
}
