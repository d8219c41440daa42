//! Churn: each member alternates between exponentially distributed uptimes and downtimes, as in the
//! Fireflies paper.

use super::{Runner, Scheduled};
use crate::{
    rng::{CounterRng, Decision, exponential_duration},
    run::timeline::Occurrence,
    scenario::{Error, ScenarioAction, Selector},
};
use ifrit_core::Mono;

/// One member's progress through a `churn` entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cycle {
    occurrence: Occurrence,
    member: usize,
    /// Whether the churn has crashed the member. It restarts no member that something else stopped.
    is_down: bool,
    /// Number of earlier uptimes and downtimes.
    nth: u64,
}

impl Runner<'_> {
    /// Schedules the first crash of each selected member, and returns those members.
    pub(super) fn begin_churn(
        &mut self,
        selector: Option<&Selector>,
        occurrence: Occurrence,
    ) -> Result<Vec<usize>, Error> {
        // The members stay eligible for other actions.
        let chooser = self.chooser.clone();
        let facts = &self.state.truth.facts;
        let members = match selector {
            Some(selector) => self.choose(selector, occurrence, 0)?,
            None => (0..facts.len()).filter(|member| facts[*member].is_present()).collect(),
        };
        self.chooser = chooser;

        for member in members.iter().copied() {
            self.schedule_churn(Cycle { occurrence, member, is_down: false, nth: 0 });
        }
        Ok(members)
    }

    /// Ends an uptime or a downtime, and begins the next.
    pub(super) fn continue_churn(&mut self, cycle: Cycle) {
        let Cycle { member, .. } = cycle;
        let now = self.state.world.now();
        let selector = Selector::Ids(vec![member]);

        let mut is_down = false;
        if cycle.is_down {
            if self.restart(member, now) {
                self.announce(&ScenarioAction::Restart(selector), &[vec![member]]);
            }
        } else if self.is_active(member) && self.crash(member, now) {
            is_down = true;
            self.announce(&ScenarioAction::Crash(selector), &[vec![member]]);
        }

        self.schedule_churn(Cycle { is_down, nth: cycle.nth + 1, ..cycle });
    }

    fn schedule_churn(&mut self, cycle: Cycle) {
        let Cycle { occurrence, member, is_down, nth } = cycle;
        let ScenarioAction::Churn { uptime, downtime, span, .. } =
            self.scenario.at[occurrence.entry].action
        else {
            unreachable!("a cycle belongs to a `churn` entry");
        };

        let turn = (occurrence.nth << 32) | nth;
        let bits = CounterRng::new(self.seed).bits(Decision::Churn, occurrence.entry, member, turn);
        let mean = if is_down { downtime } else { uptime };
        let at = self.state.world.now() + exponential_duration(mean, bits);

        let end = span.map_or(Mono::NEVER, |span| self.origin + occurrence.t + span);
        if is_down || at < end {
            self.scheduled.push(at.min(end), Scheduled::Churn(cycle));
        }
    }
}
