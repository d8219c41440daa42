//! Once a crashed member is down in every view, it is not reported as up unless it signs a new note
//! (R6, R9). This also applies to observers that start later.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::WorldSnapshot};
use core::time::Duration;
use ifrit_core::{Mono, Notification, view::State};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct StaysDead {
    /// Crash times of the correct members that have been down in every view.
    dead: BTreeMap<usize, Mono>,
}

impl Invariant for StaysDead {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let (Notification::Up { member, .. } | Notification::Rebutted { member, .. }) =
            &observation.notice
        else {
            return;
        };
        let Some(subject) = snapshot.world.find(member) else { return };

        let crashed = snapshot.truth.facts[subject].crashed;
        if crashed.is_some()
            && self.dead.get(&subject) == crashed.as_ref()
            && snapshot.truth.facts[observation.observer].correct
        {
            self.dead.remove(&subject);
            let detail = format!(
                "member {} reports member {subject} up after it was down in every view",
                observation.observer
            );
            findings.pair(observation.observer, subject, detail);
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &mut Findings) {
        let facts = &snapshot.truth.facts;
        for (subject, fact) in facts.iter().enumerate().filter(|(_, fact)| fact.correct) {
            let Some(crashed) = fact.crashed.filter(|at| self.dead.get(&subject) != Some(at))
            else {
                continue;
            };

            // The member may have been down before its crash, and its answers may be in flight.
            let injected =
                snapshot.truth.history.longest_delay(subject, crashed - Duration::from_secs(1));
            if snapshot.now() < crashed + snapshot.world.net.longest_transit(subject) + injected {
                continue;
            }

            // Require the member's last note, because an older note may belong to an earlier
            // generation.
            let is_down = |observer: usize| {
                let entry = snapshot.world.sees(observer, subject);
                entry.is_some_and(|entry| {
                    entry.state == State::Down && entry.epoch >= fact.last_epoch
                })
            };

            let mut observers =
                (0..facts.len()).filter(|observer| facts[*observer].is_present()).peekable();
            if observers.peek().is_some() && observers.all(is_down) {
                self.dead.insert(subject, crashed);
            }
        }
    }
}
