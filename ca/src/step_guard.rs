//! Keeps a step of the wall clock from deleting records that are still needed.

use ifrit_core::{Mono, Now, Wall};
use std::time::Duration;

/// Decides up to which time the CA may delete expired records: invites, superseded certificates,
/// and the certificates of ephemeral members.
///
/// Deletion is suspended after the CA starts, and after the wall clock jumps forward. If the clock
/// is ahead, records that seem expired belong to invites that are still open and to members that
/// are still running. A revocation of their trust rule or invite must still find those members. The
/// suspension ends after the lifetime of an ephemeral certificate plus the tolerated clock skew, by
/// the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct StepGuard {
    last: Option<Now>,
    suspended_until: Mono,
}

impl StepGuard {
    /// Compares the wall clock's progress with the monotonic clock's. If the wall clock has jumped
    /// by more than `max_clock_skew`, returns the step in milliseconds, which is negative if the
    /// clock was set back.
    pub(super) fn on_tick(
        &mut self,
        now: Now,
        max_clock_skew: Duration,
        lifetime: Duration,
    ) -> Option<i64> {
        // A request that has waited reports an older time than the last tick.
        if self.last.is_some_and(|last| now.mono < last.mono) {
            return None;
        }

        let step = self.last.replace(now).map(|last| {
            let expected = last.wall + now.mono.since(last.mono);
            now.wall.ahead_of(expected)
        });
        let skew_ms = max_clock_skew.as_millis() as i64;
        // The first tick counts as a forward jump, because the clock may have jumped while the CA
        // was stopped. The suspension lasts until the ephemeral certificates from before the jump
        // have really expired.
        if step.is_none_or(|step| step > skew_ms) {
            self.suspended_until = now.mono + lifetime + max_clock_skew;
        }
        step.filter(|step| step.abs() > skew_ms)
    }

    /// Returns the wall time of the last tick, or `None` while deletion is suspended. Callers must
    /// not use the current time instead, because the clock may have jumped since that tick.
    pub(super) fn checked_time(&self) -> Option<Wall> {
        let last = self.last?;
        (last.mono >= self.suspended_until).then_some(last.wall)
    }
}
