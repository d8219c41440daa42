//! A map and a set for what a member keeps about each of its peers, in the order of their ids.
//!
//! An event looks up its peer in several of these. The member has slept since the last one, so they are in no cache. A
//! search here reads about three cache lines where a `BTreeMap` reads ten, and the map takes two thirds of the memory.
//! But adding or removing a peer moves the others: do not use it for something that a single frame can fill.

use crate::id::MemberId;
use alloc::vec::Vec;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct IdMap<V> {
    /// The first two bytes of each id. Ids are random, so these nearly always decide a search.
    leads: Vec<u16>,
    entries: Vec<(MemberId, V)>,
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        Self { leads: Vec::new(), entries: Vec::new() }
    }
}

fn lead(id: &MemberId) -> u16 {
    u16::from_be_bytes([id.0[0], id.0[1]])
}

impl<V> IdMap<V> {
    /// The place of `id`, or where it belongs.
    fn find(&self, id: &MemberId) -> Result<usize, usize> {
        let at = self.leads.binary_search(&lead(id))?;
        if self.entries[at].0 == *id { Ok(at) } else { self.entries.binary_search_by_key(id, |(id, _)| *id) }
    }

    fn insert_at(&mut self, at: usize, id: MemberId, value: V) {
        if self.entries.len() == self.entries.capacity() {
            // The number of peers soon stops growing, so doubling would waste much.
            self.entries.reserve_exact(self.entries.len() / 8 + 4);
        }
        self.leads.insert(at, lead(&id));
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
        let at = self.find(&id).unwrap_or_else(|at| {
            self.insert_at(at, id, new());
            at
        });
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
        self.leads.remove(at);
        Some(self.entries.remove(at).1)
    }

    /// Removes the other entries, and frees their memory.
    pub(crate) fn retain(&mut self, keep: impl Fn(&MemberId, &V) -> bool) {
        self.entries.retain(|(id, value)| keep(id, value));
        if self.entries.len() < self.leads.len() {
            self.entries.shrink_to_fit();
            self.leads = self.keys().map(lead).collect();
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

/// A set of peers. It is built once, and then only read.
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
        Self(IdMap { leads: entries.iter().map(|(id, ())| lead(id)).collect(), entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_btree_map_also_if_ids_begin_alike(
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
                        map.retain(|_, held| *held > value / 8);
                        model.retain(|_, held| *held > value / 8);
                    }
                }
                prop_assert_eq!(map.get(&id), model.get(&id.0));
                prop_assert!(map.iter().map(|(id, value)| (&id.0, value)).eq(&model));
            }
        }
    }
}
