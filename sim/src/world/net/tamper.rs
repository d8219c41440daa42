//! An attacker without a key on the network path of some members. It needs real packets, so `stack = "node"`.
//!
//! It holds back one in four of a member's packets, and after its crash releases one for each packet that is sent to it. It
//! replays packets from and to the member, sends corrupted copies ahead of them, and repeats handshake packets many times.

use crate::rng::{below, mix};
use core::time::Duration;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

/// Held packets per link. QUIC accepts packets that are up to 128 numbers behind, and a quarter of them is held.
const HELD_MAX: usize = 32;
/// How long after the original a replay may come.
const REPLAY_WITHIN_MS: u64 = 10_000;
/// Copies of a handshake packet.
const HANDSHAKE_COPIES: usize = 32;
/// The first bit of a packet with a long header (RFC 9000, section 17.2).
const LONG_HEADER: u8 = 0x80;

#[derive(Debug, Default)]
pub(in crate::world) struct Tamperer {
    victims: BTreeSet<usize>,
    /// By victim and peer.
    links: BTreeMap<(usize, usize), Stock>,
}

#[derive(Debug, Default)]
struct Stock {
    seen: u64,
    held: VecDeque<Rc<[u8]>>,
}

/// A packet that the attacker lets pass, or sends.
#[derive(Debug)]
pub(in crate::world) struct Injected {
    /// The member whose address is its source.
    pub(in crate::world) from: usize,
    pub(in crate::world) to: usize,
    pub(in crate::world) delay: Duration,
    pub(in crate::world) bytes: Rc<[u8]>,
}

impl Tamperer {
    pub(in crate::world) fn add_victim(&mut self, member: usize) {
        self.victims.insert(member);
    }

    /// Sees a packet. Returns whether it passes, and what the attacker sends. `bits` are random.
    pub(in crate::world) fn on_packet(
        &mut self,
        (from, to): (usize, usize),
        is_receiver_running: bool,
        bytes: &[u8],
        bits: u64,
    ) -> (bool, Vec<Injected>) {
        if !self.victims.contains(&from) && !self.victims.contains(&to) || bytes.is_empty() {
            return (true, Vec::new());
        }
        let copy = |delay, bytes: &[u8]| Injected { from, to, delay, bytes: bytes.into() };
        let later = |n: u64| Duration::from_millis(20 + below(mix(bits ^ n), REPLAY_WITHIN_MS));
        if !is_receiver_running {
            let held = self.links.get_mut(&(to, from)).and_then(|stock| stock.held.pop_front());
            let answer = |bytes| Injected { from: to, to: from, delay: Duration::from_millis(1), bytes };
            return (true, held.map(answer).into_iter().collect());
        }
        let forged = || {
            let mut forged = bytes.to_vec();
            forged[below(mix(bits), bytes.len() as u64) as usize] ^= 1 << (bits % 7);
            copy(Duration::ZERO, &forged)
        };
        if bytes[0] & LONG_HEADER != 0 {
            // Anybody who sees a handshake can break it (RFC 9000, section 21.2), so most are left intact.
            let copies = (1..=HANDSHAKE_COPIES as u64).map(|n| copy(later(n), bytes));
            return (true, copies.chain((below(bits, 8) == 0).then(forged)).collect());
        }
        if self.victims.contains(&from) && self.links.entry((from, to)).or_default().holds(bytes) {
            return (false, Vec::new());
        }
        let injected = match below(bits, 8) {
            0 => Some(copy(later(1), bytes)),
            1 => Some(forged()),
            _ => None,
        };
        (true, injected.into_iter().collect())
    }
}

impl Stock {
    fn holds(&mut self, bytes: &[u8]) -> bool {
        self.seen += 1;
        let holds = self.seen.is_multiple_of(4);
        if holds {
            self.held.push_back(bytes.into());
            self.held.drain(..self.held.len().saturating_sub(HELD_MAX));
        }
        holds
    }
}
