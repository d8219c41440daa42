//! A Merkle trie over member ids (R8). Views with the same records have the same digest, and
//! [`sync`] finds the differences between views whose digests differ.

mod node;
mod prefix;
pub(crate) mod sync;
#[cfg(test)]
mod tests;

pub use node::Chunk;
pub use prefix::Prefix;

use crate::{MemberId, crypto::Hash, rings::Ids};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::fmt;
use node::{BUCKET, EMPTY, Entry, Node, Subtree};

/// A Merkle trie with one leaf hash per member.
///
/// Pass the same `ids` table to every call, as with [`Rings`](crate::internals::Rings). With 1,000
/// to 10⁵ members, each member takes 38 to 48 bytes, including nodes.
/// Clones share all nodes, and an update copies only the path to the modified leaf.
///
/// Each node is identified by an id [`Prefix`]. A node with up to 16 members is a bucket, which
/// hashes their ids and leaf hashes in id order. A larger node is an inner node, which hashes the
/// digests of its 16 children. An empty node's digest is 32 zero bytes. A digest therefore depends
/// only on the members and leaves under the prefix, not on the order of updates. Every prefix has a
/// digest, even inside a bucket, so two peers can always compare the same node.
#[derive(Clone, Default)]
pub struct Trie {
    root: Node,
}

/// Deduplicates chunks across all members in a process, so that each chunk is hashed once. Leaf
/// hashes must depend on the ids. The default implementation stores nothing.
pub trait ChunkStore {
    /// Returns the stored chunk that equals `chunk`, if any.
    fn find_chunk(&self, _chunk: &Chunk) -> Option<Arc<Chunk>> {
        None
    }

    /// Stores a chunk that was not found.
    fn store_chunk(&self, _chunk: &Arc<Chunk>) {}
}

impl ChunkStore for () {}

/// The contents of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeView {
    /// A node without members.
    Empty,
    /// Up to 16 members with their leaf hashes, ordered by id.
    Bucket(Vec<(MemberId, Hash)>),
    /// The digests of the node's 16 children.
    Inner(Box<[Hash; 16]>),
}

impl Trie {
    /// Creates an empty trie.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of members with a leaf.
    pub fn len(&self) -> usize {
        self.root.count()
    }

    /// Returns `true` if the trie has no leaves.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Sets or removes the leaf hash of the member at `index`. Returns `true` if the trie changed.
    /// O(log N); hashing is deferred to [`Trie::settle`], which hashes each changed node once.
    pub fn set<I: Ids + ?Sized>(&mut self, ids: &I, index: u32, leaf: Option<Hash>) -> bool {
        let id = ids.id(index);
        let new = leaf.map(|leaf| Entry { index, leaf });
        if self.entry(ids, id) == new.as_ref() {
            return false;
        }

        self.root.put(ids, 0, id, new);
        true
    }

    /// Returns a member's leaf hash.
    pub fn leaf<I: Ids + ?Sized>(&self, ids: &I, id: &MemberId) -> Option<&Hash> {
        self.entry(ids, id).map(|entry| &entry.leaf)
    }

    fn entry<I: Ids + ?Sized>(&self, ids: &I, id: &MemberId) -> Option<&Entry> {
        self.root.get(ids, id)
    }

    /// Recomputes stale digests and returns the root digest. Call this before cloning, so that
    /// clones share the work.
    pub fn settle<I: Ids + ?Sized>(&mut self, ids: &I) -> Hash {
        self.settle_with(ids, &())
    }

    /// Like [`Trie::settle`], but reuses chunks that other members in this process have already
    /// hashed.
    pub fn settle_with<I: Ids + ?Sized>(&mut self, ids: &I, store: &dyn ChunkStore) -> Hash {
        self.root.settle(ids, 0, store)
    }

    /// Returns `true` if all digests are up to date.
    pub fn is_settled(&self) -> bool {
        self.root.digest().is_some()
    }

    /// Returns the root digest. [`Trie::settle`] must have been called since the last change.
    pub fn root(&self) -> Hash {
        debug_assert!(self.is_settled(), "trie must be settled");
        self.root.digest().unwrap_or(EMPTY)
    }

    /// Returns the digest of any node in a settled trie. O(log N), plus hashing at most 128
    /// members.
    pub fn digest<I: Ids + ?Sized>(&self, ids: &I, prefix: &Prefix) -> Hash {
        debug_assert!(self.is_settled(), "trie must be settled");
        self.root.subtree(ids, prefix).digest(ids, prefix.depth()).unwrap_or(EMPTY)
    }

    /// Returns the contents of any node in a settled trie. O(log N), plus hashing at most 128
    /// members.
    pub fn node<I: Ids + ?Sized>(&self, ids: &I, prefix: &Prefix) -> NodeView {
        debug_assert!(self.is_settled(), "trie must be settled");
        let subtree = self.root.subtree(ids, prefix);
        match bucket(ids, &subtree) {
            Some(list) if list.is_empty() => NodeView::Empty,
            Some(list) => NodeView::Bucket(list),
            // A full-length prefix always fits in a bucket, so this prefix is shorter and has
            // children.
            None => NodeView::Inner(Box::new(subtree.children(ids, prefix.depth()))),
        }
    }

    /// Returns the digests of a node's 16 children using a single search. A full-length prefix has
    /// no children.
    fn children<I: Ids + ?Sized>(&self, ids: &I, prefix: &Prefix) -> [Hash; 16] {
        self.root.subtree(ids, prefix).children(ids, prefix.depth())
    }

    /// Returns the members under `prefix`, or `None` if they do not fit in a bucket.
    fn bucket<I: Ids + ?Sized>(&self, ids: &I, prefix: &Prefix) -> Option<Vec<(MemberId, Hash)>> {
        bucket(ids, &self.root.subtree(ids, prefix))
    }
}

/// Returns the members of a subtree, or `None` if they do not fit in a bucket.
fn bucket<I: Ids + ?Sized>(ids: &I, subtree: &Subtree<'_>) -> Option<Vec<(MemberId, Hash)>> {
    let entries = subtree.entries().filter(|entries| entries.len() <= BUCKET)?;
    Some(entries.iter().map(|entry| (*ids.id(entry.index), entry.leaf)).collect())
}

impl fmt::Debug for Trie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trie {{ len: {}, settled: {} }}", self.len(), self.is_settled())
    }
}
