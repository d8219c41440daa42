//! Time types. The core never reads a clock; the caller passes the current time to every call.

use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A time on the driver's monotonic clock, in nanoseconds since an arbitrary origin.
///
/// Arithmetic saturates. Prefer a clock that keeps running during suspend, because it is used to
/// measure leases (R20).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Mono(pub u64);

impl Mono {
    /// A time that is never reached.
    pub const NEVER: Self = Self(u64::MAX);

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl core::ops::Add<Duration> for Mono {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl core::ops::Sub<Duration> for Mono {
    type Output = Self;

    fn sub(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Wall-clock time in milliseconds since the Unix epoch. Used for leases, certificates and monitor
/// scheduling (R1), but never to decide whether a member is down.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Wall(pub u64);

impl Wall {
    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Returns the milliseconds by which `self` is later than `other`, which are negative if it is earlier.
    pub fn ahead_of(self, other: Self) -> i64 {
        let ms = i64::try_from(self.0.abs_diff(other.0)).unwrap_or(i64::MAX);
        if self < other { -ms } else { ms }
    }
}

impl core::ops::Add<Duration> for Wall {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(span.as_millis()).unwrap_or(u64::MAX)))
    }
}

/// A simultaneous reading of both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Now {
    /// The monotonic clock. If it goes backwards, it is treated as stopped.
    pub mono: Mono,
    /// The wall clock, which may jump (R20).
    pub wall: Wall,
}

#[cfg(feature = "std")]
#[expect(clippy::disallowed_types, reason = "the caller reads the clocks")]
impl Now {
    /// Converts readings of the standard library's clocks. `origin` is any instant that stays fixed
    /// for the member's lifetime. A wall clock before 1970 is clamped to 1970.
    ///
    /// On Linux and macOS, `Instant` stops while the machine is suspended. `ifrit_driver::Clock`
    /// compensates for that on Linux.
    ///
    /// ```
    /// use ifrit_core::Now;
    /// use std::time::{Instant, SystemTime};
    ///
    /// let origin = Instant::now();
    /// let now = || Now::from_std(origin, Instant::now(), SystemTime::now());
    /// assert!(now().mono <= now().mono);
    /// ```
    pub fn from_std(
        origin: std::time::Instant,
        now: std::time::Instant,
        wall: std::time::SystemTime,
    ) -> Self {
        let wall = wall.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        Self { mono: Mono(0) + now.saturating_duration_since(origin), wall: Wall(0) + wall }
    }
}
