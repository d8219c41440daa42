//! One direction of a link with a limited rate: a member's own uplink, or a link that a site
//! shares.

use core::time::Duration;
use ifrit_core::Mono;

/// What one direction of a link can carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Bytes per second, including the UDP and IP headers.
    pub rate: u64,
    /// Longest queueing delay. A packet that would wait longer is dropped, as by a router with a
    /// full buffer.
    pub queue: Duration,
}

impl Capacity {
    /// Returns the capacity of a member's own uplink, whose queue is short.
    pub(crate) fn of_host(rate: u64) -> Self {
        Self { rate, queue: Duration::from_millis(200) }
    }
}

/// The state of a limited link, as invariants see it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LimitedLink {
    /// Bytes per second.
    pub(crate) rate: u64,
    /// Number of members on its far side.
    pub(crate) receivers: usize,
    /// The time at which its queue will be empty.
    pub(crate) busy_until: Mono,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bottleneck {
    capacity: Capacity,
    /// Longest delay that does not count as saturation.
    tolerated_delay: Duration,
    busy_until: Mono,
    /// Bytes that have been sent, without those that were dropped here.
    carried: u64,
    saturated_at: Option<Mono>,
}

impl Bottleneck {
    /// Creates a link that has already `carried` some bytes.
    pub(super) fn new(capacity: Capacity, tolerated_delay: Duration, carried: u64) -> Self {
        Self { capacity, tolerated_delay, busy_until: Mono::ORIGIN, carried, saturated_at: None }
    }

    pub(super) fn set_rate(&mut self, rate: u64, now: Mono) {
        if self.capacity.rate != rate {
            self.capacity.rate = rate;
            // At a very low rate, a single packet would occupy the link long after the limit has
            // ended.
            self.busy_until = self.busy_until.min(now + self.capacity.queue);
        }
    }

    /// Queues a packet. Returns the time until it has been sent, or `None` if it is dropped.
    pub(super) fn send(&mut self, bytes: u64, now: Mono) -> Option<Duration> {
        let nanos = bytes.saturating_mul(1_000_000_000) / self.capacity.rate.max(1);
        let send_time = Duration::from_nanos(nanos);
        let done = self.busy_until.max(now) + send_time;

        let delay = done.since(now);
        let is_dropped = delay > send_time.max(self.capacity.queue);
        if is_dropped || delay > self.tolerated_delay {
            self.saturated_at = Some(now);
        }
        if is_dropped {
            return None;
        }

        self.busy_until = done;
        self.carried += bytes;
        Some(delay)
    }

    pub(super) fn towards(&self, receivers: usize) -> LimitedLink {
        LimitedLink { rate: self.capacity.rate, receivers, busy_until: self.busy_until }
    }

    pub(super) fn queue(&self) -> Duration {
        self.capacity.queue
    }

    pub(super) fn carried(&self) -> u64 {
        self.carried
    }

    /// Returns the last time at which a packet was dropped, or delayed for longer than tolerated.
    pub(super) fn saturated_at(&self) -> Option<Mono> {
        self.saturated_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bottleneck_limits_rate_and_drops_on_queue_overflow() {
        let ms = Duration::from_millis;
        let mut link = Bottleneck::new(Capacity::of_host(10_000), ms(150), 0);
        assert_eq!((link.send(1000, Mono::ORIGIN), link.saturated_at()), (Some(ms(100)), None));
        assert_eq!([(); 2].map(|()| link.send(1000, Mono::ORIGIN)), [Some(ms(200)), None]);

        assert_eq!(link.send(1000, Mono::ORIGIN + ms(150)), Some(ms(150)));
        assert_eq!((link.carried(), link.saturated_at()), (3000, Some(Mono::ORIGIN)));
    }
}
