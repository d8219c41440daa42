//! Interns records and hash tree parts, so that each is stored once regardless of how many members
//! have it.

use ifrit_core::{
    certificate::Certificate,
    crypto::Hash,
    internals::{Chunk, ChunkStore, RecordInterner},
    records::{Accusation, Note},
};
use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex, Weak},
};

/// Records, keyed by hash. The tables are never iterated, so their order cannot affect a run.
#[derive(Default)]
pub(super) struct RecordStore {
    certificates: Table<Certificate>,
    notes: Table<Note>,
    accusations: Table<Accusation>,
    chunks: Table<Chunk>,
}

/// Weak references, keyed by a prefix of the hash.
struct Table<T>(Mutex<HashMap<u64, Weak<T>>>);

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: PartialEq> Table<T> {
    fn find(&self, key: u64, value: &T) -> Option<Arc<T>> {
        let table = self.0.lock().expect("lock is not poisoned");
        table.get(&key).and_then(Weak::upgrade).filter(|stored| **stored == *value)
    }

    fn insert(&self, key: u64, new: &Arc<T>) {
        let mut table = self.0.lock().expect("lock is not poisoned");
        // Remove the entries of dropped records before the table would grow.
        if table.len() == table.capacity() {
            table.retain(|_, stored| stored.strong_count() > 0);
        }
        table.insert(key, Arc::downgrade(new));
    }

    /// Interns `new`. Two records with the same hash may differ in their signatures, in which case
    /// both are kept.
    fn intern(&self, hash: Hash, new: T) -> Arc<T> {
        let key = u64::from_le_bytes(hash[..8].try_into().expect("slice is 8 bytes long"));
        self.find(key, &new).unwrap_or_else(|| {
            let new = Arc::new(new);
            self.insert(key, &new);
            new
        })
    }
}

impl RecordInterner for RecordStore {
    fn certificate(&self, new: Certificate) -> Arc<Certificate> {
        self.certificates.intern(new.hash, new)
    }

    fn note(&self, new: Note) -> Arc<Note> {
        self.notes.intern(*new.hash(), new)
    }

    fn accusation(&self, new: Accusation) -> Arc<Accusation> {
        self.accusations.intern(*new.hash(), new)
    }
}

impl ChunkStore for RecordStore {
    fn find_chunk(&self, chunk: &Chunk) -> Option<Arc<Chunk>> {
        self.chunks.find(chunk.fingerprint(), chunk)
    }

    fn store_chunk(&self, chunk: &Arc<Chunk>) {
        self.chunks.insert(chunk.fingerprint(), chunk);
    }
}

impl fmt::Debug for RecordStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RecordStore(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_records_are_interned_and_freed_on_last_drop() {
        let table = Table::default();
        let (one, two) = (table.intern([1; 32], "a"), table.intern([1; 32], "a"));
        assert!(Arc::ptr_eq(&one, &two));
        assert!(!Arc::ptr_eq(&one, &table.intern([1; 32], "b")), "different signature");
        drop((one, two));
        for hash in 2..100 {
            drop(table.intern([hash; 32], "c"));
        }
        assert!(table.0.lock().expect("lock is not poisoned").len() < 50);
    }
}
