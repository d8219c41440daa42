//! Scenario files: parse errors, and runs of valid files.
#![expect(clippy::unwrap_used, reason = "panicking is fine in tests")]

mod extremes;
mod faults;
mod features;
mod format;
mod runs;
mod shrink;

#[test]
fn every_scenario_file_is_bundled() {
    assert_eq!(
        ifrit_sim::scenario::BUNDLED.len(),
        ifrit_tests::files("sim/scenarios", "toml").len()
    );
}
