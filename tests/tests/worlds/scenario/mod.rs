//! Scenario files: parse errors, and runs of valid files.
#![expect(clippy::unwrap_used, reason = "panicking is fine in tests")]

mod extremes;
mod faults;
mod features;
mod format;
mod runs;
mod shrink;

use std::path::PathBuf;

/// Returns the paths of the bundled scenarios, sorted.
fn files() -> Vec<PathBuf> {
    ifrit_tests::files("sim/scenarios", "toml")
}

#[test]
fn every_scenario_file_is_bundled() {
    assert_eq!(ifrit_sim::scenario::BUNDLED.len(), files().len());
}
