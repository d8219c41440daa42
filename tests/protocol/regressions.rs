//! Previously failing scenarios, minimised with `ifrit-sim shrink`. Each file describes the
//! original bug. All of them must pass.

use ifrit_sim::scenario::Scenario;
use std::path::Path;

const DIR: &str = "tests/scenarios/regressions";

#[test]
#[ignore = "slow; run by .ci/run"]
fn regression_scenarios_pass() {
    let files = ifrit_tests::files(DIR, "toml");
    assert!(!files.is_empty(), "no regression scenarios were found");
    files.iter().for_each(|file| assert_passes(file));
}

/// No other quick test runs scripted attackers, or scenarios with faults of disks.
#[test]
fn scripted_attack_and_disk_faults_pass() {
    for name in
        ["pause-with-full-socket", "renewal-at-startup-on-a-full-disk", "founder-needs-no-seed"]
    {
        assert_passes(&ifrit_tests::root().join(format!("{DIR}/{name}.toml")));
    }
}

fn assert_passes(file: &Path) {
    let scenario = Scenario::read(file, None).unwrap_or_else(|error| panic!("{error}"));
    for seed in scenario.seeds.iter().copied() {
        let outcome = ifrit_sim::run(&scenario, seed).unwrap_or_else(|error| panic!("{error}"));
        assert!(outcome.passed(), "{} with seed {seed}: {:#?}", file.display(), outcome.violations);
    }
}
