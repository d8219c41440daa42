//! Simulated network for all tests in this directory: virtual time, latency, reproducible loss and
//! corruption, and test identities. Each kind of test supplies its own [`Participant`].

use crate::pki::{Authority, Identity};
use ifrit_core::{
    ClusterId, MemberId, Mono, Now, Wall,
    crypto::{P256Signer, Signer, hash},
    params::ClusterSpec,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::{Duration, Instant},
};

/// 2026-01-01, in milliseconds since the Unix epoch.
pub(crate) const START: Wall = Wall::from_unix_millis(1_767_225_600_000);
pub(crate) const DAY: u64 = 24 * 3600 * 1000;
pub(crate) const RTT: Duration = Duration::from_millis(5);

pub(crate) fn authority(n: u8) -> Authority {
    let key = P256Signer::from_scalar(&[n + 1; 32]).expect("scalar is in range");
    let until = Wall::from_unix_millis(START.as_unix_millis() + 3650 * DAY);
    Authority::create(key, ClusterId([n; 32]), &ClusterSpec::default(), START, until)
        .expect("valid cluster parameters")
}

/// Returns the id of member `n`. Ids sort in the same order as `n`.
pub(crate) fn id(n: u8) -> MemberId {
    MemberId([n; 32])
}

pub(crate) fn identity(authority: &Authority, n: u8) -> Identity {
    identity_until(authority, n, Wall::from_unix_millis(START.as_unix_millis() + 365 * DAY))
}

pub(crate) fn signer(n: u8) -> P256Signer {
    P256Signer::from_scalar(&[n + 100; 32]).expect("scalar is in range")
}

pub(crate) fn identity_until(authority: &Authority, n: u8, until: Wall) -> Identity {
    let signer = signer(n);
    let certificate = authority.issue(&signer.public_key(), id(n), START, until, u64::from(n) + 2);
    Identity::new(&authority.root().bundle(), &certificate, signer)
        .expect("certificate matches the key")
}

pub(crate) fn addr(n: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, n], 7000))
}

/// Host number of a machine that owns an entire IPv6 subnet.
pub(crate) const MANY_ADDRS: u8 = u8::MAX;

/// Returns the actual address of member `n`, which may share a machine with other members.
fn actual_addr(hosts: &BTreeMap<u8, u8>, n: u8) -> SocketAddr {
    match hosts.get(&n) {
        Some(&MANY_ADDRS) => SocketAddr::from(([0x2001, 0xdb8, 0, 0, 0, 0, 0, n.into()], 7000)),
        Some(host) => SocketAddr::new(addr(*host).ip(), 8000 + u16::from(n)),
        None => addr(n),
    }
}

/// Returns `true` for a QUIC Retry packet (long header, type 3). Ignores the fixed bit, which may
/// be greased.
fn is_retry(packet: &[u8]) -> bool {
    packet.first().is_some_and(|first| first & 0xb0 == 0xb0)
}

/// Returns the origin of virtual time. This is the only use of the real clock.
#[expect(
    clippy::disallowed_methods,
    reason = "quinn requires a std Instant, which has no other constructor"
)]
pub(crate) fn origin() -> Instant {
    Instant::now()
}

/// The code under test at one address.
pub(crate) trait Participant {
    /// State that is shared by all hosts and survives their restarts.
    type Shared: Default;
    /// Maximum virtual time that [`Network::until`] waits.
    const TIMEOUT: Duration = Duration::from_secs(300);

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], shared: &mut Self::Shared);
    fn deadline(&self) -> Option<Mono>;
    /// Called at every step, whether or not the deadline has passed.
    fn wake(&mut self, now: Now, shared: &mut Self::Shared);
    /// Performs all pending work and returns the packets to send.
    fn poll(&mut self, now: Now, shared: &mut Self::Shared) -> Vec<(SocketAddr, Vec<u8>)>;
    /// Describes the host's state for test failure messages.
    fn describe(&self) -> String;
}

pub(crate) struct Network<H: Participant> {
    pub(crate) now: Mono,
    pub(crate) origin: Instant,
    pub(crate) wall_ahead: Duration,
    pub(crate) authority: Authority,
    pub(crate) ends: BTreeMap<u8, H>,
    pub(crate) shared: H::Shared,
    /// In-flight packets (source, destination, payload), keyed by arrival time.
    pub(crate) wire: BTreeMap<(Mono, u64), (SocketAddr, SocketAddr, Vec<u8>)>,
    sent: u64,
    pub(crate) rtt: Duration,
    /// Maximum random delay added to each packet, in milliseconds. Packets between two hosts are
    /// never reordered.
    pub(crate) jitter: u8,
    last_arrival: BTreeMap<(u8, SocketAddr), Mono>,
    /// Additional delay for packets sent by each host.
    pub(crate) delays: BTreeMap<u8, Duration>,
    /// Percentage of packets that are lost.
    pub(crate) loss: u64,
    /// Percentage of packets with flipped bits.
    pub(crate) corruption: u64,
    /// Members that start handshakes and respond to a Retry, but ignore all other packets.
    pub(crate) deaf: BTreeSet<u8>,
    /// Members whose traffic is dropped in both directions.
    pub(crate) blackholed: BTreeSet<u8>,
    /// Host number of each member that shares a machine. Members on the same machine use different
    /// ports.
    pub(crate) hosts: BTreeMap<u8, u8>,
    /// Pair of members whose packets are forwarded by a proxy at the address of member 9.
    pub(crate) proxied_pair: Option<[u8; 2]>,
}

impl<H: Participant> Network<H> {
    pub(crate) fn empty() -> Self {
        Self {
            now: Mono::ORIGIN,
            origin: origin(),
            wall_ahead: Duration::ZERO,
            authority: authority(0),
            ends: BTreeMap::new(),
            shared: H::Shared::default(),
            wire: BTreeMap::new(),
            sent: 0,
            rtt: RTT,
            jitter: 0,
            last_arrival: BTreeMap::new(),
            delays: BTreeMap::new(),
            loss: 0,
            corruption: 0,
            deaf: BTreeSet::new(),
            blackholed: BTreeSet::new(),
            hosts: BTreeMap::new(),
            proxied_pair: None,
        }
    }

    pub(crate) fn at(&self) -> Now {
        Now { mono: self.now, wall: START + self.now.since(Mono::ORIGIN) + self.wall_ahead }
    }

    /// Returns a different seed for each generation of member `n`.
    pub(crate) fn seed(&self, n: u8) -> ifrit_core::RngSeed {
        ifrit_core::RngSeed(hash(b"test", &[&[n], &self.sent.to_le_bytes()]))
    }

    pub(crate) fn end(&mut self, n: u8) -> &mut H {
        self.ends.get_mut(&n).expect("member is running")
    }

    pub(crate) fn inject(&mut self, from: u8, to: u8, bytes: Vec<u8>) {
        self.sent += 1;
        self.wire.insert((self.now, self.sent), (addr(from), addr(to), bytes));
    }

    /// Runs until `done` returns `true`. Panics after `H::TIMEOUT` of virtual time.
    pub(crate) fn until(&mut self, mut done: impl FnMut(&mut Self) -> bool) {
        let limit = self.now + H::TIMEOUT;
        self.settle();
        while !done(self) {
            assert!(self.now < limit, "timed out: {}", self.describe());
            assert!(self.step(), "no pending events: {}", self.describe());
        }
    }

    pub(crate) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        self.settle();
        while self.next().is_some_and(|at| at <= end) {
            self.step();
        }
        self.now = end;
    }

    fn describe(&self) -> String {
        self.ends.iter().map(|(n, end)| format!("\n{n}: {}", end.describe())).collect()
    }

    fn next(&self) -> Option<Mono> {
        let packet = self.wire.keys().next().map(|(at, _)| *at);
        Some(self.ends.values().filter_map(H::deadline).chain(packet).min()?.max(self.now))
    }

    /// Advances to the next packet or timer. Returns `false` if there is none.
    pub(crate) fn step(&mut self) -> bool {
        let Some(next) = self.next() else { return false };
        self.now = next;
        let now = self.at();
        while let Some(entry) = self.wire.first_entry().filter(|entry| entry.key().0 <= next) {
            let (mut from, mut to, bytes) = entry.remove();
            if let Some([one, other]) = self.proxied_pair
                && to == addr(9)
            {
                to = if from == addr(one) { addr(other) } else { addr(one) };
                from = addr(9);
            }
            if let Some((n, end)) =
                self.ends.iter_mut().find(|(n, _)| actual_addr(&self.hosts, **n) == to)
                && (!self.deaf.contains(n) || is_retry(&bytes))
            {
                end.receive(now, from, &bytes, &mut self.shared);
            }
        }
        for end in self.ends.values_mut() {
            end.wake(now, &mut self.shared);
        }
        self.settle();
        true
    }

    /// Polls all hosts and sends the packets they produce.
    pub(crate) fn settle(&mut self) {
        let now = self.at();
        let polled: Vec<_> =
            self.ends.iter_mut().map(|(n, end)| (*n, end.poll(now, &mut self.shared))).collect();
        for (from, packets) in polled {
            for (to, bytes) in packets {
                self.send(from, to, bytes);
            }
        }
    }

    fn send(&mut self, from: u8, to: SocketAddr, mut bytes: Vec<u8>) {
        self.sent += 1;
        let random = hash(b"loss", &[&self.sent.to_le_bytes()]);
        let is_cut_off = self.blackholed.iter().any(|&n| addr(n) == to || n == from);
        if is_cut_off || u64::from(random[0]) * 100 < self.loss * 256 {
            return;
        }
        if u64::from(random[1]) * 100 < self.corruption * 256 {
            let index = usize::from(random[2]) % bytes.len();
            bytes[index] ^= random[3] | 1;
        }
        let jitter = Duration::from_millis((random[4] % (self.jitter + 1)).into());
        let delay = self.rtt / 2 + jitter + self.delays.get(&from).copied().unwrap_or_default();
        let arrival = self.last_arrival.entry((from, to)).or_default();
        *arrival = (self.now + delay).max(*arrival);
        self.wire.insert((*arrival, self.sent), (actual_addr(&self.hosts, from), to, bytes));
    }
}

/// Splits a batch into its packets.
pub(crate) fn packets(
    to: SocketAddr,
    bytes: &[u8],
    segment: Option<usize>,
) -> impl Iterator<Item = (SocketAddr, Vec<u8>)> {
    bytes.chunks(segment.unwrap_or(bytes.len()).max(1)).map(move |packet| (to, packet.to_vec()))
}
