//! Faulty members, and a check that every strategy is tested.

use super::{assert_crash_detected, count_notifications, run_attack, s, stats};
use ifrit_core::Notification;
use ifrit_sim::{World, adversary::STRATEGIES};

#[test]
fn bit_flipper() {
    let mut world = run_attack("bit-flipper", "", s(20));
    assert!(stats(&world).withheld > 50);
    // Most flipped bits land in a hash, where they cannot be detected.
    let is_blamed = |world: &World| {
        count_notifications(world, |notice| matches!(notice, Notification::Misbehaviour { .. })) > 0
    };
    // An idle member sends no frames, but it does forward accusations.
    assert_crash_detected(&mut world, 2);
    assert!(world.run_until_condition(s(600), is_blamed).is_some());
}

#[test]
fn congestion_faker() {
    let world = run_attack("congestion-faker", "", s(60));
    assert!(count_notifications(&world, |it| matches!(it, Notification::Congested { .. })) > 0);
}

/// Each file in `strategies/` must have a test named after its strategy.
#[test]
fn every_strategy_has_matching_test() {
    let tests = [
        include_str!("accusers.rs"),
        include_str!("floods.rs"),
        include_str!("own_records.rs"),
        include_str!("probes.rs"),
        include_str!("silent.rs"),
        include_str!("values.rs"),
        include_str!("others.rs"),
    ]
    .concat();
    for strategy in STRATEGIES {
        let name = format!("fn {}()", strategy.name.replace('-', "_"));
        assert!(tests.contains(&name), "{} has no test", strategy.name);
    }
}
