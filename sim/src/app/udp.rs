//! Simulated UDP between the members of a [`Network`](super::Network), in virtual time.

use super::{MEMBERS_MAX, TICK};
use crate::{
    rng::{CounterRng, Decision, Rng, mix},
    world::net::{Conditions, Latency},
};
use ifrit_core::params::NetworkParams;
use ifrit_driver::driver::{Datagrams, ReadBuffer};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    task::Waker,
    time::Duration,
};

/// Port assigned when a member binds to port 0.
pub(super) const PORT: u16 = 7000;

/// Size of the smallest QUIC packet with a short header. Dial probes are smaller.
const QUIC_PACKET_MIN: usize = 25;

/// One direction of an established QUIC connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    source: usize,
    destination: usize,
    connection_id: [u8; 4],
}

/// All sockets and in-flight packets.
#[derive(Debug)]
pub(super) struct Wire {
    pub(super) conditions: Conditions,
    /// Virtual time elapsed since the network was created.
    pub(super) now: Duration,
    /// Offsets of the members' wall clocks.
    pub(super) skew_ms: BTreeMap<usize, i64>,
    /// RNG that determines the task scheduling order.
    pub(super) order: Rng,
    inboxes: BTreeMap<SocketAddr, Inbox>,
    /// In-flight packets, keyed by arrival time and a sequence number that breaks ties.
    in_flight: BTreeMap<(Duration, u64), Packet>,
    /// Number of packets sent per (source, destination) pair, used as the counter for random
    /// decisions.
    sent: BTreeMap<(usize, usize), u64>,
    total: u64,
    network: NetworkParams,
    /// The flows that have carried a packet, and those among them whose packets are dropped.
    flows: BTreeSet<Flow>,
    severed: BTreeSet<Flow>,
    /// Hash of all delivered packets and their arrival times.
    pub(super) digest: u64,
}

#[derive(Debug)]
struct Packet {
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

/// Receive queue of a socket.
#[derive(Debug, Default)]
struct Inbox {
    packets: VecDeque<Packet>,
    reader: Option<Waker>,
}

/// Returns the IP address of a member's machine.
pub(super) fn machine(member: usize) -> IpAddr {
    let [.., high, low] = member.to_be_bytes();
    Ipv4Addr::new(10, 0, high, low).into()
}

/// Returns the index of the member at `addr`.
fn member_at(addr: &SocketAddr) -> Option<usize> {
    let IpAddr::V4(ip) = addr.ip() else { return None };
    let [10, 0, high, low] = ip.octets() else { return None };
    Some(usize::from(u16::from_be_bytes([high, low])))
}

impl Wire {
    pub(super) fn new(seed: u64, network: NetworkParams) -> Self {
        let latency = Latency::Uniform(Duration::from_micros(500), Duration::from_millis(5));
        let rng = CounterRng::new(seed);
        Self {
            conditions: Conditions::new(rng, MEMBERS_MAX, latency, 0),
            now: Duration::ZERO,
            order: Rng(rng.bits(Decision::Choice, 0, 0, 0)),
            skew_ms: BTreeMap::new(),
            inboxes: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            sent: BTreeMap::new(),
            total: 0,
            network,
            flows: BTreeSet::new(),
            severed: BTreeSet::new(),
            digest: seed,
        }
    }

    /// Binds a socket on a member's machine, ignoring the requested interface.
    pub(super) fn bind(&mut self, member: usize, requested: SocketAddr) -> io::Result<SocketAddr> {
        let port = if requested.port() == 0 { PORT } else { requested.port() };
        let addr = SocketAddr::new(machine(member), port);
        if self.inboxes.contains_key(&addr) {
            return Err(io::ErrorKind::AddrInUse.into());
        }

        self.inboxes.insert(addr, Inbox::default());
        Ok(addr)
    }

    pub(super) fn close(&mut self, socket: &SocketAddr) {
        self.inboxes.remove(socket);
    }

    pub(super) fn send(&mut self, from: SocketAddr, datagrams: &Datagrams<'_>) {
        let Datagrams { to, bytes, segment, .. } = *datagrams;
        let Some(source) = member_at(&from) else { return };
        let Some(destination) = member_at(&to) else { return };
        if source.max(destination) >= MEMBERS_MAX {
            return;
        }

        for bytes in bytes.chunks(segment) {
            let sent = self.sent.entry((source, destination)).or_default();
            *sent += 1;
            let count = *sent;
            self.total += 1;

            let flow = self.flow(source, destination, bytes);
            self.flows.extend(flow);
            let is_severed = flow.is_some_and(|flow| self.severed.contains(&flow));

            if !is_severed && !self.conditions.loses(source, destination, count) {
                let at = self.now + self.conditions.transit_time(source, destination, count);
                self.in_flight.insert((at, self.total), Packet { from, to, bytes: bytes.to_vec() });
            }
        }
    }

    /// Returns the flow of a QUIC packet with a short header, or `None` for any other packet.
    fn flow(&self, source: usize, destination: usize, packet: &[u8]) -> Option<Flow> {
        const LONG_HEADER: u8 = 0x80;

        let &[flags, connection_id @ ..] = packet.first_chunk::<5>()?;
        let is_quic = packet.len() >= QUIC_PACKET_MIN && !self.network.is_packet(packet);
        (is_quic && flags & LONG_HEADER == 0).then_some(Flow { source, destination, connection_id })
    }

    /// Drops all further packets of the connections that `member` has now.
    pub(super) fn sever(&mut self, member: usize) {
        let is_affected = |flow: &&Flow| flow.source == member || flow.destination == member;
        self.severed.extend(self.flows.iter().filter(is_affected));
    }

    /// Advances time by one tick and delivers all packets that are due.
    pub(super) fn tick(&mut self) {
        self.now += TICK;
        while let Some(next) = self.in_flight.first_entry()
            && next.key().0 <= self.now
        {
            let packet = next.remove();
            self.add_to_digest(&packet);

            if let Some(inbox) = self.inboxes.get_mut(&packet.to) {
                inbox.packets.push_back(packet);
                if let Some(reader) = inbox.reader.take() {
                    reader.wake();
                }
            }
        }
    }

    /// Mixes a packet that arrives now into the digest.
    fn add_to_digest(&mut self, packet: &Packet) {
        let header = [
            self.now.as_millis() as u64,
            u64::from(packet.from.port()),
            u64::from(packet.to.port()),
        ];
        let to_word =
            |chunk: &[u8]| chunk.iter().fold(0u64, |word, byte| (word << 8) | u64::from(*byte));

        for word in header.into_iter().chain(packet.bytes.chunks(8).map(to_word)) {
            self.digest = mix(self.digest ^ word);
        }
    }

    /// Returns `true` if `socket` has packets to read. Otherwise, registers `reader` to be woken
    /// when a packet arrives.
    pub(super) fn is_readable(&mut self, socket: &SocketAddr, reader: &Waker) -> bool {
        let Some(inbox) = self.inboxes.get_mut(socket) else { return false };
        if inbox.packets.is_empty() {
            inbox.reader = Some(reader.clone());
        }
        !inbox.packets.is_empty()
    }

    pub(super) fn read(&mut self, socket: &SocketAddr, into: &mut ReadBuffer) -> io::Result<()> {
        let packets = self.inboxes.get_mut(socket).map(|inbox| &mut inbox.packets);
        let packets = packets.ok_or(io::ErrorKind::NotConnected)?;

        while let Some(packet) = packets.pop_front() {
            if !into.push(packet.from, Some(packet.to.ip()), &packet.bytes) {
                return Ok(());
            }
        }
        Err(io::ErrorKind::WouldBlock.into())
    }
}
