//! Reliable broadcast: every correct member delivers each author's broadcasts exactly once and in
//! order.
//!
//! The author signs each broadcast and relays forward it unchanged, so a relay can withhold a
//! broadcast but not alter it. Each member announces the sequence numbers it stores for each run to
//! some of its ring neighbours ([`RelayFrame::Range`]), which request the ones they are missing.
//! Each member therefore receives each body about once. Catching up after a partition, restart or
//! late join uses the same mechanism: all runs are announced to a new neighbour. Delivery requires
//! one path of correct members from author to receiver, which the rings provide.
//!
//! **Fan-out.** The hash of a broadcast selects the rings, so all members use the same ones. A
//! member immediately notifies its successors on [`EAGER_FANOUT`] rings, which makes fan-in equal
//! to fan-out. If 10 % of members are Byzantine, about one member in 1000 has only Byzantine or
//! silent predecessors on those rings. As a fallback, predecessors on [`LAZY_FANOUT`] further rings
//! piggyback the broadcast's 8-byte tip ([`RelayFrame::Tips`]) on their next ping. A member that
//! already has the broadcast does not respond.
//!
//! If a relay does not respond within Δ/8, the request is sent to another relay. A relay that sends
//! invalid data is temporarily ignored. Neither fault can block a broadcast, because only verified
//! broadcasts count (R10). Broadcasts that are no longer stored anywhere are reported as missed.
//! This happens when later broadcasts of the run have arrived and the gap is not filled within Δ,
//! or within 4Δ if a trusted neighbour still offers the missing ones. If an author crashes before
//! any member has fetched its last broadcasts, their loss is undetectable.
//!
//! Each receiver independently rate-limits each author with a token bucket. Broadcasts over the
//! limit are fetched later and do not delay other authors.
//!
//! **Not guaranteed:** if an author equivocates by signing two bodies with the same sequence
//! number, members may disagree on which one they deliver. Each member delivers only one, and
//! reports the equivocation if it sees both.
//!
//! Broadcasts older than the retention time are never delivered, even if a neighbour still stores
//! them. This prevents replays to members that are new or have lost their delivery state.
//!
//! This module is a sans-IO state machine that consumes and produces [`RelayFrame`]s.

mod drain;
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

/// Rate limit on bytes accepted from each author.
const AUTHOR_LIMIT: RateLimit = RateLimit::per_second(BROADCAST_BURST, BROADCAST_RATE);
/// Rate limit on bytes sent to each neighbour.
const UPLOAD_LIMIT: RateLimit =
    RateLimit::per_second(BROADCAST_UPLOAD_BURST, BROADCAST_UPLOAD_RATE);

/// Interval between sweeps for expired broadcasts.
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);

/// Number of neighbours notified of a broadcast immediately. With a fan-out of two, 1 % of members
/// would have to wait for a ping when 10 % are Byzantine. Each additional neighbour costs an eighth
/// as much traffic as a 1 KiB body.
const EAGER_FANOUT: usize = 3;

/// Number of additional neighbours notified with the next ping. With 1000 members, only one
/// broadcast in 10⁶ leaves some member with Byzantine predecessors on all selected rings.
const LAZY_FANOUT: usize = 6;

/// Membership queries and message validation needed by the state machine.
pub(crate) trait Validator {
    /// Returns `true` if the author's certificate is known and its note has not expired.
    fn knows(&self, author: &MemberId) -> bool;
    /// Returns `true` if the message carries a valid signature from its author.
    fn verifies(&self, message: &BroadcastMessage) -> bool;
    /// Returns `true` if the message is too old to deliver or its timestamp is in the future.
    fn is_untimely(&self, message: &BroadcastMessage) -> bool;
    /// Returns the first successor on `ring` that is not skippable.
    fn successor(&self, ring: u8) -> Option<MemberId>;
}

/// Returns `true` if a message is older than the retention time or its timestamp is too far in the
/// future.
pub(crate) fn untimely(network: &NetworkParams, now: Wall, message: &BroadcastMessage) -> bool {
    let max_clock_skew = network.max_clock_skew();
    message.at() > now + max_clock_skew || message.at() + BROADCAST_RETENTION + max_clock_skew < now
}

/// An event emitted by the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum BroadcastEvent {
    /// The next broadcast of a run.
    Delivered(BroadcastMessage),
    /// Broadcasts of a run that are no longer available from any member.
    Missed { run_id: RunId, numbers: Range<u64> },
    /// The author signed two bodies with the same sequence number. Reported once per run.
    Equivocation { run_id: RunId, ours: Signed, theirs: Signed },
    /// A relay sent a malformed broadcast or one with an invalid signature.
    InvalidData { relay: MemberId },
}

/// Identifies the run or peer that a timer belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Run(RunId),
    Peer(MemberId),
}

/// The local member's broadcast state machine.
#[derive(Debug)]
pub(crate) struct BroadcastState {
    network: NetworkParams,
    me: MemberId,
    delta: Duration,
    /// The local member's current run.
    local_run: Option<RunId>,
    /// The position in the local run that each neighbour has confirmed, among those that were
    /// asked.
    confirmed: BTreeMap<MemberId, u64>,
    /// The end of the range of local broadcasts sent to any neighbour, and when it was sent.
    uploaded: (u64, Mono),
    store: MessageStore,
    fetches: BTreeMap<RunId, Fetch>,
    peers: BTreeMap<MemberId, PeerState>,
    timers: BTreeSet<(Mono, Timer)>,
    /// Peers that may have frames waiting to be sent.
    active: BTreeSet<MemberId>,
    events: VecDeque<BroadcastEvent>,
    /// Counter used to order offers by arrival.
    offer_counter: u64,
    /// Number of outstanding requests that are not overdue.
    in_flight: usize,
    /// Total size of the broadcasts buffered out of order.
    buffered_bytes: usize,
    /// Upload quotas of disconnected neighbours, retained so that reconnecting does not refill a
    /// quota.
    saved_quotas: BTreeMap<MemberId, TokenBucket>,
    prune_at: Mono,
}

impl BroadcastState {
    pub(crate) fn new(network: NetworkParams, me: MemberId, capacity: usize) -> Self {
        Self {
            network,
            me,
            delta: network.delta(),
            local_run: None,
            confirmed: BTreeMap::new(),
            uploaded: (0, Mono::default()),
            store: MessageStore::new(capacity),
            fetches: BTreeMap::new(),
            peers: BTreeMap::new(),
            timers: BTreeSet::new(),
            active: BTreeSet::new(),
            events: VecDeque::new(),
            offer_counter: 0,
            in_flight: 0,
            buffered_bytes: 0,
            saved_quotas: BTreeMap::new(),
            prune_at: Mono::default(),
        }
    }

    /// Returns the maximum number of bytes stored for relaying.
    pub(crate) fn capacity(&self) -> usize {
        self.store.capacity()
    }

    /// Returns the number of bytes stored for relaying.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.store.bytes()
    }

    /// Broadcasts `bytes` and returns its sequence number or, if rate-limited, the time at which to
    /// retry. `run` is an epoch from the current run; it is ignored after the first call.
    pub(crate) fn publish(
        &mut self,
        Now { mono: now, wall }: Now,
        run: u64,
        (name, bytes): (&str, &[u8]),
        sign: impl FnOnce(&[u8]) -> Signature,
        validator: &impl Validator,
    ) -> Result<u64, Mono> {
        let run_id = *self.local_run.get_or_insert(RunId { author: self.me, run });
        let quota = self.store.quota(now, self.me);
        if !quota.has(1, AUTHOR_LIMIT, now) {
            return Err(quota.ready_at(1, AUTHOR_LIMIT));
        }
        quota.take((bytes.len() + BROADCAST_OVERHEAD) as u64, AUTHOR_LIMIT, now);
        // Opening the run may end an earlier local run, but no broadcasts are lost.
        self.open(now, run_id);
        let sequence = self.store.range(run_id).0.end;
        self.store.append(
            now,
            BroadcastMessage::new(&self.network, run_id, sequence, wall, (name, bytes), sign),
        );
        self.announce(run_id, &Fetch::default(), validator);
        Ok(sequence)
    }

    /// Re-announces all runs to a member that has become a neighbour again and may have missed
    /// announcements.
    pub(crate) fn on_neighbour_returned(&mut self, id: &MemberId) {
        if let Some(peer) = self.peers.get_mut(id) {
            for run_id in self.store.runs() {
                peer.queue_range(run_id);
            }
            self.active.insert(*id);
        }
    }

    /// Schedules pending tips to be piggybacked on the ping about to be sent to a neighbour.
    pub(crate) fn on_ping(&mut self, to: &MemberId) {
        if self.peers.get_mut(to).is_some_and(PeerState::on_ping) {
            self.active.insert(*to);
        }
    }

    /// Registers a connected neighbour.
    pub(crate) fn add_peer(&mut self, id: MemberId) {
        if self.peers.contains_key(&id) {
            return;
        }
        let mut peer = PeerState::new();
        if let Some(uploaded) = self.saved_quotas.remove(&id) {
            peer.uploaded = uploaded;
        }
        for run_id in self.store.runs() {
            peer.queue_range(run_id);
        }
        self.peers.insert(id, peer);
        self.active.insert(id);
    }

    /// Removes a disconnected neighbour and reassigns its outstanding requests.
    pub(crate) fn remove_peer(&mut self, now: Mono, id: &MemberId, validator: &impl Validator) {
        let affected = self.withdraw_all(id);
        if let Some(peer) = self.peers.remove(id)
            && !peer.uploaded.is_full(now)
        {
            self.saved_quotas.insert(*id, peer.uploaded);
        }
        self.active.remove(id);
        for run_id in affected {
            self.plan(now, run_id, validator);
        }
    }

    pub(crate) fn receive(
        &mut self,
        now: Mono,
        from: MemberId,
        frame: RelayFrame,
        validator: &impl Validator,
    ) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        match frame {
            RelayFrame::Pull { run_id, from: first, count } => {
                self.on_pull(from, run_id, first, count)
            }
            RelayFrame::Again => {
                peer.is_resend_pending = true;
                let at = peer.resend_at.max(now);
                self.timers.insert((at, Timer::Peer(from)));
            }
            RelayFrame::Unknown(tips) => {
                for run_id in tips.iter().filter_map(|tip| self.store.run_of(tip)) {
                    peer.queue_range(run_id);
                }
                self.active.insert(from);
            }
            RelayFrame::Confirm { run } => {
                peer.run_to_confirm = Some(run);
                self.active.insert(from);
            }
            _ if peer.ignored_until.is_some() => {}
            RelayFrame::Delivered { next } => self.on_confirmation(from, next),
            RelayFrame::Tips(mut tips) => {
                tips.retain(|tip| self.store.run_of(tip).is_none());
                // On overflow, fall back to requesting all announcements.
                peer.unknown.extend(tips);
                if peer.unknown.len() > frame::TIPS_MAX {
                    peer.unknown.truncate(frame::TIPS_MAX);
                    peer.needs_resync = true;
                }
                self.active.insert(from);
            }
            RelayFrame::Range { run_id, first, next, tip } => {
                self.on_range(now, from, run_id, first..next, tip, validator)
            }
            RelayFrame::Body(bytes) => self.on_body(now, from, &bytes, validator),
        }
    }

    /// Returns the time at which [`BroadcastState::wake`] must next be called.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let prune = (self.store.bytes() > 0).then_some(self.prune_at);
        self.timers.first().map(|(at, _)| *at).into_iter().chain(prune).min()
    }

    pub(crate) fn wake(&mut self, now: Mono, validator: &impl Validator) {
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, timer)) = self.timers.pop_first() else { break };
            match timer {
                Timer::Run(run_id) => self.plan(now, run_id, validator),
                Timer::Peer(id) => self.on_peer_timer(now, id),
            }
        }
        if self.prune_at <= now {
            self.prune_at = now + PRUNE_INTERVAL;
            let author_ttl = BROADCAST_RETENTION + 2 * self.network.max_clock_skew();
            self.store.prune(now, author_ttl, validator);
            self.saved_quotas.retain(|_, uploaded| !uploaded.is_full(now));
        }
    }

    pub(crate) fn next_event(&mut self) -> Option<BroadcastEvent> {
        self.events.pop_front()
    }

    /// Returns a neighbour that may have frames to send. The caller must drain them, either now or
    /// once the neighbour can accept more.
    pub(crate) fn next_active(&mut self) -> Option<MemberId> {
        self.active.pop_first()
    }

    /// Returns the next announcement or broadcast to send to a neighbour.
    pub(crate) fn next_content(&mut self, now: Mono, to: &MemberId) -> Option<RelayFrame> {
        loop {
            let peer = self.peers.get_mut(to)?;
            if peer.has_content() && !peer.uploaded.has(1, UPLOAD_LIMIT, now) {
                self.timers.insert((peer.uploaded.ready_at(1, UPLOAD_LIMIT), Timer::Peer(*to)));
                return None;
            }
            let runs = peer.take_pending_tips();
            let stored = runs
                .into_iter()
                .map(|run_id| self.store.range(run_id))
                .filter(|(range, _)| !range.is_empty());
            let tips: Vec<_> = stored.map(|(_, tip)| tip).collect();
            if !tips.is_empty() {
                peer.uploaded.take(tips.as_flattened().len() as u64, UPLOAD_LIMIT, now);
                return Some(RelayFrame::Tips(tips));
            }
            if let Some(run_id) = peer.next_pending_range() {
                let (range, tip) = self.store.range(run_id);
                let offer = self.fetches.get(&run_id).and_then(|fetch| fetch.offers.get(to));
                if range.is_empty() || offer.is_some_and(|offer| offer.range.end >= range.end) {
                    continue;
                }
                peer.uploaded.take(RelayFrame::RANGE_BYTES as u64, UPLOAD_LIMIT, now);
                return Some(RelayFrame::Range {
                    run_id,
                    first: range.start,
                    next: range.end,
                    tip,
                });
            }
            if peer.uploads.is_empty() && std::mem::take(&mut peer.needs_confirmation) {
                return self.local_run.map(|RunId { run, .. }| RelayFrame::Confirm { run });
            }
            let (run_id, sequence) = match peer.uploads.pop_front()? {
                Upload::Body(run_id, sequence) => (run_id, sequence),
                Upload::Range(run_id) => {
                    let (range, tip) = self.store.range(run_id);
                    peer.uploaded.take(BROADCAST_OVERHEAD as u64, UPLOAD_LIMIT, now);
                    return Some(RelayFrame::Range {
                        run_id,
                        first: range.start,
                        next: range.end,
                        tip,
                    });
                }
            };
            match self.store.get(run_id, sequence) {
                Some(message) => {
                    if self.local_run == Some(run_id) && sequence >= self.uploaded.0 {
                        self.uploaded = (sequence + 1, now);
                    }
                    peer.uploaded.take(message.signed().bytes().len() as u64, UPLOAD_LIMIT, now);
                    return Some(RelayFrame::Body(message.signed().bytes().to_vec()));
                }
                None => {
                    // Answer all requests for unavailable broadcasts of this run with a single
                    // announcement of the available range.
                    let store = &self.store;
                    let is_unavailable = |upload: &Upload| matches!(upload, Upload::Body(run, number) if *run == run_id && store.get(run_id, *number).is_none());
                    peer.uploads.retain(|upload| !is_unavailable(upload));
                    peer.uploads.push_front(Upload::Range(run_id));
                }
            }
        }
    }

    /// Returns the next request to send to a neighbour.
    pub(crate) fn next_pull(&mut self, to: &MemberId) -> Option<RelayFrame> {
        let peer = self.peers.get_mut(to)?;
        if std::mem::take(&mut peer.needs_resync) {
            return Some(RelayFrame::Again);
        }
        if let Some(run) = peer.run_to_confirm.take() {
            let next = self.store.next(RunId { author: *to, run }).unwrap_or(0);
            return Some(RelayFrame::Delivered { next });
        }
        if !peer.unknown.is_empty() {
            return Some(RelayFrame::Unknown(std::mem::take(&mut peer.unknown)));
        }
        let (run_id, from) = peer.pulls.pop_front()?;
        let mut count = 1;
        while peer.pulls.front() == Some(&(run_id, from + u64::from(count))) {
            peer.pulls.pop_front();
            count += 1;
        }
        Some(RelayFrame::Pull { run_id, from, count })
    }

    fn on_pull(&mut self, from: MemberId, run_id: RunId, first: u64, count: u32) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let capacity = BROADCAST_PULLS_PER_PEER.saturating_sub(peer.uploads.len());
        // Drop requests over the limit; the neighbour will request those broadcasts again.
        let count = u64::from(count).min(capacity as u64);
        peer.uploads.extend(
            (first..first.saturating_add(count)).map(|sequence| Upload::Body(run_id, sequence)),
        );
        self.active.insert(from);
    }

    fn on_range(
        &mut self,
        now: Mono,
        from: MemberId,
        run_id: RunId,
        range: Range<u64>,
        tip: frame::Tip,
        validator: &impl Validator,
    ) {
        let Some(next) = self.store.next(run_id) else { return };
        if self.local_run == Some(run_id) {
            return;
        }
        if range.end >= next
            && let Some(peer) = self.peers.get_mut(&from)
        {
            peer.cancel_announcements(run_id);
        }
        // An empty range offers nothing, regardless of where it starts.
        if range.end <= next || range.is_empty() {
            self.check_tip(from, run_id, range.clone().next_back(), tip);
            if self.withdraw(&from, run_id, &range) {
                self.plan(now, run_id, validator);
            }
            return;
        }
        let lost = self.fetches.entry(run_id).or_default().remove_requests(&from, &range);
        self.release(lost);
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let fetch = self.fetches.entry(run_id).or_default();
        if let Some(offer) = fetch.offers.get_mut(&from) {
            offer.range = range;
        } else if peer.offers < BROADCAST_OFFERS_PER_PEER {
            peer.offers += 1;
            self.offer_counter += 1;
            fetch.offers.insert(from, Offer { range, order: self.offer_counter });
        } else {
            peer.overflowed = true;
        }
        self.plan(now, run_id, validator);
    }

    fn on_body(&mut self, now: Mono, from: MemberId, bytes: &[u8], validator: &impl Validator) {
        let message = match BroadcastMessage::parse(bytes, &self.network) {
            Ok(message) => message,
            Err(BroadcastMessageError::NewerVersion | BroadcastMessageError::OtherNetwork) => {
                return;
            }
            Err(BroadcastMessageError::Malformed) => {
                return self.on_invalid_data(now, from, validator);
            }
        };
        let (run_id, sequence) = (message.run_id(), message.sequence());
        let request =
            self.fetches.get_mut(&run_id).and_then(|fetch| fetch.remove_request(sequence, &from));
        let Some(request) = request else {
            return self.check_equivocation(now, from, &message, validator);
        };
        self.release([request]);
        if !validator.knows(&run_id.author) || self.store.next(run_id).is_none() {
            // The author left the view or the run ended after the request was sent, which is not
            // the relay's fault (R10).
            return self.plan(now, run_id, validator);
        }
        if validator.is_untimely(&message) {
            // Treat the broadcast as missing: correct neighbours will have dropped it as well.
            self.trim_offer(&from, run_id, sequence);
            return self.plan(now, run_id, validator);
        }
        if !validator.verifies(&message) {
            self.on_invalid_data(now, from, validator);
            return self.plan(now, run_id, validator);
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.on_response(now);
        }
        self.store.quota(now, run_id.author).take(
            (message.bytes().len() + BROADCAST_OVERHEAD) as u64,
            AUTHOR_LIMIT,
            now,
        );
        if let Some(fetch) = self.fetches.get_mut(&run_id) {
            self.buffered_bytes += message.signed().bytes().len();
            fetch.buffered.insert(sequence, message);
            let duplicates = fetch.requests.remove(&sequence).unwrap_or_default();
            self.release(duplicates);
        }
        self.open(now, run_id);
        self.plan(now, run_id, validator);
    }

    /// Checks a broadcast that has no outstanding request. It is either a late duplicate or may
    /// conflict with the copy already received.
    fn check_equivocation(
        &mut self,
        now: Mono,
        from: MemberId,
        message: &BroadcastMessage,
        validator: &impl Validator,
    ) {
        let (run_id, sequence) = (message.run_id(), message.sequence());
        let fetch = self.fetches.get(&run_id);
        let buffered = fetch.and_then(|fetch| fetch.buffered.get(&sequence));
        let Some(ours) =
            self.store.get(run_id, sequence).or(buffered).map(BroadcastMessage::signed)
        else {
            return;
        };
        if ours.body() == message.signed().body()
            || self.store.is_equivocated(run_id)
            || !validator.knows(&run_id.author)
        {
            return;
        }
        let event = BroadcastEvent::Equivocation {
            run_id,
            ours: ours.clone(),
            theirs: message.signed().clone(),
        };
        if !validator.verifies(message) {
            self.on_invalid_data(now, from, validator);
        } else if self.store.mark_equivocated(run_id) {
            self.events.push_back(event);
        }
    }

    /// Requests a neighbour's last broadcast if its tip differs from the local tip, to obtain proof
    /// of equivocation.
    fn check_tip(&mut self, from: MemberId, run_id: RunId, last: Option<u64>, tip: frame::Tip) {
        let Some(last) = last else { return };
        let differs = self.store.get(run_id, last).is_some_and(|ours| store::tip(ours) != tip);
        if differs
            && let Some(peer) = self.peers.get_mut(&from)
            && peer.equivocation_checks < BROADCAST_EQUIVOCATION_CHECKS_MAX
        {
            peer.equivocation_checks += 1;
            peer.pulls.push_back((run_id, last));
            self.active.insert(from);
        }
    }

    /// Reports a relay that sent invalid data and temporarily ignores it.
    fn on_invalid_data(&mut self, now: Mono, from: MemberId, validator: &impl Validator) {
        self.events.push_back(BroadcastEvent::InvalidData { relay: from });
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let until = peer.ignore(now);
        self.timers.insert((until, Timer::Peer(from)));
        for run_id in self.withdraw_all(&from) {
            self.plan(now, run_id, validator);
        }
    }

    fn on_peer_timer(&mut self, now: Mono, id: MemberId) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        if peer.ignored_until.is_some_and(|until| until <= now) {
            peer.ignored_until = None;
            peer.needs_resync = true;
        }
        if peer.is_resend_pending && peer.resend_at <= now {
            peer.is_resend_pending = false;
            peer.resend_at = now + self.delta;
            for run_id in self.store.runs() {
                peer.queue_range(run_id);
            }
        }
        self.active.insert(id);
    }

    /// Announces a run to the successors on the selected rings, skipping those that are already up
    /// to date.
    fn announce(&mut self, run_id: RunId, fetch: &Fetch, validator: &impl Validator) {
        let (range, tip) = self.store.range(run_id);
        let rings = self.network.rings;
        let mut notified = Vec::with_capacity(EAGER_FANOUT + LAZY_FANOUT);
        for ring in (0..rings).cycle().skip(usize::from(tip[0] % rings)).take(rings.into()) {
            let next = validator.successor(ring).filter(|id| !notified.contains(id));
            let Some(id) = next else { continue };
            if notified.len() >= EAGER_FANOUT + LAZY_FANOUT {
                continue;
            }
            let Some(peer) = self.peers.get_mut(&id) else { continue };
            let is_up_to_date =
                fetch.offers.get(&id).is_some_and(|offer| offer.range.end >= range.end);
            match notified.len() {
                _ if is_up_to_date => {}
                0..EAGER_FANOUT => {
                    peer.queue_range(run_id);
                    self.active.insert(id);
                }
                _ => peer.queue_tip(run_id),
            }
            notified.push(id);
        }
    }

    /// Starts tracking a run. If this evicts an older run, reports that run's undelivered
    /// broadcasts as missed.
    fn open(&mut self, now: Mono, run_id: RunId) {
        let Some((ended, next)) = self.store.open(now, run_id) else { return };
        let Some(fetch) = self.fetches.get(&ended) else { return };
        if let Some((last, _)) = fetch.buffered.last_key_value() {
            self.events
                .push_back(BroadcastEvent::Missed { run_id: ended, numbers: next..last + 1 });
        }
    }

    /// Withdraws all of a neighbour's offers and all requests sent to it. Returns the affected
    /// runs.
    fn withdraw_all(&mut self, id: &MemberId) -> Vec<RunId> {
        let has_offer = |fetch: &Fetch| fetch.offers.contains_key(id);
        let runs: Vec<_> = self
            .fetches
            .iter()
            .filter(|(_, fetch)| has_offer(fetch))
            .map(|(run_id, _)| *run_id)
            .collect();
        runs.into_iter().filter(|run_id| self.withdraw(id, *run_id, &(0..0))).collect()
    }

    /// Removes the given requests from the in-flight counts.
    fn release(&mut self, requests: impl IntoIterator<Item = BodyRequest>) {
        for request in requests {
            self.in_flight -= usize::from(!request.is_overdue);
            if let Some(peer) = self.peers.get_mut(&request.peer) {
                peer.in_flight -= 1;
            }
        }
    }

    /// Trims a neighbour's offer so that it starts after `sequence`.
    fn trim_offer(&mut self, id: &MemberId, run_id: RunId, sequence: u64) {
        let offer = self.fetches.get_mut(&run_id).and_then(|fetch| fetch.offers.get_mut(id));
        let Some(offer) = offer.filter(|offer| offer.range.contains(&sequence)) else { return };
        offer.range.start = sequence + 1;
        if offer.range.is_empty() {
            self.withdraw(id, run_id, &(0..0));
        }
    }

    /// Withdraws a neighbour's offer for a run, along with any requests to that neighbour outside
    /// `range`, which must contain no new broadcasts. Returns `true` if there was an offer.
    fn withdraw(&mut self, id: &MemberId, run_id: RunId, range: &Range<u64>) -> bool {
        let Some(fetch) = self.fetches.get_mut(&run_id) else { return false };
        let lost = fetch.remove_requests(id, range);
        let offered = fetch.offers.remove(id).is_some();
        self.release(lost);
        if let Some(peer) = self.peers.get_mut(id) {
            peer.offers -= usize::from(offered);
        }
        offered
    }

    /// Returns the total number of entries in all collections and the number of bytes stored or
    /// buffered.
    #[cfg(test)]
    fn load(&self) -> (usize, usize) {
        let peers: usize = self.peers.values().map(PeerState::entries).sum();
        (peers + self.fetches.len() + self.timers.len(), self.store.bytes() + self.buffered_bytes)
    }
}
