//! A queue of series.

use ifrit_core::records::SeriesId;
use std::collections::BTreeMap;

/// A FIFO queue with one entry per series. A peer's frame can add or remove any entry, so neither
/// operation may take linear time.
#[derive(Debug, Default)]
pub(super) struct SeriesQueue<T = ()> {
    order: BTreeMap<u64, (SeriesId, T)>,
    /// The key of each series in `order`.
    entries: BTreeMap<SeriesId, u64>,
}

impl<T> SeriesQueue<T> {
    /// Appends an entry, or replaces the entry of the same series in place.
    pub(super) fn push(&mut self, series_id: SeriesId, value: T) {
        let end = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        let key = *self.entries.entry(series_id).or_insert(end);
        self.order.insert(key, (series_id, value));
    }

    pub(super) fn remove(&mut self, series_id: SeriesId) -> Option<(SeriesId, T)> {
        let key = self.entries.remove(&series_id)?;
        self.order.remove(&key)
    }

    pub(super) fn first(&self) -> Option<SeriesId> {
        self.order.first_key_value().map(|(_, (series_id, _))| *series_id)
    }

    pub(super) fn pop(&mut self) -> Option<(SeriesId, T)> {
        self.remove(self.first()?)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}
