//! JSON serialisation of traces. Trace files are untrusted, so they are fully validated when read.

use super::{FORMAT, TRACE, Trace};
use serde::Deserialize;
use std::io::Write;

/// Error returned when a trace cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The input is not JSON, or has missing, unknown or mistyped keys.
    #[error("not a simulation trace: {0}")]
    Json(serde_json::Error),
    /// The file was written by a different program.
    #[error("not a simulation trace: \"trace\" is {0:?}, not {TRACE:?}")]
    Other(String),
    /// The trace has an unsupported format version.
    #[error("unsupported trace format {0}; this version reads format {FORMAT}")]
    Format(u32),
    /// The trace is internally inconsistent.
    #[error("inconsistent trace: {0}")]
    Inconsistent(String),
}

impl From<serde_json::Error> for ReadError {
    fn from(error: serde_json::Error) -> Self {
        Self::Json(error)
    }
}

/// The keys common to all format versions.
#[derive(Deserialize)]
struct Kind {
    trace: String,
    format: u32,
}

impl Trace {
    /// Writes the trace as a single JSON object followed by a newline.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn write(&self, mut out: impl Write) -> std::io::Result<()> {
        serde_json::to_writer(&mut out, self)?;
        out.write_all(b"\n")
    }

    /// Parses a trace written by [`Trace::write`]. The result is safe to render: all referenced
    /// members exist, and all tables are complete.
    ///
    /// # Errors
    /// Fails if the text is not a valid trace.
    pub fn read(text: &str) -> Result<Self, ReadError> {
        let kind: Kind = serde_json::from_str(text)?;
        if kind.trace != TRACE {
            return Err(ReadError::Other(kind.trace));
        }
        if kind.format != FORMAT {
            return Err(ReadError::Format(kind.format));
        }

        let trace: Self = serde_json::from_str(text)?;
        trace.check().map_err(ReadError::Inconsistent)?;
        Ok(trace)
    }

    fn check(&self) -> Result<(), String> {
        if !self.samples.is_sorted_by(|a, b| a.at_s < b.at_s) {
            return Err("samples are not in chronological order".into());
        }
        if self.header.until_s <= 0.0 {
            return Err(format!("invalid run duration: {} s", self.header.until_s));
        }

        self.playback.check()
    }
}
