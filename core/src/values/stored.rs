//! Stores the newest known value set of each member, with a Merkle trie over all sets.

use crate::{
    MemberId, Mono,
    crypto::Hash,
    merkle::{
        Trie,
        sync::{self, Differences, SyncRequest, SyncResponse},
    },
    records::values::{SetVersion, ValueSet},
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::{collections::BTreeMap, vec::Vec};

#[derive(Debug, Default)]
pub(super) struct SetStore {
    sets: BTreeMap<MemberId, Entry>,
    /// Owner of the set at each trie index.
    ids: Vec<MemberId>,
    /// Trie indices that can be reused.
    free: Vec<u32>,
    tree: Trie,
    /// Total size of all sets.
    bytes: usize,
    /// Per-member rate limit state for changes (R29). Outlives the set, so that a member cannot
    /// reset its limit by letting its note expire.
    spent: BTreeMap<MemberId, TokenBucket>,
}

#[derive(Debug)]
struct Entry {
    index: u32,
    set: ValueSet,
}

impl SetStore {
    pub(super) fn get(&self, id: &MemberId) -> Option<&ValueSet> {
        self.sets.get(id).map(|entry| &entry.set)
    }

    pub(super) fn version(&self, id: &MemberId) -> SetVersion {
        self.get(id).map(|set| set.head().version()).unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns `true` if a member has exhausted its rate limit for changes (R29).
    pub(super) fn is_rate_limited(&self, id: &MemberId, limit: RateLimit, now: Mono) -> bool {
        self.spent.get(id).is_some_and(|spent| !spent.has(1, limit, now))
    }

    /// Removes token buckets that have fully refilled.
    pub(super) fn sweep(&mut self, now: Mono) {
        self.spent.retain(|_, spent| !spent.is_full(now));
    }

    /// Refills the budgets of all owners.
    pub(super) fn refill(&mut self) {
        self.spent.clear();
    }

    /// Stores a set, and charges `cost` bytes to its owner.
    pub(super) fn put(
        &mut self,
        id: MemberId,
        set: ValueSet,
        cost: usize,
        limit: RateLimit,
        now: Mono,
    ) {
        self.spent.entry(id).or_default().take(cost as u64, limit, now);
        self.bytes += set.size();

        let leaf = *set.head().hash();
        let index = match self.sets.get_mut(&id) {
            Some(entry) => {
                self.bytes -= entry.set.size();
                entry.set = set;
                entry.index
            }
            None => {
                let index = self.allocate_index(id);
                self.sets.insert(id, Entry { index, set });
                index
            }
        };

        self.tree.set(&self.ids, index, Some(leaf));
        self.tree.settle(&self.ids);
    }

    /// Assigns a trie index to `id`, reusing a free one if possible.
    fn allocate_index(&mut self, id: MemberId) -> u32 {
        if let Some(index) = self.free.pop() {
            self.ids[index as usize] = id;
            return index;
        }
        self.ids.push(id);
        self.ids.len() as u32 - 1
    }

    /// Removes a member's set. Returns `true` if there was one.
    pub(super) fn remove(&mut self, id: &MemberId) -> bool {
        let Some(Entry { index, set }) = self.sets.remove(id) else { return false };
        self.bytes -= set.size();
        self.tree.set(&self.ids, index, None);
        self.tree.settle(&self.ids);
        self.free.push(index);
        true
    }

    /// Returns the digest of all sets.
    pub(super) fn root(&self) -> Hash {
        self.tree.root()
    }

    pub(super) fn respond(&self, request: &SyncRequest) -> SyncResponse {
        sync::respond(&self.tree, &self.ids, request)
    }

    pub(super) fn compare(&self, response: &SyncResponse) -> Differences {
        sync::compare(&self.tree, &self.ids, response)
    }

    /// See [`Values::assert_invariants`](super::Values::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert_eq!(self.tree.len(), self.sets.len(), "the trie must have one leaf per set");
        debug_assert!(self.tree.is_settled(), "the digest must be up to date");
        debug_assert_eq!(
            self.sets.len() + self.free.len(),
            self.ids.len(),
            "each trie index must be either in use or free"
        );
        debug_assert_eq!(self.bytes == 0, self.is_empty(), "`bytes` must count only stored sets");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::P256Signer,
        membership::fixture::{RINGS, cluster, id},
    };
    use core::time::Duration;

    #[test]
    fn r29_rate_limit_outlives_set_of_expired_member() {
        let mut signer = P256Signer::from_scalar(&[5; 32]).expect("valid scalar");
        let set = ValueSet::sign(
            &cluster(RINGS),
            &id(1),
            1,
            None,
            [("k", &b"v"[..])].into_iter(),
            &mut signer,
        );
        let mut store = SetStore::default();
        let limit = RateLimit::every(10, Duration::from_secs(1));

        store.put(id(1), set, 10, limit, Mono(0));
        assert!(store.remove(&id(1)));
        store.sweep(Mono(0));
        assert!(store.is_rate_limited(&id(1), limit, Mono(0)));

        store.sweep(Mono(0) + Duration::from_secs(10));
        assert!(store.spent.is_empty());
    }
}
