//! The conditions and the bound of the guarantee that a cluster settles (R36).

use crate::world::Capacity;
use core::time::Duration;
use ifrit_core::params::{Params, Preset};

/// Highest loss rate, in each direction, at which a cluster must settle.
pub(crate) const LOSS_MAX: f64 = 0.01;
/// A link that separates fewer pairs of members must still be wide enough for this many.
const PAIRS_MIN: usize = 16;

/// What the guarantees need of slow links.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkRule {
    /// Bytes per second, for each pair of members that a link separates.
    rate_per_pair: u64,
    /// Longest total of the queues that a round trip passes.
    pub(crate) queues_max: Duration,
    /// Bytes that a link must be able to queue.
    buffer_min: u64,
    /// Time after the last fault within which a cluster must have settled.
    pub(crate) settling_time: Duration,
}

impl LinkRule {
    /// Returns the rule for links on which accuracy holds. There is none for the preset `local`, or
    /// a patience below the preset's default.
    pub(crate) fn wide(preset: Preset, params: &Params) -> Option<Self> {
        let (rate_per_pair, queues_s, patience_s) = match preset {
            Preset::Lan => (2_000, 4, 2),
            Preset::Wan => (500, 8, 8),
            Preset::Local => return None,
        };

        let rule = Self {
            rate_per_pair,
            queues_max: Duration::from_secs(queues_s),
            // A shorter queue would drop most of a probe train.
            buffer_min: 16_000,
            settling_time: bound(params),
        };
        (params.patience >= Duration::from_secs(patience_s)).then_some(rule)
    }

    /// Returns the rule for links on which a cluster still settles.
    pub(crate) fn narrow(preset: Preset, params: &Params) -> Option<Self> {
        Self::wide(preset, params).map(|wide| Self {
            rate_per_pair: 500,
            queues_max: Duration::from_secs(8),
            // Two full packets.
            buffer_min: 2_400,
            settling_time: wide.settling_time.max(Duration::from_secs(120)),
        })
    }

    /// Returns the lowest rate of a link that separates this many `pairs` of members.
    pub(crate) fn rate_min(&self, pairs: usize) -> u64 {
        self.rate_per_pair * pairs.max(PAIRS_MIN) as u64
    }

    /// Returns the shortest queue of a link with this `rate`, in milliseconds.
    pub(crate) fn queue_min_ms(&self, rate: u64) -> u64 {
        (self.buffer_min * 1000).div_ceil(rate)
    }

    /// Returns `true` if a link has the rate and the buffer for the `pairs` of members that it
    /// separates.
    pub(crate) fn admits(&self, link: Capacity, pairs: usize) -> bool {
        link.rate >= self.rate_min(pairs)
            && link.queue >= Duration::from_millis(self.queue_min_ms(link.rate))
    }
}

/// Returns the time after the last fault within which a cluster with wide links must have settled.
pub(crate) fn bound(params: &Params) -> Duration {
    Duration::from_secs(60).max(params.patience * 15)
}
