//! Separated parts find each other again, without help from the application.

use super::{converged, s};
use ifrit_core::id::MemberId;
use ifrit_sim::{
    World,
    wire::read_records,
    world::{AdversaryCtx, Interceptor, Message},
};
use std::time::Duration;

/// The longest time for a heal.
const HEAL: Duration = Duration::from_secs(10);

fn part(world: &mut World, groups: &[Vec<usize>], span: Duration) {
    world.partition(groups, false);
    let apart = world.run_until_condition(span, |world| groups.iter().all(|group| world.agree(group)));
    assert!(apart.is_some(), "the groups do not agree among themselves:\n{}", world.explain());
    world.run_for(span.saturating_sub(apart.unwrap()));
    world.heal();
}

#[test]
fn heal_after_halves_at_several_sizes() {
    for members in [2, 4, 10, 20] {
        for seed in 1..=4 {
            let rings = if seed % 2 == 0 { 3 } else { 23 };
            let mut world = converged(members, rings, seed);
            let (one, other) = ((0..members / 2).collect(), (members / 2..members).collect());
            part(&mut world, &[one, other], s(30));
            let took = world.run_until_condition(HEAL, World::has_converged);
            assert!(took.is_some(), "{members} members, {rings} rings, seed {seed}:\n{}", world.explain());
        }
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn heal_after_two_minutes_of_halves() {
    let mut world = converged(40, 23, 1);
    part(&mut world, &[(0..20).collect(), (20..40).collect()], s(120));
    let took = world.converge_within(HEAL);
    println!("healed in {took:?}");
}

/// The links outlive the partition, so nobody needs to dial.
#[test]
#[ignore = "long: .ci/run runs it"]
fn heal_after_a_short_cut_takes_5_s() {
    for (members, rings) in [(2, 3), (4, 5), (12, 7), (40, 23)] {
        for cut in [6, 15] {
            for side in [1, members / 2] {
                let mut world = converged(members, rings, cut);
                world.partition(&[(0..side).collect()], false);
                world.run_for(s(cut));
                world.heal();
                let took = world.run_until_condition(s(30), World::has_converged);
                println!("{side} of {members}, {cut} s: {took:?}");
                assert!(took.is_some_and(|took| took <= s(5)), "{side} of {members}, {cut} s: {took:?}");
            }
        }
    }
}

/// In about a quarter of all runs, the notes of the others arrive before their pongs.
#[test]
#[ignore = "long: .ci/run runs it"]
fn r6_quarantines_are_short_whatever_shows_first_that_the_network_is_back() {
    for seed in 6..22 {
        let mut world = converged(40, 23, seed);
        world.partition(&[vec![0]], false);
        world.run_for(s(15));
        world.heal();
        world.converge_within(s(5));
    }
}

#[test]
fn heal_after_one_member_was_alone() {
    for seed in 1..=3 {
        let mut world = converged(12, 7, seed);
        part(&mut world, &[vec![5], (0..12).filter(|node| *node != 5).collect()], s(90));
        world.converge_within(HEAL);
    }
}

#[test]
fn r6_whoever_was_alone_among_many_does_not_hold_them_out() {
    let mut world = converged(60, 23, 4);
    part(&mut world, &[vec![5], (0..60).filter(|node| *node != 5).collect()], s(40));
    world.converge_within(HEAL);
}

/// Accusations of members that are cut off are not sent into dead links, nor again over each link that heals.
/// Each of the five still accuses 95 others, and sends all of that to the other four: 3.3 MB. Without this
/// rule it is 11 MB.
#[test]
#[ignore = "long: .ci/run runs it"]
fn r7_a_rack_that_is_cut_off_sends_little() {
    let mut world = converged(100, 23, 1);
    let before: Vec<u64> = (0..5).map(|node| world.sent(node)).collect();
    world.partition(&[(0..5).collect()], false);
    world.run_for(s(15));
    world.heal();
    world.run_for(s(15));
    let sent = before.iter().zip(0..).map(|(before, node)| world.sent(node) - before).max();
    println!("most sent: {sent:?}");
    assert!(sent.unwrap() < 4_000_000, "{sent:?}");
    assert!(world.has_converged(), "{}", world.explain());
}

#[test]
fn heal_after_thirds() {
    let mut world = converged(15, 7, 1);
    part(&mut world, &[(0..5).collect(), (5..10).collect(), (10..15).collect()], s(60));
    world.converge_within(HEAL);
}

#[test]
fn a_one_way_partition_ends_too() {
    let mut world = converged(12, 7, 1);
    world.partition(&[(0..6).collect()], true);
    world.run_for(s(60));
    world.heal();
    world.converge_within(s(20));
}

/// Receives no records, and so no rebuttals. Members that it once could not reach stay Down in its view.
#[derive(Debug)]
struct Deaf;

impl Interceptor for Deaf {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, frame) if read_records(frame).is_some())
    }
}

#[test]
fn r3_what_is_held_against_a_member_is_shown_once_on_a_link() {
    let mut world = converged(12, 23, 1);
    world.corrupt(5, Box::new(Deaf));
    part(&mut world, &[vec![5], (0..12).filter(|node| *node != 5).collect()], s(40));
    world.run_for(s(20));
    assert_eq!(world.live_view(5).len(), 1, "{}", world.explain());
    let before = world.sent(5);
    world.run_for(s(60));
    let rate = (world.sent(5) - before) / 60;
    assert!(rate < 20_000, "it sends {rate} B/s; shown again every Δ it would be 199 kB/s");
}
