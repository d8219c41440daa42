//! A member that reports a join knows every *veteran*: a correct, running member that had long
//! joined (R9).
//!
//! A view is only as complete as its source, so this applies if every possible source is complete.
//! No member may be Byzantine, or have restarted recently with a view that may be stale. Members
//! that have joined earlier must know the veteran, and have been able to talk to it.
//!
//! Other newcomers are no excuse while the CA works. Without a CA, they may start a cluster of
//! their own.

use super::{Findings, Invariant, premises::IDENTITY_BOUND};
use crate::world::{
    Observation,
    snapshot::{FaultKind, MemberFacts, WorldSnapshot},
};
use ifrit_core::{Mono, Notification};

#[derive(Debug, Default)]
pub(super) struct WholeView;

impl Invariant for WholeView {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let Notification::Joined { .. } = observation.notice else { return };
        let WorldSnapshot { world, truth, .. } = *snapshot;
        let newcomer = observation.observer;
        let fact = &truth.facts[newcomer];
        let is_first_report = fact.joined == Some(observation.at);
        let Some(started) = fact.started.filter(|_| is_first_report && fact.is_present()) else {
            return;
        };

        let since = started - truth.grace;
        if !self.has_complete_sources(snapshot, newcomer, started, since) {
            return;
        }

        let is_missing = |member: &usize| {
            world.sees(newcomer, *member).is_none() && is_veteran(snapshot, *member, started, since)
        };
        if let Some(veteran) = (0..world.len()).find(is_missing) {
            let detail = format!("member {newcomer} has joined without knowing member {veteran}");
            findings.pair(newcomer, veteran, detail);
        }
    }
}

impl WholeView {
    fn has_complete_sources(
        &self,
        snapshot: &WorldSnapshot<'_>,
        newcomer: usize,
        started: Mono,
        since: Mono,
    ) -> bool {
        let WorldSnapshot { world, truth, .. } = *snapshot;
        // During an outage, the CA may have missed the veterans' check-ins.
        let has_ca = world.ca().is_some()
            && truth.faults.is_over(&[FaultKind::CaOutage], IDENTITY_BOUND, started);

        // A member may start a cluster if it has no seeds, or is one of them itself.
        let seeds = Vec::from_iter(
            world.seeds(newcomer).iter().copied().chain(world.named_seeds(newcomer)),
        );
        let may_join_alone = seeds.is_empty() || seeds.contains(&newcomer);

        // A member whose clock is wrong may reject valid records.
        if (may_join_alone && !has_ca) || world.clocks(newcomer).wall != world.wall() {
            return false;
        }

        let is_complete = |fact: &MemberFacts| {
            let has_restarted = fact.last_epoch > 0 && fact.started >= Some(since);
            let was_joining = fact.is_running() && fact.joined.is_none_or(|at| at > started);
            fact.correct && !has_restarted && (has_ca || !was_joining)
        };
        let mut others = truth.facts.iter().enumerate().filter(|(member, _)| *member != newcomer);
        others.all(|(_, fact)| is_complete(fact))
    }
}

/// Returns `true` if `member` had joined by `since`, and is known to all that had joined by
/// `started`.
fn is_veteran(snapshot: &WorldSnapshot<'_>, member: usize, started: Mono, since: Mono) -> bool {
    let WorldSnapshot { world, truth, .. } = *snapshot;
    let fact = &truth.facts[member];
    let is_ready = snapshot.view(member).is_some_and(|view| view.is_ready());
    if !fact.is_present() || !is_ready || fact.joined.is_none_or(|at| at > since) {
        return false;
    }

    let has_joined = |other: &usize| {
        let fact = &truth.facts[*other];
        *other != member && fact.is_present() && fact.joined.is_some_and(|at| at < started)
    };
    let knows_it = |other| {
        world.sees(other, member).is_some() && truth.history.could_talk(other, member, since)
    };
    (0..world.len()).filter(has_joined).all(knows_it)
}
