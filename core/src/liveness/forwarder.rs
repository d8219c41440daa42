//! Relays the probes of other members, and returns the answers (R17).
//!
//! The target signs the observer's nonce, so a relay can drop an answer but cannot forge one. For
//! each packet that a relay receives, it sends at most one packet of the same size, so it does not
//! amplify traffic.

use super::{Path, packet::Nonce};
use crate::{
    MemberId, Mono,
    limits::{RELAYED_BURST, RELAYED_PER_SECOND},
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

const SHARE: RateLimit = RateLimit::per_second(RELAYED_BURST as u64, RELAYED_PER_SECOND);

/// The owner of a *share*, which is the rate limit for one observer's relayed probes.
///
/// An observer has one share for requests over its link, and another for requests in packets. A
/// packet's source address can be spoofed, so packets in the observer's name must not use up the
/// share of its link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Requester {
    Linked(MemberId),
    Unlinked(MemberId),
}

#[derive(Debug, Default)]
struct Share {
    budget: TokenBucket,
    /// The nonces of the latest probes, oldest first.
    nonces: VecDeque<Nonce>,
    last_used: Mono,
}

/// The probes that this member has forwarded.
#[derive(Debug, Default)]
pub(crate) struct Forwarder {
    shares: BTreeMap<Requester, Share>,
    /// The path back to the observer of each unanswered probe.
    pending: BTreeMap<Nonce, Path>,
}

impl Forwarder {
    /// Returns `true` if a probe fits into its requester's share, and is to be forwarded.
    pub(crate) fn on_probe(
        &mut self,
        requester: Requester,
        nonce: Nonce,
        from: Path,
        now: Mono,
    ) -> bool {
        let share = self.shares.entry(requester).or_default();
        if self.pending.contains_key(&nonce) {
            return false;
        }
        if !share.budget.try_take(SHARE, now) {
            return false;
        }

        if share.nonces.len() == RELAYED_BURST
            && let Some(oldest) = share.nonces.pop_front()
        {
            self.pending.remove(&oldest);
        }

        share.nonces.push_back(nonce);
        share.last_used = now;
        self.pending.insert(nonce, from);
        true
    }

    /// Returns the path back to the observer, if the answer is the first to a forwarded probe.
    pub(crate) fn on_answer(&mut self, nonce: &Nonce) -> Option<Path> {
        self.pending.remove(nonce)
    }

    /// Forgets the requesters that have been idle for `timeout`, and their unanswered probes.
    pub(crate) fn sweep(&mut self, timeout: Duration, now: Mono) {
        self.shares.retain(|_, share| {
            let is_idle = share.budget.is_full(now) && now.since(share.last_used) > timeout;
            if is_idle {
                for nonce in &share.nonces {
                    self.pending.remove(nonce);
                }
            }
            !is_idle
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::id;

    const START: Mono = Mono(0);

    fn forward(forwarder: &mut Forwarder, by: Requester, nonce: u128, now: Mono) -> bool {
        forwarder.on_probe(by, nonce.to_be_bytes(), Path::Link(id(1)), now)
    }

    #[test]
    fn r17_flood_uses_up_only_its_own_share() {
        let mut forwarder = Forwarder::default();
        assert!(forward(&mut forwarder, Requester::Linked(id(1)), 0, START));

        for (index, flooder) in
            [Requester::Linked(id(2)), Requester::Unlinked(id(1))].iter().enumerate()
        {
            let nonces = (1..=10_000).map(|nonce| nonce + 10_000 * index as u128);
            let forwarded = nonces.filter(|nonce| forward(&mut forwarder, *flooder, *nonce, START));
            assert_eq!(forwarded.count(), RELAYED_BURST);
        }

        assert_eq!(forwarder.on_answer(&[0; 16]), Some(Path::Link(id(1))));
        assert!(forward(&mut forwarder, Requester::Linked(id(1)), u128::MAX, START));
    }

    #[test]
    fn r17_each_probe_returns_at_most_one_answer() {
        let mut forwarder = Forwarder::default();
        forward(&mut forwarder, Requester::Linked(id(1)), 0, START);

        assert!(forwarder.on_answer(&[0; 16]).is_some());
        assert!(forwarder.on_answer(&[0; 16]).is_none());
        assert!(forwarder.on_answer(&[1; 16]).is_none());
    }

    #[test]
    fn r17_state_is_bounded_and_ends() {
        let mut forwarder = Forwarder::default();
        let second = Duration::from_secs(1);

        for nonce in 0..1_000 {
            let now = START + second * nonce;
            assert!(forward(&mut forwarder, Requester::Linked(id(1)), nonce.into(), now));
        }
        assert_eq!(forwarder.pending.len(), RELAYED_BURST);

        forwarder.sweep(second, START + second * 1_001);
        assert!(forwarder.pending.is_empty() && forwarder.shares.is_empty());
    }
}
