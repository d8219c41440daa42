//! In-memory trie: 16-way inner nodes above chunks of at most [`CHUNK_MAX`] entries, all shared
//! through `Arc`.
//!
//! Chunks are longer than buckets, which reduces the node count. Hashes inside a chunk are computed
//! on demand. Digests are independent of chunk boundaries.

use super::{ChunkStore, Prefix, prefix::nibble};
use crate::{
    MemberId,
    codes::{HASH_BUCKET, HASH_NODE},
    crypto::{Hash, hash},
    rings::Ids,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};

/// Maximum number of members in a bucket. Part of the wire format, because digests depend on it.
pub(super) const BUCKET: usize = 16;
/// Maximum number of entries in a chunk. Rehashing a chunk takes less than 10 µs, and the smallest
/// chunks after a split average 8 entries, which keeps the overhead low. Tests use a lower limit.
pub(super) const CHUNK_MAX: usize = if cfg!(test) { 34 } else { 128 };
/// Entry count at which an inner node collapses into a chunk. Well below [`CHUNK_MAX`], so that a
/// flapping member does not cause repeated splits and merges.
const CHUNK_JOIN: usize = CHUNK_MAX / 2;
const _: () =
    assert!(CHUNK_JOIN >= BUCKET, "an in-memory inner node must also be an inner node on the wire");

/// The digest of an empty node.
pub(super) const EMPTY: Hash = [0; 32];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) index: u32,
    pub(super) leaf: Hash,
}

#[derive(Clone, Default)]
pub(super) enum Node {
    #[default]
    Empty,
    Chunk(Arc<Chunk>),
    Inner(Arc<Inner>),
}

/// A non-empty sequence of adjacent leaves, sorted by id. Members in one process can share chunks
/// through a [`ChunkStore`].
#[derive(Clone, Debug)]
pub struct Chunk {
    /// Cached digest, or `None` if the chunk was modified.
    digest: Option<Hash>,
    depth: u8,
    entries: Box<[Entry]>,
}

/// Ignores the digest, which is derived from the other fields.
impl PartialEq for Chunk {
    fn eq(&self, other: &Self) -> bool {
        self.depth == other.depth && self.entries == other.entries
    }
}

impl Chunk {
    /// Returns a cheap hash of the chunk that rarely collides. Leaves are already hashes, so their
    /// first bytes suffice.
    pub fn fingerprint(&self) -> u64 {
        let add = |sum: u64, entry: &Entry| {
            let [a, b, c, d, e, f, g, h, ..] = entry.leaf;
            sum.rotate_left(1) ^ u64::from_le_bytes([a, b, c, d, e, f, g, h])
        };
        self.entries.iter().fold(0, add)
    }
}

/// An inner node with at least [`CHUNK_JOIN`] entries, partitioned by their next nibble.
#[derive(Clone)]
pub(super) struct Inner {
    /// Cached digest, or `None` if the subtree was modified.
    digest: Option<Hash>,
    count: usize,
    pub(super) children: [Node; 16],
}

impl Node {
    fn new<I: Ids + ?Sized>(ids: &I, entries: &[Entry], depth: u8) -> Self {
        match entries.len() {
            0 => Self::Empty,
            1..=CHUNK_MAX => {
                Self::Chunk(Arc::new(Chunk { digest: None, depth, entries: entries.into() }))
            }
            count => {
                let children =
                    split(ids, entries, depth).map(|part| Self::new(ids, part, depth + 1));
                Self::Inner(Arc::new(Inner { digest: None, count, children }))
            }
        }
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::Chunk(chunk) => chunk.entries.len(),
            Self::Inner(inner) => inner.count,
        }
    }

    /// Returns the cached digest, or `None` if it is stale.
    pub(super) fn digest(&self) -> Option<Hash> {
        match self {
            Self::Empty => Some(EMPTY),
            Self::Chunk(chunk) => chunk.digest,
            Self::Inner(inner) => inner.digest,
        }
    }

    /// Recomputes stale digests and returns the digest of this node.
    pub(super) fn settle<I: Ids + ?Sized>(
        &mut self,
        ids: &I,
        depth: u8,
        store: &dyn ChunkStore,
    ) -> Hash {
        if let Some(digest) = self.digest() {
            return digest;
        }

        match self {
            Self::Empty => EMPTY,
            Self::Chunk(chunk) => {
                // Another member in this process may already have hashed an equal chunk.
                if let Some(shared) = store.find_chunk(chunk) {
                    *chunk = shared;
                }
                if let Some(digest) = chunk.digest {
                    return digest;
                }

                let digest = digest(ids, &chunk.entries, depth);
                Arc::make_mut(chunk).digest = Some(digest);
                store.store_chunk(chunk);
                digest
            }
            Self::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let children =
                    inner.children.each_mut().map(|child| child.settle(ids, depth + 1, store));
                let digest = hash_children(&children);
                inner.digest = Some(digest);
                digest
            }
        }
    }

    /// Replaces the entry for `id` with `new`, or removes it. The caller must ensure that this is
    /// not a no-op.
    pub(super) fn put<I: Ids + ?Sized>(
        &mut self,
        ids: &I,
        depth: u8,
        id: &MemberId,
        new: Option<Entry>,
    ) {
        match self {
            Self::Empty => *self = Self::new(ids, new.as_slice(), depth),
            Self::Chunk(chunk) => match (find(ids, &chunk.entries, id), new) {
                (Ok(at), Some(new)) => {
                    let chunk = Arc::make_mut(chunk);
                    chunk.entries[at] = new;
                    chunk.digest = None;
                }
                // An insertion or a removal rebuilds the node, which splits it if necessary.
                (Ok(at) | Err(at), new) => {
                    let after = at + usize::from(new.is_none());
                    let entries =
                        [&chunk.entries[..at], new.as_slice(), &chunk.entries[after..]].concat();
                    *self = Self::new(ids, &entries, depth);
                }
            },
            Self::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let child = &mut inner.children[usize::from(nibble(&id.0, depth))];
                let count_before = child.count();
                child.put(ids, depth + 1, id, new);
                inner.count = inner.count - count_before + child.count();
                inner.digest = None;

                if inner.count <= CHUNK_JOIN {
                    let mut entries = Vec::with_capacity(inner.count);
                    self.collect(&mut entries);
                    *self = Self::new(ids, &entries, depth);
                }
            }
        }
    }

    fn collect(&self, out: &mut Vec<Entry>) {
        match self {
            Self::Empty => {}
            Self::Chunk(chunk) => out.extend_from_slice(&chunk.entries),
            Self::Inner(inner) => {
                for child in &inner.children {
                    child.collect(out);
                }
            }
        }
    }

    pub(super) fn get<I: Ids + ?Sized>(&self, ids: &I, id: &MemberId) -> Option<&Entry> {
        let mut node = self;
        let mut depth = 0;
        while let Self::Inner(inner) = node {
            node = &inner.children[usize::from(nibble(&id.0, depth))];
            depth += 1;
        }

        match node {
            Self::Chunk(chunk) => find(ids, &chunk.entries, id).ok().map(|at| &chunk.entries[at]),
            Self::Empty | Self::Inner(_) => None,
        }
    }

    pub(super) fn subtree<I: Ids + ?Sized>(&self, ids: &I, prefix: &Prefix) -> Subtree<'_> {
        let mut node = self;
        let mut path = prefix.path();
        while let Self::Inner(inner) = node
            && let Some(nibble) = path.next()
        {
            node = &inner.children[usize::from(nibble)];
        }

        match node {
            Self::Empty => Subtree::Entries(&[]),
            Self::Inner(inner) => Subtree::Inner(inner),
            Self::Chunk(chunk) if path.next().is_none() => Subtree::Chunk(chunk),
            Self::Chunk(chunk) => {
                // The prefix is longer than the path to the chunk, so it selects a range of it.
                let side = |entry: &Entry| prefix.cmp_id(ids.id(entry.index));
                let from = chunk.entries.partition_point(|entry| side(entry).is_lt());
                let to = chunk.entries.partition_point(|entry| side(entry).is_le());
                Subtree::Entries(&chunk.entries[from..to])
            }
        }
    }
}

/// The part of the trie under a prefix.
pub(super) enum Subtree<'a> {
    /// Part of a chunk.
    Entries(&'a [Entry]),
    /// A whole chunk.
    Chunk(&'a Chunk),
    /// An inner node, which is too large for a chunk.
    Inner(&'a Inner),
}

impl<'a> Subtree<'a> {
    /// Returns all entries, or `None` for an inner node.
    pub(super) fn entries(&self) -> Option<&'a [Entry]> {
        match self {
            Self::Entries(entries) => Some(entries),
            Self::Chunk(chunk) => Some(&chunk.entries),
            Self::Inner(_) => None,
        }
    }

    /// Returns the digest of the subtree. `depth` is the depth of its prefix.
    pub(super) fn digest<I: Ids + ?Sized>(&self, ids: &I, depth: u8) -> Option<Hash> {
        match self {
            Self::Entries(entries) => Some(digest(ids, entries, depth)),
            Self::Chunk(chunk) => chunk.digest,
            Self::Inner(inner) => inner.digest,
        }
    }

    /// Returns the digests of the children. `depth` must be less than 64.
    pub(super) fn children<I: Ids + ?Sized>(&self, ids: &I, depth: u8) -> [Hash; 16] {
        let digests = |entries| split(ids, entries, depth).map(|part| digest(ids, part, depth + 1));
        match self {
            Self::Entries(entries) => digests(entries),
            Self::Chunk(chunk) => digests(&chunk.entries),
            Self::Inner(inner) => {
                inner.children.each_ref().map(|child| child.digest().unwrap_or(EMPTY))
            }
        }
    }
}

/// Returns the position of `id`, or its insertion point.
pub(super) fn find<I: Ids + ?Sized>(
    ids: &I,
    entries: &[Entry],
    id: &MemberId,
) -> Result<usize, usize> {
    entries.binary_search_by(|entry| ids.id(entry.index).cmp(id))
}

/// Partitions entries that share their first `depth` nibbles by the next nibble.
fn split<'a, I: Ids + ?Sized>(ids: &I, mut entries: &'a [Entry], depth: u8) -> [&'a [Entry]; 16] {
    core::array::from_fn(|child| {
        let child_of = |entry: &Entry| usize::from(nibble(&ids.id(entry.index).0, depth));
        // Chunks are short: one pass is cheaper than 16 searches.
        let len = entries.iter().take_while(|entry| child_of(entry) <= child).count();
        let (part, rest) = entries.split_at(len);
        entries = rest;
        part
    })
}

/// Computes the digest of `entries`, which must share their first `depth` nibbles.
fn digest<I: Ids + ?Sized>(ids: &I, entries: &[Entry], depth: u8) -> Hash {
    match entries.len() {
        0 => EMPTY,
        1..=BUCKET => hash_bucket(ids, entries),
        _ => hash_children(&split(ids, entries, depth).map(|part| digest(ids, part, depth + 1))),
    }
}

fn hash_bucket<I: Ids + ?Sized>(ids: &I, entries: &[Entry]) -> Hash {
    let mut parts: [&[u8]; 2 * BUCKET] = [&[]; 2 * BUCKET];
    for (pair, entry) in parts.as_chunks_mut().0.iter_mut().zip(entries) {
        *pair = [&ids.id(entry.index).0[..], &entry.leaf];
    }
    hash(HASH_BUCKET, &parts)
}

fn hash_children(children: &[Hash; 16]) -> Hash {
    hash(HASH_NODE, &[children.as_flattened()])
}
