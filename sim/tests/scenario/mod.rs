//! Scenario files: parse errors, and runs of valid files.
#![expect(clippy::unwrap_used, reason = "panicking is fine in tests")]

mod command;
mod extremes;
mod format;
mod runs;

use std::path::PathBuf;

/// Returns the paths of all scenarios in this crate, sorted.
fn files() -> Vec<PathBuf> {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let mut files: Vec<_> =
        std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}
