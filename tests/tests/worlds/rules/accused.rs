//! R2, R4: false accusations are rebutted, and the accusers' rings are disabled.

use super::{converged, s};
use ifrit_core::{Mono, Notification, view::State};
use ifrit_sim::{World, wire::Bundle};
use std::time::Duration;

/// Sends an accusation against `accused` from each (ring, member) in `accusers`, repeating at
/// intervals of `every` until `span` has elapsed.
fn accuse_repeatedly(
    world: &mut World,
    accusers: &[(u8, usize)],
    accused: usize,
    every: Duration,
    span: Duration,
) {
    let end = world.now() + span;
    while world.now() < end {
        for (ring, accuser) in accusers {
            world.accuse_to_all(*accuser, accused, *ring);
        }
        world.run_for(every);
    }
}

#[test]
fn r4_false_accusation_is_rebutted() {
    for seed in 1..=5 {
        let mut world = converged(20, 7, seed);
        let victim = 3;
        let attacker = world.along(2, victim, -1);
        let epoch = world.sees(victim, victim).unwrap().epoch;

        let since = world.now();
        world.accuse_to_all(attacker, victim, 2);
        world.run_for(s(1));

        let notified = world.observations_since(since).iter().any(|seen| {
            seen.observer == victim && matches!(seen.notice, Notification::AccusedMyself { .. })
        });
        assert!(notified, "seed {seed}: victim was not notified");
        let has_rebuttal = |node: &usize| world.sees(*node, victim).unwrap().epoch > epoch;
        assert!(
            world.correct().iter().all(has_rebuttal),
            "seed {seed}: rebuttal did not reach all members"
        );

        world.converge_within(s(10));
        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
        let mask = world.sees(victim, victim).unwrap().mask;
        assert!(!mask.enabled(2), "seed {seed}: accuser's ring should be disabled");
    }
}

#[test]
fn r4_accusation_reaches_accused_via_third_party() {
    for seed in 1..=5 {
        let mut world = converged(20, 7, seed);
        let victim = 3;
        let attacker = world.along(2, victim, -1);
        let accusation = world.accuse(attacker, victim, 2);
        let third_party =
            (0..7).map(|ring| world.along(ring, attacker, 1)).find(|node| *node != victim).unwrap();

        let since = world.now();
        let bundle = Bundle::of(world.id(victim)).accusation(&accusation);
        world.send_records(attacker, third_party, &[bundle]);
        world.run_for(world.params().gossip_time / 4);

        let notified = world.observations_since(since).iter().any(|seen| {
            seen.observer == victim && matches!(seen.notice, Notification::AccusedMyself { .. })
        });
        assert!(notified, "seed {seed}");
    }
}

#[test]
fn r4_member_accused_on_tolerated_number_of_rings_stays_live_and_monitored() {
    let mut world = converged(20, 7, 2);
    let victim = 3;
    let attackers: Vec<_> = (0..3).map(|ring| (ring, world.along(ring, victim, -1))).collect();

    accuse_repeatedly(&mut world, &attackers, victim, s(1), s(20));
    assert_eq!(world.removals(Mono::ORIGIN), []);
    assert!(world.all_see(victim, State::Live) || world.all_see(victim, State::Accused));
    let mask = world.sees(victim, victim).unwrap().mask;
    assert!((0..3).all(|ring| !mask.enabled(ring)), "{mask:?}");
    assert_eq!(mask.count(), 4, "exactly the tolerated number of rings should be disabled");

    // The monitors on the remaining rings still detect a crash.
    world.crash(victim);
    let bound = world.params().detection + world.params().gossip_time * 4;
    assert!(world.run_until_condition(bound, |world| world.all_see(victim, State::Down)).is_some());
}

#[test]
fn r4_more_accusers_than_tolerated_do_not_remove_member() {
    let mut world = converged(20, 7, 3);
    let victim = 3;
    let attackers: Vec<_> = (0..7).map(|ring| (ring, world.along(ring, victim, -1))).collect();

    accuse_repeatedly(&mut world, &attackers, victim, s(1) / 2, s(30));

    assert_eq!(world.removals(Mono::ORIGIN), []);
    world.converge_within(s(10));
}

#[test]
fn r2_accusation_skipping_live_members_is_invalid() {
    let mut world = converged(20, 7, 4);
    let victim = 3;
    let attacker = world.along(2, victim, -3);

    let since = world.now();
    accuse_repeatedly(&mut world, &[(2, attacker)], victim, s(1), s(20));

    let accused = world
        .observations_since(since)
        .iter()
        .any(|seen| matches!(seen.notice, Notification::Accused { .. }));
    assert!(!accused, "no member should accept the accusation");
    assert_eq!(world.removals(Mono::ORIGIN), []);
    world.converge_within(s(10));
}

#[test]
fn r2_accusation_on_disabled_ring_is_ignored() {
    let mut world = converged(20, 7, 5);
    let victim = 3;
    let attacker = world.along(2, victim, -1);

    // The rebuttal of a single accusation disables the ring.
    accuse_repeatedly(&mut world, &[(2, attacker)], victim, s(2), s(2));

    let since = world.now();
    let epoch = world.sees(victim, victim).unwrap().epoch;
    accuse_repeatedly(&mut world, &[(2, attacker)], victim, s(1), s(20));

    let accused = world
        .observations_since(since)
        .iter()
        .any(|seen| matches!(seen.notice, Notification::Accused { .. }));
    assert!(!accused, "accusation on a disabled ring was accepted");
    assert_eq!(world.sees(victim, victim).unwrap().epoch, epoch, "no rebuttal should be needed");
}

#[test]
fn r4_rebuttal_propagates_under_loss() {
    for seed in 1..=3 {
        let mut world = converged(20, 7, seed);
        world.net.conditions.loss_ppm = 200_000;
        let victim = 3;
        let attacker = world.along(1, victim, -1);

        accuse_repeatedly(&mut world, &[(1, attacker)], victim, s(3), s(30));
        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
    }
}

/// R4: the tolerated number of attackers continuously accuse their successors on every ring. They
/// trigger only a few rebuttals, and none once their rings are disabled.
#[test]
fn r4_rebuttals_forced_by_tolerated_attackers_are_bounded() {
    const MEMBERS: usize = 24;
    let (t, k) = (3, 7);
    let mut world = converged(MEMBERS, k, 1);
    world.run_for(s(10));
    for attacker in 0..t {
        world.mark_byzantine(attacker);
    }

    let total_rebuttals = |world: &World| -> u64 {
        (t..MEMBERS).map(|node| world.member(node).counters().rebuttals).sum()
    };
    let attack = |world: &mut World, span: Duration| {
        let before = total_rebuttals(world);
        let end = world.now() + span;
        while world.now() < end {
            for attacker in 0..t {
                for ring in 0..k {
                    world.accuse_to_all(attacker, world.along(ring, attacker, 1), ring);
                }
            }
            world.run_for(s(1) / 10);
        }
        total_rebuttals(world) - before
    };

    let rebuttals = attack(&mut world, s(20));
    assert!(rebuttals > 0 && rebuttals <= 2 * t as u64 * u64::from(k), "{rebuttals} rebuttals");
    assert_eq!(attack(&mut world, s(10)), 0, "rebuttals should have stopped");
    assert_eq!(world.removals(Mono::ORIGIN), []);
}
