//! Flap damping (R31): the observer keeps a member out that it has repeatedly reported down.

use crate::{Mono, api::config::RecoveryPolicy, limits::FLAP_MEMORY};
use core::time::Duration;

/// One member's recent returns.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Damping {
    /// Time at which the member was last listed again, if that still counts.
    returned: Option<Mono>,
    probation: Duration,
    /// Whether the probation has ended since the member last went down.
    is_served: bool,
}

impl Damping {
    /// Records that the member was reported down.
    pub(super) fn on_down(&mut self, policy: &RecoveryPolicy, now: Mono) {
        self.is_served = false;
        self.probation = match self.is_remembered(now) {
            true => (self.probation * 2).max(policy.first).min(policy.longest),
            false => Duration::ZERO,
        };
    }

    pub(super) fn on_served(&mut self) {
        self.is_served = true;
    }

    pub(super) fn on_returned(&mut self, now: Mono) {
        self.returned = Some(now);
    }

    /// Returns the time for which the member must not fail a test before it is listed again.
    pub(super) fn probation(&self) -> Duration {
        planted!(NoDamping => return Duration::ZERO);
        if self.is_served { Duration::ZERO } else { self.probation }
    }

    pub(super) fn is_remembered(&self, now: Mono) -> bool {
        self.returned.is_some_and(|at| now.since(at) <= FLAP_MEMORY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r31_probation_doubles_with_each_relapse_and_is_forgotten() {
        let (mut damping, mut now) = (Damping::default(), Mono(0));
        let mut flap = |after: Duration| {
            now = now + after;
            damping.on_down(&RecoveryPolicy::default(), now);
            now = now + damping.probation();
            damping.on_returned(now);
            damping.probation().as_secs()
        };
        let probations = [FLAP_MEMORY; 10].map(&mut flap);
        assert_eq!(probations, [0, 30, 60, 120, 240, 480, 960, 1920, 3600, 3600]);
        assert_eq!(flap(FLAP_MEMORY * 2), 0);
    }
}
