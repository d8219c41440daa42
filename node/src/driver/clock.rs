//! Monotonic and wall clocks of a member.

use super::runtime::Runtime;
use ifrit_core::{Mono, Now, Wall};
use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

/// The monotonic and wall clocks of a runtime. Monotonic time is measured from `origin`.
#[derive(Clone)]
pub(crate) struct Clock {
    origin: Instant,
    read: Arc<dyn Fn() -> (Instant, SystemTime) + Send + Sync>,
}

impl Clock {
    /// Creates a clock whose origin is the current instant.
    pub(crate) fn new(runtime: impl Runtime) -> Self {
        Self { origin: runtime.now(), read: Arc::new(move || (runtime.now(), runtime.wall())) }
    }

    pub(crate) fn origin(&self) -> Instant {
        self.origin
    }

    /// Returns the current time. A wall clock before 1970 is clamped to 1970; the problem then
    /// surfaces as certificates that are not yet valid.
    pub(crate) fn now(&self) -> Now {
        let (now, wall) = (self.read)();
        let wall = wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Now {
            mono: Mono(0) + now.saturating_duration_since(self.origin),
            wall: Wall(u64::try_from(wall.as_millis()).unwrap_or(u64::MAX)),
        }
    }

    /// Converts `at` to an [`Instant`]. Returns `None` on overflow.
    pub(crate) fn instant(&self, at: Mono) -> Option<Instant> {
        self.origin.checked_add(Duration::from_nanos(at.0))
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Clock").field("origin", &self.origin).finish_non_exhaustive()
    }
}
