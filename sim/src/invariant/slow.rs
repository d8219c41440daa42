//! A member whose pings all take longer than Δ/2 reports that (R4). Otherwise nobody would know why members
//! go down.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::{action::Notification, time::Mono};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Slow {
    /// Since when all round trips take so long.
    since: Option<Mono>,
    /// By member: when it last reported that, or when this check found that it did not.
    told: BTreeMap<usize, Mono>,
}

impl Invariant for Slow {
    fn name(&self) -> &'static str {
        "slow"
    }

    fn on_notice(&mut self, _: &Snapshot<'_>, what: &Observation, _: &mut Findings) {
        if let Notification::Slow { .. } = what.notice {
            self.told.insert(what.observer, what.at);
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        if snapshot.world.net.conditions.latency.least() * 2 <= snapshot.params.slow() {
            self.since = None;
            return;
        }
        let since = *self.since.get_or_insert_with(|| snapshot.now());
        if snapshot.now() < since + snapshot.bound() {
            return;
        }
        let all = 0..snapshot.world.len();
        for member in all.filter(|member| snapshot.truth.is_healthy(*member, snapshot.now())) {
            let old =
                snapshot.truth.facts[member].started.is_some_and(|at| at + snapshot.bound() < snapshot.now());
            let pings =
                snapshot.view(member).is_some_and(|view| view.joined() && view.watched().next().is_some());
            if old && pings && self.told.get(&member).is_none_or(|told| *told < since) {
                let detail = format!(
                    "{member} was not told that its round trips take longer than {:?}",
                    snapshot.params.slow()
                );
                findings.violation(Some(member), detail);
                self.told.insert(member, snapshot.now());
            }
        }
    }
}
