//! Whole nodes, with the real core, real TLS and a network in virtual time.

pub(crate) mod network;
mod succession;

use self::network::*;
use super::*;
use crate::{
    limits::Limits,
    pki::{Authority, Identity},
};
use ifrit_core::{Command, Lane, Notification, RecoveryPolicy, limits::FRAME_WORK, view::State};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    ops::{Deref, DerefMut},
};

const LONG: Duration = Duration::from_secs(30);

/// A whole node as a host of the test network.
pub(crate) struct NodeHost {
    n: u8,
    node: Node,
    /// The events that the node has reported.
    pub(crate) told: Vec<NodeEvent>,
    deadline: Option<Mono>,
}

#[derive(Default)]
pub(crate) struct Environment {
    disks: BTreeMap<u8, PersistedState>,
    /// The root bundle on each disk.
    roots: BTreeMap<u8, Vec<u8>>,
    /// Name resolution results that override the literal address.
    names: BTreeMap<String, Vec<SocketAddr>>,
}

impl Deref for NodeHost {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl DerefMut for NodeHost {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.node
    }
}

impl Host for NodeHost {
    type Shared = Environment;

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], _: &mut Environment) {
        self.node
            .handle(now, Input::Datagram { from, local: None, ecn: None, bytes })
            .expect("only commands are refused");
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    fn wake(&mut self, now: Now, _: &mut Environment) {
        if self.deadline.is_some_and(|deadline| deadline <= now.mono) {
            self.node.handle(now, Input::Wake).expect("only commands are refused");
        }
    }

    fn poll(&mut self, now: Now, env: &mut Environment) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut sent = Vec::new();
        loop {
            match self.node.poll(now) {
                Output::Datagram { to, segment, bytes, .. } => sent.extend(datagrams(to, bytes, segment)),
                Output::Resolve { seed, name } => {
                    let addrs =
                        env.names.get(name).cloned().unwrap_or_else(|| name.parse().into_iter().collect());
                    self.node
                        .handle(now, Input::Resolved { seed, addrs: &addrs })
                        .expect("only commands are refused");
                }
                Output::Persist { seq, what } => {
                    let disk = env.disks.entry(self.n).or_default();
                    match what {
                        Save::EpochCeiling(ceiling) => disk.epoch_ceiling = ceiling,
                        Save::Records(records) => disk.records = records,
                        Save::Certificate(_) | Save::Wills(_) => {}
                        Save::Root(bundle) => _ = env.roots.insert(self.n, bundle),
                    }
                    if let Some(seq) = seq {
                        self.node.handle(now, Input::Persisted { seq }).expect("only commands are refused");
                    }
                }
                Output::Notify(event) => self.told.push(event),
                Output::Wait { until, .. } => {
                    self.deadline = until;
                    return sent;
                }
            }
        }
    }

    fn describe(&self) -> String {
        let latest: Vec<_> = self.told.iter().rev().take(6).collect();
        format!("{} live, {latest:?}, {:?}, {:?}", self.view().live(), self.node.transport, self.counters())
    }
}

pub(crate) type World = Network<NodeHost>;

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

    /// Starts members 1 to `n` with the first as their seed, and waits until they see each other.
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

    fn start_as(&mut self, identity: Identity, n: u8, seeds: &[u8]) {
        let config = NodeConfig {
            identity,
            addrs: vec![addr(n)],
            tags: vec![n],
            seeds: seeds.iter().map(|&seed| seed_name(seed)).collect(),
            contacts: None,
            stored: self.shared.disks.get(&n).cloned().unwrap_or_default(),
            seed: self.seed(n),
            limits: Limits::default(),
            recovery: RecoveryPolicy::default(),
        };
        let node = Node::new(config, self.origin, self.at()).expect("the configuration is valid");
        self.ends.insert(n, NodeHost { n, node, told: Vec::new(), deadline: None });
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

    /// Calls member `n`, and then performs its outputs.
    pub(crate) fn call<R>(&mut self, n: u8, f: impl FnOnce(&mut Node, Now) -> R) -> R {
        let now = self.at();
        let result = f(self.end(n), now);
        self.settle();
        result
    }

    fn handle(&mut self, n: u8, input: Input<'_>) {
        self.call(n, |node, now| node.handle(now, input)).expect("the input is accepted");
    }

    fn ask(&mut self, from: u8, to: u8, body: &[u8]) -> RequestId {
        self.call(from, |node, now| node.requests(now).send(id(to), Bytes::copy_from_slice(body), LONG))
    }

    fn respond(&mut self, n: u8, token: RequestToken, response: Result<Vec<u8>, Failure>) {
        self.call(n, |node, now| node.requests(now).respond(token, response.map(Bytes::from)));
    }

    fn asked(&self, n: u8) -> Option<(RequestToken, MemberId, Vec<u8>)> {
        self.ends[&n].told.iter().find_map(|event| match event {
            NodeEvent::Request { token, from, body } => Some((*token, *from, body.to_vec())),
            _ => None,
        })
    }

    fn reply(&self, n: u8, of: RequestId) -> Option<Result<Vec<u8>, RequestError>> {
        self.ends[&n].told.iter().find_map(|event| match event {
            NodeEvent::Reply { id, result, .. } if *id == of => Some(result.clone().map(Vec::from)),
            _ => None,
        })
    }
}

#[test]
fn three_nodes_join_through_a_seed() {
    let mut world = World::joined(3);
    world.until(|world| world.ends.values().all(|node| node.view().joined()));
    world.until(|world| {
        world.ends.values().all(|node| node.view().digest() == world.ends[&1].view().digest())
    });
    assert_eq!(world.ends[&2].view().member(&id(3)).map(|member| member.tags), Some(vec![3]));
    let ups = world.ends[&3].history().iter().filter(|t| matches!(t.notice, Notification::Up { .. })).count();
    assert!(ups >= 2, "the history has the joins: {ups}");
    assert!(world.ends.values().all(|node| node.counters().transport.malformed == 0));
}

#[test]
fn three_nodes_join_under_loss() {
    let mut world = World::new();
    world.loss = 20;
    for n in 1..=3 {
        world.start(n, if n == 1 { &[] } else { &[1] });
    }
    world.until(|world| world.all_live(3));
}

#[test]
fn a_seed_that_is_not_there_yet_is_tried_again() {
    let mut world = World::new();
    world.start(2, &[1]);
    world.run(Duration::from_secs(20));
    world.start(1, &[]);
    world.until(|world| world.all_live(2));
}

#[test]
fn a_seed_s_name_is_looked_up_anew_at_every_try_and_all_its_addresses_are_tried() {
    let mut world = World::new();
    world.start(1, &[]);
    // Nobody is at the address that the name stands for, then it stands for none.
    world.shared.names.insert(seed_name(9), vec![addr(9)]);
    world.start(2, &[9]);
    world.run(Duration::from_secs(20));
    world.shared.names.insert(seed_name(9), Vec::new());
    world.run(Duration::from_secs(60));
    assert_eq!(world.live(2), 1);
    // It has moved.
    world.shared.names.insert(seed_name(9), vec![addr(8), addr(1)]);
    world.until(|world| world.all_live(2));
}

#[test]
fn members_of_two_minor_versions_live_together() {
    let mut world = World::joined(3);
    let speak = |world: &mut World, n, minor| {
        world.handle(n, Input::Command(Command::SetProtocolMinor(minor)));
    };
    let of = |version: u8| vec![version, 7];
    // One by one, as an upgrade goes.
    for n in 1..=3 {
        world.crash(n);
        if n == 2 {
            // One of each version is left. They agree that it is down, and it comes back.
            world.until(|world| world.all_live(2));
        }
        world.start(n, if n == 1 { &[2] } else { &[1] });
        speak(&mut world, n, 1);
        // Its next note has a flag and a field that no build knows.
        world.handle(n, Input::Command(Command::SetTags(of(n))));
        world.until(|world| {
            let minor = |of| world.ends[&of].view().explain(&id(n)).and_then(|why| why.minor);
            world.ends.keys().filter(|of| **of != n).all(|of| minor(*of) == Some(1))
        });
        world.until(|world| world.all_live(3));
        let tags = |node: &NodeHost| node.view().member(&id(n)).map(|member| member.tags);
        world.until(|world| world.ends.values().all(|node| tags(node) == Some(of(n))));
        world.run(Duration::from_secs(10));
        assert!(world.all_live(3));
    }
    let is_wrong = |event: &NodeEvent| match event {
        NodeEvent::Member(Notification::Down { accusation }) => accusation.accused != id(2),
        NodeEvent::Member(Notification::Misbehaviour { .. }) => true,
        _ => false,
    };
    assert!(!world.ends.values().flat_map(|end| &end.told).any(is_wrong));
    for node in world.ends.values() {
        let counters = node.protocol().counters();
        assert!(node.counters().transport.malformed == 0 && counters.misbehaved == 0 && counters.unknown > 0);
    }
}

#[test]
fn members_ask_each_other_by_id() {
    let mut world = World::joined(4);
    let request = world.ask(2, 3, b"who are you");
    world.until(|world| world.asked(3).is_some());
    let (token, from, body) = world.asked(3).expect("just seen");
    assert_eq!((from, body), (id(2), b"who are you".to_vec()));
    world.respond(3, token, Ok(b"the third".to_vec()));
    world.until(|world| world.reply(2, request).is_some());
    assert_eq!(world.reply(2, request), Some(Ok(b"the third".to_vec())));
    let unknown = world.ask(2, 40, b"?");
    assert_eq!(world.reply(2, unknown), Some(Err(RequestError::UnknownMember)));
}

#[test]
fn a_crash_is_detected_and_a_restart_returns() {
    let mut world = World::joined(4);
    world.run(Duration::from_secs(5));
    world.crash(3);
    let before = world.now;
    world.until(|world| world.all_live(3));
    let took = world.now.since(before);
    assert!(took < Duration::from_secs(60), "{took:?}");
    let view = world.ends[&1].view();
    assert_eq!(view.member(&id(3)).map(|member| member.state), Some(State::Down));
    let last = world.ends[&1].history().of(id(3)).next_back().map(|t| t.notice.clone());
    assert!(matches!(last, Some(Notification::Down { .. })), "{last:?}");
    world.start(3, &[1]);
    world.until(|world| world.all_live(4));
}

#[test]
fn a_node_that_leaves_is_out_at_once() {
    let mut world = World::joined(3);
    let before = world.now;
    world.handle(3, Input::Command(Command::Leave));
    world.until(|world| world.live(1) == 2 && world.live(2) == 2);
    assert!(world.now.since(before) < Duration::from_secs(2));
    let view = world.ends[&1].view();
    assert_eq!(view.member(&id(3)).map(|member| member.state), Some(State::Left));
}

#[test]
fn a_stopped_node_ends_its_requests_and_says_nothing_more() {
    let mut world = World::joined(2);
    let request = world.ask(1, 2, b"?");
    let now = world.at();
    world.end(1).stop(now);
    world.settle();
    assert_eq!(world.reply(1, request), Some(Err(RequestError::Cancelled)));
    assert_eq!(world.ends[&1].deadline, None, "nothing left to do");
    let late = world.ask(1, 2, b"?");
    assert_eq!(world.reply(1, late).map(|end| end.is_err()), Some(true));
}

#[test]
fn nobody_stays_in_the_middle_of_a_link_to_a_seed() {
    let mut world = World::new();
    world.middle = Some([1, 2]);
    world.start(1, &[]);
    world.start(2, &[9]);
    world.until(|world| world.all_live(2));
    world.until(|world| world.ends[&2].node.transport.member_at(addr(1)) == Some(id(1)));
    world.middle = None;
    let request = world.ask(2, 1, b"?");
    world.until(|world| world.asked(1).is_some());
    let (token, ..) = world.asked(1).expect("just seen");
    world.respond(1, token, Ok(b"!".to_vec()));
    world.until(|world| world.reply(2, request).is_some());
    assert_eq!(world.reply(2, request), Some(Ok(b"!".to_vec())));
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

/// R11: whatever has come meanwhile, pings are looked at again soon.
#[test]
#[ignore = "slow; run by .ci/run"]
fn a_flood_on_any_lane_does_not_make_a_turn_longer() {
    for lane in Lane::ALL {
        let mut world = World::joined(2);
        world.run(Duration::from_secs(5));
        let now = world.at();
        let flooder = world.end(2);
        // Each takes 5 bytes on the wire.
        (0..100_000).for_each(|_| assert!(flooder.send_as_is(now, id(1), lane, &[250])));
        let frames = |world: &World| world.ends[&1].counters().transport.frames_in;
        let (before, mut longest) = (frames(&world), 0);
        while frames(&world) - before < 50_000 {
            // All that waits at the socket, then one turn.
            let (began, now) = (frames(&world), world.at());
            let victim = world.ends.get_mut(&1).expect("the member is running");
            while let Some(entry) = world.wire.first_entry().filter(|entry| entry.get().1 == addr(1)) {
                let (from, _, bytes) = entry.remove();
                victim
                    .handle(now, Input::Datagram { from, local: None, ecn: None, bytes: &bytes })
                    .expect("taken");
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
fn eight_idle_members_stay_in_their_budget_and_agree_on_a_crash() {
    let mut world = World::joined(8);
    world.until(|world| world.ends.values().all(|node| node.view().joined()));
    world.run(Duration::from_secs(20));
    let sent = |world: &World| -> u64 {
        let counters = world.ends.values().map(|node| node.counters().transport);
        counters.map(|counters| counters.bytes_out + 28 * counters.datagrams_out).sum()
    };
    let before = sent(&world);
    world.run(Duration::from_secs(60));
    let each = (sent(&world) - before) / 60 / 8;
    assert!(each < 1000, "{each} bytes per second and member");
    assert!(
        world.ends.values().all(|node| node.counters().transport.links == 7),
        "no flapping, no second links"
    );
    world.crash(2);
    let before = world.now;
    world.until(|world| world.all_live(7));
    assert!(world.now.since(before) < Duration::from_secs(10), "{:?}", world.now.since(before));
}
