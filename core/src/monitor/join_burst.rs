//! Detects bursts of newly discovered members (R9). The ring neighbours are not final until the
//! burst ends.

use crate::Mono;
use core::time::Duration;

/// A burst ends after a pause of the gossip time divided by this number.
const PAUSE: u32 = 8;
/// Maximum time to wait for a burst to end, in gossip times. Without this limit, a peer that keeps
/// announcing new members could prevent this member from joining and opening links.
pub(crate) const BURST_GOSSIP_TIMES_MAX: u32 = 4;

/// The most recent burst of new members.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct JoinBurst {
    first: Mono,
    last: Mono,
    count: usize,
}

impl JoinBurst {
    pub(crate) fn on_new_member(&mut self, now: Mono, gossip_time: Duration) {
        if self.count == 0 || now.since(self.last) >= gossip_time / PAUSE {
            self.first = now;
            self.count = 0;
        }

        self.last = now;
        self.count = self.count.saturating_add(1);
    }

    /// Returns the time at which the burst ends unless more members follow, or a time in the past
    /// if there is no burst.
    pub(crate) fn ends(&self, gossip_time: Duration) -> Mono {
        match self.count {
            0 => Mono(0),
            _ => (self.last + gossip_time / PAUSE)
                .min(self.first + gossip_time * BURST_GOSSIP_TIMES_MAX),
        }
    }

    pub(crate) fn is_bulk(&self, threshold: usize) -> bool {
        self.count >= threshold
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOSSIP_TIME: Duration = Duration::from_millis(800);

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    #[test]
    fn r9_burst_ends_after_pause_or_four_gossip_times() {
        let mut burst = JoinBurst::default();
        assert_eq!(burst.ends(GOSSIP_TIME), Mono(0), "no burst has started");

        burst.on_new_member(at(1_000), GOSSIP_TIME);
        burst.on_new_member(at(1_050), GOSSIP_TIME);
        assert_eq!(burst.ends(GOSSIP_TIME), at(1_150));
        assert!(burst.is_bulk(2) && !burst.is_bulk(3));

        burst.on_new_member(at(1_150), GOSSIP_TIME);
        assert!(!burst.is_bulk(2), "a pause should start a new burst");

        for ms in (1_150..9_000).step_by(50) {
            burst.on_new_member(at(ms), GOSSIP_TIME);
        }
        assert_eq!(
            burst.ends(GOSSIP_TIME),
            at(1_150 + 3_200),
            "a trickle must not extend the burst beyond four gossip times"
        );
    }
}
