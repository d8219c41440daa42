//! Detects when many members become known at once (R16). Until the burst ends, the ring neighbours are not final.

use crate::time::Mono;
use core::time::Duration;

/// A burst ends after a pause of Δ/8.
const PAUSE: u32 = 8;
/// A member waits at most this many Δ for the end. Otherwise a peer that keeps announcing new members could prevent it
/// from joining and from opening links.
pub(crate) const BURST_DELTAS_MAX: u32 = 4;

/// The last burst of new members.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct JoinBurst {
    first: Mono,
    last: Mono,
    count: usize,
}

impl JoinBurst {
    /// Another member became known.
    pub(crate) fn came(&mut self, now: Mono, delta: Duration) {
        if self.count == 0 || now.since(self.last) >= delta / PAUSE {
            (self.first, self.count) = (now, 0);
        }
        self.last = now;
        self.count = self.count.saturating_add(1);
    }

    /// When the burst ends, unless more members follow. In the past if there is none.
    pub(crate) fn ends(&self, delta: Duration) -> Mono {
        match self.count {
            0 => Mono(0),
            _ => (self.last + delta / PAUSE).min(self.first + delta * BURST_DELTAS_MAX),
        }
    }

    /// Whether the burst has at least `many` members.
    pub(crate) fn is_bulk(&self, many: usize) -> bool {
        self.count >= many
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELTA: Duration = Duration::from_millis(800);

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    #[test]
    fn r16_burst_ends_after_a_pause_and_at_four_delta_at_the_latest() {
        let mut burst = JoinBurst::default();
        assert_eq!(burst.ends(DELTA), Mono(0), "nothing is waited for");
        burst.came(at(1_000), DELTA);
        burst.came(at(1_050), DELTA);
        assert_eq!(burst.ends(DELTA), at(1_150));
        assert!(burst.is_bulk(2) && !burst.is_bulk(3));
        burst.came(at(1_150), DELTA);
        assert!(!burst.is_bulk(2), "after a pause another stretch begins");
        (1_150..9_000).step_by(50).for_each(|ms| burst.came(at(ms), DELTA));
        assert_eq!(burst.ends(DELTA), at(1_150 + 3_200), "whoever drips keeps nobody waiting for longer");
    }
}
