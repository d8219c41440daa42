//! The union of all revocation lists that still matter (R18).

use super::{
    revocation::{RevocationEntry, Revocations},
    role_change::RoleChange,
};
use crate::{
    MemberId, Wall,
    certificate::{Certificate, Grant},
    types::id::IdPrefix,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use core::time::Duration;

/// The revocation lists that a member or the CA enforces (R18).
///
/// A list is kept while it is the newest, or is the best source for a revocation that has not
/// ended. A later list that omits an entry therefore readmits nobody, and the number of revocations
/// is not limited by the size of a list. The result does not depend on the order of insertion.
/// Usually the set holds a single list.
///
/// The set does not verify signatures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevocationSet {
    /// Ordered from newest to oldest.
    lists: Vec<Stored>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Stored {
    list: Arc<Revocations>,
    /// Whether the current root signed the list. Other lists are enforced, but peers reject them.
    is_current: bool,
}

impl RevocationSet {
    /// Returns `true` if the member is revoked. O(log entries) per list.
    pub fn contains(&self, id: &MemberId) -> bool {
        self.all().any(|list| list.contains(id))
    }

    /// Returns `true` if any revoked id starts with `prefix`.
    pub(crate) fn contains_prefix(&self, prefix: &IdPrefix) -> bool {
        self.all().any(|list| list.contains_prefix(prefix))
    }

    /// Returns one entry per revoked member, sorted by id.
    pub fn entries(&self) -> Vec<RevocationEntry> {
        let mut latest = BTreeMap::new();
        for RevocationEntry { id, until } in self.all().flat_map(Revocations::entries) {
            let end = latest.entry(id).or_insert(until);
            *end = until.max(*end);
        }

        latest.retain(|id, _| RoleChange::from_key(id).is_none());
        latest.into_iter().map(|(id, until)| RevocationEntry { id, until }).collect()
    }

    /// Returns the changes to a member's roles. O(log entries) per list.
    pub fn role_changes(&self, id: &MemberId) -> impl Iterator<Item = RoleChange> {
        let (first, last) = RoleChange::keys(id).into_inner();
        let entries = self.all().flat_map(move |list| {
            list.entries_from(&first.0).take_while(move |entry| entry.id <= last)
        });
        entries.filter_map(|entry| RoleChange::from_key(&entry.id))
    }

    /// Returns what a certificate grants, without the roles that the CA has withdrawn since.
    pub fn grant(&self, certificate: &Certificate) -> Grant {
        let mut grant = certificate.grant();
        for change in self.role_changes(&certificate.id) {
            change.apply(&mut grant);
        }
        grant
    }

    /// Returns the sequence number of the newest list, or 0 if there is no list.
    pub fn sequence(&self) -> u64 {
        self.all().next().map_or(0, Revocations::sequence)
    }

    /// Returns the lists that the current root has signed, from newest to oldest.
    pub fn lists(&self) -> impl Iterator<Item = &Revocations> {
        self.lists.iter().filter(|stored| stored.is_current).map(|stored| &*stored.list)
    }

    /// Returns all lists, including those of a former root.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Revocations> {
        self.lists.iter().map(|stored| &*stored.list)
    }

    /// Returns `true` if [`RevocationSet::insert`] would keep `list`.
    pub fn needs(&self, list: &Revocations, now: Wall, max_clock_skew: Duration) -> bool {
        self.all().all(|stored| stored.hash() != list.hash())
            && self.is_needed(list, true, now, max_clock_skew)
    }

    /// Adds a list that the current root has signed, and drops the lists that it makes redundant.
    pub fn insert(&mut self, list: Arc<Revocations>, now: Wall, max_clock_skew: Duration) {
        self.add(Stored { list, is_current: true }, now, max_clock_skew);
    }

    /// Like [`RevocationSet::insert`], for a list that the former root has signed.
    pub(crate) fn insert_former(&mut self, list: Revocations, now: Wall, max_clock_skew: Duration) {
        self.add(Stored { list: Arc::new(list), is_current: false }, now, max_clock_skew);
    }

    /// Records that the root which signed the stored lists has been replaced.
    pub(crate) fn on_root_rotated(&mut self) {
        for stored in &mut self.lists {
            stored.is_current = false;
        }
    }

    fn add(&mut self, new: Stored, now: Wall, max_clock_skew: Duration) {
        // The comparison is reversed, because the newest list comes first.
        let position = |stored: &Stored| new.list.version().cmp(&stored.list.version());
        let Err(at) = self.lists.binary_search_by(position) else { return };
        self.lists.insert(at, new);

        let is_needed =
            |stored: &&Stored| self.is_needed(&stored.list, stored.is_current, now, max_clock_skew);
        self.lists = self.lists.iter().filter(is_needed).cloned().collect();
    }

    /// Returns `true` if `list` is the newest, or the best source for an entry that has not ended.
    fn is_needed(&self, list: &Revocations, is_current: bool, now: Wall, skew: Duration) -> bool {
        if self.all().next().is_none_or(|newest| newest.version() <= list.version()) {
            return true;
        }

        // An entry ends only if both the CA's clock, which numbers the lists, and the local clock
        // say so. A single wrong clock therefore readmits nobody, and correct clocks always agree.
        let issued = Wall(self.sequence());
        let has_ended = |until: Wall| until + skew * 2 < issued && until + skew < now;

        list.entries().any(|entry| {
            !has_ended(entry.until) && !self.has_better_source(&entry, list, is_current)
        })
    }

    /// Returns `true` if a stored list outranks `list` as the source of `entry`. Precedence goes to
    /// the later end of the entry, then the current root, then the newer list.
    fn has_better_source(
        &self,
        entry: &RevocationEntry,
        list: &Revocations,
        is_current: bool,
    ) -> bool {
        let rank = (Some(entry.until), is_current, list.version());
        self.lists.iter().any(|other| {
            (other.list.until(&entry.id), other.is_current, other.list.version()) > rank
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterId,
        crypto::P256Signer,
        params::{ClusterParams, ClusterSpec},
        records::RevocationFields,
    };
    use proptest::{collection::vec, prelude::*};

    const SKEW: Duration = Duration::from_millis(1);

    fn list(sequence: u64, entries: &[(u8, u64)]) -> Arc<Revocations> {
        let cluster = ClusterParams::new(ClusterId([1; 32]), &ClusterSpec::default());
        let entry = |&(id, until)| RevocationEntry { id: MemberId([id; 32]), until: Wall(until) };
        let entries = entries.iter().map(entry).collect();
        let list = RevocationFields { sequence, entries, succession: Vec::new() }.sign(
            &cluster.expect("default spec is valid"),
            &mut P256Signer::from_scalar(&[1; 32]).expect("scalar is in range"),
        );
        Arc::new(list.expect("list is within limits"))
    }

    fn set<'a>(lists: impl IntoIterator<Item = &'a Arc<Revocations>>, now: u64) -> RevocationSet {
        let mut set = RevocationSet::default();
        for list in lists {
            set.insert(list.clone(), Wall(now), SKEW);
        }
        set
    }

    #[test]
    fn r18_omitted_entry_ends_only_if_both_clocks_have_passed_it() {
        let is_kept = |sequence, now| {
            set(&[list(1, &[(7, 100)]), list(sequence, &[])], now).contains(&MemberId([7; 32]))
        };
        assert!(is_kept(50, 50) && is_kept(200, 50) && is_kept(50, 200));
        assert!(!is_kept(200, 200));
    }

    #[test]
    fn r18_covered_list_is_dropped_and_not_needed_again() {
        let old = list(1, &[(7, 100)]);
        let new = list(2, &[(7, 100), (8, 100)]);
        let set = set([&old, &new], 0);

        assert_eq!(set.lists().collect::<Vec<_>>(), [&*new]);
        assert!(!set.needs(&old, Wall(0), SKEW) && !set.needs(&new, Wall(0), SKEW));
    }

    proptest! {
        #[test]
        fn r18_set_is_the_union_in_any_order(
            lists in vec((1..40u64, vec((0..6u8, 1..60u64), 0..4)), 1..6),
        ) {
            let lists: Vec<_> = lists.iter().map(|(sequence, entries)| list(*sequence, entries)).collect();
            let forwards = set(&lists, 40);
            prop_assert_eq!(&forwards, &set(lists.iter().rev(), 40));

            for entry in lists.iter().flat_map(|list| list.entries()) {
                prop_assert!(entry.until < Wall(40) || forwards.contains(&entry.id));
            }
        }
    }
}
