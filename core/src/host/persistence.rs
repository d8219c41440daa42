//! Schedules disk writes for epoch reservations (R15) and view snapshots.

use crate::{
    Mono,
    api::action::{Action, Persist},
    limits::{SNAPSHOT_EVERY, SNAPSHOT_FIRST},
    links::Outbox,
};
use alloc::collections::BTreeMap;
use core::time::Duration;

/// Tracks pending writes and schedules snapshots. The first snapshot is taken soon after the first
/// new record, so that a crash does not lose everything. Later snapshots back off exponentially.
#[derive(Debug)]
pub(crate) struct Persistence {
    sequence: u64,
    /// Epoch ceilings that are not yet on disk, keyed by the sequence number of the write.
    ceilings: BTreeMap<u64, u64>,
    next: Mono,
    interval: Duration,
    /// Value of the update counter at the last snapshot.
    saved: u64,
}

impl Persistence {
    pub(crate) fn new(now: Mono) -> Self {
        let interval = SNAPSHOT_FIRST;
        Self { sequence: 0, ceilings: BTreeMap::new(), next: now + interval, interval, saved: 0 }
    }

    pub(crate) fn reserve_epochs(&mut self, ceiling: u64, out: &mut Outbox) {
        self.sequence += 1;
        self.ceilings.insert(self.sequence, ceiling);
        out.push(Action::Persist { seq: self.sequence, what: Persist::EpochCeiling(ceiling) });
    }

    /// Handles a completed write. Returns the new epoch ceiling if the write was an epoch
    /// reservation.
    pub(crate) fn on_persisted(&mut self, sequence: u64) -> Option<u64> {
        self.ceilings.remove(&sequence)
    }

    /// Requests a snapshot as soon as there is a new record.
    pub(crate) fn save_soon(&mut self, now: Mono) {
        self.next = now;
    }

    pub(crate) fn poll(&mut self, updates: u64, out: &mut Outbox, now: Mono) {
        if self.next(updates).is_some_and(|next| next <= now) {
            self.next = now + self.interval;
            self.interval = (self.interval * 2).min(SNAPSHOT_EVERY);
            self.saved = updates;
            self.sequence += 1;
            out.push(Action::Persist { seq: self.sequence, what: Persist::Records });
        }
    }

    /// Returns the time of the next snapshot, or `None` if there are no new records.
    pub(crate) fn next(&self, updates: u64) -> Option<Mono> {
        (self.saved != updates).then_some(self.next)
    }
}
