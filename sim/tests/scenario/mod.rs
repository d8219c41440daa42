//! Scenario files: parse errors, and runs of valid files.
#![expect(clippy::unwrap_used, reason = "panicking is fine in tests")]

mod extremes;
mod features;
mod format;
mod runs;
mod shrink;

use std::path::PathBuf;

/// Returns the paths of the bundled scenarios, sorted.
fn files() -> Vec<PathBuf> {
    let dir = ifrit_tests::root().join("sim/scenarios");
    ifrit_sim::scenario::BUNDLED.iter().map(|(name, _)| dir.join(format!("{name}.toml"))).collect()
}
