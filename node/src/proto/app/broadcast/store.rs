//! Delivered broadcasts: the position in each run, and the bodies kept for others.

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

/// One run.
#[derive(Debug, Default)]
struct Run {
    /// All numbers below this were delivered, or reported as missed.
    next: u64,
    /// The last of them, without gaps, each with the time of its arrival.
    kept: VecDeque<(Mono, BroadcastMessage)>,
    /// Whether two bodies with one number were reported.
    equivocated: bool,
}

impl Run {
    fn first(&self) -> u64 {
        self.next - self.kept.len() as u64
    }
}

#[derive(Debug)]
struct Author {
    /// Runs below this have ended.
    floor: u64,
    runs: BTreeMap<u64, Run>,
    /// Bytes kept, including overhead.
    bytes: usize,
    quota: TokenBucket,
    /// When a broadcast of the author last arrived, or was last requested.
    heard: Mono,
}

/// All runs.
#[derive(Debug)]
pub(super) struct MessageStore {
    most: usize,
    authors: BTreeMap<MemberId, Author>,
    /// Authors by the number of bytes kept.
    sizes: BTreeSet<(usize, MemberId)>,
    /// The runs of all messages that are kept.
    tips: BTreeMap<Tip, RunId>,
    bytes: usize,
}

/// The cost of keeping a message.
fn size(message: &BroadcastMessage) -> usize {
    message.signed().bytes().len() + BROADCAST_OVERHEAD
}

impl MessageStore {
    /// Keeps up to `most` bytes.
    pub(super) fn new(most: usize) -> Self {
        Self { most, authors: BTreeMap::new(), sizes: BTreeSet::new(), tips: BTreeMap::new(), bytes: 0 }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn run(&self, of: RunId) -> Option<&Run> {
        self.authors.get(&of.author)?.runs.get(&of.run)
    }

    fn author(&mut self, now: Mono, id: MemberId) -> &mut Author {
        self.authors.entry(id).or_insert_with(|| Author {
            floor: 0,
            runs: BTreeMap::new(),
            bytes: 0,
            quota: TokenBucket::default(),
            heard: now,
        })
    }

    /// The next number; `None` if the run has ended.
    pub(super) fn next(&self, of: RunId) -> Option<u64> {
        let Some(author) = self.authors.get(&of.author) else { return Some(0) };
        match author.runs.get(&of.run) {
            Some(run) => Some(run.next),
            None if of.run < author.floor => None,
            None => Some(0),
        }
    }

    /// The numbers that are kept of a run, and its tip.
    pub(super) fn range(&self, of: RunId) -> (Range<u64>, Tip) {
        let Some(run) = self.run(of) else { return (0..0, Tip::default()) };
        let tip = run.kept.back().map(|(_, message)| tip(message)).unwrap_or_default();
        (run.first()..run.next, tip)
    }

    pub(super) fn get(&self, of: RunId, sequence: u64) -> Option<&BroadcastMessage> {
        let run = self.run(of)?;
        let at = usize::try_from(sequence.checked_sub(run.first())?).ok()?;
        run.kept.get(at).map(|(_, message)| message)
    }

    /// The run of a message that is kept.
    pub(super) fn run_of(&self, message: &Tip) -> Option<RunId> {
        self.tips.get(message).copied()
    }

    /// All runs of which something is kept.
    pub(super) fn runs(&self) -> impl Iterator<Item = RunId> + '_ {
        self.sizes.iter().flat_map(|(_, author)| {
            let runs = self.authors[author].runs.iter().filter(|(_, run)| !run.kept.is_empty());
            runs.map(|(run, _)| RunId { author: *author, run: *run })
        })
    }

    /// The author's quota: how much is accepted from it now.
    pub(super) fn quota(&mut self, now: Mono, author: MemberId) -> &mut TokenBucket {
        &mut self.author(now, author).quota
    }

    /// Makes room for a run whose first message was verified. If the author has too many, its oldest run
    /// ends, and is returned with its next number.
    pub(super) fn open(&mut self, now: Mono, of: RunId) -> Option<(RunId, u64)> {
        let author = self.author(now, of.author);
        author.runs.entry(of.run).or_default();
        if author.runs.len() <= BROADCAST_RUNS_MAX {
            return None;
        }
        let (&oldest, run) = author.runs.first_key_value()?;
        let next = run.next;
        let ended = RunId { author: of.author, run: oldest };
        author.floor = oldest + 1;
        while self.drop_first(ended) {}
        self.authors.get_mut(&of.author)?.runs.remove(&oldest);
        Some((ended, next))
    }

    /// Adds the next message of a run.
    pub(super) fn append(&mut self, now: Mono, message: BroadcastMessage) {
        let of = message.run_id();
        let size = size(&message);
        let author = self.author(now, of.author);
        author.heard = now;
        let run = author.runs.entry(of.run).or_default();
        debug_assert_eq!(run.next, message.sequence(), "in order");
        run.next += 1;
        let tip = tip(&message);
        run.kept.push_back((now, message));
        self.tips.insert(tip, of);
        self.resize(of.author, size as isize);
        self.evict(of);
    }

    /// The numbers before `next` will never arrive. Older messages are dropped, because what is kept has no
    /// gap.
    pub(super) fn skip(&mut self, now: Mono, of: RunId, next: u64) {
        while self.drop_first(of) {}
        self.author(now, of.author).runs.entry(of.run).or_default().next = next;
    }

    pub(super) fn is_equivocated(&self, of: RunId) -> bool {
        self.run(of).is_some_and(|run| run.equivocated)
    }

    /// Marks the run as having two bodies with one number. Returns whether that is new.
    pub(super) fn equivocated(&mut self, of: RunId) -> bool {
        let run = self.authors.get_mut(&of.author).and_then(|author| author.runs.get_mut(&of.run));
        run.is_some_and(|run| !std::mem::replace(&mut run.equivocated, true))
    }

    /// Drops messages that were kept long enough. Also drops authors that are unknown and silent for
    /// `memory`: their earlier messages are too old to be delivered again if they return.
    pub(super) fn tidy(&mut self, now: Mono, memory: Duration, validator: &impl Validator) {
        let is_old = |since: Mono, message: &BroadcastMessage| {
            now.since(since) >= BROADCAST_KEPT_TIME || validator.is_untimely(message)
        };
        let old = |run: &Run| run.kept.iter().take_while(|(since, message)| is_old(*since, message)).count();
        let runs: Vec<_> = self.runs().collect();
        for of in runs {
            let count = self.run(of).map_or(0, old);
            for _ in 0..count {
                self.drop_first(of);
            }
        }
        let is_recent = |author: &Author| now.since(author.heard) < memory;
        self.authors.retain(|id, author| author.bytes > 0 || is_recent(author) || validator.knows(id));
    }

    /// Enforces the limits: first that of this author, then the total, which the author with the most bytes
    /// has to reduce.
    fn evict(&mut self, newest: RunId) {
        while self.authors[&newest.author].bytes > BROADCAST_KEPT_PER_AUTHOR {
            self.drop_oldest_of(newest.author);
        }
        while self.bytes > self.most {
            let Some((_, most)) = self.sizes.last() else { return };
            self.drop_oldest_of(*most);
        }
    }

    fn drop_oldest_of(&mut self, author: MemberId) {
        let kept = |run: &Run| run.kept.front().map(|(since, _)| *since);
        let runs = self.authors[&author].runs.iter();
        let oldest = runs.filter_map(|(number, run)| Some((kept(run)?, *number))).min();
        if let Some((_, run)) = oldest {
            self.drop_first(RunId { author, run });
        }
    }

    fn drop_first(&mut self, of: RunId) -> bool {
        let run = self.authors.get_mut(&of.author).and_then(|author| author.runs.get_mut(&of.run));
        let Some((_, message)) = run.and_then(|run| run.kept.pop_front()) else { return false };
        self.tips.remove(&tip(&message));
        self.resize(of.author, -(size(&message) as isize));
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

/// The first bytes of the message's hash.
pub(super) fn tip(message: &BroadcastMessage) -> Tip {
    let hash = message.signed().hash();
    let [a, b, c, d, e, f, g, h, ..] = hash;
    [a, b, c, d, e, f, g, h]
}
