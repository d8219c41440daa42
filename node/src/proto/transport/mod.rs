//! Links between members: QUIC with mutual TLS, at most one active link per member.
//!
//! No type of quinn leaves this module. Work is proportional to what has changed: links with events are
//! queued, and each link has one deadline in an ordered set.
//!
//! **Which link stays.** If two members dial each other at once, the dial of the lower id wins; the other
//! dialer closes its own link once it has accepted the winner. A link that arrives while another one is up
//! does not replace it at once. It is held back as a *spare* while the old link is pinged. The spare takes
//! over if the old link is lost (a restarted peer answers with a stateless reset within one round trip), or
//! shows no sign of life for [`SPARE_WAIT`]. Otherwise the spare is closed.
//!
//! **When a link is up.** For the accepting side: when TLS has checked the dialer's certificate. It then
//! opens its Urgent lane. For the dialer: when the first byte of a lane arrives. TLS alone would report
//! success before the peer has checked the dialer.

mod accept;
mod choice;
mod config;
mod congestion;
mod connections;
mod dial;
mod event;
mod frames;
mod knock;
mod lane;
mod lifecycle;
mod link;
mod stream;
mod tls;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use event::{Frame, LinkEvent, LinkKey, Packet, StreamKey};
pub(crate) use stream::{Read, Reset};
pub(crate) use tls::provider;

use self::{
    accept::Handshakes,
    choice::PeerLinks,
    config::EndpointSetup,
    connections::{Connections, Panicked},
    dial::DialQueue,
    event::CloseReason,
    frames::FrameQueues,
    knock::Knocks,
    link::{Link, Stage},
};
use super::{
    counters::{Counters, Queue},
    offenders::Offenders,
};
use crate::{
    limits::{log_throttle::Gate, *},
    pki::identity::Identity,
};
use bytes::BytesMut;
use ifrit_core::{
    action::DisconnectReason,
    certificate::Root,
    id::MemberId,
    seed::Seed,
    time::{Mono, Now},
};
use quinn_proto::{
    ClientConfig, ConnectionHandle, DatagramEvent, EcnCodepoint, Endpoint, EndpointEvent, Transmit,
};
use rustls::crypto::CryptoProvider;
use std::{
    collections::{BTreeMap, VecDeque},
    net::{IpAddr, SocketAddr},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::{Duration, Instant},
};

/// All links of one member, without I/O.
pub(crate) struct Links {
    endpoint: Endpoint,
    client: ClientConfig,
    setup: EndpointSetup,
    origin: Instant,
    me: MemberId,
    connections: Connections,
    peers: BTreeMap<MemberId, PeerLinks>,
    dials: DialQueue,
    /// Whether queued dials can start, because another one has ended.
    dials_wait: bool,
    handshakes: Handshakes,
    frames: FrameQueues,
    packets: VecDeque<Packet>,
    events: VecDeque<LinkEvent>,
    pings_waiting: usize,
    scratch: Vec<u8>,
    /// Limits what strangers can cause to be logged.
    gates: [Gate; 4],
    pub(crate) counters: Counters,
    /// Members that broke the protocol, at any layer.
    pub(crate) offenders: Offenders,
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links").field("me", &self.me).field("peers", &self.peers).finish_non_exhaustive()
    }
}

impl Links {
    /// `origin` is the instant of `Mono(0)`.
    pub(crate) fn new(
        identity: &Identity,
        seed: Seed,
        origin: Instant,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, rustls::Error> {
        let knocks =
            Knocks::new(&identity.root.params.id, &identity.certificate.id, seed.child("knocks").rng());
        let setup = EndpointSetup::new(identity, seed, provider)?;
        let certificate = identity.certificate.der();
        let client = setup.client(certificate)?;
        let server = Arc::new(setup.server(certificate)?);
        let endpoint = Endpoint::new(Arc::new(setup.endpoint()), Some(server), false, None);
        Ok(Self {
            endpoint,
            client,
            setup,
            origin,
            me: identity.certificate.id,
            connections: Connections::default(),
            peers: BTreeMap::new(),
            dials: DialQueue::new(knocks),
            dials_wait: false,
            handshakes: Handshakes::default(),
            frames: FrameQueues::default(),
            packets: VecDeque::new(),
            events: VecDeque::new(),
            pings_waiting: 0,
            scratch: Vec::new(),
            gates: Default::default(),
            counters: Counters::default(),
            offenders: Offenders::default(),
        })
    }

    /// Uses this certificate for new links (R14). Existing links keep the old one.
    pub(crate) fn set_certificate(&mut self, certificate: &[u8]) -> Result<(), rustls::Error> {
        let server = self.setup.server(certificate)?;
        self.client = self.setup.client(certificate)?;
        self.endpoint.set_server_config(Some(Arc::new(server)));
        Ok(())
    }

    /// Replaces the trusted root, and the certificate for new links. Existing links stay.
    pub(crate) fn trust(&mut self, root: &Root, certificate: &[u8]) -> Result<(), rustls::Error> {
        self.setup.tls.trust(root.clone())?;
        self.set_certificate(certificate)
    }

    /// A successor of the trusted root that a peer has shown. The core must learn it before it learns of that
    /// peer's link.
    pub(crate) fn learned_root(&self) -> Option<Root> {
        self.setup.tls.learned()
    }

    /// Handles a UDP datagram, which may come from anybody.
    pub(crate) fn datagram(
        &mut self,
        now: Now,
        from: SocketAddr,
        local: Option<IpAddr>,
        ecn: Option<u8>,
        bytes: &[u8],
    ) {
        let at = self.tick(now);
        self.counters.datagrams_in += 1;
        self.counters.bytes_in += bytes.len() as u64;
        if self.on_knock(at, from, local, bytes) {
            return;
        }
        let ecn = ecn.and_then(EcnCodepoint::from_bits);
        let mut answer = std::mem::take(&mut self.scratch);
        answer.clear();
        // Copied, because a slice of a received batch would keep the whole batch alive.
        let data = BytesMut::from(bytes);
        let handled =
            catch_unwind(AssertUnwindSafe(|| self.endpoint.handle(at, from, local, ecn, data, &mut answer)));
        match handled {
            Ok(Some(DatagramEvent::ConnectionEvent(handle, event))) => {
                self.with(handle.0, |link| {
                    link.heard = at;
                    link.conn.handle_event(event);
                });
                self.connections.mark_busy(handle.0);
            }
            Ok(Some(DatagramEvent::NewConnection(incoming))) => self.incoming(at, incoming, &mut answer),
            Ok(Some(DatagramEvent::Response(transmit))) => self.respond(&transmit, &answer),
            Ok(None) => self.counters.strays += 1,
            Err(_) => self.counters.panics += 1,
        }
        self.scratch = answer;
    }

    /// Handles deadlines.
    pub(crate) fn wake(&mut self, now: Now) {
        let at = self.tick(now);
        while let Some(slot) = self.connections.next_due(at) {
            self.with(slot, |link| {
                link.conn.handle_timeout(at);
                link.keep_alive(at);
            });
            self.overdue(slot, at);
            self.connections.mark_busy(slot);
        }
        self.knock(at);
        self.start_dials(at);
    }

    /// When [`Links::wake`] must be called.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let at = self.connections.deadline().into_iter().chain(self.dials.knocks.deadline()).min()?;
        let span = at.saturating_duration_since(self.origin);
        Some(Mono(0) + span)
    }

    /// Does the work for one link that has events. Returns false if there is none.
    pub(crate) fn work(&mut self, now: Now) -> bool {
        let at = self.tick(now);
        if std::mem::take(&mut self.dials_wait) {
            self.start_dials(at);
        }
        let Some(slot) = self.connections.next_busy() else { return false };
        if self.connections.get(slot).is_some() {
            self.service(slot, at);
        }
        true
    }

    /// The next UDP datagram to send. Also call [`Links::work`] and [`Links::transmit`] until they return
    /// false.
    pub(crate) fn next_packet(&mut self) -> Option<Packet> {
        self.packets.pop_front()
    }

    /// The next event.
    pub(crate) fn next_event(&mut self) -> Option<LinkEvent> {
        let event = self.events.pop_front()?;
        if matches!(event, LinkEvent::Datagram { .. }) {
            self.pings_waiting -= 1;
        }
        Some(event)
    }

    /// Takes back an event that cannot be handled now.
    pub(crate) fn put_back(&mut self, event: LinkEvent) {
        self.pings_waiting += usize::from(matches!(event, LinkEvent::Datagram { .. }));
        self.events.push_front(event);
    }

    /// Sends a ping or pong regardless of congestion control. Returns false if it was not sent.
    pub(crate) fn send_ping(&mut self, now: Now, to: MemberId, bytes: &[u8]) -> bool {
        let at = self.tick(now);
        let mut buf = std::mem::take(&mut self.scratch);
        buf.clear();
        let sent = self.up(&to).and_then(|slot| {
            self.connections.mark_busy(slot);
            self.with(slot, |link| link.ping(at, bytes, &mut buf))
        });
        let (packet, sent) = sent.unwrap_or_default();
        if let Some(transmit) = packet {
            self.push_packet(&transmit, cut(&mut buf, transmit.size));
        }
        self.scratch = buf;
        let counter = if sent { &mut self.counters.pings_out } else { &mut self.counters.pings_unsent };
        *counter += 1;
        sent
    }

    /// The lengths of all queues.
    pub(crate) fn queues(&self) -> [Queue; 6] {
        let (waiting, open) = self.dials.load();
        [
            Queue { name: "links", depth: self.endpoint.open_connections(), limit: LINKS_MAX },
            Queue { name: "handshakes of others", depth: self.handshakes.open(), limit: HALF_OPEN_MAX },
            Queue { name: "dials that wait", depth: waiting, limit: DIALS_WAITING_MAX },
            Queue { name: "dials", depth: open, limit: DIALS_SILENT_MAX },
            Queue { name: "pings received", depth: self.pings_waiting, limit: PINGS_WAITING_MAX },
            Queue { name: "packets to send", depth: self.packets.len(), limit: PACKETS_WAITING_MAX },
        ]
    }

    /// This member's id.
    pub(crate) fn me(&self) -> MemberId {
        self.me
    }

    /// Whether there is an active link to the member.
    pub(crate) fn is_up(&self, member: &MemberId) -> bool {
        self.up(member).is_some()
    }

    /// The member whose active link ends at this address.
    pub(crate) fn member_at(&self, addr: SocketAddr) -> Option<MemberId> {
        let mut up = self.connections.iter().filter(|(_, link)| link.stage == Stage::Up);
        up.find(|(_, link)| link.conn.remote_address() == addr)?.1.member
    }

    /// The address of the active link to a member.
    pub(crate) fn addr_of(&self, member: &MemberId) -> Option<SocketAddr> {
        let link = self.connections.get(self.up(member)?)?;
        Some(link.conn.remote_address())
    }

    /// Whether a dial to the member is in progress.
    pub(crate) fn is_dialing(&self, member: &MemberId) -> bool {
        self.peers.get(member).is_some_and(|peer| peer.dial.is_some()) || self.dials.waits_for(member)
    }

    /// Closes all links to a member. This reports nothing but the end of their streams.
    pub(crate) fn close(&mut self, now: Now, member: MemberId, why: DisconnectReason) {
        let at = self.tick(now);
        self.dials.forget(&member);
        let Some(peer) = self.peers.remove(&member) else { return };
        for slot in [peer.active, peer.dial].into_iter().chain(peer.spares).flatten() {
            self.shut(slot, at, why.into());
        }
    }

    /// This machine's address has changed. QUIC migrates the links that this member dialed. Those that it
    /// accepted would only time out, so they are closed here, and are dialed again when needed.
    pub(crate) fn moved(&mut self, now: Now) {
        let at = self.tick(now);
        for slot in self.connections.slots() {
            match self.connections.get(slot).map(|link| link.accepted()) {
                Some(true) => self.lose(slot, at, CloseReason::Idle),
                Some(false) => _ = self.with(slot, |link| link.conn.local_address_changed()),
                None => {}
            }
            self.connections.mark_busy(slot);
        }
    }

    /// Closes all links.
    pub(crate) fn close_all(&mut self, now: Now) {
        let at = self.tick(now);
        self.dials.clear();
        for slot in self.connections.slots() {
            self.shut(slot, at, CloseReason::Leaving);
        }
        self.peers.clear();
    }

    /// Converts the time for quinn, and updates the clock for TLS.
    fn tick(&self, now: Now) -> Instant {
        self.setup.clock.set(now.wall);
        let span = Duration::from_nanos(now.mono.0);
        self.origin.checked_add(span).unwrap_or(self.origin)
    }

    /// Runs `f` on a link. A panic in it closes only that link.
    fn with<R>(&mut self, slot: usize, f: impl FnOnce(&mut Link) -> R) -> Option<R> {
        match self.connections.run(slot, f)? {
            Ok(result) => Some(result),
            Err(Panicked) => {
                let member = self.connections.get(slot).and_then(|link| link.member);
                tracing::error!(?member, "the QUIC library panicked: this link is dropped");
                self.counters.panics += 1;
                self.discard(slot);
                None
            }
        }
    }

    /// The slot of the active link to a member.
    fn up(&self, member: &MemberId) -> Option<usize> {
        let slot = self.peers.get(member)?.active?;
        self.connections.get(slot).filter(|link| link.stage == Stage::Up).map(|_| slot)
    }

    /// Answers a packet that belongs to no connection, unless too much is waiting to be sent.
    fn respond(&mut self, transmit: &Transmit, answer: &[u8]) {
        if self.packets.len() < PACKETS_WAITING_MAX {
            self.push_packet(transmit, answer[..transmit.size].to_vec());
        }
    }

    fn push_packet(&mut self, transmit: &Transmit, bytes: Vec<u8>) {
        let datagrams = transmit.segment_size.map_or(1, |segment| transmit.size.div_ceil(segment));
        self.counters.datagrams_out += datagrams as u64;
        self.counters.bytes_out += transmit.size as u64;
        self.packets.push_back(Packet {
            to: transmit.destination,
            local: transmit.src_ip,
            ecn: transmit.ecn.map(|ecn| ecn as u8),
            segment: transmit.segment_size,
            bytes,
        });
    }

    /// Removes a connection that is drained, or that quinn need not drain any more.
    fn discard(&mut self, slot: usize) {
        self.ended(slot);
        if self.connections.remove(slot).is_some_and(|link| link.half_open) {
            self.handshakes.end();
        }
        self.endpoint.handle_event(ConnectionHandle(slot), EndpointEvent::drained());
    }
}

/// Takes the first `size` bytes out of a buffer, which is empty then. Quinn reserves room for a whole batch: for a
/// small packet, a copy costs less than another buffer.
fn cut(buf: &mut Vec<u8>, size: usize) -> Vec<u8> {
    let bytes = if size < buf.capacity() / 2 { buf[..size].to_vec() } else { std::mem::take(buf) };
    buf.clear();
    bytes
}
