//! Checks whether a member answers at the addresses that it advertises.
//!
//! The CA sends the same probe as a member (R10), so an answer proves who is at the address. This
//! also reveals problems that the member cannot see itself, such as an address behind a NAT or a
//! firewall.
#![expect(clippy::disallowed_methods, reason = "this is part of `System`")]

use super::ProbeTarget;
use ifrit_core::{internals::ExternalProbe, params::ClusterParams};
use ifrit_node::pki::random;
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

/// Number of probes to each address, to allow for packet loss.
const ATTEMPTS: u32 = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns `true` if any of the `targets` answers. Blocks for about a second per address family.
/// The first target is probed first, so the other targets usually need no probe.
///
/// # Errors
/// Returns an error if this host cannot send to any of them.
pub(super) fn probe_any(targets: &[ProbeTarget], cluster: &ClusterParams) -> io::Result<bool> {
    let (ipv4, ipv6): (Vec<_>, Vec<_>) = targets.iter().partition(|target| target.addr.is_ipv4());

    let mut result = None;
    for family in [ipv4, ipv6].iter().filter(|family| !family.is_empty()) {
        match probe_family(family, cluster) {
            Ok(true) => return Ok(true),
            Ok(false) => result = Some(Ok(false)),
            Err(error) => _ = result.get_or_insert(Err(error)),
        }
    }
    result.unwrap_or(Ok(false))
}

fn probe_family(targets: &[ProbeTarget], cluster: &ClusterParams) -> io::Result<bool> {
    let mut prober = Prober::bind(targets[0].addr, *cluster)?;
    if targets.len() > 1 && prober.send(&targets[0]).is_ok() && prober.await_answer()? {
        return Ok(true);
    }

    for _ in 0..ATTEMPTS {
        // An address without a route counts as one that does not answer. It is an error only if no
        // address has a route.
        let sent = targets.iter().map(|target| prober.send(target));
        sent.reduce(io::Result::or).transpose()?;

        if prober.await_answer()? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A socket, and the probes that await an answer on it.
struct Prober {
    socket: UdpSocket,
    cluster: ClusterParams,
    pending: BTreeMap<[u8; 16], ProbeTarget>,
}

impl Prober {
    fn bind(peer: SocketAddr, cluster: ClusterParams) -> io::Result<Self> {
        Ok(Self { socket: bind_towards(peer)?, cluster, pending: BTreeMap::new() })
    }

    fn send(&mut self, target: &ProbeTarget) -> io::Result<()> {
        let probe = ExternalProbe { member: target.member, nonce: random() };
        self.socket.send_to(&probe.encode(&self.cluster), target.addr)?;
        self.pending.insert(probe.nonce, *target);
        Ok(())
    }

    /// Waits for [`ATTEMPT_TIMEOUT`], however many wrong answers arrive.
    fn await_answer(&mut self) -> io::Result<bool> {
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        let mut buffer = [0; ifrit_core::DATAGRAM_MAX];
        loop {
            let timeout = deadline.saturating_duration_since(Instant::now());
            if timeout.is_zero() {
                return Ok(false);
            }

            self.socket.set_read_timeout(Some(timeout))?;
            if self.socket.recv(&mut buffer).is_ok_and(|len| self.is_answer(&buffer[..len])) {
                return Ok(true);
            }
        }
    }

    /// Returns `true` if `bytes` answer a pending probe. Removes the nonce first, so that each
    /// probe costs at most one signature check.
    fn is_answer(&mut self, bytes: &[u8]) -> bool {
        let Some(nonce) = ExternalProbe::answered_nonce(bytes, &self.cluster) else { return false };
        let Some(ProbeTarget { member, key, .. }) = self.pending.remove(&nonce) else {
            return false;
        };
        ExternalProbe { member, nonce }.is_answered_by(bytes, &key, &self.cluster)
    }
}

/// Binds a UDP socket of the same address family as `peer`.
pub(super) fn bind_towards(peer: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    UdpSocket::bind((any, 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Clock, enrol};
    use ifrit_core::{
        MemberId,
        crypto::{P256Signer, Signer},
    };
    use ifrit_node::{Node, NodeConfig, NodeInput, NodeOutput};
    use std::thread;

    /// Probes a member that sends junk ahead of each answer. `change` edits what the CA expects of
    /// it.
    fn probe_member(change: impl FnOnce(&mut ProbeTarget)) -> bool {
        let clock = Clock::system();
        let (_, root) = enrol::create_open_cluster(&Default::default(), clock.now().wall).unwrap();
        let identity = enrol::join_open_cluster(root.as_bytes()).unwrap();
        let cluster = identity.root.params;

        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let addr = socket.local_addr().unwrap();
        let mut target =
            ProbeTarget { member: identity.id(), key: identity.certificate.key(), addr };
        change(&mut target);

        let mut config = NodeConfig::new(identity);
        config.addrs = vec![addr];
        let mut node = Node::new(config, clock.origin(), clock.now()).unwrap();
        let member = thread::spawn(move || {
            let mut buffer = [0; 2_000];
            while let (len @ 1.., from) = socket.recv_from(&mut buffer).unwrap() {
                for _ in 0..8 {
                    socket.send_to(b"junk", from).unwrap();
                }

                let input =
                    NodeInput::Packet { from, local: None, ecn: None, bytes: &buffer[..len] };
                node.handle(clock.now(), input).unwrap();
                loop {
                    match node.poll(clock.now()) {
                        NodeOutput::Packet { to, bytes, .. } => {
                            _ = socket.send_to(bytes, to).unwrap()
                        }
                        NodeOutput::Wait { .. } => break,
                        _ => {}
                    }
                }
            }
        });

        let is_reached = probe_any(&[target], &cluster).unwrap();
        // An empty packet stops the member.
        UdpSocket::bind("127.0.0.1:0").unwrap().send_to(&[], addr).unwrap();
        member.join().unwrap();
        is_reached
    }

    #[test]
    fn junk_does_not_hide_an_answer() {
        assert!(probe_member(|_| {}));
    }

    #[test]
    fn another_member_at_the_address_is_no_answer() {
        assert!(!probe_member(|target| target.member = MemberId([7; 32])));
    }

    #[test]
    fn answer_needs_the_key_of_the_member() {
        let other = P256Signer::from_scalar(&[7; 32]).unwrap();
        assert!(!probe_member(|target| target.key = other.public_key()));
    }
}
