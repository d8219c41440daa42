//! Failure detector tests that run without a network.

use super::*;
use crate::membership::fixture::{RINGS, id, network, now, world};

#[test]
fn r5_acknowledged_ping_is_not_missed() {
    let members = world(&network(RINGS));
    let params = members.params();
    let mut detector = Detector::new(id(0), true, Mono(0));
    detector.on_changes(&Touched::all(), &members, now(0));

    let mut pings = 0;
    for at in (0..60_000).step_by(50).map(now) {
        while let Some(step) = detector.poll(params, at) {
            let Step::Ping(member) = step else {
                panic!("unexpected {step:?} for a responsive member")
            };
            assert_eq!(
                detector.is_acked(&member),
                pings > 0,
                "only the first ping should request a pong"
            );

            detector.on_ping(&member, at.mono, params);
            assert!(detector.on_acked(&member, Duration::ZERO, at, params));
            pings += 1;
        }
    }

    assert!(pings > 0 && detector.missed() == 0);
}

/// Returns the ping timeout for one member when another responds after `late` ms and the rest after
/// `usual` ms.
fn timeout(usual: u64, late: u64) -> Duration {
    let members = world(&network(15));
    let mut detector = Detector::new(id(0), true, Mono(0));
    detector.on_changes(&Touched::all(), &members, now(0));
    let monitored: Vec<MemberId> = detector.targets.keys().copied().collect();
    assert!(monitored.len() > 3, "need one attacker and a correct majority");
    for (index, member) in monitored.iter().enumerate() {
        let token = detector.on_ping(member, now(0).mono, members.params());
        let responded_at = now([1, late].get(index).copied().unwrap_or(usual));
        detector.on_pong(member, token, responded_at, members.params());
    }
    detector.ping_timeout(&monitored[0], members.params())
}

#[test]
fn r5_ping_timeout_tracks_median_rtt_despite_attacker() {
    let ms = Duration::from_millis;
    for late in [0, 1, 30, 100] {
        assert_eq!(timeout(1, late), ms(50), "lower bound");
        assert_eq!(timeout(30, late), ms(120));
        assert_eq!(timeout(60, late), ms(150), "upper bound");
    }
}

#[test]
fn r5_withheld_pong_does_not_prove_liveness() {
    let members = world(&network(RINGS));
    let params = members.params();
    for (delay, is_alive) in [(1_000, true), (5_000, false)] {
        let mut detector = Detector::new(id(0), true, Mono(0));
        detector.on_changes(&Touched::all(), &members, now(0));
        let member =
            *detector.targets.keys().next().expect("at least one member should be monitored");

        let token = detector.on_ping(&member, Mono(0), params);
        while detector.poll(params, now(200)).is_some() {}
        assert!(detector.is_silent(&member));

        detector.on_pong(&member, token, now(delay), params);
        assert_eq!(!detector.is_silent(&member), is_alive, "after {delay} ms");
    }
}
