//! A socket wrapper with small send and receive buffers.
//!
//! While a packet waits for ARP or neighbour discovery, Linux counts it against its socket's send
//! buffer for three seconds. A few hundred packets to absent hosts on the local subnet can
//! therefore fill the buffer, so that the member cannot send anything. To prevent that, half of the
//! buffer is reserved for links. While the other half is full, other packets are sent as follows:
//!
//! - A probe, which may be for a dead host, goes through an overflow socket that waits for the
//!   answer.
//! - A reply to an unauthenticated packet, whose source may be spoofed, uses the member's socket
//!   within a small budget. There is one budget for the addresses of live members, and one for all
//!   other addresses.
//! - An answer to a probe that exceeds its budget goes through a separate overflow socket.
//! - A QUIC reply that exceeds its budget is dropped, because it must come from the member's port.

use super::{
    overflow::Overflow,
    packets::{PacketBatch, ReadBuffer},
    runtime::Socket,
    send_failures::SendFailures,
};
use ifrit_core::{
    Mono,
    internals::{RateLimit, TokenBucket},
};
use ifrit_node::{Problem, Reply};
use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr},
};

/// Maximum number of packets queued while the socket is not writable. Further packets are
/// tail-dropped, as in a router, and QUIC retransmits their contents.
pub(super) const SEND_QUEUE_MAX: usize = 64;

/// Maximum number of sockets for probes. Each holds about 400 probes, so together they cover the
/// liveness checks of 900 dead hosts. Beyond that, the oldest socket is closed early.
const PROBE_SOCKETS_MAX: usize = 64;
/// Maximum number of sockets for answers. An answer gets no response, so a full socket can simply
/// be replaced.
const ANSWER_SOCKETS_MAX: usize = 1;
/// Rate at which replies of each [kind](Reply) may use the reserved half of the send buffer, so
/// that peers can connect to a member that is busy sending. Three seconds' worth is at most 70 kB.
const REPLIES: RateLimit = RateLimit::per_second(12, 6);

/// The destination and local source address of a packet. If `local` is `None`, the OS chooses the
/// source address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) to: SocketAddr,
    pub(crate) local: Option<IpAddr>,
}

/// A socket with a receive buffer and a send queue.
pub(crate) struct BufferedSocket<S> {
    pub(super) socket: S,
    family: Family,
    pub(super) send_queue: VecDeque<(Path, Vec<u8>)>,
    recv_buffer: ReadBuffer,
    probe_overflow: Overflow,
    answer_overflow: Overflow,
    member_budget: TokenBucket,
    unknown_peer_budget: TokenBucket,
    failures: SendFailures,
    /// The error of the latest packet that was dropped, and that packet's size.
    last_error: Option<(io::Error, usize)>,
}

/// The address families that a socket can send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    V4,
    V6,
    /// Dual-stack: bound to `[::]`, which also reaches IPv4 through mapped addresses (RFC 4291,
    /// 2.5.5.2). Mapped addresses are not exposed outside this module.
    Both,
}

impl<S: Socket> BufferedSocket<S> {
    pub(crate) fn new(socket: S) -> Self {
        let family = match socket.local_addr() {
            Ok(SocketAddr::V6(addr)) if addr.ip().is_unspecified() => Family::Both,
            Ok(SocketAddr::V6(_)) => Family::V6,
            Ok(SocketAddr::V4(_)) | Err(_) => Family::V4,
        };

        Self {
            socket,
            family,
            send_queue: VecDeque::new(),
            recv_buffer: ReadBuffer::new(),
            probe_overflow: Overflow::new(PROBE_SOCKETS_MAX),
            answer_overflow: Overflow::new(ANSWER_SOCKETS_MAX),
            member_budget: TokenBucket::default(),
            unknown_peer_budget: TokenBucket::default(),
            failures: SendFailures::default(),
            last_error: None,
        }
    }

    pub(crate) fn can_reach(&self, addr: &SocketAddr) -> bool {
        match self.family {
            Family::V4 => addr.is_ipv4(),
            Family::V6 => addr.is_ipv6(),
            Family::Both => true,
        }
    }

    pub(crate) fn socket(&self) -> &S {
        &self.socket
    }

    /// Returns the source address, local address and payload of the next packet, or `None` if
    /// none is available. Errors other than `WouldBlock` relate to a previously sent packet
    /// rather than the socket, so reading resumes in the next turn.
    pub(crate) fn receive(&mut self) -> Option<(SocketAddr, Option<IpAddr>, &[u8])> {
        if self.recv_buffer.is_empty() {
            self.refill();
        }
        self.recv_buffer.next()
    }

    /// Refills the empty receive buffer from an overflow socket, or else from the member's socket.
    fn refill(&mut self) {
        self.recv_buffer.clear();
        self.probe_overflow.receive(&mut self.recv_buffer);
        if self.recv_buffer.is_empty() {
            _ = self.socket.try_receive(&mut self.recv_buffer);
        }
    }

    /// Returns `true` if packets from the last read are still buffered.
    pub(crate) fn has_more(&self) -> bool {
        !self.recv_buffer.is_empty()
    }

    /// Sends `bytes` as packets of `segment` bytes each. Never blocks.
    pub(crate) fn send(&mut self, path: Path, bytes: &[u8], segment: Option<usize>) {
        let segment = segment.unwrap_or(bytes.len()).max(1);
        for batch in bytes.chunks(segment.saturating_mul(self.socket.batch_max())) {
            // A batch must not overtake queued packets.
            if self.send_queue.is_empty() && self.try_send(path, batch, segment) {
                continue;
            }

            let capacity = SEND_QUEUE_MAX - self.send_queue.len();
            for packet in batch.chunks(segment).take(capacity) {
                self.send_queue.push_back((path, packet.to_vec()));
            }
        }
    }

    /// Like [`BufferedSocket::send`], but counts failures as evidence of a fault on this host.
    /// Failed replies do not count, because anybody can choose their destination.
    pub(crate) fn send_on_link(
        &mut self,
        path: Path,
        bytes: &[u8],
        segment: Option<usize>,
        now: Mono,
    ) {
        self.last_error = None;
        self.send(path, bytes, segment);

        if let Some((error, len)) = self.last_error.take() {
            self.failures.on_error(path.to, len, &error, now);
        }
    }

    /// Returns the problem that describes why packets cannot be sent, for as long as it lasts.
    pub(crate) fn failure(&mut self, now: Mono) -> Option<&Problem> {
        self.failures.fault(now)
    }

    /// Sends a probe (R10), leaving half of the socket's send buffer to other traffic.
    pub(crate) fn send_probe(&mut self, to: SocketAddr, bytes: &[u8], now: Mono) {
        if self.socket.is_congested() {
            let probe =
                PacketBatch { to: self.mapped(to), local: None, bytes, segment: bytes.len() };
            let bound = self.socket.local_addr();
            match bound.and_then(|bound| self.probe_overflow.send(&probe, bound.ip(), now)) {
                Ok(()) => return,
                Err(error) => tracing::debug!(%to, %error, "failed to use an overflow socket"),
            }
        }

        self.send(Path { to, local: None }, bytes, None);
    }

    /// Answers a probe (R10).
    pub(crate) fn send_answer(&mut self, path: Path, bytes: &[u8], reply: Reply, now: Mono) {
        if self.admits(reply, now) {
            self.send(path, bytes, None);
            return;
        }

        let Path { to, local } = path;
        let answer = PacketBatch { to: self.mapped(to), local, bytes, segment: bytes.len() };
        let bound = self.socket.local_addr();
        let sent = bound.and_then(|bound| self.answer_overflow.send(&answer, bound.ip(), now));
        if let Err(error) = sent {
            tracing::debug!(%to, %error, "failed to use an overflow socket");
        }
    }

    /// Sends a stateless QUIC reply, or part of a handshake.
    pub(crate) fn send_quic_reply(
        &mut self,
        path: Path,
        bytes: &[u8],
        segment: Option<usize>,
        reply: Reply,
        now: Mono,
    ) {
        let segment = segment.unwrap_or(bytes.len()).max(1);
        for packet in bytes.chunks(segment) {
            if self.admits(reply, now) {
                self.send(path, packet, None);
            }
        }
    }

    /// Returns `true` if one more reply may use the member's socket. While the socket is congested,
    /// this charges the reply to its budget.
    fn admits(&mut self, reply: Reply, now: Mono) -> bool {
        let budget = match reply {
            Reply::ToMember => &mut self.member_budget,
            Reply::ToUnknownPeer => &mut self.unknown_peer_budget,
        };
        !self.socket.is_congested() || budget.try_take(REPLIES, now)
    }

    /// Sends queued packets until the socket would block.
    pub(crate) fn flush(&mut self, now: Mono) {
        self.probe_overflow.close_idle(now);
        self.answer_overflow.close_idle(now);

        while let Some((path, packet)) = self.send_queue.pop_front() {
            if !self.try_send(path, &packet, packet.len()) {
                self.send_queue.push_front((path, packet));
                return;
            }
        }
    }

    /// Returns `true` if queued packets are waiting for [`Socket::writable`].
    pub(crate) fn is_full(&self) -> bool {
        !self.send_queue.is_empty()
    }

    /// Converts an IPv4 address to its IPv4-mapped form if the socket is dual-stack.
    fn mapped(&self, addr: SocketAddr) -> SocketAddr {
        match addr {
            SocketAddr::V4(v4) if self.family == Family::Both => {
                SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port())
            }
            _ => addr,
        }
    }

    /// Attempts to send a batch, and returns `false` if the socket would block. On other errors (no
    /// route, message too long) the packets are dropped, which is equivalent to packet loss.
    fn try_send(&mut self, Path { to, local }: Path, bytes: &[u8], segment: usize) -> bool {
        let to = self.mapped(to);
        match self.socket.try_send(&PacketBatch { to, local, bytes, segment }) {
            Ok(()) => {
                self.failures.on_sent();
                true
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => false,
            Err(error) => {
                tracing::debug!(%to, ?local, %error, "failed to send packet");
                self.last_error = Some((error, segment.min(bytes.len())));
                true
            }
        }
    }
}
