//! Batches of datagrams that are sent or received together.

use quinn_udp::RecvMeta;
use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr},
};

/// The most that a system joins into one read: the size of an IP packet.
const JOINED_MAX: usize = 64 * 1024;
/// Reads per system call. Unused pages of the buffer take no memory.
const READS: usize = 8;

/// Datagrams to one address, to be sent together.
#[derive(Clone, Copy, Debug)]
pub struct Datagrams<'a> {
    /// The destination.
    pub to: SocketAddr,
    /// The local address to send from. `None` leaves that to the system.
    pub local: Option<IpAddr>,
    /// The datagrams, one after the other.
    pub bytes: &'a [u8],
    /// The length of each; the last may be shorter.
    pub segment: usize,
}

/// Datagrams that were read together.
#[derive(Debug)]
pub struct ReadBuffer {
    /// [`READS`] equal parts.
    buffer: Box<[u8]>,
    /// Information about each part.
    came: [RecvMeta; READS],
    /// The number of filled parts, the current one, and the bytes of it that were taken.
    full: usize,
    part: usize,
    taken: usize,
}

impl ReadBuffer {
    pub(super) fn new() -> Self {
        let buffer = vec![0; JOINED_MAX * READS].into();
        Self { buffer, came: [RecvMeta::default(); READS], full: 0, part: 0, taken: 0 }
    }

    /// Adds a datagram that came from `from` to the local address `local`. Returns whether there is room for
    /// another one. For sockets that are not the system's: [`Udp`](super::Udp) reads without a copy.
    ///
    /// # Panics
    /// There was no room.
    pub fn push(&mut self, from: SocketAddr, local: Option<IpAddr>, datagram: &[u8]) -> bool {
        let (part, came) = (&mut self.buffer[self.full * JOINED_MAX..], &mut self.came[self.full]);
        part[..datagram.len()].copy_from_slice(datagram);
        (came.addr, came.dst_ip, came.len, came.stride) = (from, local, datagram.len(), datagram.len());
        self.full += 1;
        self.full < READS
    }

    /// Lets the system read into the empty buffer. A short read means that the socket is empty. Saying so
    /// tells the runtime without another system call.
    pub(super) fn fill(
        &mut self,
        read: impl FnOnce(&mut [IoSliceMut<'_>], &mut [RecvMeta]) -> io::Result<usize>,
    ) -> io::Result<()> {
        let mut parts = self.buffer.chunks_mut(JOINED_MAX);
        let mut slices: [IoSliceMut<'_>; READS] =
            std::array::from_fn(|_| IoSliceMut::new(parts.next().unwrap_or_default()));
        self.full = read(&mut slices, &mut self.came)?;
        if self.full < READS { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    }

    pub(super) fn clear(&mut self) {
        (self.full, self.part, self.taken) = (0, 0, 0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.part == self.full
    }

    /// The next datagram: its sender, the local address it came to, and its bytes.
    pub(super) fn next(&mut self) -> Option<(SocketAddr, Option<IpAddr>, &[u8])> {
        if self.is_empty() {
            return None;
        }
        let came = self.came[self.part];
        let begin = self.part * JOINED_MAX + self.taken;
        let left = came.len - self.taken;
        let len = if came.stride == 0 { left } else { left.min(came.stride) };
        self.taken += len;
        if self.taken == came.len {
            (self.part, self.taken) = (self.part + 1, 0);
        }
        let from = SocketAddr::new(came.addr.ip().to_canonical(), came.addr.port());
        let local = came.dst_ip.map(|ip| ip.to_canonical());
        Some((from, local, &self.buffer[begin..begin + len]))
    }
}
