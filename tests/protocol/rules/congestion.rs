//! R1, R11, R25: a late response is not a lost one, and slows down only its own path.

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

fn are_congested(world: &World) -> [bool; MEMBERS] {
    std::array::from_fn(|member| world.member(member).view().is_congested())
}

/// Crashes members, and returns the time until all others have reported them down.
fn detection(world: &mut World, members: &[usize]) -> Duration {
    members.iter().for_each(|member| world.crash(*member));
    let are_down = |world: &World| members.iter().all(|member| world.all_see(*member, State::Down));
    world.run_until_condition(s(60), are_down).expect("the crashes are detected")
}

fn lost_pings(world: &World) -> u64 {
    (0..MEMBERS).map(|member| world.member(member).counters().pings_missed).sum()
}

#[test]
fn r25_late_responses_of_two_members_are_reported_until_they_end() {
    let mut world = measured(1);
    for _ in 0..2 {
        delay(&mut world, &[0, 1, 2], ms(1000));
        let is_reported = |world: &World| are_congested(world) == [true; MEMBERS];
        assert!(world.run_until_condition(s(30), is_reported).is_some());

        delay(&mut world, &[0, 1, 2], Duration::ZERO);
        world.run_for(s(13));
        assert_eq!(are_congested(&world), [false; MEMBERS]);
    }

    assert_eq!(world.removals(Mono::ORIGIN), []);
    assert_eq!(observers(&world, |it| matches!(it, Notification::Overloaded { .. })), [].into());
}

#[test]
fn r25_crash_of_a_late_member_is_detected_within_a_multiple_of_its_delay() {
    for round_trip in [500, 1000, 2000].map(ms) {
        let mut world = measured(1);
        delay(&mut world, &[0], round_trip);
        world.run_for(s(60));

        let time = detection(&mut world, &[0]);
        assert!(time < s(3) + round_trip * 7, "{round_trip:?}: {time:?}");
    }
}

#[test]
fn r25_prompt_responses_end_the_delay() {
    let mut world = measured(1);
    delay(&mut world, &[0], s(2));
    world.run_for(s(60));
    delay(&mut world, &[0], Duration::ZERO);
    world.run_for(s(5));

    // While the path recovers, its monitor delays the accusation by the patience.
    let time = detection(&mut world, &[0]);
    assert!(time < s(6), "{time:?}");
}

#[test]
fn r11_only_simultaneous_crashes_are_checked_more_slowly() {
    let mut world = measured(1);
    let together = detection(&mut world, &[0, 1]);
    assert!((s(4)..ms(5800)).contains(&together), "{together:?}");

    world.run_for(s(30));
    let alone = detection(&mut world, &[2]);
    assert!(alone < ms(3300), "{alone:?}");
}

#[test]
fn r25_one_late_member_and_many_crashes_are_not_congestion() {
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
fn r25_longer_route_is_not_congestion_and_is_reported_as_too_far() {
    let mut world = measured(1);
    delay(&mut world, &[0], ms(600));
    world.run_for(s(120));
    assert_eq!(have_reported_congestion(&world), [].into());

    let too_far = observers(&world, |it| matches!(it, Notification::Slow { is_distant: true, .. }));
    assert_eq!(too_far.len(), MEMBERS);
    assert_eq!(lost_pings(&world), 0);
}

#[test]
fn r25_late_attackers_do_not_slow_down_the_detection_of_another_crash() {
    let attack = |attackers: &[usize]| {
        let mut world = measured(1);
        let faker = strategy("congestion-faker").unwrap();
        world.corrupt_all(faker, attackers, &toml::Table::new()).unwrap();
        world.run_for(s(60));

        // Each false accusation of a late member delays the next accusation a little (R1).
        let time = detection(&mut world, &[0]);
        assert!(time < ms(5500), "{attackers:?}: {time:?}");
        have_reported_congestion(&world).range(..5).count()
    };

    assert_eq!([attack(&[7]), attack(&[5, 6, 7])], [0, 5]);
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
