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
    ifrit_sim::scenario::BUNDLED.iter().map(|(name, _)| dir.join(format!("{name}.toml"))).collect()
}
