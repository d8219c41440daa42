//! How long a monitor delays an accusation while the cluster seems overloaded (R5), after Lifeguard (Dadgar, Phillips,
//! Currey, 2018).
//!
//! A false accusation is flooded, and so is its rebuttal. Under overload that work causes more late pings, and more
//! accusations. So each sign of overload adds to a delay, which decays with time. Attackers can fake all these signs, so
//! the delay is at most one patience, and [`Params::detection`] includes it.

use crate::{limits::BACKOFF_DECAY, params::Params, time::Mono};
use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Backoff {
    /// The delay when it was last raised, and that time.
    delay: Duration,
    raised: Mono,
}

impl Backoff {
    /// The current delay. It falls by one patience per [`BACKOFF_DECAY`].
    pub(super) fn delay(&self, params: &Params, now: Mono) -> Duration {
        let decayed =
            now.since(self.raised).as_millis() * params.patience.as_millis() / BACKOFF_DECAY.as_millis();
        let decayed = Duration::from_millis(u64::try_from(decayed).unwrap_or(u64::MAX));
        self.delay.saturating_sub(decayed).min(params.patience)
    }

    pub(super) fn raise(&mut self, by: Duration, params: &Params, now: Mono) {
        planted!(NoBackoff => return);
        (self.delay, self.raised) = ((self.delay(params, now) + by).min(params.patience), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, network};

    #[test]
    fn r5_backoff_is_capped_at_the_patience_and_decays() {
        let (params, mut backoff) = (Params::derive(&network(RINGS)), Backoff::default());
        (0..100).for_each(|_| backoff.raise(params.patience / 2, &params, Mono(0)));
        let after = |span| backoff.delay(&params, Mono(0) + span);
        assert_eq!(
            [0, 1, 2].map(|halves| after(BACKOFF_DECAY / 2 * halves)),
            [2, 1, 0].map(|halves| params.patience / 2 * halves)
        );
    }
}
