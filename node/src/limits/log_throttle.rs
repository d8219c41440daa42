//! Limits log lines that a peer or a stranger can cause at will.

use super::LOG_EVERY;
use std::{num::NonZeroU64, time::Instant};

/// Allows one line per [`LOG_EVERY`] and counts the others.
#[derive(Debug, Default)]
pub struct LogThrottle {
    next: Option<Instant>,
    suppressed: u64,
}

impl LogThrottle {
    /// Whether to write a line now. If so, returns how many were left out since the last one, if any.
    pub fn pass(&mut self, now: Instant) -> Option<Option<NonZeroU64>> {
        if self.next.is_some_and(|next| now < next) {
            self.suppressed += 1;
            return None;
        }
        self.next = Some(now + LOG_EVERY);
        Some(NonZeroU64::new(std::mem::take(&mut self.suppressed)))
    }

    /// Whether nothing has come for so long that the gate may be dropped, with its count of suppressed lines.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        self.next.is_none_or(|next| now >= next + LOG_EVERY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "an instant to count from")]
    fn one_line_passes_and_says_how_many_did_not() {
        let (mut gate, start) = (LogThrottle::default(), Instant::now());
        assert_eq!(gate.pass(start), Some(None));
        assert_eq!((gate.pass(start), gate.pass(start + LOG_EVERY / 2)), (None, None));
        assert_eq!(gate.pass(start + LOG_EVERY), Some(NonZeroU64::new(2)));
        assert_eq!(gate.pass(start + 2 * LOG_EVERY), Some(None));
    }
}
