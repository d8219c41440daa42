//! Seed probes: small packets that check whether any member is at an address whose last dial
//! failed.
//!
//! An unanswered dial costs six padded packets (7.4 kB), and a seed that is down is dialled
//! indefinitely. The core's probes (R10) cannot replace seed probes, because they must name the
//! member. Responses are not authenticated; that is left to the handshake. They are stateless and
//! no larger than the probe, so probes cannot be used for amplification or memory exhaustion.
//!
//! | packet | content |
//! |---|---|
//! | probe | `word(0)`, 8 random bytes |
//! | response | `word(1)`, the same 8 random bytes |
//!
//! `word(n)` is an 8-byte magic number derived from the cluster id. Its first bits are those of a
//! QUIC short header.

use super::event::DialToken;
use crate::limits::*;
use ifrit_core::{ClusterId, Rng, crypto::hash};
use std::{collections::BTreeSet, net::SocketAddr, time::Instant};

type Word = [u8; 8];

const HASH_PROBE: &[u8] = b"ifrit knock 1";

pub(super) fn word(cluster: &ClusterId, number: u8) -> Word {
    let [first, b, c, d, e, f, g, h, ..] = hash(HASH_PROBE, &[&cluster.0, &[number]]);
    [0x40 | (first >> 2), b, c, d, e, f, g, h]
}

/// A dial awaiting a response to its probes.
#[derive(Debug)]
struct SeedProbe {
    token: DialToken,
    addr: SocketAddr,
    cookie: Word,
    /// Time of the next retransmission, or of the timeout.
    due: Instant,
    /// Number of probes sent so far.
    sent: u32,
}

/// A received probe or response.
pub(super) enum ProbePacket {
    /// A probe, with the response to send.
    Probe(Vec<u8>),
    /// A response to the probe of a pending dial.
    Response(DialToken, SocketAddr),
    /// An unsolicited response.
    Ignored,
}

#[derive(Debug)]
pub(super) struct SeedProbes {
    probe_word: Word,
    response_word: Word,
    rng: Rng,
    pending: Vec<SeedProbe>,
    /// Addresses to which dials are likely to fail. An address is removed when its probe gets a
    /// response, or when a link to it opens.
    unreachable: BTreeSet<SocketAddr>,
}

impl SeedProbes {
    pub(super) fn new(cluster: &ClusterId, rng: Rng) -> Self {
        Self {
            probe_word: word(cluster, 0),
            response_word: word(cluster, 1),
            rng,
            pending: Vec::new(),
            unreachable: BTreeSet::new(),
        }
    }

    /// Records that a dial to this address has failed.
    pub(super) fn mark_unreachable(&mut self, addr: SocketAddr) {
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

    pub(super) fn is_unreachable(&self, addr: &SocketAddr) -> bool {
        self.unreachable.contains(addr)
    }

    pub(super) fn start(&mut self, at: Instant, token: DialToken, addr: SocketAddr) {
        let cookie = self.rng.next_u64().to_be_bytes();
        self.pending.push(SeedProbe { token, addr, cookie, due: at, sent: 0 });
    }

    /// Passes the probes that are due to `send`. Returns the dials that have timed out.
    pub(super) fn poll(
        &mut self,
        at: Instant,
        mut send: impl FnMut(SocketAddr, Vec<u8>),
    ) -> Vec<(DialToken, SocketAddr)> {
        let mut timed_out = Vec::new();
        for probe in self.pending.iter_mut().filter(|probe| probe.due <= at) {
            if probe.sent == DIAL_PROBES {
                timed_out.push((probe.token, probe.addr));
                continue;
            }

            send(probe.addr, [self.probe_word, probe.cookie].concat());
            probe.due = at + DIAL_PROBE_TIMEOUT * (1 << probe.sent);
            probe.sent += 1;
        }

        self.pending.retain(|probe| !timed_out.contains(&(probe.token, probe.addr)));
        timed_out
    }

    /// Parses a packet. Returns `None` unless it is a probe or a response to one. A response ends
    /// the probing for its dial.
    pub(super) fn parse(&mut self, bytes: &[u8]) -> Option<ProbePacket> {
        match bytes.as_chunks::<8>() {
            ([word, cookie], []) if *word == self.probe_word => {
                Some(ProbePacket::Probe([self.response_word, *cookie].concat()))
            }
            ([word, cookie], []) if *word == self.response_word => {
                let index = self.pending.iter().position(|probe| probe.cookie == *cookie);
                let Some(index) = index else { return Some(ProbePacket::Ignored) };
                let probe = self.pending.swap_remove(index);
                Some(ProbePacket::Response(probe.token, probe.addr))
            }
            _ => None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn cancel_all(&mut self) {
        self.pending.clear();
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.iter().map(|probe| probe.due).min()
    }
}
