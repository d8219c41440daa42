//! UDP sockets of the system, for any runtime.
//!
//! Where the system supports it (GSO and GRO), one system call sends or receives many datagrams of one peer.
//! `quinn-udp` finds out.

use super::datagrams::{Datagrams, ReadBuffer};
use quinn_udp::{Transmit, UdpSockRef, UdpSocketState};
use socket2::{Domain, Protocol, Socket as RawSocket, Type};
use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

/// Requested size of both socket buffers. Bursts during a join arrive faster than a busy loop reads. The
/// system may give less.
const BUFFER: usize = 1024 * 1024;

/// What the system can do with a UDP socket. A driver keeps it beside the socket, and implements
/// [`Socket::try_receive`](super::Socket::try_receive) and [`Socket::try_send`](super::Socket::try_send) with
/// it.
#[derive(Debug)]
pub struct Udp(UdpSocketState);

impl Udp {
    /// Binds a non-blocking socket, and finds out what the system supports.
    pub fn bind(addr: SocketAddr) -> io::Result<(UdpSocket, Self)> {
        let socket = RawSocket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_nonblocking(true)?;
        if addr.is_ipv6() {
            // Systems have different defaults. Only a socket bound to `[::]` serves both families.
            socket.set_only_v6(!addr.ip().is_unspecified())?;
        }
        // With smaller buffers, more is lost under load.
        drop(socket.set_recv_buffer_size(BUFFER));
        drop(socket.set_send_buffer_size(BUFFER));
        socket.bind(&addr.into())?;
        let state = UdpSocketState::new(UdpSockRef::from(&socket))?;
        Ok((socket.into(), Self(state)))
    }

    /// Reads from the socket, given as a reference.
    pub fn receive<'s>(&self, socket: impl Into<UdpSockRef<'s>>, into: &mut ReadBuffer) -> io::Result<()> {
        into.fill(|parts, came| self.0.recv(socket.into(), parts, came))
    }

    /// Sends over the socket, given as a reference. If the system turns out not to support batches,
    /// `quinn-udp` notices that here.
    pub fn send<'s>(
        &mut self,
        socket: impl Into<UdpSockRef<'s>> + Copy,
        datagrams: &Datagrams<'_>,
    ) -> io::Result<()> {
        let Datagrams { to, local, bytes, segment } = *datagrams;
        // The node gets no ECN information, so it sets none.
        let transmit = Transmit {
            destination: to,
            ecn: None,
            contents: bytes,
            segment_size: Some(segment),
            src_ip: local,
        };
        let sent = self.0.try_send(socket.into(), &transmit);
        // This is also the error for a local address that the machine has lost, or a broadcast address.
        // `quinn-udp` then assumes an old kernel and permanently disables features, so its state is created
        // again.
        if local.is_some()
            && sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput)
            && let Ok(state) = UdpSocketState::new(socket.into())
        {
            self.0 = state;
        }
        sent
    }

    /// The most datagrams that [`Udp::send`] takes at a time.
    pub fn batch_max(&self) -> usize {
        self.0.max_gso_segments()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::{
        Socket,
        socket::{BufferedSocket, Path, WAITING_MAX},
    };
    use std::future;

    /// A socket that takes so many sends before it is full.
    struct Narrow {
        inner: UdpSocket,
        udp: Udp,
        room: usize,
    }

    impl Socket for Narrow {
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
        fn try_send(&mut self, datagrams: &Datagrams<'_>) -> io::Result<()> {
            self.room = self.room.checked_sub(1).ok_or(io::ErrorKind::WouldBlock)?;
            self.udp.send(&self.inner, datagrams)
        }
        fn batch_max(&self) -> usize {
            self.udp.batch_max()
        }
    }

    fn bound(addr: &str, room: usize) -> BufferedSocket<Narrow> {
        let (inner, udp) = Udp::bind(addr.parse().unwrap()).unwrap();
        BufferedSocket::new(Narrow { inner, udp, room })
    }

    fn local(room: usize) -> BufferedSocket<Narrow> {
        bound("127.0.0.1:0", room)
    }

    /// So many datagrams that come on `at`.
    fn receive(at: &mut BufferedSocket<Narrow>, count: usize) -> Vec<Vec<u8>> {
        let mut got = Vec::new();
        while got.len() < count {
            got.extend(at.receive().map(|(_, _, bytes)| bytes.to_vec()));
        }
        assert!(!at.has_more(), "no more than that");
        got
    }

    #[test]
    fn what_a_full_socket_refuses_waits_in_order_within_a_bound() {
        let (mut udp, mut peer) = (local(1), local(0));
        let to = Path { to: peer.socket.local_addr().unwrap(), local: None };
        let bytes: Vec<u8> = (0..=u8::MAX).collect();
        udp.send(to, &bytes[..1], None);
        assert!(!udp.is_full());
        udp.send(to, &bytes[1..], Some(1));
        assert!(udp.is_full());
        assert_eq!(udp.waiting.len(), WAITING_MAX);
        udp.socket.room = 1_000;
        udp.flush();
        assert!(!udp.is_full());
        assert_eq!(receive(&mut peer, WAITING_MAX + 1).concat(), bytes[..=WAITING_MAX]);
    }

    #[test]
    fn an_answer_leaves_from_the_address_that_was_asked() {
        for every in ["0.0.0.0:0", "[::]:0"] {
            let mut udp = bound(every, 1_000);
            let port = udp.socket.local_addr().unwrap().port();
            let peer = UdpSocket::bind("127.0.0.1:0").unwrap();
            // One that this machine does not have, or not any more, costs nothing but its own datagram.
            let to = peer.local_addr().unwrap();
            udp.send(Path { to, local: Some([203, 0, 113, 1].into()) }, b"lost", None);
            for asked in ["127.0.0.7", "127.0.0.8"] {
                let asked = SocketAddr::new(asked.parse().unwrap(), port);
                peer.send_to(b"question", asked).unwrap();
                let (to, local) = loop {
                    if let Some((from, local, _)) = udp.receive() {
                        break (from, local);
                    }
                };
                assert_eq!((to, local), (peer.local_addr().unwrap(), Some(asked.ip())), "{every}");
                udp.send(Path { to, local }, b"answer", None);
                assert_eq!(peer.recv_from(&mut [0; 9]).unwrap(), (6, asked), "{every}");
            }
            assert!(udp.socket.batch_max() > 1 || !cfg!(target_os = "linux"), "{every}");
        }
    }

    #[test]
    fn a_batch_goes_out_and_comes_in_datagram_by_datagram() {
        let (mut udp, mut peer) = (local(1_000), local(0));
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
