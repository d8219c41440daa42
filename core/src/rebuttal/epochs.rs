//! Chooses the epochs, or version numbers, of the local member's notes (R19).
//!
//! Peers ignore a note that is older than the one they store, so epochs must increase, even across
//! restarts. An epoch is the wall-clock time in milliseconds, but at least the previous epoch
//! plus 15. The 14 epochs in between are for *wills*, the crash reports that a member signs in
//! advance (R21). Because the clock may be set back, the member also saves a *ceiling* ahead of its
//! epochs, and resumes from there after a restart.
//!
//! For example, Alice signs four notes:
//!
//! ```text
//!  clock    epoch   ceiling
//!  1,000    1,000    61,000   she reserves a minute's worth of epochs
//!  1,005    1,015    61,000   1,001 to 1,014 belong to the first note's wills
//! 31,000   31,000    91,000   half of the minute is gone, so she raises the ceiling
//!  5,000   91,000   151,000   she has restarted with her clock set back
//! ```
//!
//! A *clone* is another process that signs with the same key. If Alice now sees a clone's note with
//! epoch 200,000, she *jumps* to 200,015, so that her own note supersedes the clone's note and its
//! wills.

use crate::{
    Mono, Now, Wall,
    limits::{EPOCH_BLOCK, RENEW_FOR_PEER},
    records::cause::Cause,
};
use core::time::Duration;

/// The epochs of this member's notes.
#[derive(Debug)]
pub(super) struct Epochs {
    current: u64,
    /// First epoch of this generation, or 0 before the first note.
    generation: u64,
    /// Highest epoch seen in a validly signed note with this member's id that this process did not
    /// sign.
    foreign: u64,
    /// Whether a different note with the current epoch was seen, meaning that a clone of this
    /// member reached the same epoch.
    has_twin: bool,
    /// Earliest time of the next jump (see [`Epochs::next_jump`]).
    jump_next: Mono,
    jump_backoff: Duration,
    /// Epochs below `persisted` are marked as used on disk. Those below `reserved` will be once the
    /// pending write completes.
    persisted: u64,
    reserved: u64,
}

/// The disk write required for a new epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reservation {
    /// New ceiling to persist. All epochs below it are marked as used.
    pub(crate) ceiling: Option<u64>,
    /// Whether the epoch has reached the previous ceiling before the write of that ceiling has
    /// completed.
    pub(crate) is_overrun: bool,
}

impl Epochs {
    /// Resumes from the stored ceiling.
    pub(super) fn new(ceiling: u64, now: Mono) -> Self {
        // `advance` adds this amount back, so the first epoch is the ceiling unless the clock is
        // higher.
        let current = ceiling.saturating_sub(1 + Cause::WILLS);
        Self {
            current,
            generation: 0,
            foreign: 0,
            has_twin: false,
            jump_next: now,
            jump_backoff: Duration::ZERO,
            persisted: ceiling,
            reserved: ceiling,
        }
    }

    pub(super) fn current(&self) -> u64 {
        self.current
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the highest known epoch of any note with this member's id.
    pub(super) fn highest(&self) -> u64 {
        self.current.max(self.foreign)
    }

    pub(super) fn has_twin(&self) -> bool {
        self.has_twin
    }

    /// Handles a clone's note. Returns `true` if it reveals a new conflict, so that the application
    /// is notified only once however many peers forward the note.
    pub(super) fn on_foreign(&mut self, epoch: u64, gossip_time: Duration) -> bool {
        let is_new = epoch > self.highest() || (epoch == self.current && !self.has_twin);

        self.has_twin |= epoch == self.current;
        self.foreign = self.foreign.max(epoch);
        if is_new && self.jump_backoff.is_zero() {
            self.jump_backoff = gossip_time;
        }
        is_new
    }

    /// Returns `true` if a clone of this member has reached the current epoch or a higher one,
    /// which the next epoch must then exceed.
    pub(super) fn must_jump(&self) -> bool {
        self.has_twin || self.foreign > self.current
    }

    /// Returns `true` if `epoch` is in the range reserved for the wills of the current note (R21).
    /// The next note skips this range.
    pub(super) fn is_will(&self, epoch: u64) -> bool {
        epoch > self.current && epoch <= self.current.saturating_add(Cause::WILLS)
    }

    /// Returns `true` if the epoch space is exhausted, which only an attacker with a stolen key can
    /// cause. The member then stops signing notes rather than reuse an epoch, and the CA must
    /// revoke it.
    pub(super) fn is_exhausted(&self) -> bool {
        self.highest() == u64::MAX
    }

    /// Returns the earliest time at which this member may jump above a clone's epoch. Two clones
    /// would leapfrog each other forever, so jumps back off exponentially.
    pub(super) fn next_jump(&self) -> Option<Mono> {
        self.must_jump().then_some(self.jump_next)
    }

    /// Advances to the epoch of the next note.
    pub(super) fn advance(&mut self, now: Now, gossip_time: Duration) -> Reservation {
        // A jump begins a new generation, because this member's generation must be higher than that
        // of the other process.
        let is_new_generation = self.generation == 0 || self.must_jump();
        if self.must_jump() {
            mark!(R19Jump);
            self.jump_backoff =
                (self.jump_backoff * 2).clamp(gossip_time.min(RENEW_FOR_PEER), RENEW_FOR_PEER);
            self.jump_next = now.mono + self.jump_backoff;
        }

        self.current = self.highest().saturating_add(1 + Cause::WILLS).max(clock_epoch(now.wall));
        if is_new_generation {
            self.generation = self.current;
        }
        self.has_twin = false;

        self.reserve()
    }

    /// Raises the ceiling once half of the reserved epochs have passed. A rebuttal cannot wait for
    /// the disk, so the other half covers the notes that are signed during the write.
    fn reserve(&mut self) -> Reservation {
        // Any note that follows a minute without notes passes the ceiling. That points to a slow
        // disk only if the previous write is still pending.
        let is_overrun = self.current >= self.reserved && self.persisted < self.reserved;

        let mut ceiling = None;
        if self.current.saturating_add(EPOCH_BLOCK / 2) >= self.reserved {
            self.reserved = self.current.saturating_add(EPOCH_BLOCK);
            ceiling = Some(self.reserved);
        }
        Reservation { ceiling, is_overrun }
    }

    pub(super) fn on_persisted(&mut self, ceiling: u64) {
        self.persisted = self.persisted.max(ceiling);
    }
}

/// Returns the clock-based candidate for a new epoch. If the clock has stopped or gone backwards,
/// the first epoch after the previous note's wills is used instead.
fn clock_epoch(wall: Wall) -> u64 {
    wall.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOSSIP_TIME: Duration = Duration::from_millis(900);

    fn at(ms: u64) -> Now {
        Now { mono: Mono(ms * 1_000_000), wall: Wall(ms) }
    }

    #[test]
    fn r19_epochs_increase_with_stopped_clock_and_after_restart() {
        let mut epochs = Epochs::new(0, Mono(0));
        let reservation = epochs.advance(at(1_000), GOSSIP_TIME);
        assert_eq!((epochs.current(), reservation.ceiling), (1_000, Some(1_000 + EPOCH_BLOCK)));

        epochs.on_persisted(1_000 + EPOCH_BLOCK);
        assert_eq!(epochs.advance(at(1_000), GOSSIP_TIME), Reservation::default());
        assert_eq!(epochs.current(), 1_001 + Cause::WILLS);

        let mut restarted = Epochs::new(1_000 + EPOCH_BLOCK, Mono(0));
        restarted.advance(at(5), GOSSIP_TIME);
        assert_eq!(restarted.current(), 1_000 + EPOCH_BLOCK);
    }

    #[test]
    fn r19_repeated_epoch_jumps_back_off() {
        let mut epochs = Epochs::new(0, Mono(0));
        epochs.advance(at(1_000), GOSSIP_TIME);

        assert!(
            epochs.on_foreign(5_000, GOSSIP_TIME) && !epochs.on_foreign(5_000, GOSSIP_TIME),
            "a foreign epoch is reported only once"
        );
        assert_eq!(epochs.next_jump(), Some(Mono(0)), "the first jump is immediate");

        epochs.advance(at(1_001), GOSSIP_TIME);
        assert_eq!(epochs.current(), 5_001 + Cause::WILLS);

        assert!(epochs.on_foreign(epochs.current(), GOSSIP_TIME) && epochs.has_twin());
        assert_eq!(epochs.next_jump(), Some(at(1_001).mono + GOSSIP_TIME * 2));
    }

    #[test]
    fn r19_max_foreign_epoch_exhausts_epochs() {
        let mut epochs = Epochs::new(0, Mono(0));
        epochs.advance(at(1_000), GOSSIP_TIME);
        assert!(!epochs.is_exhausted());

        epochs.on_foreign(u64::MAX, GOSSIP_TIME);
        assert!(epochs.is_exhausted());
    }

    #[test]
    fn r19_slow_disk_is_reported_as_overrun() {
        let mut epochs = Epochs::new(0, Mono(0));
        epochs.advance(at(1_000), GOSSIP_TIME);
        assert!(!epochs.advance(at(1_000 + EPOCH_BLOCK - 1), GOSSIP_TIME).is_overrun);
        assert!(epochs.advance(at(1_000 + 2 * EPOCH_BLOCK), GOSSIP_TIME).is_overrun);
    }
}
