//! Storage for delivered broadcasts: the position in each series, and the bodies retained for
//! forwarding.

use super::{Validator, frame::Tip};
use crate::{
    limits::*,
    types::{flow::Size, shares::Shares},
};
use ifrit_core::{
    MemberId, Mono,
    internals::TokenBucket,
    records::{BroadcastMessage, SeriesId},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    ops::Range,
    time::Duration,
};

/// A time on the monotonic clock, in milliseconds. It may precede the clock's origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stamp(i64);

impl Stamp {
    pub(super) const MIN: Self = Self(i64::MIN);

    pub(super) fn at(now: Mono) -> Self {
        Self(now.since(Mono::ORIGIN).as_millis() as i64)
    }

    pub(super) fn earlier_by(self, millis: u64) -> Self {
        Self(self.0.saturating_sub_unsigned(millis))
    }

    /// Returns the milliseconds from this time until `now`.
    pub(super) fn age(self, now: Mono) -> u64 {
        Self::at(now).0.abs_diff(self.0)
    }
}

/// A broadcast that is retained for forwarding.
#[derive(Debug)]
pub(super) struct Stored {
    /// The latest time at which it can have been sent.
    pub(super) sent: Stamp,
    pub(super) message: BroadcastMessage,
    /// The tip is cached, because a small frame from a peer must not make this member hash 64 KiB.
    pub(super) tip: Tip,
    /// [`Author::appended`] just after it was stored.
    offset: u64,
}

/// Delivery state of one series.
#[derive(Debug, Default)]
struct Series {
    /// Next sequence number. All lower ones have been delivered or reported as missed.
    next: u64,
    /// The most recent contiguous broadcasts.
    stored: VecDeque<Stored>,
    bytes: usize,
    /// Sequence number of the latest large broadcast.
    last_large: Option<u64>,
    /// [`Stored::sent`] of the last broadcast that is no longer stored, if known.
    dropped: Option<Stamp>,
    /// Whether an equivocation has been reported for this series.
    equivocated: bool,
}

impl Series {
    fn first(&self) -> u64 {
        self.next - self.stored.len() as u64
    }
}

#[derive(Debug)]
struct Author {
    /// Lowest generation that has not ended.
    floor: u64,
    series: BTreeMap<SeriesId, Series>,
    /// Number of bytes ever stored.
    appended: u64,
    quota: TokenBucket,
    /// Time at which the author's last broadcast was stored, or this entry's creation time if there
    /// is none.
    last_seen: Mono,
}

/// How far a series has been delivered, as saved across restarts.
pub(super) struct Position {
    pub(super) series_id: SeriesId,
    /// The author's lowest generation that has not ended.
    pub(super) floor: u64,
    /// Next sequence number.
    pub(super) next: u64,
}

/// Stored broadcasts of all authors.
#[derive(Debug)]
pub(super) struct MessageStore {
    capacity: usize,
    authors: BTreeMap<MemberId, Author>,
    /// Number of bytes stored for each author, including overhead.
    sizes: Shares<MemberId>,
    /// Maps the tip of every stored message to its series.
    tips: BTreeMap<Tip, SeriesId>,
}

/// Returns the storage cost of a message, in bytes.
pub(super) fn size(message: &BroadcastMessage) -> usize {
    message.signed().bytes().len() + BROADCAST_OVERHEAD
}

impl MessageStore {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, authors: BTreeMap::new(), sizes: Shares::default(), tips: BTreeMap::new() }
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn bytes(&self) -> usize {
        self.sizes.total()
    }

    fn series(&self, series_id: SeriesId) -> Option<&Series> {
        self.authors.get(&series_id.author)?.series.get(&series_id)
    }

    fn series_mut(&mut self, series_id: SeriesId) -> Option<&mut Series> {
        self.authors.get_mut(&series_id.author)?.series.get_mut(&series_id)
    }

    fn author(&mut self, now: Mono, id: MemberId) -> &mut Author {
        self.authors.entry(id).or_insert_with(|| Author {
            floor: 0,
            series: BTreeMap::new(),
            appended: 0,
            quota: TokenBucket::default(),
            last_seen: now,
        })
    }

    /// Returns the next expected sequence number, or `None` if the series' generation has ended or
    /// has too many topics.
    pub(super) fn next(&self, series_id: SeriesId) -> Option<u64> {
        let Some(author) = self.authors.get(&series_id.author) else { return Some(0) };
        if let Some(series) = author.series.get(&series_id) {
            return Some(series.next);
        }
        if series_id.generation < author.floor {
            return None;
        }

        let with_topic = |byte| SeriesId { topic: [byte; 8], ..series_id };
        let topics = author.series.range(with_topic(0)..=with_topic(u8::MAX)).count();
        (topics < BROADCAST_TOPICS_MAX).then_some(0)
    }

    /// Returns `true` if an earlier generation of the series' author is known.
    pub(super) fn has_earlier_generation(&self, series_id: SeriesId) -> bool {
        let Some(author) = self.authors.get(&series_id.author) else { return false };
        let oldest = author.series.keys().next();
        author.floor > 0 || oldest.is_some_and(|oldest| oldest.generation < series_id.generation)
    }

    /// Returns a series' range of stored sequence numbers and its tip.
    pub(super) fn range(&self, series_id: SeriesId) -> (Range<u64>, Tip) {
        let Some(series) = self.series(series_id) else { return (0..0, Tip::default()) };
        let tip = series.stored.back().map(|stored| stored.tip).unwrap_or_default();
        (series.first()..series.next, tip)
    }

    /// Returns the first stored broadcast that may have been sent at or after `since`, and whether
    /// all earlier ones are older.
    pub(super) fn first_since(&self, series_id: SeriesId, since: Stamp) -> (u64, bool) {
        let Some(series) = self.series(series_id) else { return (0, false) };
        let older = series.stored.partition_point(|stored| stored.sent < since);
        let is_start = older > 0 || series.dropped.is_some_and(|sent| sent < since);
        (series.first() + older as u64, is_start)
    }

    pub(super) fn get(&self, series_id: SeriesId, sequence: u64) -> Option<&BroadcastMessage> {
        self.entry(series_id, sequence).map(|stored| &stored.message)
    }

    pub(super) fn entry(&self, series_id: SeriesId, sequence: u64) -> Option<&Stored> {
        let series = self.series(series_id)?;
        let index = usize::try_from(sequence.checked_sub(series.first())?).ok()?;
        series.stored.get(index)
    }

    /// Returns the size of the largest broadcast of a series, from `first` on.
    pub(super) fn largest_from(&self, series_id: SeriesId, first: u64) -> Size {
        let last_large = self.series(series_id).and_then(|series| series.last_large);
        if last_large >= Some(first) { Size::Large } else { Size::Small }
    }

    /// Returns the series of the stored message with the given tip.
    pub(super) fn series_of(&self, tip: &Tip) -> Option<SeriesId> {
        self.tips.get(tip).copied()
    }

    /// Returns all series that have stored messages.
    pub(super) fn all_series(&self) -> impl Iterator<Item = SeriesId> + '_ {
        self.sizes.holders().flat_map(|author| {
            let series =
                self.authors[&author].series.iter().filter(|(_, series)| !series.stored.is_empty());
            series.map(|(series_id, _)| *series_id)
        })
    }

    /// Returns the token bucket that limits the bytes accepted from `author`.
    pub(super) fn quota(&mut self, now: Mono, author: MemberId) -> &mut TokenBucket {
        &mut self.author(now, author).quota
    }

    /// Starts tracking a series whose first message has been verified. If the author has then
    /// restarted too often, ends its oldest generation, and returns the next sequence number of
    /// each series of that generation.
    pub(super) fn open(&mut self, now: Mono, series_id: SeriesId) -> Vec<(SeriesId, u64)> {
        let author = self.author(now, series_id.author);
        let Entry::Vacant(entry) = author.series.entry(series_id) else { return Vec::new() };
        entry.insert(Series::default());

        let generations = BTreeSet::from_iter(author.series.keys().map(|known| known.generation));
        let Some(oldest) = generations.into_iter().nth_back(BROADCAST_GENERATIONS_MAX) else {
            return Vec::new();
        };
        author.floor = oldest + 1;

        let ended = author.series.iter().take_while(|(known, _)| known.generation <= oldest);
        let ended: Vec<_> = ended.map(|(known, series)| (*known, series.next)).collect();
        for (known, _) in &ended {
            while self.drop_first(*known) {}
            self.author(now, series_id.author).series.remove(known);
        }
        ended
    }

    /// Appends the next message of a series, which was sent no later than `sent`. [`Self::evict`]
    /// must follow.
    pub(super) fn append(&mut self, now: Mono, sent: Stamp, message: BroadcastMessage) {
        let series_id = message.series_id();
        let size = size(&message);
        let tip = tip(&message);

        let author = self.author(now, series_id.author);
        author.last_seen = now;
        author.appended += size as u64;
        let offset = author.appended;
        let series = author.series.entry(series_id).or_default();
        debug_assert_eq!(series.next, message.sequence(), "messages must be appended in order");

        if Size::of(message.bytes().len()) == Size::Large {
            series.last_large = Some(series.next);
        }

        // Keep the times sorted, because `first_since` bisects them.
        let previous = series.stored.back().map_or(Stamp::MIN, |stored| stored.sent);
        series.stored.push_back(Stored { sent: sent.max(previous), message, tip, offset });
        series.next += 1;
        series.bytes += size;

        self.tips.insert(tip, series_id);
        self.sizes.add(series_id.author, size);
    }

    /// Skips ahead to `next`, giving up on earlier broadcasts, which were sent no later than
    /// `sent`. Drops the series' stored messages, because the stored range must be contiguous.
    pub(super) fn skip(&mut self, now: Mono, series_id: SeriesId, next: u64, sent: Stamp) {
        while self.drop_first(series_id) {}
        let series = self.author(now, series_id.author).series.entry(series_id).or_default();
        series.next = next;
        series.dropped = Some(sent);
    }

    /// Returns the position of each series.
    pub(super) fn positions(&self) -> impl Iterator<Item = Position> {
        self.authors.values().flat_map(|author| {
            author.series.iter().map(|(series_id, series)| Position {
                series_id: *series_id,
                floor: author.floor,
                next: series.next,
            })
        })
    }

    pub(super) fn restore(&mut self, now: Mono, Position { series_id, floor, next }: Position) {
        self.skip(now, series_id, next, Stamp::at(now));
        self.author(now, series_id.author).floor = floor;
    }

    pub(super) fn is_equivocated(&self, series_id: SeriesId) -> bool {
        self.series(series_id).is_some_and(|series| series.equivocated)
    }

    /// Records an equivocation in the series. Returns `true` if it is the first.
    pub(super) fn mark_equivocated(&mut self, series_id: SeriesId) -> bool {
        let Some(series) = self.series_mut(series_id) else { return false };
        let is_first = !series.equivocated;
        series.equivocated = true;
        is_first
    }

    /// Drops expired messages, except the last of each series, which proves to a member that was
    /// away that it has missed broadcasts. These may take a quarter of the capacity.
    ///
    /// Also drops unknown authors that have been silent for `author_ttl`. If such an author returns,
    /// its earlier messages are too old to be redelivered.
    pub(super) fn prune(&mut self, now: Mono, author_ttl: Duration, validator: &impl Validator) {
        let is_old = |stored: &&Stored| {
            Duration::from_millis(stored.sent.age(now)) >= BROADCAST_RETENTION
                || validator.is_expired(&stored.message)
        };
        let is_gone = |id: &MemberId, author: &Author| {
            now.since(author.last_seen) >= author_ttl && !validator.knows(id)
        };

        let mut room = self.capacity / 4;
        for series_id in Vec::from_iter(self.all_series()) {
            let author = &self.authors[&series_id.author];
            let stored = &author.series[&series_id].stored;
            let mut count = stored.iter().take_while(is_old).count();

            if is_gone(&series_id.author, author) {
                count = stored.len();
            } else if count == stored.len()
                && let Some(rest) = room.checked_sub(size(&stored[count - 1].message))
            {
                room = rest;
                count -= 1;
            }

            for _ in 0..count {
                self.drop_first(series_id);
            }
        }

        self.authors.retain(|id, author| !is_gone(id, author));
    }

    /// Enforces the limit of `author`, then the total limit by evicting from the author with the
    /// most bytes stored. `is_only_copy` tells whether a local broadcast still waits for its first
    /// confirmation.
    pub(super) fn evict(&mut self, author: MemberId, is_only_copy: impl Fn(SeriesId, u64) -> bool) {
        while self.sizes.of(author) > BROADCAST_STORED_PER_AUTHOR {
            self.drop_oldest_of(author, &is_only_copy);
        }
        while self.sizes.total() > self.capacity {
            let Some(largest) = self.sizes.largest() else { return };
            self.drop_oldest_of(largest, &is_only_copy);
        }
    }

    /// Drops the oldest message of the author's largest series, so that one topic cannot displace
    /// another.
    ///
    /// Neighbours may be about to fetch the newer half of the author's messages, and those that
    /// none of them has. These are evicted last, or old messages on many topics would leave too
    /// little room for them. Among old messages, the last of a series is evicted last, because it
    /// is the only evidence of the others.
    fn drop_oldest_of(&mut self, id: MemberId, is_only_copy: impl Fn(SeriesId, u64) -> bool) {
        let author = &self.authors[&id];
        let candidates = author.series.iter().filter_map(|(series_id, series)| {
            let oldest = series.stored.front()?;
            let is_old = author.appended - oldest.offset > self.sizes.of(id) as u64 / 2;
            let has_copy = !is_only_copy(*series_id, series.first());
            Some((is_old && series.stored.len() > 1, is_old, has_copy, series.bytes, *series_id))
        });

        if let Some((.., series_id)) = candidates.max() {
            self.drop_first(series_id);
        }
    }

    /// Drops the oldest stored message of a series. Returns `false` if there is none.
    fn drop_first(&mut self, series_id: SeriesId) -> bool {
        let Some(series) = self.series_mut(series_id) else { return false };
        let Some(Stored { sent, message, tip, .. }) = series.stored.pop_front() else {
            return false;
        };

        series.dropped = Some(sent);
        series.bytes -= size(&message);
        self.tips.remove(&tip);
        self.sizes.subtract(series_id.author, size(&message));
        true
    }
}

/// Returns the prefix of the message's hash.
pub(super) fn tip(message: &BroadcastMessage) -> Tip {
    let hash = message.signed().hash();
    let [a, b, c, d, e, f, g, h, ..] = hash;
    [a, b, c, d, e, f, g, h]
}
