//! Checks whether a member responds at the address that it advertises.
//!
//! A QUIC server responds to a packet with an unknown version by listing the versions that it
//! supports (RFC 9000, 6.1). This lets the CA, which is not a member, detect problems that the
//! member cannot see itself, such as an address behind a NAT, inside a container or behind a
//! firewall.

use ifrit_node::pki::random;
use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

/// A reserved version that will never be assigned (RFC 9000, 15).
const RESERVED_VERSION: [u8; 4] = [0x1a, 0x2a, 0x3a, 0x4a];
/// Size of a probe. Servers ignore smaller datagrams.
const DATAGRAM_LEN: usize = 1_200;
/// Length of a connection ID.
const CID_LEN: usize = 8;
/// Number of probes to send, to allow for packet loss.
const ATTEMPTS: u32 = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns `true` if a QUIC server responds at `addr`. Blocks for up to a second.
///
/// # Errors
/// Returns an error if this host cannot send to the address.
pub(super) fn probe(addr: SocketAddr) -> io::Result<bool> {
    let socket = bind_for(addr)?;
    socket.connect(addr)?;
    socket.set_read_timeout(Some(ATTEMPT_TIMEOUT))?;

    let probe = Probe::new();
    for _ in 0..ATTEMPTS {
        let mut response = [0; DATAGRAM_LEN];
        match socket.send(&probe.request).and_then(|_| socket.recv(&mut response)) {
            Ok(len) if probe.is_answered_by(&response[..len]) => {
                return Ok(true);
            }
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            // The remote host reported that the port is closed.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Returns `true` if a QUIC server responds at any of `addrs`. Blocks for up to two seconds per address
/// family. The first address gets a head start, so the others are usually spared.
///
/// # Errors
/// Returns an error if this host cannot open a socket.
pub(super) fn probe_any(addrs: &[SocketAddr]) -> io::Result<bool> {
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = addrs.iter().partition(|addr| addr.is_ipv4());
    for family in [ipv4, ipv6] {
        let Some(first) = family.first() else { continue };
        let socket = bind_for(*first)?;
        let probe = Probe::new();

        for attempt in 0..=ATTEMPTS {
            for addr in if attempt == 0 { &family[..1] } else { &family } {
                // An address without a route does not respond.
                _ = socket.send_to(&probe.request, addr);
            }

            if probe.await_response(&socket)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn bind_for(addr: SocketAddr) -> io::Result<UdpSocket> {
    let any =
        if addr.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    UdpSocket::bind(SocketAddr::new(any, 0))
}

struct Probe {
    request: Vec<u8>,
    /// The start of the response, after its first byte.
    expected: Vec<u8>,
}

impl Probe {
    fn new() -> Self {
        let destination = random::<CID_LEN>();
        let source = random::<CID_LEN>();
        let length = [CID_LEN as u8];

        // The first byte marks a long header (RFC 9000, 17.2).
        let mut request =
            [&[0xc0][..], &RESERVED_VERSION, &length, &destination, &length, &source].concat();
        request.resize(DATAGRAM_LEN, 0);

        // A version negotiation packet has version 0 and the connection IDs swapped.
        let expected = [&[0; 4][..], &length, &source, &length, &destination].concat();
        Self { request, expected }
    }

    /// Waits for [`ATTEMPT_TIMEOUT`], however many other datagrams arrive.
    #[expect(clippy::disallowed_methods, reason = "the clock is read only for a socket deadline")]
    fn await_response(&self, socket: &UdpSocket) -> io::Result<bool> {
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        let mut response = [0; DATAGRAM_LEN];
        loop {
            let timeout = deadline.saturating_duration_since(Instant::now());
            if timeout.is_zero() {
                return Ok(false);
            }

            socket.set_read_timeout(Some(timeout))?;
            if socket.recv(&mut response).is_ok_and(|len| self.is_answered_by(&response[..len])) {
                return Ok(true);
            }
        }
    }

    fn is_answered_by(&self, response: &[u8]) -> bool {
        response.get(1..).is_some_and(|rest| rest.starts_with(&self.expected))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_driver::{Clock, enrol};
    use ifrit_node::{Input, Node, NodeConfig, Output};
    use std::thread;

    #[test]
    fn junk_does_not_hide_a_response() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let (addr, probe) = (socket.local_addr().unwrap(), Probe::new());
        for _ in 0..8 {
            socket.send_to(b"junk", addr).unwrap();
        }
        socket.send_to(&[&[0x80], &probe.expected[..]].concat(), addr).unwrap();
        assert!(probe.await_response(&socket).unwrap());
    }

    #[test]
    fn probe_distinguishes_member_from_closed_port() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let addr = socket.local_addr().unwrap();
        let clock = Clock::system();
        let (_, root) = enrol::create_open_network(&Default::default(), clock.now().wall).unwrap();
        let config = NodeConfig::new(enrol::join_open_network(root.as_bytes()).unwrap());
        let mut node = Node::new(config, clock.origin(), clock.now()).unwrap();
        let member = thread::spawn(move || {
            let mut request = [0; 2_000];
            let (len, from) = socket.recv_from(&mut request).unwrap();
            node.handle(
                clock.now(),
                Input::Datagram { from, local: None, ecn: None, bytes: &request[..len] },
            )
            .unwrap();
            loop {
                match node.poll(clock.now()) {
                    Output::Datagram { to, bytes, .. } => break socket.send_to(bytes, to).unwrap(),
                    Output::Wait { .. } => panic!("no response"),
                    _ => {}
                }
            }
        });
        assert!(probe(addr).unwrap());
        member.join().unwrap();
        assert!(!probe(addr).unwrap(), "port should be closed");
    }
}
