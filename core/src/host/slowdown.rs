//! Measures the *slowdown* of a member that is short of CPU time: the factor by which it stretches
//! its timers (R25).
//!
//! The only input is the time for which the event loop should have run but did not. Peers control
//! the round trips, so those slow down only [their own paths](crate::membership::paths).

use crate::{
    Mono,
    limits::{OVERLOAD_DELAY, OVERLOAD_REPEAT, SLOWDOWN_HALF_LIFE, SLOWDOWN_HOPS, SLOWDOWN_MAX},
};
use core::time::Duration;

/// The highest slowdown that is not worth a warning.
const TOLERATED: u32 = 2;
/// The most that one wait adds to the slowdown, because a single pause is no sign of overload.
const STEP_MAX: u32 = 5;

/// The time recently spent waiting. It decays only while the loop is not waiting, so it follows the
/// ratio of waiting time to other time, and occasional waits barely count.
#[derive(Debug, Default)]
pub(crate) struct Slowdown {
    /// The total as of `updated`.
    waited: Duration,
    updated: Mono,
    /// While the slowdown is high, the time at which to warn next.
    warn_at: Option<Mono>,
}

impl Slowdown {
    /// Records a wait that ends at `now`. A wait of up to `hop`, the time for one hop of gossip, is
    /// normal and does not count.
    pub(crate) fn on_wait(&mut self, wait: Duration, hop: Duration, now: Mono) {
        if wait > hop {
            mark!(R25Late);
            let excess = (wait - hop).min(hop * SLOWDOWN_HOPS * STEP_MAX);
            // The total does not decay during the wait itself.
            let waited = self.waited(now - wait) + excess;
            self.waited = waited.min(hop * SLOWDOWN_HOPS * SLOWDOWN_MAX);
            self.updated = now;
        }
    }

    /// Returns the total at `now`, interpolating between halvings.
    fn waited(&self, now: Mono) -> Duration {
        let halvings = now.since(self.updated).div_duration_f64(SLOWDOWN_HALF_LIFE);
        if self.waited.is_zero() || halvings >= 16.0 {
            return Duration::ZERO;
        }

        let whole = halvings as u32;
        let fraction = halvings - f64::from(whole);
        (self.waited / (1 << whole)).mul_f64(1.0 - fraction / 2.0)
    }

    /// Returns the slowdown, from 1 to [`SLOWDOWN_MAX`].
    pub(crate) fn factor(&self, hop: Duration, now: Mono) -> u32 {
        (1 + self.waited(now).div_duration_f64(hop * SLOWDOWN_HOPS) as u32).min(SLOWDOWN_MAX)
    }

    /// Returns `true` if a warning is due, because `factor` has stayed high.
    pub(crate) fn poll_warning(&mut self, factor: u32, now: Mono) -> bool {
        if factor <= TOLERATED {
            self.warn_at = None;
            return false;
        }

        let warn_at = self.warn_at.unwrap_or_else(|| now + OVERLOAD_DELAY);
        let is_due = warn_at <= now;
        self.warn_at = Some(if is_due { now + OVERLOAD_REPEAT } else { warn_at });
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    const HOP: Duration = Duration::from_millis(5);

    /// Runs for `seconds` with a wait of `wait_ms` at the end of each `period_ms`. Returns the
    /// final slowdown, and the seconds in which it warned.
    fn run(wait_ms: u64, period_ms: u64, seconds: u64) -> (u32, Vec<u64>) {
        let (mut slowdown, mut factor, mut warnings) = (Slowdown::default(), 1, Vec::new());
        for ms in (period_ms..=seconds * 1000).step_by(period_ms as usize) {
            let now = Mono(0) + Duration::from_millis(ms);
            slowdown.on_wait(Duration::from_millis(wait_ms), HOP, now);
            factor = slowdown.factor(HOP, now);
            warnings.extend(slowdown.poll_warning(factor, now).then_some(ms / 1000));
        }
        (factor, warnings)
    }

    #[test]
    fn r25_slowdown_follows_the_wait_up_to_its_bound() {
        assert_eq!(run(5, 5, 70), (1, [].into()));
        assert_eq!(run(25, 1000, 70), (1, [].into()), "occasional waits do not count");
        assert_eq!(run(25, 100, 70), (11, [5, 65].into()));
        assert_eq!(run(400, 430, 10), (SLOWDOWN_MAX, [5].into()));
    }

    #[test]
    fn r25_single_stall_is_forgotten_without_a_warning() {
        let mut slowdown = Slowdown::default();
        let end = Mono(0) + Duration::from_secs(3600);
        slowdown.on_wait(Duration::MAX, HOP, end);

        let mut poll = |seconds| {
            let now = end + Duration::from_secs(seconds);
            let factor = slowdown.factor(HOP, now);
            assert!(!slowdown.poll_warning(factor, now));
            factor
        };
        assert_eq!([0, 1, 2, 3, 3600].map(&mut poll), [6, 3, 2, 1, 1]);
    }
}
