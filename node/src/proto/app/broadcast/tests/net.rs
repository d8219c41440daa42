//! Several state machines over simulated links: frames are delayed, links break, some relays lie.

use super::*;
pub(super) use crate::proto::tests::network::id;
use crate::proto::tests::network::{Host, Network, addr};
use std::{collections::BTreeSet, net::SocketAddr};

pub(super) const MS: u64 = 1_000_000;

pub(super) fn network() -> NetworkParams {
    let patience = Some(Duration::from_millis(1470)); // Δ = 0.8 s
    NetworkParams::new(NetworkId([9; 32]), &NetworkSpec { patience, ..NetworkSpec::default() })
        .expect("valid")
}

/// A fake signature: the first byte of the author's id, and the last byte of the body.
pub(super) fn sign(author: MemberId, body: &[u8]) -> Signature {
    let mut bytes = [0; 64];
    bytes[0] = author.0[0];
    bytes[1] = *body.last().expect("a body");
    Signature(bytes)
}

/// Both clocks.
pub(super) fn clocks(now: Mono) -> Now {
    Now { mono: now, wall: Wall(now.0 / MS) }
}

/// Knows all members with ids below this number.
#[derive(Clone, Copy)]
pub(super) struct Known(pub(super) u8);

impl Validator for Known {
    fn knows(&self, author: &MemberId) -> bool {
        author.0[0] < self.0
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        let signed = message.signed();
        self.knows(&message.run_id().author)
            && signed.signature() == sign(message.run_id().author, signed.body())
    }

    fn is_untimely(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn successor(&self, _: u8) -> Option<MemberId> {
        None
    }
}

/// What one member knows: also who comes next on each ring.
pub(super) struct Near {
    known: Known,
    next: Vec<u8>,
}

impl Validator for Near {
    fn knows(&self, author: &MemberId) -> bool {
        self.known.knows(author)
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.known.verifies(message)
    }

    fn is_untimely(&self, message: &BroadcastMessage) -> bool {
        self.known.is_untimely(message)
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.next.get(usize::from(ring) % self.next.len().max(1)).copied().map(id)
    }
}

/// How a member answers requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Habit {
    Honest,
    /// Offers everything and sends nothing.
    Silent,
    /// Offers everything and sends it with a wrong signature.
    Garbler,
    /// Takes this many ms longer.
    Slow(u64),
    /// Sends nothing.
    Mute,
}

pub(super) struct End {
    n: u8,
    pub(super) casts: BroadcastState,
    pub(super) habit: Habit,
    pub(super) told: Vec<BroadcastEvent>,
    pub(super) life: u64,
    /// Time of the next round of pings.
    ping_at: Mono,
}

pub(super) struct Topology {
    /// Links that are up, lower member first.
    pub(super) links: BTreeSet<(u8, u8)>,
    /// The order of the members on each ring. If there are no rings, linked members follow each other.
    rings: Vec<Vec<u8>>,
    pub(super) known: Known,
    /// Each link carries a ping once in this many rounds of 100 ms.
    pub(super) ping_turns: usize,
    /// Number of broadcast bodies sent.
    pub(super) bodies: u64,
}

impl Default for Topology {
    fn default() -> Self {
        Self { links: BTreeSet::new(), rings: Vec::new(), known: Known(u8::MAX), ping_turns: 20, bodies: 0 }
    }
}

impl Topology {
    fn near(&self, n: u8) -> Near {
        let after = |order: &Vec<u8>| {
            let at = order.iter().position(|other| *other == n)?;
            order.get((at + 1) % order.len()).copied()
        };
        let mut next: Vec<u8> = self.rings.iter().filter_map(after).collect();
        if self.rings.is_empty() {
            next = self.links.iter().filter_map(|link| other_end(*link, n)).collect();
            next.sort_by_key(|other| other.wrapping_sub(n));
        }
        Near { known: self.known, next }
    }
}

fn other_end((a, b): (u8, u8), n: u8) -> Option<u8> {
    (a == n).then_some(b).or_else(|| (b == n).then_some(a))
}

impl Host for End {
    type Shared = Topology;

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], topology: &mut Topology) {
        let SocketAddr::V4(from) = from else { unreachable!("all members use IPv4") };
        let mut reader = FrameReader::default();
        reader.fill().extend(bytes);
        let frame = reader.next().ok().flatten().expect("each datagram is one valid frame");
        self.casts.receive(now.mono, id(from.ip().octets()[3]), frame, &topology.near(self.n));
    }

    fn deadline(&self) -> Option<Mono> {
        self.casts.deadline().into_iter().chain([self.ping_at]).min()
    }

    fn wake(&mut self, now: Now, topology: &mut Topology) {
        if self.ping_at <= now.mono {
            let round = now.mono.0 / (100 * MS);
            let links =
                topology.links.iter().skip(round as usize % topology.ping_turns).step_by(topology.ping_turns);
            for peer in links.filter_map(|link| other_end(*link, self.n)) {
                self.casts.on_ping(&id(peer));
            }
            self.ping_at = Mono((round + 1) * 100 * MS);
        }
        if self.casts.deadline().is_some_and(|due| due <= now.mono) {
            self.casts.wake(now.mono, &topology.near(self.n));
        }
    }

    fn poll(&mut self, now: Now, topology: &mut Topology) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut sent = Vec::new();
        while let Some(to) = self.casts.next_active() {
            let mut frames: Vec<_> = std::iter::from_fn(|| self.casts.next_content(now.mono, &to)).collect();
            frames.extend(std::iter::from_fn(|| self.casts.next_pull(&to)));
            let to = to.0[0];
            if !topology.links.contains(&(self.n.min(to), self.n.max(to))) {
                continue;
            }
            for frame in frames.into_iter().filter_map(|frame| self.habit.apply(frame)) {
                topology.bodies += u64::from(matches!(frame, RelayFrame::Body(_)));
                sent.push((addr(to), frame.encode()));
            }
        }
        self.told.extend(std::iter::from_fn(|| self.casts.next_event()));
        sent
    }

    fn describe(&self) -> String {
        format!("{:?}, {} events", self.habit, self.told.len())
    }
}

impl Habit {
    /// Returns the frame that a member with this behaviour sends instead.
    fn apply(self, frame: RelayFrame) -> Option<RelayFrame> {
        match (self, frame) {
            (Self::Silent | Self::Garbler, RelayFrame::Range { of, tip, .. }) => {
                Some(RelayFrame::Range { of, first: 0, next: 1 << 40, tip })
            }
            (Self::Silent, RelayFrame::Body(_)) | (Self::Mute, _) => None,
            (Self::Garbler, RelayFrame::Body(mut bytes)) => {
                *bytes.last_mut()? ^= 1;
                Some(RelayFrame::Body(bytes))
            }
            (_, frame) => Some(frame),
        }
    }
}

pub(super) type Net = Network<End>;

impl Net {
    pub(super) fn new(count: u8) -> Self {
        let mut net = Self::empty();
        net.now = Mono(MS);
        net.rtt = Duration::from_millis(2);
        net.jitter = 4;
        for n in 0..count {
            net.start(n);
        }
        net
    }

    /// Links the members in a line, so that every member is needed.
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

    /// Places the members on rings in random orders, and links the neighbours.
    pub(super) fn on_rings(count: u8, rings: u8) -> Self {
        let mut net = Self::new(count);
        let mut state = 7_u64;
        for _ in 0..rings {
            let mut order: Vec<u8> = (0..count).collect();
            for at in (1..order.len()).rev() {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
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
        let casts = BroadcastState::new(network(), id(n), BROADCAST_KEPT_BYTES);
        let life = self.ends.get(&n).map_or(1, |end| end.life + 1);
        self.delays.remove(&n);
        self.ends
            .insert(n, End { n, casts, habit: Habit::Honest, told: Vec::new(), life, ping_at: self.now });
    }

    pub(super) fn set_habit(&mut self, n: u8, habit: Habit) {
        self.end(n).habit = habit;
        self.delays.insert(n, Duration::from_millis(if let Habit::Slow(ms) = habit { ms } else { 0 }));
    }

    /// Restarts a member without its state, and reopens its links.
    pub(super) fn restart(&mut self, n: u8) {
        let peers: Vec<_> = self.shared.links.iter().filter_map(|link| other_end(*link, n)).collect();
        for peer in &peers {
            self.cut(n, *peer);
        }
        self.start(n);
        for peer in peers {
            self.link(n, peer);
        }
    }

    pub(super) fn link(&mut self, a: u8, b: u8) {
        self.drop_in_flight(a, b);
        self.shared.links.insert((a.min(b), a.max(b)));
        self.end(a).casts.up(id(b));
        self.end(b).casts.up(id(a));
        self.settle();
    }

    pub(super) fn cut(&mut self, a: u8, b: u8) {
        self.drop_in_flight(a, b);
        self.shared.links.remove(&(a.min(b), a.max(b)));
        for (from, to) in [(a, b), (b, a)] {
            let (now, near) = (self.now, self.shared.near(from));
            self.end(from).casts.down(now, &id(to), &near);
        }
        self.settle();
    }

    fn drop_in_flight(&mut self, a: u8, b: u8) {
        self.wire
            .retain(|_, (from, to, _)| ![(addr(a), addr(b)), (addr(b), addr(a))].contains(&(*from, *to)));
    }

    pub(super) fn say(&mut self, n: u8, bytes: &[u8]) -> u64 {
        let (now, near) = (clocks(self.now), self.shared.near(n));
        let end = self.end(n);
        let sequence = end.casts.publish(now, end.life, bytes, |body| sign(id(n), body), &near);
        self.settle();
        sequence.expect("within the rate limit")
    }

    /// The bodies and missed numbers that `n` has received from an author.
    pub(super) fn heard(&self, n: u8, author: u8) -> Vec<Result<Vec<u8>, Range<u64>>> {
        let of = |told: &BroadcastEvent| match told {
            BroadcastEvent::Delivered(message) if message.run_id().author == id(author) => {
                Some(Ok(message.bytes().to_vec()))
            }
            BroadcastEvent::Missed { of, numbers } if of.author == id(author) => Some(Err(numbers.clone())),
            _ => None,
        };
        self.ends[&n].told.iter().filter_map(of).collect()
    }

    pub(super) fn bodies(&self, n: u8, author: u8) -> Vec<Vec<u8>> {
        self.heard(n, author).into_iter().filter_map(Result::ok).collect()
    }

    /// Checks all members and runs: in order, without duplicates, and every gap reported.
    pub(super) fn check(&self) {
        for (n, end) in &self.ends {
            let mut next: BTreeMap<RunId, u64> = BTreeMap::new();
            for told in &end.told {
                match told {
                    BroadcastEvent::Delivered(message) => {
                        let expected = next.entry(message.run_id()).or_default();
                        assert_eq!(message.sequence(), *expected, "at {n}: {:?}", message.run_id());
                        *expected += 1;
                    }
                    BroadcastEvent::Missed { of, numbers } => {
                        let expected = next.entry(*of).or_default();
                        assert_eq!(numbers.start, *expected, "at {n}: {of:?}");
                        assert!(numbers.end > numbers.start);
                        *expected = numbers.end;
                    }
                    BroadcastEvent::Equivocation { .. } | BroadcastEvent::Garbage { .. } => {}
                }
            }
        }
    }
}
