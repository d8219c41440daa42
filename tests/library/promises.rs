//! The request and message stream guarantees of `ifrit_node`, tested under loss, a partition and a
//! restart.

use ifrit_node::{CallError, NodeEvent, Received, RequestId, StreamError, StreamEvent, StreamId};
use ifrit_sim::{Setup, World};
use std::{collections::BTreeMap, time::Duration};

const SECOND: Duration = Duration::from_secs(1);

fn converged(setup: Setup) -> World {
    let mut world = World::bootstrap(setup);
    world.run_for(SECOND);
    world.converge_within(SECOND * 60);
    world
}

/// Tracks requests from one member to another, which echoes their bodies.
#[derive(Default)]
struct EchoRequests {
    sent: BTreeMap<RequestId, Vec<u8>>,
    /// Bodies received by the handler, in order.
    handled: Vec<Vec<u8>>,
    results: Vec<(RequestId, Result<Vec<u8>, CallError>)>,
}

impl EchoRequests {
    fn send(&mut self, world: &mut World, body: &[u8]) {
        let to = world.id(3);
        let id = world
            .with_node(0, |node, now| {
                node.requests(now).send(to, body.to_vec().into(), SECOND * 30)
            })
            .expect("member is running");
        self.sent.insert(id, body.to_vec());
    }

    fn step(&mut self, world: &mut World) {
        for event in world.take_node_events(3) {
            if let NodeEvent::Request { token, body, .. } = event {
                self.handled.push(body.to_vec());
                world.with_node(3, |node, now| node.requests(now).respond(token, Ok(body)));
            }
        }
        for event in world.take_node_events(0) {
            if let NodeEvent::Reply { id, result, .. } = event {
                self.results.push((id, result.map(Vec::from)));
            }
        }
        world.run_for(SECOND / 50);
    }
}

/// Regardless of faults, the handler runs exactly once for a successful request, and never twice.
#[test]
fn request_is_handled_at_most_once_and_completes_once() {
    let mut world = converged(Setup { loss_ppm: 200_000, ..Setup::new(6, 11).rings(5).quic() });
    let mut requests = EchoRequests::default();
    for round in 0..400_u16 {
        requests.send(&mut world, &round.to_be_bytes());
        requests.step(&mut world);
        match round {
            100 => world.partition(&[vec![0, 1, 2]], false),
            150 => world.heal(),
            200 => world.crash(3),
            250 => world.restart(3),
            _ => {}
        }
    }
    let end = world.now() + SECOND * 40;
    while world.now() < end {
        requests.step(&mut world);
    }
    assert_eq!(requests.results.len(), requests.sent.len());
    let (mut succeeded, mut failed) = (0, 0);
    for (id, result) in &requests.results {
        let body = requests.sent.remove(id).expect("each request completes only once");
        let handled = requests.handled.iter().filter(|handled| **handled == body).count();
        match result {
            Ok(response) => {
                assert_eq!((response, handled), (&body, 1));
                succeeded += 1;
            }
            Err(error) => {
                assert!(handled <= 1, "{error}: {handled}");
                failed += 1;
            }
        }
    }
    assert!(succeeded > 100 && failed > 10, "{succeeded} succeeded, {failed} failed");
}

/// Each request uses its own stream, so a small request overtakes a large one.
#[test]
fn requests_are_unordered() {
    let mut world = converged(Setup::new(5, 12).rings(3).quic());
    let mut requests = EchoRequests::default();
    let (large, small) = (vec![7; 1_000_000], b"small");
    requests.send(&mut world, &large);
    requests.send(&mut world, small);
    while requests.results.len() < 2 {
        requests.step(&mut world);
    }
    assert!(
        requests.handled == [small.to_vec(), large]
            && requests.results.iter().all(|(_, end)| end.is_ok())
    );
}

/// Both ends of a message stream between two members.
struct StreamPair {
    ends: [(usize, Option<StreamId>); 2],
    bytes: Vec<u8>,
    written: usize,
    received: Vec<u8>,
    /// The error that terminated the stream, as seen by each end.
    errors: [Option<StreamError>; 2],
}

impl StreamPair {
    fn open(world: &mut World, from: usize, to: usize, length: u32) -> Self {
        let id = world.id(to);
        let stream = world.with_node(from, |node, now| node.open_stream(now, id, SECOND * 20));
        let bytes = (0..length).map(|n| (n % 251) as u8).collect();
        Self {
            ends: [(from, stream), (to, None)],
            bytes,
            written: 0,
            received: Vec::new(),
            errors: [None; 2],
        }
    }

    /// Writes and reads as much as possible, then advances the simulation.
    fn step(&mut self, world: &mut World) {
        for end in 0..2 {
            for event in world.take_node_events(self.ends[end].0) {
                match event {
                    NodeEvent::Stream(StreamEvent::Incoming { id, .. }) => {
                        self.ends[end].1 = Some(id)
                    }
                    NodeEvent::Stream(StreamEvent::Connected { result: Err(why), .. }) => {
                        self.errors[end] = Some(why)
                    }
                    NodeEvent::Stream(StreamEvent::Ended { id, reason: why })
                        if Some(id) == self.ends[end].1 =>
                    {
                        self.errors[end] = Some(why)
                    }
                    _ => {}
                }
            }
        }
        let [(from, out), (to, into)] = self.ends;
        for message in self.bytes[self.written..].chunks(30_000) {
            let send = |id| {
                world.with_node(from, |node, now| {
                    node.stream(now, id).send(message.to_vec().into()).ok()
                })?
            };
            if out.and_then(send).is_none() {
                break;
            }
            self.written += message.len();
        }
        out.map(|id| world.with_node(from, |node, now| node.stream(now, id).flush().ok()));
        while let Some(Ok(Received::Message(message))) =
            into.and_then(|id| world.with_node(to, |node, now| node.stream(now, id).recv()))
        {
            self.received.extend(message);
        }
        world.run_for(SECOND / 50);
    }

    fn until(&mut self, world: &mut World, limit: Duration, done: impl Fn(&Self) -> bool) {
        let end = world.now() + limit;
        while !done(self) {
            assert!(
                world.now() < end,
                "{} written, {} received, {:?}",
                self.written,
                self.received.len(),
                self.errors
            );
            self.step(world);
        }
    }
}

/// Both ends see the stream fail when a partition outlasts the link or when one end restarts. A new
/// stream works afterwards.
#[test]
fn stream_delivers_in_order_exactly_once_until_lost() {
    let mut world = converged(Setup { loss_ppm: 100_000, ..Setup::new(6, 9).rings(5).quic() });
    let mut stream = StreamPair::open(&mut world, 0, 3, 400_000);
    stream.until(&mut world, SECOND * 120, |stream| stream.received.len() == stream.bytes.len());
    assert_eq!(stream.received, stream.bytes);
    // A partition within the patience only delays the stream.
    stream.bytes.extend_from_slice(b"and after");
    world.partition(&[vec![0, 1, 2]], false);
    world.run_for(SECOND);
    world.heal();
    stream.until(&mut world, SECOND * 60, |stream| stream.received.ends_with(b"and after"));
    world.partition(&[vec![0, 1, 2]], false);
    stream.until(&mut world, SECOND * 120, |stream| stream.errors == [Some(StreamError::Lost); 2]);
    world.heal();
    world.converge_within(SECOND * 60);
    let mut stream = StreamPair::open(&mut world, 0, 3, 1000);
    stream.until(&mut world, SECOND * 60, |stream| stream.received.len() == stream.bytes.len());
    world.crash(3);
    world.restart(3);
    stream.until(&mut world, SECOND * 120, |stream| stream.errors[0] == Some(StreamError::Lost));
    world.converge_within(SECOND * 60);
    let mut stream = StreamPair::open(&mut world, 0, 3, 1000);
    stream.until(&mut world, SECOND * 60, |stream| stream.received == stream.bytes);
}
