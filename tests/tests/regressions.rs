//! Previously failing scenarios, minimised with `ifrit-sim shrink`. Each file describes the
//! original bug. All of them must pass.

use ifrit_sim::{Options, scenario::Scenario};
use std::{fs, path::Path};

#[test]
fn regression_scenarios_pass() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
    let files = fs::read_dir(&dir)
        .expect("tests/regressions exists")
        .map(|entry| entry.expect("directory entry is readable").path());
    let mut files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|ext| ext == "toml")).collect();
    files.sort();
    assert!(!files.is_empty(), "no regressions in {}", dir.display());
    for file in files {
        let scenario = Scenario::read(&file, None).unwrap_or_else(|error| panic!("{error}"));
        for seed in scenario.seeds.iter().copied() {
            let outcome = ifrit_sim::run(&scenario, seed, Options::default())
                .unwrap_or_else(|error| panic!("{error}"));
            assert!(
                outcome.passed(),
                "{} with seed {seed}: {:#?}",
                file.display(),
                outcome.violations
            );
        }
    }
}
