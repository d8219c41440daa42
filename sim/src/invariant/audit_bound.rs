//! Completeness (R36, R15): a crashed member is down in every correct view within the audit bound,
//! and is reported up again only if it appears to have just started (R13).
//!
//! This assumes that the member's key is secret and that the observer is running. It must hold
//! regardless of rings, masks, leases, gossip, other members' clocks and the number of attackers.
//!
//! The check is skipped if the scenario disables audits, or if the observer has paused within the
//! bound.

use super::{Findings, Invariant, overdue::Overdue};
use crate::world::{
    Observation,
    snapshot::{MemberFacts, WorldSnapshot},
};
use core::time::Duration;
use ifrit_core::{Notification, Wall, internals::JUST_STARTED};

#[derive(Debug, Default)]
pub(super) struct AuditBound {
    overdue: Overdue,
}

impl Invariant for AuditBound {
    fn lacked(&self, snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        let is_due = |(member, fact): (usize, &MemberFacts)| {
            fact.crashed
                .is_some_and(|at| snapshot.now().since(at) > bound(snapshot, member, member))
        };
        let has_checked =
            snapshot.world.has_audits() && snapshot.truth.facts.iter().enumerate().any(is_due);
        (!has_checked).then_some("a crash that is older than the audit bound")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        if !snapshot.world.has_audits() {
            return;
        }

        let crashed = snapshot.bits(|fact| fact.crashed.is_some());
        let still_live = |word: usize, row: u64| crashed[word] & row;
        let is_overdue = |observer: usize, subject, live_for| {
            let bound = bound(snapshot, observer, subject);
            live_for > bound
                && snapshot.truth.facts[observer].paused_until + bound <= snapshot.now()
        };

        for (observer, subject) in
            self.overdue.update(snapshot, still_live, |_, _| true, is_overdue)
        {
            let bound = bound(snapshot, observer, subject);
            let detail = format!(
                "member {observer} still sees member {subject} as live more than {bound:?} after it crashed"
            );
            findings.pair(observer, subject, detail);
        }
    }

    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let Notification::Up { member, .. } = &observation.notice else { return };
        let Some(subject) = snapshot.world.find(member) else { return };
        let Some(crashed) = snapshot.truth.facts[subject].crashed else { return };
        let Some(view) = snapshot.correct_view(observation.observer) else { return };

        // An answer may have been under way, or have waited for the observer's join or the end of
        // its pause.
        let observer = &snapshot.truth.facts[observation.observer];
        let can_learn_from =
            crashed.max(observer.paused_until).max(observer.joined.unwrap_or(observation.at));
        let is_answered = observation.at.since(can_learn_from)
            <= snapshot.params.check_duration() * snapshot.truth.cpu_slowdown;

        let generation =
            Wall::from_unix_millis(view.member(member).map_or(0, |member| member.generation));
        let age = snapshot.world.clocks(observation.observer).wall.since(generation);
        if !is_answered && age > JUST_STARTED * snapshot.truth.cpu_slowdown {
            let detail = format!(
                "member {} reports member {subject} up {:.1?} after it crashed",
                observation.observer,
                observation.at.since(crashed)
            );
            findings.pair(observation.observer, subject, detail);
        }
    }
}

fn bound(snapshot: &WorldSnapshot<'_>, observer: usize, subject: usize) -> Duration {
    let WorldSnapshot { world, truth, params, .. } = *snapshot;
    let crashed = truth.facts[subject].crashed.unwrap_or_else(|| snapshot.now());

    let prompt = params.prompt_audit_bound(world.len() as u32, world.has_packets());
    prompt * truth.cpu_slowdown + truth.late_allowance([observer, subject], params, crashed)
}
