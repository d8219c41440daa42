//! In-memory buffer of recent log lines for `ifrit debug bundle`.

use std::{
    collections::VecDeque,
    io::{self, Write},
    sync::{Mutex, PoisonError},
};
use tracing_subscriber::fmt::MakeWriter;

/// Buffer capacity in bytes, about 2,000 lines.
const CAPACITY: usize = 256 * 1024;

static LINES: Mutex<Lines> = Mutex::new(Lines { lines: VecDeque::new(), bytes: 0 });

#[derive(Debug)]
struct Lines {
    lines: VecDeque<String>,
    bytes: usize,
}

impl Lines {
    fn push(&mut self, line: &str) {
        self.bytes += line.len();
        self.lines.push_back(line.to_owned());
        while self.bytes > CAPACITY
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }
}

/// Returns the buffered lines, oldest first, with colour codes removed.
pub(crate) fn lines() -> Vec<String> {
    let buffer = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    let plain =
        |line: &String| anstream::adapter::strip_str(line).to_string().trim_end().to_owned();
    buffer.lines.iter().map(plain).collect()
}

/// Log writer that appends each line to the buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recent;

impl Write for Recent {
    /// The subscriber writes one line at a time.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.lock().unwrap_or_else(PoisonError::into_inner).push(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl MakeWriter<'_> for Recent {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_lines_are_evicted() {
        let mut buffer = Lines { lines: VecDeque::new(), bytes: 0 };
        let line = "x".repeat(1000);
        for _ in 0..1000 {
            buffer.push(&line);
        }
        buffer.push("last");
        assert!(
            buffer.bytes <= CAPACITY
                && buffer.bytes == buffer.lines.iter().map(String::len).sum::<usize>()
        );
        assert_eq!(buffer.lines.back().map(String::as_str), Some("last"));
    }
}
