//! Strategies based on omission faults.

use super::{ATTACKERS, assert_crash_detected, assert_unharmed, corrupt, run_attack, s, stats};
use ifrit_sim::{Setup, World};

#[test]
fn gossip_dropper() {
    let mut world = run_attack("gossip-dropper", "", s(5));
    assert_crash_detected(&mut world, 2);
    assert!(stats(&world).withheld > 10);
    world.start(2);
    world.converge_within(s(30));
}

#[test]
fn mute_monitor() {
    let mut world = run_attack("mute-monitor", "", s(5));
    for node in [2, 6, 9] {
        assert_crash_detected(&mut world, node);
    }
    assert!(stats(&world).withheld > 0, "attacker should withhold its accusations");
    assert_unharmed(&world);
}

/// A newcomer's first contact is Byzantine, and its second is correct.
#[test]
fn false_contact() {
    let mut world = World::new(Setup::new(13, 2).rings(7));
    for node in 0..12 {
        world.start(node);
    }
    world.converge_within(s(30));
    corrupt(&mut world, "false-contact", &[3], "drip = 0.1");
    world.set_seeds(12, vec![3, 5]);
    world.start(12);
    let is_complete =
        |world: &World| (0..12).all(|node| world.sees_live(12, node) && world.sees_live(node, 12));
    assert!(world.run_until_condition(s(30), is_complete).is_some(), "{}", world.explain());
    assert!(world.adversary_stats(3).withheld > 0);
}

#[test]
fn ghost_replayer() {
    let mut world = World::new(Setup::new(13, 3).rings(7));
    for node in 0..12 {
        world.start(node);
    }
    world.converge_within(s(30));
    corrupt(&mut world, "ghost-replayer", &ATTACKERS, "");
    world.run_for(s(2));
    world.crash(2);
    world.start_leaving(6);
    world.run_for(s(10));
    let replayed = stats(&world).sent;
    assert!(replayed > 100, "attacker should replay departed members' records");
    world.set_seeds(12, vec![ATTACKERS[0], 5, 8]);
    world.start(12);
    world.converge_within(s(30));
    world.run_for(s(5));
    assert!(!world.sees_live(12, 2) && !world.sees_live(12, 6));
}

/// R5: accusations stop ageing while the attacker stalls a new link, but only for a limited time.
#[test]
fn freezer() {
    let mut world = run_attack("freezer", "", s(20));
    assert!(stats(&world).withheld > 100, "attacker should withhold messages");
    assert!(stats(&world).effects > 0, "attacker should close the links of peers that retry");
    assert_crash_detected(&mut world, 2);
}
