//! Batches of packets that are sent or received together.

use quinn_udp::RecvMeta;
use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr},
};

/// Maximum number of bytes that the OS coalesces into one read (the maximum IP packet size).
const COALESCED_BYTES_MAX: usize = 64 * 1024;
/// Number of reads per system call. Untouched pages of the buffer consume no memory.
const READS_PER_SYSCALL: usize = 8;

/// A batch of packets for a single destination.
#[derive(Clone, Copy, Debug)]
pub struct PacketBatch<'a> {
    /// The destination.
    pub to: SocketAddr,
    /// The local address to send from, or `None` to let the OS choose.
    pub local: Option<IpAddr>,
    /// The concatenated packets.
    pub bytes: &'a [u8],
    /// The length of each packet. The last packet may be shorter.
    pub segment: usize,
}

/// Buffer for a batch of received packets.
#[derive(Debug)]
pub struct ReadBuffer {
    /// Storage, divided into [`READS_PER_SYSCALL`] equal parts.
    buffer: Box<[u8]>,
    /// Metadata for each part.
    meta: [RecvMeta; READS_PER_SYSCALL],
    /// Number of filled parts.
    filled: usize,
    /// Index of the part that is being read.
    part: usize,
    /// Number of bytes already read from that part.
    consumed: usize,
}

impl ReadBuffer {
    pub(super) fn new() -> Self {
        let buffer = vec![0; COALESCED_BYTES_MAX * READS_PER_SYSCALL].into();
        Self {
            buffer,
            meta: [RecvMeta::default(); READS_PER_SYSCALL],
            filled: 0,
            part: 0,
            consumed: 0,
        }
    }

    /// Appends a packet sent by `from` to the local address `local`. Returns `true` if the buffer
    /// can hold another packet. Intended for sockets that are not backed by the OS;
    /// [`Udp`](super::Udp) reads without copying.
    ///
    /// # Panics
    /// Panics if the buffer is full.
    pub fn push(&mut self, from: SocketAddr, local: Option<IpAddr>, packet: &[u8]) -> bool {
        let part = &mut self.buffer[self.filled * COALESCED_BYTES_MAX..];
        let meta = &mut self.meta[self.filled];

        part[..packet.len()].copy_from_slice(packet);
        meta.addr = from;
        meta.dst_ip = local;
        meta.len = packet.len();
        meta.stride = packet.len();

        self.filled += 1;
        self.filled < READS_PER_SYSCALL
    }

    /// Fills the empty buffer using `read`. A short read does not mean that the socket is drained,
    /// because many systems return one packet per call.
    pub(super) fn fill(
        &mut self,
        read: impl FnOnce(&mut [IoSliceMut<'_>], &mut [RecvMeta]) -> io::Result<usize>,
    ) -> io::Result<()> {
        let mut parts = self.buffer.chunks_mut(COALESCED_BYTES_MAX);
        let mut slices: [IoSliceMut<'_>; READS_PER_SYSCALL] =
            std::array::from_fn(|_| IoSliceMut::new(parts.next().unwrap_or_default()));

        self.filled = read(&mut slices, &mut self.meta)?;
        Ok(())
    }

    pub(super) fn clear(&mut self) {
        self.filled = 0;
        self.part = 0;
        self.consumed = 0;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.part == self.filled
    }

    /// Returns the source address, local address and payload of the next packet.
    pub(super) fn next(&mut self) -> Option<(SocketAddr, Option<IpAddr>, &[u8])> {
        if self.is_empty() {
            return None;
        }

        let meta = self.meta[self.part];
        let start = self.part * COALESCED_BYTES_MAX + self.consumed;
        let remaining = meta.len - self.consumed;
        let len = if meta.stride == 0 { remaining } else { remaining.min(meta.stride) };

        self.consumed += len;
        if self.consumed == meta.len {
            self.part += 1;
            self.consumed = 0;
        }

        let from = SocketAddr::new(meta.addr.ip().to_canonical(), meta.addr.port());
        let local = meta.dst_ip.map(|ip| ip.to_canonical());
        Some((from, local, &self.buffer[start..start + len]))
    }
}
