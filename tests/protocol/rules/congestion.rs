//! R1, R25, R38: a late response is not a lost one, and only lasting delay on several paths slows a
//! member down.

use super::{converged, ms, s};
use ifrit_core::{Mono, Notification, view::State};
use ifrit_sim::{World, adversary::strategy};
use std::{collections::BTreeSet, time::Duration};

const MEMBERS: usize = 8;

/// Returns a world in which every monitor has measured its round trips.
fn measured(seed: u64) -> World {
    let mut world = converged(MEMBERS, 35, seed);
    world.run_for(s(20));
    world.take_observations();
    world
}

/// Adds `round_trip` to the paths of some members.
fn delay(world: &mut World, members: &[usize], round_trip: Duration) {
    for member in members {
        world.net.conditions.member_delay[*member] = round_trip / 2;
    }
}

fn observers(world: &World, is_match: fn(&Notification) -> bool) -> BTreeSet<usize> {
    let matching = world.observations().iter().filter(|seen| is_match(&seen.notice));
    matching.map(|seen| seen.observer).collect()
}

fn have_reported_congestion(world: &World) -> BTreeSet<usize> {
    observers(world, |notice| matches!(notice, Notification::Congested { .. }))
}

fn slowdowns(world: &World) -> [u32; MEMBERS] {
    std::array::from_fn(|member| world.member(member).view().params().slowdown)
}

fn lost_pings(world: &World) -> u64 {
    (0..MEMBERS).map(|member| world.member(member).counters().pings_missed).sum()
}

#[test]
fn r25_late_responses_of_two_members_slow_a_monitor_down_until_they_end() {
    let mut world = measured(1);
    for _ in 0..2 {
        delay(&mut world, &[0, 1, 2], ms(1000));
        let is_slow = |world: &World| slowdowns(world) == [4; MEMBERS];
        assert!(world.run_until_condition(s(30), is_slow).is_some(), "{:?}", slowdowns(&world));

        delay(&mut world, &[0, 1, 2], Duration::ZERO);
        world.run_for(s(13));
        assert_eq!(slowdowns(&world), [1; MEMBERS]);
    }

    assert_eq!(world.removals(Mono::ORIGIN), []);
    assert_eq!(observers(&world, |it| matches!(it, Notification::Overloaded { .. })), [].into());
}

#[test]
fn r25_one_late_member_slows_nobody_else_down_while_many_crash() {
    let mut world = measured(1);
    delay(&mut world, &[0], ms(1000));
    world.run_for(s(20));
    (1..4).for_each(|member| world.crash(member));
    world.run_for(s(30));

    assert_eq!(have_reported_congestion(&world), [0].into());
}

#[test]
fn r25_pauses_are_not_congestion() {
    let mut world = measured(1);
    for _ in 0..20 {
        (0..4).for_each(|member| _ = world.pause(member, ms(1900)));
        world.run_for(s(7));
    }

    assert_eq!(have_reported_congestion(&world), [].into());
}

#[test]
fn r25_pauses_amid_moderate_loss_are_not_congestion() {
    let mut world = measured(1);
    world.net.conditions.loss_ppm = 100_000;
    for pause in [s(12), ms(1900), ms(1900), s(12), ms(1900)] {
        (0..4).for_each(|member| _ = world.pause(member, pause));
        world.run_for(pause + s(7));
    }

    assert_eq!(have_reported_congestion(&world), [].into());
}

#[test]
fn r25_longer_route_ceases_to_be_congestion_and_is_reported_as_too_far() {
    let mut world = measured(1);
    delay(&mut world, &[0], ms(600));
    world.run_for(s(120));
    assert_eq!(have_reported_congestion(&world), [0].into());
    assert_eq!(slowdowns(&world), [1; MEMBERS]);

    let too_far = observers(&world, |it| matches!(it, Notification::Slow { is_distant: true, .. }));
    assert_eq!(too_far.len(), MEMBERS);
    assert_eq!(lost_pings(&world), 0);
}

#[test]
fn r25_only_several_attackers_can_fake_congestion() {
    let attack = |attackers: &[usize]| {
        let mut world = measured(1);
        let faker = strategy("congestion-faker").unwrap();
        world.corrupt_all(faker, attackers, &toml::Table::new()).unwrap();
        world.run_for(s(60));

        world.crash(0);
        let is_down = |world: &World| world.all_see(0, State::Down);
        let detection = world.run_until_condition(s(20), is_down).unwrap();
        (have_reported_congestion(&world).range(..5).count(), detection)
    };

    // Each false accusation of a late member delays the next accusation a little (R1).
    assert!(matches!(attack(&[7]), (0, detection) if detection < s(6)));
    assert!(matches!(attack(&[6, 7]), (5, detection) if detection > s(8)));
}

#[test]
fn r1_late_pings_are_not_counted_as_lost() {
    let mut world = measured(1);
    for round_trip in [80, 300, 800, 1500].map(ms) {
        delay(&mut world, &[0], round_trip);
        world.run_for(s(40));
    }
    assert_eq!(lost_pings(&world), 0);

    world.net.conditions.member_loss_ppm[0] = 500_000;
    world.run_for(s(120));
    assert!(lost_pings(&world) > 10);
}
