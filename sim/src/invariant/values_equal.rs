//! Members have the same values (R18 to R23). If two members have the same version of a correct member's set,
//! they have the same values of it. This compares 4 members per second with their successors by number, for
//! 32 owners. After the last disturbance, all correct members have the values that each of them publishes.
//!
//! It does not judge runs in which Byzantine members still run: they may change their values, or withhold
//! those of others, until the end.

use super::{
    Findings, Invariant,
    lost::{Acquaintances, is_lost},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::{id::MemberId, view::View};

/// How many pairs per second, and how many owners for each.
const PER_LOOK: usize = 4;
const OWNERS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct ValuesEqual;

impl Invariant for ValuesEqual {
    fn name(&self) -> &'static str {
        "values-equal"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for one in snapshot.turn(PER_LOOK) {
            let other = (one + 1) % snapshot.world.len();
            let (Some(a), Some(b)) = (snapshot.correct_view(one), snapshot.correct_view(other)) else {
                continue;
            };
            // The owner's own newest values may not be signed yet.
            let is_third =
                |owner: &usize| ![one, other].contains(owner) && snapshot.truth.facts[*owner].correct;
            for owner in snapshot.turn(OWNERS).filter(is_third) {
                let id = snapshot.world.id(owner);
                if a.values_number(&id) == b.values_number(&id) && !are_equal(&a, &b, &id) {
                    let detail =
                        format!("{one} and {other} have different values of {owner}, with one number");
                    findings.violation(Some(owner), detail);
                }
            }
        }
    }

    fn on_end(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        if !snapshot.is_settled() {
            return;
        }
        let is_there = |member: &usize| {
            snapshot.truth.facts[*member].left.is_none()
                && snapshot.correct_view(*member).is_some()
                && !is_lost(snapshot, *member)
        };
        let members: Vec<usize> = (0..snapshot.world.len()).filter(is_there).collect();
        // After a restart, others may have values of an owner that it does not know itself.
        let has_published = |owner: &usize| {
            let id = snapshot.world.id(*owner);
            let observers = members.first().into_iter().chain([owner]);
            observers.filter_map(|member| snapshot.view(*member)).any(|view| view.values_number(&id) > 0)
        };
        let owners: Vec<usize> = members.iter().copied().filter(has_published).collect();
        if owners.is_empty() {
            return;
        }
        let groups = Acquaintances::of(snapshot);
        for owner in owners {
            let (Some(own), id) = (snapshot.view(owner), snapshot.world.id(owner)) else { continue };
            let lacks = |member: &usize| {
                !groups.are_apart(owner, *member)
                    && snapshot.view(*member).is_some_and(|view| !are_equal(&own, &view, &id))
            };
            let lack: Vec<usize> = members.iter().copied().filter(lacks).collect();
            if !lack.is_empty() {
                findings.violation(Some(owner), format!("{lack:?} do not have its newest values"));
            }
        }
    }
}

fn are_equal(one: &View<'_>, other: &View<'_>, owner: &MemberId) -> bool {
    one.values(owner).eq(other.values(owner))
}
