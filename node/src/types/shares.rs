//! Tracks who holds how much of a limited resource, so that whoever holds the most can be evicted.

use std::collections::{BTreeMap, BTreeSet};

/// The share of each holder. No operation scans them, because peers decide how often they change.
#[derive(Clone, Debug)]
pub struct Shares<K> {
    by_holder: BTreeMap<K, usize>,
    /// The same shares, smallest first.
    by_size: BTreeSet<(usize, K)>,
    total: usize,
}

impl<K> Default for Shares<K> {
    fn default() -> Self {
        Self { by_holder: BTreeMap::new(), by_size: BTreeSet::new(), total: 0 }
    }
}

impl<K: Ord + Copy> Shares<K> {
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    pub(crate) fn of(&self, holder: K) -> usize {
        self.by_holder.get(&holder).copied().unwrap_or(0)
    }

    /// Returns those that hold anything, starting with the smallest share.
    pub(crate) fn holders(&self) -> impl DoubleEndedIterator<Item = K> {
        self.by_size.iter().map(|(_, holder)| *holder)
    }

    /// Returns whoever holds the most.
    pub fn largest(&self) -> Option<K> {
        self.holders().next_back()
    }

    /// Increases a share.
    pub fn add(&mut self, holder: K, amount: usize) {
        self.set(holder, self.of(holder) + amount);
    }

    /// Decreases a share by an amount that has been added.
    pub fn subtract(&mut self, holder: K, amount: usize) {
        self.set(holder, self.of(holder) - amount);
    }

    fn set(&mut self, holder: K, new: usize) {
        let old = self.by_holder.remove(&holder).unwrap_or(0);
        self.by_size.remove(&(old, holder));
        self.total = self.total - old + new;

        if new > 0 {
            self.by_holder.insert(holder, new);
            self.by_size.insert((new, holder));
        }
    }
}
