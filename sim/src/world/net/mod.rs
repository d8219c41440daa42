//! The links between members: QUIC as measured, reduced to what the core can observe.
//!
//! - **Packets.** Each takes its own time and is lost on its own, so datagrams and frames overtake each
//!   other.
//! - **Datagrams** are sent once. Every packet carries acknowledgements; a member that has nothing to send
//!   acknowledges alone after 25 ms. [`Event::PeerAlive`](ifrit_core::event::Event::PeerAlive) comes once for each
//!   ping, when something is acknowledged that was sent with that ping or later. If a ping or its
//!   acknowledgement is lost, QUIC sends two probes after 1.5 round trips + 25 ms, doubling, six times.
//! - **Frames** of one moment to one peer share packets. A frame arrives when all of its packets have. Lost
//!   ones are sent again after 1.5 round trips + 25 ms, doubling, or as soon as something sent later is
//!   acknowledged: an answered ping ends the waits of an outage. While a frame of a link was lost twice,
//!   other lost frames wait for such an acknowledgement, or eight times as long. Frames of a lane keep their
//!   order; lanes do not wait for each other. A frame that the core refuses blocks its lane and is offered
//!   again every 5 ms.
//! - **A link** ends when one end closes it (one packet tells the other end, and may be lost), when an end
//!   has heard nothing for 60 s, or when a packet reaches a process that does not know the link, such as a
//!   restarted one: that answers with a reset.
//! - **Dials** take three flights with retries after 300 ms, doubling, and fail after 10 s; a wrong identity
//!   fails at once. After that, dials to the same member knock first. The acceptor sees the link up half a
//!   round trip before the dialer. If both dial at once, the first to be accepted makes the link. A dial from a process that has lost its old link replaces that
//!   link: `LinkDown`, then `LinkUp`.
//! - **Bandwidth**, if limited, is the sender's. Packets queue for its uplink, and are lost if they would
//!   wait longer than 200 ms. Acknowledgements alone, probes and handshakes are exempt.
//!
//! `tests/full.rs` compares this model with [real nodes](crate::world): idle members send 3 % fewer bytes
//! without loss, 22 % fewer with 10 % loss. Not modelled: congestion, flow control across lanes, and
//! duplicate packets, which QUIC drops.
//!
//! `Net` owns the state of all links. It plans events and never calls a member: the world does that with what
//! `Net` returns.

mod conditions;
mod frames;
mod handshake;
mod link;
mod tamper;

pub use conditions::{Conditions, Latency};

use self::{
    conditions::ACK_DELAY,
    link::{Endpoint, LinkEnd},
};
use super::{
    cpu,
    event::{EventKind, Link, LinkEvent, Packet, Payload},
    schedule::Schedule,
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{
    id::MemberId,
    tags::{DATAGRAM_PING, DATAGRAM_QUIET_PING},
    time::Mono,
};
use std::collections::BTreeMap;

// Bytes on the wire, measured on quinn-proto with 4-byte connection ids, UDP and IPv4 headers included.

/// Headers around a UDP payload.
const UDP_OVERHEAD: u64 = 28;
/// A packet with one datagram, without the datagram's bytes: a 32-byte ping takes 93 bytes.
const DATAGRAM_OVERHEAD: u64 = 61;
/// A packet that only acknowledges.
const ACK_ONLY: u64 = 57;
/// A probe of QUIC's loss detection.
const PROBE: u64 = 57;
/// What surrounds the frames of a packet.
const PACKET_OVERHEAD: u64 = 54;
/// What surrounds a frame within a packet: the header of a STREAM frame, and our length.
const FRAME_OVERHEAD: u64 = 8;
/// The payload of a full packet.
const PACKET_ROOM: u64 = 1200 + UDP_OVERHEAD - PACKET_OVERHEAD;
/// A packet that closes or resets a link.
const CLOSE: u64 = 80;

/// After this time without a packet, a link is gone.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often QUIC probes for a ping.
const PROBES: u32 = 6;

/// The links of all members, and the conditions under which packets travel.
#[derive(Debug)]
pub struct Net {
    /// Latency, loss, partitions. They may change at any moment.
    pub conditions: Conditions,
    pub(super) tamperer: tamper::Tamperer,
    endpoints: Vec<Endpoint>,
    /// How many links each pair has had.
    generations: BTreeMap<(usize, usize), u32>,
    /// How many dials and closing packets went from one member to another: counters of fault decisions.
    dials: BTreeMap<(usize, usize), u64>,
}

impl Net {
    pub(super) fn new(conditions: Conditions, members: usize) -> Self {
        let endpoints = (0..members).map(|_| Endpoint::default()).collect();
        Self {
            conditions,
            tamperer: tamper::Tamperer::default(),
            endpoints,
            generations: BTreeMap::new(),
            dials: BTreeMap::new(),
        }
    }

    /// The members to which `node` has a link.
    pub(super) fn peers(&self, node: usize) -> impl Iterator<Item = usize> {
        self.endpoints[node].links.peers()
    }

    pub(super) fn is_linked(&self, node: usize, peer: usize) -> bool {
        self.endpoints[node].links.get(peer).is_some()
    }

    /// Bytes that a member has sent, headers included.
    pub(super) fn sent(&self, node: usize) -> u64 {
        self.endpoints[node].sent
    }

    /// A process has ended without a goodbye: its links and dials are gone.
    pub(super) fn forget(&mut self, node: usize) {
        let sent = self.endpoints[node].sent;
        self.endpoints[node] = Endpoint { sent, ..Endpoint::default() };
    }

    /// The end of `link` at `node`, if it is still that link.
    fn end(&mut self, node: usize, link: Link) -> Option<&mut LinkEnd> {
        self.endpoints[node].links.get_mut(link.peer).filter(|end| end.generation == link.generation)
    }

    fn link_to(&self, node: usize, peer: usize) -> Option<Link> {
        let end = self.endpoints[node].links.get(peer)?;
        Some(Link { peer, generation: end.generation })
    }

    /// A link is up at `node` from now on.
    pub(super) fn open(&mut self, schedule: &mut Schedule, node: usize, link: Link, peer_id: &MemberId) {
        let now = schedule.now();
        self.endpoints[node].links.insert(link.peer, LinkEnd::new(link.generation, now));
        if !core::mem::replace(&mut self.endpoints[node].is_checked, true) {
            plan(schedule, node, now + IDLE_TIMEOUT, LinkEvent::IdleCheck);
        }
        self.endpoints[node].dialing.remove(peer_id);
        self.endpoints[node].doubtful.remove(&link.peer);
    }

    /// Removes the end of a link without a message to the peer. Returns whether there was one.
    pub(super) fn drop_end(&mut self, node: usize, peer: usize) -> bool {
        self.endpoints[node].links.remove(peer)
    }

    /// Closes a link, up or about to be, and tells the peer.
    pub(super) fn close(&mut self, schedule: &mut Schedule, node: usize, peer: usize) {
        let endpoint = &mut self.endpoints[node];
        let Some(generation) = endpoint.generation(peer) else { return };
        endpoint.links.remove(peer);
        endpoint.connecting.remove(&peer);
        self.send_close(schedule, node, Link { peer, generation });
    }

    fn send_close(&mut self, schedule: &mut Schedule, node: usize, link: Link) {
        self.endpoints[node].sent += CLOSE;
        // This end of the link is gone, and its packet counter too, so another counter decides.
        let count = self.dials.entry((node, link.peer)).or_default();
        *count += 1;
        let count = 1 << 63 | *count;
        if self.conditions.loses(node, link.peer, count) {
            return;
        }
        let at = schedule.now() + self.conditions.takes(node, link.peer, count);
        let packet = Packet { sent: schedule.now(), acks: Mono(0), payload: Payload::Close };
        deliver(schedule, link.peer, at, other_end(node, link), packet);
    }

    /// A peer whose link has been silent for so long that it is gone. Plans the next check, while there are links.
    pub(super) fn timed_out(&mut self, schedule: &mut Schedule, node: usize) -> Option<usize> {
        let most_silent = self.endpoints[node].links.most_silent();
        self.endpoints[node].is_checked = most_silent.is_some();
        let (heard, peer) = most_silent?;
        let (ends_at, now) = (heard + IDLE_TIMEOUT, schedule.now());
        plan(schedule, node, ends_at.max(now), LinkEvent::IdleCheck);
        (ends_at <= now).then_some(peer)
    }

    /// Sends a datagram. `false`: there is no link.
    pub(super) fn send_datagram(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        peer: usize,
        bytes: &[u8],
    ) -> bool {
        let Some(link) = self.link_to(node, peer) else { return false };
        self.endpoints[node].sent += bytes.len() as u64 + DATAGRAM_OVERHEAD;
        schedule.charge(cpu::PACKET_OUT);
        let is_ping = matches!(bytes, [DATAGRAM_PING | DATAGRAM_QUIET_PING, ..]);
        if is_ping && let Some(end) = self.end(node, link) {
            end.pinged = Some(schedule.now());
        }
        match self.transmit(schedule, node, link, Payload::Datagram(bytes.into())) {
            false if is_ping => self.plan_probe(schedule, node, link),
            false => self.count_probe(node, peer),
            true => {}
        }
        true
    }

    /// QUIC probes for every packet that is not acknowledged. Where nobody waits for the answer, only its
    /// bytes count.
    fn count_probe(&mut self, node: usize, peer: usize) {
        self.endpoints[node].sent += 2 * PROBE;
        self.endpoints[peer].sent += ACK_ONLY;
    }

    /// Puts one packet on the wire. Returns whether it arrives.
    fn transmit(&mut self, schedule: &mut Schedule, node: usize, link: Link, payload: Payload) -> bool {
        let sent = schedule.now();
        let Some(end) = self.end(node, link) else { return false };
        let (count, acks) = (end.count(), end.acks);
        let uplink = self.conditions.uplink(node, wire_size(&payload), sent);
        let Some(uplink) = uplink.filter(|_| !self.conditions.loses(node, link.peer, count)) else {
            // The lost packet would have acknowledged the peer's ping.
            self.plan_probe(schedule, link.peer, other_end(node, link));
            return false;
        };
        let at = sent + uplink + self.conditions.takes(node, link.peer, count);
        deliver(schedule, link.peer, at, other_end(node, link), Packet { sent, acks, payload });
        true
    }

    /// A packet arrives. `None`: it belongs to no link that is up here, or it arrives later. If it acknowledges
    /// a ping, also gives the time there and back.
    pub(super) fn receive(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        packet: Packet,
    ) -> Option<(Packet, Option<Duration>)> {
        let now = schedule.now();
        if let Some((generation, at)) = self.endpoints[node].connecting.get(&link.peer).copied()
            && generation == link.generation
        {
            // The packet has overtaken the news that the link is up.
            deliver(schedule, node, at.max(now), link, packet);
            return None;
        }
        // Small frames share packets.
        schedule.charge(match &packet.payload {
            Payload::Frame { bytes, .. } => cpu::PACKET_IN * bytes.len() as u64 / PACKET_ROOM,
            _ => cpu::PACKET_IN,
        });
        let Some(end) = self.end(node, link) else {
            if !matches!(packet.payload, Payload::Close | Payload::Ack { .. }) {
                self.send_close(schedule, node, link);
            }
            return None;
        };
        end.heard = now;
        end.acks = end.acks.max(packet.sent);
        let is_ping_answered = end.pinged.take_if(|pinged| packet.acks >= *pinged).is_some();
        let held_back =
            if let Payload::Ack { held_back } = packet.payload { held_back } else { Duration::ZERO };
        let round_trip = now.since(packet.acks + held_back);
        Some((packet, is_ping_answered.then_some(round_trip)))
    }

    /// How many packets `node` has sent on this link. If an event adds none, `node` sends an acknowledgement
    /// alone.
    pub(super) fn packets_sent(&mut self, node: usize, link: Link) -> Option<u32> {
        self.end(node, link).map(|end| end.packets)
    }

    /// Acknowledges alone what the peer sent at `sent`. All of this costs bytes, but only an acknowledgement
    /// for which the peer waits becomes a packet.
    pub(super) fn acknowledge(&mut self, schedule: &mut Schedule, node: usize, link: Link, sent: Mono) {
        if self.end(node, link).is_none() {
            return;
        }
        self.endpoints[node].sent += ACK_ONLY;
        let back = other_end(node, link);
        let passes = self.conditions.passes(node, link.peer);
        let now = schedule.now();
        let Some(peer) = self.end(link.peer, back) else { return };
        if peer.pinged.is_none_or(|pinged| pinged > sent) {
            if passes {
                peer.heard = now;
            }
            if self.conditions.is_lossy(node, link.peer)
                && let Some(count) = self.end(node, link).map(LinkEnd::count)
                && self.conditions.loses(node, link.peer, count)
            {
                self.count_probe(link.peer, node);
            }
            return;
        }
        let Some(count) = self.end(node, link).map(LinkEnd::count) else { return };
        if self.conditions.loses(node, link.peer, count) {
            return self.plan_probe(schedule, link.peer, back);
        }
        let at = now + ACK_DELAY + self.conditions.takes(node, link.peer, count);
        let payload = Payload::Ack { held_back: ACK_DELAY };
        deliver(schedule, link.peer, at, back, Packet { sent: now, acks: sent, payload });
    }

    /// A packet found no room in the socket of `node`. QUIC probes for the pings that it would have answered.
    pub(super) fn drop_at_socket(&mut self, schedule: &mut Schedule, node: usize, link: Link) {
        self.plan_probe(schedule, node, link);
        self.plan_probe(schedule, link.peer, other_end(node, link));
    }

    /// Plans a probe for the last ping of `node`, if that is still unanswered.
    fn plan_probe(&mut self, schedule: &mut Schedule, node: usize, link: Link) {
        let wait = self.conditions.probe_wait();
        let Some(end) = self.end(node, link) else { return };
        let Some(ping) = end.pinged.filter(|_| end.probing != end.pinged) else { return };
        end.probing = end.pinged;
        let at = (ping + wait).max(schedule.now());
        plan(schedule, node, at, LinkEvent::Probe { link, ping, attempt: 0 });
    }

    /// Sends two packets that only ask for an acknowledgement.
    pub(super) fn probe(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        ping: Mono,
        attempt: u32,
    ) {
        let Some(end) = self.end(node, link).filter(|end| end.pinged == Some(ping)) else { return };
        let counts = [end.count(), end.count()];
        self.endpoints[node].sent += 2 * PROBE;
        let back = other_end(node, link);
        let now = schedule.now();
        for count in counts {
            let answers = schedule.is_running(link.peer) && !schedule.is_behind(link.peer);
            let is_alive = answers && self.end(link.peer, back).is_some();
            if !is_alive || self.conditions.loses(node, link.peer, count) {
                continue;
            }
            let Some(answer) = self.end(link.peer, back).map(LinkEnd::count) else { continue };
            self.endpoints[link.peer].sent += ACK_ONLY;
            if !self.conditions.loses(link.peer, node, answer) {
                let there = self.conditions.takes(node, link.peer, count);
                let at = now + there + self.conditions.takes(link.peer, node, answer);
                let payload = Payload::Ack { held_back: Duration::ZERO };
                let ack = Packet { sent: now, acks: now, payload };
                return deliver(schedule, node, at, link, ack);
            }
        }
        if attempt + 1 < PROBES {
            let at = now + self.conditions.probe_wait() * (1 << (attempt + 1));
            plan(schedule, node, at, LinkEvent::Probe { link, ping, attempt: attempt + 1 });
        }
    }

    /// Puts a UDP packet of a real node on the wire. `count` is the number of its fault decisions.
    pub(super) fn send_udp(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        packet: UdpPacket<'_>,
        count: u64,
    ) {
        let UdpPacket { from, to, ecn, bytes } = packet;
        self.endpoints[node].sent += bytes.len() as u64 + UDP_OVERHEAD;
        let Some(peer) = to.filter(|peer| !self.conditions.loses(node, *peer, count)) else { return };
        let mut arrive = |count| {
            let at = schedule.now() + self.conditions.takes(node, peer, count) + schedule.spent();
            schedule.plan_for_any_life(peer, at, EventKind::Udp { from, ecn, bytes: bytes.into() });
        };
        arrive(count);
        if self.conditions.duplicates(node, peer, count) {
            arrive(count | 1 << 63);
        }
    }
}

/// A UDP packet on its way.
pub(super) struct UdpPacket<'a> {
    pub(super) from: SocketAddr,
    /// The member that listens at the packet's address, if any.
    pub(super) to: Option<usize>,
    pub(super) ecn: Option<u8>,
    pub(super) bytes: &'a [u8],
}

fn plan(schedule: &mut Schedule, node: usize, at: Mono, event: LinkEvent) {
    schedule.plan(node, at, EventKind::Link(event));
}

/// Lets a packet arrive at `node`, in the life that `node` has at that time.
fn deliver(schedule: &mut Schedule, node: usize, at: Mono, link: Link, packet: Packet) {
    let at = at + schedule.spent();
    schedule.plan_for_any_life(node, at, EventKind::Link(LinkEvent::Packet { link, packet }));
}

/// The link of `node`, as its peer names it.
fn other_end(node: usize, link: Link) -> Link {
    Link { peer: node, generation: link.generation }
}

/// About the bytes of a packet on the wire; of a frame of many packets, the last.
fn wire_size(payload: &Payload) -> u64 {
    match payload {
        Payload::Datagram(bytes) => bytes.len() as u64 + DATAGRAM_OVERHEAD,
        Payload::Frame { bytes, .. } => bytes.len() as u64 % PACKET_ROOM + FRAME_OVERHEAD + PACKET_OVERHEAD,
        Payload::Ack { .. } => ACK_ONLY,
        Payload::Close => CLOSE,
    }
}
