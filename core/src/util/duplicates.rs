//! Bounds the bytes that a member downloads twice.
//!
//! A peer that is slow looks like a link that is full. Asking a second peer helps in the first
//! case, but in the second, the copies would keep the link full. So each duplicate puts its sender
//! in debt, and new data repays that debt. Debts are per peer, so that an attacker's duplicates do
//! not keep others from being asked.

use crate::{MemberId, Mono};
use alloc::collections::BTreeMap;
use core::time::Duration;

/// Bytes of new data that repay one duplicate byte. Each peer gets an equal part of them.
const NEW_BYTES_PER_DUPLICATE: u64 = 16;
/// Time after its last duplicate at which a peer's debt ends, because new data may be rare.
const DEBT_LIFETIME: Duration = Duration::from_mins(5);

/// The debts of a member's peers.
#[derive(Debug, Default)]
pub struct Duplicates {
    /// Bytes of new data from all peers.
    received: u64,
    debts: BTreeMap<MemberId, Debt>,
}

#[derive(Debug)]
struct Debt {
    /// The value of [`Duplicates::received`] at which it is repaid.
    repaid_at: u64,
    expires: Mono,
}

impl Duplicates {
    /// Counts data that the member lacked.
    pub fn on_new(&mut self, bytes: usize) {
        self.received += bytes as u64;
    }

    /// Counts data that the member already had, from one of this many `peers`.
    pub fn on_duplicate(&mut self, from: MemberId, bytes: usize, peers: usize, now: Mono) {
        let cost = bytes as u64 * NEW_BYTES_PER_DUPLICATE * peers as u64;
        let start = self.debt(&from, now).map_or(self.received, |debt| debt.repaid_at);

        let debt = Debt { repaid_at: start.saturating_add(cost), expires: now + DEBT_LIFETIME };
        self.debts.insert(from, debt);
    }

    /// Returns `true` if new data has yet to make up for the duplicates of `peer`.
    pub fn is_in_debt(&self, peer: &MemberId, now: Mono) -> bool {
        self.debt(peer, now).is_some()
    }

    /// Forgets a peer whose link has closed.
    pub fn remove(&mut self, peer: &MemberId) {
        self.debts.remove(peer);
    }

    fn debt(&self, peer: &MemberId, now: Mono) -> Option<&Debt> {
        self.debts.get(peer).filter(|debt| self.received < debt.repaid_at && now < debt.expires)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debt_concerns_one_peer_and_ends_with_new_data_or_time() {
        let [peer, other] = [1, 2].map(|n| MemberId([n; 32]));
        let mut duplicates = Duplicates::default();

        duplicates.on_duplicate(peer, 100, 2, Mono::ORIGIN);
        duplicates.on_new(3199);
        assert!(duplicates.is_in_debt(&peer, Mono::ORIGIN));
        assert!(!duplicates.is_in_debt(&other, Mono::ORIGIN));
        assert!(!duplicates.is_in_debt(&peer, Mono::ORIGIN + DEBT_LIFETIME));

        duplicates.on_new(1);
        assert!(!duplicates.is_in_debt(&peer, Mono::ORIGIN));
    }
}
