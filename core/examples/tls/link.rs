//! A link: one TLS connection that carries all lanes and the datagrams. Each packet is a kind (u8),
//! a length (u32, big-endian) and the payload.
//!
//! With a single stream, pings wait behind frames and behind retransmissions. That is acceptable on
//! a LAN; a transport for lossy networks should give each lane its own stream, as QUIC does.

use crate::tls::Tls;
use ifrit_core::{FRAME_MAX, Input, Lane, MemberId};
use mio::{Interest, Registry, Token, net::TcpStream};
use rustls::Connection;
use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Read, Write},
    time::{Duration, Instant},
};

/// The kind of a datagram. The kind of a frame is its lane.
const DATAGRAM: u8 = 255;
const HEADER_LEN: usize = 5;
/// Maximum number of packets taken from one link before the others get a turn.
const PACKETS_PER_TURN: usize = 64;
/// Number of unsent bytes above which datagrams are dropped. The core limits the frames itself.
const BACKLOG_MAX: usize = 1024 * 1024;

/// How a link came about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The peer has dialled.
    Accepted,
    /// This member has dialled the member with this id.
    Member(MemberId),
    /// This member has dialled the seed with this index.
    Seed(u16),
}

/// A frame that has left the send queue.
pub(crate) struct WrittenFrame {
    pub(crate) lane: Lane,
    pub(crate) len: u32,
}

struct Packet {
    kind: u8,
    payload: Vec<u8>,
}

struct Header {
    kind: u8,
    /// Length of the payload.
    len: usize,
}

pub(crate) struct Link {
    pub(crate) origin: Origin,
    opened: Instant,
    tcp: TcpStream,
    tls: Connection,
    /// Decrypted bytes that have not been delivered yet. They start with a packet's header.
    received: Vec<u8>,
    /// Packets that TLS has not taken yet.
    queue: VecDeque<Packet>,
    /// Total size of the payloads in `queue`.
    backlog: usize,
}

impl Link {
    pub(crate) fn new(
        mut tcp: TcpStream,
        origin: Origin,
        tls: &Tls,
        registry: &Registry,
    ) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        registry.register(&mut tcp, Token(0), Interest::READABLE | Interest::WRITABLE)?;

        let mut tls = tls.connection(origin == Origin::Accepted).map_err(io::Error::other)?;
        tls.set_buffer_limit(None);

        Ok(Self {
            origin,
            opened: Instant::now(),
            tcp,
            tls,
            received: Vec::new(),
            queue: VecDeque::new(),
            backlog: 0,
        })
    }

    pub(crate) fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    /// Advances the handshake. Returns the peer's certificate once the peer has proved that it
    /// holds the key.
    pub(crate) fn handshake(&mut self) -> io::Result<Option<Vec<u8>>> {
        while self.tls.is_handshaking() {
            if !self.read_socket()? {
                break;
            }
        }
        self.flush()?;

        if self.tls.is_handshaking() {
            return Ok(None);
        }
        let chain = self.tls.peer_certificates().unwrap_or_default();
        Ok(chain.first().map(|der| der.to_vec()))
    }

    /// Queues a datagram. Returns `false` if it was dropped.
    pub(crate) fn send_datagram(&mut self, bytes: &[u8]) -> bool {
        let has_capacity = self.backlog < BACKLOG_MAX;
        if has_capacity {
            self.send(DATAGRAM, bytes);
        }
        has_capacity
    }

    pub(crate) fn send_frame(&mut self, lane: Lane, bytes: &[u8]) {
        self.send(lane as u8, bytes);
    }

    fn send(&mut self, kind: u8, bytes: &[u8]) {
        self.backlog += bytes.len();
        self.queue.push_back(Packet { kind, payload: bytes.to_vec() });
    }

    /// Writes as much as the socket accepts. Returns the frames that have left the send queue.
    pub(crate) fn flush(&mut self) -> io::Result<Vec<WrittenFrame>> {
        let mut written = Vec::new();

        // The TLS buffer has no limit, so it gets the next packet only when it is empty.
        while self.write_socket()? {
            let Some(Packet { kind, payload }) = self.queue.pop_front() else { break };
            self.backlog -= payload.len();

            let len = payload.len() as u32;
            let encoded = [&[kind][..], &len.to_be_bytes(), &payload].concat();
            self.tls.writer().write_all(&encoded)?;

            if let Some(lane) = lane_of(kind) {
                written.push(WrittenFrame { lane, len });
            }
        }
        Ok(written)
    }

    /// Passes bytes from TLS to the socket. Returns `true` if the socket has taken all of them.
    fn write_socket(&mut self) -> io::Result<bool> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.tcp) {
                Ok(_) => {}
                Err(error) if is_blocked(&error) => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Passes received packets to `deliver`, and keeps the first one that it rejects. Returns
    /// `true` if nothing is left to read.
    pub(crate) fn receive(
        &mut self,
        from: MemberId,
        mut deliver: impl FnMut(Input<'_>) -> bool,
    ) -> io::Result<bool> {
        for _ in 0..PACKETS_PER_TURN {
            let Some(Header { kind, len }) = self.next_packet()? else { return Ok(true) };
            let bytes = &self.received[HEADER_LEN..][..len];

            let is_taken = match lane_of(kind) {
                Some(lane) => deliver(Input::Frame { from, lane, bytes }),
                None if kind == DATAGRAM => deliver(Input::Datagram { from, bytes }),
                None => true, // unknown kinds are skipped
            };
            if !is_taken {
                break;
            }

            self.received.drain(..HEADER_LEN + len);
        }
        Ok(false)
    }

    /// Reads until `received` starts with a complete packet, and returns its header.
    fn next_packet(&mut self) -> io::Result<Option<Header>> {
        loop {
            if let Some(header) = complete_packet(&self.received)? {
                return Ok(Some(header));
            }
            if !self.read_more()? {
                return Ok(None);
            }
        }
    }

    /// Takes decrypted bytes from TLS, or else feeds TLS from the socket. Returns `false` if
    /// neither has any bytes.
    fn read_more(&mut self) -> io::Result<bool> {
        let mut buffer = [0; 4096];
        let result = self.tls.reader().read(&mut buffer);
        match result {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(len) => {
                self.received.extend(&buffer[..len]);
                Ok(true)
            }
            Err(error) if is_blocked(&error) => self.read_socket(),
            Err(error) => Err(error),
        }
    }

    /// Passes bytes from the socket to TLS. Returns `false` if there are none.
    fn read_socket(&mut self) -> io::Result<bool> {
        match self.tls.read_tls(&mut self.tcp) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => self.tls.process_new_packets().map(|_| true).map_err(io::Error::other),
            Err(error) if is_blocked(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Returns the header of the first packet in `bytes`, if all of that packet has arrived.
fn complete_packet(bytes: &[u8]) -> io::Result<Option<Header>> {
    let Some((header, payload)) = bytes.split_first_chunk::<HEADER_LEN>() else { return Ok(None) };
    let [kind, len @ ..] = *header;
    let len = u32::from_be_bytes(len) as usize;

    // Without a limit, the peer could make this member buffer gigabytes.
    if len > FRAME_MAX {
        return Err(ErrorKind::InvalidData.into());
    }
    Ok((len <= payload.len()).then_some(Header { kind, len }))
}

/// Returns the lane of a packet that is a frame.
fn lane_of(kind: u8) -> Option<Lane> {
    Lane::ALL.get(usize::from(kind)).copied()
}

/// Returns `true` if the socket is not ready yet. That includes a dial that is still in progress.
fn is_blocked(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}
