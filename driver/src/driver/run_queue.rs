//! Reads how long the event loop's thread has waited for a CPU. The core derives its slowdown from
//! that (R25).

use ifrit_core::Mono;
use std::{fs::File, io, time::Duration};

/// Shortest interval between two readings, and shortest delay worth reporting: the shortest hop of
/// any preset. A reading costs a system call.
const RESOLUTION: Duration = Duration::from_millis(3);

/// The scheduler's statistics for one thread.
pub(super) struct RunQueue {
    stats: File,
    /// Total delay at the last reading.
    total: Duration,
    read_at: Mono,
}

impl RunQueue {
    /// Opens the statistics of the calling thread, or returns `None` if the OS does not provide
    /// them.
    #[expect(
        clippy::disallowed_methods,
        reason = "only a member with a real thread of its own reads this"
    )]
    pub(super) fn of_this_thread() -> Option<Self> {
        let stats = File::open("/proc/thread-self/schedstat").ok()?;
        Some(Self { stats, total: Duration::ZERO, read_at: Mono::ORIGIN })
    }

    /// Returns the delay since the previous reading, if it is significant.
    pub(super) fn poll(&mut self, now: Mono) -> Option<Duration> {
        if now.since(self.read_at) <= RESOLUTION {
            return None;
        }
        self.read_at = now;

        let mut buffer = [0; 64];
        let len = read_from_start(&self.stats, &mut buffer).ok()?;
        let total = parse(&buffer[..len])?;

        let delay = total.saturating_sub(self.total);
        self.total = total;
        (delay > RESOLUTION).then_some(delay)
    }
}

#[cfg(unix)]
fn read_from_start(file: &File, buffer: &mut [u8]) -> io::Result<usize> {
    std::os::unix::fs::FileExt::read_at(file, buffer, 0)
}

#[cfg(not(unix))]
fn read_from_start(_file: &File, _buffer: &mut [u8]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Parses "time on a CPU, time on a run queue, time slices", with times in nanoseconds.
fn parse(stats: &[u8]) -> Option<Duration> {
    let text = std::str::from_utf8(stats).ok()?;
    let nanos = text.split(' ').nth(1)?.parse().ok()?;
    Some(Duration::from_nanos(nanos))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_field_is_the_delay() {
        assert_eq!(parse(b"1046000 7000000 3\n"), Some(Duration::from_millis(7)));
        assert_eq!(parse(b""), None);
    }
}
