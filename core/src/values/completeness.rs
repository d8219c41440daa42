//! Decides when a newcomer has all values (R22).
//!
//! Agreement with a peer proves something only if that peer has all values itself: two newcomers
//! also agree while both have nothing. Each pong therefore says whether its sender is complete.

use crate::{id::MemberId, params::Params, time::Mono};
use alloc::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Completeness {
    is_complete: bool,
    /// The peers that have sent a pong. Only monitored members and a few down members are pinged.
    peers: BTreeMap<MemberId, Peer>,
    /// Time of the first check, which follows the join.
    since: Option<Mono>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    claims_complete: bool,
    /// Whether the local member has had all of this peer's sets at some point.
    has_agreed: bool,
    /// Whether that was while the peer claimed to be complete.
    has_vouched: bool,
}

impl Completeness {
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) fn set_complete(&mut self) {
        *self = Self { is_complete: true, ..Self::default() };
    }

    pub(super) fn on_pong(&mut self, from: MemberId, claims_complete: bool) {
        if !self.is_complete {
            self.peers.entry(from).or_default().claims_complete = claims_complete;
        }
    }

    /// Records that the local member has all sets that `peer` had when it made the given claim.
    pub(super) fn on_agreement(&mut self, peer: &MemberId, claimed_complete: bool) {
        if let Some(peer) = self.peers.get_mut(peer) {
            peer.has_agreed = true;
            peer.has_vouched |= claimed_complete;
        }
    }

    /// Checks whether the local member has become complete. `is_oldest` returns `true` if it
    /// started before all other live members, which therefore published nothing before it.
    pub(super) fn poll(
        &mut self,
        monitored: impl Iterator<Item = MemberId>,
        is_oldest: impl FnOnce() -> bool,
        params: &Params,
        now: Mono,
    ) {
        let (mut count, mut is_settled) = (0, true);
        for id in monitored {
            count += 1;
            is_settled &=
                self.peers.get(&id).is_some_and(|peer| peer.has_vouched || !peer.claims_complete);
        }
        if count == 0 {
            return; // the member is alone, or has only just joined
        }
        let vouched = self.peers.values().filter(|peer| peer.has_vouched).count();
        let agreed = self.peers.values().filter(|peer| peer.has_agreed).count();
        // After a cold start nobody is complete, and a Byzantine member may claim to be the oldest.
        let is_overdue = now.since(*self.since.get_or_insert(now)) >= params.detection;
        if vouched >= params.contacts
            || agreed >= params.contacts.min(count)
                && (is_overdue || is_settled && (vouched > 0 || is_oldest()))
        {
            self.set_complete();
        }
    }
}
