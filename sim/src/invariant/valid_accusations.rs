//! Every accusation that a correct member reports and still considers valid is indeed valid in that
//! member's view: it comes from the closest predecessor on an enabled ring (R2). In runs with more
//! than 1,000 members, about 1,000 observers are checked.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, is_clear},
};
use crate::world::{Observation, snapshot::WorldSnapshot};
use ifrit_core::{Notification, view::StoredAccusation};

#[derive(Debug, Default)]
pub(super) struct ValidAccusations {
    ring_order: RingOrder,
}

impl Invariant for ValidAccusations {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let (Notification::Accused { accusation }
        | Notification::Down { accusation: Some(accusation), .. }) = &observation.notice
        else {
            return;
        };
        let world = snapshot.world;
        if !observation.observer.is_multiple_of(world.len().div_ceil(1000)) {
            return;
        }

        let Some(view) = snapshot.correct_view(observation.observer) else { return };
        let Some(suspicion) = view.suspicion(&accusation.accused) else { return };
        let is_still_valid = |stored: &StoredAccusation| {
            stored.valid && stored.accusation.hash() == accusation.hash()
        };
        if !suspicion.accusations.iter().any(is_still_valid) {
            return; // the accusation has since been dropped
        }

        let observer = observation.observer;
        let accuser = world.index(&accusation.accuser);
        let accused = world.index(&accusation.accused);
        let ring = accusation.ring;
        let mut blame = |reason: &str| {
            let detail = format!(
                "member {observer} considers member {accuser}'s accusation against member {accused} on ring {ring} valid, but {reason}"
            );
            findings.pair(observer, accused, detail);
        };

        if !suspicion.member.mask.enabled(ring) {
            blame("the ring is disabled");
        }
        if suspicion.member.epoch != accusation.epoch {
            blame("the epoch does not match");
        }
        if view.state_of(&accusation.accuser).is_none() {
            blame("the accuser is unknown");
        }

        let skipped = self.ring_order.fill(snapshot).between(ring, accuser, accused);
        if !is_clear(world, &view, skipped) {
            blame("there is a live member between them");
        }
    }
}
