//! Keeps a step of the wall clock from deleting records that are still needed.

use ifrit_core::{Mono, Now, Wall};
use std::time::Duration;

/// Decides up to which time the CA may delete what has ended: invites, superseded certificates, and
/// those of ephemeral members.
///
/// Deletion is suspended after the CA starts, and after the wall clock jumps forward. If the clock is
/// wrong, those invites are still open and those members are still running, so a revocation of their
/// rule or invite must find them.
#[derive(Debug, Default)]
pub(super) struct StepGuard {
    last: Option<Now>,
    suspended_until: Mono,
}

impl StepGuard {
    /// Notes both clocks. Deletion resumes once the certificates from before a jump have really ended. Returns the
    /// size of a step in milliseconds, which is negative if the clock was set back.
    pub(super) fn on_tick(
        &mut self,
        now: Now,
        max_clock_skew: Duration,
        lifetime: Duration,
    ) -> Option<i64> {
        if self.last.is_some_and(|last| now.mono < last.mono) {
            return None; // a request that has waited
        }

        let step = self.last.replace(now).map(|last| {
            let expected = last.wall + now.mono.since(last.mono);
            now.wall.ahead_of(expected)
        });
        let skew_ms = max_clock_skew.as_millis() as i64;
        if step.is_none_or(|step| step > skew_ms) {
            self.suspended_until = now.mono + lifetime + max_clock_skew;
        }
        step.filter(|step| step.abs() > skew_ms)
    }

    /// Returns the time of the last tick, or `None` while deletion is suspended. The clock may have
    /// jumped since then.
    pub(super) fn checked_time(&self) -> Option<Wall> {
        let last = self.last?;
        (last.mono >= self.suspended_until).then_some(last.wall)
    }
}
