//! The conditions and the bound of the guarantee that a cluster settles (R36).

use crate::world::Capacity;
use core::time::Duration;
use ifrit_core::params::{Params, Preset};

/// Highest loss rate, in each direction, at which a cluster must settle.
pub(crate) const LOSS_MAX: f64 = 0.01;
/// Bytes that a link must be able to queue, so that it does not drop most of a probe train.
pub(crate) const BUFFER_MIN: u64 = 16_000;
/// A link that separates fewer pairs of members must still be wide enough for this many.
const PAIRS_MIN: usize = 16;

/// Returns the time after the last fault within which a cluster must have settled.
pub(crate) fn bound(params: &Params) -> Duration {
    Duration::from_secs(60).max(params.patience * 15)
}

/// What a preset needs of slow links.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkRule {
    /// Bytes per second, for each pair of members that a link separates.
    rate_per_pair: u64,
    /// Longest total of the queues that a round trip passes.
    pub(crate) queues_max: Duration,
}

impl LinkRule {
    /// Returns the rule for a cluster. There is none for the preset `local`, or a patience below
    /// the preset's default.
    pub(crate) fn of(preset: Preset, params: &Params) -> Option<Self> {
        let (rate_per_pair, queues_s, patience_s) = match preset {
            Preset::Lan => (2_000, 2, 2),
            Preset::Wan => (500, 4, 8),
            Preset::Local => return None,
        };

        let rule = Self { rate_per_pair, queues_max: Duration::from_secs(queues_s) };
        (params.patience >= Duration::from_secs(patience_s)).then_some(rule)
    }

    /// Returns the lowest rate of a link that separates this many `pairs` of members.
    pub(crate) fn rate_min(&self, pairs: usize) -> u64 {
        self.rate_per_pair * pairs.max(PAIRS_MIN) as u64
    }

    /// Returns `true` if a link has the rate and the buffer for the `pairs` of members that it
    /// separates.
    pub(crate) fn is_wide(&self, link: Capacity, pairs: usize) -> bool {
        let buffer = link.rate as f64 * link.queue.as_secs_f64();
        link.rate >= self.rate_min(pairs) && buffer >= BUFFER_MIN as f64
    }
}
