//! A time-ordered event queue.

use ifrit_core::Mono;
use std::collections::{BTreeMap, VecDeque};

/// Length of a time slot in nanoseconds. Shorter than most packet latencies, so few events are
/// scheduled into the current slot.
const SLOT: u64 = 1 << 18;

/// Scheduled events, ordered by time. Events scheduled for the same instant keep their insertion
/// order.
///
/// A large world has a million pending events, and a binary heap would incur scattered memory
/// accesses for each. Instead, events are appended to their time slot, which is sorted when it
/// becomes current.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    /// Index of the current slot. `soon` contains all events up to the end of that slot, sorted.
    slot: u64,
    soon: VecDeque<(Mono, T)>,
    later: BTreeMap<u64, Vec<(Mono, T)>>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { slot: 0, soon: VecDeque::new(), later: BTreeMap::new() }
    }
}

impl<T> Queue<T> {
    pub(crate) fn push(&mut self, at: Mono, event: T) {
        let slot = at.as_nanos() / SLOT;
        if slot > self.slot {
            self.later.entry(slot).or_default().push((at, event));
        } else {
            let position = self.soon.partition_point(|(other, _)| *other <= at);
            self.soon.insert(position, (at, event));
        }
    }

    /// Removes and returns the next event if it is scheduled at or before `limit`.
    pub(crate) fn pop(&mut self, limit: Mono) -> Option<(Mono, T)> {
        if self.soon.is_empty() {
            let next =
                self.later.first_entry().filter(|next| *next.key() <= limit.as_nanos() / SLOT)?;
            let (slot, mut events) = next.remove_entry();
            // The sort is stable, which preserves the insertion order within an instant.
            events.sort_by_cached_key(|(at, _)| *at);
            self.slot = slot;
            self.soon = events.into();
        }

        self.soon.pop_front_if(|(at, _)| *at <= limit)
    }

    pub(crate) fn next_at(&self) -> Option<Mono> {
        let later = || self.later.values().next()?.iter().map(|(at, _)| *at).min();
        self.soon.front().map(|(at, _)| *at).or_else(later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_insertion() {
        let mut queue = Queue::default();
        for (at, name) in [(5, "c"), (1, "a"), (5, "d"), (1, "b"), (9, "e")] {
            queue.push(Mono::from_nanos(at * SLOT / 4), name);
        }
        let until_five: Vec<_> = std::iter::from_fn(|| queue.pop(Mono::from_nanos(5 * SLOT / 4)))
            .map(|(_, name)| name)
            .collect();
        assert_eq!(until_five, ["a", "b", "c", "d"]);
        queue.push(Mono::from_nanos(9 * SLOT / 4), "f");
        assert_eq!(queue.pop(Mono::NEVER), Some((Mono::from_nanos(9 * SLOT / 4), "e")));
        assert_eq!(queue.pop(Mono::NEVER), Some((Mono::from_nanos(9 * SLOT / 4), "f")));
        assert_eq!(queue.next_at(), None);
    }
}
