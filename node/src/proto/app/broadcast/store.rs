//! Storage for delivered broadcasts: the position in each run, and the bodies retained for
//! relaying.

use super::{Validator, frame::Tip};
use crate::limits::*;
use ifrit_core::{
    MemberId, Mono,
    internals::TokenBucket,
    records::{BroadcastMessage, RunId},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    time::Duration,
};

/// Delivery state of one run.
#[derive(Debug, Default)]
struct Run {
    /// Next sequence number. All lower ones have been delivered or reported as missed.
    next: u64,
    /// The most recent contiguous broadcasts, with their arrival times.
    stored: VecDeque<(Mono, BroadcastMessage)>,
    /// Whether an equivocation has been reported for this run.
    equivocated: bool,
}

impl Run {
    fn first(&self) -> u64 {
        self.next - self.stored.len() as u64
    }
}

#[derive(Debug)]
struct Author {
    /// Lowest run number that has not ended.
    floor: u64,
    runs: BTreeMap<u64, Run>,
    /// Number of bytes stored, including overhead.
    bytes: usize,
    quota: TokenBucket,
    /// Time at which the author's last broadcast was stored, or this entry's creation time if there
    /// is none.
    last_seen: Mono,
}

/// Stored broadcasts of all authors.
#[derive(Debug)]
pub(super) struct MessageStore {
    capacity: usize,
    authors: BTreeMap<MemberId, Author>,
    /// Authors ordered by the number of bytes stored.
    sizes: BTreeSet<(usize, MemberId)>,
    /// Maps the tip of every stored message to its run.
    tips: BTreeMap<Tip, RunId>,
    bytes: usize,
}

/// Returns the storage cost of a message, in bytes.
fn size(message: &BroadcastMessage) -> usize {
    message.signed().bytes().len() + BROADCAST_OVERHEAD
}

impl MessageStore {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            authors: BTreeMap::new(),
            sizes: BTreeSet::new(),
            tips: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn run(&self, run_id: RunId) -> Option<&Run> {
        self.authors.get(&run_id.author)?.runs.get(&run_id.run)
    }

    fn author(&mut self, now: Mono, id: MemberId) -> &mut Author {
        self.authors.entry(id).or_insert_with(|| Author {
            floor: 0,
            runs: BTreeMap::new(),
            bytes: 0,
            quota: TokenBucket::default(),
            last_seen: now,
        })
    }

    /// Returns the next expected sequence number, or `None` if the run has ended.
    pub(super) fn next(&self, run_id: RunId) -> Option<u64> {
        let Some(author) = self.authors.get(&run_id.author) else { return Some(0) };
        match author.runs.get(&run_id.run) {
            Some(run) => Some(run.next),
            None if run_id.run < author.floor => None,
            None => Some(0),
        }
    }

    /// Returns a run's range of stored sequence numbers and its tip.
    pub(super) fn range(&self, run_id: RunId) -> (Range<u64>, Tip) {
        let Some(run) = self.run(run_id) else { return (0..0, Tip::default()) };
        let tip = run.stored.back().map(|(_, message)| tip(message)).unwrap_or_default();
        (run.first()..run.next, tip)
    }

    pub(super) fn get(&self, run_id: RunId, sequence: u64) -> Option<&BroadcastMessage> {
        let run = self.run(run_id)?;
        let at = usize::try_from(sequence.checked_sub(run.first())?).ok()?;
        run.stored.get(at).map(|(_, message)| message)
    }

    /// Returns the run of the stored message with the given tip.
    pub(super) fn run_of(&self, message: &Tip) -> Option<RunId> {
        self.tips.get(message).copied()
    }

    /// Returns all runs that have stored messages.
    pub(super) fn runs(&self) -> impl Iterator<Item = RunId> + '_ {
        self.sizes.iter().flat_map(|(_, author)| {
            let runs = self.authors[author].runs.iter().filter(|(_, run)| !run.stored.is_empty());
            runs.map(|(run, _)| RunId { author: *author, run: *run })
        })
    }

    /// Returns the token bucket that limits the bytes accepted from `author`.
    pub(super) fn quota(&mut self, now: Mono, author: MemberId) -> &mut TokenBucket {
        &mut self.author(now, author).quota
    }

    /// Starts tracking a run whose first message has been verified. If the author then has too many
    /// runs, ends the oldest and returns it with its next sequence number.
    pub(super) fn open(&mut self, now: Mono, run_id: RunId) -> Option<(RunId, u64)> {
        let author = self.author(now, run_id.author);
        author.runs.entry(run_id.run).or_default();
        if author.runs.len() <= BROADCAST_RUNS_MAX {
            return None;
        }
        let (&oldest, run) = author.runs.first_key_value()?;
        let next = run.next;
        let ended = RunId { author: run_id.author, run: oldest };
        author.floor = oldest + 1;
        while self.drop_first(ended) {}
        self.authors.get_mut(&run_id.author)?.runs.remove(&oldest);
        Some((ended, next))
    }

    /// Appends the next message of a run.
    pub(super) fn append(&mut self, now: Mono, message: BroadcastMessage) {
        let run_id = message.run_id();
        let size = size(&message);
        let author = self.author(now, run_id.author);
        author.last_seen = now;
        let run = author.runs.entry(run_id.run).or_default();
        debug_assert_eq!(run.next, message.sequence(), "messages must be appended in order");
        run.next += 1;
        let tip = tip(&message);
        run.stored.push_back((now, message));
        self.tips.insert(tip, run_id);
        self.resize(run_id.author, size as isize);
        self.evict(run_id);
    }

    /// Skips ahead to `next`, giving up on earlier sequence numbers. Drops the run's stored
    /// messages, because the stored range must be contiguous.
    pub(super) fn skip(&mut self, now: Mono, run_id: RunId, next: u64) {
        while self.drop_first(run_id) {}
        self.author(now, run_id.author).runs.entry(run_id.run).or_default().next = next;
    }

    /// Encodes each run as its author, then the author's floor, the run number and the next
    /// sequence number (u64, big-endian).
    pub(super) fn positions(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (id, author) in &self.authors {
            for (number, run) in &author.runs {
                out.extend(id.0);
                out.extend([author.floor, *number, run.next].map(u64::to_be_bytes).as_flattened());
            }
        }
        out
    }

    pub(super) fn restore(&mut self, now: Mono, mut positions: &[u8]) {
        while let Some((id, rest)) = positions.split_first_chunk()
            && let ([floor, run, next, ..], _) = rest.as_chunks()
        {
            let [floor, run, next] = [*floor, *run, *next].map(u64::from_be_bytes);
            let author = MemberId(*id);
            self.skip(now, RunId { author, run }, next);
            self.author(now, author).floor = floor;
            positions = &rest[3 * size_of::<u64>()..];
        }
    }

    pub(super) fn is_equivocated(&self, run_id: RunId) -> bool {
        self.run(run_id).is_some_and(|run| run.equivocated)
    }

    /// Records an equivocation in the run. Returns `true` if it is the first.
    pub(super) fn mark_equivocated(&mut self, run_id: RunId) -> bool {
        let run = self
            .authors
            .get_mut(&run_id.author)
            .and_then(|author| author.runs.get_mut(&run_id.run));
        run.is_some_and(|run| !std::mem::replace(&mut run.equivocated, true))
    }

    /// Drops expired messages, and unknown authors that have been silent for `author_ttl`. If such
    /// an author returns, its earlier messages are too old to be redelivered.
    pub(super) fn prune(&mut self, now: Mono, author_ttl: Duration, validator: &impl Validator) {
        let is_old = |since: Mono, message: &BroadcastMessage| {
            now.since(since) >= BROADCAST_RETENTION || validator.is_untimely(message)
        };
        let old = |run: &Run| {
            run.stored.iter().take_while(|(since, message)| is_old(*since, message)).count()
        };
        let runs: Vec<_> = self.runs().collect();
        for run_id in runs {
            let count = self.run(run_id).map_or(0, old);
            for _ in 0..count {
                self.drop_first(run_id);
            }
        }
        let is_recent = |author: &Author| now.since(author.last_seen) < author_ttl;
        self.authors
            .retain(|id, author| author.bytes > 0 || is_recent(author) || validator.knows(id));
    }

    /// Enforces the per-author limit, then the total limit by evicting from the author with the
    /// most bytes stored.
    fn evict(&mut self, newest: RunId) {
        while self.authors[&newest.author].bytes > BROADCAST_STORED_PER_AUTHOR {
            self.drop_oldest_of(newest.author);
        }
        while self.bytes > self.capacity {
            let Some((_, largest)) = self.sizes.last() else { return };
            self.drop_oldest_of(*largest);
        }
    }

    fn drop_oldest_of(&mut self, author: MemberId) {
        let first_arrival = |run: &Run| run.stored.front().map(|(since, _)| *since);
        let runs = self.authors[&author].runs.iter();
        let oldest = runs.filter_map(|(number, run)| Some((first_arrival(run)?, *number))).min();
        if let Some((_, run)) = oldest {
            self.drop_first(RunId { author, run });
        }
    }

    fn drop_first(&mut self, run_id: RunId) -> bool {
        let run = self
            .authors
            .get_mut(&run_id.author)
            .and_then(|author| author.runs.get_mut(&run_id.run));
        let Some((_, message)) = run.and_then(|run| run.stored.pop_front()) else { return false };
        self.tips.remove(&tip(&message));
        self.resize(run_id.author, -(size(&message) as isize));
        true
    }

    fn resize(&mut self, id: MemberId, by: isize) {
        let Some(author) = self.authors.get_mut(&id) else { return };
        self.sizes.remove(&(author.bytes, id));
        author.bytes = author.bytes.saturating_add_signed(by);
        self.bytes = self.bytes.saturating_add_signed(by);
        if author.bytes > 0 {
            self.sizes.insert((author.bytes, id));
        }
    }
}

/// Returns the prefix of the message's hash.
pub(super) fn tip(message: &BroadcastMessage) -> Tip {
    let hash = message.signed().hash();
    let [a, b, c, d, e, f, g, h, ..] = hash;
    [a, b, c, d, e, f, g, h]
}
