//! R14: a member with poor connectivity stays down, and one that has recovered returns at once.

use super::{converged, s};
use ifrit_core::{MemberId, Mono, Notification, view::State};
use ifrit_sim::{
    World,
    world::{AdversaryCtx, Interceptor, Message},
};
use ifrit_tests::sample;

/// Returns the maximum number of state changes of `subject` in any view.
fn changes(world: &World, subject: usize, since: Mono) -> usize {
    let id = world.id(subject);
    let mut max_count = 0;
    for observer in world.correct().into_iter().filter(|node| *node != subject) {
        let mut was_live = true;
        let mut count = 0;
        for seen in world.observations_since(since).iter().filter(|seen| seen.observer == observer)
        {
            let is_live = match &seen.notice {
                Notification::Up { member, .. } if *member == id => true,
                Notification::Down { member, .. } if *member == id => false,
                _ => continue,
            };
            count += usize::from(is_live != was_live);
            was_live = is_live;
        }
        max_count = max_count.max(count);
    }
    max_count
}

/// Returns the removals in which both observer and subject are healthy.
fn healthy_removals(world: &World, since: Mono, unhealthy: &[usize]) -> Vec<(Mono, usize, usize)> {
    let is_healthy = |node: &usize| !unhealthy.contains(node);
    let removals = world.removals(since).into_iter();
    removals.filter(|(_, observer, subject)| is_healthy(observer) && is_healthy(subject)).collect()
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r14_lossy_member_goes_down_at_most_once() {
    for (members, seed) in [(20, 1), (50, 2), (100, 3)] {
        let mut world = converged(members, 23, seed);
        let start = world.now();

        world.net.conditions.member_loss_ppm[7] = 800_000;
        world.run_for(s(300));
        world.net.conditions.member_loss_ppm[7] = 0;
        world.run_for(s(60));

        assert_eq!(healthy_removals(&world, start, &[7]), [], "{members} members");
        assert!(world.all_see(7, State::Live), "{}", world.explain());
        assert!(changes(&world, 7, start) <= 2, "{members} members");
    }
}

#[test]
fn r14_member_that_comes_and_goes_is_reported_each_time() {
    for members in sample(2, [3, 4, 5, 9, 24]) {
        let mut world = converged(members, 23, members as u64);
        let start = world.now();

        for round in 0..4 {
            world.partition(&[vec![1]], true);
            world.run_for(s(20));
            assert!(world.all_see(1, State::Down), "{members} members, round {round}");

            world.heal();
            world.run_for(s(10));
            assert!(world.all_see(1, State::Live), "{members} members, round {round}");
        }

        assert_eq!(changes(&world, 1, start), 8, "{members} members");
        assert_eq!(healthy_removals(&world, start, &[1]), [], "{members} members");
    }
}

#[test]
fn r14_explanation_tells_when_a_member_goes_down_and_returns() {
    let mut world = converged(12, 7, 1);
    let explain = |world: &World| world.member(0).view().explain(&world.id(1)).unwrap();

    for _ in 0..2 {
        world.net.conditions.member_loss_ppm[1] = 1_000_000;
        world.run_until_condition(s(30), |world| explain(world).down_at.is_some()).unwrap();

        // The member is still only accused just before the predicted time, and down just after it.
        let accused = explain(&world);
        let remaining = accused.down_at.unwrap().since(world.clocks(0).mono);
        world.run_for(remaining - world.params().max_round_trip);
        let member = explain(&world).suspicion.member;
        assert_eq!(member.state, State::Accused);
        assert!(member.since >= accused.suspicion.member.since, "the state's age must not jump");
        world.run_for(world.params().max_round_trip * 2);
        assert_eq!(explain(&world).suspicion.member.state, State::Down);

        world.net.conditions.member_loss_ppm[1] = 0;
        world.converge_within(s(30));
        world.run_for(world.params().ping_interval() * 2);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r14_members_return_after_each_network_outage() {
    for members in [2, 3, 5, 9] {
        let mut world = converged(members, 23, 1);
        for _ in 0..3 {
            world.net.conditions.loss_ppm = 1_000_000;
            world.run_for(s(15));
            world.net.conditions.loss_ppm = 0;
            world.converge_within(s(20));
        }
    }
}

#[test]
fn r14_accusations_alone_cause_no_flapping() {
    let mut world = converged(20, 7, 4);
    let attackers: Vec<_> = (0..5).map(|ring| (ring, world.along(ring, 3, -1))).collect();

    // With more accusers than the tolerance, the victim must rebut forever (R36).
    for _ in 0..60 {
        for (ring, attacker) in &attackers {
            world.mark_byzantine(*attacker);
            world.accuse_to_all(*attacker, 3, *ring);
        }
        world.run_for(s(1));
    }

    assert_eq!(changes(&world, 3, Mono::ORIGIN), 0);
    world.converge_within(s(10));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r14_members_return_after_each_heal_and_restart() {
    let halves = |members: usize| vec![(0..members / 2).collect::<Vec<_>>()];
    let cases = [
        (2, 3, halves(2)),
        (3, 3, vec![vec![0]]),
        (4, 3, halves(4)),
        (20, 9, halves(20)),
        (20, 9, vec![vec![0, 1, 2]]),
        (20, 9, vec![vec![5]]),
    ];

    for (seed, (members, rings, groups)) in (1..).zip(cases) {
        for (oneway, seconds) in [(false, 5), (false, 40), (true, 5), (true, 40)] {
            let mut world = converged(members, rings, seed);
            world.partition(&groups, oneway);
            world.run_for(s(seconds));

            world.heal();
            world.run_for(s(25));
            assert!(world.has_converged(), "{groups:?} {oneway} {seconds}: {}", world.explain());
        }
    }

    let mut world = converged(20, 9, 9);
    for _ in 0..3 {
        world.crash(4);
        world.run_for(s(8));
        assert!(world.all_see(4, State::Down));

        world.restart(4);
        world.run_for(s(8));
        assert!(world.all_see(4, State::Live));
    }
}

/// Drops all pings and pongs to the given member.
#[derive(Debug)]
struct MuteTo(MemberId);

impl Interceptor for MuteTo {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        to != self.0 || matches!(message, Message::Frame(..))
    }
}

/// A member's connectivity recovers, but six of its successors no longer respond to its pings.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r14_selectively_mute_attackers_do_not_block_recovery() {
    let mut world = converged(40, 23, 5);
    let unhealthy = 7;
    let id = world.id(unhealthy);
    world.net.conditions.member_loss_ppm[unhealthy] = 800_000;
    world.run_for(s(60));

    for ring in 0..6 {
        world.corrupt(world.along(ring, unhealthy, 1), Box::new(MuteTo(id)));
    }
    world.net.conditions.member_loss_ppm[unhealthy] = 0;
    world.run_for(s(60));

    assert!(world.all_see(unhealthy, State::Live), "{}", world.explain());
}
