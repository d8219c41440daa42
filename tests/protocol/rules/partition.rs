//! Partitions heal without help from the application.

use super::{converged, s};
use ifrit_core::{Command, MemberId};
use ifrit_sim::{
    Setup, World,
    wire::read_records,
    world::{AdversaryCtx, Interceptor, Message},
};
use ifrit_tests::sample;
use std::time::Duration;

/// Maximum time to converge after a partition heals.
const HEAL: Duration = Duration::from_secs(10);

/// Partitions the world for `span`, within which each group must converge on its own.
fn partition_and_heal(world: &mut World, groups: &[Vec<usize>], span: Duration) {
    world.partition(groups, false);
    let took =
        world.run_until_condition(span, |world| groups.iter().all(|group| world.agree(group)));
    assert!(took.is_some(), "groups did not converge separately:\n{}", world.explain());

    world.run_for(span.saturating_sub(took.unwrap()));
    world.heal();
}

#[test]
fn even_split_heals_at_several_sizes() {
    assert_even_split_heals(&[2, 4, 10]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn even_split_of_twenty_members_heals() {
    assert_even_split_heals(&[20]);
}

fn assert_even_split_heals(sizes: &[usize]) {
    for &members in sizes {
        for seed in sample(1, 1..=4) {
            let rings = if seed % 2 == 0 { 3 } else { 23 };
            let mut world = converged(members, rings, seed);
            let halves = [(0..members / 2).collect(), (members / 2..members).collect()];
            partition_and_heal(&mut world, &halves, s(30));

            let took = world.run_until_condition(HEAL, World::has_converged);
            assert!(
                took.is_some(),
                "{members} members, {rings} rings, seed {seed}:\n{}",
                world.explain()
            );
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn two_minute_even_split_heals() {
    let mut world = converged(40, 23, 1);
    partition_and_heal(&mut world, &[(0..20).collect(), (20..40).collect()], s(120));
    let took = world.converge_within(HEAL);
    println!("healed in {took:?}");
}

/// The links outlive the partition, so no member needs to redial.
#[test]
#[ignore = "slow; run by .ci/run"]
fn short_partition_heals_within_5_s() {
    for (members, rings) in [(2, 3), (4, 5), (12, 7), (40, 23)] {
        for seconds in [6, 15] {
            for isolated in [1, members / 2] {
                let mut world = converged(members, rings, seconds);
                world.partition(&[(0..isolated).collect()], false);
                world.run_for(s(seconds));
                world.heal();

                let took = world.run_until_condition(s(30), World::has_converged);
                println!("{isolated} of {members}, {seconds} s: {took:?}");
                assert!(
                    took.is_some_and(|took| took <= s(5)),
                    "{isolated} of {members}, {seconds} s: {took:?}"
                );
            }
        }
    }
}

/// In about a quarter of all runs, the peers' notes arrive before their pongs.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r6_isolated_member_recovers_quickly_in_any_message_order() {
    for seed in 6..22 {
        let mut world = converged(40, 23, seed);
        world.partition(&[vec![0]], false);
        world.run_for(s(15));

        world.heal();
        world.converge_within(s(5));
    }
}

#[test]
fn isolated_member_rejoins_after_heal() {
    for seed in sample(1, 1..=3) {
        let mut world = converged(12, 7, seed);
        partition_and_heal(
            &mut world,
            &[vec![5], (0..12).filter(|node| *node != 5).collect()],
            s(90),
        );
        world.converge_within(HEAL);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r6_isolated_member_readmits_many_peers_quickly() {
    let mut world = converged(60, 23, 4);
    partition_and_heal(&mut world, &[vec![5], (0..60).filter(|node| *node != 5).collect()], s(40));
    world.converge_within(HEAL);
}

/// Accusations against unreachable members are neither sent on dead links nor resent on every link
/// that recovers. Each of the five isolated members still accuses 95 members and sends those
/// accusations to its four peers, for 3.3 MB instead of 11 MB.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r7_partitioned_rack_sends_little_traffic() {
    let rack_total = |world: &World| (0..5).map(|node| world.sent(node)).sum::<u64>();

    // A single member's traffic varies by a quarter with the random choices.
    let per_member = [1, 2, 3].map(|seed| {
        let mut world = converged(100, 23, seed);
        let before = rack_total(&world);

        world.partition(&[(0..5).collect()], false);
        world.run_for(s(15));
        world.heal();
        world.run_for(s(15));

        assert!(world.has_converged(), "{}", world.explain());
        (rack_total(&world) - before) / 5
    });

    println!("mean bytes sent: {per_member:?}");
    assert!(per_member.iter().sum::<u64>() / 3 < 4_000_000, "{per_member:?}");
}

#[test]
fn three_way_split_heals() {
    let mut world = converged(15, 7, 1);
    partition_and_heal(
        &mut world,
        &[(0..5).collect(), (5..10).collect(), (10..15).collect()],
        s(60),
    );
    world.converge_within(HEAL);
}

#[test]
fn one_way_partition_heals() {
    let mut world = converged(12, 7, 1);
    world.partition(&[(0..6).collect()], true);
    world.run_for(s(60));
    world.heal();
    world.converge_within(s(20));
}

/// Drops all incoming records, including rebuttals, so that Down members stay Down in this member's
/// view.
#[derive(Debug)]
struct DropRecords;

impl Interceptor for DropRecords {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, frame) if read_records(frame).is_some())
    }
}

#[test]
fn r4_accusations_are_sent_to_accused_once_per_link() {
    let mut world = converged(12, 23, 1);
    world.corrupt(5, Box::new(DropRecords));
    partition_and_heal(&mut world, &[vec![5], (0..12).filter(|node| *node != 5).collect()], s(40));
    world.run_for(s(20));

    let view = world.member(5).view();
    assert_eq!((0..12).filter(|node| view.is_skippable(&world.id(*node))).count(), 11);

    let before = world.sent(5);
    world.run_for(s(60));
    let rate = (world.sent(5) - before) / 60;
    assert!(rate < 20_000, "sent {rate} B/s (199 kB/s if resent once per gossip time)");
}

#[test]
fn r9_member_that_was_cut_off_finds_the_others_from_a_new_address() {
    let mut world = World::converged(Setup::new(4, 1));
    world.partition(&[vec![3], vec![0, 1, 2]], false);
    world.run_for(s(90));
    world.crash(3);
    world.heal();

    world.set_seeds(3, Vec::new());
    world.change_address(3);
    world.restart_with_disk(3, world.disk(3));
    world.converge_within(HEAL);
}

#[test]
fn r9_sides_that_stopped_during_a_partition_merge_without_seeds() {
    let mut world = World::converged(Setup::new(5, 1));
    world.partition(&[vec![0, 1], vec![2, 3, 4]], false);
    world.run_for(s(90));

    // New records make all members save their views.
    for member in 0..5 {
        world.command(member, Command::SetTags(vec![1])).unwrap();
    }
    world.run_for(s(90));

    for member in 0..5 {
        world.crash(member);
    }
    world.heal();

    for member in 0..5 {
        world.set_seeds(member, Vec::new());
        world.restart_with_disk(member, world.disk(member));
    }
    world.converge_within(HEAL);
}
