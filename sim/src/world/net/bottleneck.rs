//! A member's uplink, when its bandwidth is limited.

use core::time::Duration;
use ifrit_core::Mono;

/// Maximum queueing delay. Packets that would wait longer are dropped, as by a router with a full
/// buffer.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub(super) struct Bottleneck {
    bytes_per_second: u64,
    /// Longest delay that does not count as saturation.
    tolerated_delay: Duration,
    busy_until: Mono,
    /// Bytes that the member has sent, without those that were dropped here.
    carried: u64,
    saturated_at: Option<Mono>,
}

impl Bottleneck {
    /// Creates the uplink of a member that has already sent `carried` bytes.
    pub(super) fn new(bytes_per_second: u64, tolerated_delay: Duration, carried: u64) -> Self {
        Self {
            bytes_per_second,
            tolerated_delay,
            busy_until: Mono::ORIGIN,
            carried,
            saturated_at: None,
        }
    }

    pub(super) fn set_rate(&mut self, bytes_per_second: u64, now: Mono) {
        if self.bytes_per_second != bytes_per_second {
            self.bytes_per_second = bytes_per_second;
            // At a very low rate, a single packet would occupy the uplink long after the limit has ended.
            self.busy_until = self.busy_until.min(now + QUEUE_DELAY_MAX);
        }
    }

    /// Queues a packet. Returns the time until it has been sent, or `None` if it is dropped.
    pub(super) fn send(&mut self, bytes: u64, now: Mono) -> Option<Duration> {
        let nanos = bytes.saturating_mul(1_000_000_000) / self.bytes_per_second.max(1);
        let send_time = Duration::from_nanos(nanos);
        let done = self.busy_until.max(now) + send_time;

        let delay = done.since(now);
        let is_dropped = delay > send_time.max(QUEUE_DELAY_MAX);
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
    fn uplink_limits_rate_and_drops_on_queue_overflow() {
        let ms = Duration::from_millis;
        let mut uplink = Bottleneck::new(10_000, ms(150), 0);
        assert_eq!((uplink.send(1000, Mono::ORIGIN), uplink.saturated_at()), (Some(ms(100)), None));
        assert_eq!([(); 2].map(|()| uplink.send(1000, Mono::ORIGIN)), [Some(ms(200)), None]);

        assert_eq!(uplink.send(1000, Mono::ORIGIN + ms(150)), Some(ms(150)));
        assert_eq!((uplink.carried(), uplink.saturated_at()), (3000, Some(Mono::ORIGIN)));
    }
}
