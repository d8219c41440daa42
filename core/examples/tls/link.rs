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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Accepted,
    Member(MemberId),
    Seed(u16),
}

pub(crate) struct Link {
    pub(crate) origin: Origin,
    opened: Instant,
    tcp: TcpStream,
    tls: Connection,
    received: Vec<u8>,
    /// Packets that TLS has not taken yet, and their total size.
    queue: VecDeque<(u8, Vec<u8>)>,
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
            backlog: 0,
            queue: VecDeque::new(),
        })
    }

    pub(crate) fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    /// Advances the handshake. Returns the peer's certificate once the peer has proved that it
    /// holds the key.
    pub(crate) fn handshake(&mut self) -> io::Result<Option<Vec<u8>>> {
        while self.tls.is_handshaking() && self.read_socket()? {}
        self.flush()?;
        let certificates = self.tls.peer_certificates().filter(|_| !self.tls.is_handshaking());
        Ok(certificates.and_then(<[_]>::first).map(|der| der.to_vec()))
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
        self.queue.push_back((kind, bytes.to_vec()));
    }

    /// Writes as much as the socket accepts. Returns the frames that have left the send queue.
    pub(crate) fn flush(&mut self) -> io::Result<Vec<(Lane, u32)>> {
        let mut written = Vec::new();
        loop {
            while self.tls.wants_write() {
                match self.tls.write_tls(&mut self.tcp) {
                    Err(error) if is_blocked(&error) => return Ok(written),
                    result => _ = result?,
                }
            }
            let Some((kind, bytes)) = self.queue.pop_front() else { return Ok(written) };
            let len = bytes.len() as u32;
            self.backlog -= bytes.len();
            self.tls.writer().write_all(&[&[kind][..], &len.to_be_bytes(), &bytes].concat())?;
            written.extend(Lane::ALL.get(usize::from(kind)).map(|lane| (*lane, len)));
        }
    }

    /// Passes received packets to `deliver`, and keeps the first one that it rejects. Returns
    /// `true` if nothing is left to read.
    pub(crate) fn receive(
        &mut self,
        from: MemberId,
        mut deliver: impl FnMut(Input<'_>) -> bool,
    ) -> io::Result<bool> {
        for _ in 0..PACKETS_PER_TURN {
            let Some((kind, len)) = self.next_packet()? else { return Ok(true) };
            let bytes = &self.received[HEADER_LEN..][..len];
            let is_taken = match Lane::ALL.get(usize::from(kind)) {
                Some(&lane) => deliver(Input::Frame { from, lane, bytes }),
                None => kind != DATAGRAM || deliver(Input::Datagram { from, bytes }),
            };
            if !is_taken {
                break;
            }
            self.received.drain(..HEADER_LEN + len);
        }
        Ok(false)
    }

    /// Reads until `received` starts with a complete packet, and returns its kind and length.
    fn next_packet(&mut self) -> io::Result<Option<(u8, usize)>> {
        loop {
            if let Some((&[kind, a, b, c, d], payload)) = self.received.split_first_chunk() {
                match u32::from_be_bytes([a, b, c, d]) as usize {
                    len if len > FRAME_MAX => return Err(ErrorKind::InvalidData.into()),
                    len if len <= payload.len() => return Ok(Some((kind, len))),
                    _ => {}
                }
            }
            let mut buffer = [0; 4096];
            match self.tls.reader().read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(len) => self.received.extend(&buffer[..len]),
                Err(error) if !is_blocked(&error) => return Err(error),
                Err(_) if self.read_socket()? => {}
                Err(_) => return Ok(None),
            }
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

fn is_blocked(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}
