//! R5: the cluster's patience determines how long a member may pause and how quickly a crash is
//! detected.

use super::{
    s,
    succession::{submit, succession_list},
};
use ifrit_core::{
    Command, Mono, Notification,
    params::{Params, ParamsChange, Preset},
};
use ifrit_sim::{Setup, World, world::Observation};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn world_with_patience(members: usize, patience: Duration, seed: u64) -> World {
    let mut setup = Setup::new(members, seed);
    setup.spec.patience = Some(patience);
    World::converged(setup)
}

/// Returns the number of removals when an attacker accuses a member just as it pauses. This is the
/// worst case, since correct monitors would accuse it only later.
fn removals(patience: Duration, pause: Duration, seed: u64) -> usize {
    let mut world = world_with_patience(30, patience, seed);
    let victim = 3;
    let attacker = world.along(0, victim, -1);

    world.accuse_to_all(attacker, victim, 0);
    world.pause(victim, pause);
    world.run_for(pause + world.params().rebuttal_timeout);
    world.removals(Mono::ORIGIN).len()
}

#[test]
fn r5_pause_within_patience_causes_no_removal() {
    for (seed, patience_ms) in (0..).zip([500, 1_000, 2_000, 10_000]) {
        let patience = MS * patience_ms;
        assert_eq!(removals(patience, patience, seed), 0, "{patience:?}");

        // A check also allows for a round trip.
        let too_long = patience * 2 + MS * 150;
        assert!(removals(patience, too_long, seed) > 0, "{patience:?}");
    }
}

/// Returns the number of `Down` notifications at or after `since`, on all members.
fn count_downs(world: &World, since: Mono) -> usize {
    let is_down = |seen: &&Observation| matches!(seen.notice, Notification::Down { .. });
    world.observations_since(since).iter().filter(is_down).count()
}

/// Crashes `member` and returns the number of members that report it down within `span`.
fn crash_and_count_reports(world: &mut World, member: usize, span: Duration) -> usize {
    let crashed = world.now();
    world.crash(member);
    world.run_for(span);
    count_downs(world, crashed)
}

#[test]
fn r5_crash_is_detected_soon_after_patience() {
    for (patience, margin) in [(500, 500), (1_000, 900), (2_000, 900), (5_000, 900)] {
        let mut world = world_with_patience(60, MS * patience, 1);
        world.run_for(s(12)); // Let every monitor measure round-trip times.

        // A liveness check ends with a second probe train, one patience and one round trip after
        // the first (R11).
        let second_train = world.params().max_round_trip + world.params().train_duration();
        let bound = MS * (patience + margin) + second_train;
        assert_eq!(crash_and_count_reports(&mut world, 7, bound), 59, "{patience} ms");
    }
}

/// While the change propagates, an attacker accuses a member that pauses for the shorter of the old
/// and new patience.
#[test]
fn r18_patience_change_propagates_quickly_without_removals() {
    for (before, after) in [(2_000, 500), (500, 5_000)] {
        let mut world = world_with_patience(30, MS * before, 1);
        world.run_for(s(12));
        world.crash(9);
        world.run_for(s(10));

        let start = world.now();
        let until = world.clocks(0).wall + s(6000);
        let next = world.pki().succeed_with_patience(MS * after, until);
        let victim = 3;
        let attacker = world.along(0, victim, -1);
        let informed = (0..9).find(|node| ![victim, attacker].contains(node)).unwrap();

        submit(&mut world, informed, &succession_list(&next, 5)).unwrap();
        world.accuse_to_all(attacker, victim, 0);
        world.pause(victim, MS * before.min(after));

        let knows = |world: &World, node| world.member(node).view().params().patience == MS * after;
        let others_know =
            |world: &World| (0..30).all(|node| [victim, 9].contains(&node) || knows(world, node));
        let took = world.run_until_condition(s(5), others_know).unwrap();
        assert!(took <= world.params().gossip_time, "{took:?}");

        world.start(9); // Member 9 knows only the previous root.
        world.run_for(s(30));
        world.restart(11); // Member 11 loads the new root from disk.
        assert!(knows(&world, 11) && (0..30).all(|node| knows(&world, node)));
        world.run_for(s(30));
        assert_eq!(world.removals(start), [], "{before} to {after} ms");

        // A crash is now detected according to the new patience.
        let early_reports = crash_and_count_reports(&mut world, 7, MS * (after * 9 / 10));
        assert_eq!(early_reports, 0, "crash was reported too early");
        world.run_for(MS * (after / 10 + 900) + world.params().train_duration());
        let has_noticed = |node: usize| node == 7 || !world.sees_live(node, 7);
        assert!((0..30).all(has_noticed), "{before} to {after} ms");
    }
}

#[test]
fn r1_maximum_backoff_delays_detection_by_one_patience() {
    let mut world = world_with_patience(30, s(2), 1);
    world.run_for(s(12));

    // Rebutted accusations are a sign of overload, so monitors delay their own (R1).
    for victim in 10..16 {
        world.accuse_to_all(world.along(0, victim, -1), victim, 0);
        world.run_for(s(1));
    }

    let crashed = world.now();
    assert_eq!(crash_and_count_reports(&mut world, 7, s(4)), 0, "backoff should be at its cap");
    world.run_for(MS * 900);
    assert_eq!(count_downs(&world, crashed), 29);
}

#[test]
fn r1_mass_pause_causes_few_accusations() {
    let mut world = world_with_patience(60, s(2), 1);
    world.run_for(s(12));

    for member in 0..30 {
        world.pause(member, s(1));
    }
    world.run_for(s(5));

    let rebuttals: u64 = (0..60).map(|member| world.member(member).counters().rebuttals).sum();
    assert!(rebuttals <= 6, "{rebuttals} of 30 paused members had to rebut");
}

#[test]
fn r1_distant_members_are_not_accused_and_are_reported_once() {
    let mut world = World::new(Setup::new(9, 1).rings(23));
    world.net.conditions.member_delay[7..].fill(MS * 125);
    for member in 0..9 {
        world.start(member);
        world.run_for(s(2));
    }
    world.run_for(s(90));

    assert!(world.has_converged(), "{}", world.explain());
    for member in 0..7 {
        let is_slow = |seen: &&Observation| {
            seen.observer == member && matches!(seen.notice, Notification::Slow { .. })
        };
        assert_eq!(world.observations().iter().filter(is_slow).count(), 1, "{member}");
        assert_eq!(world.member(member).counters().accusations, 0, "{member}");
    }
}

#[test]
fn r18_preset_can_change_back_and_forth_without_a_removal() {
    let mut world = World::converged(Setup::new(12, 1).rings(7));
    let lan = *world.pki().params();
    let to_wan = ParamsChange { preset: Some(Preset::Wan), ..Default::default() };
    let wan = lan.with(to_wan).unwrap();
    let lists = [(1, wan), (2, lan), (3, wan)]
        .map(|(sequence, params)| (world.pki().reissue(sequence, &params), params));

    world.crash(5);
    world.run_for(s(10));

    let since = world.now();
    for (list, params) in &lists {
        world.command(0, Command::SetRevocations(list.signed().bytes().to_vec())).unwrap();
        world.run_for(s(60));
        for node in world.running() {
            assert_eq!(*world.member(node).view().params(), Params::derive(params), "{node}");
        }
    }

    // A replayed list changes nothing, and a member that was offline throughout catches up.
    let (replayed, _) = &lists[1];
    world.command(0, Command::SetRevocations(replayed.signed().bytes().to_vec())).unwrap();
    world.start(5);
    world.converge_within(s(30));

    assert!((0..12).all(|node| world.member(node).view().root().params == wan));
    assert_eq!(world.removals(since), []);
}
