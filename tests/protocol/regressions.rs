//! Previously failing scenarios, minimised with `ifrit-sim shrink`. Each file describes the
//! original bug. All of them must pass.

use ifrit_sim::scenario::Scenario;

#[test]
#[ignore = "slow; run by .ci/run"]
fn regression_scenarios_pass() {
    let files = ifrit_tests::files("tests/scenarios/regressions", "toml");
    assert!(!files.is_empty(), "no regression scenarios were found");
    for file in files {
        let scenario = Scenario::read(&file, None).unwrap_or_else(|error| panic!("{error}"));
        for seed in scenario.seeds.iter().copied() {
            let outcome = ifrit_sim::run(&scenario, seed).unwrap_or_else(|error| panic!("{error}"));
            assert!(
                outcome.passed(),
                "{} with seed {seed}: {:#?}",
                file.display(),
                outcome.violations
            );
        }
    }
}
