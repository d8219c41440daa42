//! Chooses the members that relay the observer's probes (R17).

use super::{Context, route::own_addrs};
use crate::{MemberId, limits::INDIRECT_RELAYS_MAX};
use alloc::{collections::BTreeSet, vec::Vec};

/// What the observer knows about relays in general, rather than about those for one member.
#[derive(Debug, Default)]
pub(super) struct RelayChoice {
    /// The relay that returned the latest answer. If two groups of members reach each other only
    /// through one bridging member, that relay reaches all members of the other group.
    latest: Option<MemberId>,
}

impl RelayChoice {
    pub(super) fn on_answer(&mut self, relay: MemberId) {
        self.latest = Some(relay);
    }

    /// Returns the relay that returned the latest answer, unless that is `target` itself.
    pub(super) fn latest_for(&self, target: &MemberId) -> Option<MemberId> {
        self.latest.filter(|relay| relay != target)
    }

    /// Returns up to two relays to try for a member that is not live: the relay that returned the
    /// latest answer, and a [random] one.
    pub(super) fn guess(&self, target: &MemberId, ctx: &mut Context<'_>) -> Vec<MemberId> {
        let latest = self.latest_for(target);
        latest.into_iter().chain(random(target, latest, ctx)).collect()
    }

    /// Returns the relays for the indirect stage of an audit, most promising first. In a cluster of
    /// up to [`INDIRECT_RELAYS_MAX`] members, these are all other live members.
    pub(super) fn all(
        &self,
        target: &MemberId,
        not_live: &BTreeSet<MemberId>,
        ctx: &mut Context<'_>,
    ) -> Vec<MemberId> {
        let mut linked: Vec<MemberId> = ctx.out.peers().copied().collect();
        ctx.rng.sample(&mut linked, INDIRECT_RELAYS_MAX / 2);

        // If a member accepts no packets from unknown hosts, only its ring neighbours can reach it,
        // over their links.
        let neighbours = ctx.members.ring_neighbours(target);
        let others = ctx.members.successors(0, &ctx.me).map(|ix| ctx.members.id(ix));

        let mut seen = BTreeSet::from([*target, ctx.me]);
        let candidates = linked.into_iter().chain(neighbours).chain(others);
        candidates
            .filter(|relay| !not_live.contains(relay) && seen.insert(*relay))
            .take(INDIRECT_RELAYS_MAX)
            .collect()
    }
}

/// Returns a random relay other than `excluded`. It is either a peer of the observer, or a
/// successor of the target, which probably has a link to the target.
pub(super) fn random(
    target: &MemberId,
    excluded: Option<MemberId>,
    ctx: &mut Context<'_>,
) -> Option<MemberId> {
    let is_candidate = |relay: &MemberId| relay != target && Some(*relay) != excluded;
    let peers: Vec<MemberId> = ctx.out.peers().copied().filter(is_candidate).collect();
    let mut successors = reachable_successors(target, ctx);
    successors.retain(is_candidate);

    let prefers_peer = ctx.rng.below(2) == 0 || successors.is_empty();
    if prefers_peer && !peers.is_empty() {
        return ctx.rng.choose(&peers).copied();
    }
    if !own_addrs(&ctx.me, ctx.members).is_empty() {
        return ctx.rng.choose(&successors).copied();
    }

    // Relays ignore packets from an observer without an address. Such an observer dials the same
    // successor each time, so that a later attempt can use that link.
    let successor = *successors.first()?;
    ctx.dialer.maintain(successor, ctx.members, ctx.out, ctx.now.mono);
    Some(successor)
}

/// Returns the member's successor on each ring, if that successor has an address. The member has
/// dialled its successors, so they have a link even if the member only connects outwards.
pub(super) fn reachable_successors(of: &MemberId, ctx: &Context<'_>) -> Vec<MemberId> {
    let members = ctx.members;
    let successors = (0..members.params().rings).filter_map(|ring| members.successor(ring, of));
    let reachable = successors.filter(|ix| !members.peer(*ix).note.addrs().is_empty());
    reachable.map(|ix| members.id(ix)).filter(|successor| *successor != ctx.me).collect()
}

/// Returns the relay that follows `previous` in a cyclic search through all members.
pub(super) fn next_in_turn(
    previous: Option<MemberId>,
    target: &MemberId,
    ctx: &Context<'_>,
) -> Option<MemberId> {
    let start = previous.unwrap_or(ctx.me);
    let later = ctx.members.successors(0, &start);
    later.map(|ix| ctx.members.id(ix)).find(|relay| relay != target && *relay != ctx.me)
}
