//! The recovery guarantee of `docs/PROTOCOL.md`: once the faults of a random history have stopped, the
//! cluster works as if they had never happened.
//!
//! The histories are generated scenarios, and the invariant `recovery` checks them. For more of them, run
//! `ifrit-sim sweep --generated --theme recovery --seeds 0..2000`.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod with_ca;

use ifrit_sim::{
    Options, run, run_command,
    scenario::{Scenario, generated_name},
};
use std::ops::Range;

fn assert_recovery(theme: &str, seeds: Range<u64>) {
    let mut failed = Vec::new();
    for seed in seeds {
        let name = generated_name(Some(theme), seed);
        let scenario = Scenario::read(name.as_ref(), None).unwrap();
        let outcome = run(&scenario, seed, Options::default()).unwrap();

        assert!(!outcome.not_exercised.contains(&"recovery".to_owned()), "{name}");
        if !outcome.passed() {
            failed.push((run_command(&name, seed, scenario.settings()), outcome.violations));
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn cores_recover() {
    assert_recovery("recovery", 0..10);
}

#[test]
fn cores_without_packets_recover() {
    assert_recovery("recovery-without-packets", 0..5);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn large_clusters_of_cores_recover() {
    assert_recovery("recovery-at-scale", 0..2);
}

#[test]
fn applications_recover() {
    assert_recovery("recovery-of-clients", 0..2);
}

/// `SEEDS=0..100` checks other histories.
#[tokio::test]
#[ignore = "slow; run by .ci/run"]
async fn clusters_with_a_ca_recover() {
    let seeds = std::env::var("SEEDS").unwrap_or_else(|_| "0..8".into());
    let (start, end) = seeds.split_once("..").expect("SEEDS has the form 0..100");
    let seeds = start.parse().unwrap()..end.parse().unwrap();

    let results = futures_util::future::join_all(seeds.map(with_ca::check)).await;
    let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}
