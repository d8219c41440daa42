//! The application layer's interface to the core's membership view.

use ifrit_core::{MemberId, Protocol, crypto::PublicKey, view::State};
use std::collections::BTreeSet;

/// The membership queries needed by the application layer.
pub(crate) trait Directory {
    /// Returns `true` if requests and streams from `member` are accepted.
    fn admits(&self, member: &MemberId) -> bool;
    /// Returns `true` if the member is known to be down or to have left.
    fn is_gone(&self, member: &MemberId) -> bool;
    /// Returns `true` if the member is revoked. Its link may still be open to deliver the proof.
    fn is_revoked(&self, member: &MemberId) -> bool;
    /// Returns `true` if the link to the member may have died, and must pass a keep-alive before it
    /// is used (R35).
    fn is_link_stale(&self, member: &MemberId) -> bool;
    /// Returns `true` if the member is in the view.
    fn is_known(&self, member: &MemberId) -> bool;
    /// Returns the member's public key, or `None` if the member is unknown.
    fn key(&self, member: &MemberId) -> Option<PublicKey>;
    /// Returns the member's roles, without those that the CA has withdrawn.
    fn roles(&self, member: &MemberId) -> BTreeSet<String>;
    /// Returns the neighbours on all rings.
    fn neighbours(&self) -> Vec<MemberId>;
    /// Returns `true` if `member` is a ring neighbour.
    fn is_neighbour(&self, member: &MemberId) -> bool;
    /// Returns the nearest live member in each direction on `ring`.
    fn ring_neighbours(&self, ring: u8) -> Vec<MemberId>;
    /// Returns the local member's current epoch.
    fn epoch(&self) -> u64;
    /// Returns the first successor on `ring` that is not skippable.
    fn successor(&self, ring: u8) -> Option<MemberId>;
}

impl Directory for Protocol {
    fn admits(&self, member: &MemberId) -> bool {
        self.view().accepts_messages_from(member)
    }

    fn is_gone(&self, member: &MemberId) -> bool {
        matches!(self.view().state_of(member), Some(State::Down | State::Left))
    }

    fn is_revoked(&self, member: &MemberId) -> bool {
        self.view().revocations().contains(member)
    }

    fn is_link_stale(&self, member: &MemberId) -> bool {
        self.view().is_link_stale(member)
    }

    fn is_known(&self, member: &MemberId) -> bool {
        self.view().state_of(member).is_some()
    }

    fn key(&self, member: &MemberId) -> Option<PublicKey> {
        self.view().key(member)
    }

    fn roles(&self, member: &MemberId) -> BTreeSet<String> {
        self.view().grant(member).roles
    }

    fn neighbours(&self) -> Vec<MemberId> {
        self.view().neighbours().copied().collect()
    }

    fn is_neighbour(&self, member: &MemberId) -> bool {
        self.view().neighbours().any(|neighbour| neighbour == member)
    }

    fn ring_neighbours(&self, ring: u8) -> Vec<MemberId> {
        self.view().ring_neighbours(ring)
    }

    fn epoch(&self) -> u64 {
        self.view().epoch()
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.view().successor(ring)
    }
}
