//! Delays accusations while the cluster appears overloaded (R1). Based on Lifeguard (Dadgar,
//! Phillips, Currey, 2018).
//!
//! Both a false accusation and its rebuttal are flooded. Under overload, this extra work causes
//! more late pings and hence more accusations. Each sign of overload therefore adds to a delay that
//! decays over time. Attackers can fake all of these signs, so the delay is capped at the patience
//! and included in [`Params::detection`].

use crate::{Mono, limits::BACKOFF_DECAY, params::Params};
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// The delay as of `raised`, the time of the last increase.
    delay: Duration,
    raised: Mono,
}

impl Backoff {
    /// Returns the current delay, which decays by one patience per [`BACKOFF_DECAY`].
    pub(super) fn delay(&self, params: &Params, now: Mono) -> Duration {
        let decayed = now.since(self.raised).as_millis() * params.patience.as_millis()
            / BACKOFF_DECAY.as_millis();
        let decayed = Duration::from_millis(u64::try_from(decayed).unwrap_or(u64::MAX));

        // The patience may have been lowered since the last increase.
        self.delay.min(params.patience).saturating_sub(decayed)
    }

    pub(super) fn raise(&mut self, by: Duration, params: &Params, now: Mono) {
        self.delay = (self.delay(params, now) + by).min(params.patience);
        self.raised = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, cluster};

    #[test]
    fn r1_backoff_is_capped_at_patience_and_decays() {
        let params = Params::derive(&cluster(RINGS));
        let mut backoff = Backoff::default();
        for _ in 0..100 {
            backoff.raise(params.patience / 2, &params, Mono(0));
        }

        let after = |span| backoff.delay(&params, Mono(0) + span);
        assert_eq!(
            [0, 1, 2].map(|halves| after(BACKOFF_DECAY / 2 * halves)),
            [2, 1, 0].map(|halves| params.patience / 2 * halves)
        );

        let shorter = Params { patience: params.patience / 4, ..params };
        assert_eq!(backoff.delay(&shorter, Mono(0) + BACKOFF_DECAY), Duration::ZERO);
    }
}
