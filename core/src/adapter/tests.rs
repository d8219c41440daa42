use super::*;
use crate::{
    Config, PersistedState, Rng, RngSeed, Seeds, SendError, Wall, params::ClusterSpec,
    testing::TestCluster,
};
use alloc::vec;

/// One end of a connection: the member's number, and its id for the connection.
type End = (u8, ConnectionId);

/// What is on its way to one end of a connection.
enum Segment {
    Handshake(u8),
    Bytes(Vec<u8>),
    Fin,
}

struct TestMember {
    adapter: StreamAdapter,
    deadline: Option<Mono>,
    notifications: Vec<Notification>,
}

/// Members on a network that keeps each connection in order, and interleaves them at random.
struct World {
    cluster: TestCluster,
    hosts: BTreeMap<u8, TestMember>,
    /// The other end of each open connection.
    remote: BTreeMap<End, End>,
    in_flight: BTreeMap<End, VecDeque<Segment>>,
    packets: VecDeque<(u8, u8, Vec<u8>)>,
    /// The member whose writes are never flushed.
    blocked: Option<u8>,
    rng: Rng,
    now: Now,
}

fn id(n: u8) -> MemberId {
    TestCluster::id(n)
}

fn addr(n: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, n], 8301))
}

fn member_at(addr: SocketAddr) -> u8 {
    let IpAddr::V4(ip) = addr.ip() else { unreachable!("all addresses are IPv4") };
    ip.octets()[3]
}

impl World {
    fn new(seed: u8) -> Self {
        Self {
            cluster: TestCluster::new(&ClusterSpec::default()).unwrap(),
            hosts: BTreeMap::new(),
            remote: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            packets: VecDeque::new(),
            blocked: None,
            rng: RngSeed([seed; 32]).rng(),
            now: Now { mono: Mono(0), wall: Wall(1_000_000) },
        }
    }

    /// Members 1 and 2, which have joined.
    fn pair(seed: u8) -> Self {
        let mut world = Self::new(seed);
        world.start(1, 0);
        world.start(2, 1);
        world.run(Duration::from_secs(3));

        assert_eq!([1, 2].map(|n| world.adapter(n).view().live()), [2, 2]);
        world
    }

    /// Starts member `n`, whose seeds are the members from 1 to `seeds`.
    fn start(&mut self, n: u8, seeds: u16) {
        let seeds = Seeds::named(seeds);
        let config = Config { addrs: vec![addr(n)], seeds, ..Config::new(self.cluster.root()) };
        let seed = RngSeed([self.rng.below(256) as u8; 32]).child(&alloc::format!("{n}"));
        let identity = self.cluster.identity(n);
        let protocol = Protocol::new(config, identity, PersistedState::default(), seed, self.now);

        let adapter = StreamAdapter::new(protocol.unwrap());
        self.hosts.insert(n, TestMember { adapter, deadline: None, notifications: Vec::new() });
        self.turn(n);
    }

    /// Stops a member without closing its connections.
    fn crash(&mut self, n: u8) {
        self.hosts.remove(&n);
        self.remote.retain(|end, other| end.0 != n && other.0 != n);
        self.in_flight.retain(|end, _| end.0 != n);
    }

    fn adapter(&mut self, n: u8) -> &mut StreamAdapter {
        &mut self.hosts.get_mut(&n).unwrap().adapter
    }

    fn send(&mut self, from: u8, to: u8, bytes: &[u8]) -> Result<(), Refused> {
        let now = self.now;
        let result = self.adapter(from).send(now, id(to), 0, bytes);
        self.turn(from);
        result
    }

    fn turn(&mut self, n: u8) {
        let now = self.now;
        self.adapter(n).wake();
        loop {
            match self.adapter(n).poll(now) {
                StreamOutput::Connect { id, addr } => self.connect((n, id), member_at(addr)),
                StreamOutput::ConnectSeed { id, seed } => self.connect((n, id), seed as u8 + 1),
                StreamOutput::Write { .. } if self.blocked == Some(n) => {}
                StreamOutput::Write { id, bytes } => {
                    self.transmit((n, id), Segment::Bytes(bytes));
                    self.adapter(n).on_flushed(id);
                }
                StreamOutput::Close { id } => {
                    self.transmit((n, id), Segment::Fin);
                    self.remote.remove(&(n, id));
                    self.in_flight.remove(&(n, id));
                }
                StreamOutput::Packet { to, bytes, .. } => {
                    self.packets.push_back((n, member_at(to), bytes));
                }
                StreamOutput::Persist { seq, .. } => self.adapter(n).on_persisted(seq),
                StreamOutput::Notify(notification) => {
                    self.hosts.get_mut(&n).unwrap().notifications.push(notification);
                }
                StreamOutput::Wait { until } => {
                    self.hosts.get_mut(&n).unwrap().deadline = until;
                    return;
                }
            }
        }
    }

    fn connect(&mut self, client: End, to: u8) {
        let Some(host) = self.hosts.get_mut(&to) else { return };
        let server = (to, host.adapter.accept(self.now, addr(client.0).ip()));

        self.remote.extend([(client, server), (server, client)]);
        self.transmit(client, Segment::Handshake(client.0));
        self.transmit(server, Segment::Handshake(to));
    }

    fn transmit(&mut self, from: End, segment: Segment) {
        if let Some(to) = self.remote.get(&from).filter(|to| self.remote.contains_key(to)) {
            self.in_flight.entry(*to).or_default().push_back(segment);
        }
    }

    /// Delivers one packet or segment. Returns `false` if there is none that is wanted.
    fn deliver(&mut self) -> bool {
        if let Some((from, to, bytes)) = self.packets.pop_front() {
            if let Some(host) = self.hosts.get_mut(&to) {
                host.adapter.on_packet(self.now, addr(from), None, &bytes);
                self.turn(to);
            }
            return true;
        }

        self.in_flight.retain(|_, segments| !segments.is_empty());
        let is_wanted = |(n, id): &End| self.hosts[n].adapter.wants_read(*id);
        let ends = Vec::from_iter(self.in_flight.keys().copied().filter(is_wanted));
        if ends.is_empty() {
            return false;
        }

        let (n, id) = ends[self.rng.below(ends.len() as u64) as usize];
        match self.in_flight.get_mut(&(n, id)).unwrap().pop_front().unwrap() {
            Segment::Handshake(peer) => {
                let certificate = self.cluster.identity(peer).certificate;
                self.adapter(n).on_authenticated(id, &certificate);
            }
            Segment::Bytes(bytes) => self.adapter(n).on_received(id, &bytes),
            Segment::Fin => self.adapter(n).on_closed(id, LinkError::Refused),
        }
        self.turn(n);
        true
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now.mono + duration;
        loop {
            while self.deliver() {}

            let deadlines = self.hosts.iter().filter_map(|(n, host)| Some((host.deadline?, *n)));
            let next = deadlines.min().filter(|(at, _)| *at <= end);
            let elapsed = next.map_or(end, |(at, _)| at).since(self.now.mono);
            self.now = Now { mono: self.now.mono + elapsed, wall: self.now.wall + elapsed };

            let Some((_, n)) = next else { return };
            self.turn(n);
        }
    }

    /// Resets all connections, and lets both ends know before either reacts.
    fn reset_connections(&mut self) {
        self.in_flight.clear();
        for (n, id) in core::mem::take(&mut self.remote).into_keys() {
            self.adapter(n).on_closed(id, LinkError::Refused);
        }
        for n in Vec::from_iter(self.hosts.keys().copied()) {
            self.turn(n);
        }
    }

    fn messages(&self, n: u8) -> Vec<&[u8]> {
        let notifications = self.hosts[&n].notifications.iter();
        notifications
            .filter_map(|notification| {
                let Notification::Message { bytes, .. } = notification else { return None };
                Some(&bytes[..])
            })
            .collect()
    }

    fn outcomes(&self, n: u8) -> Vec<Result<(), SendError>> {
        let notifications = self.hosts[&n].notifications.iter();
        notifications
            .filter_map(|notification| {
                let Notification::Sent { result, .. } = notification else { return None };
                Some(*result)
            })
            .collect()
    }

    /// Returns member 1's end of its link to member 2.
    fn link(&mut self) -> ConnectionId {
        self.adapter(1).connections.link(id(2)).unwrap().0
    }
}

#[test]
fn simultaneous_dials_leave_one_link_and_lose_no_message() {
    for seed in 0..32 {
        let mut world = World::pair(seed);
        world.reset_connections();
        world.send(1, 2, b"ping").unwrap();
        world.send(2, 1, b"pong").unwrap();
        assert_eq!(world.remote.len(), 4, "both have dialled");

        world.run(Duration::from_millis(100));
        assert_eq!(
            (world.messages(1), world.messages(2)),
            (vec![&b"pong"[..]], vec![&b"ping"[..]])
        );
        assert_eq!((world.outcomes(1), world.outcomes(2)), (vec![Ok(())], vec![Ok(())]));
        assert_eq!(world.remote.len(), 2, "seed {seed}");
    }
}

#[test]
fn cancelling_a_dial_closes_no_link_that_the_peer_has_accepted() {
    for seed in 0..16 {
        let round_trip = Duration::from_millis(if seed < 8 { 0 } else { 400 });
        let mut world = World::pair(seed);
        world.reset_connections();
        world.send(2, 1, b"ping").unwrap();

        // The handshakes of TCP and TLS take a round trip each.
        world.now.mono = world.now.mono + round_trip * 2;
        while world.adapter(1).connections.link(id(2)).is_none() {
            assert!(world.deliver());
        }
        world.send(1, 2, b"pong").unwrap();

        // Member 1's acceptance is still in flight.
        world.now.mono = world.now.mono + round_trip;
        let now = world.now.mono;
        world.adapter(2).disconnect(id(1), now);
        world.turn(2);

        world.run(Duration::from_millis(100));
        assert_eq!(world.outcomes(1), [Ok(())], "seed {seed}");
    }
}

#[test]
fn members_that_are_their_own_seeds_join() {
    for seed in 0..8 {
        let mut world = World::new(seed);
        world.start(1, 0);
        world.start(2, 3);
        world.start(3, 3);
        world.run(Duration::from_secs(5));

        assert_eq!([1, 2, 3].map(|n| world.adapter(n).view().live()), [3; 3], "seed {seed}");
        assert_eq!(world.remote.len(), 6);
    }
}

#[test]
fn restarted_peer_replaces_its_stale_link_at_once() {
    for (restarted, survivor) in [(2, 3), (3, 2)] {
        let mut world = World::pair(0);
        world.start(3, 1);
        world.run(Duration::from_secs(3));

        world.crash(restarted);
        world.start(restarted, 3);
        world.run(Duration::from_millis(300));

        world.send(survivor, restarted, b"hello").unwrap();
        world.run(Duration::from_millis(1));
        assert_eq!(world.outcomes(survivor), [Ok(())]);
    }
}

#[test]
fn crash_is_detected_and_its_connections_are_closed() {
    let mut world = World::pair(0);
    world.crash(2);
    world.run(Duration::from_secs(30));

    assert_eq!(world.adapter(1).view().live(), 1);
    assert!(world.adapter(1).connections.link(id(2)).is_none());
}

#[test]
fn departure_is_announced_before_the_links_close() {
    let mut world = World::pair(0);
    let now = world.now;
    world.adapter(2).command(now, Command::Leave).unwrap();
    world.turn(2);
    assert!(!world.adapter(2).has_left());

    world.run(Duration::from_secs(5));
    assert!(world.adapter(2).has_left());
    assert!(world.hosts[&1].notifications.iter().any(|n| matches!(n, Notification::Left { .. })));
}

#[test]
fn departure_does_not_wait_for_a_peer_that_stops_reading() {
    let mut world = World::pair(0);
    world.blocked = Some(2);
    let now = world.now;
    world.adapter(2).command(now, Command::Leave).unwrap();
    world.turn(2);

    world.run(Duration::from_secs(5));
    assert!(world.adapter(2).has_left());
}

#[test]
fn frames_that_precede_the_end_of_a_connection_are_delivered() {
    let mut world = World::pair(0);
    let link = world.link();
    world.send(2, 1, b"last words").unwrap();

    for segment in world.in_flight.remove(&(1, link)).unwrap() {
        let Segment::Bytes(bytes) = segment else { unreachable!("the link is up") };
        world.adapter(1).on_received(link, &bytes);
    }
    world.adapter(1).on_closed(link, LinkError::Refused);
    world.turn(1);

    assert_eq!(world.messages(1), [b"last words"]);
    assert!(world.adapter(1).connections.get(link).is_none());
}

#[test]
fn flood_of_frames_pauses_reading_until_the_core_has_capacity() {
    let mut world = World::pair(0);
    let link = world.link();

    // Frames of an unknown type cost work, and are no misbehaviour.
    let frame = [Lane::Records as u8, 0, 0, 0, 1, 0x7f];
    let mut floods = 0;
    while world.adapter(1).wants_read(link) {
        world.adapter(1).on_received(link, &frame.repeat(1000));
        world.turn(1);
        floods += 1;
        assert!(floods < 100_000, "reading is never paused");
    }
    assert_eq!(world.link(), link);

    world.send(2, 1, b"after the flood").unwrap();
    world.run(Duration::from_secs(2));
    assert_eq!(world.messages(1), [b"after the flood"]);
}

#[test]
fn blocked_socket_applies_back_pressure_to_the_sender() {
    let mut world = World::pair(0);
    world.blocked = Some(1);

    let refused = (0..1000).find_map(|_| world.send(1, 2, &[0; 16 * 1024]).err());
    assert_eq!(refused, Some(Refused::Backpressure));
}

#[test]
fn oversized_record_closes_the_link() {
    let mut world = World::pair(0);
    let link = world.link();
    world.adapter(1).on_received(link, &[0, 255, 255, 255, 255]);
    world.turn(1);

    assert!(world.adapter(1).connections.get(link).is_none());
}

#[test]
fn dial_that_reaches_another_member_fails_with_its_reason() {
    let mut world = World::pair(0);
    world.crash(2);
    let link = world.link();
    world.adapter(1).on_closed(link, LinkError::Refused);
    world.turn(1);
    world.send(1, 2, b"hello").unwrap();

    let impostor = world.cluster.identity(3).certificate;
    // The first dial was for the rings, so the message gets one of its own.
    for _ in 0..2 {
        let dials = world.adapter(1).connections.select(id(2), |_| true);
        world.adapter(1).on_authenticated(dials[0], &impostor);
        world.turn(1);
        world.run(crate::limits::DEMAND_DIAL_INTERVAL);
    }

    assert_eq!(world.outcomes(1), [Err(SendError::Unreachable(LinkError::Authentication))]);
}

#[test]
fn idle_handshakes_do_not_crowd_out_other_hosts_and_time_out() {
    let mut world = World::new(0);
    world.start(1, 0);
    let now = world.now;

    let correct = world.adapter(1).accept(now, addr(2).ip());
    for _ in 0..4 * PENDING_MAX {
        _ = world.adapter(1).accept(now, addr(66).ip());
    }
    assert_eq!(world.adapter(1).connections.pending(), PENDING_MAX);
    assert!(world.adapter(1).wants_read(correct));

    world.turn(1);
    world.run(DIAL_TIMEOUT);
    assert_eq!(world.adapter(1).connections.pending(), 0);
}
