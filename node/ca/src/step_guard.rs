//! Protects the records of ephemeral members from a step of the wall clock.

use ifrit_core::{Mono, Now};
use std::time::Duration;

/// Suspends forgetting after the CA starts, and after the wall clock jumps forward. If the clock is
/// wrong, the members that seem to have ended are still running, and a revocation of their rule or
/// invite must find them.
#[derive(Debug, Default)]
pub(super) struct StepGuard {
    last: Option<Now>,
    suspended_until: Mono,
}

impl StepGuard {
    /// Notes both clocks. Forgetting resumes once the certificates from before a jump have really ended.
    pub(super) fn on_request(&mut self, now: Now, max_clock_skew: Duration, lifetime: Duration) {
        let has_jumped =
            |last: Now| now.wall.since(last.wall) > now.mono.since(last.mono) + max_clock_skew;
        if self.last.replace(now).is_none_or(has_jumped) {
            self.suspended_until = now.mono + lifetime + max_clock_skew;
        }
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.last.is_some_and(|last| last.mono < self.suspended_until)
    }
}
