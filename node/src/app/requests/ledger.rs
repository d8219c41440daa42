//! Tracks memory usage per member and finds the largest entry.

use crate::types::shares::Shares;
use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet};

/// Byte counts per member and key. No operation scans all entries, since a peer could otherwise
/// trigger a scan with every byte it sends.
#[derive(Debug)]
pub(super) struct Ledger<K> {
    shares: Shares<MemberId>,
    /// Each member's entries, smallest first.
    entries: BTreeMap<MemberId, BTreeSet<(usize, K)>>,
}

impl<K> Default for Ledger<K> {
    fn default() -> Self {
        Self { shares: Shares::default(), entries: BTreeMap::new() }
    }
}

impl<K: Ord + Copy> Ledger<K> {
    pub(super) fn total(&self) -> usize {
        self.shares.total()
    }

    /// Returns the number of bytes charged to `member`.
    pub(super) fn usage(&self, member: &MemberId) -> usize {
        self.shares.of(*member)
    }

    /// Changes the size of the member's entry `key` from `old` to `new` bytes.
    pub(super) fn set(&mut self, member: MemberId, key: K, old: usize, new: usize) {
        if old == new {
            return;
        }
        self.shares.subtract(member, old);
        self.shares.add(member, new);

        let entries = self.entries.entry(member).or_default();
        entries.remove(&(old, key));
        if new > 0 {
            entries.insert((new, key));
        } else if entries.is_empty() {
            self.entries.remove(&member);
        }
    }

    /// Returns the member that uses the most memory, with its largest entry and that entry's size.
    pub(super) fn largest(&self) -> Option<(MemberId, K, usize)> {
        let member = self.shares.largest()?;
        let (size, key) = self.entries.get(&member)?.last()?;
        Some((member, *key, *size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_entry_belongs_to_member_with_highest_usage() {
        let mut ledger = Ledger::default();
        let [a, b] = [1, 2].map(|n| MemberId([n; 32]));
        ledger.set(a, 1, 0, 50);
        ledger.set(b, 2, 0, 30);
        ledger.set(b, 3, 0, 10);
        assert_eq!(
            (ledger.total(), ledger.usage(&b), ledger.largest()),
            (90, 40, Some((a, 1, 50)))
        );
        ledger.set(b, 3, 10, 25);
        assert_eq!(ledger.largest(), Some((b, 2, 30)));
        ledger.set(b, 2, 30, 0);
        ledger.set(a, 1, 50, 0);
        assert_eq!((ledger.total(), ledger.usage(&a), ledger.largest()), (25, 0, Some((b, 3, 25))));
        ledger.set(b, 3, 25, 0);
        assert_eq!((ledger.total(), ledger.largest()), (0, None));
        assert!(ledger.entries.is_empty());
    }
}
