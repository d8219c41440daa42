//! Schedules disk writes for epoch reservations (R19) and view snapshots.

use crate::{
    Mono,
    api::action::{Action, Persist},
    limits::{SNAPSHOT_EVERY, SNAPSHOT_FIRST, SNAPSHOT_LIMIT},
    links::Outbox,
    util::rate_limit::TokenBucket,
};
use alloc::collections::BTreeMap;
use core::time::Duration;

/// Tracks pending writes and schedules snapshots. The first snapshot is taken soon after the first
/// new record, so that a crash does not lose everything. Later snapshots back off exponentially,
/// and a large view is saved less often.
#[derive(Debug)]
pub(crate) struct Persistence {
    sequence: u64,
    /// Epoch ceilings that are not yet on disk, keyed by the sequence number of the write.
    ceilings: BTreeMap<u64, u64>,
    next: Mono,
    interval: Duration,
    /// The bytes that snapshots have written.
    written: TokenBucket,
    /// Value of the update counter at the last snapshot.
    saved: u64,
}

impl Persistence {
    pub(crate) fn new(now: Mono) -> Self {
        let interval = SNAPSHOT_FIRST;
        Self {
            sequence: 0,
            ceilings: BTreeMap::new(),
            next: now + interval,
            interval,
            written: TokenBucket::default(),
            saved: 0,
        }
    }

    pub(super) fn assert_invariants(&self) {
        debug_assert!(self.ceilings.values().is_sorted(), "a later write lowers the epoch ceiling");
        debug_assert!(self.interval <= SNAPSHOT_EVERY, "snapshots have backed off too far");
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

    /// Requests a snapshot of about `size` bytes, if one is due.
    pub(crate) fn poll(&mut self, updates: u64, size: u64, out: &mut Outbox, now: Mono) {
        if self.next(updates).is_some_and(|next| next <= now) {
            // A prompt save postpones the periodic ones, but its debt must not accumulate.
            let debt = self.written.used(SNAPSHOT_LIMIT, now).saturating_sub(SNAPSHOT_LIMIT.burst);
            self.written.refund(debt, SNAPSHOT_LIMIT);
            self.written.take(size, SNAPSHOT_LIMIT, now);

            self.next = (now + self.interval).max(self.written.ready_at(0, SNAPSHOT_LIMIT));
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of snapshots in `seconds`, if the view changes all the time.
    fn snapshots(persistence: &mut Persistence, size: u64, seconds: core::ops::Range<u64>) -> u64 {
        let mut out = Outbox::default();
        for second in seconds {
            persistence.poll(second + 1, size, &mut out, Mono(0) + Duration::from_secs(second));
        }
        core::iter::from_fn(|| out.pop()).count() as u64
    }

    #[test]
    fn periodic_snapshots_write_at_most_100_mb_a_day() {
        for members in [10, 100, 1_000, 10_000] {
            let size = members * 1024;
            let count = snapshots(&mut Persistence::new(Mono(0)), size, 0..86_400);
            assert!(count >= 8 && count * size <= 100_000_000, "{count} of {members} members");
        }
    }

    #[test]
    fn prompt_snapshot_ignores_the_limit() {
        let mut persistence = Persistence::new(Mono(0));
        for second in 0..100 {
            persistence.save_soon(Mono(0));
            assert_eq!(snapshots(&mut persistence, 10_000_000, second..second + 1), 1);
        }
        assert_eq!(snapshots(&mut persistence, 10_000_000, 100..11_000), 1);
    }
}
