//! Pings with a membership, without a network.

use super::*;
use crate::membership::fixture::{RINGS, id, network, now, world};

#[test]
fn r5_a_ping_that_is_acknowledged_is_no_miss() {
    let members = world(&network(RINGS));
    let (params, mut pings) = (members.params(), 0);
    let mut detector = Detector::new(id(0), true, Mono(0));
    detector.on_changes(&Touched::all(), &members, now(0));
    for at in (0..60_000).step_by(50).map(now) {
        while let Some(step) = detector.poll(params, at) {
            let Step::Ping(member) = step else { panic!("{step:?}, and it answers") };
            assert_eq!(detector.is_acked(&member), pings > 0, "the first ping wants a pong");
            detector.on_ping(&member, at.mono, params);
            assert!(detector.on_acked(&member, Duration::ZERO, at, params));
            pings += 1;
        }
    }
    assert!(pings > 0 && detector.missed() == 0);
}

/// All members answer after `usual`, one answers as late as it can. Gives how long a ping of another one may take.
fn timeout(usual: u64, late: u64) -> Duration {
    let members = world(&network(15));
    let mut detector = Detector::new(id(0), true, Mono(0));
    detector.on_changes(&Touched::all(), &members, now(0));
    let watched: Vec<MemberId> = detector.targets.keys().copied().collect();
    assert!(watched.len() > 3, "a liar and a majority");
    for (place, member) in watched.iter().enumerate() {
        let token = detector.on_ping(member, now(0).mono, members.params());
        let answered = now([1, late].get(place).copied().unwrap_or(usual));
        detector.on_pong(member, token, answered, members.params());
    }
    detector.ping_timeout(&watched[0], members.params())
}

#[test]
fn r5_a_ping_may_take_four_times_the_median_round_trip_and_no_liar_changes_that() {
    let ms = Duration::from_millis;
    for late in [0, 1, 30, 100] {
        assert_eq!(timeout(1, late), ms(50), "the least");
        assert_eq!(timeout(30, late), ms(120));
        assert_eq!(timeout(60, late), ms(150), "the most");
    }
}

#[test]
fn r5_pong_that_was_held_back_is_no_sign_of_life() {
    let members = world(&network(RINGS));
    let params = members.params();
    for (delay, is_alive) in [(1_000, true), (5_000, false)] {
        let mut detector = Detector::new(id(0), true, Mono(0));
        detector.on_changes(&Touched::all(), &members, now(0));
        let member = *detector.targets.keys().next().expect("it watches somebody");
        let token = detector.on_ping(&member, Mono(0), params);
        while detector.poll(params, now(200)).is_some() {}
        assert!(detector.is_silent(&member));
        detector.on_pong(&member, token, now(delay), params);
        assert_eq!(!detector.is_silent(&member), is_alive, "after {delay} ms");
    }
}
