//! Time types. The core never reads a clock; the caller passes the current time to every call.

use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A time on the event loop's monotonic clock, with a resolution of one nanosecond.
///
/// Arithmetic saturates. Prefer a clock that keeps running during suspend, because it is used to
/// measure leases (R20).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Mono(pub(crate) u64);

impl Mono {
    /// The clock's origin, which the event loop chooses.
    pub const ORIGIN: Self = Self(0);
    /// A time that is never reached.
    pub const NEVER: Self = Self(u64::MAX);

    /// Returns the time at which `elapsed` has passed since the clock's origin.
    ///
    /// ```
    /// # use {core::time::Duration, ifrit_core::{Mono, Now, Wall}};
    /// # let (uptime_us, unix_s) = (1_500, 1_767_225_600);
    /// let now = Now {
    ///     mono: Mono::from_elapsed(Duration::from_micros(uptime_us)),
    ///     wall: Wall::from_unix(Duration::from_secs(unix_s)),
    /// };
    /// ```
    ///
    /// A bare number has no unit, and does not compile:
    ///
    /// ```compile_fail,E0423
    /// let now = ifrit_core::Mono(1_500);
    /// ```
    pub fn from_elapsed(elapsed: Duration) -> Self {
        Self::ORIGIN + elapsed
    }

    /// The inverse of [`Mono::as_nanos`].
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since the clock's origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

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

/// Wall-clock time, with a resolution of one millisecond. Used for leases, certificates and monitor
/// scheduling (R1), but never to decide whether a member is down.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Wall(pub(crate) u64);

impl Wall {
    /// The start of 1970, in UTC.
    pub const UNIX_EPOCH: Self = Self(0);

    /// Returns the time at which `elapsed` has passed since the Unix epoch.
    pub fn from_unix(elapsed: Duration) -> Self {
        Self::UNIX_EPOCH + elapsed
    }

    /// The inverse of [`Wall::as_unix_millis`].
    pub const fn from_unix_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Returns the milliseconds since the Unix epoch.
    pub const fn as_unix_millis(self) -> u64 {
        self.0
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later than `self`.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// Returns the milliseconds by which `self` is later than `other`, which are negative if it is
    /// earlier.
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
