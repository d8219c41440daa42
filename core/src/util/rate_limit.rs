//! Token bucket used for all rate limits in the core and the transport.

use crate::Mono;
use core::time::Duration;

/// The capacity and refill rate of a [`TokenBucket`]. A token is one unit of the limited resource,
/// such as a byte, a note or a handshake.
///
/// ```
/// use core::time::Duration;
/// use ifrit_core::{internals::{RateLimit, TokenBucket}, Mono};
///
/// let (limit, start) = (RateLimit::every(2, Duration::from_secs(1)), Mono::ORIGIN);
/// let mut bucket = TokenBucket::default();
/// assert!(bucket.try_take(limit, start) && bucket.try_take(limit, start));
/// assert!(!bucket.try_take(limit, start));
/// assert_eq!(bucket.ready_at(1, limit), start + Duration::from_secs(1));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The capacity, in tokens.
    pub burst: u64,
    /// Number of tokens added per `period`. Zero is treated as 1.
    pub tokens: u64,
    /// Refill period.
    pub period: Duration,
}

impl RateLimit {
    /// Creates a limit with a capacity of `burst` that refills `tokens` per second.
    pub const fn per_second(burst: u64, tokens: u64) -> Self {
        Self { burst, tokens, period: Duration::from_secs(1) }
    }

    /// Creates a limit with a capacity of `burst` that refills one token per `period`.
    pub const fn every(burst: u64, period: Duration) -> Self {
        Self { burst, tokens: 1, period }
    }

    /// Returns the time needed to refill `tokens`.
    fn refill_time(self, tokens: u64) -> Duration {
        let ns = u128::from(tokens).saturating_mul(self.period.as_nanos())
            / u128::from(self.tokens.max(1));
        Duration::from_nanos(u64::try_from(ns).unwrap_or(u64::MAX))
    }
}

/// A token bucket, represented by the time at which it will be full (the generic cell rate
/// algorithm, ITU-T I.371). A default bucket is full.
///
/// The limit is passed to each call, so a bucket occupies only 8 bytes and many buckets can share
/// one limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TokenBucket {
    full_at: Mono,
}

impl TokenBucket {
    /// Takes `tokens` unconditionally, going into debt if necessary. Intended for costs that are
    /// only known after the fact.
    pub fn take(&mut self, tokens: u64, limit: RateLimit, now: Mono) {
        self.full_at = self.full_at.max(now) + limit.refill_time(tokens);
    }

    /// Adds `tokens`, up to the capacity.
    pub(crate) fn refund(&mut self, tokens: u64, limit: RateLimit) {
        self.full_at = self.full_at - limit.refill_time(tokens);
    }

    /// Takes one token if available. Returns `true` on success.
    pub fn try_take(&mut self, limit: RateLimit, now: Mono) -> bool {
        let has_token = self.has(1, limit, now);
        if has_token {
            self.take(1, limit, now);
        }
        has_token
    }

    /// Returns `true` if at least `tokens` tokens are available.
    pub fn has(self, tokens: u64, limit: RateLimit, now: Mono) -> bool {
        self.ready_at(tokens, limit) <= now
    }

    /// Returns the time, possibly in the past, at which `tokens` tokens are available. `tokens` is
    /// capped at the burst size.
    pub fn ready_at(self, tokens: u64, limit: RateLimit) -> Mono {
        self.full_at - limit.refill_time(limit.burst.saturating_sub(tokens))
    }

    /// Returns the number of tokens not yet refilled, which may exceed the burst size after
    /// [`TokenBucket::take`].
    pub fn used(self, limit: RateLimit, now: Mono) -> u64 {
        let used = self.full_at.since(now).as_nanos() * u128::from(limit.tokens.max(1));
        u64::try_from(used.div_ceil(limit.period.as_nanos().max(1))).unwrap_or(u64::MAX)
    }

    /// Returns the number of available tokens.
    pub fn available(self, limit: RateLimit, now: Mono) -> u64 {
        limit.burst.saturating_sub(self.used(limit, now))
    }

    /// Returns `true` if the bucket is full. A full bucket is equivalent to a new one and need not
    /// be stored.
    pub fn is_full(self, now: Mono) -> bool {
        self.full_at <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r29_spending_is_bounded_by_burst_plus_rate() {
        let limit = RateLimit::per_second(5_000, 20);
        let mut bucket = TokenBucket::default();
        let mut spent = 0;
        let start = Mono(1_000_000_000_000);

        for second in 0..1_000 {
            let now = start + Duration::from_secs(second);
            while bucket.has(1, limit, now) {
                bucket.take(900, limit, now);
                spent += 900;
            }
        }

        assert!((25_000..=26_800).contains(&spent), "{spent} bytes in 1000 s at 20 B/s");
        assert!(!bucket.is_full(start) && bucket.is_full(start + Duration::from_secs(2_000)));
    }

    #[test]
    fn debt_delays_next_token_and_refill_is_capped_at_burst() {
        let at = |ms: u64| Mono(ms * 1_000_000);
        let (limit, mut bucket) = (RateLimit::per_second(50, 1000), TokenBucket::default());
        bucket.take(80, limit, at(0));
        assert_eq!((bucket.used(limit, at(0)), bucket.available(limit, at(0))), (80, 0));
        assert_eq!(bucket.ready_at(1, limit), at(31));
        assert!(!bucket.try_take(limit, at(30)) && bucket.has(1, limit, at(31)));
        assert_eq!(bucket.available(limit, at(10_000)), 50);
    }
}
