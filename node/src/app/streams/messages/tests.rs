//! Tests of message streams between a few members, in virtual time.

use super::*;
use crate::transport::tests::world::{RTT, World, id};
use ifrit_core::Lane;
use ifrit_core::LinkError;

const LONG: Duration = Duration::from_secs(30);
/// Number of streams of one topic that are open to one peer.
const OPEN_MAX: usize = STREAMS_PER_PEER / 2;

fn open(world: &mut World, from: u8, to: u8) -> StreamId {
    world.session(from).open_stream(id(to), Topic::default(), LONG)
}

/// Opens a stream, waits until it is accepted, and returns the id on each side.
fn open_and_accept(world: &mut World, from: u8, to: u8) -> (StreamId, StreamId) {
    let before = incoming(world, to).len();
    let local = open(world, from, to);
    world.until(|world| connect_result(world, from, local).is_some());
    assert_eq!(connect_result(world, from, local), Some(Ok(())));
    (local, incoming(world, to)[before].0)
}

/// Returns the streams that peers have opened to member `n`.
fn incoming(world: &mut World, n: u8) -> Vec<(StreamId, MemberId)> {
    let opened = |event: &NodeEvent| match event {
        NodeEvent::Stream(StreamEvent::Incoming { id, from, .. }) => Some((*id, *from)),
        _ => None,
    };
    world.end(n).app_events.iter().filter_map(opened).collect()
}

fn connect_result(world: &mut World, n: u8, stream: StreamId) -> Option<Result<(), StreamError>> {
    let open = |event: &NodeEvent| match event {
        NodeEvent::Stream(StreamEvent::Connected { id, result }) if *id == stream => Some(*result),
        _ => None,
    };
    let mut outcomes = world.end(n).app_events.iter().filter_map(open);
    let first = outcomes.next();
    assert_eq!(outcomes.next(), None, "duplicate `Connected` event");
    first
}

fn write(world: &mut World, n: u8, stream: StreamId, bytes: &[u8]) -> Result<usize, StreamError> {
    world
        .session(n)
        .with(|parts, io| parts.messages.write(stream, &Bytes::copy_from_slice(bytes), 0, io))
}

fn read(
    world: &mut World,
    n: u8,
    stream: StreamId,
    into: &mut Vec<u8>,
) -> Result<StreamRead, StreamError> {
    world
        .session(n)
        .with(|parts, io| parts.messages.read(stream, &mut { usize::MAX }, usize::MAX, into, io))
}

fn finish(world: &mut World, n: u8, stream: StreamId) -> Result<(), StreamError> {
    world.session(n).with(|parts, io| parts.messages.finish(stream, io))
}

fn reset(world: &mut World, n: u8, stream: StreamId, code: u32) {
    world.session(n).with(|parts, io| parts.messages.reset(stream, code, io));
}

fn stop(world: &mut World, n: u8, stream: StreamId, code: u32) {
    world.session(n).with(|parts, io| parts.messages.stop(stream, code, io));
}

fn has_event(world: &mut World, n: u8, event: &NodeEvent) -> bool {
    world.end(n).app_events.contains(event)
}

/// Sends `bytes` and reads them at the other end, driven only by events.
fn transfer(
    world: &mut World,
    (from, out): (u8, StreamId),
    (to, into): (u8, StreamId),
    bytes: &[u8],
) -> Vec<u8> {
    let (mut written, mut received) = (0, Vec::new());
    world.end(from).app_events.push(NodeEvent::Stream(StreamEvent::Writable { id: out }));
    world.end(to).app_events.push(NodeEvent::Stream(StreamEvent::Readable { id: into }));
    world.until(|world| {
        let writable =
            |event: &NodeEvent| *event == NodeEvent::Stream(StreamEvent::Writable { id: out });
        let readable =
            |event: &NodeEvent| *event == NodeEvent::Stream(StreamEvent::Readable { id: into });
        if world.end(from).app_events.extract_if(.., |event| writable(event)).count() > 0
            && written < bytes.len()
        {
            written += write(world, from, out, &bytes[written..]).expect("stream is still open");
        }
        if world.end(to).app_events.extract_if(.., |event| readable(event)).count() > 0 {
            while matches!(read(world, to, into, &mut received), Ok(StreamRead::Bytes(_))) {}
        }
        world.settle();
        received.len() == bytes.len()
    });
    received
}

fn assert_no_streams(world: &World) {
    for end in world.ends.values() {
        assert_eq!((end.app.parts.messages.count(), end.app.streams.len()), ([0; 2], 0));
        assert!(
            end.app.parts.messages.deadline().is_none() && !end.app.parts.messages.has_deferred()
        );
    }
}

#[test]
fn write_blocked_by_shared_send_window_resumes() {
    let mut world = World::new(2);
    let streams: Vec<_> = (0..5).map(|_| open_and_accept(&mut world, 1, 2).0).collect();
    // Together the writes exceed the link's send window, but none exceeds its stream's window.
    for stream in &streams {
        assert_eq!(write(&mut world, 1, *stream, &[7; 60_000]), Ok(60_000));
    }
    let mut is_ready = |id| world.session(1).with(|parts, io| parts.messages.poll_ready(id, io));
    assert!(!is_ready(streams[4]));

    // The streams are never read, so the writer must be woken without a grant.
    world.until(|world| {
        has_event(world, 1, &NodeEvent::Stream(StreamEvent::Writable { id: streams[4] }))
    });
}

#[test]
fn write_is_zero_copy_and_tail_does_not_pin_message() {
    let mut world = World::new(2);
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    let message = Bytes::from(vec![7; STREAM_INITIAL_WINDOW as usize + 1000]);
    let write = |world: &mut World, from| {
        let now = world.at();
        let end = world.end(1);
        end.session(now).with(|parts, io| parts.messages.write(local, &message, from, io))
    };
    assert_eq!(write(&mut world, 0), Ok(STREAM_INITIAL_WINDOW as usize));
    assert!(!message.is_unique(), "transport should share the buffer");
    let mut received = Vec::new();
    world.until(|world| {
        while matches!(read(world, 2, remote, &mut received), Ok(StreamRead::Bytes(_))) {}
        has_event(world, 1, &NodeEvent::Stream(StreamEvent::Writable { id: local }))
    });
    // Wait until all data written so far is acknowledged.
    world.run(Duration::from_secs(1));
    assert_eq!(write(&mut world, STREAM_INITIAL_WINDOW as usize), Ok(1000));
    assert!(message.is_unique(), "unacknowledged tail should have been copied");
}

#[test]
fn stream_is_bidirectional_and_halves_close_independently() {
    let mut world = World::new(2);
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    assert_eq!(incoming(&mut world, 2), [(remote, id(1))]);
    assert_eq!(transfer(&mut world, (1, local), (2, remote), b"there"), b"there");
    finish(&mut world, 1, local).expect("stream is open");
    assert_eq!(write(&mut world, 1, local, b"more"), Err(StreamError::Closed));
    world.until(|world| {
        has_event(
            world,
            1,
            &NodeEvent::Stream(StreamEvent::Delivered { id: local, result: Ok(()) }),
        )
    });
    let mut rest = Vec::new();
    assert_eq!(read(&mut world, 2, remote, &mut rest), Ok(StreamRead::Finished));
    assert_eq!(read(&mut world, 2, remote, &mut rest), Err(StreamError::Closed));
    // The other direction stays open.
    assert_eq!(transfer(&mut world, (2, remote), (1, local), b"and back"), b"and back");
    finish(&mut world, 2, remote).expect("stream is open");
    world.until(|world| read(world, 1, local, &mut rest) == Ok(StreamRead::Finished));
    world.until(|world| {
        has_event(
            world,
            2,
            &NodeEvent::Stream(StreamEvent::Delivered { id: remote, result: Ok(()) }),
        )
    });
    assert!(rest.is_empty());
    assert_no_streams(&world);
}

#[test]
fn bytes_arrive_intact_and_in_order_under_loss() {
    let mut world = World::new(2);
    world.loss = 20;
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    let bytes: Vec<u8> = (0..1_000_000_u32).map(|n| (n % 251) as u8).collect();
    assert_eq!(transfer(&mut world, (1, local), (2, remote), &bytes), bytes);
    assert_eq!(transfer(&mut world, (2, remote), (1, local), &bytes), bytes);
}

#[test]
fn stalled_reader_blocks_only_its_own_stream() {
    let mut world = World::pair();
    // Fill enough unread streams to exceed the link's initial window.
    for _ in 0..40 {
        let (local, _) = open_and_accept(&mut world, 1, 2);
        while write(&mut world, 1, local, &[7; 10_000]).expect("stream is open") > 0 {
            world.run(RTT);
        }
        assert!(!has_event(&mut world, 1, &NodeEvent::Stream(StreamEvent::Writable { id: local })));
    }
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    let before = world.now;
    let bytes = vec![1; 2_000_000];
    assert_eq!(transfer(&mut world, (1, local), (2, remote), &bytes), bytes);
    let elapsed = world.now.since(before);
    assert!(elapsed < RTT * 2 * (2_000_000 / STREAM_INITIAL_WINDOW as u32), "{elapsed:?}");
    let before = world.now;
    for lane in Lane::ALL {
        world.frame(1, 2, lane, &[9; 30_000]);
    }
    world.until(|world| world.end(2).frames.len() == Lane::ALL.len());
    assert!(world.now.since(before) <= RTT * 4, "{:?}", world.now.since(before));
}

#[test]
fn urgent_frames_and_pings_overtake_bulk_data() {
    let mut world = World::pair();
    let streams: Vec<_> = (0..20).map(|_| open_and_accept(&mut world, 1, 2)).collect();
    for (local, _) in &streams {
        write(&mut world, 1, *local, &[7; STREAM_INITIAL_WINDOW as usize]).expect("stream is open");
    }
    let before = world.now;
    assert!(world.ping(1, 2, b"ping"));
    world.frame(1, 2, Lane::Urgent, b"you are accused");
    world.until(|world| world.end(2).frames.len() == 1);
    assert!(world.now.since(before) <= RTT * 2, "{:?}", world.now.since(before));
    assert!(
        streams.iter().any(|(local, _)| write(&mut world, 1, *local, &[7]) == Ok(0)),
        "bulk data should still be blocked"
    );
}

#[test]
fn reset_and_stop_deliver_error_code() {
    let mut world = World::pair();
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    write(&mut world, 1, local, b"lost with it").expect("stream is open");
    reset(&mut world, 1, local, 7);
    let mut received = Vec::new();
    world.until(|world| {
        read(world, 2, remote, &mut received) == Err(StreamError::Reset { code: 7.into() })
    });
    // The other direction stays open until its reader stops it.
    assert_eq!(transfer(&mut world, (2, remote), (1, local), b"why"), b"why");
    stop(&mut world, 1, local, u32::MAX);
    world.until(|world| {
        write(world, 2, remote, b"?") == Err(StreamError::Reset { code: u32::MAX.into() })
    });
    assert_no_streams(&world);
}

#[test]
fn stop_is_reported_to_blocked_and_finished_writers() {
    let mut world = World::pair();
    let (blocked, unread) = open_and_accept(&mut world, 1, 2);
    while write(&mut world, 1, blocked, &[7; 10_000]).expect("stream is open") > 0 {
        world.run(RTT);
    }
    stop(&mut world, 2, unread, 3);
    world.until(|world| {
        has_event(world, 1, &NodeEvent::Stream(StreamEvent::Writable { id: blocked }))
    });
    assert_eq!(write(&mut world, 1, blocked, b"?"), Err(StreamError::Reset { code: 3.into() }));
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    world.blackholed.insert(2);
    finish(&mut world, 1, local).expect("stream is open");
    stop(&mut world, 2, remote, 4);
    world.settle();
    world.blackholed.clear();
    let result = Err(StreamError::Reset { code: 4.into() });
    world.until(|world| {
        has_event(world, 1, &NodeEvent::Stream(StreamEvent::Delivered { id: local, result }))
            || has_event(
                world,
                1,
                &NodeEvent::Stream(StreamEvent::Delivered { id: local, result: Ok(()) }),
            )
    });
    // If the peer has already stopped the stream, `finish` fails immediately.
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    stop(&mut world, 2, remote, 5);
    world.run(RTT * 4);
    assert_eq!(finish(&mut world, 1, local), Err(StreamError::Reset { code: 5.into() }));
}

#[test]
fn requests_still_work_when_stream_quota_is_exhausted() {
    let mut world = World::new(4);
    let mut streams = Vec::new();
    for n in 2..=4 {
        for _ in 0..OPEN_MAX {
            streams.push((n, open(&mut world, 1, n)));
        }
    }
    let excess = open(&mut world, 1, 2);
    world.until(|world| (2..=4).all(|n| incoming(world, n).len() == OPEN_MAX));
    world.until(|world| world.end(1).app.counters().streams_out == 3 * OPEN_MAX as u64);
    for (_, stream) in &streams {
        assert_eq!(connect_result(&mut world, 1, *stream), Some(Ok(())));
        assert_eq!(write(&mut world, 1, *stream, &[7; 100]), Ok(100));
    }
    world.run(RTT * 20);
    for n in 2..=4 {
        for (stream, _) in incoming(&mut world, n) {
            let mut received = Vec::new();
            assert_eq!(read(&mut world, n, stream, &mut received), Ok(StreamRead::Bytes(100)));
        }
    }
    let now = world.at();
    let end = world.end(1);
    end.session(now).requests().send(id(2), "still".into(), LONG);
    world.until(|world| {
        world.end(2).app_events.iter().any(|event| matches!(event, NodeEvent::Request { .. }))
    });

    // Closing a stream frees a slot for the one that waits.
    assert_eq!(connect_result(&mut world, 1, excess), None);
    reset(&mut world, 1, streams[0].1, 0);
    stop(&mut world, 1, streams[0].1, 0);
    world.until(|world| connect_result(world, 1, excess) == Some(Ok(())));
}

#[test]
fn no_stream_is_opened_to_a_member_that_is_down_but_may_send() {
    let mut world = World::new(2);
    world.end(1).view.is_gone = true;
    let stream = open(&mut world, 1, 2);
    world.until(|world| connect_result(world, 1, stream).is_some());
    assert_eq!(
        connect_result(&mut world, 1, stream),
        Some(Err(StreamError::Unreachable(LinkError::NotLive)))
    );
}

#[test]
fn failure_to_open_is_reported_once() {
    let mut world = World::new(3);
    let unknown = open(&mut world, 1, 99);
    let unreachable = open(&mut world, 1, 9);
    world.blackholed.insert(3);
    let now = world.at();
    let end = world.end(1);
    let short = Duration::from_secs(2);
    let silent = end.session(now).open_stream(id(3), Topic::default(), short);
    world.until(|world| {
        connect_result(world, 1, unreachable).is_some()
            && connect_result(world, 1, silent).is_some()
    });
    assert_eq!(connect_result(&mut world, 1, unknown), Some(Err(StreamError::UnknownMember)));
    assert_eq!(
        connect_result(&mut world, 1, unreachable),
        Some(Err(StreamError::Unreachable(LinkError::TimedOut)))
    );
    assert_eq!(connect_result(&mut world, 1, silent), Some(Err(StreamError::Timeout)));
    assert_no_streams(&world);
}

#[test]
fn stream_from_unadmitted_member_is_refused() {
    let mut world = World::pair();
    world.end(2).view.admits = false;
    let local = open(&mut world, 1, 2);
    world.until(|world| connect_result(world, 1, local) == Some(Err(StreamError::Refused)));
    assert!(incoming(&mut world, 2).is_empty());
    assert_no_streams(&world);
}

#[test]
fn abandoned_stream_is_closed_on_both_sides() {
    let mut world = World::pair();
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    reset(&mut world, 2, remote, 0);
    stop(&mut world, 2, remote, 0);
    let mut received = Vec::new();
    world.until(|world| read(world, 1, local, &mut received).is_err());
    assert!(write(&mut world, 1, local, b"?").is_err());
    assert_no_streams(&world);
    world.run(IDLE_TIMEOUT * 2);
    assert!(!world.linked(1, 2));
}

#[test]
fn lost_link_ends_its_streams() {
    let mut world = World::pair();
    let (local, remote) = open_and_accept(&mut world, 1, 2);
    world.blackholed.insert(2);
    for (n, id) in [(1, local), (2, remote)] {
        world.until(|world| {
            has_event(
                world,
                n,
                &NodeEvent::Stream(StreamEvent::Ended { id, reason: StreamError::Lost }),
            )
        });
        assert_eq!(write(&mut world, n, id, b"?"), Err(StreamError::Closed));
    }
    assert_no_streams(&world);
}

#[test]
fn calls_return_close_reason_before_event_is_polled() {
    let mut world = World::pair();
    let (local, _) = open_and_accept(&mut world, 1, 2);
    let now = world.at();
    let end = world.end(1);
    end.session(now).close();
    assert_eq!(write(&mut world, 1, local, b"?"), Err(StreamError::Stopped));
    assert_eq!(read(&mut world, 1, local, &mut Vec::new()), Err(StreamError::Stopped));
    assert_eq!(finish(&mut world, 1, local), Err(StreamError::Stopped));
}

#[test]
fn stream_flood_does_not_starve_other_peers() {
    let mut world = World::new(7);
    for n in 2..=6 {
        for _ in 0..OPEN_MAX {
            open(&mut world, n, 1);
        }
    }
    world.run(Duration::from_secs(5));
    open(&mut world, 7, 1);
    world.until(|world| incoming(world, 1).iter().any(|(_, from)| *from == id(7)));
    let [_, opened] = world.end(1).app.parts.messages.count();
    assert!(opened <= STREAMS_TOTAL);
}

/// Lets member 1 use up its share of member 2's incoming streams with streams that only member 2
/// keeps.
fn use_up_share(world: &mut World) {
    for _ in 0..STREAMS_TOTAL.div_ceil(3) {
        let (local, _) = open_and_accept(world, 1, 2);
        reset(world, 1, local, 0);
        stop(world, 1, local, 0);
        world.end(1).app_events.clear();
    }
}

#[test]
fn stream_waits_until_its_recipient_has_capacity() {
    let mut world = World::pair();
    use_up_share(&mut world);

    // The way back works repeatedly, and only once the application has released the slot too.
    for turn in 0..2 {
        let waiting = open(&mut world, 1, 2);
        let (ended, _) = incoming(&mut world, 2)[turn];
        let budget = &mut 0;
        assert!(world.session(2).stream(ended, budget).hold());
        world.session(2).stream(ended, budget).reset(0);
        world.session(2).stream(ended, budget).stop(0);

        world.run(RTT * 10);
        assert_eq!(connect_result(&mut world, 1, waiting), None);

        world.session(2).stream(ended, budget).release();
        assert!(world.end(2).app.has_backlog(), "the node must take another turn");
        world.session(2).wake();
        world.until(|world| connect_result(world, 1, waiting) == Some(Ok(())));
    }
}

#[test]
fn waiting_stream_ends_with_its_timeout_or_its_link() {
    let mut world = World::pair();
    use_up_share(&mut world);
    let waiting = |world: &mut World| world.end(2).app.parts.messages.incoming.waiting();

    let short = world.session(1).open_stream(id(2), Topic::default(), RTT * 10);
    let long = world.session(1).open_stream(id(2), Topic::default(), LONG * 10);
    world.until(|world| waiting(world) == 2);
    world.until(|world| waiting(world) == 1);
    assert_eq!(connect_result(&mut world, 1, short), Some(Err(StreamError::Timeout)));

    world.blackholed.insert(2);
    world.until(|world| connect_result(world, 1, long) == Some(Err(StreamError::Lost)));
    world.until(|world| waiting(world) == 0);
    assert_no_streams(&world);
}
