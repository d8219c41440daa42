//! Each accusation that a correct member reports and still considers valid is valid in its own view: by the
//! closest predecessor, and on an enabled ring (R1). In runs of more than 1,000 members it checks about 1,000
//! observers.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, is_clear},
};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::action::Notification;

#[derive(Debug, Default)]
pub(super) struct ValidAccusations {
    ring_order: RingOrder,
}

impl Invariant for ValidAccusations {
    fn name(&self) -> &'static str {
        "valid-accusations"
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, findings: &mut Findings) {
        let (Notification::Accused { accusation } | Notification::Down { accusation }) = &what.notice else {
            return;
        };
        let world = snapshot.world;
        if !what.observer.is_multiple_of(world.len().div_ceil(1000)) {
            return;
        }
        let Some(view) = snapshot.correct_view(what.observer) else { return };
        let Some(held) = view.suspicion(&accusation.accused) else { return };
        let still = |charge: &&ifrit_core::view::HeldAccusation| {
            charge.valid && charge.accusation.hash() == accusation.hash()
        };
        if held.accusations.iter().find(still).is_none() {
            return; // it was dropped since
        }
        let (accuser, accused) = (world.index(&accusation.accuser), world.index(&accusation.accused));
        let (ring, who) = (accusation.ring, what.observer);
        let mut blame = |what: &str| {
            let detail =
                format!("{who} holds {accuser}'s accusation of {accused} on ring {ring} valid: {what}");
            findings.violation(Some(accused), detail);
        };
        if !held.member.mask.enabled(ring) {
            blame("the ring is disabled");
        }
        if held.member.epoch != accusation.epoch {
            blame("it is of another epoch");
        }
        if view.state_of(&accusation.accuser).is_none() {
            blame("the accuser is not known there");
        }
        if !is_clear(world, &view, self.ring_order.fill(snapshot).between(ring, accuser, accused)) {
            blame("a live member stands between");
        }
    }
}
