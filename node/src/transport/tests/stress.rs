//! Tests under loss and congestion.

use super::world::*;
use crate::{limits::SEND_WINDOW, transport::LinkEvent};
use ifrit_core::Lane;
use std::time::Duration;

#[test]
fn frames_arrive_in_order_under_loss() {
    let mut world = World::new(2);
    world.loss = 20;
    world.dial(1, 2);
    world.until(|world| world.linked(1, 2));
    for n in 0..200_u8 {
        for lane in Lane::ALL {
            world.frame(1, 2, lane, &[n; 500]);
        }
    }
    world.until(|world| world.end(2).frames.len() == 200 * Lane::ALL.len());
    for lane in Lane::ALL {
        let seen = world.end(2).frames.iter().filter(|frame| frame.lane == lane);
        assert!(seen.map(|frame| frame.bytes[0]).eq(0..200));
    }
}

#[test]
fn pings_are_sent_under_congestion() {
    let mut world = World::pair();
    world.loss = 40;
    let mut sent = 0;
    for round in 0..300_u32 {
        if round % 10 == 0 && world.end(1).transport.is_up(&id(2)) {
            world.frame(1, 2, Lane::Records, &[1; 20_000]);
        }
        let before = world.end(1).transport.counters().packets_out;
        assert!(world.ping(1, 2, &round.to_be_bytes()), "ping {round} should be sent");
        assert_eq!(world.end(1).transport.counters().packets_out, before + 1);
        sent += 1;
        world.run(Duration::from_millis(200));
    }
    let pings =
        world.end(2).events.iter().filter(|(_, event)| matches!(event, LinkEvent::Datagram { .. }));
    let arrived = pings.count();
    assert!((130..=230).contains(&arrived), "{arrived} of {sent} at 40 % loss");
}

#[test]
fn pings_do_not_push_a_backlog_into_a_long_queue() {
    let mut world = World::pair();
    world.rtt = Duration::from_secs(3);
    world.frame(1, 2, Lane::Records, &[1; 60_000]);
    world.run(Duration::from_secs(4));

    let send_train = |world: &mut World| (0..14).filter(|_| world.ping(1, 2, b"ping")).count();
    assert_eq!(send_train(&mut world), 1);

    world.rtt = RTT;
    world.until(|world| !world.end(2).frames.is_empty());
    world.run(Duration::from_secs(3));
    world.frame(1, 2, Lane::Records, &[1; 60_000]);
    assert_eq!(send_train(&mut world), 14, "the queue has drained");
}

#[test]
fn pings_are_still_sent_to_dead_peer() {
    let mut world = World::pair();
    world.frame(1, 2, Lane::Records, &[1; 60_000]);
    world.settle();
    world.blackholed.insert(2);
    for round in 0..50 {
        assert!(world.ping(1, 2, b"ping"), "round {round}");
        world.run(Duration::from_millis(200));
    }
    assert!(world.end(1).time_of(|event| matches!(event, LinkEvent::Acked { .. })).is_none());
}

#[test]
fn urgent_frames_overtake_bulk_data() {
    let mut world = World::pair();
    for _ in 0..20 {
        world.frame(1, 2, Lane::Sync, &[7; 25_000]);
    }
    world.settle();
    world.frame(1, 2, Lane::Urgent, b"you are accused");
    let before = world.now;
    world.until(|world| world.end(2).frames.iter().any(|frame| frame.lane == Lane::Urgent));
    assert!(world.now.since(before) <= RTT * 2, "{:?}", world.now.since(before));
    assert!(world.end(2).frames.len() < 21, "bulk data should still be in flight");
}

#[test]
fn send_window_grows_only_on_a_long_path() {
    for (rtt, grows) in [(Duration::from_micros(200), false), (Duration::from_millis(20), true)] {
        let mut world = World::new(2);
        world.rtt = rtt;
        world.dial(1, 2);
        world.until(|world| world.linked(1, 2));

        for batch in 1..=20 {
            (0..16).for_each(|_| world.frame(1, 2, Lane::Sync, &[7; 30_000]));
            world.until(|world| world.end(2).frames.len() == 16 * batch);
        }

        let transport = &mut world.end(1).transport;
        let key = transport.open_stream(&id(2)).expect("link is up").link;
        let window = transport.connections.by_key(key).expect("link is up").send_queue().0.window();
        assert_eq!(window > SEND_WINDOW, grows, "{window} at {rtt:?}");
    }
}
