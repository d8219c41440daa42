//! R21: when a process terminates, all other members are notified immediately, along with the
//! cause.

use super::{converged, s};
use ifrit_core::{
    Mono, Notification,
    internals::{WILL_BURST, WILL_EVERY},
    records::Cause,
    view::State,
};
use ifrit_sim::World;
use ifrit_tests::sample;
use std::time::Duration;

/// Number of linked peers that the supervisor notifies.
const CONTACTS: usize = 8;
const PROMPTLY: Duration = Duration::from_millis(100);

/// Sends a will to the first [`CONTACTS`] of the given members, as the supervisor would.
fn publish(world: &mut World, peers: &[usize], will: &[u8]) {
    for peer in peers.iter().take(CONTACTS) {
        world.send_will(*peer, will);
    }
}

#[test]
fn r21_crash_with_will_is_reported_immediately_with_cause() {
    for (members, rings) in [(2, 1), (8, 7), (100, 23)] {
        let mut world = converged(members, rings, 1);
        let will = world.will(1, Cause::Signal(9));
        let contacts = world.linked(1);
        let since = world.now();

        world.crash(1);
        publish(&mut world, &contacts, &will);
        world.run_for(PROMPTLY);
        for node in world.correct() {
            let seen = world.sees(node, 1).map(|seen| (seen.state, seen.cause));
            assert_eq!(seen, Some((State::Down, Some(Cause::Signal(9)))), "{node} of {members}");
        }

        world.run_for(s(20));
        let is_accusation = |notice: &Notification| matches!(notice, Notification::Accused { .. });
        assert!(
            !world.observations_since(since).iter().any(|seen| is_accusation(&seen.notice)),
            "no accusation should be needed"
        );

        world.restart(1);
        world.converge_within(s(30));
        assert_eq!(world.removals(Mono::ORIGIN), [], "{members} members");
    }
}

#[test]
fn r21_stolen_will_is_rebutted_immediately() {
    for seed in sample(1, 1..=4) {
        let mut world = converged(30, 23, seed);
        world.run_for(s(5));
        let stolen = world.will(3, Cause::Exit(1));
        let later = world.will(3, Cause::Exit(101));
        let before = world.sees(3, 3).unwrap().epoch;
        let since = world.now();

        // The attacker picks the recipients regardless of whether they have a link to the victim.
        publish(&mut world, &[10, 11, 12, 13], &stolen);
        let is_back = |world: &World| {
            let sees_live = |node: &usize| {
                world
                    .sees(*node, 3)
                    .is_some_and(|seen| seen.state == State::Live && seen.epoch > before)
            };
            (0..30).all(|node| sees_live(&node))
        };
        let took = world.run_until_condition(s(5), is_back).unwrap();
        assert!(took <= PROMPTLY, "recovery took {took:?}");

        // The rebuttal has also superseded the other stolen will.
        let since_back = world.now();
        publish(&mut world, &[10, 11, 12, 13], &later);
        world.run_for(s(5));

        let count = |since, predicate: fn(&Notification) -> bool| {
            world.observations_since(since).iter().filter(|seen| predicate(&seen.notice)).count()
        };
        let died = |notice: &Notification| matches!(notice, Notification::Died { .. });
        assert_eq!(count(since_back, died), 0, "wills for an older note should be ignored");
        assert!(count(since, died) > 0);
        assert_eq!(count(since, |notice| matches!(notice, Notification::IdentityInUse { .. })), 0);
        world.converge_within(s(10));
    }
}

#[test]
fn r21_will_flood_stays_within_verification_budget() {
    let mut world = converged(10, 7, 1);
    let mut forged = world.will(3, Cause::Signal(9));
    let victim = 5;
    let since = world.now();

    // Each copy has a different signature, because failed verifications are cached (R22).
    for number in 0..5_000_u32 {
        let tail = forged.len() - 4;
        forged[tail..].copy_from_slice(&number.to_be_bytes());
        world.send_will(victim, &forged);
        if number % 5 == 0 {
            world.run_for(Duration::from_millis(1));
        }
    }

    let failed = world.member(victim).counters().failed;
    let took = world.now().since(since);
    let budget = u64::from(WILL_BURST) + (took.as_millis() / WILL_EVERY.as_millis()) as u64;
    assert!(
        (1..=budget).contains(&failed),
        "{failed} signatures checked in {took:?}, budget is {budget}"
    );

    let notices =
        world.observations_since(since).iter().map(|seen| &seen.notice).collect::<Vec<_>>();
    assert!(notices.is_empty(), "no member should be removed or blamed: {notices:?}");

    // A real crash is still detected.
    world.crash(3);
    let bound = world.params().detection + world.params().gossip_time * 4;
    assert!(world.run_until_condition(bound, |world| world.all_see(3, State::Down)).is_some());
}
