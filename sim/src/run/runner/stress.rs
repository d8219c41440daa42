//! Records when the scenario stresses the cluster. Only stress excuses a saturated link, or a cluster that has not
//! settled, so nothing here depends on what the members do.

use super::{RunState, Runner};
use crate::scenario::{Adversary, NO_STRATEGY, ScenarioAction, Start};
use core::time::Duration;

impl Runner<'_> {
    /// Records the stress that is in progress. This is called after each change, and every second.
    pub(super) fn record_stress(&mut self) {
        let now = self.state.world.now();
        let elapsed = now.since(self.origin);

        let is_attacking = |adversary: &Adversary| {
            adversary.strategy != NO_STRATEGY
                && adversary.from <= elapsed
                && adversary.until.is_none_or(|until| elapsed <= until)
        };
        let is_starting = self.scenario.start == Start::Bootstrap && elapsed.is_zero();

        if is_starting
            || self.has_lasting_fault
            || self.disturbances.is_stressful()
            || self.scenario.adversary.iter().any(is_attacking)
        {
            self.state.truth.record_stress(now);
        }
    }

    /// Records the stress of an action, which has affected `groups`.
    pub(super) fn record_action(&mut self, action: &ScenarioAction, groups: &[Vec<usize>]) {
        let duration = match action {
            ScenarioAction::Pause { span, .. } => *span,
            ScenarioAction::Load(load) => load.span + load.timeout(),
            ScenarioAction::Send { bytes, count, .. } => {
                let pairs: usize = groups.iter().map(Vec::len).product();
                self.transfer_time(pairs as f64 * *bytes as f64 * f64::from(*count))
            }
            // The copy keeps running.
            ScenarioAction::Twin(_) => self.scenario.until,
            _ => Duration::ZERO,
        };
        self.state.truth.record_stress(self.state.world.now() + duration);
    }

    /// Returns the time that the narrowest link needs for `bytes`, if half of its rate is overhead.
    fn transfer_time(&self, bytes: f64) -> Duration {
        let scenario = self.scenario;
        let shared = scenario.site.iter().flat_map(|site| site.links()).map(|(_, link)| link.rate);
        let temporary = scenario.at.iter().filter_map(|at| match at.action {
            ScenarioAction::Bandwidth { rate, .. } => Some(rate),
            _ => None,
        });

        let narrowest = shared.chain(temporary).chain(scenario.links.bandwidth).min();
        let seconds = narrowest.map_or(0.0, |rate| 2.0 * bytes / rate as f64);
        Duration::from_secs_f64(seconds.min(scenario.until.as_secs_f64()))
    }

    /// Tells the ground truth which links have been saturated.
    pub(super) fn record_saturation(&mut self) {
        let RunState { world, truth, .. } = &mut self.state;
        for (member, at) in world.net.saturated() {
            truth.record_saturation(member, at);
        }
    }
}
