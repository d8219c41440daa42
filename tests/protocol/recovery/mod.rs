//! The recovery guarantee of `docs/internals/protocol/guarantees.md`: once the faults of a random
//! history have stopped, the cluster works as if they had never happened.
//!
//! The histories are generated scenarios, and the invariant `recovery` checks them. For more of
//! them, run `ifrit-sim sweep --generated --theme recovery --seeds 0..2000`.

mod with_ca;

use ifrit_sim::{
    run, run_command,
    scenario::{Scenario, generated_name},
};
use ifrit_tests::sample;
use std::ops::Range;

fn assert_recovery(theme: &str, seeds: Range<u64>) {
    assert_holds("recovery", theme, seeds);
}

fn assert_holds(invariant: &str, theme: &str, seeds: Range<u64>) {
    let mut failed = Vec::new();
    for seed in sample(1, seeds) {
        let name = generated_name(Some(theme), seed);
        let scenario = Scenario::read(name.as_ref(), None).unwrap();
        let outcome = run(&scenario, seed).unwrap();

        assert!(!outcome.not_exercised.contains(&invariant.to_owned()), "{name}");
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
fn sites_settle() {
    assert_holds("settles", "sites", 0..12);
}

#[test]
fn short_outages_get_nobody_reported_down() {
    assert_holds("false-removal", "outages", 0..12);
}

#[test]
fn transfers_leave_queues_short_and_broadcasts_catch_up() {
    assert_holds("catches-up", "transfers", 0..12);
}

#[test]
fn applications_recover() {
    assert_recovery("recovery-of-clients", 0..2);
}

#[test]
fn clusters_with_a_ca_recover() {
    let failures = Vec::from_iter(sample(2, 0..16).filter_map(|seed| with_ca::check(seed).err()));
    assert!(failures.is_empty(), "{failures:#?}");
}

/// Runs a scenario with the real CA, whose invariants must all hold.
fn assert_identity(name: &str, seed: u64) {
    let scenario = Scenario::read(name.as_ref(), None).unwrap();
    let outcome = run(&scenario, seed).unwrap();

    let command = run_command(name, seed, scenario.settings());
    assert!(!outcome.not_exercised.contains(&"no-lockout".to_owned()), "{command}");
    assert!(outcome.passed(), "{command}: {:#?}", outcome.violations);
}

#[test]
fn r18_identities_survive_random_histories() {
    for seed in sample(1, 0..10) {
        assert_identity(&generated_name(Some("identity"), seed), seed);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r18_identities_survive_known_incidents() {
    let mut files = ifrit_tests::scenarios();
    files.retain(|file| Scenario::read(file, None).unwrap().ca.is_some());
    assert!(files.len() >= 25, "{files:?}");

    for file in files {
        assert_identity(file.to_str().unwrap(), 1);
    }
}
