//! Rate limits, mostly in bytes.

use crate::time::Mono;
use core::time::Duration;

/// One of several equal shares of a rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    /// Bytes per second of all shares together.
    pub(crate) rate: u64,
    pub(crate) shares: u64,
    /// Bytes that may be spent in a burst.
    pub(crate) burst: u64,
}

impl Limit {
    /// How long it takes to earn this many bytes.
    fn time(&self, bytes: u64) -> Duration {
        let us = u128::from(bytes) * u128::from(self.shares) * 1_000_000 / u128::from(self.rate.max(1));
        Duration::from_micros(u64::try_from(us).unwrap_or(u64::MAX))
    }
}

/// The bytes spent, stored as the time at which they are earned back.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Budget(Mono);

impl Budget {
    /// Spends bytes, even if fewer are left. Then the next ones have to wait longer.
    pub(crate) fn spend(&mut self, bytes: usize, limit: Limit, now: Mono) {
        self.0 = self.0.max(now) + limit.time(bytes as u64);
    }

    /// The time from which bytes are available. It may be in the past.
    pub(crate) fn free_at(&self, limit: Limit) -> Mono {
        self.0 - limit.time(limit.burst)
    }

    pub(crate) fn is_spent(&self, limit: Limit, now: Mono) -> bool {
        self.free_at(limit) > now
    }

    /// How many bytes are not earned back yet. That may be more than a burst.
    pub(crate) fn owed(&self, limit: Limit, now: Mono) -> u64 {
        let us = self.0.0.saturating_sub(now.0) / 1000;
        us.saturating_mul(limit.rate) / (limit.shares * 1_000_000)
    }

    /// How many bytes may be spent now.
    pub(crate) fn left(&self, limit: Limit, now: Mono) -> u64 {
        limit.burst.saturating_sub(self.owed(limit, now))
    }

    /// Whether everything is earned back.
    pub(crate) fn is_full(&self, now: Mono) -> bool {
        self.0 <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r21_nobody_spends_more_than_the_burst_and_its_share() {
        let limit = Limit { rate: 2_000, shares: 100, burst: 5_000 };
        let (mut budget, mut spent) = (Budget::default(), 0);
        let start = Mono(1_000_000_000_000);
        for second in 0..1_000 {
            let now = start + Duration::from_secs(second);
            while !budget.is_spent(limit, now) {
                budget.spend(900, limit, now);
                spent += 900;
            }
        }
        assert!((25_000..=26_800).contains(&spent), "{spent} bytes in 1000 s at 20 B/s");
        assert!(!budget.is_full(start) && budget.is_full(start + Duration::from_secs(2_000)));
    }
}
