//! Tests with peers that start messages and never complete them, using full nodes in virtual time.

use super::*;
use crate::node::tests::{World, network::id};
use std::time::Duration;

/// Number of maximum-size messages that exhaust one peer's quota.
const PER_PEER: usize = STREAM_BYTES_PER_PEER / STREAM_MESSAGE_MAX;
/// Size of the smallest message that needs a share of that quota.
const LARGE: usize = SMALL_MAX + 1;

/// The application of member 1, which reads every stream until it is blocked.
#[derive(Default)]
struct Reader {
    peers: BTreeMap<StreamId, MemberId>,
    /// The sender and length of each received message.
    received: Vec<(MemberId, usize)>,
    evicted: Vec<StreamId>,
    /// Streams that the application no longer reads.
    ignored: BTreeSet<StreamId>,
}

impl Reader {
    fn poll(&mut self, world: &mut World) {
        for event in std::mem::take(&mut world.end(1).events) {
            let id = match event {
                NodeEvent::Stream(StreamEvent::Incoming { id, from, .. }) => {
                    self.peers.insert(id, from);
                    id
                }
                NodeEvent::Stream(StreamEvent::Readable { id }) if !self.ignored.contains(&id) => {
                    id
                }
                NodeEvent::Stream(StreamEvent::Evicted { id }) => {
                    self.evicted.push(id);
                    continue;
                }
                _ => continue,
            };
            while let Ok(Received::Message(message)) =
                world.call(1, |node, now| node.stream(now, id).recv())
            {
                self.received.push((self.peers[&id], message.len()));
            }
        }
        let framing = framing(world);
        assert!(framing.reserved.total() <= STREAM_BYTES_TOTAL);
        for peer in framing.reserved.holders() {
            let messages = framing.incoming.values().filter(|message| message.peer == peer);
            let large = messages.map(Incoming::reserved).filter(|len| *len >= LARGE);
            assert!(large.sum::<usize>() <= STREAM_BYTES_PER_PEER);
        }
        assert_eq!(
            framing.incoming.values().map(Incoming::reserved).sum::<usize>(),
            framing.reserved.total()
        );
        assert!(
            framing
                .incoming
                .values()
                .all(|message| message.buf.len() <= message.reserved().max(PREFIX))
        );
    }

    fn until(&mut self, world: &mut World, done: impl Fn(&Self, &Framing) -> bool) {
        world.until(|world| {
            self.poll(world);
            done(self, framing(world))
        });
    }

    fn count(&self, from: u8) -> usize {
        self.received.iter().filter(|(peer, _)| *peer == id(from)).count()
    }
}

fn framing(world: &World) -> &Framing {
    &world.ends[&1].app().parts.framing
}

/// Returns the streams of member 1 that have reserved memory.
fn reserving(world: &World) -> Vec<StreamId> {
    framing(world)
        .incoming
        .iter()
        .filter(|(_, message)| message.reserved() > 0)
        .map(|(id, _)| *id)
        .collect()
}

fn waiting(framing: &Framing) -> Vec<StreamId> {
    framing.waiting.values().flatten().copied().collect()
}

fn stop(world: &mut World, id: StreamId) {
    world.call(1, |node, now| node.stream(now, id).stop(0));
}

/// Opens `count` streams to member 1. On each, announces a message of `len` bytes and sends its
/// first [`LARGE`] bytes.
fn start_messages(world: &mut World, from: u8, count: usize, len: usize) {
    let open =
        |_| world.call(from, |node, now| node.open_stream(now, id(1), Duration::from_secs(30)));
    let streams: Vec<_> = (0..count).map(open).collect();
    world.run(Duration::from_secs(1));
    for stream in streams {
        let start = [&(len as u32).to_be_bytes()[..], &vec![7; len.min(LARGE)]].concat().into();
        assert_eq!(
            world.call(from, |node, now| node.stream(now, stream).send_raw(start)),
            Ok(Sent::Complete)
        );
    }
}

/// Returns a world in which member 2 has exhausted the memory quota that member 1 allows it.
fn saturated(members: u8) -> (World, Reader) {
    let (mut world, mut reader) = (World::joined(members), Reader::default());
    start_messages(&mut world, 2, PER_PEER, STREAM_MESSAGE_MAX);
    reader.until(&mut world, |_, framing| framing.reserved.total() == STREAM_BYTES_PER_PEER);
    (world, reader)
}

#[test]
fn incomplete_messages_block_only_their_sender() {
    let (mut world, mut reader) = saturated(3);
    start_messages(&mut world, 2, 16, LARGE);
    start_messages(&mut world, 3, 2, LARGE);
    reader.until(&mut world, |reader, _| reader.count(3) == 2);
    assert_eq!((reader.count(2), waiting(framing(&world)).len()), (0, 16));
    let first = reserving(&world)[0];
    stop(&mut world, first);
    reader.until(&mut world, |reader, _| reader.count(2) == 16);
    assert!(framing(&world).waiting.is_empty());
}

#[test]
fn small_messages_do_not_wait_for_large_ones() {
    let (mut world, mut reader) = saturated(2);
    start_messages(&mut world, 2, 16, SMALL_MAX);
    reader.until(&mut world, |reader, _| reader.count(2) == 16);
}

#[test]
fn released_memory_skips_stopped_and_unread_streams() {
    let (mut world, mut reader) = saturated(2);
    start_messages(&mut world, 2, 20, STREAM_MESSAGE_MAX);
    reader.until(&mut world, |_, framing| waiting(framing).len() == 20);
    let queued = waiting(framing(&world));
    for id in &queued[..10] {
        stop(&mut world, *id);
    }
    start_messages(&mut world, 2, 20, LARGE);
    reader.until(&mut world, |_, framing| waiting(framing).len() == 30);
    reader.ignored.extend(&queued[10..]);
    let first = reserving(&world)[0];
    stop(&mut world, first);
    reader.until(&mut world, |reader, _| reader.count(2) == 20);
}

#[test]
fn exceeding_global_limit_evicts_one_partial_message() {
    let (mut world, mut reader) = (World::joined(10), Reader::default());
    for n in 2..10 {
        start_messages(&mut world, n, PER_PEER, STREAM_MESSAGE_MAX);
    }
    reader.until(&mut world, |_, framing| framing.reserved.total() == STREAM_BYTES_TOTAL);
    // The eviction is reported even if the application is not reading that stream.
    reader.ignored.extend(reserving(&world));
    start_messages(&mut world, 10, 1, LARGE);
    reader.until(&mut world, |reader, _| reader.count(10) == 1 && !reader.evicted.is_empty());
    assert_eq!(reader.evicted.len(), 1);
}

#[test]
fn lost_link_releases_reserved_memory() {
    let (mut world, mut reader) = saturated(2);
    start_messages(&mut world, 2, 4, LARGE);
    reader.until(&mut world, |_, framing| waiting(framing).len() == 4);
    world.call(2, |node, now| node.close(now));
    reader.until(&mut world, |_, framing| framing.incoming.is_empty());
    assert!(framing(&world).reserved.largest().is_none() && framing(&world).waiting.is_empty());
}

#[test]
fn pending_message_blocks_send_and_finish() {
    let (mut world, mut reader) = (World::joined(2), Reader::default());
    let stream = world.call(2, |node, now| node.open_stream(now, id(1), Duration::from_secs(30)));
    let connected = NodeEvent::Stream(StreamEvent::Connected { id: stream, result: Ok(()) });
    world.until(|world| world.end(2).events.contains(&connected));

    world.call(2, |node, now| {
        let mut stream = node.stream(now, stream);
        let too_large = StreamError::TooLarge { limit: STREAM_MESSAGE_MAX };
        assert_eq!(stream.send(vec![0; STREAM_MESSAGE_MAX + 1].into()), Err(too_large));
        assert_eq!(stream.send(vec![0; STREAM_MESSAGE_MAX].into()), Ok(Sent::Pending));
        assert_eq!(stream.send(Bytes::new()), Err(StreamError::Busy));
        assert_eq!(stream.finish(), Err(StreamError::Busy));
    });
    world.until(|world| {
        reader.poll(world);
        assert!(world.call(2, |node, now| node.stream(now, stream).flush()).is_ok());
        reader.received == [(id(2), STREAM_MESSAGE_MAX)]
    });
}

#[test]
fn late_read_of_woken_stream_does_not_cancel_other_wakeups() {
    let (mut world, mut reader) = saturated(2);
    start_messages(&mut world, 2, 1, STREAM_MESSAGE_MAX);
    reader.until(&mut world, |_, framing| waiting(framing).len() == 1);
    let unread = waiting(framing(&world))[0];
    reader.ignored.insert(unread);
    let first = reserving(&world)[0];
    stop(&mut world, first);
    start_messages(&mut world, 2, 2, STREAM_MESSAGE_MAX / 2);
    reader.until(&mut world, |_, framing| framing.reserved.total() == STREAM_BYTES_PER_PEER);
    start_messages(&mut world, 2, 1, LARGE);
    reader.until(&mut world, |_, framing| waiting(framing).len() == 1);
    let half = *reserving(&world).last().unwrap();
    world.call(1, |node, now| {
        node.stream(now, half).stop(0);
        assert_eq!(node.stream(now, unread).recv(), Ok(Received::Blocked));
    });
    reader.until(&mut world, |reader, _| reader.count(2) == 1);
}

#[test]
fn reading_stopped_stream_without_budget_leaves_no_state() {
    let (mut world, _) = saturated(2);
    let stream = reserving(&world)[0];
    stop(&mut world, stream);
    let result = world.call(1, |node, now| {
        node.session(now)
            .with(|parts, io| parts.framing.recv(stream, &mut 0, &mut parts.messages, io))
    });
    assert_eq!(result, Err(StreamError::Closed));
    assert!(!framing(&world).incoming.contains_key(&stream));
}
