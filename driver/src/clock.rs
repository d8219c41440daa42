//! The monotonic and wall clocks of a member.

use ifrit_core::{Mono, Now};
use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

/// Shortest suspend that is counted. Smaller differences between the OS clocks are measurement
/// noise.
const SUSPEND_MIN: Duration = Duration::from_millis(100);

/// A reading of the monotonic clock, the wall clock, and the total time spent in suspend.
pub(crate) type Reading = (Instant, SystemTime, Duration);

/// Supplies the time that a [`Node`](ifrit_node::Node) needs.
///
/// On Linux and Android, the monotonic time includes the time during which the machine was
/// suspended, so leases, timeouts and values expire on time. Elsewhere it follows [`Instant`].
///
/// ```
/// let clock = ifrit_driver::Clock::system();
/// assert!(clock.now().mono <= clock.now().mono);
/// ```
#[derive(Clone)]
pub struct Clock {
    origin: Instant,
    /// Time spent in suspend before `origin`.
    suspended: Duration,
    read: Arc<dyn Fn() -> Reading + Send + Sync>,
}

impl Clock {
    /// Creates a clock that reads the operating system's clocks, and whose origin is now.
    #[expect(clippy::disallowed_methods, reason = "this is the time source")]
    pub fn system() -> Self {
        Self::new(|| (Instant::now(), SystemTime::now(), suspended()))
    }

    pub(crate) fn new(read: impl Fn() -> Reading + Send + Sync + 'static) -> Self {
        let (origin, _, suspended) = read();
        Self { origin, suspended, read: Arc::new(read) }
    }

    /// Returns the instant that corresponds to [`Mono::ORIGIN`].
    pub fn origin(&self) -> Instant {
        self.origin
    }

    /// Returns the current time.
    pub fn now(&self) -> Now {
        let (now, wall) = self.read();
        Now::from_std(self.origin, now, wall)
    }

    /// Returns the time from now until `at`, or zero if it has passed.
    pub fn until(&self, at: Mono) -> Duration {
        at.since(self.now().mono)
    }

    /// Converts `at` to an [`Instant`] of the underlying clock. Returns `None` on overflow.
    #[cfg(feature = "driver")]
    pub(crate) fn instant(&self, at: Mono) -> Option<Instant> {
        let (.., suspended) = (self.read)();
        let awake = (at - self.suspended_since_origin(suspended)).since(Mono::ORIGIN);
        self.origin.checked_add(awake)
    }

    fn read(&self) -> (Instant, SystemTime) {
        let (now, wall, suspended) = (self.read)();
        (now + self.suspended_since_origin(suspended), wall)
    }

    /// Returns the part of the machine's `total` time in suspend that falls after the origin.
    fn suspended_since_origin(&self, total: Duration) -> Duration {
        let time = total.saturating_sub(self.suspended);
        if time >= SUSPEND_MIN { time } else { Duration::ZERO }
    }
}

/// Returns the total time for which the machine has been suspended, which [`Instant`] leaves out.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn suspended() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    use std::sync::atomic::{AtomicI64, Ordering};

    // Preemption between the two readings understates the difference, so keep the maximum.
    static HIGHEST: AtomicI64 = AtomicI64::new(0);

    let boot = clock_gettime(ClockId::Boottime);
    let awake = clock_gettime(ClockId::Monotonic);
    let micros = (boot.tv_sec - awake.tv_sec) * 1_000_000 + (boot.tv_nsec - awake.tv_nsec) / 1_000;

    let previous = HIGHEST.fetch_max(micros, Ordering::Relaxed);
    Duration::from_micros(previous.max(micros).unsigned_abs())
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) fn suspended() -> Duration {
    Duration::ZERO
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").field("origin", &self.origin).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[test]
    fn monotonic_time_includes_suspend() {
        let (origin, hour) = (Clock::system().origin(), Duration::from_secs(3600));
        let suspended = Arc::new(Mutex::new(hour));
        let reading = suspended.clone();
        let read = move || (origin, SystemTime::UNIX_EPOCH, *reading.lock().expect("not poisoned"));
        let clock = Clock::new(read);
        assert_eq!(clock.now().mono, Mono::ORIGIN, "a suspend before the start does not count");
        *suspended.lock().expect("not poisoned") += hour;
        assert_eq!(clock.now().mono, Mono::ORIGIN + hour);
        assert_eq!(clock.until(Mono::ORIGIN + 2 * hour), hour);
    }
}
