//! Per-neighbour state: queued output and outstanding requests.

use super::{
    fetch::Transfer,
    frame::{TIPS_MAX, Tip},
    queue::SeriesQueue,
    store::{MessageStore, Stamp},
    uploads::Uploads,
};
use crate::{limits::*, types::flow::Size};
use ifrit_core::{Mono, internals::TokenBucket, records::SeriesId};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

#[derive(Debug, Default)]
pub(super) struct PeerState {
    /// Series whose sequence ranges have yet to be announced to this peer.
    pending_ranges: SeriesQueue,
    /// Series whose tips will be piggybacked on the next ping.
    pending_tips: SeriesQueue,
    /// Whether a ping is about to be sent, so that the pending tips should be flushed.
    should_send_tips: bool,
    /// Tips received from the peer that match no stored broadcast.
    pub(super) unknown: Vec<Tip>,
    /// The peer's requests that are served on the local member's stream, and those served as bulk.
    small: Uploads,
    bulk: Uploads,
    pub(super) has_bulk_stream: bool,
    pub(super) uploaded: TokenBucket,
    /// Requests that have yet to be sent to the peer.
    pub(super) pulls: BTreeMap<SeriesId, Range<u64>>,
    /// Time at which the peer was asked for its age.
    pub(super) asked_at: Option<Stamp>,
    /// Time before which broadcasts are history to the peer, once it has responded.
    pub(super) started_at: Option<Stamp>,
    /// Whether the peer has asked for the local member's age.
    pub(super) needs_age: bool,
    /// Whether to request that the peer resend all announcements.
    pub(super) needs_resync: bool,
    /// Whether any of the peer's announcements were dropped for lack of capacity.
    overflowed: bool,
    /// The series in which the peer is ahead of the local member.
    offers: BTreeSet<SeriesId>,
    /// The link's round trip when the peer's latest frame arrived.
    pub(super) round_trip: Duration,
    /// The last time at which a part of a broadcast arrived from the peer.
    pub(super) sending_at: Mono,
    /// Time until which the peer is not probed, because it has yet to respond to a probe. Any
    /// broadcast from the peer ends the wait.
    pub(super) probe_at: Mono,
    /// Number of requests that have timed out since the peer's last response.
    pub(super) faults: u32,
    /// Number of requests sent solely to check for equivocation.
    pub(super) equivocation_checks: u32,
    /// Time until which the peer is ignored.
    pub(super) ignored_until: Option<Mono>,
    ignore_backoff: Duration,
    /// Earliest time at which all announcements may be resent to the peer.
    pub(super) resend_at: Mono,
    pub(super) is_resend_pending: bool,
    /// The position that the peer has confirmed in each local series.
    pub(super) confirmed: BTreeMap<SeriesId, u64>,
    /// The peer's series whose delivery position it has asked for.
    pub(super) to_report: BTreeSet<SeriesId>,
}

impl PeerState {
    /// Asks the peer to announce the series of these tips.
    pub(super) fn ask_about(&mut self, tips: impl IntoIterator<Item = Tip>) {
        self.unknown.extend(tips);

        // On overflow, fall back to requesting all announcements.
        if self.unknown.len() > TIPS_MAX {
            self.unknown.truncate(TIPS_MAX);
            self.needs_resync = true;
        }
    }

    pub(super) fn uploads(&mut self, class: Size) -> &mut Uploads {
        match class {
            Size::Small => &mut self.small,
            Size::Large => &mut self.bulk,
        }
    }

    /// Replaces the peer's request for a series, whose `largest` broadcast has this size.
    pub(super) fn on_pull(&mut self, series_id: SeriesId, range: Range<u64>, largest: Size) {
        self.small.remove(series_id);
        self.bulk.remove(series_id);

        let class = if self.has_bulk_stream { largest } else { Size::Small };
        self.uploads(class).set(series_id, Transfer::new(range));
    }

    pub(super) fn queue_pull(&mut self, series_id: SeriesId, range: Range<u64>) {
        self.pulls.insert(series_id, range);
    }

    /// Replaces the request for a series with an empty one, unless the peer has left too many
    /// unread. Unlike requests, these are not bounded by the offers.
    pub(super) fn cancel_pull(&mut self, series_id: SeriesId) {
        self.pulls.remove(&series_id);
        if self.pulls.len() < BROADCAST_OFFERS_PER_PEER {
            self.pulls.insert(series_id, 0..0);
        }
    }

    /// Returns the part of a local series that the peer has confirmed. It starts after the
    /// broadcasts that predate the peer.
    pub(super) fn confirmed(&self, series_id: SeriesId, store: &MessageStore) -> Range<u64> {
        let first = self.started_at.map(|at| store.first_since(series_id, at));
        let start = first.filter(|(_, is_start)| *is_start).map_or(0, |(first, _)| first);
        let end = self.confirmed.get(&series_id).map_or(start, |next| start.max(*next));
        start..end
    }

    /// Counts a new offer if there is capacity, half of which is reserved for authors with few
    /// offers. Returns `true` if the offer was added.
    pub(super) fn admit_offer(&mut self, series_id: SeriesId) -> bool {
        let mut from_author =
            self.offers.range(SeriesId { generation: 0, topic: [0; 8], ..series_id }..);
        let has_many = from_author
            .nth(BROADCAST_GENERATIONS_MAX - 1)
            .is_some_and(|offer| offer.author == series_id.author);
        let capacity =
            if has_many { BROADCAST_OFFERS_PER_PEER / 2 } else { BROADCAST_OFFERS_PER_PEER };

        if self.offers.len() >= capacity {
            self.overflowed = true;
            return false;
        }
        self.offers.insert(series_id)
    }

    pub(super) fn offers(&self) -> Vec<SeriesId> {
        self.offers.iter().copied().collect()
    }

    /// Forgets an offer and its unsent request. Returns `true` if there is now capacity for the
    /// offers that were dropped, in which case a resync is queued.
    pub(super) fn on_offer_removed(&mut self, series_id: SeriesId) -> bool {
        self.offers.remove(&series_id);
        self.pulls.remove(&series_id);

        let has_capacity = self.overflowed && self.offers.len() <= BROADCAST_OFFERS_PER_PEER / 4;
        if has_capacity {
            self.overflowed = false;
            self.needs_resync = true;
        }
        has_capacity
    }

    pub(super) fn queue_range(&mut self, series_id: SeriesId) {
        self.pending_ranges.push(series_id, ());
    }

    /// Queues a series' tip to be sent with the next ping.
    pub(super) fn queue_tip(&mut self, series_id: SeriesId) {
        self.pending_tips.push(series_id, ());
    }

    /// Cancels the queued announcement and tip for a series in which the peer is up to date.
    pub(super) fn cancel_announcements(&mut self, series_id: SeriesId) {
        self.pending_ranges.remove(series_id);
        self.pending_tips.remove(series_id);
    }

    pub(super) fn next_pending_range(&mut self) -> Option<SeriesId> {
        self.pending_ranges.pop().map(|(series_id, ())| series_id)
    }

    /// Records that a ping is about to be sent. Returns `true` if there are tips to piggyback on
    /// it.
    pub(super) fn on_ping(&mut self) -> bool {
        self.should_send_tips = !self.pending_tips.is_empty();
        self.should_send_tips
    }

    /// Takes the series whose tips should be sent now.
    pub(super) fn take_pending_tips(&mut self) -> Vec<SeriesId> {
        if !self.should_send_tips {
            return Vec::new();
        }
        self.should_send_tips = false;

        let pending = std::iter::from_fn(|| self.pending_tips.pop());
        pending.take(TIPS_MAX).map(|(series_id, ())| series_id).collect()
    }

    /// Returns `true` if there is an announcement or broadcast to send.
    pub(super) fn has_content(&self) -> bool {
        let has_uploads = self.small.len() + self.bulk.len() > 0;
        self.should_send_tips || !self.pending_ranges.is_empty() || has_uploads
    }

    /// Returns `true` if the peer is not being ignored and has had no timeouts since its last
    /// response.
    pub(super) fn is_trusted(&self) -> bool {
        self.ignored_until.is_none() && self.faults == 0
    }

    /// Records a valid broadcast from the peer, resetting its fault count and backoff.
    pub(super) fn on_response(&mut self) {
        self.faults = 0;
        self.ignore_backoff = Duration::ZERO;
    }

    /// Starts ignoring the peer after it sent invalid data. Returns the time at which the penalty
    /// expires.
    pub(super) fn ignore(&mut self, now: Mono) -> Mono {
        self.ignore_backoff =
            (self.ignore_backoff * 2).clamp(BROADCAST_PENALTY, BROADCAST_PENALTY_MAX);
        let until = now + self.ignore_backoff;
        self.ignored_until = Some(until);
        self.pulls.clear();
        until
    }

    #[cfg(test)]
    pub(super) fn entries(&self) -> usize {
        let series = self.pending_ranges.len() + self.pending_tips.len();
        let uploads = self.small.len() + self.bulk.len();
        series + self.unknown.len() + uploads + self.pulls.len() + self.offers.len()
    }
}
