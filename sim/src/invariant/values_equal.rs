//! Members agree on values (R18 to R23): two members that store the same version of a correct
//! owner's value set have the same values. Each second, 4 pairs of members with consecutive indices
//! are compared for 32 owners. After the last disturbance, every correct member has the values
//! published by every other correct member.
//!
//! Runs in which Byzantine members are still running are skipped, because they may change their own
//! values or withhold other members' values until the end.

use super::{
    Findings, Invariant,
    lost::{Components, is_lost},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::{MemberId, view::View};

const PAIRS_PER_SECOND: usize = 4;
/// Number of owners checked per pair.
const OWNERS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct ValuesEqual;

impl Invariant for ValuesEqual {
    fn name(&self) -> &'static str {
        "values-equal"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for one in snapshot.round_robin(PAIRS_PER_SECOND) {
            let other = (one + 1) % snapshot.world.len();
            let (Some(a), Some(b)) = (snapshot.correct_view(one), snapshot.correct_view(other))
            else {
                continue;
            };
            // Skip the two members' own values, because the latest may not be signed yet.
            let is_third_party = |owner: &usize| {
                ![one, other].contains(owner) && snapshot.truth.facts[*owner].correct
            };
            for owner in snapshot.round_robin(OWNERS).filter(is_third_party) {
                let id = snapshot.world.id(owner);
                if a.values_number(&id) == b.values_number(&id) && !are_equal(&a, &b, &id) {
                    let detail = format!(
                        "{one} and {other} have different values for {owner} with the same version"
                    );
                    findings.violation(Some(owner), detail);
                }
            }
        }
    }

    fn on_end(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        if !snapshot.is_settled() {
            return;
        }
        let is_present = |member: &usize| {
            snapshot.truth.facts[*member].left.is_none()
                && snapshot.correct_view(*member).is_some()
                && !is_lost(snapshot, *member)
        };
        let members: Vec<usize> = (0..snapshot.world.len()).filter(is_present).collect();
        // After a restart, peers may still store values that the owner itself has lost.
        let has_published = |owner: &usize| {
            let id = snapshot.world.id(*owner);
            let observers = members.first().into_iter().chain([owner]);
            observers
                .filter_map(|member| snapshot.view(*member))
                .any(|view| view.values_number(&id) > 0)
        };
        let owners: Vec<usize> = members.iter().copied().filter(has_published).collect();
        if owners.is_empty() {
            return;
        }
        let groups = Components::of(snapshot);
        for owner in owners {
            let (Some(own), id) = (snapshot.view(owner), snapshot.world.id(owner)) else {
                continue;
            };
            let is_stale = |member: &usize| {
                !groups.are_disconnected(owner, *member)
                    && snapshot.view(*member).is_some_and(|view| !are_equal(&own, &view, &id))
            };
            let stale: Vec<usize> = members.iter().copied().filter(is_stale).collect();
            if !stale.is_empty() {
                findings.violation(Some(owner), format!("{stale:?} are missing its latest values"));
            }
        }
    }
}

fn are_equal(one: &View<'_>, other: &View<'_>, owner: &MemberId) -> bool {
    one.values(owner).eq(other.values(owner))
}
