//! Randomised test in which members dial, disconnect, crash and restart under packet loss. All
//! counters must be consistent afterwards.

use super::world::*;
use crate::transport::{DialToken, LinkEvent};
use ifrit_core::{DisconnectReason, Lane, Rng, RngSeed};
use std::time::Duration;

const MEMBERS: u8 = 4;

fn random_peer(rng: &mut Rng, member: u8) -> u8 {
    (1..=MEMBERS)
        .filter(|&n| n != member)
        .nth(rng.below(u64::from(MEMBERS) - 1) as usize)
        .expect("index is in range")
}

fn random_step(world: &mut World, rng: &mut Rng) {
    let a = 1 + rng.below(u64::from(MEMBERS)) as u8;
    let b = random_peer(rng, a);
    let now = world.at();
    match rng.below(12) {
        0..4 => world.dial(a, b),
        4 => world.end(a).transport.dial_addr(now, DialToken::Request(1), addr(b)),
        5 => world.end(a).transport.close(now, id(b), DisconnectReason::Drained),
        6 => world.start(a),
        7 => drop(world.ping(a, b, b"ping")),
        8 if world.end(a).transport.is_up(&id(b)) => world.frame(a, b, Lane::Records, &[9; 3000]),
        9 => world.blackholed = [a].into(),
        10 => world.blackholed.clear(),
        _ => world.run(Duration::from_millis(rng.below(3000))),
    }
    world.run(Duration::from_millis(rng.below(8)));
}

/// Asserts that no member ever reported two concurrent links to the same peer.
fn assert_no_duplicate_links(world: &mut World) {
    for n in 1..=MEMBERS {
        for peer in (1..=MEMBERS).filter(|&peer| peer != n) {
            let ups = world.end(n).link_states(id(peer));
            assert!(
                !ups.windows(2).any(|two| two == [true, true]),
                "{n} reported two links to {peer}: {ups:?}"
            );
        }
    }
}

fn assert_consistent(world: &mut World, phase: &str) {
    for n in 1..=MEMBERS {
        let transport = &world.end(n).transport;
        let slots = transport.connections.iter().count();
        let (up, others) = transport.peers.count();
        assert_eq!(transport.acceptor.half_open(), 0, "{phase}: {n}");
        assert!(transport.dialer.is_idle(), "{phase}: {n} {:?}", transport.dialer);
        assert_eq!(transport.counters().links, up as u64, "{phase}: {n} {:?}", transport.peers);
        assert_eq!(transport.endpoint.open_connections(), slots, "{phase}: {n}");
        assert_eq!(slots, up, "{phase}: {n} retains closed connections {:?}", transport.peers);
        assert_eq!(others, 0, "{phase}: {n} {:?}", transport.peers);
        assert_eq!(transport.counters().panics, 0);
    }
}

#[test]
fn counters_are_consistent_after_chaos() {
    assert_consistent_after_chaos(0..3);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn counters_are_consistent_after_more_chaos() {
    assert_consistent_after_chaos(3..30);
}

fn assert_consistent_after_chaos(rounds: std::ops::Range<u8>) {
    for round in rounds {
        let mut rng = RngSeed([round; 32]).rng();
        let mut world = World::new(MEMBERS);
        world.loss = [0, 10, 30][usize::from(round % 3)];
        for _ in 0..150 {
            random_step(&mut world, &mut rng);
            // Discard the events: a member that disconnects or restarts does not report its links
            // as down.
            if rng.below(10) == 0 {
                for end in world.ends.values_mut() {
                    end.events.clear();
                }
            }
        }
        world.loss = 0;
        world.blackholed.clear();
        // Wait long enough for links that only one end considers open to time out, even if their
        // probe timeouts have doubled many times.
        world.run(Duration::from_secs(300));
        assert_consistent(&mut world, "after idling");
        assert!(world.ends.values().all(|end| end.transport.counters().links == 0));
        for end in world.ends.values_mut() {
            end.events.clear();
        }
        for a in 1..=MEMBERS {
            for b in (1..=MEMBERS).filter(|&b| b != a) {
                world.dial(a, b);
            }
        }
        world.until(|world| (1..=MEMBERS).all(|a| (1..a).all(|b| world.linked(a, b))));
        world.run(Duration::from_secs(15));
        assert_consistent(&mut world, "fully connected");
        assert_no_duplicate_links(&mut world);
        let downs =
            |end: &End| end.events.iter().any(|(_, event)| matches!(event, LinkEvent::Down { .. }));
        assert!(!world.ends.values().any(downs), "simultaneous dials should not cause flapping");
    }
}

#[test]
fn handshake_and_ping_traffic_stays_within_budget() {
    let mut world = World::pair();
    world.run(Duration::from_secs(1));
    let sent = |world: &mut World| -> (u64, u64) {
        let counters = world.ends.values().map(|end| end.transport.counters());
        counters.fold((0, 0), |(n, bytes), c| {
            (n + c.packets_out, bytes + c.bytes_out + 28 * c.packets_out)
        })
    };
    let (packets, bytes) = sent(&mut world);
    assert!(bytes < 4600, "handshake took {packets} packets, {bytes} bytes");
    world.ping(1, 2, &[0; 32]);
    world.run(Duration::from_secs(5));
    let (after, total) = sent(&mut world);
    assert_eq!(after - packets, 2, "expected one ping and one acknowledgement");
    assert!(total - bytes <= 150, "{} bytes", total - bytes);
    let before = sent(&mut world);
    world.run(Duration::from_secs(40));
    assert_eq!(sent(&mut world), before, "idle link should send nothing");
}
