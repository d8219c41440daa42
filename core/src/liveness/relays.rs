//! Chooses the members that relay the observer's probes (R37).

use super::Context;
use crate::{MemberId, limits::SEARCH_RELAYS_MAX};
use alloc::{collections::BTreeSet, vec::Vec};

/// What the observer knows about relays in general, rather than about those for one member.
#[derive(Debug, Default)]
pub(super) struct RelayChoice {
    /// The relay that returned the latest answer. If two groups of members reach each other only through
    /// a bridge, it serves all members of the other group.
    latest: Option<MemberId>,
}

impl RelayChoice {
    pub(super) fn on_answer(&mut self, relay: MemberId) {
        self.latest = Some(relay);
    }

    /// Returns the relays worth trying once for a member that is not listed: the latest, and a random
    /// one that has a link either to the observer or, probably, to the member.
    pub(super) fn guess(&self, target: &MemberId, ctx: &mut Context<'_>) -> Vec<MemberId> {
        let random = if ctx.rng.below(2) == 0 {
            let linked: Vec<MemberId> = ctx.out.peers().copied().collect();
            ctx.rng.choose(&linked).copied()
        } else {
            random_successor(target, ctx)
        };

        let mut relays: Vec<MemberId> = self.latest.into_iter().chain(random).collect();
        relays.retain(|relay| relay != target && *relay != ctx.me);
        relays.dedup();
        relays
    }

    /// Returns the relays of a search, most promising first. In a cluster of up to
    /// [`SEARCH_RELAYS_MAX`] members, these are all that the observer lists.
    pub(super) fn all(
        &self,
        target: &MemberId,
        unlisted: &BTreeSet<MemberId>,
        ctx: &mut Context<'_>,
    ) -> Vec<MemberId> {
        let mut linked: Vec<MemberId> = ctx.out.peers().copied().collect();
        ctx.rng.sample(&mut linked, SEARCH_RELAYS_MAX / 2);
        // Only its neighbours can reach a member that accepts no packets from strangers.
        let neighbours = ctx.members.ring_neighbours(target);
        let others = ctx.members.successors(0, &ctx.me).map(|ix| ctx.members.id(ix));

        let mut seen = BTreeSet::from([*target, ctx.me]);
        let candidates = self.latest.into_iter().chain(linked).chain(neighbours).chain(others);
        candidates
            .filter(|relay| !unlisted.contains(relay) && seen.insert(*relay))
            .take(SEARCH_RELAYS_MAX)
            .collect()
    }
}

/// Returns the member's successor on a random ring. The member has dialled it, so the two have a link
/// even if the member only connects outwards.
pub(super) fn random_successor(of: &MemberId, ctx: &mut Context<'_>) -> Option<MemberId> {
    let ring = ctx.rng.below(ctx.members.params().rings.into()) as u8;
    let successor = ctx.members.successor(ring, of)?;
    Some(ctx.members.id(successor))
}
