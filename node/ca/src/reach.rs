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
    time::Duration,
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
    let any =
        if addr.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(addr)?;
    socket.set_read_timeout(Some(ATTEMPT_TIMEOUT))?;
    let (to, from) = (random::<CID_LEN>(), random::<CID_LEN>());
    let mut request = vec![0; DATAGRAM_LEN];
    let head =
        [&[0xc0][..], &RESERVED_VERSION, &[CID_LEN as u8], &to, &[CID_LEN as u8], &from].concat();
    request[..head.len()].copy_from_slice(&head);
    // A version negotiation packet has version 0 and the connection IDs swapped.
    let expected = [&[0; 4][..], &[CID_LEN as u8], &from, &[CID_LEN as u8], &to].concat();
    for _ in 0..ATTEMPTS {
        let mut response = [0; DATAGRAM_LEN];
        match socket.send(&request).and_then(|_| socket.recv(&mut response)) {
            Ok(len) if response[..len].get(1..=expected.len()) == Some(&expected[..]) => {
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

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_client::{Clock, enrol};
    use ifrit_node::{Input, Node, NodeConfig, Output};
    use std::thread;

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
