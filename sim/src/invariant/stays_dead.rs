//! No correct member reports a crashed member as up that has signed no note since it was down everywhere (R6, R16). That
//! includes members that start later.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::{action::Notification, time::Mono, view::State};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct StaysDead {
    /// Correct members that have been down everywhere, and when they crashed.
    dead: BTreeMap<usize, Mono>,
}

impl Invariant for StaysDead {
    fn name(&self) -> &'static str {
        "stays-dead"
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, findings: &mut Findings) {
        let (Notification::Up { member, .. } | Notification::Rebutted { member, .. }) = &what.notice else {
            return;
        };
        let Some(subject) = snapshot.world.find(member) else { return };
        let crashed = snapshot.truth.facts[subject].crashed;
        if crashed.is_some()
            && self.dead.get(&subject) == crashed.as_ref()
            && snapshot.truth.facts[what.observer].correct
        {
            self.dead.remove(&subject);
            findings.violation(
                Some(subject),
                format!("{} reports it as up, after it was down everywhere", what.observer),
            );
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, _: &mut Findings) {
        let facts = &snapshot.truth.facts;
        for (subject, fact) in facts.iter().enumerate().filter(|(_, fact)| fact.correct) {
            let Some(crashed) = fact.crashed.filter(|at| self.dead.get(&subject) != Some(at)) else {
                continue;
            };
            // With its last note: an older one says nothing about the life that has ended.
            let is_down = |observer: usize| {
                let held = snapshot.world.sees(observer, subject);
                held.is_some_and(|held| held.state == State::Down && held.epoch >= fact.last_epoch)
            };
            let mut observers = (0..facts.len()).filter(|observer| facts[*observer].is_present()).peekable();
            if observers.peek().is_some() && observers.all(is_down) {
                self.dead.insert(subject, crashed);
            }
        }
    }
}
