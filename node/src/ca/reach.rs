//! Checks whether a member responds at the address that it advertises.
//!
//! A QUIC server answers any packet of an unknown version with the versions that it supports (RFC 9000, 6.1).
//! So the CA, which is not a member, can detect what the member cannot see itself: an address behind a NAT,
//! inside a container, or behind a firewall.

use crate::pki::identity::random;
use std::{
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::Duration,
};

/// A version that will never exist (RFC 9000, 15).
const NO_VERSION: [u8; 4] = [0x1a, 0x2a, 0x3a, 0x4a];
/// Servers ignore smaller datagrams.
const DATAGRAM: usize = 1_200;
/// Size of a connection id.
const ID: usize = 8;
/// Number of tries, because packets may be lost, and the time for each.
const ATTEMPTS: u32 = 3;
const WAIT: Duration = Duration::from_millis(300);

/// Whether a QUIC server answers at `addr`. Blocks for up to a second.
///
/// # Errors
/// This machine cannot send to the address.
pub(super) fn answers(addr: SocketAddr) -> io::Result<bool> {
    let any = if addr.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(addr)?;
    socket.set_read_timeout(Some(WAIT))?;
    let (to, from) = (random::<ID>(), random::<ID>());
    let mut question = vec![0; DATAGRAM];
    let head = [&[0xc0][..], &NO_VERSION, &[ID as u8], &to, &[ID as u8], &from].concat();
    question[..head.len()].copy_from_slice(&head);
    // Version 0, and the two ids swapped.
    let expected = [&[0; 4][..], &[ID as u8], &from, &[ID as u8], &to].concat();
    for _ in 0..ATTEMPTS {
        let mut answer = [0; DATAGRAM];
        match socket.send(&question).and_then(|_| socket.recv(&mut answer)) {
            Ok(len) if answer[..len].get(1..=expected.len()) == Some(&expected[..]) => return Ok(true),
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            // The machine there says that the port is closed.
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::{
        Transport, provider,
        tests::network::{START, authority, identity, origin},
    };
    use ifrit_core::{Mono, Now, RngSeed};
    use std::{sync::Arc, thread};

    #[test]
    fn a_member_answers_whoever_asks_and_an_empty_port_does_not() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let addr = socket.local_addr().unwrap();
        let member = thread::spawn(move || {
            let identity = identity(&authority(1), 1);
            let mut links =
                Transport::new(&identity, RngSeed([1; 32]), origin(), Arc::new(provider())).unwrap();
            let mut question = [0; 2_000];
            let (len, from) = socket.recv_from(&mut question).unwrap();
            links.handle_datagram(Now { mono: Mono(0), wall: START }, from, None, None, &question[..len]);
            let answer = links.next_packet().expect("an answer");
            socket.send_to(&answer.bytes, answer.to).unwrap();
        });
        assert!(answers(addr).unwrap());
        member.join().unwrap();
        assert!(!answers(addr).unwrap(), "it has gone");
    }
}
