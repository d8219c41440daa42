//! Test harness that connects state machines over simulated links, with delays, link failures and
//! Byzantine forwarding peers.

use super::*;
pub(super) use crate::node::tests::network::id;
use crate::node::tests::network::{Network, Participant, addr};
use std::{collections::BTreeSet, net::SocketAddr};

pub(super) const MS: u64 = 1_000_000;

pub(super) fn cluster() -> ClusterParams {
    let mut spec = ClusterSpec::default();
    spec.patience = Some(Duration::from_millis(1470)); // a gossip time of 0.8 s
    ClusterParams::new(ClusterId([9; 32]), &spec).expect("cluster parameters should be valid")
}

/// Creates a fake signature from the first byte of the author's id and the last byte of the body.
pub(super) fn sign(author: MemberId, body: &[u8]) -> Signature {
    let mut bytes = [0; 64];
    bytes[0] = author.0[0];
    bytes[1] = *body.last().expect("body should not be empty");
    Signature(bytes)
}

/// Returns the monotonic and wall-clock times corresponding to `now`.
pub(super) fn clocks(now: Mono) -> Now {
    Now { mono: now, wall: Wall::from_unix_millis(now.as_nanos() / MS) }
}

/// A validator that knows all members with ids below the given number.
#[derive(Clone, Copy)]
pub(super) struct Known(pub(super) u8);

impl Validator for Known {
    fn knows(&self, author: &MemberId) -> bool {
        author.0[0] < self.0
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        let signed = message.signed();
        self.knows(&message.series_id().author)
            && signed.signature() == sign(message.series_id().author, signed.body())
    }

    fn is_early(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn is_expired(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn successor(&self, _: u8) -> Option<MemberId> {
        None
    }
}

/// A validator that also provides a member's successor on each ring.
pub(super) struct RingValidator {
    known: Known,
    successors: Vec<u8>,
}

impl Validator for RingValidator {
    fn knows(&self, author: &MemberId) -> bool {
        self.known.knows(author)
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.known.verifies(message)
    }

    fn is_early(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn is_expired(&self, message: &BroadcastMessage) -> bool {
        self.known.is_expired(message)
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.successors.get(usize::from(ring) % self.successors.len().max(1)).copied().map(id)
    }
}

/// How a member responds to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Correct,
    /// Offers everything but never sends a body.
    Silent,
    /// Offers everything but sends bodies with invalid signatures.
    Corrupting,
    /// Delays its frames by this many milliseconds.
    Slow(u64),
    /// Claims that every broadcast but the last predates the receiver, and is an hour old.
    Backdating,
    /// Sends nothing.
    Mute,
}

pub(super) struct End {
    n: u8,
    pub(super) state: BroadcastState,
    pub(super) behaviour: Behaviour,
    pub(super) events: Vec<BroadcastEvent>,
    pub(super) generation: u64,
    /// Time of the next round of pings.
    ping_at: Mono,
}

pub(super) struct Topology {
    /// Established links, with the lower-numbered member first.
    pub(super) links: BTreeSet<(u8, u8)>,
    /// Order of the members on each ring. If empty, a member's linked peers act as its successors.
    rings: Vec<Vec<u8>>,
    pub(super) known: Known,
    /// Ping interval of each link, in rounds of 100 ms.
    pub(super) ping_interval: usize,
    /// Number of broadcast bodies sent.
    pub(super) bodies: u64,
}

impl Default for Topology {
    fn default() -> Self {
        Self {
            links: BTreeSet::new(),
            rings: Vec::new(),
            known: Known(u8::MAX),
            ping_interval: 20,
            bodies: 0,
        }
    }
}

impl Topology {
    fn validator(&self, n: u8) -> RingValidator {
        let after = |order: &Vec<u8>| {
            let at = order.iter().position(|other| *other == n)?;
            order.get((at + 1) % order.len()).copied()
        };
        let mut next: Vec<u8> = self.rings.iter().filter_map(after).collect();
        if self.rings.is_empty() {
            next = self.links.iter().filter_map(|link| other_end(*link, n)).collect();
            next.sort_by_key(|other| other.wrapping_sub(n));
        }
        RingValidator { known: self.known, successors: next }
    }
}

fn other_end((a, b): (u8, u8), n: u8) -> Option<u8> {
    (a == n).then_some(b).or_else(|| (b == n).then_some(a))
}

impl Participant for End {
    type Shared = Topology;

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], topology: &mut Topology) {
        let SocketAddr::V4(from) = from else { unreachable!("all members use IPv4") };
        let mut reader = FrameReader::default();
        reader.fill().extend(bytes);
        let frame = reader.next().ok().flatten().expect("packet should contain one valid frame");
        self.state.receive(now.mono, id(from.ip().octets()[3]), frame, &topology.validator(self.n));
    }

    fn deadline(&self) -> Option<Mono> {
        self.state.deadline().into_iter().chain([self.ping_at]).min()
    }

    fn wake(&mut self, now: Now, topology: &mut Topology) {
        if self.ping_at <= now.mono {
            let round = now.mono.as_nanos() / (100 * MS);
            let links = topology
                .links
                .iter()
                .skip(round as usize % topology.ping_interval)
                .step_by(topology.ping_interval);
            for peer in links.filter_map(|link| other_end(*link, self.n)) {
                self.state.on_ping(&id(peer));
            }
            self.ping_at = Mono::from_nanos((round + 1) * 100 * MS);
        }
        if self.state.deadline().is_some_and(|due| due <= now.mono) {
            self.state.wake(now.mono, &topology.validator(self.n));
        }
    }

    fn poll(&mut self, now: Now, topology: &mut Topology) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut sent = Vec::new();
        while let Some(to) = self.state.next_active() {
            let mut frames: Vec<_> =
                std::iter::from_fn(|| self.state.next_content(now.mono, &to)).collect();
            frames.extend(std::iter::from_fn(|| self.state.next_pull(now.mono, &to)));
            let to = to.0[0];
            if !topology.links.contains(&(self.n.min(to), self.n.max(to))) {
                continue;
            }
            for frame in frames.into_iter().filter_map(|frame| self.behaviour.apply(frame)) {
                topology.bodies += u64::from(matches!(frame, BroadcastFrame::Body(..)));
                sent.push((addr(to), frame.encode()));
            }
        }
        self.events.extend(std::iter::from_fn(|| self.state.next_event()));
        sent
    }

    fn describe(&self) -> String {
        format!("{:?}, {} events", self.behaviour, self.events.len())
    }
}

impl Behaviour {
    /// Returns the frame, if any, that a member with this behaviour sends in place of `frame`.
    fn apply(self, frame: BroadcastFrame) -> Option<BroadcastFrame> {
        match (self, frame) {
            (Self::Silent | Self::Corrupting, BroadcastFrame::Range { series_id, tip, .. }) => {
                Some(BroadcastFrame::Range {
                    series_id,
                    first: 0,
                    next: 1 << 40,
                    tip,
                    is_start: false,
                })
            }
            (Self::Silent, BroadcastFrame::Body(..)) | (Self::Mute, _) => None,
            (Self::Corrupting, BroadcastFrame::Body(age, mut bytes)) => {
                *bytes.last_mut()? ^= 1;
                Some(BroadcastFrame::Body(age, bytes))
            }
            (Self::Backdating, BroadcastFrame::Range { series_id, next, tip, .. }) => {
                Some(BroadcastFrame::Range {
                    series_id,
                    first: next.saturating_sub(1),
                    next,
                    tip,
                    is_start: true,
                })
            }
            (Self::Backdating, BroadcastFrame::Body(_, bytes)) => {
                Some(BroadcastFrame::Body(3_600_000, bytes))
            }
            (_, frame) => Some(frame),
        }
    }
}

pub(super) type Net = Network<End>;

impl Net {
    pub(super) fn new(count: u8) -> Self {
        let mut net = Self::empty();
        net.now = Mono::from_nanos(MS);
        net.rtt = Duration::from_millis(2);
        net.jitter = 4;
        for n in 0..count {
            net.start(n);
        }
        net
    }

    /// Links the members in a line, so that there are no redundant paths.
    pub(super) fn line(count: u8) -> Self {
        let mut net = Self::new(count);
        for n in 1..count {
            net.link(n - 1, n);
        }
        net
    }

    pub(super) fn full(count: u8) -> Self {
        let mut net = Self::new(count);
        for (a, b) in (0..count).flat_map(|a| (a + 1..count).map(move |b| (a, b))) {
            net.link(a, b);
        }
        net
    }

    /// Places the members on randomly ordered rings and links ring neighbours.
    pub(super) fn on_rings(count: u8, rings: u8) -> Self {
        let mut net = Self::new(count);
        let mut state = 7_u64;
        for _ in 0..rings {
            let mut order: Vec<u8> = (0..count).collect();
            for at in (1..order.len()).rev() {
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1_442_695_040_888_963_407);
                order.swap(at, (state >> 33) as usize % (at + 1));
            }
            for (a, b) in order.iter().zip(order.iter().cycle().skip(1)) {
                if !net.shared.links.contains(&(*a.min(b), *a.max(b))) {
                    net.link(*a, *b);
                }
            }
            net.shared.rings.push(order);
        }
        net
    }

    pub(super) fn start(&mut self, n: u8) {
        let state = BroadcastState::new(cluster(), id(n), BROADCAST_STORED_BYTES);
        let generation = self.ends.get(&n).map_or(1, |end| end.generation + 1);
        self.delays.remove(&n);
        self.ends.insert(
            n,
            End {
                n,
                state,
                behaviour: Behaviour::Correct,
                events: Vec::new(),
                generation,
                ping_at: self.now,
            },
        );
    }

    pub(super) fn set_behaviour(&mut self, n: u8, behaviour: Behaviour) {
        self.end(n).behaviour = behaviour;
        self.delays.insert(
            n,
            Duration::from_millis(if let Behaviour::Slow(ms) = behaviour { ms } else { 0 }),
        );
    }

    /// Restarts a member with empty state and re-establishes its links.
    pub(super) fn restart(&mut self, n: u8) {
        let peers: Vec<_> =
            self.shared.links.iter().filter_map(|link| other_end(*link, n)).collect();
        for peer in &peers {
            self.unlink(n, *peer);
        }
        self.start(n);
        for peer in peers {
            self.link(n, peer);
        }
    }

    pub(super) fn link(&mut self, a: u8, b: u8) {
        self.drop_in_flight(a, b);
        self.shared.links.insert((a.min(b), a.max(b)));
        self.end(a).state.add_peer(id(b));
        self.end(b).state.add_peer(id(a));
        self.settle();
    }

    pub(super) fn unlink(&mut self, a: u8, b: u8) {
        self.drop_in_flight(a, b);
        self.shared.links.remove(&(a.min(b), a.max(b)));
        for (from, to) in [(a, b), (b, a)] {
            let (now, validator) = (self.now, self.shared.validator(from));
            self.end(from).state.remove_peer(now, &id(to), &validator);
        }
        self.settle();
    }

    fn drop_in_flight(&mut self, a: u8, b: u8) {
        self.wire.retain(|_, (from, to, _)| {
            ![(addr(a), addr(b)), (addr(b), addr(a))].contains(&(*from, *to))
        });
    }

    pub(super) fn publish(&mut self, n: u8, bytes: &[u8]) -> u64 {
        let (now, validator) = (clocks(self.now), self.shared.validator(n));
        let end = self.end(n);
        let sequence = end.state.publish(
            now,
            end.generation,
            ("", bytes),
            |body| sign(id(n), body),
            &validator,
        );
        self.settle();
        sequence.expect("broadcast should be within the rate limit")
    }

    /// Returns the bodies and missed ranges that member `n` has received from `author`.
    pub(super) fn received(&self, n: u8, author: u8) -> Vec<Result<Vec<u8>, Range<u64>>> {
        let from_author = |event: &BroadcastEvent| match event {
            BroadcastEvent::Delivered(message) if message.series_id().author == id(author) => {
                Some(Ok(message.bytes().to_vec()))
            }
            BroadcastEvent::Missed { series_id, numbers, .. } if series_id.author == id(author) => {
                Some(Err(numbers.clone()))
            }
            _ => None,
        };
        self.ends[&n].events.iter().filter_map(from_author).collect()
    }

    pub(super) fn bodies(&self, n: u8, author: u8) -> Vec<Vec<u8>> {
        self.received(n, author).into_iter().filter_map(Result::ok).collect()
    }

    /// Asserts that every member delivered every series in order, without duplicates or unreported
    /// gaps.
    pub(super) fn check(&self) {
        for (n, end) in &self.ends {
            let mut next: BTreeMap<SeriesId, u64> = BTreeMap::new();
            for event in &end.events {
                match event {
                    BroadcastEvent::Delivered(message) => {
                        let expected = next.entry(message.series_id()).or_default();
                        assert_eq!(
                            message.sequence(),
                            *expected,
                            "member {n}: {:?}",
                            message.series_id()
                        );
                        *expected += 1;
                    }
                    BroadcastEvent::Missed { series_id, numbers, .. } => {
                        let expected = next.entry(*series_id).or_default();
                        assert_eq!(numbers.start, *expected, "member {n}: {series_id:?}");
                        assert!(numbers.end > numbers.start);
                        *expected = numbers.end;
                    }
                    BroadcastEvent::Equivocation { .. } | BroadcastEvent::InvalidData { .. } => {}
                }
            }
        }
    }
}
