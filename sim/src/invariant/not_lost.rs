//! A call or message between two correct, running members never ends as *lost* (R34, R35). It may
//! fail with an error that makes a retry safe, or time out. The exception is a response that is
//! shed, because the scenario overloads its link.
//!
//! This assumes that, for as long as a dead link can go unnoticed, the two have been running and
//! could [talk](crate::world::ConditionHistory::could_talk), and that no link was severed.

use super::{Findings, Invariant, Premise, isolation::is_shed, premises::PAIRS_CAN_TALK};
use crate::world::{
    CallErrorKind, Observation,
    snapshot::{FaultKind, WorldSnapshot},
};
use ifrit_core::{Notification, SendError};

#[derive(Debug, Default)]
pub(super) struct NotLost {
    /// Number of calls that have been judged.
    calls: usize,
}

impl Invariant for NotLost {
    fn premises(&self) -> &'static [Premise] {
        PAIRS_CAN_TALK
    }

    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        if let Notification::Sent { to, result: Err(SendError::Lost), .. } = observation.notice {
            check(snapshot, "message", observation.observer, snapshot.world.index(&to), findings);
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let loads = &snapshot.world.loads;
        for call in &loads.calls[self.calls..] {
            let is_lost = call.result.as_ref().is_err_and(|it| it.error == CallErrorKind::Lost);
            if let Some((to, _)) = call.to.filter(|_| is_lost) {
                let (flow, to) = (&loads.flows[call.flow], snapshot.world.index(&to));

                // A response is shed only after its handler, and an eighth of its time.
                let has_waited =
                    call.ended.since(call.began) >= flow.load.delay.max(flow.load.timeout / 8);
                if !(has_waited && is_shed(snapshot, flow, to, call)) {
                    check(snapshot, "call", flow.from, to, findings);
                }
            }
        }
        self.calls = loads.calls.len();
    }
}

fn check(
    snapshot: &WorldSnapshot<'_>,
    what: &str,
    from: usize,
    to: usize,
    findings: &mut Findings,
) {
    let truth = snapshot.truth;
    let since = snapshot.now() - snapshot.bound() * truth.cpu_slowdown;
    let has_run = |member: usize| {
        let fact = &truth.facts[member];
        let has_restarted = fact.last_epoch > 0 && fact.started >= Some(since);
        fact.is_present() && !has_restarted && snapshot.world.overloaded_at(member) < Some(since)
    };

    let is_covered = has_run(from)
        && has_run(to)
        && truth.faults.end(&[FaultKind::Severed]) < Some(since)
        && truth.history.could_talk(from, to, since);
    if is_covered {
        findings.pair(from, to, format!("a {what} from member {from} to member {to} was lost"));
    }
}
