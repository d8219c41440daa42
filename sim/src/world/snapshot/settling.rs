//! The conditions and the bound of the guarantee that a cluster settles (R36).

use crate::world::Capacity;
use core::time::Duration;
use ifrit_core::params::{Params, Preset};

/// Highest loss rate, in each direction, at which a cluster must settle.
pub(crate) const LOSS_MAX: f64 = 0.01;

/// Returns the time after the last fault within which a cluster must have settled.
pub(crate) fn bound(params: &Params) -> Duration {
    Duration::from_secs(60).max(params.patience * 15)
}

/// Returns the lowest rate and the longest queue of a link that is wide enough, given the `pairs` of members that it
/// separates. The preset `local` is not meant for slow links.
pub(crate) fn narrowest(pairs: usize, preset: Preset) -> Option<Capacity> {
    let (rate_per_pair, queue_s) = match preset {
        Preset::Lan => (2_000, 2),
        Preset::Wan => (500, 4),
        Preset::Local => return None,
    };
    Some(Capacity { rate: rate_per_pair * pairs as u64, queue: Duration::from_secs(queue_s) })
}

/// Returns `true` if a link is wide enough for the `pairs` of members that it separates.
pub(crate) fn is_wide(link: Capacity, pairs: usize, preset: Preset) -> bool {
    narrowest(pairs, preset)
        .is_some_and(|limit| link.rate >= limit.rate && link.queue <= limit.queue)
}
