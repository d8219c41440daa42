//! A single ring, stored as a sorted list of runs shared through `Arc`.

use super::{Entry, Ids, Order, SortKey};
use crate::MemberId;
use alloc::{sync::Arc, vec::Vec};
use core::ops::Range;

/// Maximum number of entries in a run. An update copies at most 1.5 kB, and the overhead of runs
/// stays below 3 %. Tests use a lower limit so that small rings have many runs.
pub(super) const RUN_MAX: usize = if cfg!(test) { 8 } else { 256 };
/// Target length of a run after a split, which leaves space to grow.
const RUN_TARGET: usize = RUN_MAX / 4 * 3;
/// Minimum number of entries in a run. Shorter runs are merged with a neighbour.
pub(super) const RUN_MIN: usize = RUN_MAX / 4;

/// A non-empty sequence of entries in ring order. Runs are immutable, so clones can share them.
#[derive(Clone)]
pub(super) struct Run {
    /// Prefix of the first entry, cached so that searching for a run touches only one array.
    first: u16,
    pub(super) entries: Arc<[Entry]>,
}

impl Run {
    fn new(entries: &[Entry]) -> Self {
        Self { first: entries[0].prefix, entries: entries.into() }
    }
}

/// A cursor just before entry `at` of run `run`. The end cursor points to the start of the run
/// after the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    run: usize,
    at: usize,
}

impl Cursor {
    pub(super) const START: Self = Self { run: 0, at: 0 };
}

#[derive(Clone, Default)]
pub(super) struct Table {
    pub(super) runs: Arc<Vec<Run>>,
}

impl Table {
    /// Inserts a member. Returns `false` if it is already present.
    pub(super) fn insert<I: Ids + ?Sized>(&mut self, order: &Order<'_, I>, index: u32) -> bool {
        let key = order.sort_key(order.ids.id(index));
        let entry = order.entry(index, &key.position);

        let Some((run, found)) = self.find(order, &key) else {
            self.replace(0..0, &[entry]);
            return true;
        };
        let Err(at) = found else { return false };

        let entries = &self.runs[run].entries;
        let mut grown = Vec::with_capacity(entries.len() + 1);
        grown.extend_from_slice(&entries[..at]);
        grown.push(entry);
        grown.extend_from_slice(&entries[at..]);
        self.replace(run..run + 1, &grown);
        true
    }

    /// Inserts a batch of members and returns how many of them were new.
    pub(super) fn insert_batch<I: Ids + ?Sized>(
        &mut self,
        order: &Order<'_, I>,
        indices: &[u32],
    ) -> usize {
        let batch = sorted_entries(order, indices);
        let mut rest = batch.as_slice();

        let mut old = core::mem::take(Arc::make_mut(&mut self.runs)).into_iter();
        let mut runs = Vec::with_capacity(old.len());
        let mut added = 0;
        let mut merged = Vec::new();

        while let Some(first) = rest.first() {
            // Find the run in which `first` belongs, and keep the earlier runs unchanged. An entry
            // that sorts before all existing entries belongs in the first run.
            let begins_after = old.as_slice().partition_point(|run| {
                run.first < first.prefix
                    || (run.first == first.prefix && order.cmp(&run.entries[0], first).is_le())
            });
            runs.extend(old.by_ref().take(begins_after.saturating_sub(1)));
            let Some(run) = old.next() else { break };

            // This run receives all entries that sort before the next run.
            let count = match old.as_slice().first() {
                Some(next) => {
                    rest.partition_point(|entry| order.cmp(entry, &next.entries[0]).is_lt())
                }
                None => rest.len(),
            };
            let (for_run, later) = rest.split_at(count);
            rest = later;

            merged.clear();
            merge(order, &run.entries, for_run, &mut merged);
            added += merged.len() - run.entries.len();
            runs.extend(split_into_runs(&merged));
        }
        runs.extend(old);

        // Entries are left over only if the ring was empty.
        added += rest.len();
        runs.extend(split_into_runs(rest));

        self.runs = Arc::new(runs);
        added
    }

    /// Removes a member. Returns `false` if it is not present.
    pub(super) fn remove<I: Ids + ?Sized>(&mut self, order: &Order<'_, I>, id: &MemberId) -> bool {
        let Some((run, Ok(at))) = self.find(order, &order.sort_key(id)) else { return false };
        let entries = &self.runs[run].entries;
        let mut remaining = [&entries[..at], &entries[at + 1..]].concat();

        // A short run is merged with the next run, or with the previous one if it is the last.
        let mut range = run..run + 1;
        if remaining.len() < RUN_MIN && self.runs.len() > 1 {
            match self.runs.get(run + 1) {
                Some(next) => {
                    remaining.extend_from_slice(&next.entries);
                    range.end += 1;
                }
                None => {
                    range.start -= 1;
                    remaining.splice(0..0, self.runs[range.start].entries.iter().copied());
                }
            }
        }

        self.replace(range, &remaining);
        true
    }

    /// Returns the cursors before and after `key`. They are equal if no member has that key.
    pub(super) fn around<I: Ids + ?Sized>(
        &self,
        order: &Order<'_, I>,
        key: &SortKey<'_>,
    ) -> (Cursor, Cursor) {
        match self.find(order, key) {
            None => (Cursor::START, Cursor::START),
            Some((run, Ok(at))) => (self.cursor(run, at), self.cursor(run, at + 1)),
            Some((run, Err(at))) => (self.cursor(run, at), self.cursor(run, at)),
        }
    }

    /// Returns the cursor after the last entry.
    pub(super) fn end(&self) -> Cursor {
        Cursor { run: self.runs.len(), at: 0 }
    }

    /// Iterates over the members between two cursors. `from` must not be after `to`.
    pub(super) fn span(&self, from: Cursor, to: Cursor) -> Span<'_> {
        Span { runs: &self.runs, from, to }
    }

    /// Returns the run for `key` and the result of a binary search within that run, or `None` if
    /// the ring is empty.
    fn find<I: Ids + ?Sized>(
        &self,
        order: &Order<'_, I>,
        key: &SortKey<'_>,
    ) -> Option<(usize, Result<usize, usize>)> {
        let prefix = order.prefix(&key.position);
        let begins_after = self.runs.partition_point(|run| {
            let cmp = run.first.cmp(&prefix);
            cmp.then_with(|| order.cmp_full(run.entries[0].index, key)).is_le()
        });

        let run = begins_after.saturating_sub(1);
        let entries = &self.runs.get(run)?.entries;
        Some((run, entries.binary_search_by(|entry| order.cmp_key(entry, key))))
    }

    fn cursor(&self, run: usize, at: usize) -> Cursor {
        if at < self.runs[run].entries.len() {
            Cursor { run, at }
        } else {
            Cursor { run: run + 1, at: 0 }
        }
    }

    /// Replaces the runs in `range` with as many runs as `entries` needs.
    fn replace(&mut self, range: Range<usize>, entries: &[Entry]) {
        let runs = Arc::make_mut(&mut self.runs);
        if range.len() == 1 && (1..=RUN_MAX).contains(&entries.len()) {
            runs[range.start] = Run::new(entries);
        } else {
            runs.splice(range, split_into_runs(entries));
        }
    }
}

/// Returns the entries for the members at `indices`, in ring order and without duplicates.
fn sorted_entries<I: Ids + ?Sized>(order: &Order<'_, I>, indices: &[u32]) -> Vec<Entry> {
    let entry = |index: &u32| order.entry(*index, &order.sort_key(order.ids.id(*index)).position);
    let mut entries: Vec<Entry> = indices.iter().map(entry).collect();
    entries.sort_unstable_by(|a, b| order.cmp(a, b));
    entries.dedup_by(|a, b| order.cmp(a, b).is_eq());
    entries
}

/// Splits entries evenly into runs of at most [`RUN_MAX`].
fn split_into_runs(entries: &[Entry]) -> impl Iterator<Item = Run> {
    let pieces = match entries.len() {
        ..=RUN_MAX => 1,
        len => len.div_ceil(RUN_TARGET),
    };
    entries.chunks(entries.len().div_ceil(pieces).max(1)).map(Run::new)
}

/// Merges two sorted lists into `out`, keeping the old entry on a tie. `new` is expected to be
/// short, so `old` is copied in bulk.
fn merge<I: Ids + ?Sized>(
    order: &Order<'_, I>,
    mut old: &[Entry],
    new: &[Entry],
    out: &mut Vec<Entry>,
) {
    for entry in new {
        let at = old.partition_point(|existing| order.cmp(existing, entry).is_lt());
        let (before, after) = old.split_at(at);

        out.extend_from_slice(before);
        if after.first().is_none_or(|existing| order.cmp(existing, entry).is_ne()) {
            out.push(*entry);
        }
        old = after;
    }
    out.extend_from_slice(old);
}

/// A double-ended iterator over the members between two cursors.
#[derive(Clone)]
pub(super) struct Span<'a> {
    runs: &'a [Run],
    from: Cursor,
    to: Cursor,
}

impl Iterator for Span<'_> {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        if self.from == self.to {
            return None;
        }

        let Cursor { run, at } = self.from;
        let entries = &self.runs[run].entries;
        self.from = if at + 1 < entries.len() {
            Cursor { run, at: at + 1 }
        } else {
            Cursor { run: run + 1, at: 0 }
        };
        Some(entries[at].index)
    }
}

impl DoubleEndedIterator for Span<'_> {
    fn next_back(&mut self) -> Option<u32> {
        if self.from == self.to {
            return None;
        }

        if self.to.at == 0 {
            self.to.run -= 1;
            self.to.at = self.runs[self.to.run].entries.len();
        }
        self.to.at -= 1;
        Some(self.runs[self.to.run].entries[self.to.at].index)
    }
}
