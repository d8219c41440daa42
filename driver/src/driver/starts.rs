//! Notices that the application's runtime does not start the handlers that are spawned on it.
//!
//! The event loop has its own thread, so such a member stays live, and nothing else would show the
//! fault. Even a handler's timeout runs on the blocked runtime.

use ifrit_core::Mono;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of checks in a row without a start after which the runtime counts as blocked. Counting
/// checks, not time, ignores a pause of the whole process.
const BLOCKED_CHECKS: u32 = 5;

/// Counts the handlers' tasks. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub(super) struct StartCounter(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    spawned: AtomicU64,
    started: AtomicU64,
}

impl StartCounter {
    pub(super) fn on_spawned(&self) {
        self.0.spawned.fetch_add(1, Relaxed);
    }

    pub(super) fn on_started(&self) {
        self.0.started.fetch_add(1, Relaxed);
    }

    /// Returns `true` if a task has not started yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.0.started.load(Relaxed) < self.0.spawned.load(Relaxed)
    }
}

/// Checks the counts for as long as a task has not started, or a request is being handled.
#[derive(Debug, Default)]
pub(super) struct StartMonitor {
    next_check: Option<Mono>,
    /// The number of started tasks at the last check.
    started: u64,
    /// Number of checks for which that number has been the same.
    idle_checks: u32,
}

impl StartMonitor {
    /// Returns whether the runtime is blocked, if a check is due.
    pub(super) fn poll(
        &mut self,
        counter: &StartCounter,
        is_handling: bool,
        now: Mono,
    ) -> Option<bool> {
        if self.next_check.is_some_and(|at| now < at) {
            return None;
        }

        let started = counter.0.started.load(Relaxed);
        let is_waiting = counter.is_waiting();
        let was_due = self.next_check.is_some();
        self.next_check = (is_waiting || is_handling).then(|| now + CHECK_INTERVAL);

        let is_stuck = was_due && is_waiting && started == self.started;
        self.idle_checks = if is_stuck { self.idle_checks.saturating_add(1) } else { 0 };
        self.started = started;
        was_due.then_some(self.idle_checks >= BLOCKED_CHECKS)
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.next_check
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the checks that are due, with `before` ahead of each. Returns the number of the first
    /// one that finds the runtime blocked.
    fn first_blocked(
        monitor: &mut StartMonitor,
        counter: &StartCounter,
        before: impl Fn(),
    ) -> Option<u32> {
        (0..20).find(|_| {
            before();
            monitor.poll(counter, false, monitor.deadline().unwrap_or(Mono::ORIGIN)) == Some(true)
        })
    }

    #[test]
    fn blocked_runtime_is_reported_each_time() {
        let (mut monitor, counter) = Default::default();
        for _ in 0..2 {
            StartCounter::on_spawned(&counter);
            assert_eq!(first_blocked(&mut monitor, &counter, || {}), Some(BLOCKED_CHECKS));

            counter.on_started();
            assert_eq!(monitor.poll(&counter, false, monitor.deadline().unwrap()), Some(false));
            assert_eq!(monitor.deadline(), None);
        }
    }

    #[test]
    fn busy_runtime_and_paused_process_are_not_blocked() {
        let (mut monitor, counter) = (StartMonitor::default(), StartCounter::default());
        (0..100).for_each(|_| counter.on_spawned());
        assert_eq!(first_blocked(&mut monitor, &counter, || counter.on_started()), None);

        assert_eq!(
            monitor.poll(&counter, false, Mono::ORIGIN + Duration::from_secs(600)),
            Some(false)
        );
    }
}
