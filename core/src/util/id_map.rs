//! A map and a set for per-peer state, ordered by member id.
//!
//! Each input looks up its peer in several of these maps, which are cache-cold because the member
//! has slept since the previous input. A lookup reads about three cache lines where a `BTreeMap`
//! reads ten, and the map needs two thirds of the memory. However, insertion and removal shift the
//! other entries, so do not use it for data that a single frame can fill.

use crate::MemberId;
use alloc::vec::Vec;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdMap<V> {
    /// First two bytes of each id. Ids are random, so a prefix is almost always enough for a
    /// lookup.
    prefixes: Vec<u16>,
    entries: Vec<(MemberId, V)>,
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self { prefixes: Vec::new(), entries: Vec::new() }
    }
}

fn id_prefix(id: &MemberId) -> u16 {
    u16::from_be_bytes([id.0[0], id.0[1]])
}

impl<V> IdMap<V> {
    /// Returns the index of `id`, or the index at which it would be inserted.
    fn find(&self, id: &MemberId) -> Result<usize, usize> {
        let at = self.prefixes.binary_search(&id_prefix(id))?;
        if self.entries[at].0 == *id {
            Ok(at)
        } else {
            // The prefix belongs to another id, so compare whole ids.
            self.entries.binary_search_by_key(id, |(id, _)| *id)
        }
    }

    fn insert_at(&mut self, at: usize, id: MemberId, value: V) {
        if self.entries.len() == self.entries.capacity() {
            // The number of peers levels off quickly, so doubling the capacity would waste memory.
            self.entries.reserve_exact(self.entries.len() / 8 + 4);
        }
        self.prefixes.insert(at, id_prefix(&id));
        self.entries.insert(at, (id, value));
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn contains_key(&self, id: &MemberId) -> bool {
        self.find(id).is_ok()
    }

    pub(crate) fn get(&self, id: &MemberId) -> Option<&V> {
        self.find(id).ok().map(|at| &self.entries[at].1)
    }

    pub(crate) fn get_mut(&mut self, id: &MemberId) -> Option<&mut V> {
        self.find(id).ok().map(|at| &mut self.entries[at].1)
    }

    pub(crate) fn get_or_insert_with(&mut self, id: MemberId, new: impl FnOnce() -> V) -> &mut V {
        let at = match self.find(&id) {
            Ok(at) => at,
            Err(at) => {
                self.insert_at(at, id, new());
                at
            }
        };
        &mut self.entries[at].1
    }

    pub(crate) fn insert(&mut self, id: MemberId, value: V) {
        match self.find(&id) {
            Ok(at) => self.entries[at].1 = value,
            Err(at) => self.insert_at(at, id, value),
        }
    }

    pub(crate) fn remove(&mut self, id: &MemberId) -> Option<V> {
        let at = self.find(id).ok()?;
        self.prefixes.remove(at);
        Some(self.entries.remove(at).1)
    }

    /// Retains only the entries that match the predicate, and releases unused memory.
    pub(crate) fn retain(&mut self, keep: impl Fn(&MemberId, &V) -> bool) {
        self.entries.retain(|(id, value)| keep(id, value));
        if self.entries.len() < self.prefixes.len() {
            self.entries.shrink_to_fit();
            self.prefixes = self.keys().map(id_prefix).collect();
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&MemberId, &V)> {
        self.entries.iter().map(|(id, value)| (id, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&MemberId, &mut V)> {
        self.entries.iter_mut().map(|(id, value)| (&*id, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &MemberId> + Clone {
        self.entries.iter().map(|(id, _)| id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|(_, value)| value)
    }
}

/// An immutable set of member ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IdSet(IdMap<()>);

impl IdSet {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, id: &MemberId) -> bool {
        self.0.contains_key(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &MemberId> + Clone {
        self.0.keys()
    }
}

impl FromIterator<MemberId> for IdSet {
    fn from_iter<I: IntoIterator<Item = MemberId>>(ids: I) -> Self {
        let mut entries: Vec<_> = ids.into_iter().map(|id| (id, ())).collect();
        entries.sort_unstable();
        entries.dedup();

        let prefixes = entries.iter().map(|(id, ())| id_prefix(id)).collect();
        Self(IdMap { prefixes, entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn matches_btree_map_with_colliding_prefixes(
            steps in prop::collection::vec((0..4u8, 0..4u8, 0..4u8, any::<u8>()), 0..100),
        ) {
            let (mut map, mut model) = (IdMap::default(), BTreeMap::new());
            for (step, first, last, value) in steps {
                let mut id = MemberId([first; 32]);
                id.0[31] = last;
                match step {
                    0 => {
                        map.insert(id, value);
                        model.insert(id.0, value);
                    }
                    1 => prop_assert_eq!(map.get_or_insert_with(id, || value), model.entry(id.0).or_insert(value)),
                    2 => prop_assert_eq!(map.remove(&id), model.remove(&id.0)),
                    _ => {
                        map.retain(|_, stored| *stored > value / 8);
                        model.retain(|_, stored| *stored > value / 8);
                    }
                }
                prop_assert_eq!(map.get(&id), model.get(&id.0));
                prop_assert!(map.iter().map(|(id, value)| (&id.0, value)).eq(&model));
            }
        }
    }
}
