//! Measures how long this member was stalled and could not process input (R4). Accusations do not
//! age during that time.

use crate::time::Mono;
use core::time::Duration;

/// Stall tracker that counts overlapping stalls only once.
#[derive(Debug)]
pub(crate) struct Stalls {
    counted_to: Mono,
    /// Whether the previous iteration of the event loop was late.
    was_late: bool,
}

impl Stalls {
    pub(crate) fn new(now: Mono) -> Self {
        Self { counted_to: now, was_late: false }
    }

    /// Returns how long the event loop may have been stalled, if the delay is significant. The loop
    /// last ran at `last` and was due to run at `expected`. The stall may have begun at any point
    /// in between, so that interval is included. If the loop is late repeatedly, only the time
    /// since `expected` counts, because accusations would otherwise never age.
    pub(crate) fn loop_stall(
        &mut self,
        last: Mono,
        expected: Mono,
        delta: Duration,
        now: Mono,
    ) -> Option<Duration> {
        planted!(LateFires => return None);
        let is_late = now.since(expected) > delta / 4;
        let from = if core::mem::replace(&mut self.was_late, is_late) { expected } else { last };
        is_late.then(|| now.since(from))
    }

    /// Returns how long input has been queued, if the delay is significant.
    pub(crate) fn queue_delay(since: Mono, delta: Duration, now: Mono) -> Option<Duration> {
        Some(now.since(since)).filter(|duration| *duration > delta / 4)
    }

    /// Records a stall of `duration` that ends at `now`. Returns the part that had not been counted
    /// yet.
    pub(crate) fn count(&mut self, duration: Duration, now: Mono) -> Duration {
        let from = (now - duration).max(self.counted_to);
        self.counted_to = self.counted_to.max(now);
        now.since(from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r4_overlapping_stalls_count_once() {
        let at = |ms: u64| Mono(ms * 1_000_000);
        let ms = Duration::from_millis;
        let mut stalls = Stalls::new(at(1_000));
        assert_eq!(stalls.count(ms(500), at(1_200)), ms(200), "time before startup is not counted");
        assert_eq!(stalls.count(ms(500), at(1_200)), ms(0));
        assert_eq!(stalls.count(ms(500), at(1_300)), ms(100));
        assert_eq!(Stalls::queue_delay(at(0), ms(900), at(225)), None);
        assert_eq!(Stalls::queue_delay(at(0), ms(900), at(226)), Some(ms(226)));
    }

    #[test]
    fn r4_stall_includes_idle_time_unless_repeatedly_late() {
        let at = |ms: u64| Mono(ms * 1_000_000);
        let ms = Duration::from_millis;
        let mut stalls = Stalls::new(at(0));
        assert_eq!(stalls.loop_stall(at(0), at(400), ms(900), at(625)), None);
        assert_eq!(stalls.loop_stall(at(0), at(400), ms(900), at(626)), Some(ms(626)));
        assert_eq!(stalls.loop_stall(at(626), at(1_026), ms(900), at(1_326)), Some(ms(300)));
        assert_eq!(stalls.loop_stall(at(1_326), at(1_726), ms(900), at(1_726)), None);
        assert_eq!(stalls.loop_stall(at(1_726), at(2_126), ms(900), at(2_426)), Some(ms(700)));
    }
}
