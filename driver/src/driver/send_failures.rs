//! Distinguishes a fault of the host from the send errors that occur in normal operation.
//!
//! Some errors are routine: MTU discovery sends packets that are too large, and a peer may
//! advertise an address in a family that has no route. Two patterns are not:
//!
//! - The host rejects a packet as too large, although the packet is within the size that QUIC
//!   requires.
//! - Every packet fails for a while.

use ifrit_core::Mono;
use ifrit_node::Problem;
use std::{io, net::SocketAddr, time::Duration};

/// The error for a packet that is too large. On Windows, it is `WSAEMSGSIZE`, not the C library's.
const MESSAGE_TOO_LONG: i32 = if cfg!(windows) { 10040 } else { libc::EMSGSIZE };
/// The size of packet that QUIC requires of every path (RFC 9000, section 14).
const QUIC_PACKET: usize = 1200;
/// If no send has succeeded for this long, the fault is attributed to this host rather than to a
/// peer.
const OUTAGE: Duration = Duration::from_secs(5);
/// Time without a failure after which the fault ends. Handshakes, the only large packets of a
/// member without links, can be 15 s apart.
const QUIET: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct SendFailures {
    /// Time of the first failure since the last success.
    failing_since: Option<Mono>,
    /// The fault, and the time of its latest symptom.
    fault: Option<(Problem, Mono)>,
}

impl SendFailures {
    pub(super) fn on_sent(&mut self) {
        self.failing_since = None;
    }

    /// Handles the failure to send a packet of `len` bytes on a link.
    pub(super) fn on_error(&mut self, to: SocketAddr, len: usize, error: &io::Error, now: Mono) {
        let is_too_large = error.raw_os_error() == Some(MESSAGE_TOO_LONG);
        if is_too_large && len > QUIC_PACKET {
            return;
        }

        let failing_since = *self.failing_since.get_or_insert(now);
        if is_too_large || now.since(failing_since) >= OUTAGE {
            let problem = Problem::SendFailed { to, reason: error.to_string(), is_too_large };
            self.fault = Some((problem, now));
        }
    }

    /// Returns the current fault, if there is one.
    pub(super) fn fault(&mut self, now: Mono) -> Option<&Problem> {
        self.fault.take_if(|(_, latest)| now.since(*latest) >= QUIET);
        self.fault.as_ref().map(|(problem, _)| problem)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    fn at(seconds: u64) -> Mono {
        Mono::ORIGIN + Duration::from_secs(seconds)
    }

    #[test]
    fn only_packets_that_quic_needs_reveal_a_small_mtu() {
        let mut failures = SendFailures::default();
        let too_large = io::Error::from_raw_os_error(libc::EMSGSIZE);

        failures.on_error(PEER, QUIC_PACKET + 1, &too_large, at(0));
        assert_eq!(failures.fault(at(0)), None);

        failures.on_error(PEER, QUIC_PACKET, &too_large, at(1));
        failures.on_sent();
        assert!(matches!(
            failures.fault(at(20)),
            Some(Problem::SendFailed { is_too_large: true, .. })
        ));
        assert_eq!(failures.fault(at(21)), None);
    }

    #[test]
    fn one_unroutable_peer_is_not_a_fault_of_the_host() {
        let mut failures = SendFailures::default();
        let no_route = io::Error::from(io::ErrorKind::NetworkUnreachable);

        for second in 0..10 {
            failures.on_error(PEER, 100, &no_route, at(second));
            failures.on_sent();
        }
        assert_eq!(failures.fault(at(10)), None);

        for second in 10..=15 {
            failures.on_error(PEER, 100, &no_route, at(second));
        }
        assert!(failures.fault(at(15)).is_some());
    }
}
