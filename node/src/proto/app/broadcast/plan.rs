//! How a run continues: deliver what is next, skip what nobody has, and request the rest.

use super::{AUTHOR_LIMIT, BroadcastEvent, BroadcastState, Due, Validator, fetch::Fetch, peer::PeerState};
use crate::limits::*;
use ifrit_core::{MemberId, Mono, records::RunId};
use std::time::Duration;

/// How long to wait for a gap while a reliable neighbour offers to fill it, in Δ.
const HOPE: u32 = 4;

/// How many parts of one gap are waited for, one after the other. A correct neighbour offers one contiguous
/// range. A liar could block a run by offering one number after the other.
const ISLANDS: u8 = 4;

/// What holds back later broadcasts of a run.
enum Gap {
    /// Wait until then; [`Mono::NEVER`] if nothing is held back.
    Until(Mono),
    /// Nobody has the next ones. Continue with this number.
    Over(u64),
}

impl BroadcastState {
    /// The time after which another neighbour is asked.
    fn patience(&self) -> Duration {
        self.delta / 8
    }

    /// Continues a run that may be incomplete.
    pub(super) fn plan(&mut self, now: Mono, of: RunId, validator: &impl Validator) {
        let Some(mut fetch) = self.fetches.remove(&of) else { return };
        if let Some(at) = fetch.timer.take() {
            self.timers.remove(&(at, Due::Run(of)));
        }
        match self.go_on(now, of, &mut fetch, validator) {
            Some(at) => {
                fetch.timer = Some(at);
                self.timers.insert((at, Due::Run(of)));
                self.fetches.insert(of, fetch);
            }
            None => self.retire(&mut fetch, u64::MAX),
        }
    }

    /// Returns when to continue; `None` if nothing is missing any more, or the run has ended.
    fn go_on(&mut self, now: Mono, of: RunId, fetch: &mut Fetch, validator: &impl Validator) -> Option<Mono> {
        loop {
            let next = self.store.next(of)?;
            self.retire(fetch, next);
            if self.deliver(now, of, fetch, next, validator) {
                continue;
            }
            if fetch.offers.is_empty() && fetch.waiting.is_empty() {
                return None;
            }
            // The author may become known later. Check rarely, because anyone can invent authors.
            let known = validator.knows(&of.author);
            let at = if known { self.ask(now, of, fetch, next) } else { now + self.delta };
            match self.gap(now, of, fetch, next) {
                Gap::Until(hope) => return Some(at.min(hope)),
                Gap::Over(to) => {
                    fetch.blocked = None;
                    self.events.push_back(BroadcastEvent::Missed { of, numbers: next..to });
                    self.store.skip(now, of, to);
                }
            }
        }
    }

    /// Delivers the next broadcasts that have arrived. Returns whether there were any.
    fn deliver(
        &mut self,
        now: Mono,
        of: RunId,
        fetch: &mut Fetch,
        next: u64,
        validator: &impl Validator,
    ) -> bool {
        let mut at = next;
        while let Some(message) = fetch.waiting.remove(&at) {
            self.waiting -= message.signed().bytes().len();
            self.events.push_back(BroadcastEvent::Delivered(message.clone()));
            self.store.append(now, message);
            at += 1;
        }
        if at > next {
            (fetch.blocked, fetch.islands) = (None, 0);
            self.announce(of, fetch, validator);
        }
        at > next
    }

    /// Forgets everything below `next`.
    fn retire(&mut self, fetch: &mut Fetch, next: u64) {
        let old = fetch.offers.iter().filter(|(_, offer)| offer.range.end <= next);
        for id in old.map(|(id, _)| *id).collect::<Vec<_>>() {
            fetch.offers.remove(&id);
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            peer.offers -= 1;
            if peer.overflowed && peer.offers <= BROADCAST_OFFERS_PER_PEER / 2 {
                (peer.overflowed, peer.again) = (false, true);
                self.active.insert(id);
            }
        }
        let asks = fetch.asks.split_off(&next);
        self.release(std::mem::replace(&mut fetch.asks, asks).into_values().flatten());
        let waiting = fetch.waiting.split_off(&next);
        for message in std::mem::replace(&mut fetch.waiting, waiting).into_values() {
            self.waiting -= message.signed().bytes().len();
        }
    }

    /// Decides whether to wait for `next`, while later broadcasts have arrived.
    fn gap(&mut self, now: Mono, of: RunId, fetch: &mut Fetch, next: u64) -> Gap {
        let Some(first) = fetch.waiting.keys().next().copied() else {
            fetch.blocked = None;
            return Gap::Until(Mono::NEVER);
        };
        let since = *fetch.blocked.get_or_insert(now);
        // While this member may not send requests, the neighbours' silence does not count.
        let may_ask =
            self.asked < BROADCAST_PULLS_MAX && self.store.quota(now, of.author).has(1, AUTHOR_LIMIT, now);
        let trusted = |peer: &MemberId| self.peers.get(peer).is_some_and(PeerState::is_trusted);
        let offers = |peer: &MemberId| fetch.offers[peer].range.contains(&next) && trusted(peer);
        if !may_ask && fetch.offers.keys().any(|peer| offers(peer) && !fetch.was_asked(next, peer)) {
            fetch.blocked = None;
            return Gap::Until(now + self.patience());
        }
        let hope = if fetch.offers.keys().any(offers) { HOPE } else { 1 };
        let until = since + self.delta * hope;
        if now < until {
            return Gap::Until(until);
        }
        // Those that did not deliver `next` are not believed about later numbers either.
        let others = |peer: &MemberId| trusted(peer) && !fetch.was_asked(next, peer);
        let offered = fetch.next_offered(next + 1, others).filter(|_| fetch.islands < ISLANDS);
        fetch.islands += u8::from(offered.is_some());
        Gap::Over(offered.unwrap_or(first).min(first))
    }

    /// Requests offered broadcasts, lowest numbers first. Returns when to continue.
    fn ask(&mut self, now: Mono, of: RunId, fetch: &mut Fetch, next: u64) -> Mono {
        let mut again = now + self.delta;
        let (mut from, mut is_next) = (next, true);
        for _ in 0..BROADCAST_WINDOW {
            // No author reaches the last number, but a liar can offer it.
            let offered = fetch.next_offered(from, |_| true).filter(|sequence| *sequence < u64::MAX);
            let Some(sequence) = offered else { break };
            from = sequence + 1;
            if fetch.waiting.contains_key(&sequence) {
                continue;
            }
            let first = std::mem::take(&mut is_next);
            let late = fetch.late_at(sequence, first, self.patience(), &self.peers);
            if let Some(at) = late.filter(|at| *at > now) {
                again = again.min(at);
                continue;
            }
            for id in fetch.blame(sequence) {
                self.asked -= 1;
                self.peers.get_mut(&id).into_iter().for_each(|peer| peer.faults += 1);
            }
            if !self.has_room(fetch, first || late.is_some()) {
                break;
            }
            let quota = self.store.quota(now, of.author);
            if late.is_none() && !quota.has(1, AUTHOR_LIMIT, now) {
                again = again.min(quota.ready_at(1, AUTHOR_LIMIT));
                break;
            }
            let Some(id) = self.choose(fetch, sequence, first) else { continue };
            self.ask_one(now, of, fetch, sequence, id);
            again = again.min(now + self.patience());
        }
        again
    }

    /// Whether there is room for another request. The limit per run does not apply to the next broadcast, or
    /// to one that was requested before.
    fn has_room(&self, fetch: &Fetch, is_next: bool) -> bool {
        let waits = fetch.waiting.len() + fetch.asks.len() >= BROADCAST_WINDOW
            || self.waiting >= BROADCAST_WAITING_BYTES;
        self.asked < BROADCAST_PULLS_MAX && (is_next || !waits)
    }

    /// Chooses among the neighbours that offer it and were not asked: the fewest faults, then the fewest open
    /// requests, then the oldest offer. Each neighbour keeps some room for requests of next broadcasts, so
    /// that these need not wait behind long runs. And some of the total is kept for other neighbours, however
    /// many requests liars leave unanswered.
    fn choose(&self, fetch: &Fetch, sequence: u64, is_next: bool) -> Option<MemberId> {
        let (own, parts) =
            if is_next { (BROADCAST_PULLS_PER_PEER, 4) } else { (BROADCAST_PULLS_PER_PEER * 3 / 4, 8) };
        let limit = fair_share(own, BROADCAST_PULLS_MAX.saturating_sub(self.asked), parts);

        let offers = fetch
            .offers
            .iter()
            .filter(|(id, offer)| offer.range.contains(&sequence) && !fetch.was_asked(sequence, id));
        let free = offers.filter_map(|(id, offer)| {
            let peer = self.peers.get(id).filter(|peer| peer.is_free(limit))?;
            Some(((peer.faults, peer.asked, offer.order), *id))
        });
        free.min().map(|(_, id)| id)
    }

    fn ask_one(&mut self, now: Mono, of: RunId, fetch: &mut Fetch, sequence: u64, id: MemberId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.asked += 1;
        peer.pulls.push_back((of, sequence));
        self.asked += 1;
        fetch.ask(now, sequence, id);
        self.active.insert(id);
    }
}
