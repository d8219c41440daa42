//! Traffic caused by updates and requests, and behaviour when attackers have exhausted the budgets
//! (R7, R8).

use super::{converged, s};
use ifrit_core::{Lane, Notification, PersistedState};
use ifrit_sim::{
    World,
    wire::{Bundle, want},
};
use ifrit_tests::sample;

#[test]
#[ignore = "slow; run by .ci/run"]
fn r7_additional_accusations_spread_with_few_syncs() {
    let mut world = converged(200, 19, 1);
    let syncs =
        |world: &World| (1..200).map(|node| world.member(node).counters().syncs).sum::<u64>();
    let before = syncs(&world);

    world.crash(0);
    world.run_for(s(8));

    assert!(world.has_converged());
    assert!(syncs(&world) - before < 100, "{}", syncs(&world) - before);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r7_accusation_push_omits_widely_known_notes() {
    let mut world = converged(60, 19, 1);
    for ring in 0..19 {
        world.accuse_to_all(0, world.along(ring, 0, 1), ring);
        world.run_for(s(1));
    }

    let counters = || (0..60).map(|node| world.member(node).counters());
    let bytes: u64 = counters().map(|counters| counters.sent.records).sum();
    let records: u64 = counters().map(|counters| counters.new_records).sum();
    println!("{} bytes per record", bytes / records);
    assert!(bytes / records < 1100, "{bytes} bytes for {records} records");
}

/// A member signs a note every second. Its later notes must cost less traffic than the first few.
#[test]
fn r7_pushes_of_non_rebuttal_notes_are_limited() {
    let mut world = converged(30, 7, 1);
    world.pause(0, s(60));
    let sender = world.linked(0)[0];
    let sent =
        |world: &World| (1..30).map(|node| world.member(node).counters().sent.records).sum::<u64>();

    let mut costs = Vec::new();
    for above in 1..40 {
        let note = world.note(0, above, |note| {
            note.leaving = true;
            note.tags = (0..=255).collect();
        });
        let before = sent(&world);
        world.send_records_to_all(sender, &[Bundle::of(world.id(0)).note(&note)]);
        world.run_for(s(1));
        costs.push(sent(&world) - before);
    }

    assert!(costs[38] < costs[1] / 2, "{costs:?}");
}

#[test]
fn r8_wiped_member_joins_despite_exhausted_reserves() {
    for seed in sample(1, 1..=4) {
        join_without_reserves(seed);
    }
}

/// Lets member 99 rejoin with an empty disk, through seeds that member 0 has flooded with requests.
fn join_without_reserves(seed: u64) {
    let mut world = converged(100, 9, seed);
    world.crash(99);
    world.run_for(s(5));

    let is_non_neighbour = |node: &usize| {
        (0..9).all(|ring| [-1, 1].iter().all(|step| world.along(ring, 99, *step) != *node))
    };
    let seeds: Vec<usize> = world
        .linked(0)
        .into_iter()
        .filter(is_non_neighbour)
        .take(world.params().contacts)
        .collect();
    assert_eq!(seeds.len(), world.params().contacts);

    let want_everything = want(&(0..100).map(|node| world.id(node)).collect::<Vec<_>>());
    for to in world.linked(0) {
        for _ in 0..40 {
            world.inject_frame(0, to, Lane::Records, &want_everything);
        }
    }
    world.run_for(s(1));

    let start = world.now();
    world.set_seeds(99, seeds);
    world.restart_with_disk(99, PersistedState::default());

    let is_confirmed = |world: &World| {
        world
            .observations_since(start)
            .iter()
            .any(|seen| matches!(seen.notice, Notification::Joined { unconfirmed: false }))
    };
    let took = world.run_until_condition(s(30), is_confirmed);
    assert!(took.is_some_and(|took| took <= s(5)), "seed {seed}: {took:?}");
    assert_eq!(world.live_view(99).len(), 100);
}
