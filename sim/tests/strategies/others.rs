//! Broken members, and a test of the tests.

use super::{notices_a_crash, s, stats, told, withstands};
use ifrit_core::action::Notification;
use ifrit_sim::{World, adversary::STRATEGIES};

#[test]
fn bit_flipper() {
    let mut world = withstands("bit-flipper", "", s(20));
    assert!(stats(&world).withheld > 50);
    // Most flipped bits are in a hash, where nobody can tell.
    let is_blamed =
        |world: &World| told(world, |notice| matches!(notice, Notification::Misbehaviour { .. })) > 0;
    assert!(world.run_until_condition(s(600), is_blamed).is_some());
    notices_a_crash(&mut world, 2);
}

/// Each file in `strategies/` has a test with the name of its strategy.
#[test]
fn every_strategy_has_a_test_of_its_name() {
    let tests = [
        include_str!("accusers.rs"),
        include_str!("floods.rs"),
        include_str!("own_words.rs"),
        include_str!("silent.rs"),
        include_str!("others.rs"),
    ]
    .concat();
    for strategy in STRATEGIES {
        let name = format!("fn {}()", strategy.name.replace('-', "_"));
        assert!(tests.contains(&name), "{} has no test", strategy.name);
    }
}
