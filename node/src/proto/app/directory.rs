//! The questions that the application's part asks about the core's view.

use ifrit_core::{MemberId, Protocol, crypto::PublicKey, view::State};
use std::net::SocketAddr;

/// The view of the members, as far as the application's part needs it.
pub(crate) trait Directory {
    /// Whether requests and streams of this member are accepted: it must be live.
    fn admits(&self, member: &MemberId) -> bool;
    /// The member's addresses; `None` if it is unknown.
    fn addrs(&self, member: &MemberId) -> Option<Vec<SocketAddr>>;
    /// The member's public key; `None` if it is unknown.
    fn key(&self, member: &MemberId) -> Option<PublicKey>;
    /// The ring neighbours.
    fn neighbours(&self) -> Vec<MemberId>;
    /// Whether a member is a ring neighbour.
    fn is_neighbour(&self, member: &MemberId) -> bool;
    /// The nearest live members on both sides of one ring.
    fn beside(&self, ring: u8) -> Vec<MemberId>;
    /// The local member's current epoch.
    fn epoch(&self) -> u64;
    /// The next member on one ring that is live or degraded.
    fn successor(&self, ring: u8) -> Option<MemberId>;
}

impl Directory for Protocol {
    fn admits(&self, member: &MemberId) -> bool {
        self.view().accepts_messages_from(member)
    }

    fn addrs(&self, member: &MemberId) -> Option<Vec<SocketAddr>> {
        let known = self.view().member(member).filter(|view| view.state != State::Revoked);
        known.map(|view| view.addrs)
    }

    fn key(&self, member: &MemberId) -> Option<PublicKey> {
        self.view().key(member)
    }

    fn neighbours(&self) -> Vec<MemberId> {
        self.view().neighbours().copied().collect()
    }

    fn is_neighbour(&self, member: &MemberId) -> bool {
        self.view().neighbours().any(|neighbour| neighbour == member)
    }

    fn beside(&self, ring: u8) -> Vec<MemberId> {
        self.view().ring_neighbours(ring)
    }

    fn epoch(&self) -> u64 {
        self.view().epoch()
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.view().successor(ring)
    }
}
