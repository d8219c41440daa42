//! Throttles log lines that a remote party can trigger at will.

use super::LOG_INTERVAL;
use std::{num::NonZeroU64, time::Instant};

/// Allows one log line per [`LOG_INTERVAL`] and counts the suppressed lines.
#[derive(Debug, Default)]
pub struct LogThrottle {
    next: Option<Instant>,
    suppressed: u64,
}

impl LogThrottle {
    /// Returns `Some` if a line may be logged now, with the number of lines suppressed since the
    /// last one, if any.
    pub fn check(&mut self, now: Instant) -> Option<Option<NonZeroU64>> {
        if self.next.is_some_and(|next| now < next) {
            self.suppressed += 1;
            return None;
        }

        self.next = Some(now + LOG_INTERVAL);
        let suppressed = std::mem::take(&mut self.suppressed);
        Some(NonZeroU64::new(suppressed))
    }

    /// Returns `true` if the throttle has been unused for long enough to be dropped, along with its
    /// count of suppressed lines.
    pub fn is_idle(&self, now: Instant) -> bool {
        self.next.is_none_or(|next| now >= next + LOG_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs a reference instant")]
    fn lines_within_interval_are_suppressed_and_counted() {
        let (mut throttle, start) = (LogThrottle::default(), Instant::now());
        assert_eq!(throttle.check(start), Some(None));
        assert_eq!((throttle.check(start), throttle.check(start + LOG_INTERVAL / 2)), (None, None));
        assert_eq!(throttle.check(start + LOG_INTERVAL), Some(NonZeroU64::new(2)));
        assert_eq!(throttle.check(start + 2 * LOG_INTERVAL), Some(None));
    }
}
