//! R5, R1, R6: unresponsive members, and only those, go Down in every view.

use super::{converged, s, withheld::Silent};
use ifrit_core::{Command, Mono, Notification, view::State};
use ifrit_sim::{Setup, World, world::Observation};
use ifrit_tests::sample;
use std::time::Duration;

/// Runs until all correct members see `gone` as Down, allowing the detection bound plus a margin
/// for the final pushes.
fn await_detection(world: &mut World, gone: &[usize]) {
    let bound = world.params().detection + world.params().gossip_time * 4;
    let detected = world.run_until_condition(bound, |world| {
        gone.iter().all(|subject| world.all_see(*subject, State::Down))
    });

    let count_lagging = |subject: &usize| {
        let lags = |observer: &usize| {
            world.sees(*observer, *subject).map(|view| view.state) != Some(State::Down)
        };
        world.correct().into_iter().filter(lags).count()
    };
    let lagging: Vec<_> = gone.iter().map(count_lagging).collect();
    assert!(
        detected.is_some(),
        "{gone:?} not down after {bound:?}; lagging observers per member: {lagging:?}"
    );
}

/// Round trips take 600 ms, but pings time out after 150 ms and the gossip time assumes less than
/// 300 ms.
#[test]
fn r5_slow_links_are_reported_and_accusations_stop() {
    let mut world = converged(12, 23, 1);
    world.net.conditions.latency = world.net.conditions.latency.plus(Duration::from_millis(300));
    world.run_for(s(20));

    let has_reported = |node| {
        let is_slow_report = |seen: &Observation| {
            seen.observer == node && matches!(seen.notice, Notification::Slow { .. })
        };
        world.observations_since(Mono::ORIGIN).iter().any(is_slow_report)
    };
    assert!((0..12).all(has_reported));

    let total_accusations =
        |world: &World| (0..12).map(|node| world.member(node).counters().accusations).sum::<u64>();
    let before = total_accusations(&world);
    world.run_for(s(40));
    assert_eq!(total_accusations(&world), before);
}

#[test]
fn r1_crashed_member_goes_down_everywhere() {
    for (members, rings) in [(2, 1), (3, 3), (7, 3), (20, 23)] {
        let mut world = converged(members, rings, 1);

        world.crash(1);
        await_detection(&mut world, &[1]);

        world.converge_within(s(10));
        assert_eq!(world.removals(Mono::ORIGIN), [], "{members} members");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r23_mass_join_or_crash_does_not_throttle_correct_members() {
    let mut world = World::bootstrap(Setup::new(100, 1));
    world.run_for(s(1) / 5);
    world.converge_within(s(60));

    for node in 60..100 {
        world.crash(node);
    }
    world.converge_within(s(60));

    let refused: Vec<_> = (0..60).map(|node| world.member(node).counters().refused).collect();
    assert_eq!(refused.iter().sum::<u64>(), 0, "{refused:?}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r1_five_simultaneous_crashes_are_detected() {
    let mut world = converged(100, 23, 4);
    let gone = [10, 20, 30, 40, 50];

    for node in &gone {
        world.crash(*node);
    }
    await_detection(&mut world, &gone);

    world.converge_within(s(10));
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// Returns, for each member in `gone`, the seconds from `crashed` to its first accusation.
fn first_accused(world: &World, gone: &[usize], crashed: Mono) -> Vec<f64> {
    let accused_at = |subject: usize| {
        world.observations_since(crashed).iter().find_map(|seen| match &seen.notice {
            Notification::Accused { accusation } if accusation.accused == world.id(subject) => {
                Some(seen.at)
            }
            _ => None,
        })
    };

    let delay = |subject: &usize| {
        let at = accused_at(*subject).expect("a down member must have been accused");
        at.since(crashed).as_secs_f64()
    };
    gone.iter().map(delay).collect()
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r1_staggered_monitors_detect_crash_within_one_period() {
    let mut world = converged(60, 23, 2);
    let params = world.params();
    let bound = params.ping_period + params.quick_accusation_time() + params.max_round_trip;

    for gone in [[3, 20], [40, 41], [50, 59]] {
        // Crash at different phases of the monitoring cycle.
        world.run_for(params.ping_period * 7);
        let crashed = world.now();
        for node in &gone {
            world.crash(*node);
        }
        await_detection(&mut world, &gone);

        for took in first_accused(&world, &gone, crashed) {
            assert!(
                took <= bound.as_secs_f64(),
                "accused after {took} s, expected within {bound:?}"
            );
        }
    }
}

#[test]
fn r1_queued_dials_do_not_cause_accusations() {
    let mut world = World::new(Setup::new(40, 1));
    world.net.conditions.dial_delay = s(4);

    for node in 0..40 {
        world.start(node);
    }
    world.run_for(s(30));

    assert_eq!(world.correct().iter().map(|node| world.live_view(*node).len()).min(), Some(40));
    let accused = world
        .observations()
        .iter()
        .filter(|seen| matches!(seen.notice, Notification::Accused { .. }));
    assert_eq!(accused.count(), 0);
}

#[test]
fn r1_dial_started_before_restart_does_not_cause_accusation() {
    // With many members and few rings, a member rarely dials its own monitors, so they must dial
    // it.
    let mut world = converged(40, 5, 1);
    for turn in sample(4, 0..20) {
        let gone = turn;
        world.crash(gone);
        await_detection(&mut world, &[gone]);

        // Peers keep dialling the Down member, and retransmit the initial packet after 1, 2 and
        // 4 s. Each turn restarts it at a different point of that schedule.
        world.run_for(s(3) + s(1) * turn as u32 / 6);

        let restarted = world.now();
        world.start(gone);
        // Lower epochs belong to the previous generation; rebuttals have higher ones.
        let epoch = world.member(gone).view().epoch();
        world.run_for(s(12));

        let accused: Vec<_> = world
            .observations_since(restarted)
            .iter()
            .filter_map(|seen| match &seen.notice {
                Notification::Accused { accusation }
                    if accusation.accused == world.id(gone) && accusation.epoch >= epoch =>
                {
                    Some((seen.at.since(restarted), seen.observer))
                }
                _ => None,
            })
            .collect();
        assert_eq!(accused.first(), None, "in turn {turn}");
        assert_eq!(world.removals(restarted), [], "in turn {turn}");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r7_push_reaches_all_members_without_digest_sync() {
    let mut world = converged(120, 23, 6);

    // Random pushes alone would miss one member in fifty.
    for (gone, survivors) in [7, 30, 60, 90].into_iter().zip((116..=119).rev()) {
        let crashed = world.now();
        world.crash(gone);
        await_detection(&mut world, &[gone]);

        let accused_at: Vec<Mono> = world
            .observations_since(crashed)
            .iter()
            .filter(|seen| matches!(seen.notice, Notification::Accused { .. }))
            .map(|seen| seen.at)
            .collect();
        assert_eq!(accused_at.len(), survivors);

        let last = accused_at[survivors - 1].since(accused_at[0]);
        // Twelve hops of at most 5 ms each. Waiting for a sync would take up to 400 ms.
        assert!(last.as_millis() <= 60, "last member was notified {last:?} after the first");
    }
}

#[test]
fn r1_clock_skew_and_jumps_cause_no_removals() {
    let mut world = converged(30, 23, 3);
    for node in 0..30 {
        world.skew(node, node as i64 * 1013 - 9000);
    }
    world.run_for(s(20));

    for node in 0..30 {
        world.skew(node, 5000 - node as i64 * 777);
    }
    world.crash(4);

    await_detection(&mut world, &[4]);
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r2_simultaneous_crash_of_half_the_cluster_converges() {
    let mut world = converged(40, 23, 5);

    let gone: Vec<_> = (20..40).collect();
    for node in &gone {
        world.crash(*node);
    }

    world.converge_within(s(30));
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

#[test]
fn r6_crashed_member_stays_down_as_cluster_grows() {
    let mut world = World::new(Setup::new(30, 6).rings(7));
    for node in 0..10 {
        world.start(node);
    }
    world.converge_within(s(30));

    world.crash(5);
    await_detection(&mut world, &[5]);

    for node in 10..30 {
        world.start(node);
    }
    world.converge_within(s(30));

    let since = world.now();
    world.run_for(s(30));
    assert!(world.has_converged(), "{}", world.explain());
    let revived = world.observations_since(since).iter().any(
        |seen| matches!(seen.notice, Notification::Up { member, .. } if member == world.id(5)),
    );
    assert!(!revived);
}

#[test]
fn r1_loss_causes_no_removals() {
    for (loss_ppm, seed) in [(50_000, 1), (200_000, 2)] {
        let mut world = converged(30, 23, seed);
        world.net.conditions.loss_ppm = loss_ppm;
        world.run_for(s(120));

        assert_eq!(world.removals(Mono::ORIGIN), [], "{loss_ppm} ppm");
        assert_eq!(world.correct().iter().map(|node| world.live_view(*node).len()).min(), Some(30));
    }
}

#[test]
fn r1_crash_is_detected_under_loss() {
    let mut world = converged(30, 23, 3);
    world.net.conditions.loss_ppm = 200_000;
    world.run_for(s(20));

    world.crash(7);
    let bound = world.params().detection * 2;
    let detected = world.run_until_condition(bound, |world| world.all_see(7, State::Down));

    assert!(detected.is_some(), "crash not detected within {bound:?}");
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// The observer pauses just after it has received a false accusation.
#[test]
fn r5_resumed_observer_removes_no_members() {
    let mut world = converged(20, 7, 7);
    let attacker = world.along(0, 3, -1);
    let observer = (0..20).find(|node| ![3, attacker].contains(node)).unwrap();

    world.accuse_to_all(attacker, 3, 0);
    world.run_for(s(1) / 20);
    world.pause(observer, s(10));
    let paused = world.now();
    world.run_for(s(11));
    world.converge_within(s(60));

    let wrong: Vec<_> = world
        .removals(paused)
        .into_iter()
        .filter(|(_, by, subject)| *by == observer || *subject != observer)
        .collect();
    assert_eq!(wrong, [], "only the paused member may go down");
}

/// A late event after a pause must not count as another pause, or the simulated clock alone would
/// stall the timers forever.
#[test]
fn r5_member_wakes_on_time_after_pause() {
    let mut world = converged(12, 7, 1);
    world.pause(4, s(5));
    world.run_for(s(30));

    assert_eq!(
        world.member(4).counters().notifications.stalled,
        1,
        "only the pause itself should count as a stall"
    );
}

#[test]
fn r5_mass_pause_causes_no_removals_by_paused_members() {
    let mut world = converged(20, 7, 8);

    let paused = world.now();
    for node in 0..10 {
        world.pause(node, s(10));
    }
    world.run_for(s(11));
    world.converge_within(s(60));

    let wrong: Vec<_> = world.removals(paused).into_iter().filter(|(_, by, _)| *by < 10).collect();
    assert_eq!(wrong, []);
}

#[test]
fn r23_silent_member_does_not_slow_neighbours() {
    // Returns the time in which a new note reaches all other members, and the gossip time.
    let spread = |has_silent_member: bool| {
        let mut world = converged(20, 7, 9);
        if has_silent_member {
            world.corrupt(7, Box::new(Silent));
        }

        let tags = b"new".to_vec();
        world.command(3, Command::SetTags(tags.clone())).unwrap();
        let knows =
            |world: &World, node: usize| world.sees(node, 3).is_some_and(|view| view.tags == tags);
        let took = world.run_until_condition(s(20), |world| {
            (0..20).all(|node| node == 7 || knows(world, node))
        });
        (took.unwrap(), world.params().gossip_time)
    };

    let (took, gossip_time) = spread(true);
    let (without, _) = spread(false);
    assert!(
        took <= gossip_time.max(without),
        "took {took:?}, but {without:?} without the silent member"
    );
}

/// A member's accusations are ignored while its lease or certificate is about to expire. That
/// window must not cover most of the lifetime.
#[test]
fn r20_crash_is_detected_in_time_with_short_certificates() {
    for lifetime in [60, 500, 3600] {
        let mut world = converged(10, 7, 1);
        for node in 0..10 {
            world.renew_certificate(node, s(lifetime));
        }
        world.run_for(s(10));

        world.crash(4);
        let is_down = |world: &World| world.all_see(4, State::Down);
        let took = world.run_until_condition(world.params().detection, is_down);
        assert!(took.is_some(), "certificate lifetime of {lifetime} s");
    }
}
