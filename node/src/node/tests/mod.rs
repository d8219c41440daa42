//! Tests of full nodes with the real core and real TLS, on a simulated network in virtual time.

mod calls;
mod links;
pub(crate) mod network;
mod relays;
mod succession;

use self::network::*;
use super::*;
use crate::{
    CallError, Failure, RequestId, RequestToken,
    pki::{Authority, Identity},
};
use bytes::Bytes;
use ifrit_core::{Command, Lane, internals::FRAME_WORK};
use std::time::Duration;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    ops::{Deref, DerefMut},
};

const LONG: Duration = Duration::from_secs(30);

/// A full node running as a host in the test network.
pub(crate) struct TestNode {
    n: u8,
    node: Node,
    pub(crate) events: Vec<NodeEvent>,
    deadline: Option<Mono>,
}

#[derive(Default)]
pub(crate) struct Environment {
    /// The sequence number of a broadcast whose recipient stops as soon as it has polled it.
    stop_at: Option<u64>,
    disks: BTreeMap<u8, PersistedState>,
    /// The root bundle saved by each member.
    roots: BTreeMap<u8, Vec<u8>>,
    /// Name resolution results that override the literal address.
    names: BTreeMap<String, Vec<SocketAddr>>,
}

impl TestNode {
    pub(crate) fn app(&self) -> &App {
        &self.node.app
    }
}

impl Deref for TestNode {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl DerefMut for TestNode {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.node
    }
}

impl Participant for TestNode {
    type Shared = Environment;

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], _: &mut Environment) {
        self.node
            .handle(now, NodeInput::Packet { from, local: None, ecn: None, bytes })
            .expect("only commands can be rejected");
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    fn wake(&mut self, now: Now, _: &mut Environment) {
        if self.deadline.is_some_and(|deadline| deadline <= now.mono) {
            self.node.handle(now, NodeInput::Wake).expect("only commands can be rejected");
        }
    }

    fn poll(&mut self, now: Now, env: &mut Environment) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut sent = Vec::new();
        loop {
            match self.node.poll(now) {
                NodeOutput::Packet { to, bytes, .. } => sent.push((to, bytes.to_vec())),
                NodeOutput::Resolve { seed, name } => {
                    let addrs = env
                        .names
                        .get(name)
                        .cloned()
                        .unwrap_or_else(|| name.parse().into_iter().collect());
                    self.node
                        .handle(now, NodeInput::Resolved { seed, result: Ok(addrs) })
                        .expect("only commands can be rejected");
                }
                NodeOutput::Persist { seq, what } => {
                    let disk = env.disks.entry(self.n).or_default();
                    match what {
                        Save::EpochCeiling(ceiling) => disk.epoch_ceiling = ceiling,
                        Save::Records(records) => disk.records = records,
                        Save::Certificate(_) | Save::Wills(_) | Save::Delivered(_) => {}
                        Save::Root(bundle) => _ = env.roots.insert(self.n, bundle),
                    }
                    if let Some(seq) = seq {
                        self.node
                            .handle(now, NodeInput::Persisted { seq })
                            .expect("only commands can be rejected");
                    }
                }
                NodeOutput::Ca(_) => {} // this loop deliberately reports no result
                NodeOutput::Notify(NodeEvent::Broadcast(crate::Broadcast::Message {
                    sequence,
                    ..
                })) if env.stop_at == Some(sequence) => self.node.close(now),
                NodeOutput::Notify(event) => self.events.push(event),
                NodeOutput::Wait { until, .. } => {
                    self.deadline = until;
                    return sent;
                }
            }
        }
    }

    fn describe(&self) -> String {
        let latest: Vec<_> = self.events.iter().rev().take(6).collect();
        format!(
            "{} live, {latest:?}, {:?}, {:?}",
            self.view().live(),
            self.node.transport,
            self.counters()
        )
    }
}

pub(crate) type World = Network<TestNode>;

fn seed_name(n: u8) -> String {
    addr(n).to_string()
}

impl World {
    fn new() -> Self {
        let mut world = Self::empty();
        world.rtt = Duration::from_millis(2);
        world.wall_ahead = Duration::from_secs(60);
        world
    }

    /// Starts members 1 to `n` with member 1 as the seed, and waits until they all see each other
    /// as live.
    pub(crate) fn joined(n: u8) -> Self {
        let mut world = Self::new();
        for n in 1..=n {
            world.start(n, if n == 1 { &[] } else { &[1] });
        }
        world.until(|world| world.all_live(n));
        world
    }

    fn start(&mut self, n: u8, seeds: &[u8]) {
        self.start_as(identity(&self.authority, n), n, seeds);
    }

    fn config(&self, identity: Identity, n: u8, seeds: &[u8]) -> NodeConfig {
        NodeConfig {
            addrs: vec![addr(n)],
            tags: vec![n],
            seeds: seeds.iter().map(|&seed| seed_name(seed)).collect(),
            stored: self.shared.disks.get(&n).cloned().unwrap_or_default(),
            seed: self.seed(n),
            ..NodeConfig::new(identity)
        }
    }

    fn start_as(&mut self, identity: Identity, n: u8, seeds: &[u8]) {
        let config = self.config(identity, n, seeds);
        let mut node =
            Node::new(config, self.origin, self.at()).expect("the configuration is valid");
        node.requests(self.at()).set_handler_concurrency(crate::Topic::default(), usize::MAX);
        self.ends.insert(n, TestNode { n, node, events: Vec::new(), deadline: None });
        self.settle();
    }

    fn crash(&mut self, n: u8) {
        self.ends.remove(&n);
    }

    fn live(&self, n: u8) -> usize {
        self.ends[&n].view().live()
    }

    fn all_live(&self, count: u8) -> bool {
        self.ends.keys().all(|&n| self.live(n) == usize::from(count))
    }

    /// Calls `f` on member `n`, then processes the resulting outputs.
    pub(crate) fn call<R>(&mut self, n: u8, f: impl FnOnce(&mut Node, Now) -> R) -> R {
        let now = self.at();
        let result = f(self.end(n), now);
        self.settle();
        result
    }

    fn handle(&mut self, n: u8, input: NodeInput<'_>) {
        self.call(n, |node, now| node.handle(now, input)).expect("the input is accepted");
    }

    fn send_request(&mut self, from: u8, to: u8, body: &[u8]) -> RequestId {
        self.call(from, |node, now| {
            node.requests(now).send(id(to), Bytes::copy_from_slice(body), LONG)
        })
    }

    fn respond(&mut self, n: u8, token: RequestToken, response: Result<Vec<u8>, Failure>) {
        self.call(n, |node, now| node.requests(now).respond(token, response.map(Bytes::from)));
    }

    fn first_request(&self, n: u8) -> Option<(RequestToken, MemberId, Vec<u8>)> {
        self.ends[&n].events.iter().find_map(|event| match event {
            NodeEvent::Request { token, from, body, .. } => Some((*token, *from, body.to_vec())),
            _ => None,
        })
    }

    fn reply(&self, n: u8, request: RequestId) -> Option<Result<Vec<u8>, CallError>> {
        self.ends[&n].events.iter().find_map(|event| match event {
            NodeEvent::Reply { id, result, .. } if *id == request => {
                Some(result.clone().map(Vec::from))
            }
            _ => None,
        })
    }
}

#[test]
fn unreachable_seed_is_retried() {
    let mut world = World::new();
    world.start(2, &[1]);
    world.run(Duration::from_secs(20));
    world.start(1, &[]);
    world.until(|world| world.all_live(2));
}

#[test]
fn seed_retry_resolves_name_again_and_tries_all_addresses() {
    let mut world = World::new();
    world.start(1, &[]);
    // The name first resolves to an unreachable address, and then to no address at all.
    world.shared.names.insert(seed_name(9), vec![addr(9)]);
    world.start(2, &[9]);
    world.run(Duration::from_secs(20));
    world.shared.names.insert(seed_name(9), Vec::new());
    world.run(Duration::from_secs(60));
    assert_eq!(world.live(2), 1);
    // The seed has moved to a new address.
    world.shared.names.insert(seed_name(9), vec![addr(8), addr(1)]);
    world.until(|world| world.all_live(2));
}

#[test]
fn clusters_that_share_a_seed_name_merge() {
    let mut world = World::new();
    for (name, pair) in [("east:7000", [1, 2]), ("all:7000", [3, 4])] {
        world.shared.names.insert(name.into(), pair.map(addr).into());
        for n in pair {
            // Nobody listens at the first seed, so the member waits for the name.
            world.start(n, &[9]);
            world.call(n, |node, now| node.set_seeds(now, vec![name.into()]));
        }
    }
    world.until(|world| (1..=4).all(|n| world.live(n) == 2));
    world.run(LONG);

    world.shared.names.insert("all:7000".into(), [1, 2, 3, 4].map(addr).into());
    world.until(|world| world.all_live(4));
}

#[test]
#[cfg(debug_assertions)]
fn different_minor_versions_interoperate() {
    const LATER: u16 = u16::MAX;

    let mut world = World::joined(3);
    let set_minor = |world: &mut World, n, minor| {
        world.handle(n, NodeInput::Command(Command::SetProtocolMinor(minor)));
    };
    let tags_for = |version: u8| vec![version, 7];
    // Restart the members one at a time, as in a rolling upgrade.
    for n in 1..=3 {
        world.crash(n);
        if n == 2 {
            // One member of each version remains. Both must mark member 2 as down before it
            // restarts.
            world.until(|world| world.all_live(2));
        }
        world.start(n, if n == 1 { &[2] } else { &[1] });
        set_minor(&mut world, n, LATER);
        // The member's next note contains a flag and a field that no build recognises.
        world.handle(n, NodeInput::Command(Command::SetTags(tags_for(n))));
        world.until(|world| {
            let minor = |peer| world.ends[&peer].view().explain(&id(n)).and_then(|why| why.minor);
            world.ends.keys().filter(|peer| **peer != n).all(|peer| minor(*peer) == Some(LATER))
        });
        world.until(|world| world.all_live(3));
        let tags = |node: &TestNode| node.view().member(&id(n)).map(|member| member.tags);
        world.until(|world| world.ends.values().all(|node| tags(node) == Some(tags_for(n))));
        world.run(Duration::from_secs(10));
        assert!(world.all_live(3));
    }
    let is_unexpected = |event: &NodeEvent| match event {
        NodeEvent::Event(event) => match &**event {
            crate::Event::Down { member, .. } => member.id != id(2),
            event => event.kind() == "misbehaviour",
        },
        _ => false,
    };
    assert!(!world.ends.values().flat_map(|end| &end.events).any(is_unexpected));
    for node in world.ends.values() {
        let counters = node.protocol().counters();
        assert!(
            node.counters().transport.malformed == 0
                && counters.misbehaved == 0
                && counters.unknown > 0
        );
    }
}

#[test]
fn departure_is_heard_by_a_running_member() {
    let mut world = World::joined(2);
    world.handle(2, NodeInput::Command(Command::Leave));
    world.until(|world| world.ends[&2].has_left());
    assert!(!world.ends[&2].is_departure_unheard());
}

#[test]
fn departure_is_unheard_if_the_link_is_lost() {
    let mut world = World::joined(2);
    world.crash(1);
    world.handle(2, NodeInput::Command(Command::Leave));

    world.call(2, |node, now| {
        node.transport.close(now, id(1), ifrit_core::DisconnectReason::Drained);
        node.core(now, CoreInput::LinkDown { member: id(1) }).unwrap();
    });
    world.until(|world| world.ends[&2].has_left());
    assert!(world.ends[&2].is_departure_unheard());
}

#[test]
fn stopped_node_cancels_requests_and_goes_idle() {
    let mut world = World::joined(2);
    let request = world.send_request(1, 2, b"?");
    let now = world.at();
    world.end(1).close(now);
    world.settle();
    assert_eq!(world.reply(1, request), Some(Err(CallError::Cancelled)));
    assert_eq!(world.ends[&1].deadline, None);
    let late = world.send_request(1, 2, b"?");
    assert_eq!(world.reply(1, late).map(|end| end.is_err()), Some(true));
}

#[test]
fn stopped_node_accepts_no_link() {
    let mut world = World::joined(2);
    world.run(LONG);
    world.call(1, |node, now| node.close(now));
    world.run(Duration::from_millis(50));

    world.send_request(2, 1, b"?");
    for _ in 0..200 {
        world.run(Duration::from_millis(10));
        assert_eq!(world.ends[&2].view().links().count(), 0);
    }
}

#[test]
fn stop_saves_only_polled_broadcasts_as_delivered() {
    for last in 0..6 {
        let mut world = World::joined(2);
        world.shared.stop_at = Some(last);
        world.call(1, |node, now| (0..20).for_each(|_| _ = node.broadcast(now, Bytes::new())));
        world.until(|world| world.end(2).stopped);

        // A position ends with the next sequence number and the topic.
        let saved = world.end(2).app.delivered_broadcasts();
        assert_eq!(saved.rchunks(8).nth(1).unwrap(), (last + 1).to_be_bytes());
    }
}

#[test]
fn seeds_can_be_replaced() {
    let mut world = World::new();
    world.start(1, &[]);
    world.start(2, &[9]);
    world.run(Duration::from_secs(15));
    assert_eq!(world.live(2), 1);
    let now = world.at();
    world.end(2).set_seeds(now, vec![seed_name(1)]);
    world.settle();
    world.until(|world| world.all_live(2));
}

/// R23: the work per turn is bounded, so pings are handled promptly however much traffic is queued.
#[test]
#[ignore = "slow; run by .ci/run"]
fn flood_on_any_lane_does_not_lengthen_turn() {
    for (lane, is_retired) in
        Lane::ALL.map(|lane| (lane, false)).into_iter().chain([(Lane::Sync, true)])
    {
        let mut world = World::joined(2);
        world.run(Duration::from_secs(5));
        let now = world.at();
        if is_retired {
            world.end(1).node.transport.retire(now, id(2));
        }
        let flooder = world.end(2);
        // The shortest valid frames: a tag, and on the application lane a sequence number.
        let len = if lane == Lane::App { 5 } else { 1 };
        for sequence in 0..100_000.min((ifrit_core::internals::LANE_QUEUE_MAX / len) as u32) {
            let frame = [&[250], &sequence.to_be_bytes()[..]].concat();
            assert!(flooder.send_raw(now, id(1), lane, &frame[..len]));
        }
        let frames = |world: &World| world.ends[&1].counters().transport.frames_in;
        let (before, mut longest) = (frames(&world), 0);
        while frames(&world) - before < 50_000 {
            assert!(world.now.since(now.mono) < LONG, "{lane:?}: frames are not counted");
            // Deliver all packets queued at the socket, then run one turn.
            let (began, now) = (frames(&world), world.at());
            let victim = world.ends.get_mut(&1).expect("the member is running");
            while let Some(entry) =
                world.wire.first_entry().filter(|entry| entry.get().1 == addr(1))
            {
                let (from, _, bytes) = entry.remove();
                victim
                    .handle(now, NodeInput::Packet { from, local: None, ecn: None, bytes: &bytes })
                    .expect("only commands can be rejected");
            }
            world.settle();
            longest = longest.max(frames(&world) - began);
            world.step();
        }
        assert!(
            longest <= (TURN_WORK as u64).div_ceil(FRAME_WORK) + 1,
            "{lane:?}: {longest} frames in a turn"
        );
    }
}

#[test]
fn backlog_is_processed_in_a_turn_during_which_time_passes() {
    let mut world = World::joined(2);
    let began = world.at();
    let later = Now { mono: began.mono + Duration::from_millis(1), ..began };
    let node = &mut world.end(1).node;
    node.handle(began, NodeInput::Wake).expect("only commands can be rejected");

    // The state after a link event has reached a core with a backlog.
    node.core_deadline = Some(later.mono);
    node.core_reason = WaitReason::Backlog;

    while !matches!(node.poll(later), NodeOutput::Wait { .. }) {}
    assert_ne!(node.core_reason, WaitReason::Backlog);
}

#[test]
fn eight_idle_members_stay_within_budget_and_detect_crash() {
    let mut world = World::joined(8);
    world.until(|world| world.ends.values().all(|node| node.view().joined()));
    world.run(Duration::from_secs(20));
    let sent = |world: &World| -> u64 {
        let counters = world.ends.values().map(|node| node.counters().transport);
        counters.map(|counters| counters.bytes_out + 28 * counters.packets_out).sum()
    };
    let before = sent(&world);
    world.run(Duration::from_secs(60));
    let per_member = (sent(&world) - before) / 60 / 8;
    assert!(per_member < 1000, "{per_member} bytes per second per member");
    assert!(
        world.ends.values().all(|node| node.counters().transport.links == 7),
        "links should neither flap nor be duplicated"
    );
    world.crash(2);
    let before = world.now;
    world.until(|world| world.all_live(7));
    assert!(world.now.since(before) < Duration::from_secs(10), "{:?}", world.now.since(before));
}

#[test]
fn queues_report_configured_limits() {
    use crate::limits::{CALL_OVERHEAD, REQUEST_MAX};

    let world = World::new();
    let mut config = world.config(identity(&world.authority, 1), 1, &[]);
    config.limits.outgoing_bytes = 7;
    config.limits.broadcast_bytes = 5 << 20;
    let queues =
        Node::new(config, world.origin, world.at()).expect("the configuration is valid").queues();
    let limit = |name| queues.iter().find(|queue| queue.name == name).map(|queue| queue.limit);
    // The last request that is admitted may exceed the budget.
    assert_eq!(limit("outgoing request bytes"), Some(7 + CALL_OVERHEAD + REQUEST_MAX));
    assert_eq!(limit("stored broadcast bytes"), Some(5 << 20));
}

#[test]
fn unreported_ca_request_causes_one_warning() {
    let mut world = World::new();
    let config = world.config(identity(&world.authority, 1), 1, &[]);
    let config = NodeConfig { ca: Some("192.0.2.1:8400".into()), ..config };
    let node = Node::new(config, world.origin, world.at()).expect("the configuration is valid");
    world.ends.insert(1, TestNode { n: 1, node, events: Vec::new(), deadline: None });
    world.settle();
    world.run(LONG * 40);
    let warnings = world.ends[&1].events.iter().filter_map(|event| match event {
        NodeEvent::Unreported(warning) => Some(*warning),
        _ => None,
    });
    assert!(
        matches!(warnings.collect::<Vec<_>>()[..], [warning] if warning.contains("NodeOutput::Ca"))
    );
}

#[test]
fn node_without_an_address_is_refused() {
    let world = World::new();
    let config = NodeConfig::new(identity(&world.authority, 1));
    assert_eq!(Node::new(config, world.origin, world.at()).err(), Some(NodeError::NoAddress));
}
