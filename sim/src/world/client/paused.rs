//! A tokio runtime in virtual time.

use futures_util::FutureExt;
use ifrit_core::Mono;
use std::ops::Deref;
use tokio::{
    runtime::{Builder, Runtime},
    time::Instant,
};

/// A single-threaded runtime whose clock advances only when it is idle, or when it is told to.
pub(crate) struct PausedRuntime {
    runtime: Runtime,
    /// The time at which the runtime was created, on its own clock and on the world's.
    origin: (Instant, Mono),
}

impl PausedRuntime {
    /// Creates a runtime whose clock reads `now`.
    pub(crate) fn new(builder: &mut Builder, now: Mono) -> Self {
        let runtime = builder.enable_time().start_paused(true).build();
        let runtime = runtime.expect("the runtime needs no OS resources");

        let origin = (runtime.block_on(async { Instant::now() }), now);
        Self { runtime, origin }
    }

    /// Reads the clock. How far it moves while the runtime is idle depends on tokio's version.
    pub(crate) fn now(&self) -> Mono {
        let _guard = self.runtime.enter();
        self.origin.1 + self.origin.0.elapsed()
    }

    /// Returns the instant at which the clock reads `at`.
    pub(crate) fn instant(&self, at: Mono) -> Instant {
        self.origin.0 + at.since(self.origin.1)
    }

    /// Moves the clock forward to `at`, if it is behind, without running any task.
    pub(crate) fn advance_to(&self, at: Mono) {
        let span = at.since(self.now());
        if !span.is_zero() {
            let _guard = self.runtime.enter();
            // The first poll moves the clock, and the rest of the future only yields.
            tokio::time::advance(span).now_or_never();
        }
    }
}

impl Deref for PausedRuntime {
    type Target = Runtime;

    fn deref(&self) -> &Runtime {
        &self.runtime
    }
}
