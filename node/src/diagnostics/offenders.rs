//! Counts protocol violations per peer, so that operators can determine which certificate to
//! revoke.

use crate::limits::OFFENDERS_MAX;
use ifrit_core::{MemberId, Misbehaviour};
use std::collections::BTreeMap;

/// A kind of protocol violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Offence {
    /// Misbehaviour reported by the core.
    Core(Misbehaviour),
    /// Invalid frames on a link.
    Framing,
    /// A forwarded broadcast that is invalid or lacks a valid signature.
    Broadcast,
}

impl Offence {
    /// Returns a short name for the offence.
    pub fn name(self) -> &'static str {
        match self {
            Self::Core(Misbehaviour::Malformed) => "malformed",
            Self::Core(Misbehaviour::BadSignature) => "bad_signature",
            Self::Core(Misbehaviour::IllegalMask) => "illegal_mask",
            Self::Core(Misbehaviour::TooLarge) => "too_large",
            Self::Core(Misbehaviour::ForeignCertificate) => "foreign_certificate",
            Self::Core(Misbehaviour::OutOfSequence) => "out_of_sequence",
            Self::Framing => "framing",
            Self::Broadcast => "broadcast",
        }
    }
}

/// Violation counts for up to 32 peers. When the table is full, the peer with the fewest violations
/// is evicted and its count is added to [`others`](Self::others). A persistent offender therefore
/// stays in the table, however many new offenders appear.
#[derive(Clone, Debug, Default)]
pub struct Offenders {
    peers: BTreeMap<MemberId, BTreeMap<Offence, u64>>,
    others: u64,
}

impl Offenders {
    /// Returns the violation counts of each peer, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (&MemberId, Offence, u64)> {
        self.peers.iter().flat_map(|(peer, counts)| {
            counts.iter().map(move |(offence, count)| (peer, *offence, *count))
        })
    }

    /// Returns the number of violations by peers that are no longer counted individually.
    pub fn others(&self) -> u64 {
        self.others
    }

    pub(crate) fn record(&mut self, peer: MemberId, offence: Offence) {
        if !self.peers.contains_key(&peer) && self.peers.len() >= OFFENDERS_MAX {
            self.evict_one();
        }
        *self.peers.entry(peer).or_default().entry(offence).or_default() += 1;
    }

    /// Evicts the peer with the fewest violations.
    fn evict_one(&mut self) {
        let totals = self.peers.iter().map(|(peer, counts)| (*peer, counts.values().sum::<u64>()));
        let Some((peer, total)) = totals.min_by_key(|(_, total)| *total) else { return };

        self.peers.remove(&peer);
        self.others += total;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_bounded_and_keeps_persistent_offender() {
        let mut offenders = Offenders::default();
        let attacker = MemberId([255; 32]);
        let bad = Offence::Core(Misbehaviour::BadSignature);
        for _ in 0..9 {
            offenders.record(attacker, bad);
        }
        for n in 0..1_000u16 {
            let mut id = [0; 32];
            id[..2].copy_from_slice(&n.to_be_bytes());
            offenders.record(MemberId(id), Offence::Framing);
        }
        assert_eq!(offenders.iter().count(), OFFENDERS_MAX);
        assert!(
            offenders
                .iter()
                .any(|(peer, offence, count)| (*peer, offence, count) == (attacker, bad, 9))
        );
        let all: u64 = offenders.iter().map(|(.., count)| count).sum();
        assert_eq!(all + offenders.others(), 1_009);
    }
}
