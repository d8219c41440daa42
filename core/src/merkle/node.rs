//! In-memory trie: 16-way inner nodes above runs of at most [`RUN_MAX`] entries, all shared through
//! `Arc`.
//!
//! Runs are longer than buckets, which reduces the node count. Hashes inside a run are computed on
//! demand. Digests are independent of run boundaries.

use super::{Prefix, RunStore, prefix::nibble};
use crate::{
    MemberId,
    codes::{HASH_BUCKET, HASH_NODE},
    crypto::{Hash, hash},
    rings::Ids,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};

/// Maximum number of members in a bucket. Part of the wire format, because digests depend on it.
pub(super) const BUCKET: usize = 16;
/// Maximum number of entries in a run. Rehashing a run takes less than 10 µs, and the smallest runs
/// after a split average 8 entries, which keeps the overhead low. Tests use a lower limit.
pub(super) const RUN_MAX: usize = if cfg!(test) { 34 } else { 128 };
/// Entry count at which an inner node collapses into a run. Well below [`RUN_MAX`], so that a
/// flapping member does not cause repeated splits and merges.
const RUN_JOIN: usize = RUN_MAX / 2;
const _: () =
    assert!(RUN_JOIN >= BUCKET, "an in-memory inner node must also be an inner node on the wire");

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
    Run(Arc<Run>),
    Inner(Arc<Inner>),
}

/// A non-empty sequence of adjacent leaves, sorted by id. Members in one process can share runs
/// through a [`RunStore`].
#[derive(Clone, Debug)]
pub struct Run {
    /// Cached digest, or `None` if the run was modified.
    digest: Option<Hash>,
    depth: u8,
    entries: Box<[Entry]>,
}

/// Ignores the digest, which is derived from the other fields.
impl PartialEq for Run {
    fn eq(&self, other: &Self) -> bool {
        self.depth == other.depth && self.entries == other.entries
    }
}

impl Run {
    /// Returns a cheap hash of the run that rarely collides. Leaves are already hashes, so their
    /// first bytes suffice.
    pub fn fingerprint(&self) -> u64 {
        let add = |sum: u64, entry: &Entry| {
            let [a, b, c, d, e, f, g, h, ..] = entry.leaf;
            sum.rotate_left(1) ^ u64::from_le_bytes([a, b, c, d, e, f, g, h])
        };
        self.entries.iter().fold(0, add)
    }
}

/// An inner node with at least [`RUN_JOIN`] entries, partitioned by their next nibble.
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
            1..=RUN_MAX => {
                Self::Run(Arc::new(Run { digest: None, depth, entries: entries.into() }))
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
            Self::Run(run) => run.entries.len(),
            Self::Inner(inner) => inner.count,
        }
    }

    /// Returns the cached digest, or `None` if it is stale.
    pub(super) fn digest(&self) -> Option<Hash> {
        match self {
            Self::Empty => Some(EMPTY),
            Self::Run(run) => run.digest,
            Self::Inner(inner) => inner.digest,
        }
    }

    /// Recomputes stale digests and returns the digest of this node.
    pub(super) fn settle<I: Ids + ?Sized>(
        &mut self,
        ids: &I,
        depth: u8,
        store: &dyn RunStore,
    ) -> Hash {
        if let Some(digest) = self.digest() {
            return digest;
        }

        match self {
            Self::Empty => EMPTY,
            Self::Run(run) => {
                // Another member in this process may already have hashed an equal run.
                if let Some(shared) = store.find_run(run) {
                    *run = shared;
                }
                if let Some(digest) = run.digest {
                    return digest;
                }

                let digest = digest(ids, &run.entries, depth);
                Arc::make_mut(run).digest = Some(digest);
                store.store_run(run);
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
            Self::Run(run) => match (find(ids, &run.entries, id), new) {
                (Ok(at), Some(new)) => {
                    let run = Arc::make_mut(run);
                    run.entries[at] = new;
                    run.digest = None;
                }
                // An insertion or a removal rebuilds the node, which splits it if necessary.
                (Ok(at) | Err(at), new) => {
                    let after = at + usize::from(new.is_none());
                    let entries =
                        [&run.entries[..at], new.as_slice(), &run.entries[after..]].concat();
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

                if inner.count <= RUN_JOIN {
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
            Self::Run(run) => out.extend_from_slice(&run.entries),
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
            Self::Run(run) => find(ids, &run.entries, id).ok().map(|at| &run.entries[at]),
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
            Self::Run(run) if path.next().is_none() => Subtree::Run(run),
            Self::Run(run) => {
                // The prefix is longer than the path to the run, so it selects a range of it.
                let side = |entry: &Entry| prefix.cmp_id(ids.id(entry.index));
                let from = run.entries.partition_point(|entry| side(entry).is_lt());
                let to = run.entries.partition_point(|entry| side(entry).is_le());
                Subtree::Entries(&run.entries[from..to])
            }
        }
    }
}

/// The part of the trie under a prefix.
pub(super) enum Subtree<'a> {
    /// Part of a run.
    Entries(&'a [Entry]),
    /// A whole run.
    Run(&'a Run),
    /// An inner node, which is too large for a run.
    Inner(&'a Inner),
}

impl<'a> Subtree<'a> {
    /// Returns all entries, or `None` for an inner node.
    pub(super) fn entries(&self) -> Option<&'a [Entry]> {
        match self {
            Self::Entries(entries) => Some(entries),
            Self::Run(run) => Some(&run.entries),
            Self::Inner(_) => None,
        }
    }

    /// Returns the digest of the subtree. `depth` is the depth of its prefix.
    pub(super) fn digest<I: Ids + ?Sized>(&self, ids: &I, depth: u8) -> Option<Hash> {
        match self {
            Self::Entries(entries) => Some(digest(ids, entries, depth)),
            Self::Run(run) => run.digest,
            Self::Inner(inner) => inner.digest,
        }
    }

    /// Returns the digests of the children. `depth` must be less than 64.
    pub(super) fn children<I: Ids + ?Sized>(&self, ids: &I, depth: u8) -> [Hash; 16] {
        let digests = |entries| split(ids, entries, depth).map(|part| digest(ids, part, depth + 1));
        match self {
            Self::Entries(entries) => digests(entries),
            Self::Run(run) => digests(&run.entries),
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
        // Runs are short: one pass is cheaper than 16 searches.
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
    for (pair, entry) in parts.chunks_exact_mut(2).zip(entries) {
        pair.copy_from_slice(&[&ids.id(entry.index).0, &entry.leaf]);
    }
    hash(HASH_BUCKET, &parts)
}

fn hash_children(children: &[Hash; 16]) -> Hash {
    hash(HASH_NODE, &[children.as_flattened()])
}
