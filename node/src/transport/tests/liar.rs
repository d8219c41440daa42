//! Tests with a Byzantine peer that has a valid certificate and speaks QUIC correctly, but violates
//! the lane protocol.

use super::world::*;
use crate::{limits::*, transport::Link};
use ifrit_core::Lane;
use quinn_proto::{Dir, StreamId, VarInt};
use std::time::Duration;

/// Runs `f` with direct access to member 1's end of its link to member 2.
fn with_attacker_link<R>(world: &mut World, f: impl FnOnce(&mut Link) -> R) -> R {
    let transport = &mut world.end(1).transport;
    let slot = transport.active(&id(2)).expect("link should be up");
    let result = transport.connections.with(slot, f).expect("closure should not panic");
    transport.connections.mark_busy(slot);
    result
}

fn open(world: &mut World, dir: Dir, bytes: &[u8]) -> Option<StreamId> {
    with_attacker_link(world, |link| {
        let stream = link.quic().streams().open(dir)?;
        let written = link.quic().send_stream(stream).write(bytes);
        assert!(bytes.is_empty() || written == Ok(bytes.len()));
        Some(stream)
    })
}

/// Asserts that member 2 still receives frames from both the attacker and a third member.
fn assert_links_work(world: &mut World) {
    let before = world.end(2).frames.len();
    world.frame(1, 2, Lane::Sync, b"sync");
    world.frame(3, 2, Lane::Urgent, b"urgent");
    world.until(|world| world.end(2).frames.len() == before + 2);
    assert_eq!(world.end(2).link_states(id(1)), [true]);
    assert_eq!(world.end(2).transport.counters().panics, 0);
}

fn three_members() -> World {
    let mut world = World::new(3);
    world.dial(1, 2);
    world.dial(3, 2);
    world.until(|world| world.linked(1, 2) && world.linked(3, 2));
    world
}

#[test]
fn opening_lane_twice_closes_link() {
    let mut world = three_members();
    world.frame(1, 2, Lane::Records, b"first");
    world.until(|world| world.end(2).frames.len() == 1);
    open(&mut world, Dir::Uni, &[Lane::Records as u8]).expect("stream credit should be available");
    world.until(|world| world.end(2).link_states(id(1)) == [true, false]);
    assert_eq!(world.end(2).transport.counters().malformed, 1);
    let offenders: Vec<_> = world.end(2).offenders.iter().collect();
    assert_eq!(offenders, [(&id(1), crate::diagnostics::offenders::Offence::Framing, 1)]);
}

#[test]
fn finishing_or_resetting_lane_closes_link() {
    for reset in [true, false] {
        let mut world = three_members();
        let stream = open(&mut world, Dir::Uni, &[Lane::Records as u8])
            .expect("stream credit should be available");
        world.run(Duration::from_millis(50));
        with_attacker_link(&mut world, |link| {
            let mut stream = link.quic().send_stream(stream);
            if reset { stream.reset(VarInt::from_u32(0)).is_ok() } else { stream.finish().is_ok() }
        });
        world.until(|world| world.end(2).link_states(id(1)) == [true, false]);
    }
}

#[test]
fn flood_of_unknown_lanes_is_harmless() {
    let mut world = three_members();
    world.frame(1, 2, Lane::Sync, b"sync");
    let mut opened = 0;
    for kind in 0..2000_u32 {
        if let Some(stream) = open(&mut world, Dir::Uni, &[100 + (kind % 100) as u8; 50]) {
            opened += 1;
            world.run(RTT);
            with_attacker_link(&mut world, |link| {
                link.quic().send_stream(stream).reset(VarInt::from_u32(0)).is_ok()
            });
        }
        world.run(Duration::from_millis(1));
    }
    assert!(opened > 1000, "{opened}");
    assert_links_work(&mut world);
}

#[test]
fn idle_streams_are_bounded_by_stream_credit() {
    let mut world = three_members();
    world.frame(1, 2, Lane::Sync, b"sync");
    world.until(|world| world.end(2).frames.len() == 1);
    for _ in 0..1000 {
        open(&mut world, Dir::Bi, &[1]);
        world.run(Duration::from_millis(1));
    }
    let stored = world.end(2).app.stream_count();
    assert!(stored <= REQUESTS_PER_PEER / 2, "{stored}");
    assert_links_work(&mut world);
}

#[test]
fn abandoned_requests_leave_no_state() {
    let mut world = three_members();
    for _ in 0..3000 {
        if let Some(stream) = open(&mut world, Dir::Bi, &[1, 2, 3]) {
            with_attacker_link(&mut world, |link| {
                let _ = link.quic().send_stream(stream).reset(VarInt::from_u32(0));
                link.quic().recv_stream(stream).stop(VarInt::from_u32(0)).is_ok()
            });
        }
        world.run(Duration::from_micros(500));
    }
    world.run(Duration::from_secs(1));
    assert_eq!(world.end(2).app.stream_count(), 0);
    assert!(world.end(2).app_events.is_empty(), "{:?}", world.end(2).app_events.len());
    assert_links_work(&mut world);
}

#[test]
fn slow_or_incomplete_frame_blocks_only_its_lane() {
    let mut world = three_members();
    let length = 60_000_u32.to_be_bytes();
    let stream = open(&mut world, Dir::Uni, &[Lane::Records as u8])
        .expect("stream credit should be available");
    with_attacker_link(&mut world, |link| link.quic().send_stream(stream).write(&length).is_ok());
    for _ in 0..2000 {
        with_attacker_link(&mut world, |link| link.quic().send_stream(stream).write(&[7]).is_ok());
        world.run(Duration::from_micros(300));
    }
    assert!(world.end(2).frames.is_empty());
    assert_links_work(&mut world);
    // The frame is delivered once the remaining bytes arrive.
    let mut remaining = 58_000;
    while remaining > 0 {
        remaining -= with_attacker_link(&mut world, |link| {
            link.quic().send_stream(stream).write(&vec![7; remaining]).unwrap_or(0)
        });
        world.run(Duration::from_millis(5));
    }
    world.until(|world| world.end(2).frames.iter().any(|frame| frame.bytes == [7; 60_000]));
}

#[test]
fn datagrams_of_all_sizes_are_harmless() {
    let mut world = three_members();
    for size in 0..1150 {
        world.ping(1, 2, &vec![7; size]);
        world.run(Duration::from_millis(40));
    }
    assert!(world.end(2).transport.counters().pings_in > 1000);
    assert_links_work(&mut world);
}

#[test]
fn redial_flood_is_bounded_and_does_not_affect_other_links() {
    let mut world = three_members();
    // Member 1 restarts 300 times, changing its address each time.
    for n in 0..300_u32 {
        world.hosts.insert(1, (n % 200) as u8 + 20);
        world.start(1);
        world.dial(1, 2);
        world.run(Duration::from_millis(20));
    }
    let links = world.end(2).transport.connections.iter().count();
    assert!(links < 100, "{links} connections");
    assert!(world.end(2).transport.counters().links <= 2);
    world.run(Duration::from_secs(15));
    assert!(world.end(2).transport.connections.iter().count() <= 3);
    assert_eq!(world.end(2).link_states(id(3)), [true]);
}
