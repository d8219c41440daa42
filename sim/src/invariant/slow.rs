//! A member reports when all of its pings take longer than half the gossip time (R5). Without this
//! report, there would be no indication of why members go down.
//!
//! A member reports congestion only if the scenario has delayed the responses of several members
//! (R25). Crashes, separate pauses, loss and a single attacker must not cause that report.

use super::{Findings, Invariant};
use crate::world::{
    Observation,
    snapshot::{FaultKind, WorldSnapshot},
};
use ifrit_core::{Mono, Notification};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Slow {
    /// Time since which all round trips have been slow.
    since: Option<Mono>,
    /// Time at which each member last reported slow round trips, or was flagged for failing to.
    reported: BTreeMap<usize, Mono>,
}

impl Invariant for Slow {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let Observation { observer, at, ref notice } = *observation;
        if let Notification::Slow { .. } = notice {
            self.reported.insert(observer, at);
        }

        if let Notification::Congested { .. } = notice
            && snapshot.truth.facts[observer].correct
            && snapshot.truth.faults.is_over(
                &[FaultKind::LateResponses],
                snapshot.truth.delay_memory,
                at,
            )
        {
            let detail = format!("member {observer} reports congestion, which no fault explains");
            findings.violation(Some(observer), detail);
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        if snapshot.world.net.conditions.latency.minimum() * 2 <= snapshot.params.slow_rtt() {
            self.since = None;
            return;
        }

        let since = *self.since.get_or_insert_with(|| snapshot.now());
        if snapshot.now() < since + snapshot.bound() {
            return;
        }

        let members = 0..snapshot.world.len();
        for member in members.filter(|member| snapshot.truth.is_healthy(*member, snapshot.now())) {
            let is_established = snapshot.truth.facts[member]
                .started
                .is_some_and(|at| at + snapshot.bound() < snapshot.now());
            let is_pinging = snapshot
                .view(member)
                .is_some_and(|view| view.joined() && view.monitored().next().is_some());
            let is_silent = self.reported.get(&member).is_none_or(|reported| *reported < since);

            if is_established && is_pinging && is_silent {
                let detail = format!(
                    "member {member} did not report that its round trips take longer than {:?}",
                    snapshot.params.slow_rtt()
                );
                findings.violation(Some(member), detail);
                self.reported.insert(member, snapshot.now());
            }
        }
    }
}
