//! A sorted set of small keys that is cheap to clone. A change copies only part of the set.

use alloc::{sync::Arc, vec::Vec};

/// Maximum chunk length; longer chunks are split. Modifying a shared set copies one chunk and the
/// list of chunks.
const CHUNK_MAX: usize = if cfg!(test) { 8 } else { 64 };
/// Minimum chunk length; shorter chunks are merged with the next chunk.
const CHUNK_MIN: usize = CHUNK_MAX / 4;

/// A sorted set stored as chunks behind `Arc`s, so that a clone copies a single pointer.
#[derive(Clone, Debug)]
pub(crate) struct Sorted<T> {
    chunks: Arc<Vec<Chunk<T>>>,
    len: usize,
}

/// A non-empty chunk of sorted keys.
#[derive(Clone, Debug)]
struct Chunk<T> {
    /// Copy of the first key, so that searching the chunks reads only one array.
    first: T,
    keys: Arc<Vec<T>>,
}

impl<T> Default for Sorted<T> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<T: Copy + Ord> Chunk<T> {
    fn new(keys: Vec<T>) -> Self {
        Self { first: keys[0], keys: Arc::new(keys) }
    }
}

impl<T: Copy + Ord> Sorted<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn first(&self) -> Option<T> {
        self.chunks.first().map(|chunk| chunk.first)
    }

    /// Returns the index of the chunk that contains or should contain `key`, or 0 if there are no
    /// chunks.
    fn chunk_of(&self, key: &T) -> usize {
        self.chunks.partition_point(|chunk| chunk.first <= *key).saturating_sub(1)
    }

    /// Inserts a key. Returns `true` if it was not already present.
    pub(crate) fn insert(&mut self, key: T) -> bool {
        let at = self.chunk_of(&key);
        let Some(chunk) = self.chunks.get(at) else {
            self.chunks = Arc::new(alloc::vec![Chunk::new(alloc::vec![key])]);
            self.len = 1;
            return true;
        };
        let Err(index) = chunk.keys.binary_search(&key) else { return false };

        self.len += 1;
        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = &mut chunks[at];
        let keys = Arc::make_mut(&mut chunk.keys);
        keys.insert(index, key);
        chunk.first = keys[0];

        if keys.len() > CHUNK_MAX {
            let upper_half = keys.split_off(keys.len() / 2);
            keys.shrink_to_fit();
            chunks.insert(at + 1, Chunk::new(upper_half));
        }
        true
    }

    /// Removes a key. Returns `true` if it was present.
    pub(crate) fn remove(&mut self, key: &T) -> bool {
        let at = self.chunk_of(key);
        let Some(Ok(index)) = self.chunks.get(at).map(|chunk| chunk.keys.binary_search(key)) else {
            return false;
        };

        self.len -= 1;
        let chunks = Arc::make_mut(&mut self.chunks);
        let keys = Arc::make_mut(&mut chunks[at].keys);
        keys.remove(index);
        match keys.first() {
            Some(first) => chunks[at].first = *first,
            None => {
                chunks.remove(at);
            }
        }

        if chunks.get(at).is_some_and(|chunk| chunk.keys.len() < CHUNK_MIN)
            && chunks.get(at + 1).is_some_and(|next| next.keys.len() <= CHUNK_MAX / 2)
        {
            let next = chunks.remove(at + 1);
            Arc::make_mut(&mut chunks[at].keys).extend_from_slice(&next.keys);
        }
        true
    }

    /// Returns all keys in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = T> + '_ {
        self.chunks.iter().flat_map(|chunk| chunk.keys.iter().copied())
    }

    /// Returns the keys greater than or equal to `from`, in ascending order.
    pub(crate) fn from(&self, from: T) -> impl Iterator<Item = T> + '_ {
        let at = self.chunk_of(&from);
        let index =
            self.chunks.get(at).map_or(0, |chunk| chunk.keys.partition_point(|key| *key < from));

        let mut chunks = self.chunks.get(at..).unwrap_or_default().iter();
        let first = chunks.next().map_or(&[][..], |chunk| &chunk.keys[index..]);
        first.iter().chain(chunks.flat_map(|chunk| chunk.keys.iter())).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn matches_btree_set_and_clones_are_independent(
            ops in prop::collection::vec((any::<bool>(), 0..200u32), 1..400),
            cloned_at in 0..400usize,
        ) {
            let (mut set, mut plain) = (Sorted::default(), BTreeSet::new());
            let mut kept = None;
            for (at, (insert, key)) in ops.into_iter().enumerate() {
                if at == cloned_at {
                    kept = Some((set.clone(), plain.clone()));
                }
                match insert {
                    true => prop_assert_eq!(set.insert(key), plain.insert(key)),
                    false => prop_assert_eq!(set.remove(&key), plain.remove(&key)),
                }
                prop_assert_eq!(set.first(), plain.first().copied());
                prop_assert_eq!(set.len(), plain.len());
                prop_assert!(set.from(key).eq(plain.range(key..).copied()));
            }
            prop_assert!(set.iter().eq(plain.iter().copied()));
            prop_assert!(set.chunks.iter().all(|chunk| chunk.first == chunk.keys[0] && chunk.keys.len() <= CHUNK_MAX));
            if let Some((set, plain)) = kept {
                prop_assert!(set.iter().eq(plain));
            }
        }
    }
}
