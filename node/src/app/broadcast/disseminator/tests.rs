//! Broadcast tests with a few members over real links, in virtual time.

use super::*;
use crate::transport::tests::world::{End, RTT, World, id};
use ifrit_core::BROADCAST_MAX;
use ifrit_core::records::SeriesId;

/// Creates members arranged in a ring, each linked to the next.
fn ring(members: u8) -> World {
    let mut world = World::new(members);
    let next = |n: u8| n % members + 1;
    for n in 1..=members {
        world.end(n).view.ring_neighbours.push(next(n));
        world.end(next(n)).view.ring_neighbours.push(n);
    }
    for n in 1..=members {
        world.dial(n, next(n));
    }
    world.until(|world| (1..=members).all(|n| world.linked(n, next(n))));
    world
}

/// Opens a broadcast stream to member 1, bypassing the local disseminator.
fn open_broadcast_stream(end: &mut End) -> Option<StreamKey> {
    let key = end.transport.open_stream(&id(1))?;
    end.transport.stream(key).write(&[stream_type::BROADCAST]).ok()?;
    end.app.streams.insert(key, Owner::Broadcast(id(1)));
    Some(key)
}

fn publish(world: &mut World, n: u8, bytes: &[u8]) -> u64 {
    let crate::app::Session { parts, io } = &mut world.session(n);
    let published = parts.disseminator.publish(io, &Topic::default(), bytes);
    published.expect("broadcast should be within the rate limit")
}

/// Returns the sequence numbers and bodies of the broadcasts that member `n` has received from an
/// author.
fn received(world: &mut World, n: u8, sender: u8) -> Vec<(u64, Vec<u8>)> {
    let broadcast = |event: &NodeEvent| match event {
        NodeEvent::Broadcast(Broadcast::Message { author, sequence, body, .. })
            if *author == id(sender) =>
        {
            Some((*sequence, body.to_vec()))
        }
        _ => None,
    };
    world.end(n).app_events.iter().filter_map(broadcast).collect()
}

fn numbered(count: u64) -> Vec<(u64, Vec<u8>)> {
    (0..count).map(|n| (n, n.to_be_bytes().to_vec())).collect()
}

fn run_until_delivered(world: &mut World, author: u8, count: u64) {
    let members: Vec<u8> = world.ends.keys().copied().filter(|n| *n != author).collect();
    world.until(|world| members.iter().all(|n| received(world, *n, author).len() as u64 == count));
    for n in members {
        assert_eq!(received(world, n, author), numbered(count), "member {n}");
    }
}

#[test]
fn next_generation_skips_own_broadcasts_that_were_sent_while_draining() {
    let mut world = ring(3);
    publish(&mut world, 1, b"before");
    world.session(1).drain();
    publish(&mut world, 1, b"while draining");
    publish(&mut world, 2, b"for the next generation");
    world.run(Duration::from_secs(5));

    let now = world.at();
    let disseminator = &world.end(1).app.parts.disseminator;
    let mut next_generation =
        Disseminator::new(disseminator.signer.clone(), disseminator.capacity()).broadcasts;
    next_generation.restore(now, &disseminator.delivered(), false);

    let skipped = next_generation.store.positions().map(|at| (at.series_id.author, at.next));
    assert_eq!(Vec::from_iter(skipped), [(id(1), 2)]);
}

#[test]
fn broadcast_size_limit_is_enforced() {
    let mut world = ring(3);
    publish(&mut world, 1, &[]);
    publish(&mut world, 1, &vec![7; BROADCAST_MAX]);
    world.until(|world| received(world, 3, 1).len() == 2);
    assert_eq!(received(&mut world, 3, 1)[1].1, vec![7; BROADCAST_MAX]);
    let id = world.session(1).broadcast(Topic::default(), vec![7; BROADCAST_MAX + 1].into());
    let result = Err(BroadcastError::TooLarge { limit: BROADCAST_MAX });
    assert_eq!(world.end(1).app.next_event(), Some(NodeEvent::Published { id, result }));
}

#[test]
fn malformed_frames_do_not_disrupt_link_or_delivery() {
    let mut world = ring(4);
    publish(&mut world, 1, &0u64.to_be_bytes());
    run_until_delivered(&mut world, 1, 1);
    // Member 2 sends malformed frames to member 1 on a broadcast stream.
    let end = world.end(2);
    let key = end.app.parts.disseminator.neighbours[&id(1)].local.stream;
    let key = key.or_else(|| open_broadcast_stream(end));
    let junk = [&[2][..], &[0xff; 300]].concat();
    end.transport
        .stream(key.expect("stream should be open"))
        .write(&junk)
        .expect("write should succeed");
    world.settle();
    world.until(|world| world.end(1).app.counters().broadcast_garbage == 1);
    assert!(world.linked(1, 2), "link should stay up");
    publish(&mut world, 1, &1u64.to_be_bytes());
    run_until_delivered(&mut world, 1, 2);
}

#[test]
fn refused_stream_is_retried_until_peer_is_neighbour() {
    let mut world = World::new(2);
    world.end(1).view.ring_neighbours.push(2);
    world.dial(1, 2);
    world.until(|world| world.linked(1, 2));
    publish(&mut world, 1, &0u64.to_be_bytes());
    world.run(Duration::from_secs(10));
    assert!(world.end(2).app.counters().streams_refused > 0);
    assert_eq!(received(&mut world, 2, 1), []);
    world.end(2).view.ring_neighbours.push(1);
    run_until_delivered(&mut world, 1, 1);
}

/// Each side refuses the other's stream during its own backoff, which must not cause a livelock.
#[test]
fn neighbours_reconnect_after_staggered_disconnects() {
    let mut world = ring(2);
    let gossip_time = world.end(1).app.parts.disseminator.gossip_time;
    for n in [1, 2] {
        let now = world.at();
        let end = world.end(n);
        end.session(now).with(|parts, io| parts.disseminator.disconnect(id(3 - n), io));
        world.run(gossip_time / 2);
    }
    for n in [1, 2] {
        publish(&mut world, n, &0u64.to_be_bytes());
    }
    let before = world.now;
    run_until_delivered(&mut world, 1, 1);
    run_until_delivered(&mut world, 2, 1);
    assert!(
        world.now.since(before) < Duration::from_secs(20),
        "should reconnect by the next neighbour refresh"
    );
}

#[test]
fn stream_churn_triggers_at_most_two_resyncs_per_gossip_time() {
    let mut world = ring(2);
    publish(&mut world, 1, &0u64.to_be_bytes());
    run_until_delivered(&mut world, 1, 1);
    let (gossip_time, before) = (world.end(1).app.parts.disseminator.gossip_time, world.now);
    let mut opened = 0;
    while world.now.since(before) < gossip_time {
        let end = world.end(2);
        let key = open_broadcast_stream(end);
        if let Some(key) = key {
            opened += 1;
            // The stream may have been refused already.
            end.transport.stream(key).write(&BroadcastFrame::Again.encode()).ok();
            world.settle();
            world.run(RTT);
            let end = world.end(2);
            end.app.streams.remove(key);
            end.transport.stream(key).abandon(Reset::Dropped);
        }
        world.settle();
        world.run(RTT);
    }
    let refused = world.end(1).app.counters().streams_refused;
    assert!(opened > 10 && opened - refused <= 3, "{refused} of {opened} streams were refused");
}

#[test]
fn pull_of_unavailable_broadcasts_gets_single_response() {
    let mut world = ring(2);
    publish(&mut world, 1, &0u64.to_be_bytes());
    run_until_delivered(&mut world, 1, 1);
    let at = world.at();
    let (now, end) = (at.mono, world.end(1));
    let validator = ViewValidator { view: &end.view, now: at, cluster: *end.app.signer.cluster() };
    let broadcasts = &mut end.app.parts.disseminator.broadcasts;
    let mut responses = Vec::new();
    for author in [1, 9] {
        let series_id = SeriesId { author: id(author), generation: 8, topic: [0; 8] };
        broadcasts.receive(
            now,
            id(2),
            BroadcastFrame::Pull { series_id, first: 5, next: 65 },
            &validator,
        );
        responses.extend(std::iter::from_fn(|| broadcasts.next_content(now, &id(2))));
    }
    let is_range = |frame: &BroadcastFrame| matches!(frame, BroadcastFrame::Range { .. });
    assert!(responses.len() == 2 && responses.iter().all(is_range), "{responses:?}");
}

/// The neighbour never drops a stream itself, and opens a new one as soon as member 1 closes an
/// earlier one.
#[test]
fn extra_streams_trigger_at_most_two_resyncs_per_gossip_time() {
    let mut world = ring(2);
    publish(&mut world, 1, &0u64.to_be_bytes());
    run_until_delivered(&mut world, 1, 1);
    let (gossip_time, before) = (world.end(1).app.parts.disseminator.gossip_time, world.now);
    let (mut opened, mut open) = (0, Vec::new());
    while world.now.since(before) < gossip_time {
        let links = &mut world.end(2).transport;
        if let Some(key) = links.open_stream(&id(1)) {
            opened += 1;
            open.push(key);
            let hello = [&[stream_type::BROADCAST][..], &BroadcastFrame::Again.encode()].concat();
            assert_eq!(links.stream(key).write(&hello), Ok(hello.len()));
        }
        // Each stream that member 1 closes frees up stream credit.
        let ended = open.extract_if(.., |key| links.stream(*key).stopped().is_some());
        for key in ended.collect::<Vec<_>>() {
            links.stream(key).abandon(Reset::Dropped);
        }
        world.settle();
        world.run(RTT);
    }
    let refused = world.end(1).app.counters().streams_refused;
    // Both the initial stream and the first extra stream are accepted.
    assert!(opened > 10 && opened - refused <= 4, "{refused} of {opened} streams were refused");
}

#[test]
fn stream_credit_does_not_trigger_neighbour_refresh() {
    let mut world = ring(2);
    let now = world.at();
    let end = world.end(1);
    end.app.parts.disseminator.refresh_at = Mono::NEVER;
    end.session(now).on_link_event(&crate::transport::LinkEvent::Available { member: id(2) });
    assert_eq!(end.app.parts.disseminator.refresh_at, Mono::NEVER);
}
