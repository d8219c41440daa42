//! Windows of message streams over links with a long round trip, in virtual time.

use super::*;
use crate::proto::{
    app::{App, NodeEvent, Parts, StreamEvent, streams::table::StreamRead},
    transport::tests::world::{World, id},
};
use bytes::Bytes;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(30);

/// Opens a stream from 1 to 2 and waits for both ends of it.
fn opened(world: &mut World) -> (StreamId, StreamId) {
    let theirs = |world: &mut World| -> Vec<StreamId> {
        let opened = |event: &NodeEvent| match event {
            NodeEvent::Stream(StreamEvent::Incoming { id, .. }) => Some(*id),
            _ => None,
        };
        world.end(2).told.iter().filter_map(opened).collect()
    };
    let (now, before) = (world.at(), theirs(world).len());
    let end = world.end(1);
    let own = end.session(now).open_stream(id(2), LONG);
    world.until(|world| theirs(world).len() > before);
    (own, theirs(world)[before])
}

fn write(world: &mut World, stream: StreamId, bytes: &[u8]) -> usize {
    world
        .session(1)
        .with(|parts, io| parts.messages.write(stream, &Bytes::copy_from_slice(bytes), 0, io))
        .expect("it is open")
}

/// Reads everything that has arrived, and returns the number of bytes.
fn read(world: &mut World, stream: StreamId) -> usize {
    let (now, mut seen) = (world.at(), Vec::new());
    let end = world.end(2);
    while let Ok(StreamRead::Bytes(_)) = end
        .session(now)
        .with(|parts, io| parts.messages.read(stream, &mut { usize::MAX }, usize::MAX, &mut seen, io))
    {}
    seen.len()
}

/// Transfers this many bytes. Returns the rate in bytes per second.
fn carry(world: &mut World, (own, other): (StreamId, StreamId), bytes: usize) -> f64 {
    let piece = vec![7; 1024 * 1024];
    let (before, mut written, mut seen) = (world.now, 0, 0);
    world.until(|world| {
        while written < bytes {
            let more = write(world, own, &piece[..piece.len().min(bytes - written)]);
            written += more;
            if more == 0 {
                break;
            }
        }
        seen += read(world, other);
        world.settle();
        seen == bytes
    });
    bytes as f64 / world.now.since(before).as_secs_f64()
}

/// The bytes granted beyond the first windows. Checks that the streams and the totals agree.
fn wide(app: &mut App) -> u64 {
    let ids: Vec<_> = (0..10_000).map(StreamId).collect();
    let windows = ids.iter().filter_map(|id| app.parts.messages.window(*id).map(|window| window.share().0));
    let wide = windows.sum();
    assert_eq!(wide, app.parts.messages.credit.wide);
    assert_eq!(wide, app.parts.messages.credit.shares.values().map(|share| share.wide).sum::<u64>());
    wide
}

#[test]
fn one_stream_fills_a_wide_area_link() {
    let mut world = World::pair();
    world.rtt = Duration::from_millis(100);
    let stream = opened(&mut world);
    // Lets QUIC's slow start finish.
    carry(&mut world, stream, 16_000_000);
    let rate = carry(&mut world, stream, 50_000_000);
    println!("{:.1} MB/s at a round trip of {:?}", rate / 1e6, world.rtt);
    assert!(rate > 5e6, "{rate}");
    assert_eq!(wide(&mut world.end(2).app), STREAM_WIDE - STREAM_FIRST);
}

#[test]
fn a_stream_that_nobody_reads_holds_no_more_than_it_began_with() {
    let mut world = World::pair();
    let stream = opened(&mut world);
    let mut written = 0;
    for _ in 0..20 {
        written += write(&mut world, stream.0, &[7; 100_000]);
        world.run(LONG / 100);
    }
    assert_eq!(written as u64, STREAM_FIRST);
    assert_eq!(wide(&mut world.end(2).app), 0);
    // When the reader continues, so does the stream.
    assert_eq!(read(&mut world, stream.1) as u64, STREAM_FIRST);
    carry(&mut world, stream, 1_000_000);
}

#[test]
fn what_one_peer_is_granted_is_bounded_and_comes_back() {
    let mut world = World::pair();
    let streams: Vec<_> = (0..40).map(|_| opened(&mut world)).collect();
    for stream in &streams {
        carry(&mut world, *stream, 3_000_000);
        assert!(wide(&mut world.end(2).app) <= STREAM_WIDE_PER_PEER);
    }
    assert_eq!(wide(&mut world.end(2).app), STREAM_WIDE_PER_PEER);
    for (own, other) in streams {
        let now = world.at();
        for (n, stream) in [(1, own), (2, other)] {
            let end = world.end(n);
            end.session(now).with(|parts, io| parts.messages.reset(stream, 0, io));
            end.session(now).with(|parts, io| parts.messages.stop(stream, 0, io));
        }
    }
    world.settle();
    assert_eq!(wide(&mut world.end(2).app), 0);
    let share =
        world.end(1).app.parts.messages.credit.shares.values().map(|share| share.granted).sum::<u64>();
    assert_eq!(share, 0, "nor does the sender think of more");
}

#[test]
fn a_peer_that_writes_more_than_it_was_granted_stalls_nobody_but_itself() {
    let mut world = World::pair();
    let liar = opened(&mut world);
    let end = world.end(1);
    end.app.parts.messages.window(liar.0).expect("it is open").limit = u64::MAX;
    for _ in 0..20 {
        write(&mut world, liar.0, &[7; 1_000_000]);
        world.run(LONG / 100);
    }
    // The window of its link, and the overhead.
    let most = (u64::from(LINK_WINDOW) + STREAM_FIRST * 5 / 4) * 11 / 10;
    let came = world.end(2).transport.counters().bytes_in;
    assert!((u64::from(LINK_WINDOW)..most).contains(&came), "{came}");
    // The reader can still read everything.
    world.until(|world| read(world, liar.1) == 0);
    carry(&mut world, liar, 1_000_000);
}

#[test]
fn of_a_link_that_is_gone_nothing_is_kept() {
    let mut world = World::pair();
    let stream = opened(&mut world);
    carry(&mut world, stream, 1_000_000);
    let end = world.end(1);
    let theirs = end
        .app
        .parts
        .messages
        .credit
        .shares
        .values()
        .find_map(|share| share.theirs)
        .expect("it was granted more");
    let (now, peer) = (world.at(), id(2));
    world.end(1).transport.close(now, peer, ifrit_core::DisconnectReason::Idle);
    world.until(|world| world.end(1).app.parts.messages.credit.shares.is_empty());
    let end = world.end(1);
    let read = |parts: &mut Parts, io: &mut Io<'_>| parts.messages.read_grants(theirs, 100, io);
    assert_eq!(end.session(now).with(read), 0);
    let credit = &end.app.parts.messages.credit;
    assert!(credit.shares.is_empty() && credit.wide == 0);
}

#[test]
fn grants_of_streams_that_are_not_there_and_half_ones_change_nothing() {
    let mut world = World::pair();
    let stream = opened(&mut world);
    let key = world.end(2).transport.open_raw(id(1)).expect("credit");
    let grants =
        [[stream_type::CREDIT].as_slice(), &u64::MAX.to_be_bytes(), &[255; 8], &7_u64.to_be_bytes(), &[1; 3]];
    let grants = grants.concat();
    assert_eq!(world.end(2).transport.stream(key).write(&grants), Ok(grants.len()));
    world.run(LONG / 100);
    // A second stream of grants is refused.
    let second = world.end(2).transport.open_raw(id(1)).expect("credit");
    assert_eq!(world.end(2).transport.stream(second).write(&[stream_type::CREDIT]), Ok(1));
    world.until(|world| world.end(1).app.counters().streams_refused == 1);
    carry(&mut world, stream, 10_000);
    world.end(2).transport.stream(key).reset(Reset::Dropped);
    world.run(LONG / 100);
    carry(&mut world, stream, 10_000);
}
