//! Tests of message stream windows over high-latency links, in virtual time.

use super::*;
use crate::{
    Topic,
    app::{App, NodeEvent, Parts, StreamEvent, streams::messages::StreamRead},
    transport::tests::world::{World, id},
};
use bytes::Bytes;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(30);

/// Connects two members over a path with a round trip of 100 ms.
fn long_path() -> World {
    let mut world = World::new(2);
    world.rtt = Duration::from_millis(100);
    world.dial(1, 2);
    world.until(|world| world.linked(1, 2));
    world
}

/// Opens a stream from member 1 to member 2, waits until it is accepted, and returns the id on each
/// side.
fn open_and_accept(world: &mut World) -> (StreamId, StreamId) {
    let incoming = |world: &mut World| -> Vec<StreamId> {
        let opened = |event: &NodeEvent| match event {
            NodeEvent::Stream(StreamEvent::Incoming { id, .. }) => Some(*id),
            _ => None,
        };
        world.end(2).app_events.iter().filter_map(opened).collect()
    };
    let (now, before) = (world.at(), incoming(world).len());
    let end = world.end(1);
    let local = end.session(now).open_stream(id(2), Topic::default(), LONG);
    let connected = NodeEvent::Stream(StreamEvent::Connected { id: local, result: Ok(()) });
    world.until(|world| world.end(1).app_events.contains(&connected));
    (local, incoming(world)[before])
}

fn write(world: &mut World, stream: StreamId, bytes: &[u8]) -> usize {
    world
        .session(1)
        .with(|parts, io| parts.messages.write(stream, &Bytes::copy_from_slice(bytes), 0, io))
        .expect("stream is open")
}

/// Reads all available data and returns the number of bytes read.
fn read(world: &mut World, stream: StreamId) -> usize {
    let (now, mut received) = (world.at(), Vec::new());
    let end = world.end(2);
    while let Ok(StreamRead::Bytes(_)) = end.session(now).with(|parts, io| {
        parts.messages.read(stream, &mut { usize::MAX }, usize::MAX, &mut received, io)
    }) {}
    received.len()
}

/// Transfers `bytes` bytes and returns the throughput in bytes per second.
fn transfer(world: &mut World, (local, remote): (StreamId, StreamId), bytes: usize) -> f64 {
    let chunk = vec![7; 1024 * 1024];
    let (before, mut written, mut received) = (world.now, 0, 0);
    world.until(|world| {
        while written < bytes {
            let more = write(world, local, &chunk[..chunk.len().min(bytes - written)]);
            written += more;
            if more == 0 {
                break;
            }
        }
        received += read(world, remote);
        world.settle();
        received == bytes
    });
    bytes as f64 / world.now.since(before).as_secs_f64()
}

/// Returns the credit granted in excess of the initial windows. Asserts that the totals match the
/// per-stream values.
fn extra_credit(app: &mut App) -> u64 {
    let ids: Vec<_> = (0..10_000).map(StreamId).collect();
    let windows = ids.iter().filter_map(|id| {
        app.parts.messages.window(*id).map(|window| window.size - STREAM_INITIAL_WINDOW)
    });
    let total = windows.sum();
    assert_eq!(total, app.parts.messages.credit.extra.all);
    assert_eq!(
        total,
        app.parts.messages.credit.links.values().map(|share| share.extra.all).sum::<u64>()
    );
    total
}

#[test]
fn single_stream_saturates_wide_area_link() {
    let mut world = long_path();
    let stream = open_and_accept(&mut world);
    // Let QUIC's slow start finish.
    transfer(&mut world, stream, 16_000_000);
    let rate = transfer(&mut world, stream, 50_000_000);
    println!("{:.1} MB/s at an RTT of {:?}", rate / 1e6, world.rtt);
    assert!(rate > 25e6, "{rate}");
    assert_eq!(extra_credit(&mut world.end(2).app), STREAM_WINDOW_MAX - STREAM_INITIAL_WINDOW);
}

#[test]
fn window_of_a_slow_stream_stays_small() {
    let mut world = long_path();
    let stream = open_and_accept(&mut world);

    for _ in 0..50 {
        transfer(&mut world, stream, 100_000);
        world.run(Duration::from_millis(100));
    }
    assert_eq!(extra_credit(&mut world.end(2).app), STREAM_BASE_WINDOW - STREAM_INITIAL_WINDOW);
}

#[test]
fn window_follows_the_rate_down_and_up_again() {
    let mut world = long_path();
    let stream = open_and_accept(&mut world);

    for _ in 0..2 {
        transfer(&mut world, stream, 20_000_000);
        assert_eq!(extra_credit(&mut world.end(2).app), STREAM_WINDOW_MAX - STREAM_INITIAL_WINDOW);

        for _ in 0..150 {
            transfer(&mut world, stream, 100_000);
            world.run(Duration::from_millis(100));
        }
        assert!(extra_credit(&mut world.end(2).app) < 2 * STREAM_BASE_WINDOW);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn idle_streams_with_large_windows_leave_credit_for_others() {
    let mut world = long_path();
    for _ in 0..16 {
        let stream = open_and_accept(&mut world);
        transfer(&mut world, stream, 8_000_000);

        let window = world.end(2).app.parts.messages.window(stream.1).expect("stream is open");
        assert!(window.size >= STREAM_BASE_WINDOW, "{window:?}");
    }
    assert!(extra_credit(&mut world.end(2).app) > 3 * STREAM_WINDOW_MAX);
}

#[test]
fn idle_streams_with_base_windows_leave_credit_for_a_large_one() {
    let mut world = long_path();
    for _ in 0..16 {
        let stream = open_and_accept(&mut world);
        transfer(&mut world, stream, 400_000);
    }

    let stream = open_and_accept(&mut world);
    transfer(&mut world, stream, 16_000_000);
    let window = world.end(2).app.parts.messages.window(stream.1).expect("stream is open");
    assert_eq!(window.size, STREAM_WINDOW_MAX);
}

#[test]
fn burst_after_a_pause_hardly_raises_the_read_rate() {
    const CHUNK: u64 = 1000;
    let (mut rate, mut now) = (ReadRate::default(), Mono::ORIGIN);

    // A window has eight chunks. The reader takes one chunk per second, but pauses at each position
    // in turn.
    for position in 0..8 {
        let delays = [1; 16].into_iter().chain([1].repeat(position)).chain([8]).chain([0; 7]);
        for delay in delays {
            now = now + Duration::from_secs(delay);
            rate.on_read(CHUNK, 8 * CHUNK, now);
            assert!(rate.get() <= 1.5 * CHUNK as f64, "{rate:?}");
        }
    }
    assert!(rate.get() > 0.0);
}

#[test]
fn unread_stream_buffers_only_initial_window() {
    let mut world = World::pair();
    let stream = open_and_accept(&mut world);
    let mut written = 0;
    for _ in 0..20 {
        written += write(&mut world, stream.0, &[7; 100_000]);
        world.run(LONG / 100);
    }
    assert_eq!(written as u64, STREAM_INITIAL_WINDOW);
    assert_eq!(extra_credit(&mut world.end(2).app), 0);
    // The transfer resumes once the application reads.
    assert_eq!(read(&mut world, stream.1) as u64, STREAM_INITIAL_WINDOW);
    transfer(&mut world, stream, 1_000_000);
}

#[test]
fn credit_per_peer_is_bounded_and_released() {
    let mut world = World::pair();
    let streams: Vec<_> = (0..40).map(|_| open_and_accept(&mut world)).collect();
    for stream in &streams {
        transfer(&mut world, *stream, 3_000_000);
        assert!(extra_credit(&mut world.end(2).app) <= STREAM_EXTRA_WINDOW_PER_PEER);
    }
    assert_eq!(extra_credit(&mut world.end(2).app), STREAM_EXTRA_WINDOW_PER_PEER);
    for (local, remote) in streams {
        let now = world.at();
        for (n, stream) in [(1, local), (2, remote)] {
            let end = world.end(n);
            end.session(now).with(|parts, io| parts.messages.reset(stream, 0, io));
            end.session(now).with(|parts, io| parts.messages.stop(stream, 0, io));
        }
    }
    world.settle();
    assert_eq!(extra_credit(&mut world.end(2).app), 0);
}

#[test]
fn peer_exceeding_credit_stalls_only_itself() {
    let mut world = World::pair();
    let stream = open_and_accept(&mut world);
    let end = world.end(1);
    end.app.parts.messages.window(stream.0).expect("stream is open").limit = u64::MAX;
    for _ in 0..20 {
        write(&mut world, stream.0, &[7; 1_000_000]);
        world.run(LONG / 100);
    }
    // The receiver buffers at most the link's window, plus overhead.
    let limit = (u64::from(LINK_WINDOW) + STREAM_INITIAL_WINDOW * 5 / 4) * 11 / 10;
    let bytes_in = world.end(2).transport.counters().bytes_in;
    assert!((u64::from(LINK_WINDOW)..limit).contains(&bytes_in), "{bytes_in}");
    // All buffered data is still readable.
    while read(&mut world, stream.1) > 0 {
        world.run(LONG / 100);
    }
    transfer(&mut world, stream, 1_000_000);
}

#[test]
fn closed_streams_leave_a_peer_no_credit() {
    let mut world = World::pair();
    for _ in 0..8 {
        let (near, far) = open_and_accept(&mut world);
        for (member, stream) in [(1, near), (2, far)] {
            let now = world.at();
            let end = world.end(member);
            end.session(now).with(|parts, io| parts.messages.reset(stream, 0, io));
            end.session(now).with(|parts, io| parts.messages.stop(stream, 0, io));
        }
        world.settle();
    }

    let stream = open_and_accept(&mut world);
    let before = world.end(2).transport.counters().bytes_in;
    world.end(1).app.parts.messages.window(stream.0).expect("stream is open").limit = u64::MAX;
    write(&mut world, stream.0, &[7; 1_000_000]);
    world.run(LONG / 10);

    let limit = (u64::from(LINK_WINDOW) + STREAM_INITIAL_WINDOW * 5 / 4) * 11 / 10;
    let bytes_in = world.end(2).transport.counters().bytes_in - before;
    assert!(bytes_in < limit, "{bytes_in}");
}

#[test]
fn closed_link_leaves_no_credit_state() {
    let mut world = World::pair();
    let stream = open_and_accept(&mut world);
    transfer(&mut world, stream, 1_000_000);
    let end = world.end(1);
    let credit_stream = end
        .app
        .parts
        .messages
        .credit
        .links
        .values()
        .find_map(|share| share.recv_stream)
        .expect("peer has opened a credit stream");
    let (now, peer) = (world.at(), id(2));
    world.end(1).transport.close(now, peer, ifrit_core::DisconnectReason::Drained);
    world.until(|world| world.end(1).app.parts.messages.credit.links.is_empty());
    let end = world.end(1);
    let read =
        |parts: &mut Parts, io: &mut Io<'_>| parts.messages.read_grants(credit_stream, 100, io);
    assert_eq!(end.session(now).with(read), 0);
    let credit = &end.app.parts.messages.credit;
    assert!(credit.links.is_empty() && credit.extra == Extra::default());
}

#[test]
fn partial_and_unknown_stream_grants_are_ignored() {
    let mut world = World::pair();
    let stream = open_and_accept(&mut world);
    let key = world.end(2).transport.open_stream(&id(1)).expect("stream credit is available");
    let grants = [
        [stream_type::CREDIT].as_slice(),
        &u64::MAX.to_be_bytes(),
        &[255; 8],
        &7_u64.to_be_bytes(),
        &[1; 3],
    ];
    let grants = grants.concat();
    assert_eq!(world.end(2).transport.stream(key).write(&grants), Ok(grants.len()));
    world.run(LONG / 100);
    // A second credit stream is refused.
    let second = world.end(2).transport.open_stream(&id(1)).expect("stream credit is available");
    assert_eq!(world.end(2).transport.stream(second).write(&[stream_type::CREDIT]), Ok(1));
    world.until(|world| world.end(1).app.counters().streams_refused == 1);
    transfer(&mut world, stream, 10_000);
    world.end(2).transport.stream(key).reset(Reset::Dropped);
    world.run(LONG / 100);
    transfer(&mut world, stream, 10_000);
}
