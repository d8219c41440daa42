//! Rate limits per client, in bounded memory.

use ifrit_core::{
    Mono,
    internals::{RateLimit, TokenBucket},
};
use std::{collections::BTreeMap, time::Duration};

/// Clients remembered. Beyond that, all unknown ones share one bucket, so a flood of addresses costs no
/// memory.
const SOURCES_MAX: usize = 4096;

/// Each client has `burst` requests at once, and one more per `refill`.
#[derive(Debug)]
pub(crate) struct KeyedRateLimiter<Asker> {
    limit: RateLimit,
    askers: BTreeMap<Asker, TokenBucket>,
    others: TokenBucket,
}

impl<Asker: Ord> KeyedRateLimiter<Asker> {
    pub(crate) fn new(burst: u32, refill: Duration) -> Self {
        Self {
            limit: RateLimit::every(burst.into(), refill),
            askers: BTreeMap::new(),
            others: TokenBucket::default(),
        }
    }

    /// Whether this client may send a request now.
    pub(crate) fn admits(&self, asker: &Asker, now: Mono) -> bool {
        let shared = (self.askers.len() >= SOURCES_MAX).then_some(&self.others);
        self.askers.get(asker).or(shared).is_none_or(|bucket| bucket.has(1, self.limit, now))
    }

    /// Counts a request.
    pub(crate) fn charge(&mut self, asker: Asker, now: Mono) {
        if !self.askers.contains_key(&asker) && self.askers.len() >= SOURCES_MAX {
            self.askers.retain(|_, bucket| !bucket.is_full(now));
        }
        let room = self.askers.len() < SOURCES_MAX || self.askers.contains_key(&asker);
        let bucket = if room { self.askers.entry(asker).or_default() } else { &mut self.others };
        bucket.take(1, self.limit, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BURST: u32 = 20;
    const REFILL: Duration = Duration::from_secs(1);

    #[test]
    fn useless_requests_run_out_and_come_back() {
        let mut limiter = KeyedRateLimiter::new(BURST, REFILL);
        let start = Mono(5_000_000_000);
        for _ in 0..BURST {
            assert!(limiter.admits(&1, start));
            limiter.charge(1, start);
        }
        assert!(!limiter.admits(&1, start));
        assert!(limiter.admits(&2, start), "others are not concerned");
        assert!(!limiter.admits(&1, start + REFILL / 2));
        assert!(limiter.admits(&1, start + REFILL));
        limiter.charge(1, start + REFILL);
        assert!(!limiter.admits(&1, start + REFILL));
        assert!(limiter.admits(&1, start + REFILL * 1000));
    }

    #[test]
    fn memory_is_bounded_whatever_the_number_of_sources() {
        let mut limiter = KeyedRateLimiter::new(BURST, REFILL);
        for n in 0..2 * SOURCES_MAX as u32 {
            limiter.charge(n, Mono(0));
        }
        assert_eq!(limiter.askers.len(), SOURCES_MAX);
        assert!(!limiter.admits(&u32::MAX, Mono(0)), "unknown ones share a bucket");
        limiter.charge(u32::MAX, Mono(0) + REFILL * 2);
        assert_eq!(limiter.askers.len(), 1, "those that wait for nothing are forgotten");
    }
}
