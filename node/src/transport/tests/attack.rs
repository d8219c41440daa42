//! Tests with malicious and unknown peers.

use super::world::*;
use crate::{
    limits::{
        ACCEPT_REFILL_PER_HOST, ACCEPTS_PER_HOST, HALF_OPEN_GRACE, HALF_OPEN_MAX, MIGRATION_REFILL,
        MIGRATIONS_BURST, RETRY_TOKEN_LIFETIME, STREAM_WINDOW, UNVALIDATED_BURST,
        UNVALIDATED_REFILL,
    },
    transport::LinkEvent,
};
use ifrit_core::{Lane, RngSeed, Wall, internals::PING_LIMIT};
use std::{net::SocketAddr, time::Duration};

#[test]
fn dialer_rejects_wrong_id() {
    let mut world = World::new(2);
    let now = world.at();
    world.end(1).transport.dial(now, id(9), addr(2));
    world.until(|world| world.end(1).link_states(id(9)) == [false]);
    assert!(
        world.now.since(ifrit_core::Mono::ORIGIN) < Duration::from_secs(1),
        "dial should fail immediately"
    );
    world.run(Duration::from_secs(1));
    assert!(world.end(2).events.is_empty(), "{:?}", world.end(2).events);
}

#[test]
fn foreign_ca_certificate_is_rejected_by_both_sides() {
    for (dialer, acceptor) in [(1, 2), (2, 1)] {
        let mut world = World::new(1);
        let foreign = identity(&authority(1), 2);
        world.start_as(2, &foreign);
        world.dial(dialer, acceptor);
        world.until(|world| world.end(dialer).link_states(id(acceptor)) == [false]);
        assert!(
            world.now.since(ifrit_core::Mono::ORIGIN) < Duration::from_secs(1),
            "dial should fail immediately"
        );
        world.run(Duration::from_secs(1));
        assert!(world.end(acceptor).events.is_empty());
    }
}

#[test]
fn rejected_dialer_never_reports_link_up() {
    // Member 2 accepts member 1's certificate, but member 1 rejects member 2's as expired.
    let mut world = World::new(1);
    let short_lived =
        identity_until(&world.authority, 2, Wall::from_unix_millis(START.as_unix_millis() + DAY));
    world.start_as(2, &short_lived);
    world.wall_ahead = Duration::from_hours(3 * 24);
    world.dial(2, 1);
    world.until(|world| world.end(2).link_states(id(1)) == [false]);
    assert!(world.end(1).events.is_empty());
}

#[test]
fn expired_certificate_is_rejected_beyond_max_clock_skew() {
    let max_clock_skew = authority(0).root().params.max_clock_skew_s;
    for (past, is_accepted) in [(max_clock_skew - 1, true), (max_clock_skew + 1, false)] {
        let mut world = World::new(1);
        let short_lived = identity_until(
            &world.authority,
            2,
            Wall::from_unix_millis(START.as_unix_millis() + DAY),
        );
        world.start_as(2, &short_lived);
        world.wall_ahead = Duration::from_millis(DAY) + Duration::from_secs(u64::from(past));
        world.dial(1, 2);
        world.until(|world| !world.end(1).link_states(id(2)).is_empty());
        assert_eq!(world.end(1).link_states(id(2)), [is_accepted], "{past} s after expiry");
    }
}

#[test]
fn garbage_is_counted_and_harmless() {
    let mut world = World::pair();
    let mut rng = RngSeed([7; 32]).rng();
    for round in 0..2000_usize {
        let bytes = (0..round % 1500).map(|_| rng.next_u64() as u8).collect();
        world.inject(9, 1, bytes);
        world.run(Duration::from_micros(100));
    }
    assert!(world.end(1).transport.counters().strays > 1000);
    assert_eq!(world.end(1).transport.counters().panics, 0);
    world.frame(1, 2, Lane::Records, b"still here");
    world.until(|world| world.end(2).frames.len() == 1);
    assert_eq!(world.end(1).link_states(id(2)), [true]);
}

#[test]
fn bit_flips_are_equivalent_to_packet_loss() {
    let mut world = World::new(2);
    world.corruption = 20;
    world.dial(1, 2);
    world.until(|world| world.linked(1, 2));
    for n in 0..100_u8 {
        world.frame(1, 2, Lane::Records, &[n; 1000]);
    }
    world.until(|world| world.end(2).frames.len() == 100);
    assert!(
        world.end(2).frames.iter().enumerate().all(|(n, frame)| frame.bytes == [n as u8; 1000])
    );
    assert_eq!(world.end(2).transport.counters().panics, 0);
}

#[test]
fn black_holes_do_not_starve_other_dials() {
    let mut world = World::new(2);
    for black_hole in 10..40 {
        world.dial(1, black_hole);
    }
    world.dial(1, 2);
    let before = world.now;
    world.until(|world| world.linked(1, 2));
    // The 31 dials run four at a time, and each unanswered dial holds its permit for one second.
    assert!(world.now.since(before) <= Duration::from_secs(8), "{:?}", world.now.since(before));
    world.until(|world| {
        (10..40).all(|black_hole| world.end(1).link_states(id(black_hole)) == [false])
    });
}

#[test]
fn connection_panic_affects_only_its_link() {
    let mut world = World::new(3);
    world.dial(1, 2);
    world.dial(1, 3);
    world.until(|world| world.linked(1, 2) && world.linked(1, 3));
    let slot = world.end(1).transport.active(&id(2)).expect("link should be up");
    world
        .end(1)
        .transport
        .connections
        .get_mut(slot)
        .expect("link should exist")
        .panic_on_next_transmit();
    world.frame(1, 2, Lane::Records, b"lost");
    world.frame(1, 3, Lane::Records, b"not lost");
    world.until(|world| world.end(1).link_states(id(2)) == [true, false]);
    world.until(|world| world.end(3).frames.len() == 1);
    assert_eq!(world.end(1).transport.counters().panics, 1);
    world.dial(1, 2);
    world.until(|world| world.linked(1, 2));
}

#[test]
fn invalid_framing_closes_link() {
    for length in [0_u32, 64 * 1024 + 1, u32::MAX] {
        let mut world = World::pair();
        world.frame(1, 2, Lane::Records, b"good");
        world.until(|world| world.end(2).frames.len() == 1);
        let transport = &mut world.end(1).transport;
        let slot = transport.active(&id(2)).expect("link should be up");
        transport.connections.with(slot, |link| {
            link.lane_out(Lane::Records).push_raw(length.to_be_bytes().to_vec())
        });
        transport.connections.mark_busy(slot);
        world.until(|world| world.end(1).link_states(id(2)) == [true, false]);
        assert_eq!(world.end(2).transport.counters().malformed, 1);
        assert_eq!(world.end(2).link_states(id(1)), [true, false]);
    }
}

#[test]
fn handshake_flood_triggers_retry_without_failing_dials() {
    let mut world = World::new(40);
    // 39 members dial member 1 concurrently. Address validation is required once more than 16
    // handshakes are in progress.
    for n in 2..=40 {
        world.dial(n, 1);
    }
    world.until(|world| (2..=40).all(|n| world.linked(1, n)));
    let counters = world.end(1).transport.counters();
    assert!(counters.retries > 0, "{counters:?}");
    assert_eq!(counters.links, 39);
}

#[test]
fn retry_token_is_valid_once() {
    let mut world = World::new(2);
    world.end(1).transport.acceptor().require_validation(ifrit_core::Mono::ORIGIN);
    world.dial(2, 1);
    let mut initial = None;
    world.until(|world| {
        if let Some((.., bytes)) = world.wire.values().find(|(_, to, _)| *to == addr(1)) {
            initial = Some(bytes.clone());
        }
        world.end(1).transport.acceptor.half_open() == 1
    });
    assert_eq!(world.end(1).transport.counters().retries, 1);
    world.ends.remove(&2);
    world.until(|world| world.end(1).transport.acceptor.half_open() == 0);
    assert!(
        world.now.since(ifrit_core::Mono::ORIGIN) + RTT < RETRY_TOKEN_LIFETIME,
        "token should still be valid"
    );
    world.inject(2, 1, initial.expect("Initial with token should have been captured"));
    world.run(RTT);
    assert_eq!(
        (world.end(1).transport.acceptor.half_open(), world.end(1).transport.counters().refusals),
        (0, 1)
    );
}

#[test]
fn backpressured_lane_does_not_block_other_lanes() {
    let mut world = World::pair();
    world.end(2).blocked_lanes.insert(Lane::Records);
    let frame = vec![3; 30_000];
    // Send more than the connection-level flow control window.
    for _ in 0..40 {
        world.frame(1, 2, Lane::Records, &frame);
        world.run(Duration::from_millis(100));
    }
    world.frame(1, 2, Lane::Urgent, b"urgent");
    world.frame(1, 2, Lane::Sync, b"sync");
    world.until(|world| world.end(2).frames.len() == 2);
    assert!(world.end(2).transport.lanes().has_deferred());
    world.run(Duration::from_secs(10));
    assert_eq!(world.end(2).frames.len(), 2, "flow control should hold back the remaining frames");
    world.end(2).blocked_lanes.clear();
    world.end(2).transport.retry_frames();
    world.until(|world| world.end(2).frames.len() == 42);
    assert_eq!(
        world.end(2).transport.lanes.wide(),
        0,
        "lane's enlarged window should be reclaimed"
    );
    assert!(!world.end(1).saw(&LinkEvent::Down { member: id(2) }));
}

#[test]
fn full_lane_does_not_block_window_updates() {
    let mut world = World::pair();
    world.end(2).blocked_lanes.insert(Lane::Records);
    let frame = vec![3; 30_000];

    let frames = STREAM_WINDOW as usize / frame.len() + 2;
    for lane in [Lane::Records, Lane::Sync] {
        for _ in 0..frames {
            world.frame(1, 2, lane, &frame);
            world.run(Duration::from_millis(100));
        }
    }
    world.until(|world| world.end(2).frames.len() == frames);
}

/// Returns a world in which peers without a valid certificate occupy all half-open slots with
/// stalled handshakes.
fn with_stalled_handshakes(hosts: impl Fn(u8) -> u8) -> World {
    let mut world = World::new(2);
    let attacker = identity(&authority(1), 40);
    for n in 40..120 {
        world.start_as(n, &attacker);
        world.deaf.insert(n);
        world.hosts.insert(n, hosts(n));
        world.dial(n, 1);
        world.run(Duration::from_millis(10));
    }
    assert_eq!(world.end(1).transport.acceptor.half_open(), HALF_OPEN_MAX);
    world
}

#[test]
fn all_members_can_dial_one_member_at_once() {
    let callers = 2..=150;
    let mut world = World::new(*callers.end());
    for n in callers.clone() {
        world.end(1).transport.acceptor().set_member_addrs(id(n), vec![addr(n)], true);
        world.dial(n, 1);
    }

    world.until(|world| callers.clone().all(|n| world.linked(n, 1)));
    assert_eq!(world.end(1).transport.counters().refusals, 0);
}

#[test]
fn stalled_handshakes_from_one_host_do_not_block_peers() {
    let mut world = with_stalled_handshakes(|_| 40);
    world.dial(2, 1);
    let before = world.now;
    world.until(|world| !world.end(2).link_states(id(1)).is_empty());
    assert_eq!(world.end(2).link_states(id(1)), [true]);
    assert!(world.now.since(before) < Duration::from_millis(50), "link should come up immediately");
    assert!(world.end(1).transport.counters().accepts_displaced > 0);
}

#[test]
fn stalled_handshakes_from_multi_address_host_do_not_block_peers() {
    let mut world = with_stalled_handshakes(|_| MANY_ADDRS);
    world.dial(2, 1);
    let before = world.now;
    world.until(|world| !world.end(2).link_states(id(1)).is_empty());
    assert_eq!(world.end(2).link_states(id(1)), [true]);
    assert!(world.now.since(before) < Duration::from_millis(50), "link should come up immediately");
}

#[test]
fn stalled_handshakes_from_many_hosts_are_evicted_after_timeout() {
    let mut world = with_stalled_handshakes(|n| n);
    world.run(HALF_OPEN_GRACE);
    world.dial(2, 1);
    world.until(|world| !world.end(2).link_states(id(1)).is_empty());
    assert_eq!(world.end(2).link_states(id(1)), [true]);
}

/// Quinn retains a failed handshake for a period that depends on the peer's round-trip time and
/// delays.
#[test]
fn failed_handshakes_count_as_half_open_until_drained() {
    let mut world = World::new(2);
    world.rtt = Duration::from_millis(500);
    let attacker = identity(&authority(1), 40);
    for n in 40..190 {
        world.start_as(n, &attacker);
        world.dial(n, 1);
        world.run(Duration::from_millis(40));
        let transport = &world.end(1).transport;
        assert!(transport.endpoint.open_connections() <= HALF_OPEN_MAX, "{:?}", transport.queues());
    }
    let counters = world.end(1).transport.counters();
    assert!(counters.retries > 0, "address validation should be required: {counters:?}");
    world.dial(2, 1);
    world.until(|world| !world.end(2).link_states(id(1)).is_empty());
    assert_eq!(world.end(2).link_states(id(1)), [true]);
}

#[test]
fn spoofed_packets_do_not_lock_out_spoofed_host() {
    let mut world = World::new(3);
    world.dial(3, 1);
    world.settle();
    let (_, _, mut initial) = world.wire.pop_first().expect("dial should send a packet").1;
    *initial.last_mut().expect("packet should not be empty") ^= 1;
    for _ in 0..2_000 {
        world.inject(2, 1, initial.clone());
        world.run(Duration::from_millis(2));
    }
    let before = world.now;
    world.dial(2, 1);
    world.until(|world| world.linked(1, 2));
    assert!(world.now.since(before) < Duration::from_millis(50), "link should come up immediately");
}

/// Members with a valid certificate can also flood a peer with dials. A handshake is far more
/// expensive in CPU time than in bandwidth.
#[test]
#[ignore = "slow; run by .ci/run"]
fn dial_flood_is_rate_limited_without_blocking_other_peers() {
    let mut world = World::new(2);
    let before = world.now;
    while world.now.since(before) < Duration::from_secs(10) {
        world.start(3);
        world.dial(3, 1);
        world.run(Duration::from_millis(10));
    }
    let refills =
        |every: Duration| (Duration::from_secs(10).as_millis() / every.as_millis()) as u32;
    let limit = ACCEPTS_PER_HOST
        + refills(ACCEPT_REFILL_PER_HOST)
        + UNVALIDATED_BURST
        + refills(UNVALIDATED_REFILL);
    let accepted = world.end(1).transport.connections.generations();
    assert!(accepted <= limit + 1 && accepted > limit / 2, "{accepted} of 1,000");
    let before = world.now;
    world.dial(2, 1);
    world.until(|world| world.linked(1, 2));
    assert!(world.now.since(before) < Duration::from_millis(50), "link should come up immediately");
}

#[test]
fn ping_flood_does_not_starve_other_peers() {
    let mut world = World::new(3);
    world.dial(1, 2);
    world.dial(1, 3);
    world.until(|world| world.linked(1, 2) && world.linked(1, 3));
    let before = world.now;
    for round in 0..2000 {
        for _ in 0..5 {
            world.ping(2, 1, &[1; 26]);
        }
        if round % 100 == 0 {
            world.ping(3, 1, &[1; 26]);
        }
        world.run(Duration::from_millis(1));
    }
    let pings_from = |world: &mut World, n: u8| {
        let is_match =
            |event: &LinkEvent| matches!(event, LinkEvent::Datagram { from, .. } if *from == id(n));
        world.end(1).events.iter().filter(|(_, event)| is_match(event)).count() as u64
    };
    world.run(Duration::from_millis(10));
    let limit = PING_LIMIT.burst + PING_LIMIT.tokens * world.now.since(before).as_secs() + 1;
    let (flood, correct) = (pings_from(&mut world, 2), pings_from(&mut world, 3));
    assert!(flood <= limit && flood > limit / 2, "{flood} of 10,000");
    assert_eq!(correct, 20);
}

#[test]
fn changes_of_address_are_limited_per_link_and_recover() {
    let mut world = World::pair();
    let move_to = |world: &mut World, host: u8| {
        world.hosts.insert(1, host);
        world.ping(1, 2, &[1; 26]);
        world.run(RTT * 4);

        let moved = SocketAddr::new(addr(host).ip(), 8001);
        world.end(2).transport.member_at(moved) == Some(id(1))
    };

    let followed = (100..120).filter(|host| move_to(&mut world, *host)).count();
    assert_eq!(followed as u64, MIGRATIONS_BURST);

    world.run(MIGRATION_REFILL);
    assert!(move_to(&mut world, 119));
}
