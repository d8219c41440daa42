//! A new member with too few contacts never reports its view as confirmed (R9), because a single
//! Byzantine contact could advertise only its colluders.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::WorldSnapshot};
use ifrit_core::Notification;

#[derive(Debug, Default)]
pub(super) struct Confirmed;

impl Invariant for Confirmed {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let Notification::Joined { unconfirmed: false } = observation.notice else { return };

        // A CA server names further contacts, and says how many are enough.
        if snapshot.world.ca().is_some() {
            return;
        }

        let observer = observation.observer;
        let contacts =
            snapshot.world.seeds(observer).len() + snapshot.world.named_seeds(observer).count();
        let too_few = (1..snapshot.params.contacts).contains(&contacts);
        if too_few
            && !snapshot.world.had_records(observer)
            && snapshot.truth.facts[observer].correct
        {
            let detail = format!(
                "member {observer} joined through only {contacts} of {} required contacts",
                snapshot.params.contacts
            );
            findings.violation(Some(observer), detail);
        }
    }
}
