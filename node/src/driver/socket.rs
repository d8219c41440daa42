//! A socket with small buffers for both directions.

use super::{
    datagrams::{Datagrams, ReadBuffer},
    runtime::Socket,
};
use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr},
};

/// Datagrams that wait for a full socket. Beyond that the newest is dropped, as a router would do; QUIC
/// repeats it.
pub(super) const WAITING_MAX: usize = 64;

/// The destination of a datagram, and the local address to send it from. `None` leaves that to the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) to: SocketAddr,
    pub(crate) local: Option<IpAddr>,
}

/// A socket, datagrams that were read together, and datagrams that wait to be sent.
pub(crate) struct BufferedSocket<S> {
    pub(super) socket: S,
    family: Family,
    pub(super) waiting: VecDeque<(Path, Vec<u8>)>,
    came: ReadBuffer,
    /// Whether the last read emptied the socket.
    dry: bool,
}

/// The address families that a socket reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Family {
    V4,
    V6,
    /// Bound to `[::]`: also IPv4, through mapped addresses (RFC 4291, 2.5.5.2), which stay inside this
    /// module.
    Both,
}

impl<S: Socket> BufferedSocket<S> {
    pub(crate) fn new(socket: S) -> Self {
        let family = match socket.local_addr() {
            Ok(SocketAddr::V6(addr)) if addr.ip().is_unspecified() => Family::Both,
            Ok(SocketAddr::V6(_)) => Family::V6,
            Ok(SocketAddr::V4(_)) | Err(_) => Family::V4,
        };
        Self { socket, family, waiting: VecDeque::new(), came: ReadBuffer::new(), dry: false }
    }

    /// Whether the socket can send to this address.
    pub(crate) fn reaches(&self, addr: &SocketAddr) -> bool {
        match self.family {
            Family::V4 => addr.is_ipv4(),
            Family::V6 => addr.is_ipv6(),
            Family::Both => true,
        }
    }

    pub(crate) fn socket(&self) -> &S {
        &self.socket
    }

    /// The next datagram: its sender, the local address it came to, and its bytes. `None` if there is none
    /// now. An error other than `WouldBlock` concerns a datagram sent earlier, not the socket; the next turn
    /// reads on.
    pub(crate) fn receive(&mut self) -> Option<(SocketAddr, Option<IpAddr>, &[u8])> {
        if self.came.is_empty() {
            self.came.clear();
            if !std::mem::take(&mut self.dry) {
                let read = self.socket.try_receive(&mut self.came);
                self.dry = !self.came.is_empty() && read.is_err();
            }
        }
        self.came.next()
    }

    /// Whether datagrams are left from the last read.
    pub(crate) fn has_more(&self) -> bool {
        !self.came.is_empty()
    }

    /// Sends `bytes` as datagrams of `segment` bytes. Never waits.
    pub(crate) fn send(&mut self, path: Path, bytes: &[u8], segment: Option<usize>) {
        let segment = segment.unwrap_or(bytes.len()).max(1);
        for batch in bytes.chunks(segment.saturating_mul(self.socket.batch_max())) {
            if self.waiting.is_empty() && self.sent(path, batch, segment) {
                continue;
            }
            let room = WAITING_MAX - self.waiting.len();
            self.waiting.extend(batch.chunks(segment).take(room).map(|datagram| (path, datagram.to_vec())));
        }
    }

    /// Sends what waits, as far as the socket accepts it.
    pub(crate) fn flush(&mut self) {
        while let Some((path, datagram)) = self.waiting.pop_front() {
            if !self.sent(path, &datagram, datagram.len()) {
                self.waiting.push_front((path, datagram));
                return;
            }
        }
    }

    /// Whether datagrams wait for [`Socket::writable`].
    pub(crate) fn is_full(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns `false` if the socket is full. After other errors (no route, too long) the datagrams are lost,
    /// as they may be in the network.
    fn sent(&mut self, Path { to, local }: Path, bytes: &[u8], segment: usize) -> bool {
        let to = match to {
            SocketAddr::V4(v4) if self.family == Family::Both => {
                SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port())
            }
            _ => to,
        };
        match self.socket.try_send(&Datagrams { to, local, bytes, segment }) {
            Ok(()) => true,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => false,
            Err(error) => {
                tracing::debug!(%to, ?local, %error, "datagram not sent");
                true
            }
        }
    }
}
