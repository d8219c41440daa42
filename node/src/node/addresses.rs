//! What the packets of live peers show about this member's addresses.
//!
//! The CA probes the advertised address too, but its path may differ from theirs: it may run on
//! this host, or behind another firewall.

use super::Node;
use crate::{Problem, ProblemKind, types::addr::own_addrs};
use ifrit_core::Mono;
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Time for which a packet counts as evidence. On a LAN, some peer audits a member about every 10 s
/// (R15).
const RETENTION: Duration = Duration::from_secs(60);
/// Maximum number of local addresses with evidence. A host can accept packets for a whole prefix.
const ADDRESSES_MAX: usize = 16;
/// Audit periods without a probe after which the advertised addresses are reported. By chance,
/// fewer than one member in a thousand gets no audit for so long.
const BYPASSED_AUDIT_PERIODS: u32 = 8;

/// Local addresses, each with the time of its latest packet.
#[derive(Debug, Default)]
pub(super) struct RecentAddrs(BTreeMap<IpAddr, Mono>);

impl RecentAddrs {
    /// Records a packet. A new address never evicts a recent one.
    pub(super) fn insert(&mut self, ip: IpAddr, now: Mono) {
        if let Some(at) = self.0.get_mut(&ip) {
            *at = now;
            return;
        }

        self.0.retain(|_, at| now.since(*at) <= RETENTION);
        if self.0.len() < ADDRESSES_MAX {
            self.0.insert(ip, now);
        }
    }

    pub(super) fn iter(&self, now: Mono) -> impl Iterator<Item = IpAddr> {
        self.0.iter().filter(move |(_, at)| now.since(**at) <= RETENTION).map(|(ip, _)| *ip)
    }
}

/// Whether peers reach the advertised addresses. Correct peers send probes only there, so one probe
/// counts as evidence, even behind a NAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Advertised {
    #[default]
    Unknown,
    /// Since this time, the peers' packets have arrived only at other addresses.
    Bypassed(Mono),
    Probed,
}

impl Advertised {
    /// Returns the time for which the addresses have been bypassed.
    pub(super) fn review(&mut self, is_bypassed: bool, now: Mono) -> Duration {
        match *self {
            Self::Bypassed(since) if is_bypassed => return now.since(since),
            Self::Unknown if is_bypassed => *self = Self::Bypassed(now),
            Self::Bypassed(_) | Self::Unknown => *self = Self::Unknown,
            Self::Probed => {}
        }
        Duration::ZERO
    }
}

impl Node {
    /// Returns the local addresses at which packets of live members on other hosts have arrived
    /// within the last minute.
    #[doc(hidden)]
    pub fn addrs_in_use(&self) -> Vec<IpAddr> {
        self.used.iter(self.now.mono).collect()
    }

    /// Returns whether others can reach this member at the local address `ip`, or `None` without
    /// evidence.
    ///
    /// A probe or a handshake from a live member within the last minute shows that they can.
    /// Otherwise the CA's probe at the last check-in decides.
    #[doc(hidden)]
    pub fn is_reachable_at(&self, ip: IpAddr) -> Option<bool> {
        let is_reached = self.reached.iter(self.now.mono).any(|reached| reached == ip);
        if is_reached { Some(true) } else { self.ca.is_reachable_at(ip) }
    }

    /// Records where a packet from a live member on another host has arrived.
    pub(super) fn on_arrival(&mut self, from: SocketAddr, local: Option<IpAddr>, packet: &[u8]) {
        let local = local.map(|ip| ip.to_canonical());
        // The peer's own advertised address may be just as wrong.
        let is_peer =
            self.linked_addrs.contains(&from) || self.transport.acceptor().has_live_member_at(from);
        if from.ip().is_loopback() || local == Some(from.ip()) || !is_peer {
            return;
        }

        if self.advertised != Advertised::Probed && self.view().is_probe_for_me(packet) {
            self.advertised = Advertised::Probed;
            self.resolve(ProblemKind::AddressUnreachable);
        }
        if let Some(local) = local {
            self.used.insert(local, self.now.mono);
        }
    }

    /// Warns if peers have long exchanged packets with this member, but never at an advertised
    /// address.
    pub(super) fn review_addrs(&mut self, now: Mono) {
        self.linked_addrs = self.transport.remote_addrs().collect();

        let addrs = own_addrs(&self.view());
        let in_use = self.addrs_in_use();
        let is_bypassed =
            !in_use.is_empty() && addrs.iter().all(|addr| !in_use.contains(&addr.ip()));

        let timeout = self.view().params().audit_period(true) * BYPASSED_AUDIT_PERIODS;
        if self.advertised.review(is_bypassed, now) >= timeout {
            self.report(Problem::AddressUnused { addrs, in_use });
        } else {
            self.resolve(ProblemKind::AddressUnused);
        }
    }
}
