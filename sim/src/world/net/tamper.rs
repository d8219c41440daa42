//! An on-path attacker that targets selected members but has no key. It operates on real packets,
//! so it requires a stack with QUIC.
//!
//! The attacker withholds one in four of a victim's packets and, after the victim crashes, releases
//! one for each packet sent to the victim. It also replays packets in both directions, races them
//! with corrupted copies, and duplicates handshake packets many times.

use crate::rng::{below, mix};
use core::time::Duration;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
};

/// Maximum number of withheld packets per link. QUIC accepts packets up to 128 packet numbers old,
/// and one in four is withheld.
const WITHHELD_MAX: usize = 32;
/// Maximum delay between a packet and its replay.
const REPLAY_WITHIN_MS: u64 = 10_000;
/// Number of copies injected per handshake packet.
const HANDSHAKE_COPIES: usize = 32;
/// The header form bit, set in long header packets (RFC 9000, section 17.2).
const LONG_HEADER: u8 = 0x80;

#[derive(Debug, Default)]
pub(in crate::world) struct Tamperer {
    victims: BTreeSet<usize>,
    /// Withheld packets, keyed by (victim, peer).
    links: BTreeMap<(usize, usize), Stash>,
}

#[derive(Debug, Default)]
struct Stash {
    seen: u64,
    withheld: VecDeque<Rc<[u8]>>,
}

/// A packet released or injected by the attacker.
#[derive(Debug)]
pub(in crate::world) struct Injected {
    /// The member whose address is used as the source address.
    pub(in crate::world) from: usize,
    pub(in crate::world) to: usize,
    pub(in crate::world) delay: Duration,
    pub(in crate::world) bytes: Rc<[u8]>,
}

impl Tamperer {
    pub(in crate::world) fn add_victim(&mut self, member: usize) {
        self.victims.insert(member);
    }

    /// Inspects a packet. Returns whether to forward it, and the packets to inject. `bits` supplies
    /// the randomness.
    pub(in crate::world) fn on_packet(
        &mut self,
        from: usize,
        to: usize,
        is_receiver_running: bool,
        bytes: &[u8],
        bits: u64,
    ) -> (bool, Vec<Injected>) {
        let involves_victim = self.victims.contains(&from) || self.victims.contains(&to);
        if !involves_victim || bytes.is_empty() {
            return (true, Vec::new());
        }

        if !is_receiver_running {
            let withheld =
                self.links.get_mut(&(to, from)).and_then(|stash| stash.withheld.pop_front());
            let response =
                |bytes| Injected { from: to, to: from, delay: Duration::from_millis(1), bytes };
            return (true, withheld.map(response).into_iter().collect());
        }

        let copy = |delay, bytes: &[u8]| Injected { from, to, delay, bytes: bytes.into() };
        let replay = |salt: u64| {
            let delay_ms = 20 + below(mix(bits ^ salt), REPLAY_WITHIN_MS);
            copy(Duration::from_millis(delay_ms), bytes)
        };
        let forged = || {
            let mut forged = bytes.to_vec();
            forged[below(mix(bits), bytes.len() as u64) as usize] ^= 1 << (bits % 7);
            copy(Duration::ZERO, &forged)
        };

        if bytes[0] & LONG_HEADER != 0 {
            // Any observer can disrupt a handshake (RFC 9000, section 21.2), so leave most of them
            // intact.
            let mut injected: Vec<_> = (1..=HANDSHAKE_COPIES as u64).map(replay).collect();
            if below(bits, 8) == 0 {
                injected.push(forged());
            }
            return (true, injected);
        }

        if self.victims.contains(&from) {
            let stash = self.links.entry((from, to)).or_default();
            if stash.try_withhold(bytes) {
                return (false, Vec::new());
            }
        }

        let injected = match below(bits, 8) {
            0 => Some(replay(1)),
            1 => Some(forged()),
            _ => None,
        };
        (true, injected.into_iter().collect())
    }
}

impl Stash {
    fn try_withhold(&mut self, bytes: &[u8]) -> bool {
        self.seen += 1;
        let should_withhold = self.seen.is_multiple_of(4);
        if should_withhold {
            self.withheld.push_back(bytes.into());
            self.withheld.drain(..self.withheld.len().saturating_sub(WITHHELD_MAX));
        }
        should_withhold
    }
}
