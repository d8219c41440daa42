//! A single ring, stored as a sorted list of chunks shared through `Arc`.

use super::{Entry, Ids, Order, SortKey};
use crate::MemberId;
use alloc::{sync::Arc, vec::Vec};
use core::ops::Range;

/// Maximum number of entries in a chunk. An update copies at most 1.5 kB, and the overhead of
/// chunks stays below 3 %. Tests use a lower limit so that small rings have many chunks.
pub(super) const CHUNK_MAX: usize = if cfg!(test) { 8 } else { 256 };
/// Target length of a chunk after a split, which leaves space to grow.
const CHUNK_TARGET: usize = CHUNK_MAX / 4 * 3;
/// Minimum number of entries in a chunk. Shorter chunks are merged with a neighbour.
pub(super) const CHUNK_MIN: usize = CHUNK_MAX / 4;

/// A non-empty sequence of entries in ring order. Chunks are immutable, so clones can share them.
#[derive(Clone)]
pub(super) struct Chunk {
    /// Prefix of the first entry, cached so that searching for a chunk touches only one array.
    first: u16,
    pub(super) entries: Arc<[Entry]>,
}

impl Chunk {
    fn new(entries: &[Entry]) -> Self {
        Self { first: entries[0].prefix, entries: entries.into() }
    }
}

/// A cursor just before entry `at` of chunk `chunk`. The end cursor points to the start of the
/// chunk after the last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    chunk: usize,
    at: usize,
}

impl Cursor {
    pub(super) const START: Self = Self { chunk: 0, at: 0 };
}

#[derive(Clone, Default)]
pub(super) struct Table {
    pub(super) chunks: Arc<Vec<Chunk>>,
}

impl Table {
    /// Inserts a member. Returns `false` if it is already present.
    pub(super) fn insert<I: Ids + ?Sized>(&mut self, order: &Order<'_, I>, index: u32) -> bool {
        let key = order.sort_key(order.ids.id(index));
        let entry = order.entry(index, &key.position);

        let Some((chunk, found)) = self.find(order, &key) else {
            self.replace(0..0, &[entry]);
            return true;
        };
        let Err(at) = found else { return false };

        let entries = &self.chunks[chunk].entries;
        let mut grown = Vec::with_capacity(entries.len() + 1);
        grown.extend_from_slice(&entries[..at]);
        grown.push(entry);
        grown.extend_from_slice(&entries[at..]);
        self.replace(chunk..chunk + 1, &grown);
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

        let mut old = core::mem::take(Arc::make_mut(&mut self.chunks)).into_iter();
        let mut chunks = Vec::with_capacity(old.len());
        let mut added = 0;
        let mut merged = Vec::new();

        while let Some(first) = rest.first() {
            // Find the chunk in which `first` belongs, and keep the earlier chunks unchanged. An
            // entry that sorts before all existing entries belongs in the first chunk.
            let begins_after = old.as_slice().partition_point(|chunk| {
                chunk.first < first.prefix
                    || (chunk.first == first.prefix && order.cmp(&chunk.entries[0], first).is_le())
            });
            chunks.extend(old.by_ref().take(begins_after.saturating_sub(1)));
            let Some(chunk) = old.next() else { break };

            // This chunk receives all entries that sort before the next chunk.
            let count = match old.as_slice().first() {
                Some(next) => {
                    rest.partition_point(|entry| order.cmp(entry, &next.entries[0]).is_lt())
                }
                None => rest.len(),
            };
            let (for_chunk, later) = rest.split_at(count);
            rest = later;

            merged.clear();
            merge(order, &chunk.entries, for_chunk, &mut merged);
            added += merged.len() - chunk.entries.len();
            chunks.extend(split_into_chunks(&merged));
        }
        chunks.extend(old);

        // Entries are left over only if the ring was empty.
        added += rest.len();
        chunks.extend(split_into_chunks(rest));

        self.chunks = Arc::new(chunks);
        added
    }

    /// Removes a member. Returns `false` if it is not present.
    pub(super) fn remove<I: Ids + ?Sized>(&mut self, order: &Order<'_, I>, id: &MemberId) -> bool {
        let Some((chunk, Ok(at))) = self.find(order, &order.sort_key(id)) else { return false };
        let entries = &self.chunks[chunk].entries;
        let mut remaining = [&entries[..at], &entries[at + 1..]].concat();

        // A short chunk is merged with the next chunk, or with the previous one if it is the last.
        let mut range = chunk..chunk + 1;
        if remaining.len() < CHUNK_MIN && self.chunks.len() > 1 {
            match self.chunks.get(chunk + 1) {
                Some(next) => {
                    remaining.extend_from_slice(&next.entries);
                    range.end += 1;
                }
                None => {
                    range.start -= 1;
                    remaining.splice(0..0, self.chunks[range.start].entries.iter().copied());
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
            Some((chunk, Ok(at))) => (self.cursor(chunk, at), self.cursor(chunk, at + 1)),
            Some((chunk, Err(at))) => (self.cursor(chunk, at), self.cursor(chunk, at)),
        }
    }

    /// Returns the cursor after the last entry.
    pub(super) fn end(&self) -> Cursor {
        Cursor { chunk: self.chunks.len(), at: 0 }
    }

    /// Iterates over the members between two cursors. `from` must not be after `to`.
    pub(super) fn span(&self, from: Cursor, to: Cursor) -> Span<'_> {
        Span { chunks: &self.chunks, from, to }
    }

    /// Returns the chunk for `key` and the result of a binary search within that chunk, or `None`
    /// if the ring is empty.
    fn find<I: Ids + ?Sized>(
        &self,
        order: &Order<'_, I>,
        key: &SortKey<'_>,
    ) -> Option<(usize, Result<usize, usize>)> {
        let prefix = order.prefix(&key.position);
        let begins_after = self.chunks.partition_point(|chunk| {
            let cmp = chunk.first.cmp(&prefix);
            cmp.then_with(|| order.cmp_full(chunk.entries[0].index, key)).is_le()
        });

        let chunk = begins_after.saturating_sub(1);
        let entries = &self.chunks.get(chunk)?.entries;
        Some((chunk, entries.binary_search_by(|entry| order.cmp_key(entry, key))))
    }

    fn cursor(&self, chunk: usize, at: usize) -> Cursor {
        if at < self.chunks[chunk].entries.len() {
            Cursor { chunk, at }
        } else {
            Cursor { chunk: chunk + 1, at: 0 }
        }
    }

    /// Replaces the chunks in `range` with as many chunks as `entries` needs.
    fn replace(&mut self, range: Range<usize>, entries: &[Entry]) {
        let chunks = Arc::make_mut(&mut self.chunks);
        if range.len() == 1 && (1..=CHUNK_MAX).contains(&entries.len()) {
            chunks[range.start] = Chunk::new(entries);
        } else {
            chunks.splice(range, split_into_chunks(entries));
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

/// Splits entries evenly into chunks of at most [`CHUNK_MAX`].
fn split_into_chunks(entries: &[Entry]) -> impl Iterator<Item = Chunk> {
    let pieces = match entries.len() {
        ..=CHUNK_MAX => 1,
        len => len.div_ceil(CHUNK_TARGET),
    };
    entries.chunks(entries.len().div_ceil(pieces).max(1)).map(Chunk::new)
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
    chunks: &'a [Chunk],
    from: Cursor,
    to: Cursor,
}

impl Iterator for Span<'_> {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        if self.from == self.to {
            return None;
        }

        let Cursor { chunk, at } = self.from;
        let entries = &self.chunks[chunk].entries;
        self.from = if at + 1 < entries.len() {
            Cursor { chunk, at: at + 1 }
        } else {
            Cursor { chunk: chunk + 1, at: 0 }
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
            self.to.chunk -= 1;
            self.to.at = self.chunks[self.to.chunk].entries.len();
        }
        self.to.at -= 1;
        Some(self.chunks[self.to.chunk].entries[self.to.at].index)
    }
}
