//! UDP between the members of a [`Network`](super::Network), in virtual time.

use super::{MEMBERS_MAX, TICK};
use crate::{
    rng::{CounterRng, Decision, Rng, mix},
    world::net::{Conditions, Latency},
};
use ifrit_node::driver::{Datagrams, ReadBuffer};
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    task::Waker,
    time::Duration,
};

/// The port of a member that asks for any.
pub(super) const PORT: u16 = 7000;

/// All sockets, and the packets between them.
#[derive(Debug)]
pub(super) struct Wire {
    pub(super) conditions: Conditions,
    /// Virtual time since the network began.
    pub(super) now: Duration,
    /// Decides the order in which tasks run.
    pub(super) order: Rng,
    inboxes: BTreeMap<SocketAddr, Inbox>,
    /// By arrival. The number keeps those apart that arrive together.
    flying: BTreeMap<(Duration, u64), Packet>,
    /// Packets from one member to another so far: counters of random decisions.
    sent: BTreeMap<(usize, usize), u64>,
    total: u64,
    /// A hash of all packets that have arrived, and of when.
    pub(super) digest: u64,
}

#[derive(Debug)]
struct Packet {
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

/// What has arrived at a socket.
#[derive(Debug, Default)]
struct Inbox {
    packets: VecDeque<Packet>,
    reader: Option<Waker>,
}

/// The address of a member's machine.
pub(super) fn machine(member: usize) -> IpAddr {
    let [.., high, low] = member.to_be_bytes();
    Ipv4Addr::new(10, 0, high, low).into()
}

/// The member at an address.
fn member_at(addr: &SocketAddr) -> Option<usize> {
    match addr.ip() {
        IpAddr::V4(ip) => {
            let [ten, 0, high, low] = ip.octets() else { return None };
            (ten == 10).then(|| usize::from(u16::from_be_bytes([high, low])))
        }
        IpAddr::V6(_) => None,
    }
}

impl Wire {
    pub(super) fn new(seed: u64) -> Self {
        let latency = Latency::Uniform(Duration::from_micros(500), Duration::from_millis(5));
        let rng = CounterRng::new(seed);
        Self {
            conditions: Conditions::new(rng, MEMBERS_MAX, latency, 0),
            now: Duration::ZERO,
            order: Rng(rng.bits(Decision::Choice, 0, 0, 0)),
            inboxes: BTreeMap::new(),
            flying: BTreeMap::new(),
            sent: BTreeMap::new(),
            total: 0,
            digest: seed,
        }
    }

    /// Opens a socket on a member's machine, no matter which interface was asked for.
    pub(super) fn bind(&mut self, member: usize, asked: SocketAddr) -> io::Result<SocketAddr> {
        let port = if asked.port() == 0 { PORT } else { asked.port() };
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
        let (Some(source), Some(destination)) = (member_at(&from), member_at(&to)) else { return };
        if source.max(destination) >= MEMBERS_MAX {
            return;
        }
        for bytes in bytes.chunks(segment) {
            let n = self.sent.entry((source, destination)).or_default();
            *n += 1;
            self.total += 1;
            if !self.conditions.loses(source, destination, *n) {
                let at = self.now + self.conditions.takes(source, destination, *n);
                self.flying.insert((at, self.total), Packet { from, to, bytes: bytes.to_vec() });
            }
        }
    }

    /// Lets a tick pass. Packets arrive with the first tick that is not before their time.
    pub(super) fn tick(&mut self) {
        self.now += TICK;
        while let Some(next) = self.flying.first_entry()
            && next.key().0 <= self.now
        {
            let packet = next.remove();
            let words =
                packet.bytes.chunks(8).map(|word| word.iter().fold(0, |all, b| all << 8 | u64::from(*b)));
            let ends =
                [self.now.as_millis() as u64, u64::from(packet.from.port()), u64::from(packet.to.port())];
            self.digest = ends.into_iter().chain(words).fold(self.digest, |state, word| mix(state ^ word));
            if let Some(inbox) = self.inboxes.get_mut(&packet.to) {
                inbox.packets.push_back(packet);
                inbox.reader.take().into_iter().for_each(Waker::wake);
            }
        }
    }

    /// Whether a socket has something to read. If not, `reader` is woken later.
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
