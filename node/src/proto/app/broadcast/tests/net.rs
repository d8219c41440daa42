//! Several state machines over simulated links: frames are delayed, links break, some relays lie.

use super::*;

pub(super) const MS: u64 = 1_000_000;

pub(super) fn network() -> NetworkParams {
    let patience = Some(Duration::from_millis(1470)); // Δ = 0.8 s
    NetworkParams::new(NetworkId([9; 32]), &Wish { patience, ..Wish::default() }).expect("valid")
}

pub(super) fn id(n: u8) -> MemberId {
    MemberId([n; 32])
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

    fn verifies(&self, message: &Message) -> bool {
        let signed = message.signed();
        self.knows(&message.of().author) && signed.signature() == sign(message.of().author, signed.body())
    }

    fn is_untimely(&self, _: &Message) -> bool {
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

    fn verifies(&self, message: &Message) -> bool {
        self.known.verifies(message)
    }

    fn is_untimely(&self, message: &Message) -> bool {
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
    pub(super) casts: BroadcastState,
    pub(super) habit: Habit,
    pub(super) told: Vec<BroadcastEvent>,
    pub(super) life: u64,
}

/// A frame in flight: receiver, sender, generation of the link, and the frame.
pub(super) type Flight = (u8, u8, u64, RelayFrame);

pub(super) struct Net {
    pub(super) now: Mono,
    pub(super) ends: BTreeMap<u8, End>,
    /// Links that are up, with their generations.
    pub(super) links: BTreeMap<(u8, u8), u64>,
    pub(super) wire: BTreeMap<(Mono, u64), Flight>,
    /// When the last frame in each direction arrives, because streams keep their order.
    pub(super) last: BTreeMap<(u8, u8), Mono>,
    pub(super) sent: u64,
    pub(super) bodies: u64,
    pub(super) random: u64,
    pub(super) known: Known,
    /// The order of the members on each ring. If there are none, the linked ones follow each other.
    pub(super) rings: Vec<Vec<u8>>,
    /// When the next pings leave, and over which part of the links: each has one in `ping_turns` times 100 ms.
    pub(super) ping_at: Mono,
    pub(super) ping_turns: usize,
}

impl Net {
    pub(super) fn new(count: u8) -> Self {
        let mut net = Self {
            now: Mono(MS),
            ends: BTreeMap::new(),
            links: BTreeMap::new(),
            wire: BTreeMap::new(),
            last: BTreeMap::new(),
            sent: 0,
            bodies: 0,
            random: 7,
            known: Known(u8::MAX),
            rings: Vec::new(),
            ping_at: Mono(MS),
            ping_turns: 20,
        };
        (0..count).for_each(|n| net.start(n));
        net
    }

    /// A line, so that every member is needed.
    pub(super) fn line(count: u8) -> Self {
        let mut net = Self::new(count);
        (1..count).for_each(|n| net.link(n - 1, n));
        net
    }

    pub(super) fn full(count: u8) -> Self {
        let mut net = Self::new(count);
        for a in 0..count {
            (a + 1..count).for_each(|b| net.link(a, b));
        }
        net
    }

    /// Members on rings, each in an order of its own.
    pub(super) fn on_rings(count: u8, rings: u8) -> Self {
        let mut net = Self::new(count);
        for _ in 0..rings {
            let mut order: Vec<u8> = (0..count).collect();
            for at in (1..order.len()).rev() {
                let other = net.random(at as u64 + 1) as usize;
                order.swap(at, other);
            }
            order.iter().zip(order.iter().cycle().skip(1)).for_each(|(a, b)| {
                if !net.links.contains_key(&(*a.min(b), *a.max(b))) {
                    net.link(*a, *b);
                }
            });
            net.rings.push(order);
        }
        net
    }

    pub(super) fn near(&self, n: u8) -> Near {
        let after = |order: &Vec<u8>| {
            let at = order.iter().position(|other| *other == n)?;
            order.get((at + 1) % order.len()).copied()
        };
        let mut next: Vec<u8> = self.rings.iter().filter_map(after).collect();
        if self.rings.is_empty() {
            let ends = self.links.keys().filter(|(a, b)| *a == n || *b == n);
            next = ends.map(|(a, b)| if *a == n { *b } else { *a }).collect();
            next.sort_by_key(|other| other.wrapping_sub(n));
        }
        Near { known: self.known, next }
    }

    pub(super) fn start(&mut self, n: u8) {
        let casts = BroadcastState::new(network(), id(n), BROADCAST_KEPT_BYTES);
        let life = self.ends.get(&n).map_or(1, |end| end.life + 1);
        self.ends.insert(n, End { casts, habit: Habit::Honest, told: Vec::new(), life });
    }

    /// Restarts a member without its state, and opens its links again.
    pub(super) fn restart(&mut self, n: u8) {
        let links: Vec<_> = self.links.keys().copied().filter(|(a, b)| *a == n || *b == n).collect();
        links.iter().for_each(|(a, b)| self.cut(*a, *b));
        self.start(n);
        links.into_iter().for_each(|(a, b)| self.link(a, b));
    }

    pub(super) fn random(&mut self, below: u64) -> u64 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % below
    }

    pub(super) fn link(&mut self, a: u8, b: u8) {
        self.sent += 1;
        self.links.insert((a.min(b), a.max(b)), self.sent);
        for (from, to) in [(a, b), (b, a)] {
            self.ends.get_mut(&from).expect("there").casts.up(id(to));
        }
        self.settle();
    }

    pub(super) fn cut(&mut self, a: u8, b: u8) {
        self.links.remove(&(a.min(b), a.max(b)));
        for (from, to) in [(a, b), (b, a)] {
            let near = self.near(from);
            self.ends.get_mut(&from).expect("there").casts.down(self.now, &id(to), &near);
        }
        self.settle();
    }

    pub(super) fn say(&mut self, n: u8, bytes: &[u8]) -> u64 {
        let near = self.near(n);
        let end = self.ends.get_mut(&n).expect("there");
        let said = end.casts.publish(clocks(self.now), end.life, bytes, |body| sign(id(n), body), &near);
        self.settle();
        said.expect("room")
    }

    /// Sends the frames of all members, and collects their events.
    pub(super) fn settle(&mut self) {
        let members: Vec<u8> = self.ends.keys().copied().collect();
        for n in members {
            let mut frames = Vec::new();
            let end = self.ends.get_mut(&n).expect("there");
            while let Some(to) = end.casts.next_active() {
                let content = std::iter::from_fn(|| end.casts.next_content(self.now, &to));
                frames.extend(content.map(|frame| (to, frame)).collect::<Vec<_>>());
                let pulls = std::iter::from_fn(|| end.casts.next_pull(&to));
                frames.extend(pulls.map(|frame| (to, frame)).collect::<Vec<_>>());
            }
            end.told.extend(std::iter::from_fn(|| end.casts.next_event()));
            frames.into_iter().for_each(|(to, frame)| self.send(n, to.0[0], frame));
        }
    }

    pub(super) fn send(&mut self, from: u8, to: u8, frame: RelayFrame) {
        let habit = self.ends[&from].habit;
        let Some(&life) = self.links.get(&(from.min(to), from.max(to))) else { return };
        let frame = match (habit, frame) {
            (Habit::Silent | Habit::Garbler, RelayFrame::Range { of, tip, .. }) => {
                RelayFrame::Range { of, first: 0, next: 1 << 40, tip }
            }
            (Habit::Silent, RelayFrame::Body(_)) | (Habit::Mute, _) => return,
            (Habit::Garbler, RelayFrame::Body(mut bytes)) => {
                let at = bytes.len() - 1;
                bytes[at] ^= 1;
                RelayFrame::Body(bytes)
            }
            (_, frame) => frame,
        };
        self.bodies += u64::from(matches!(frame, RelayFrame::Body(_)));
        let extra = if let Habit::Slow(ms) = habit { ms } else { 0 };
        let at = self.now + Duration::from_millis(1 + self.random(5) + extra);
        let last = self.last.entry((from, to)).or_default();
        *last = at.max(*last);
        self.sent += 1;
        self.wire.insert((*last, self.sent), (to, from, life, frame));
    }

    pub(super) fn step(&mut self) -> bool {
        let next = self.wire.keys().next().map(|(at, _)| *at);
        let Some(at) = self.next_at() else { return false };
        self.now = self.now.max(at);
        if next == Some(at)
            && let Some((_, (to, from, life, frame))) = self.wire.pop_first()
        {
            if self.links.get(&(from.min(to), from.max(to))) == Some(&life) {
                let near = self.near(to);
                self.ends.get_mut(&to).expect("there").casts.receive(self.now, id(from), frame, &near);
            }
        } else if self.ping_at == at {
            self.ping();
        } else {
            let due = self.ends.iter().filter(|(_, end)| end.casts.deadline().is_some_and(|due| due <= at));
            for n in due.map(|(n, _)| *n).collect::<Vec<_>>() {
                let near = self.near(n);
                self.ends.get_mut(&n).expect("there").casts.wake(self.now, &near);
            }
        }
        self.settle();
        true
    }

    fn ping(&mut self) {
        let turn = (self.ping_at.0 / (100 * MS)) as usize % self.ping_turns;
        for (a, b) in self.links.keys().skip(turn).step_by(self.ping_turns) {
            for (from, to) in [(a, b), (b, a)] {
                self.ends.get_mut(from).expect("there").casts.on_ping(&id(*to));
            }
        }
        self.ping_at = self.ping_at + Duration::from_millis(100);
    }

    pub(super) fn run(&mut self, span: Duration) {
        let until = self.now + span;
        while self.next_at().is_some_and(|at| at <= until) && self.step() {}
        self.now = until;
    }

    pub(super) fn next_at(&self) -> Option<Mono> {
        let next = self.wire.keys().next().map(|(at, _)| *at);
        let due = self.ends.values().filter_map(|end| end.casts.deadline()).min();
        next.into_iter().chain(due).chain([self.ping_at]).min()
    }

    /// The bodies and missed numbers that `n` has received from an author.
    pub(super) fn heard(&self, n: u8, author: u8) -> Vec<Result<Vec<u8>, Range<u64>>> {
        let of = |told: &BroadcastEvent| match told {
            BroadcastEvent::Delivered(message) if message.of().author == id(author) => {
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
                        let expected = next.entry(message.of()).or_default();
                        assert_eq!(message.sequence(), *expected, "at {n}: {:?}", message.of());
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
