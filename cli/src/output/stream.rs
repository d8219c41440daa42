//! Standard output and standard error, which must never block or stop a service.
//!
//! A command writes directly, so that it stops when its reader does. A service calls [`detach`],
//! after which one thread per stream does the writing, and lines are dropped if it falls behind.

use std::{
    backtrace::Backtrace,
    io::{self, Write},
    sync::{
        Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

/// Maximum number of bytes waiting for a stream: about 8,000 log lines.
const BACKLOG_MAX: usize = 1 << 20;
/// Time for which an exiting service waits for each stream to accept its backlog.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static WRITERS: OnceLock<[Arc<Writer>; 2]> = OnceLock::new();

/// One of the two output streams.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    /// Writes a complete line. Never blocks or fails after [`detach`].
    pub(crate) fn write_line(self, line: &[u8]) -> io::Result<()> {
        match WRITERS.get() {
            Some(writers) => writers[self as usize].push(line),
            None => self.write_now(line)?,
        }
        Ok(())
    }

    /// Writes a line of text, stripping colours if the stream is not a terminal.
    pub(crate) fn write_text(self, text: impl std::fmt::Display) -> io::Result<()> {
        let line = format!("{text}\n");
        if self.has_colours() {
            self.write_line(line.as_bytes())
        } else {
            self.write_line(anstream::adapter::strip_str(&line).to_string().as_bytes())
        }
    }

    pub(crate) fn has_colours(self) -> bool {
        let choice = match self {
            Self::Stdout => anstream::AutoStream::choice(&io::stdout()),
            Self::Stderr => anstream::AutoStream::choice(&io::stderr()),
        };
        choice != anstream::ColorChoice::Never
    }

    fn write_now(self, line: &[u8]) -> io::Result<()> {
        match self {
            Self::Stdout => io::stdout().write_all(line).and_then(|()| io::stdout().flush()),
            Self::Stderr => io::stderr().write_all(line),
        }
    }
}

/// The log subscriber writes one line at a time.
impl Write for Stream {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.write_line(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Moves all further output to background threads. Call [`flush`] before exiting.
pub(crate) fn detach() -> io::Result<()> {
    let start = |stream: Stream| Writer::start(move |line| stream.write_now(line));
    let writers = [start(Stream::Stdout)?, start(Stream::Stderr)?];
    WRITERS.get_or_init(|| writers);

    // The default hook writes directly, so a blocked stream would turn a crash into a hang.
    set_panic_hook(|panic| {
        let _ = Stream::Stderr.write_text(format_args!("{panic}\n{}", Backtrace::capture()));
        flush();
    });
    Ok(())
}

/// Reports panics with `hook`, except those that the CA turns into an error about its database.
pub(crate) fn set_panic_hook(
    hook: impl Fn(&std::panic::PanicHookInfo<'_>) + Send + Sync + 'static,
) {
    std::panic::set_hook(Box::new(move |panic| {
        if !ifrit_ca::internals::is_verifying() {
            hook(panic);
        }
    }));
}

/// Waits a bounded time for the backlog to be written.
pub(crate) fn flush() {
    let Some(writers) = WRITERS.get() else { return };
    for writer in writers {
        writer.flush(FLUSH_TIMEOUT);
    }
}

/// Returns the number of lines that were lost because standard error was blocked or broken.
pub(crate) fn dropped_log_lines() -> u64 {
    WRITERS.get().map_or(0, |writers| writers[Stream::Stderr as usize].dropped())
}

#[derive(Debug, Default)]
struct Backlog {
    lines: Vec<Vec<u8>>,
    /// Includes the lines that are being written.
    bytes: usize,
}

/// A bounded backlog, and the thread that drains it.
#[derive(Debug, Default)]
struct Writer {
    backlog: Mutex<Backlog>,
    changed: Condvar,
    dropped: AtomicU64,
}

impl Writer {
    fn start(write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static) -> io::Result<Arc<Self>> {
        let writer = Arc::new(Self::default());
        let shared = writer.clone();
        thread::Builder::new().name("ifrit-output".into()).spawn(move || shared.drain(write))?;
        Ok(writer)
    }

    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    fn push(&self, line: &[u8]) {
        let mut backlog = self.lock();
        if backlog.bytes + line.len() > BACKLOG_MAX {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        }

        backlog.bytes += line.len();
        backlog.lines.push(line.to_vec());
        self.changed.notify_all();
    }

    /// Returns `true` if the backlog was written in time.
    fn flush(&self, timeout: Duration) -> bool {
        let waited =
            self.changed.wait_timeout_while(self.lock(), timeout, |backlog| backlog.bytes > 0);
        waited.is_ok_and(|(_, result)| !result.timed_out())
    }

    fn drain(&self, mut write: impl FnMut(&[u8]) -> io::Result<()>) {
        let mut reported = 0;
        loop {
            let backlog = self.changed.wait_while(self.lock(), |backlog| backlog.lines.is_empty());
            let lines = std::mem::take(&mut backlog.unwrap_or_else(PoisonError::into_inner).lines);

            // The lock is released by now, so a blocked stream does not block `push`.
            let mut failed = 0;
            for line in &lines {
                if write(line).is_err() {
                    failed += 1;
                }
            }

            self.dropped.fetch_add(failed, Ordering::Relaxed);
            self.lock().bytes -= lines.iter().map(Vec::len).sum::<usize>();
            self.changed.notify_all();

            let dropped = self.dropped();
            // Reporting to a stream that is still broken would never end.
            if failed == 0 && dropped > reported {
                tracing::warn!(
                    lines = dropped - reported,
                    "output was blocked or broken; lines were dropped"
                );
                reported = dropped;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn blocked_stream_drops_and_counts_lines_beyond_backlog() {
        let (sender, written) = mpsc::sync_channel(0);
        let writer = Writer::start(move |line| sender.send(line[0]).map_err(io::Error::other))
            .expect("thread starts");
        (0..20).for_each(|n| writer.push(&vec![n; BACKLOG_MAX / 16]));
        assert_eq!(writer.dropped(), 4);
        assert!(!writer.flush(Duration::ZERO));
        assert!(written.iter().take(16).eq(0..16));
        assert!(writer.flush(Duration::from_secs(60)));

        drop(written);
        writer.push(b"to a broken stream");
        assert!(writer.flush(Duration::from_secs(60)));
        assert_eq!(writer.dropped(), 5);
    }
}
