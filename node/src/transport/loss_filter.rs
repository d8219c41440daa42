//! Tells congestion from random loss, so that CUBIC backs off only for congestion.
//!
//! CUBIC takes every loss for congestion, and so carries 0.16 MB/s on a path of 100 ms that loses
//! 1 % of its packets. The filter hides a loss from CUBIC unless one of two measurements shows
//! congestion:
//!
//! - **A queue.** A full bottleneck delays packets before it drops them, whereas a noisy line only
//!   drops them. This is the idea of TCP Veno (Fu and Liew, IEEE JSAC 21(2), 2003).
//! - **The loss rate.** A policer or a very short queue drops packets without delay, so the loss
//!   that is hidden has a budget. This is the loss threshold of BBRv3 (draft-ietf-ccwg-bbr).
//!
//! Delete this file once quinn has a maintained BBRv3 that is deterministic and passes
//! `tests/library/paths.rs`.

use crate::limits::{LOSS_BUDGET_PERCENT, LOSS_BURST, QUEUE_DELAY_DIVISOR};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Congestion,
    Random,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LossFilter {
    /// Time of the last acknowledgement that showed no queue.
    prompt_ack: Instant,
    /// Whether every acknowledgement of the last round trip was late. Jitter delays only some of
    /// them.
    has_queue: bool,
    /// Lost bytes that the budget has not covered yet: the level of a leaky bucket.
    lost: u64,
}

impl LossFilter {
    pub(super) fn new(now: Instant) -> Self {
        Self { prompt_ack: now, has_queue: false, lost: 0 }
    }

    /// Handles the acknowledgement of a packet, given the path's smoothed and shortest round trips.
    pub(super) fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        smoothed: Duration,
        shortest: Duration,
    ) {
        // Only the smoothed round trip excludes the time by which the peer has delayed its
        // acknowledgement.
        let round_trip = smoothed.min(now.saturating_duration_since(sent));
        if round_trip <= shortest + shortest / QUEUE_DELAY_DIVISOR {
            self.prompt_ack = now;
        }

        self.has_queue = sent > self.prompt_ack;
        self.lost = self.lost.saturating_sub(bytes * LOSS_BUDGET_PERCENT / 100);
    }

    /// Counts lost bytes, and returns the cause of the loss.
    pub(super) fn on_loss(&mut self, bytes: u64) -> Cause {
        let exceeds_budget = self.lost + bytes > LOSS_BURST;
        self.lost = LOSS_BURST.min(self.lost + bytes);

        if self.has_queue || exceeds_budget { Cause::Congestion } else { Cause::Random }
    }
}

#[cfg(test)]
mod tests;
