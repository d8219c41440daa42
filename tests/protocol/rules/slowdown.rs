//! R25: a shortage of CPU time delays detection, within a bound, and delays no obligation.

use super::{converged, s};
use ifrit_core::{Mono, Notification, internals::SLOWDOWN_MAX, view::State};
use ifrit_sim::{World, adversary::strategy, world::Cpu};
use ifrit_tests::sample;
use std::{collections::BTreeSet, time::Duration};

const MS: Duration = Duration::from_millis(1);

fn slowdown(world: &World, member: usize) -> u32 {
    world.member(member).view().params().slowdown
}

/// Stops `members` for 400 ms and lets them run for 30 ms, as a CPU quota would.
fn throttle(world: &mut World, members: &[usize]) {
    for member in members {
        world.pause(*member, MS * 400);
    }
    world.run_for(MS * 430);
}

#[test]
fn r25_throttled_survivors_report_a_crash_and_warn() {
    for seed in sample(1, 1..=5) {
        let mut world = converged(3, 35, seed);
        for _ in 0..12 {
            throttle(&mut world, &[0, 1]);
        }

        world.crash(2);
        let crashed = world.now();
        while !world.all_see(2, State::Down) && world.now() < crashed + s(25) {
            throttle(&mut world, &[0, 1]);
        }

        println!("seed {seed}: reported after {:?}", world.now().since(crashed));
        assert!(world.all_see(2, State::Down), "seed {seed}");
        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");

        let warned: BTreeSet<_> = world
            .take_observations()
            .into_iter()
            .filter(|seen| matches!(seen.notice, Notification::Overloaded { .. }))
            .map(|seen| seen.observer)
            .collect();
        assert_eq!(warned, [0, 1].into(), "seed {seed}");
    }
}

#[test]
fn r25_slow_member_rebuts_as_fast_as_any_other() {
    // Returns the slowdown of member 0, and the number of its rebuttals of 20 accusations.
    let run = |throttled: &[usize]| {
        // The only ring cannot be disabled.
        let mut world = converged(5, 1, 1);
        for _ in 0..12 {
            throttle(&mut world, throttled);
        }

        let attacker = world.along(0, 0, -1);
        for _ in 0..20 {
            world.accuse_to_all(attacker, 0, 0);
            for _ in 0..2 {
                throttle(&mut world, throttled);
            }
        }

        assert_eq!(world.removals(Mono::ORIGIN), []);
        (slowdown(&world, 0), world.member(0).counters().rebuttals)
    };

    assert_eq!(run(&[]), (1, 20));
    let (slowdown, rebuttals) = run(&[0]);
    assert!(slowdown > 2 && rebuttals >= 20, "{rebuttals} rebuttals at {slowdown}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r25_crash_is_reported_while_a_flood_slows_every_monitor() {
    let (monitors, victim) = (0..4, 4);
    let mut world = converged(9, 35, 1);

    // Only a member that is short of CPU time can be slowed down by a flood.
    world.limit_cpu(Cpu::Share(0.01));
    for monitor in monitors.clone() {
        let params = toml::from_str(&format!("victim = {monitor}\nrate = 1000")).unwrap();
        let flooder = 5 + monitor;
        world.corrupt_all(strategy("probe-flooder").unwrap(), &[flooder], &params).unwrap();
    }
    world.run_for(s(10));
    assert!(monitors.clone().all(|monitor| slowdown(&world, monitor) >= SLOWDOWN_MAX - 1));

    world.crash(victim);
    let bound = world.params().detection * 8;
    let elapsed = world.run_until_condition(bound, |world| world.all_see(victim, State::Down));
    println!("reported after {elapsed:?}");
    assert!(elapsed.is_some(), "not reported within {bound:?}");
}

#[test]
fn r25_single_pause_delays_detection_by_little_more_than_itself() {
    let mut world = converged(16, 35, 1);
    world.crash(1);
    world.run_for(MS * 500);
    world.pause(0, MS * 1900);

    let is_down = |world: &World| world.all_see(1, State::Down);
    assert!(world.run_until_condition(s(6), is_down).is_some(), "{}", world.explain());
}
