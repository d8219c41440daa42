//! The hash tree over the members' records (R8).

use super::{Ix, Roster, shared::RecordInterner};
use crate::{crypto::Hash, merkle::Trie};
use alloc::{collections::BTreeSet, vec::Vec};

/// A hash tree whose leaves are rehashed once per turn, however often they change.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordTree {
    trie: Trie,
    stale: BTreeSet<Ix>,
}

impl RecordTree {
    pub(super) fn trie(&self) -> &Trie {
        &self.trie
    }

    pub(super) fn invalidate(&mut self, ix: Ix) {
        self.stale.insert(ix);
    }

    pub(super) fn stale(&self) -> impl Iterator<Item = Ix> {
        self.stale.iter().copied()
    }

    /// Replaces the stale leaves. Returns the root hash.
    pub(super) fn update(
        &mut self,
        leaves: Vec<(Ix, Hash)>,
        roster: &Roster,
        store: &dyn RecordInterner,
    ) -> Hash {
        self.stale.clear();
        for (ix, leaf) in leaves {
            self.trie.set(roster, ix, Some(leaf));
        }
        self.trie.settle_with(roster, store)
    }

    /// Returns a member's leaf, unless it is stale.
    pub(super) fn leaf(&self, ix: Ix, roster: &Roster) -> Option<Hash> {
        if self.stale.contains(&ix) {
            return None;
        }
        self.trie.leaf(roster, &roster[ix].certificate.id).copied()
    }

    pub(super) fn remove(&mut self, ix: Ix, roster: &Roster) {
        self.stale.remove(&ix);
        self.trie.set(roster, ix, None);
    }

    /// See [`Membership::assert_invariants`](super::Membership::assert_invariants).
    pub(super) fn assert_invariants(&self, roster: &Roster) {
        debug_assert!(self.trie.len() <= roster.len(), "a removed member must have no leaf");
        debug_assert!(
            self.trie.len() + self.stale.len() >= roster.len(),
            "each member must have a leaf, or be marked as stale"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::{
        fixture::{RINGS, cluster, ix, world},
        shared::NoInterning,
    };
    use alloc::vec;

    #[test]
    fn r8_stale_leaf_is_withheld_until_it_is_replaced() {
        let members = world(&cluster(RINGS));
        let mut tree = RecordTree::default();
        let roster = members.records.roster();
        let member = ix(&members, 1);
        let before = tree.update(vec![(member, [1; 32])], roster, &NoInterning);

        tree.invalidate(member);
        assert_eq!((tree.leaf(member, roster), tree.stale().count()), (None, 1));

        assert_ne!(tree.update(vec![(member, [2; 32])], roster, &NoInterning), before);
        assert_eq!((tree.leaf(member, roster), tree.stale().count()), (Some([2; 32]), 0));
    }
}
