//! Strategies that attack published values.

use super::{ATTACKERS, MEMBERS, assert_unharmed, converged, corrupt, s, stats};
use ifrit_sim::World;

/// Starts an attack, and asserts that changes of both sizes still reach all correct members.
fn assert_values_spread(name: &str) -> World {
    let mut world = converged();
    corrupt(&mut world, name, &ATTACKERS, "");
    for (owner, bytes) in [(1, 10), (2, 2000), (1, 20)] {
        world.run_for(s(5));
        world.publish(owner, "a", Some(&vec![1; bytes]));
        let has_spread = |world: &World| world.all_have_values_of(owner);
        assert!(world.run_until_condition(s(20), has_spread).is_some(), "{owner}, {bytes} bytes");
    }
    assert_unharmed(&world);
    world
}

#[test]
fn value_flooder() {
    let world = assert_values_spread("value-flooder");
    let attacker = world.id(ATTACKERS[0]);
    assert!(world.member(0).view().values_number(&attacker) > 0, "the sets should be accepted");
}

#[test]
fn value_fuzzer() {
    assert!(stats(&assert_values_spread("value-fuzzer")).sent > 1000);
}

#[test]
fn value_shadower() {
    let world = assert_values_spread("value-shadower");
    assert!(stats(&world).hidden > 0, "the reader should request the announced sets");
}

#[test]
fn value_staller() {
    let mut world = assert_values_spread("value-staller");
    assert!(stats(&world).hidden > 0, "members should start syncs");
    world.restart(MEMBERS - 1);
    let is_complete = |world: &World| world.member(MEMBERS - 1).view().has_all_values();
    assert!(world.run_until_condition(world.params().detection + s(2), is_complete).is_some());
}
