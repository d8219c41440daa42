//! Per-client rate limiting in bounded memory.

use ifrit_core::{
    Mono,
    internals::{RateLimit, TokenBucket},
};
use std::{collections::BTreeMap, time::Duration};

/// Maximum number of tracked clients. Further clients share one bucket, so a flood of addresses
/// uses no additional memory.
const SOURCES_MAX: usize = 4096;

/// A rate limiter that allows each client a burst of `burst` requests, refilled at one per
/// `refill`.
#[derive(Debug)]
pub struct KeyedRateLimiter<K> {
    limit: RateLimit,
    buckets: BTreeMap<K, TokenBucket>,
    overflow: TokenBucket,
}

impl<K: Ord> KeyedRateLimiter<K> {
    /// Allows each key a `burst`, and then one more per `refill`.
    pub fn new(burst: u32, refill: Duration) -> Self {
        Self {
            limit: RateLimit::every(burst.into(), refill),
            buckets: BTreeMap::new(),
            overflow: TokenBucket::default(),
        }
    }

    /// Returns `true` if the client may send a request now.
    pub fn admits(&self, key: &K, now: Mono) -> bool {
        match self.buckets.get(key) {
            Some(bucket) => bucket.has(1, self.limit, now),
            None if self.buckets.len() >= SOURCES_MAX => self.overflow.has(1, self.limit, now),
            None => true,
        }
    }

    /// Charges one request to the client.
    pub fn charge(&mut self, key: K, now: Mono) {
        if !self.buckets.contains_key(&key) && self.buckets.len() >= SOURCES_MAX {
            // A full bucket is equivalent to a new one, so it can be forgotten.
            self.buckets.retain(|_, bucket| !bucket.is_full(now));
        }

        let fits = self.buckets.len() < SOURCES_MAX || self.buckets.contains_key(&key);
        let bucket = if fits { self.buckets.entry(key).or_default() } else { &mut self.overflow };
        bucket.take(1, self.limit, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BURST: u32 = 20;
    const REFILL: Duration = Duration::from_secs(1);

    #[test]
    fn bucket_is_exhausted_and_refills() {
        let mut limiter = KeyedRateLimiter::new(BURST, REFILL);
        let start = Mono::from_nanos(5_000_000_000);
        for _ in 0..BURST {
            assert!(limiter.admits(&1, start));
            limiter.charge(1, start);
        }
        assert!(!limiter.admits(&1, start));
        assert!(limiter.admits(&2, start), "other clients should be unaffected");
        assert!(!limiter.admits(&1, start + REFILL / 2));
        assert!(limiter.admits(&1, start + REFILL));
        limiter.charge(1, start + REFILL);
        assert!(!limiter.admits(&1, start + REFILL));
        assert!(limiter.admits(&1, start + REFILL * 1000));
    }

    #[test]
    fn memory_is_bounded_for_any_number_of_sources() {
        let mut limiter = KeyedRateLimiter::new(BURST, REFILL);
        for n in 0..2 * SOURCES_MAX as u32 {
            limiter.charge(n, Mono::ORIGIN);
        }
        assert_eq!(limiter.buckets.len(), SOURCES_MAX);
        assert!(
            !limiter.admits(&u32::MAX, Mono::ORIGIN),
            "untracked clients should share a bucket"
        );
        limiter.charge(u32::MAX, Mono::ORIGIN + REFILL * 2);
        assert_eq!(limiter.buckets.len(), 1, "full buckets should be evicted");
    }
}
