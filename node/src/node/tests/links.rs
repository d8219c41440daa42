//! Messages, requests and streams get their links from the core, and so behave alike (R24).

use super::*;
use crate::{StreamError, StreamEvent, Target, limits::IDLE_TIMEOUT};
use ifrit_core::{
    ClusterId, DisconnectReason, LinkError,
    crypto::P256Signer,
    internals::{DEMAND_DIAL_INTERVAL, DIAL_ATTEMPT_DELAY, FRAME_RECORDS},
    params::ClusterSpec,
};

const MEMBERS: u8 = 8;
const CALLER: u8 = 2;
/// A host at which nothing responds.
const SILENT: u8 = 77;
/// Time for a handshake, a keep-alive and the operation itself.
const ROUND_TRIPS: Duration = Duration::from_millis(30);

#[derive(Clone, Copy, Debug)]
enum Operation {
    Send,
    Request,
    OpenStream,
}

/// A cluster in which `CALLER` and `callee` are not ring neighbours, so only demand links them.
struct Pair {
    world: World,
    callee: u8,
}

impl Pair {
    fn new() -> Self {
        let mut world = World::new();
        let key = P256Signer::from_scalar(&[1; 32]).unwrap();
        let mut spec = ClusterSpec::default();
        spec.rings = Some(1);
        world.authority = Authority::create(
            key,
            ClusterId([0; 32]),
            &spec,
            START,
            Wall::from_unix_millis(u64::from(u32::MAX) * 1000),
        )
        .unwrap();

        for n in 1..=MEMBERS {
            world.start(n, if n == 1 { &[] } else { &[1] });
        }
        world.until(|world| world.all_live(MEMBERS));
        world.run(LONG);

        let is_unlinked = |n: &u8| !world.ends[&CALLER].transport.is_up(&id(*n));
        let callee = (3..=MEMBERS).find(is_unlinked).unwrap();
        Self { world, callee }
    }

    fn is_linked(&self) -> bool {
        self.world.ends[&CALLER].transport.is_up(&id(self.callee))
    }

    /// Has the callee advertise these hosts, and waits until the caller knows.
    fn advertise(&mut self, hosts: &[u8]) {
        let addrs = Vec::from_iter(hosts.iter().copied().map(addr));
        self.world.handle(self.callee, NodeInput::Command(Command::SetAddrs(addrs.clone())));

        let callee = id(self.callee);
        self.world
            .until(|world| world.ends[&CALLER].view().member(&callee).unwrap().addrs == addrs);
    }

    /// Restarts the callee on `host`, and waits until the caller knows.
    fn restart_on(&mut self, host: u8) {
        let callee = id(self.callee);
        let generation =
            |world: &World| world.ends[&CALLER].view().member(&callee).unwrap().generation;
        let earlier_generation = generation(&self.world);

        self.world.crash(self.callee);
        self.world.start_as(identity(&self.world.authority, self.callee), host, &[1]);
        self.world.until(|world| generation(world) > earlier_generation);
    }

    /// Performs an operation, and returns its outcome and its duration.
    fn perform(&mut self, operation: Operation) -> (Result<(), LinkError>, Duration) {
        let to = id(self.callee);
        let started = self.world.now;
        self.world.end(CALLER).events.clear();

        self.world.call(CALLER, |node, now| match operation {
            Operation::Send => _ = node.send(now, to, "?".into(), LONG),
            Operation::Request => _ = node.requests(now).send(Target::Echo(to), "?".into(), LONG),
            Operation::OpenStream => _ = node.open_stream(now, to, LONG),
        });

        let result = |world: &World| world.ends[&CALLER].events.iter().find_map(outcome);
        self.world.until(|world| result(world).is_some());
        (result(&self.world).unwrap(), self.world.now.since(started))
    }
}

fn outcome(event: &NodeEvent) -> Option<Result<(), LinkError>> {
    match event {
        NodeEvent::Sent { result: Ok(()), .. }
        | NodeEvent::Reply { result: Ok(_), .. }
        | NodeEvent::Stream(StreamEvent::Connected { result: Ok(()), .. }) => Some(Ok(())),
        NodeEvent::Sent { result: Err(CallError::Unreachable(error)), .. }
        | NodeEvent::Reply { result: Err(CallError::Unreachable(error)), .. }
        | NodeEvent::Stream(StreamEvent::Connected {
            result: Err(StreamError::Unreachable(error)),
            ..
        }) => Some(Err(*error)),
        NodeEvent::Sent { .. }
        | NodeEvent::Reply { .. }
        | NodeEvent::Stream(StreamEvent::Connected { .. }) => panic!("{event:?}"),
        _ => None,
    }
}

fn dead_first_address(pair: &mut Pair) {
    pair.advertise(&[SILENT, pair.callee]);
}

fn restart(pair: &mut Pair) {
    pair.perform(Operation::Send).0.unwrap();
    pair.world.run(DEMAND_DIAL_INTERVAL);
    pair.restart_on(pair.callee);
}

fn relocation(pair: &mut Pair) {
    pair.perform(Operation::Send).0.unwrap();
    pair.world.run(DEMAND_DIAL_INTERVAL);
    pair.restart_on(MEMBERS + 1);
}

/// The callee loses its end of a link, and the caller never hears of that.
fn stale_link(pair: &mut Pair) {
    pair.perform(Operation::Send).0.unwrap();
    pair.world.run(RTT * 10);

    let callee = pair.callee;
    pair.world.blackholed.insert(callee);
    pair.world.call(callee, |node, now| {
        node.transport.close(now, id(CALLER), DisconnectReason::Drained);
        node.core(now, CoreInput::LinkDown { member: id(CALLER) }).unwrap();
    });
    pair.world.blackholed.clear();

    pair.world.until(|world| world.ends[&CALLER].view().is_link_stale(&id(callee)));
}

fn penalty(pair: &mut Pair) {
    pair.perform(Operation::Send).0.unwrap();
    pair.world.run(DEMAND_DIAL_INTERVAL);

    let truncated = [FRAME_RECORDS, 0xff];
    pair.world
        .call(pair.callee, |node, now| node.send_raw(now, id(CALLER), Lane::Records, &truncated));
    pair.world.run(ROUND_TRIPS);
    assert!(!pair.is_linked());
}

fn another_member_at_the_address(pair: &mut Pair) {
    pair.world.start_as(identity(&pair.world.authority, MEMBERS + 1), pair.callee, &[]);
}

fn no_address(pair: &mut Pair) {
    pair.advertise(&[]);
}

#[test]
fn messages_requests_and_streams_get_links_alike() {
    type Case = (&'static str, fn(&mut Pair), Result<(), LinkError>, Duration);
    let cases: [Case; 7] = [
        ("dead first address", dead_first_address, Ok(()), DIAL_ATTEMPT_DELAY + ROUND_TRIPS),
        ("restart", restart, Ok(()), ROUND_TRIPS),
        ("move", relocation, Ok(()), ROUND_TRIPS),
        ("stale link", stale_link, Ok(()), ROUND_TRIPS),
        ("penalty", penalty, Err(LinkError::Penalised), Duration::ZERO),
        (
            "another member",
            another_member_at_the_address,
            Err(LinkError::Authentication),
            ROUND_TRIPS,
        ),
        ("no address", no_address, Err(LinkError::NoAddress), Duration::ZERO),
    ];

    for (name, prepare, expected, limit) in cases {
        for operation in [Operation::Send, Operation::Request, Operation::OpenStream] {
            let mut pair = Pair::new();
            prepare(&mut pair);

            let (result, duration) = pair.perform(operation);
            assert_eq!(result, expected, "{name}: {operation:?}");
            assert!(duration <= limit, "{name}: {operation:?} took {duration:?}");
        }
    }
}

#[test]
fn requests_that_time_out_do_not_restart_the_dial() {
    let mut pair = Pair::new();
    dead_first_address(&mut pair);
    let to = Target::Echo(id(pair.callee));
    let timeout = DIAL_ATTEMPT_DELAY / 5;

    for _ in 0..6 {
        pair.world.call(CALLER, |node, now| node.requests(now).send(to, "?".into(), timeout));
        pair.world.run(timeout);
    }
    assert!(pair.is_linked());
}

#[test]
fn request_survives_a_handshake_that_stalled_before_a_restart() {
    let mut pair = Pair::new();
    let callee = pair.callee;
    let to = Target::Echo(id(callee));
    let request =
        pair.world.call(CALLER, |node, now| node.requests(now).send(to, "?".into(), LONG));

    // The callee responds, but crashes before the handshake has completed.
    let is_response =
        |(from, to, _): &(_, _, Vec<u8>)| (*from, *to) == (addr(callee), addr(CALLER));
    pair.world.until(|world| world.wire.values().any(is_response));
    pair.restart_on(callee);

    pair.world.run(DEMAND_DIAL_INTERVAL + ROUND_TRIPS);
    assert_eq!(pair.world.reply(CALLER, request), Some(Ok(b"?".to_vec())));
}

#[test]
fn slow_request_keeps_its_link_alive() {
    let mut pair = Pair::new();
    let to = id(pair.callee);
    let request = pair
        .world
        .call(CALLER, |node, now| node.requests(now).send(to, "?".into(), IDLE_TIMEOUT * 4));
    pair.world.run(IDLE_TIMEOUT * 3);

    let (token, ..) = pair.world.first_request(pair.callee).unwrap();
    pair.world.respond(pair.callee, token, Ok(b"!".to_vec()));
    pair.world.run(ROUND_TRIPS);
    assert_eq!(pair.world.reply(CALLER, request), Some(Ok(b"!".to_vec())));
}

#[test]
fn idle_stream_keeps_its_link_alive_until_it_is_closed() {
    let mut pair = Pair::new();
    let to = id(pair.callee);
    let stream = pair.world.call(CALLER, |node, now| node.open_stream(now, to, LONG));
    pair.world.run(IDLE_TIMEOUT * 3);

    let sent = pair.world.call(CALLER, |node, now| node.stream(now, stream).send("?".into()));
    assert!(sent.is_ok() && pair.is_linked(), "{sent:?}");

    let incoming = pair.world.ends[&pair.callee].events.iter().find_map(|event| match event {
        NodeEvent::Stream(StreamEvent::Incoming { id, .. }) => Some(*id),
        _ => None,
    });
    for (member, stream) in [(CALLER, stream), (pair.callee, incoming.unwrap())] {
        pair.world.call(member, |node, now| {
            node.stream(now, stream).reset(0);
            node.stream(now, stream).stop(0);
        });
    }
    pair.world.run(IDLE_TIMEOUT);
    assert!(!pair.is_linked());
}

#[test]
fn seed_link_that_a_proxy_cuts_is_replaced_without_an_accusation() {
    let mut world = World::new();
    world.proxied_pair = Some([1, 2]);
    world.start(1, &[]);
    world.start(2, &[9]);
    world.until(|world| world.all_live(2));
    world.run(LONG);
    assert_eq!(world.ends[&2].transport.member_at(addr(9)), Some(id(1)));

    world.proxied_pair = None;
    world.until(|world| world.ends[&2].transport.member_at(addr(1)) == Some(id(1)));
    assert!(world.ends.values().all(|end| end.core_counters().accusations == 0));
}

#[test]
fn refusal_as_a_duplicate_is_only_the_claim_of_that_peer() {
    let mut world = World::joined(2);
    let identity_alarms = |world: &World, n: u8| {
        let is_alarm = |event: &&NodeEvent| matches!(event, NodeEvent::Event(event) if event.kind() == "identity-in-use");
        world.ends[&n].events.iter().filter(is_alarm).count()
    };

    // Member 1 keeps its link to the original, and refuses the copy.
    world.start_as(identity(&world.authority, 2), 3, &[1]);
    world.until(|world| world.ends[&3].refused_as_duplicate_by() == Some(id(1)));
    assert_eq!(identity_alarms(&world, 3), 0);

    world.crash(2);
    world.until(|world| world.ends[&3].view().joined());
    assert_eq!(world.ends[&3].refused_as_duplicate_by(), None);
}

#[test]
fn copy_that_cannot_join_reports_its_duplicate_identity() {
    let mut world = World::joined(2);
    let is_reported = |world: &World| {
        let mut problems = world.ends[&3].problems().iter();
        problems.any(|open| open.problem.kind() == crate::ProblemKind::DuplicateIdentity)
    };

    world.start_as(identity(&world.authority, 2), 3, &[1]);
    for _ in 0..4 {
        world.run(LONG);
        assert!(is_reported(&world) && !world.ends[&3].view().joined());
    }

    // The problem ends with the refusals, although the copy still cannot join.
    world.crash(1);
    world.crash(2);
    world.run(LONG);
    assert!(!is_reported(&world));

    world.start(1, &[1]);
    world.until(|world| world.ends[&3].view().joined());
    assert!(!is_reported(&world));
}

#[test]
fn dial_for_the_former_owner_of_an_address_rejects_no_certificate() {
    let mut world = World::joined(2);
    world.call(2, |node, now| node.close(now));
    world.crash(2);
    world.shared.disks.remove(&2);
    world.start_as(identity(&world.authority, 3), 2, &[1]);
    world.run(Duration::from_millis(100));

    world.send_request(1, 2, b"for the former member");
    world.run(LONG);
    assert!(world.ends[&2].diagnosis_counts().all(|(kind, _)| kind != "certificate-rejected"));
}
