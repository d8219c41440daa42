//! Keeps calls in order, although callers that wait for a full channel can overtake each other.
//!
//! A caller leaves its call here, and sends only its position through the channel. A fair lock
//! would do too, but a caller that is not being polled would then block all others.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

pub(crate) struct Sequencer<T>(Arc<Mutex<Queue<T>>>);

struct Queue<T> {
    items: BTreeMap<u64, T>,
    next: u64,
}

impl<T> Sequencer<T> {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Queue { items: BTreeMap::new(), next: 0 })))
    }

    pub(crate) fn push(&self, item: T) -> Position<T> {
        let mut queue = self.lock();
        let number = queue.next;
        queue.next += 1;
        queue.items.insert(number, item);

        Position { sequencer: Self(self.0.clone()), number }
    }

    fn lock(&self) -> MutexGuard<'_, Queue<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The position of an item. Dropping it drops the item, unless that has been taken.
pub(crate) struct Position<T> {
    sequencer: Sequencer<T>,
    number: u64,
}

impl<T> Position<T> {
    /// Takes the oldest item, unless it comes after this position.
    pub(super) fn take_oldest(&self) -> Option<T> {
        let mut queue = self.sequencer.lock();
        let oldest = queue.items.first_entry()?;
        (*oldest.key() <= self.number).then(|| oldest.remove())
    }
}

impl<T> Drop for Position<T> {
    fn drop(&mut self) {
        self.sequencer.lock().items.remove(&self.number);
    }
}
