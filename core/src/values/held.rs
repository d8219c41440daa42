//! The newest known set of each member, with a Merkle trie over all sets.

use crate::{
    crypto::Hash,
    id::MemberId,
    merkle::{
        Trie,
        walk::{self, Ask, Differences, Tell},
    },
    rate_limit::{RateLimit, TokenBucket},
    records::values::{SetVersion, ValueSet},
    time::Mono,
};
use alloc::{collections::BTreeMap, vec::Vec};

#[derive(Debug, Default)]
pub(super) struct Held {
    sets: BTreeMap<MemberId, Entry>,
    /// The owner of the set at each position of the trie.
    ids: Vec<MemberId>,
    free: Vec<u32>,
    tree: Trie,
    bytes: usize,
    /// What each member has spent on changes (R21). It outlives the set, or a member could shed its limit by expiring.
    spent: BTreeMap<MemberId, TokenBucket>,
}

#[derive(Debug)]
struct Entry {
    place: u32,
    set: ValueSet,
}

impl Held {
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

    /// R21: whether a member has used up its rate limit for changes.
    pub(super) fn is_spent(&self, id: &MemberId, limit: RateLimit, now: Mono) -> bool {
        self.spent.get(id).is_some_and(|spent| !spent.has(1, limit, now))
    }

    /// Drops full buckets.
    pub(super) fn sweep(&mut self, now: Mono) {
        self.spent.retain(|_, spent| !spent.is_full(now));
    }

    /// Stores a set, and charges `cost` bytes to its owner.
    pub(super) fn put(&mut self, id: MemberId, set: ValueSet, cost: usize, limit: RateLimit, now: Mono) {
        let Self { sets, ids, free, tree, bytes, spent } = self;
        spent.entry(id).or_default().take(cost as u64, limit, now);
        *bytes += set.size();
        let leaf = *set.head().hash();
        let place = match sets.get_mut(&id) {
            Some(entry) => {
                *bytes -= entry.set.size();
                entry.set = set;
                entry.place
            }
            None => {
                let place = free.pop().unwrap_or_else(|| {
                    ids.push(id);
                    ids.len() as u32 - 1
                });
                ids[place as usize] = id;
                sets.insert(id, Entry { place, set });
                place
            }
        };
        tree.set(ids, place, Some(leaf));
        tree.settle(ids);
    }

    /// Returns whether there was a set.
    pub(super) fn remove(&mut self, id: &MemberId) -> bool {
        let Some(Entry { place, set }) = self.sets.remove(id) else { return false };
        self.bytes -= set.size();
        self.tree.set(&self.ids, place, None);
        self.tree.settle(&self.ids);
        self.free.push(place);
        true
    }

    /// The digest of all sets.
    pub(super) fn root(&self) -> Hash {
        self.tree.root()
    }

    pub(super) fn answer(&self, ask: &Ask) -> Tell {
        walk::answer(&self.tree, &self.ids, ask)
    }

    pub(super) fn compare(&self, tell: &Tell) -> Differences {
        walk::compare(&self.tree, &self.ids, tell)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::P256Signer,
        membership::fixture::{RINGS, id, network},
    };
    use core::time::Duration;

    #[test]
    fn r21_rate_limit_outlives_the_set_of_an_expired_member() {
        let mut signer = P256Signer::from_scalar(&[5; 32]).expect("a key");
        let set =
            ValueSet::sign(&network(RINGS), &id(1), 1, None, [("k", &b"v"[..])].into_iter(), &mut signer);
        let (mut held, limit) = (Held::default(), RateLimit::every(10, Duration::from_secs(1)));
        held.put(id(1), set.expect("small"), 10, limit, Mono(0));
        assert!(held.remove(&id(1)));
        held.sweep(Mono(0));
        assert!(held.is_spent(&id(1), limit, Mono(0)));
        held.sweep(Mono(0) + Duration::from_secs(10));
        assert!(held.spent.is_empty(), "a full bucket is kept");
    }
}
