//! Measures the cost of a run: wall-clock time, CPU time and memory. These are the only statistics
//! that differ between identical runs.

use std::{fs, time::Instant};

#[derive(Debug)]
pub(super) struct Meter {
    began: Instant,
    cpu_ns: Option<u64>,
}

impl Meter {
    #[expect(clippy::disallowed_methods, reason = "measures wall-clock time")]
    pub(super) fn start() -> Self {
        Self { began: Instant::now(), cpu_ns: thread_cpu_ns() }
    }

    pub(super) fn wall_s(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// Returns this thread's CPU time in µs, or `None` if the system does not report it.
    pub(super) fn cpu_us(&self) -> Option<f64> {
        Some((thread_cpu_ns()? - self.cpu_ns?) as f64 / 1e3)
    }
}

/// Returns this thread's CPU time in nanoseconds, which Linux reports as the first field of
/// `schedstat`.
fn thread_cpu_ns() -> Option<u64> {
    fs::read_to_string("/proc/thread-self/schedstat").ok()?.split(' ').next()?.parse().ok()
}

/// Returns the peak resident set size of this process in bytes, or `None` if the system does not
/// report it.
pub(super) fn peak_rss_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}
