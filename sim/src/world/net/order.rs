//! Keeps the packets of each path in order, although each draws its own latency.

use core::time::Duration;
use ifrit_core::Mono;
use std::collections::HashMap;

/// Number of paths below which idle ones are not worth evicting.
const PATHS_MIN: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct PathOrder {
    /// Per sender and receiver, the arrival time of the latest packet.
    arrivals: HashMap<(usize, usize), Mono>,
    /// Number of paths that were left after the last eviction.
    busy_paths: usize,
}

impl PathOrder {
    /// Returns how much longer a packet that would arrive `at` must take, so as not to overtake an
    /// earlier one. The result is at most `slack`.
    pub(super) fn hold(&mut self, path: (usize, usize), at: Mono, slack: Duration) -> Duration {
        let latest = self.arrivals.entry(path).or_default();
        let held = latest.since(at).min(slack);
        *latest = at + held;
        held
    }

    /// Forgets the paths that have no packet in flight, in amortised constant time.
    pub(super) fn evict_idle(&mut self, now: Mono) {
        if self.arrivals.len() > PATHS_MIN.max(2 * self.busy_paths) {
            self.arrivals.retain(|_, at| *at > now);
            self.busy_paths = self.arrivals.len();
        }
    }
}
