//! Runtime-independent access to OS UDP sockets.
//!
//! Where the OS supports GSO and GRO, a single system call sends or receives multiple packets for
//! one peer. `quinn-udp` detects this support.

use super::packets::{PacketBatch, ReadBuffer};
use crate::host::{Host, System};
use quinn_udp::{Transmit, UdpSocketState};
use socket2::{Domain, Protocol, Socket as RawSocket, Type};
use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

#[cfg(unix)]
use std::os::fd::AsFd as AsSocket;
#[cfg(windows)]
use std::os::windows::io::AsSocket;

/// Requested size of the send and receive buffers. Bursts during a join arrive faster than a busy
/// event loop can read them. The OS may grant less.
const SOCKET_BUFFER_SIZE: usize = 1024 * 1024;

/// Platform capabilities of a UDP socket. A driver stores this alongside the socket, and uses it to
/// implement [`Socket::try_receive`](super::Socket::try_receive) and
/// [`Socket::try_send`](super::Socket::try_send).
#[derive(Debug)]
pub struct Udp {
    state: UdpSocketState,
    /// Whether to behave as on macOS, where each call reads or sends one packet.
    is_plain: bool,
}

impl Udp {
    /// Binds a non-blocking socket and detects its capabilities.
    pub fn bind(addr: SocketAddr) -> io::Result<(UdpSocket, Self)> {
        let socket = RawSocket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_nonblocking(true)?;
        if addr.is_ipv6() {
            // The default varies by platform. Only a socket bound to `[::]` is dual-stack.
            socket.set_only_v6(!addr.ip().is_unspecified())?;
        }

        // Best effort: smaller buffers only increase packet loss under load.
        drop(socket.set_recv_buffer_size(SOCKET_BUFFER_SIZE));
        drop(socket.set_send_buffer_size(SOCKET_BUFFER_SIZE));

        socket.bind(&addr.into())?;
        let state = UdpSocketState::new((&socket).into())?;
        let is_plain =
            cfg!(feature = "testing") && System.var("IFRIT_TEST_PLAIN_SOCKETS").is_some();
        Ok((socket.into(), Self { state, is_plain }))
    }

    /// Receives a batch of packets from the borrowed `socket`.
    pub fn receive(&self, socket: &impl AsSocket, into: &mut ReadBuffer) -> io::Result<()> {
        into.fill(|parts, meta| {
            let count = if self.is_plain { 1 } else { parts.len() };
            self.state.recv(socket.into(), &mut parts[..count], &mut meta[..count])
        })
    }

    /// Sends a batch of packets on the borrowed `socket`. If batching turns out to be
    /// unsupported, `quinn-udp` detects it during this call.
    pub fn send(&mut self, socket: &impl AsSocket, packets: &PacketBatch<'_>) -> io::Result<()> {
        let PacketBatch { to, local, bytes, segment } = *packets;
        let send = |contents| {
            // The node receives no ECN information, so outgoing packets are not marked.
            let segment_size = Some(segment);
            let transmit =
                Transmit { destination: to, ecn: None, contents, segment_size, src_ip: local };
            self.state.try_send(socket.into(), &transmit)
        };

        let had_batches = self.batch_max() > 1;
        if had_batches {
            let sent = send(bytes);
            if sent.is_ok() || self.batch_max() > 1 {
                return sent;
            }
        }

        // `quinn-udp` gives up batches after an error with which some hosts reject them. An unusable
        // source or destination causes the same error, but also fails single packets.
        let sent = bytes.chunks(segment).try_for_each(send);
        if had_batches
            && sent.is_err()
            && let Ok(state) = UdpSocketState::new(socket.into())
        {
            self.state = state;
        }
        sent
    }

    /// Returns `true` if `socket` is not writable. On Linux, that is the case once half of the send
    /// buffer is full.
    #[cfg_attr(not(unix), expect(unused_variables))]
    pub fn is_congested(socket: &impl AsSocket) -> bool {
        #[cfg(unix)]
        {
            use rustix::event::{PollFd, PollFlags, Timespec, poll};

            let mut fds = [PollFd::new(socket, PollFlags::OUT)];
            poll(&mut fds, Some(&Timespec::default())) == Ok(0)
        }
        #[cfg(not(unix))]
        false
    }

    /// Returns the maximum number of packets that [`Udp::send`] accepts per call.
    pub fn batch_max(&self) -> usize {
        if self.is_plain { 1 } else { self.state.max_gso_segments() }
    }
}

#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::{
        Socket,
        socket::{BufferedSocket, Path, SEND_QUEUE_MAX},
    };
    use ifrit_core::Mono;
    use std::future;

    /// A socket that returns `WouldBlock` after `capacity` sends.
    struct LimitedSocket {
        inner: UdpSocket,
        udp: Udp,
        capacity: usize,
    }

    impl Socket for LimitedSocket {
        fn local_addr(&self) -> io::Result<SocketAddr> {
            self.inner.local_addr()
        }
        async fn readable(&self) -> io::Result<()> {
            future::pending().await
        }
        async fn writable(&self) -> io::Result<()> {
            future::pending().await
        }
        fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
            self.udp.receive(&self.inner, into)
        }
        fn try_send(&mut self, packets: &PacketBatch<'_>) -> io::Result<()> {
            self.capacity = self.capacity.checked_sub(1).ok_or(io::ErrorKind::WouldBlock)?;
            self.udp.send(&self.inner, packets)
        }
        fn batch_max(&self) -> usize {
            self.udp.batch_max()
        }
        fn is_congested(&self) -> bool {
            self.capacity == 0 || Udp::is_congested(&self.inner)
        }
    }

    fn bind(addr: &str, capacity: usize) -> BufferedSocket<LimitedSocket> {
        let (inner, udp) = Udp::bind(addr.parse().unwrap()).unwrap();
        BufferedSocket::new(LimitedSocket { inner, udp, capacity })
    }

    fn bind_loopback(capacity: usize) -> BufferedSocket<LimitedSocket> {
        bind("127.0.0.1:0", capacity)
    }

    /// Receives exactly `count` packets from `socket`.
    fn receive(socket: &mut BufferedSocket<LimitedSocket>, count: usize) -> Vec<Vec<u8>> {
        let mut received = Vec::new();
        while received.len() < count {
            received.extend(socket.receive().map(|(_, _, bytes)| bytes.to_vec()));
        }
        assert!(!socket.has_more(), "received more packets than expected");
        received
    }

    #[test]
    fn send_queue_is_bounded_and_preserves_order() {
        let (mut udp, mut peer) = (bind_loopback(1), bind_loopback(0));
        let to = Path { to: peer.socket.local_addr().unwrap(), local: None };
        let bytes: Vec<u8> = (0..=u8::MAX).collect();
        udp.send(to, &bytes[..1], None);
        assert!(!udp.is_full());
        udp.send(to, &bytes[1..], Some(1));
        assert!(udp.is_full());
        assert_eq!(udp.send_queue.len(), SEND_QUEUE_MAX);
        udp.socket.capacity = 1_000;
        udp.flush(Mono::ORIGIN);
        assert!(!udp.is_full());
        assert_eq!(receive(&mut peer, SEND_QUEUE_MAX + 1).concat(), bytes[..=SEND_QUEUE_MAX]);
    }

    #[test]
    #[ignore = "needs IPv6"]
    fn probes_use_another_socket_only_while_congested() {
        let (mut udp, peer) = (bind("[::]:0", 1), UdpSocket::bind("127.0.0.1:0").unwrap());
        for is_congested in [false, true] {
            udp.send_probe(peer.local_addr().unwrap(), b"probe", Mono::ORIGIN);
            assert!(!udp.is_full());
            let (_, from) = peer.recv_from(&mut [0; 9]).unwrap();
            assert_eq!(from.port() != udp.socket.local_addr().unwrap().port(), is_congested);
            peer.send_to(b"answer", from).unwrap();
            assert_eq!(receive(&mut udp, 1), [b"answer"]);
        }
    }

    #[test]
    fn replies_get_little_of_a_congested_socket() {
        let (mut udp, mut peer) = (bind_loopback(0), bind_loopback(0));
        let path = Path { to: peer.socket.local_addr().unwrap(), local: None };

        for reply in [ifrit_node::Reply::ToUnknownPeer, ifrit_node::Reply::ToMember] {
            let queued = udp.send_queue.len();
            udp.send_quic_reply(path, &[0; 1000], Some(1), reply, Mono::ORIGIN);
            assert!((1..SEND_QUEUE_MAX / 4).contains(&(udp.send_queue.len() - queued)));

            udp.send_answer(path, b"answer", reply, Mono::ORIGIN);
            assert_eq!(receive(&mut peer, 1), [b"answer"]);
        }
    }

    #[test]
    fn reply_uses_local_address_of_request() {
        assert_reply_uses_local_address("0.0.0.0:0");
    }

    #[test]
    #[ignore = "needs IPv6"]
    fn dual_stack_reply_uses_local_address_of_request() {
        assert_reply_uses_local_address("[::]:0");
    }

    fn assert_reply_uses_local_address(wildcard: &str) {
        let mut udp = bind(wildcard, 1_000);
        let port = udp.socket.local_addr().unwrap().port();
        let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
        // Sending from an address that is not assigned to this host drops that packet but has
        // no other effect.
        let to = peer.local_addr().unwrap();
        udp.send(Path { to, local: Some([203, 0, 113, 1].into()) }, b"lost", None);
        for target in ["127.0.0.7", "127.0.0.8"] {
            let target = SocketAddr::new(target.parse().unwrap(), port);
            peer.send_to(b"question", target).unwrap();
            let (to, local) = loop {
                if let Some((from, local, _)) = udp.receive() {
                    break (from, local);
                }
            };
            assert_eq!((to, local), (peer.local_addr().unwrap(), Some(target.ip())), "{wildcard}");
            udp.send(Path { to, local }, b"answer", None);
            assert_eq!(peer.recv_from(&mut [0; 9]).unwrap(), (6, target), "{wildcard}");
        }
        assert!(udp.socket.batch_max() > 1 || !cfg!(target_os = "linux"), "{wildcard}");
    }

    #[test]
    fn short_read_does_not_claim_that_the_socket_is_drained() {
        let (socket, udp) = Udp::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket.send_to(b"only one", socket.local_addr().unwrap()).unwrap();
        udp.receive(&socket, &mut ReadBuffer::new()).unwrap();
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn batches_are_given_up_only_if_the_host_rejects_them() {
        let (mut udp, mut peer) = (bind_loopback(1_000), bind_loopback(0));
        let batch = |to| PacketBatch { to, local: None, bytes: &[7; 150], segment: 1 };

        // Linux has the same error for port 0 as for a batch that it cannot segment.
        assert!(udp.socket.try_send(&batch("127.0.0.1:0".parse().unwrap())).is_err());
        assert!(udp.socket.batch_max() > 1);

        udp.socket.try_send(&batch(peer.socket.local_addr().unwrap())).unwrap();
        assert_eq!((receive(&mut peer, 150).concat(), udp.socket.batch_max()), (vec![7; 150], 1));
    }

    #[test]
    fn batch_is_received_as_individual_packets() {
        let (mut udp, mut peer) = (bind_loopback(1_000), bind_loopback(0));
        let to = Path { to: peer.socket.local_addr().unwrap(), local: None };
        for (segment, len) in [(1_200, 12_000), (1_200, 11_001), (1_000, 999), (7, 8), (2_000, 1)] {
            let bytes: Vec<u8> = (0..len).map(|at| at as u8).collect();
            udp.send(to, &bytes, Some(segment));
            let expected: Vec<_> = bytes.chunks(segment).map(<[u8]>::to_vec).collect();
            assert_eq!(receive(&mut peer, expected.len()), expected);
        }
        assert!(!udp.is_full());
    }
}
