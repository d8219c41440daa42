//! Tests of link establishment, frame and ping delivery, and teardown.

use super::world::*;
use crate::{
    limits::{CONTACTS_MAX, DIAL_PROBES, DIALS_MAX},
    transport::{DialToken, LinkEvent},
};
use ifrit_core::{DisconnectReason, Lane, LinkError};
use std::time::Duration;

#[test]
fn link_comes_up_at_both_ends() {
    let mut world = World::pair();
    assert_eq!(world.end(1).link_states(id(2)), [true]);
    assert_eq!(world.end(2).link_states(id(1)), [true]);
    let certificate = identity(&world.authority, 2).certificate.der().to_vec();
    assert!(world.end(1).saw(&LinkEvent::Up { member: id(2), certificate }));
    let up = |event: &LinkEvent| matches!(event, LinkEvent::Up { .. });
    let (dialer, acceptor) = (world.end(1).time_of(up), world.end(2).time_of(up));
    assert!(
        dialer > acceptor,
        "dialer should wait for the acceptor's confirmation: {dialer:?} {acceptor:?}"
    );
}

#[test]
fn frames_of_all_lanes_arrive_in_order() {
    let mut world = World::pair();
    for n in 0..50_u8 {
        for lane in Lane::ALL {
            world.frame(1, 2, lane, &[n; 300]);
            world.frame(2, 1, lane, &[n; 3]);
        }
    }
    let count = 50 * Lane::ALL.len();
    world.until(|world| world.end(2).frames.len() == count && world.end(1).frames.len() == count);
    for lane in Lane::ALL {
        let seen = world.end(2).frames.iter().filter(|frame| frame.lane == lane);
        let seen: Vec<_> = seen.map(|frame| (frame.from, frame.bytes.clone())).collect();
        assert_eq!(seen, (0..50).map(|n| (id(1), vec![n; 300])).collect::<Vec<_>>());
    }
}

#[test]
fn written_bytes_are_reported_exactly_once() {
    let mut world = World::pair();
    for n in 0..20_u8 {
        world.frame(1, 2, Lane::Records, &vec![n; 10_000]);
    }
    world.until(|world| world.end(2).frames.len() == 20);
    let written = |event: &LinkEvent| match event {
        LinkEvent::Written { member, lane: Lane::Records, bytes } if *member == id(2) => {
            u64::from(*bytes)
        }
        _ => 0,
    };
    assert_eq!(world.end(1).events.iter().map(|(_, event)| written(event)).sum::<u64>(), 200_000);
}

#[test]
fn ping_is_delivered_and_ack_is_reported() {
    let mut world = World::pair();
    assert!(world.ping(1, 2, b"ping"));
    let ping = LinkEvent::Datagram { from: id(1), bytes: b"ping".to_vec() };
    world.until(|world| world.end(2).saw(&ping));
    let is_acked = |event: &LinkEvent| matches!(event, LinkEvent::Acked { round_trip, .. } if (RTT..RTT * 2).contains(round_trip));
    world.until(|world| world.end(1).time_of(is_acked).is_some());
    assert!(!world.ping(1, 3, b"ping"), "ping should fail without a link");
}

#[test]
fn unanswered_ping_is_acked_immediately_and_leaves_no_timer() {
    let mut world = World::pair();
    world.run(Duration::from_secs(1));
    let before = world.now;
    assert!(world.ping(1, 2, b"ping"));
    world.until(|world| {
        world.end(1).time_of(|event| matches!(event, LinkEvent::Acked { .. })).is_some()
    });
    assert_eq!(world.now.since(before), RTT);
    for n in [1, 2] {
        let next = world.end(n).transport.deadline().expect("idle timer should be set");
        assert!(
            next > world.now + Duration::from_secs(30),
            "spurious wake-up scheduled for member {n}"
        );
    }
}

#[test]
fn close_is_reported_only_to_remote_end() {
    let mut world = World::pair();
    let now = world.at();
    world.end(1).transport.close(now, id(2), DisconnectReason::Drained);
    world.until(|world| world.end(2).link_states(id(1)) == [true, false]);
    assert_eq!(world.end(1).link_states(id(2)), [true]);
    world.run(Duration::from_secs(5));
    assert_eq!(world.end(1).transport.counters().links, 0);
    world.dial(2, 1);
    world.until(|world| world.linked(1, 2));
}

#[test]
fn frames_sent_before_close_are_delivered() {
    let mut world = World::pair();
    world.frame(1, 2, Lane::Urgent, b"I leave");
    world.settle();
    let now = world.at();
    world.end(1).transport.close(now, id(2), DisconnectReason::Leaving);
    world.until(|world| world.end(2).link_states(id(1)) == [true, false]);
    assert_eq!(world.end(2).frames.len(), 1);
}

#[test]
fn simultaneous_dials_keep_lower_id_link_without_flapping() {
    for skew_ms in 0..12 {
        for first in [1, 2] {
            let mut world = World::new(2);
            world.dial(first, 3 - first);
            world.run(Duration::from_millis(skew_ms));
            world.dial(3 - first, first);
            world.until(|world| world.linked(1, 2));
            world.run(Duration::from_secs(15));
            assert_eq!(world.end(1).link_states(id(2)), [true], "skew {skew_ms} ms, {first} first");
            assert_eq!(world.end(2).link_states(id(1)), [true], "skew {skew_ms} ms, {first} first");
            world.frame(1, 2, Lane::Sync, b"there");
            world.frame(2, 1, Lane::Sync, b"back");
            world.until(|world| world.end(1).frames.len() + world.end(2).frames.len() == 2);
            for n in [1, 2] {
                let transport = &world.end(n).transport;
                assert_eq!(transport.counters().links, 1);
                assert_eq!(
                    transport.endpoint.open_connections(),
                    1,
                    "skew {skew_ms} ms, {first} first"
                );
            }
        }
    }
}

#[test]
fn abandoning_a_dial_closes_no_link_that_the_peer_has_accepted() {
    // The second path is far slower than the transport is told to expect.
    let delays = |scale: u32| (0..12).map(move |ms| (RTT * scale, ms * u64::from(scale)));
    for (rtt, delay_ms) in delays(1).chain(delays(200)) {
        for is_mutual in [false, true] {
            let mut world = World::new(2);
            world.rtt = rtt;
            world.dial(1, 2);
            if is_mutual {
                world.dial(2, 1);
            }
            world.run(Duration::from_millis(delay_ms));

            if world.end(1).link_states(id(2)).is_empty() {
                let now = world.at();
                world.end(1).transport.abandon(now, id(2), DisconnectReason::Outdated, RTT * 2);
                world.dial(1, 2);
            }
            world.run(Duration::from_secs(15));

            assert_eq!(world.end(1).link_states(id(2)), [true], "{delay_ms} ms, {is_mutual}");
            assert_eq!(world.end(2).link_states(id(1)), [true], "{delay_ms} ms, {is_mutual}");
        }
    }
}

#[test]
fn simultaneous_dials_agree_under_loss() {
    for round in 0..20 {
        let mut world = World::new(2);
        world.loss = 20;
        world.run(Duration::from_millis(round));
        world.dial(1, 2);
        world.dial(2, 1);
        world.run(Duration::from_secs(40));
        world.until(|world| world.linked(1, 2));
        world.frame(1, 2, Lane::Records, b"there");
        world.frame(2, 1, Lane::Records, b"back");
        world.until(|world| world.end(1).frames.len() + world.end(2).frames.len() == 2);
    }
}

#[test]
fn peer_restart_is_detected_in_one_round_trip() {
    for (old, new) in [(1, 2), (2, 1)] {
        let mut world = World::pair();
        world.run(Duration::from_secs(1));
        world.start(old);
        let before = world.now;
        world.ping(new, old, b"are you there");
        world.until(|world| world.end(new).link_states(id(old)) == [true, false]);
        assert!(world.now.since(before) <= RTT, "{:?}", world.now.since(before));
    }
}

#[test]
fn dial_from_restarted_peer_replaces_old_link() {
    for (old, new) in [(1, 2), (2, 1)] {
        let mut world = World::pair();
        world.run(Duration::from_secs(1));
        world.start(old);
        let before = world.now;
        world.dial(old, new);
        world.until(|world| world.linked(1, 2));
        assert!(world.now.since(before) <= RTT * 4, "{:?}", world.now.since(before));
        assert_eq!(world.end(new).link_states(id(old)), [true, false, true]);
    }
}

#[test]
fn peer_restarted_at_new_address_replaces_old_link() {
    let mut world = World::pair();
    // Member 1 restarts at a new address, and its old address no longer responds.
    world.ends.remove(&1);
    let identity = identity(&world.authority, 1);
    world.start_as(3, &identity);
    world.dial(3, 2);
    world.until(|world| world.end(2).link_states(id(1)) == [true, false, true]);
    world.until(|world| world.end(3).link_states(id(2)) == [true]);
}

#[test]
fn peer_restarted_at_new_address_can_dial_by_id_and_address() {
    for seed_first in [true, false] {
        let mut world = World::pair();
        world.ends.remove(&1);
        let identity = identity(&world.authority, 1);
        world.start_as(3, &identity);
        let now = world.at();
        let transport = &mut world.end(3).transport;
        if seed_first {
            transport.dial_addr(now, DialToken::Request(7), addr(2));
            transport.dial(now, id(2), addr(2));
        } else {
            transport.dial(now, id(2), addr(2));
            transport.dial_addr(now, DialToken::Request(7), addr(2));
        }
        world.until(|world| {
            world.end(3).saw(&LinkEvent::AddrUp { token: DialToken::Request(7), member: id(2) })
        });
        world.run(Duration::from_secs(5));
        assert_eq!(world.end(3).link_states(id(2)), [true], "seed first: {seed_first}");
        assert_eq!(world.end(3).time_of(|event| matches!(event, LinkEvent::AddrDown { .. })), None);
        assert_eq!(world.end(2).link_states(id(1)), [true, false, true]);
    }
}

#[test]
fn seed_dial_reports_responding_member() {
    let mut world = World::new(2);
    let now = world.at();
    world.end(1).transport.dial_addr(now, DialToken::Request(7), addr(2));
    let up = LinkEvent::AddrUp { token: DialToken::Request(7), member: id(2) };
    world.until(|world| world.end(1).saw(&up));
    assert!(world.linked(1, 2));
    world.end(1).events.clear();
    let now = world.at();
    world.end(1).transport.dial_addr(now, DialToken::Request(7), addr(2));
    world.until(|world| world.end(1).saw(&up));
    world.run(Duration::from_secs(15));
    assert!(world.end(1).link_states(id(2)).is_empty(), "existing link should be kept");
    assert_eq!(world.end(2).link_states(id(1)), [true]);
    assert_eq!(world.end(2).transport.endpoint.open_connections(), 1);
}

#[test]
fn dial_to_self_fails() {
    let mut world = World::new(1);
    world.dial(1, 1);
    world.until(|world| world.end(1).link_states(id(1)) == [false]);
    let now = world.at();
    world.end(1).transport.dial_addr(now, DialToken::Request(0), addr(1));
    let failed =
        LinkEvent::AddrDown { token: DialToken::Request(0), error: LinkError::Authentication };
    world.until(|world| world.end(1).saw(&failed));
    assert_eq!(world.end(1).link_states(id(1)), [false]);
}

#[test]
fn unanswered_dial_times_out() {
    let mut world = World::new(1);
    world.dial(1, 9);
    world.until(|world| !world.end(1).link_states(id(9)).is_empty());
    assert_eq!(world.end(1).link_states(id(9)), [false]);
    assert_eq!(world.now.since(ifrit_core::Mono::ORIGIN), crate::limits::HANDSHAKE_TIMEOUT);
}

#[test]
fn unreachable_seed_is_probed_before_redial() {
    let mut world = World::new(2);
    world.blackholed.insert(2);
    let dial_bytes = |world: &mut World| {
        let now = world.at();
        let sent = world.end(1).transport.counters().bytes_out;
        world.end(1).events.clear();
        world.end(1).transport.dial_addr(now, DialToken::Request(0), addr(2));

        world.until(|world| !world.end(1).events.is_empty());
        world.end(1).transport.counters().bytes_out - sent
    };

    assert!(dial_bytes(&mut world) > 6_000, "first dial should attempt a full handshake");
    for _ in 0..3 {
        assert_eq!(dial_bytes(&mut world), u64::from(DIAL_PROBES) * 16);
    }

    world.blackholed.clear();
    let before = world.now;
    dial_bytes(&mut world);
    assert!(world.linked(1, 2));
    assert!(world.now.since(before) <= RTT * 4, "{:?}", world.now.since(before));
}

#[test]
fn first_link_ends_the_dials_to_other_addresses() {
    let mut world = World::new(2);
    let now = world.at();
    world.end(1).transport.dial(now, id(2), addr(77));
    world.dial(1, 2);

    world.run(Duration::from_secs(15));
    assert_eq!(world.end(1).link_states(id(2)), [true]);
    assert_eq!(world.end(1).transport.endpoint.open_connections(), 1);
}

#[test]
fn silent_dial_does_not_delay_an_incoming_link() {
    let mut world = World::new(2);
    let now = world.at();
    world.end(1).transport.dial(now, id(2), addr(77));
    world.dial(2, 1);

    world.run(RTT * 3);
    assert!(world.linked(1, 2));
}

#[test]
fn dead_contacts_do_not_delay_dial_to_live_contact() {
    let mut world = World::new(2);
    let (now, start) = (world.at(), world.now);
    for seed in 1..CONTACTS_MAX as u8 {
        world.end(1).transport.dial_addr(now, DialToken::Request(seed.into()), addr(10 + seed));
    }
    world.end(1).transport.dial_addr(now, DialToken::Request(0), addr(2));
    world.until(|world| world.linked(1, 2));
    assert!(world.now.since(start) < Duration::from_millis(300), "{:?}", world.now.since(start));
}

#[test]
fn stalled_handshakes_do_not_block_dial_queue() {
    let last = DIALS_MAX as u8 + 2;
    let mut world = World::new(last);
    for staller in 2..last {
        // This peer only ever responds with a Retry packet.
        world.end(staller).transport.acceptor().require_validation(ifrit_core::Mono::ORIGIN);
        world.dial(1, staller);
    }
    world.dial(1, last);
    world.until(|world| {
        (2..last).all(|staller| world.end(staller).transport.counters().retries == 1)
    });
    world.deaf.extend(2..last);
    world.until(|world| world.linked(1, last));
    assert!(
        world.now.since(ifrit_core::Mono::ORIGIN) <= crate::limits::DIAL_SLOT_TIMEOUT + RTT * 4
    );
}

#[test]
fn idle_link_times_out() {
    let mut world = World::pair();
    world.blackholed.insert(2);
    world.until(|world| world.end(1).link_states(id(2)) == [true, false]);
    assert!(
        world.now.since(ifrit_core::Mono::ORIGIN)
            <= crate::limits::IDLE_TIMEOUT + Duration::from_secs(1)
    );
}

#[test]
fn address_change_keeps_outgoing_links() {
    let mut world = World::pair();
    let end = world.ends.remove(&1).expect("member should be running");
    world.ends.insert(5, end);
    let now = world.at();
    world.end(5).transport.on_local_address_changed(now);
    world.frame(5, 2, Lane::Records, b"from elsewhere");
    world.until(|world| world.end(2).frames.len() == 1);
    world.frame(2, 1, Lane::Records, b"to elsewhere");
    world.until(|world| world.end(5).frames.len() == 1);
    assert_eq!(world.end(2).link_states(id(1)), [true]);
}

#[test]
fn address_change_closes_incoming_links() {
    let mut world = World::pair();
    let end = world.ends.remove(&2).expect("member should be running");
    world.ends.insert(5, end);
    let now = world.at();
    world.end(5).transport.on_local_address_changed(now);
    world.until(|world| world.end(5).link_states(id(1)) == [true, false]);
    world.dial(5, 1);
    world.until(|world| world.end(1).link_states(id(2)) == [true, false, true]);
    world.until(|world| world.end(5).link_states(id(1)) == [true, false, true]);
    assert!(world.now.since(ifrit_core::Mono::ORIGIN) < Duration::from_secs(5), "{:?}", world.now);
}

#[test]
fn second_address_does_not_wait_behind_the_silent_addresses_of_other_members() {
    let mut world = World::new(2);
    let now = world.at();
    world.end(1).transport.dial(now, id(2), addr(77));
    for member in 3..=200 {
        world.end(1).transport.dial(now, id(member), addr(77));
    }

    world.dial(1, 2);
    world.until(|world| world.linked(1, 2));
    assert!(world.now.since(now.mono) < Duration::from_millis(100));
}
