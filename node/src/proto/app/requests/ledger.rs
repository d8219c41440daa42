//! Counts the memory used for each member, and finds the largest entry.

use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet};

/// Bytes per member and key. No operation scans all entries, since a peer could otherwise cause a scan with
/// every byte that it sends.
#[derive(Debug)]
pub(super) struct Ledger<K> {
    of: BTreeMap<MemberId, Account<K>>,
    /// Members by their number of bytes.
    sizes: BTreeSet<(usize, MemberId)>,
    total: usize,
}

#[derive(Debug)]
struct Account<K> {
    bytes: usize,
    each: BTreeSet<(usize, K)>,
}

impl<K> Default for Ledger<K> {
    fn default() -> Self {
        Self { of: BTreeMap::new(), sizes: BTreeSet::new(), total: 0 }
    }
}

impl<K: Ord + Copy> Ledger<K> {
    /// The bytes of all members.
    pub(super) fn total(&self) -> usize {
        self.total
    }

    /// The bytes of one member.
    pub(super) fn of(&self, member: &MemberId) -> usize {
        self.of.get(member).map_or(0, |account| account.bytes)
    }

    /// The entry `key` of a member changes from `old` to `new` bytes.
    pub(super) fn set(&mut self, member: MemberId, key: K, old: usize, new: usize) {
        if old == new {
            return;
        }
        let account = self.of.entry(member).or_insert_with(|| Account { bytes: 0, each: BTreeSet::new() });
        self.sizes.remove(&(account.bytes, member));
        account.each.remove(&(old, key));
        if new > 0 {
            account.each.insert((new, key));
        }
        account.bytes = account.bytes - old + new;
        self.total = self.total - old + new;
        if account.each.is_empty() {
            self.of.remove(&member);
        } else {
            self.sizes.insert((account.bytes, member));
        }
    }

    /// The largest entry of the member with the most bytes.
    pub(super) fn largest(&self) -> Option<(MemberId, K)> {
        let (_, most) = self.sizes.last()?;
        let (_, key) = self.of.get(most)?.each.last()?;
        Some((*most, *key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_of_whoever_has_most_gives_way() {
        let mut ledger = Ledger::default();
        let [a, b] = [1, 2].map(|n| MemberId([n; 32]));
        ledger.set(a, 1, 0, 50);
        ledger.set(b, 2, 0, 30);
        ledger.set(b, 3, 0, 10);
        assert_eq!((ledger.total(), ledger.of(&b), ledger.largest()), (90, 40, Some((a, 1))));
        ledger.set(b, 3, 10, 25);
        assert_eq!(ledger.largest(), Some((b, 2)));
        ledger.set(b, 2, 30, 0);
        ledger.set(a, 1, 50, 0);
        assert_eq!((ledger.total(), ledger.of(&a), ledger.largest()), (25, 0, Some((b, 3))));
        ledger.set(b, 3, 25, 0);
        assert_eq!((ledger.total(), ledger.largest()), (0, None));
        assert!(ledger.of.is_empty() && ledger.sizes.is_empty());
    }
}
