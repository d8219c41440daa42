//! Keeps a step of the wall clock from deleting records that are still needed.

use ifrit_core::{Mono, Now, Wall};
use std::time::Duration;

/// Decides up to which time the CA may delete what has ended: invites, and the certificates of
/// ephemeral members.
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
    /// Notes both clocks. Deletion resumes once the certificates from before a jump have really ended.
    pub(super) fn on_request(&mut self, now: Now, max_clock_skew: Duration, lifetime: Duration) {
        let has_jumped =
            |last: Now| now.wall.since(last.wall) > now.mono.since(last.mono) + max_clock_skew;
        if self.last.replace(now).is_none_or(has_jumped) {
            self.suspended_until = now.mono + lifetime + max_clock_skew;
        }
    }

    /// Returns the time of the last request, or `None` while deletion is suspended. The clock may have
    /// jumped since then.
    pub(super) fn checked_time(&self) -> Option<Wall> {
        let last = self.last?;
        (last.mono >= self.suspended_until).then_some(last.wall)
    }
}
