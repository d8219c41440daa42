//! A new member with fewer contacts than it needs never reports its view as confirmed (R16): a single
//! Byzantine contact may have shown it only other Byzantine members.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::action::Notification;

#[derive(Debug, Default)]
pub(super) struct Confirmed;

impl Invariant for Confirmed {
    fn name(&self) -> &'static str {
        "confirmed"
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, findings: &mut Findings) {
        let Notification::Joined { unconfirmed: false } = what.notice else { return };
        let contacts = snapshot.world.seeds(what.observer).len();
        let too_few = (1..snapshot.params.contacts).contains(&contacts);
        if too_few
            && !snapshot.world.had_records(what.observer)
            && snapshot.truth.facts[what.observer].correct
        {
            let detail = format!(
                "{} is joined through {contacts} of {} contacts",
                what.observer, snapshot.params.contacts
            );
            findings.violation(Some(what.observer), detail);
        }
    }
}
