//! Reliable broadcast: every correct member delivers the broadcasts of an author once, in order.
//!
//! The author signs each broadcast, and relays pass it on unchanged. So a relay can withhold a broadcast but
//! not alter it. Each member announces to some ring neighbours which numbers of a run it has
//! ([`RelayFrame::Range`]), and they request what they lack. Thus each member receives a body about once.
//! Catching up after a partition, a restart or a late join works the same way: it starts with the
//! announcements of all runs to a new neighbour. A broadcast needs one path of correct members from author to
//! receiver, and the rings provide it.
//!
//! **Whom a member tells.** The hash of a broadcast chooses the rings, the same for all members. A member tells
//! the next one on [`TOLD_AT_ONCE`] rings at once, so each is told by as many as it tells. If all of these lie
//! or are silent, which happens to one member of 1000 when a tenth of them lies, it hears from the members
//! before it on [`TOLD_LATER`] further rings. These only name the broadcast ([`RelayFrame::Tips`]), in the
//! packet of their next ping: 8 bytes, to which a member that knows the broadcast does not answer.
//!
//! If a relay does not answer within Δ/8, another one is asked. A relay that sends invalid data is ignored
//! for a while. Neither can block a broadcast, because only a verified one counts (R10). Numbers that no
//! member has any more are reported as missed. That happens when later numbers of the run have arrived and
//! the gap has not closed within Δ, or within 4Δ if a reliable neighbour still offers the missing ones. If an
//! author crashes before anyone has fetched its last broadcasts, nobody can know about them.
//!
//! Each receiver limits the rate of an author on its own, with a token bucket. Broadcasts beyond the rate are
//! fetched later and delay no other author.
//!
//! **Not guaranteed:** if an author signs two bodies with the same number, members may deliver different
//! ones. Each delivers one. A member that sees both reports it.
//!
//! Broadcasts older than the retention time are never delivered, even if a neighbour still has them.
//! Otherwise a member that is new, or has forgotten what it delivered, would take them for new.
//!
//! This is a state machine without links or clocks: [`RelayFrame`]s go in and out.

mod fetch;
mod frame;
mod peer;
mod plan;
mod relay;
mod store;
#[cfg(test)]
mod tests;

use self::{
    fetch::{BodyRequest, Fetch, Offer},
    peer::{PeerState, Upload},
    store::MessageStore,
};
pub(super) use self::{
    frame::{FrameReader, RelayFrame},
    relay::Relay,
};
use crate::limits::*;
use ifrit_core::{
    MemberId, Mono, Now, Wall,
    crypto::{Signature, Signed},
    internals::{RateLimit, TokenBucket},
    params::NetworkParams,
    records::{BroadcastMessage, BroadcastMessageError, RunId},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    time::Duration,
};

/// Bytes accepted from one author.
const AUTHOR_LIMIT: RateLimit = RateLimit::per_second(BROADCAST_BURST, BROADCAST_RATE);
/// Bytes sent to one neighbour.
const UPLOAD_LIMIT: RateLimit = RateLimit::per_second(BROADCAST_GIVEN_BURST, BROADCAST_GIVEN_RATE);

/// Time between two searches for broadcasts that were kept long enough.
const TIDY_PERIOD: Duration = Duration::from_secs(10);

/// How many neighbours learn of a broadcast at once. With two, every hundredth member would have to wait for a
/// ping when a tenth of all members lies; each further one costs an eighth of a body of 1 KiB.
const TOLD_AT_ONCE: usize = 3;

/// How many further ones learn of it with the next ping. Among 1000 members, some member has only liars before
/// it on all these rings in one broadcast of 10⁶.
const TOLD_LATER: usize = 6;

/// What the state machine asks about the members.
pub(crate) trait Validator {
    /// Whether the author's certificate is known and its note has not expired.
    fn knows(&self, author: &MemberId) -> bool;
    /// Whether the author has signed the message.
    fn verifies(&self, message: &BroadcastMessage) -> bool;
    /// Whether the message is too old to be delivered, or its time is in the future.
    fn is_untimely(&self, message: &BroadcastMessage) -> bool;
    /// The next member on a ring that is live or degraded.
    fn successor(&self, ring: u8) -> Option<MemberId>;
}

/// Whether a message is older than the retention time, or its author's clock is too far ahead.
pub(crate) fn untimely(network: &NetworkParams, now: Wall, message: &BroadcastMessage) -> bool {
    let allowance = Duration::from_secs(network.max_clock_skew_s.into());
    message.at() > now + allowance || message.at() + BROADCAST_KEPT_TIME + allowance < now
}

/// What the state machine reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BroadcastEvent {
    /// The next broadcast of a run.
    Delivered(BroadcastMessage),
    /// Broadcasts of a run that nobody has any more.
    Missed { of: RunId, numbers: Range<u64> },
    /// The author has signed two bodies with the same number. Reported once per run.
    Equivocation { of: RunId, ours: Signed, theirs: Signed },
    /// A relay sent something that is not a broadcast, or has no valid signature.
    Garbage { relay: MemberId },
}

/// Timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    Run(RunId),
    Peer(MemberId),
}

/// All broadcasts of one member.
#[derive(Debug)]
pub(crate) struct BroadcastState {
    network: NetworkParams,
    me: MemberId,
    delta: Duration,
    /// The current run of this member.
    mine: Option<RunId>,
    store: MessageStore,
    fetches: BTreeMap<RunId, Fetch>,
    peers: BTreeMap<MemberId, PeerState>,
    timers: BTreeSet<(Mono, Due)>,
    /// Peers for which there may be frames.
    active: BTreeSet<MemberId>,
    events: VecDeque<BroadcastEvent>,
    /// Counts offers, to order them.
    offers: u64,
    /// Requests in progress that are not overdue.
    asked: usize,
    /// Bytes of broadcasts that wait for earlier ones.
    waiting: usize,
    /// Remaining upload quotas of neighbours that have gone, so that reconnecting does not refill a quota.
    spent: BTreeMap<MemberId, TokenBucket>,
    tidy_at: Mono,
}

impl BroadcastState {
    pub(crate) fn new(network: NetworkParams, me: MemberId, kept: usize) -> Self {
        Self {
            network,
            me,
            delta: network.delta(),
            mine: None,
            store: MessageStore::new(kept),
            fetches: BTreeMap::new(),
            peers: BTreeMap::new(),
            timers: BTreeSet::new(),
            active: BTreeSet::new(),
            events: VecDeque::new(),
            offers: 0,
            asked: 0,
            waiting: 0,
            spent: BTreeMap::new(),
            tidy_at: Mono::default(),
        }
    }

    /// Bytes kept for others.
    pub(crate) fn kept(&self) -> usize {
        self.store.bytes()
    }

    /// Broadcasts `bytes` and returns the number, or an error with the time when there is room again. `run`
    /// is an epoch of this run; only that of the first call counts.
    pub(crate) fn publish(
        &mut self,
        Now { mono: now, wall }: Now,
        run: u64,
        bytes: &[u8],
        sign: impl FnOnce(&[u8]) -> Signature,
        validator: &impl Validator,
    ) -> Result<u64, Mono> {
        let of = *self.mine.get_or_insert(RunId { author: self.me, run });
        let quota = self.store.quota(now, self.me);
        if !quota.has(1, AUTHOR_LIMIT, now) {
            return Err(quota.ready_at(1, AUTHOR_LIMIT));
        }
        quota.take((bytes.len() + BROADCAST_OVERHEAD) as u64, AUTHOR_LIMIT, now);
        // If this ends an earlier run of this member, nothing is lost.
        self.open(now, of);
        let sequence = self.store.range(of).0.end;
        self.store.append(now, BroadcastMessage::new(&self.network, of, sequence, wall, bytes, sign));
        self.announce(of, &Fetch::default(), validator);
        Ok(sequence)
    }

    /// A member is a neighbour again. It may have missed what others were told meanwhile.
    pub(crate) fn back(&mut self, id: &MemberId) {
        if let Some(peer) = self.peers.get_mut(id) {
            self.store.runs().for_each(|of| peer.tell(of));
            self.active.insert(*id);
        }
    }

    /// A ping to a neighbour is about to leave. What it should know by now goes into the same packet.
    pub(crate) fn on_ping(&mut self, to: &MemberId) {
        if self.peers.get_mut(to).is_some_and(PeerState::on_ping) {
            self.active.insert(*to);
        }
    }

    /// A neighbour is connected.
    pub(crate) fn up(&mut self, id: MemberId) {
        if self.peers.contains_key(&id) {
            return;
        }
        let mut peer = PeerState::new();
        if let Some(uploaded) = self.spent.remove(&id) {
            peer.uploaded = uploaded;
        }
        self.store.runs().for_each(|of| peer.tell(of));
        self.peers.insert(id, peer);
        self.active.insert(id);
    }

    /// A neighbour is disconnected. Its open requests go to others.
    pub(crate) fn down(&mut self, now: Mono, id: &MemberId, validator: &impl Validator) {
        let lost = self.forsake(id);
        if let Some(peer) = self.peers.remove(id)
            && !peer.uploaded.is_full(now)
        {
            self.spent.insert(*id, peer.uploaded);
        }
        self.active.remove(id);
        lost.into_iter().for_each(|of| self.plan(now, of, validator));
    }

    /// Handles a frame of a neighbour.
    pub(crate) fn receive(
        &mut self,
        now: Mono,
        from: MemberId,
        frame: RelayFrame,
        validator: &impl Validator,
    ) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        match frame {
            RelayFrame::Pull { of, from: first, count } => self.on_pull(from, of, first, count),
            RelayFrame::Again => {
                peer.retell = true;
                let at = peer.retell_at.max(now);
                self.timers.insert((at, Due::Peer(from)));
            }
            RelayFrame::Unknown(tips) => {
                tips.iter().filter_map(|tip| self.store.run_of(tip)).for_each(|of| peer.tell(of));
                self.active.insert(from);
            }
            _ if peer.deaf_until.is_some() => {}
            RelayFrame::Tips(mut tips) => {
                tips.retain(|tip| self.store.run_of(tip).is_none());
                // What does not fit is found by asking for everything.
                peer.unknown.extend(tips);
                if peer.unknown.len() > frame::TIPS_MAX {
                    peer.unknown.truncate(frame::TIPS_MAX);
                    peer.again = true;
                }
                self.active.insert(from);
            }
            RelayFrame::Range { of, first, next, tip } => {
                self.on_range(now, from, of, first..next, tip, validator)
            }
            RelayFrame::Body(bytes) => self.on_body(now, from, &bytes, validator),
        }
    }

    /// When [`BroadcastState::wake`] has something to do.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let tidy = (self.store.bytes() > 0).then_some(self.tidy_at);
        self.timers.first().map(|(at, _)| *at).into_iter().chain(tidy).min()
    }

    /// Handles the timers.
    pub(crate) fn wake(&mut self, now: Mono, validator: &impl Validator) {
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, due)) = self.timers.pop_first() else { break };
            match due {
                Due::Run(of) => self.plan(now, of, validator),
                Due::Peer(id) => self.peer_due(now, id),
            }
        }
        if self.tidy_at <= now {
            self.tidy_at = now + TIDY_PERIOD;
            let memory = BROADCAST_KEPT_TIME + 2 * Duration::from_secs(self.network.max_clock_skew_s.into());
            self.store.tidy(now, memory, validator);
            self.spent.retain(|_, uploaded| !uploaded.is_full(now));
        }
    }

    /// The next report.
    pub(crate) fn next_event(&mut self) -> Option<BroadcastEvent> {
        self.events.pop_front()
    }

    /// A neighbour for which there may be frames. Take them until there are none, now or when it can receive
    /// more.
    pub(crate) fn next_active(&mut self) -> Option<MemberId> {
        self.active.pop_first()
    }

    /// The next announcement or broadcast for a neighbour.
    pub(crate) fn next_content(&mut self, now: Mono, to: &MemberId) -> Option<RelayFrame> {
        loop {
            let peer = self.peers.get_mut(to)?;
            if peer.wants_content() && !peer.uploaded.has(1, UPLOAD_LIMIT, now) {
                self.timers.insert((peer.uploaded.ready_at(1, UPLOAD_LIMIT), Due::Peer(*to)));
                return None;
            }
            let unnamed = peer.take_unnamed();
            let kept =
                unnamed.into_iter().map(|of| self.store.range(of)).filter(|(range, _)| !range.is_empty());
            let tips: Vec<_> = kept.map(|(_, tip)| tip).collect();
            if !tips.is_empty() {
                peer.uploaded.take(tips.as_flattened().len() as u64, UPLOAD_LIMIT, now);
                return Some(RelayFrame::Tips(tips));
            }
            if let Some(of) = peer.next_untold() {
                let (range, tip) = self.store.range(of);
                let offer = self.fetches.get(&of).and_then(|fetch| fetch.offers.get(to));
                if range.is_empty() || offer.is_some_and(|offer| offer.range.end >= range.end) {
                    continue;
                }
                peer.uploaded.take(RelayFrame::RANGE_BYTES as u64, UPLOAD_LIMIT, now);
                return Some(RelayFrame::Range { of, first: range.start, next: range.end, tip });
            }
            let (of, sequence) = match peer.uploads.pop_front()? {
                Upload::Body(of, sequence) => (of, sequence),
                Upload::Range(of) => {
                    let (range, tip) = self.store.range(of);
                    peer.uploaded.take(BROADCAST_OVERHEAD as u64, UPLOAD_LIMIT, now);
                    return Some(RelayFrame::Range { of, first: range.start, next: range.end, tip });
                }
            };
            match self.store.get(of, sequence) {
                Some(message) => {
                    peer.uploaded.take(message.signed().bytes().len() as u64, UPLOAD_LIMIT, now);
                    return Some(RelayFrame::Body(message.signed().bytes().to_vec()));
                }
                None => {
                    // One answer is enough for everything of this run that is not available here: the range
                    // that is.
                    let store = &self.store;
                    let is_answered = |give: &Upload| matches!(give, Upload::Body(run, number) if *run == of && store.get(of, *number).is_none());
                    peer.uploads.retain(|give| !is_answered(give));
                    peer.uploads.push_front(Upload::Range(of));
                }
            }
        }
    }

    /// The next request to a neighbour.
    pub(crate) fn next_pull(&mut self, of: &MemberId) -> Option<RelayFrame> {
        let peer = self.peers.get_mut(of)?;
        if std::mem::take(&mut peer.again) {
            return Some(RelayFrame::Again);
        }
        if !peer.unknown.is_empty() {
            return Some(RelayFrame::Unknown(std::mem::take(&mut peer.unknown)));
        }
        let (of, from) = peer.pulls.pop_front()?;
        let mut count = 1;
        while peer.pulls.front() == Some(&(of, from + u64::from(count))) {
            peer.pulls.pop_front();
            count += 1;
        }
        Some(RelayFrame::Pull { of, from, count })
    }

    fn on_pull(&mut self, from: MemberId, of: RunId, first: u64, count: u32) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let room = BROADCAST_PULLS_PER_PEER.saturating_sub(peer.uploads.len());
        // A neighbour that requests more than allowed will request the rest again.
        let count = u64::from(count).min(room as u64);
        peer.uploads.extend((first..first.saturating_add(count)).map(|sequence| Upload::Body(of, sequence)));
        self.active.insert(from);
    }

    fn on_range(
        &mut self,
        now: Mono,
        from: MemberId,
        of: RunId,
        range: Range<u64>,
        tip: frame::Tip,
        validator: &impl Validator,
    ) {
        let Some(next) = self.store.next(of).filter(|_| self.mine != Some(of)) else { return };
        if range.end >= next
            && let Some(peer) = self.peers.get_mut(&from)
        {
            peer.untell(of);
        }
        // An empty range offers nothing, wherever it begins.
        if range.end <= next || range.is_empty() {
            self.doubt(from, of, range.clone().next_back(), tip);
            if self.withdraw(&from, of, &range) {
                self.plan(now, of, validator);
            }
            return;
        }
        let lost = self.fetches.entry(of).or_default().unask_all(&from, &range);
        self.release(lost);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let fetch = self.fetches.entry(of).or_default();
        if let Some(offer) = fetch.offers.get_mut(&from) {
            offer.range = range;
        } else if peer.offers < BROADCAST_OFFERS_PER_PEER {
            peer.offers += 1;
            self.offers += 1;
            fetch.offers.insert(from, Offer { range, order: self.offers });
        } else {
            peer.overflowed = true;
        }
        self.plan(now, of, validator);
    }

    fn on_body(&mut self, now: Mono, from: MemberId, bytes: &[u8], validator: &impl Validator) {
        let message = match BroadcastMessage::parse(bytes, &self.network) {
            Ok(message) => message,
            Err(BroadcastMessageError::NewerVersion | BroadcastMessageError::OtherNetwork) => return,
            Err(BroadcastMessageError::Malformed) => return self.garbage(now, from, validator),
        };
        let (of, sequence) = (message.run_id(), message.sequence());
        let ask = self.fetches.get_mut(&of).and_then(|fetch| fetch.unask(sequence, &from));
        let Some(ask) = ask else { return self.compare(now, from, &message, validator) };
        self.release([ask]);
        if !validator.knows(&of.author) {
            // The author left the view after the request, which is no relay's fault (R10).
            return self.plan(now, of, validator);
        }
        if validator.is_untimely(&message) {
            // Treat it as missing. A correct neighbour has dropped it, too.
            self.forgo(&from, of, sequence);
            return self.plan(now, of, validator);
        }
        if !validator.verifies(&message) {
            self.garbage(now, from, validator);
            return self.plan(now, of, validator);
        }
        self.peers.get_mut(&from).into_iter().for_each(|peer| peer.gave(now));
        self.store.quota(now, of.author).take(
            (message.bytes().len() + BROADCAST_OVERHEAD) as u64,
            AUTHOR_LIMIT,
            now,
        );
        if let Some(fetch) = self.fetches.get_mut(&of) {
            self.waiting += message.signed().bytes().len();
            fetch.waiting.insert(sequence, message);
            let others = fetch.asks.remove(&sequence).unwrap_or_default();
            self.release(others);
        }
        self.open(now, of);
        self.plan(now, of, validator);
    }

    /// Checks a broadcast that was not requested, or no longer. It may be late, or differ from the delivered
    /// one.
    fn compare(&mut self, now: Mono, from: MemberId, message: &BroadcastMessage, validator: &impl Validator) {
        let (of, sequence) = (message.run_id(), message.sequence());
        let fetch = self.fetches.get(&of);
        let waits = fetch.and_then(|fetch| fetch.waiting.get(&sequence));
        let Some(ours) = self.store.get(of, sequence).or(waits).map(BroadcastMessage::signed) else { return };
        if ours.body() == message.signed().body()
            || self.store.is_equivocated(of)
            || !validator.knows(&of.author)
        {
            return;
        }
        let told = BroadcastEvent::Equivocation { of, ours: ours.clone(), theirs: message.signed().clone() };
        if !validator.verifies(message) {
            self.garbage(now, from, validator);
        } else if self.store.equivocated(of) {
            self.events.push_back(told);
        }
    }

    /// If a neighbour's tip differs from ours, requests its body, to prove that the author has signed two.
    fn doubt(&mut self, from: MemberId, of: RunId, last: Option<u64>, tip: frame::Tip) {
        let Some(last) = last else { return };
        let differs = self.store.get(of, last).is_some_and(|ours| store::tip(ours) != tip);
        let Some(peer) = self.peers.get_mut(&from).filter(|_| differs) else { return };
        if peer.doubts < BROADCAST_DOUBTS_MAX {
            peer.doubts += 1;
            peer.pulls.push_back((of, last));
            self.active.insert(from);
        }
    }

    /// A relay has sent invalid data. Ignores it for a while.
    fn garbage(&mut self, now: Mono, from: MemberId, validator: &impl Validator) {
        self.events.push_back(BroadcastEvent::Garbage { relay: from });
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let until = peer.deafen(now);
        self.timers.insert((until, Due::Peer(from)));
        for of in self.forsake(&from) {
            self.plan(now, of, validator);
        }
    }

    fn peer_due(&mut self, now: Mono, id: MemberId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.deaf_until.is_some_and(|until| until <= now) {
            peer.deaf_until = None;
            peer.again = true;
        }
        if peer.retell && peer.retell_at <= now {
            (peer.retell, peer.retell_at) = (false, now + self.delta);
            self.store.runs().for_each(|of| peer.tell(of));
        }
        self.active.insert(id);
    }

    /// Announces a run to the next members on some rings, except those that have announced the same.
    fn announce(&mut self, of: RunId, fetch: &Fetch, validator: &impl Validator) {
        let (range, tip) = self.store.range(of);
        let rings = self.network.rings;
        let mut told = Vec::with_capacity(TOLD_AT_ONCE + TOLD_LATER);
        for ring in (0..rings).cycle().skip(usize::from(tip[0] % rings)).take(rings.into()) {
            let next = validator.successor(ring).filter(|id| !told.contains(id));
            let Some(id) = next.filter(|_| told.len() < TOLD_AT_ONCE + TOLD_LATER) else { continue };
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            let has_same = fetch.offers.get(&id).is_some_and(|offer| offer.range.end >= range.end);
            match told.len() {
                _ if has_same => {}
                0..TOLD_AT_ONCE => {
                    peer.tell(of);
                    self.active.insert(id);
                }
                _ => peer.name(of),
            }
            told.push(id);
        }
    }

    /// Makes room for a run. If an older run ends for that, reports what is missing of it.
    fn open(&mut self, now: Mono, of: RunId) {
        let Some((ended, next)) = self.store.open(now, of) else { return };
        let Some(fetch) = self.fetches.get(&ended) else { return };
        if let Some((last, _)) = fetch.waiting.last_key_value() {
            self.events.push_back(BroadcastEvent::Missed { of: ended, numbers: next..last + 1 });
        }
    }

    /// Withdraws a neighbour's offers and the requests to it. Returns the runs concerned.
    fn forsake(&mut self, id: &MemberId) -> Vec<RunId> {
        let of = |fetch: &Fetch| fetch.offers.contains_key(id);
        let runs: Vec<_> = self.fetches.iter().filter(|(_, fetch)| of(fetch)).map(|(of, _)| *of).collect();
        runs.into_iter().filter(|of| self.withdraw(id, *of, &(0..0))).collect()
    }

    /// Stops counting these requests.
    fn release(&mut self, asks: impl IntoIterator<Item = BodyRequest>) {
        for ask in asks {
            self.asked -= usize::from(!ask.blamed);
            self.peers.get_mut(&ask.peer).into_iter().for_each(|peer| peer.asked -= 1);
        }
    }

    /// A neighbour's offer now begins after `sequence`.
    fn forgo(&mut self, id: &MemberId, of: RunId, sequence: u64) {
        let offer = self.fetches.get_mut(&of).and_then(|fetch| fetch.offers.get_mut(id));
        let Some(offer) = offer.filter(|offer| offer.range.contains(&sequence)) else { return };
        offer.range.start = sequence + 1;
        if offer.range.is_empty() {
            self.withdraw(id, of, &(0..0));
        }
    }

    /// A neighbour offers no more than `range` of a run, all of which is known. Returns whether it had
    /// offered more.
    fn withdraw(&mut self, id: &MemberId, of: RunId, range: &Range<u64>) -> bool {
        let Some(fetch) = self.fetches.get_mut(&of) else { return false };
        let lost = fetch.unask_all(id, range);
        let offered = fetch.offers.remove(id).is_some();
        self.release(lost);
        if let Some(peer) = self.peers.get_mut(id) {
            peer.offers -= usize::from(offered);
        }
        offered
    }

    /// Entries of all collections, and bytes kept or waiting.
    #[cfg(test)]
    fn load(&self) -> (usize, usize) {
        let peers: usize = self.peers.values().map(PeerState::entries).sum();
        (peers + self.fetches.len() + self.timers.len(), self.store.bytes() + self.waiting)
    }
}
