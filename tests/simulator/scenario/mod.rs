//! Scenario files: parse errors, and runs of valid files.

mod calls;
mod deployments;
mod extremes;
mod faults;
mod features;
mod format;
mod premises;
mod programs;
mod runs;
mod shrink;

use ifrit_sim::{
    Scenario,
    adversary::STABLE,
    scenario::{BUNDLED, NO_STRATEGY},
    world::Stack,
};

#[test]
fn every_scenario_file_is_bundled() {
    assert_eq!(BUNDLED.len(), ifrit_tests::files("sim/scenarios", "toml").len());
}

/// Users copy the bundled scenarios.
#[test]
fn bundled_scenarios_use_only_stable_features() {
    for bundled in BUNDLED {
        let scenario = Scenario::parse(bundled.name, bundled.text, None).unwrap();
        assert_ne!(scenario.stack, Stack::Node, "{}", bundled.name);

        for adversary in &scenario.adversary {
            let is_stable = STABLE.iter().any(|stable| stable.name == adversary.strategy);
            assert!(is_stable || adversary.strategy == NO_STRATEGY, "{}", bundled.name);
        }
    }
}
