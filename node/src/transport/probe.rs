//! Dial probes: small packets that check whether a member is at an address before a dial that is
//! likely to fail.
//!
//! An unanswered dial costs six padded packets (7.4 kB), and members that are down are redialled
//! for a day. Dials to such members, and to addresses whose last dial failed, therefore start with
//! a probe, and the handshake begins only once a response arrives. Only the requested member
//! responds, so a reassigned address costs no handshake either. Responses are not authenticated;
//! that is left to the handshake. They are stateless and smaller than the probe, so probes cannot
//! be used for amplification or memory exhaustion.
//!
//! | packet | content |
//! |---|---|
//! | probe | `word(0)`, the prefix of the member's id or zeros for any member, 8 random bytes |
//! | response | `word(1)`, the same 8 random bytes |
//!
//! `word(n)` is an 8-byte magic number derived from the network id. Its first bits are those of a
//! QUIC short header.

use super::event::DialTarget;
use crate::limits::*;
use ifrit_core::{MemberId, NetworkId, Rng, crypto::hash};
use std::{collections::BTreeSet, net::SocketAddr, time::Instant};

type Word = [u8; 8];

const HASH_PROBE: &[u8] = b"ifrit knock 1";

pub(super) fn word(network: &NetworkId, number: u8) -> Word {
    let [first, b, c, d, e, f, g, h, ..] = hash(HASH_PROBE, &[&network.0, &[number]]);
    [0x40 | (first >> 2), b, c, d, e, f, g, h]
}

pub(super) fn id_prefix(member: &MemberId) -> Word {
    let [a, b, c, d, e, f, g, h, ..] = member.0;
    [a, b, c, d, e, f, g, h]
}

/// A dial awaiting a response to its probes.
#[derive(Debug)]
struct Probe {
    target: DialTarget,
    addr: SocketAddr,
    cookie: Word,
    /// Time of the next retransmission, or of the timeout.
    due: Instant,
    /// Number of probes sent so far.
    sent: u32,
}

/// A received probe or response.
pub(super) enum ProbePacket {
    /// A probe for this member, with the response to send.
    Probe(Vec<u8>),
    /// A response to the probe of a pending dial.
    Response(DialTarget, SocketAddr),
    /// A probe for another member, or an unsolicited response.
    Ignored,
}

#[derive(Debug)]
pub(crate) struct Probes {
    probe_word: Word,
    response_word: Word,
    /// The prefix of the local member's id.
    me: Word,
    rng: Rng,
    pending: Vec<Probe>,
    /// Addresses to which dials are likely to fail.
    unreachable: BTreeSet<SocketAddr>,
    /// Time after which the next dial to an unreachable address skips the probe, in case probes are
    /// filtered.
    next_bypass: Option<Instant>,
}

impl Probes {
    pub(super) fn new(network: &NetworkId, me: &MemberId, rng: Rng) -> Self {
        Self {
            probe_word: word(network, 0),
            response_word: word(network, 1),
            me: id_prefix(me),
            rng,
            pending: Vec::new(),
            unreachable: BTreeSet::new(),
            next_bypass: None,
        }
    }

    /// Records that a dial to this address has failed, or that its member is down.
    pub(crate) fn mark_unreachable(&mut self, addr: SocketAddr) {
        if self.unreachable.len() >= UNREACHABLE_ADDRS_MAX && !self.unreachable.contains(&addr) {
            // Evict a random entry, so that an attacker cannot choose which address is evicted.
            let index = self.rng.next_u64() as usize % self.unreachable.len();
            if let Some(evicted) = self.unreachable.iter().nth(index).copied() {
                self.unreachable.remove(&evicted);
            }
        }
        self.unreachable.insert(addr);
    }

    pub(super) fn mark_reachable(&mut self, addr: &SocketAddr) {
        self.unreachable.remove(addr);
    }

    /// Stops probing for a member that now has a link at this address.
    pub(super) fn on_link(&mut self, member: MemberId, addr: &SocketAddr) {
        self.mark_reachable(addr);
        self.cancel(DialTarget::Member(member));
    }

    /// Starts probing if a dial to this address is likely to fail. Returns `true` if probing was
    /// started.
    pub(super) fn start(&mut self, at: Instant, target: DialTarget, addr: SocketAddr) -> bool {
        if !self.unreachable.contains(&addr) {
            return false;
        }

        let bypass = self.next_bypass.get_or_insert(at + DIAL_PROBE_BYPASS_INTERVAL);
        if *bypass <= at {
            *bypass = at + DIAL_PROBE_BYPASS_INTERVAL;
            return false;
        }

        let cookie = self.rng.next_u64().to_be_bytes();
        self.pending.push(Probe { target, addr, cookie, due: at, sent: 0 });
        true
    }

    /// Passes the probes that are due to `send`. Returns the dials that have timed out.
    pub(super) fn poll(
        &mut self,
        at: Instant,
        mut send: impl FnMut(SocketAddr, Vec<u8>),
    ) -> Vec<DialTarget> {
        let mut timed_out = Vec::new();
        for probe in self.pending.iter_mut().filter(|probe| probe.due <= at) {
            if probe.sent == DIAL_PROBES {
                timed_out.push(probe.target);
                continue;
            }

            let wanted = probe.target.member().as_ref().map(id_prefix).unwrap_or_default();
            send(probe.addr, [self.probe_word, wanted, probe.cookie].concat());
            probe.due = at + DIAL_PROBE_TIMEOUT * (1 << probe.sent);
            probe.sent += 1;
        }

        self.pending.retain(|probe| !timed_out.contains(&probe.target));
        timed_out
    }

    /// Parses a datagram. Returns `None` unless it is a probe or a response to one. A response ends
    /// the probing for its dial.
    pub(super) fn parse(&mut self, bytes: &[u8]) -> Option<ProbePacket> {
        match bytes.as_chunks::<8>() {
            ([word, wanted, cookie], []) if *word == self.probe_word => {
                let is_for_me = *wanted == self.me || *wanted == Word::default();
                if !is_for_me {
                    return Some(ProbePacket::Ignored);
                }
                Some(ProbePacket::Probe([self.response_word, *cookie].concat()))
            }
            ([word, cookie], []) if *word == self.response_word => {
                let index = self.pending.iter().position(|probe| probe.cookie == *cookie);
                let Some(index) = index else { return Some(ProbePacket::Ignored) };
                let probe = self.pending.swap_remove(index);
                Some(ProbePacket::Response(probe.target, probe.addr))
            }
            _ => None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn contains(&self, target: DialTarget) -> bool {
        self.pending.iter().any(|probe| probe.target == target)
    }

    pub(super) fn cancel(&mut self, target: DialTarget) {
        self.pending.retain(|probe| probe.target != target);
    }

    pub(super) fn cancel_all(&mut self) {
        self.pending.clear();
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.iter().map(|probe| probe.due).min()
    }
}
