//! Recovery (R36): once faults have stopped, the cluster works as if they had never happened.
//!
//! - From then on, a greeting to a member that has just been reported up succeeds.
//! - [`BOUND`] later, all running members are ready, see each other as live, and have each other's
//!   values. Every other greeting succeeds too.
//!
//! The bound is that of the preset `lan` with up to 100 members, valid certificates and no
//! attacker. Each member must have a way to the others. Members that stay away are left to
//! [`crash-detected`](super::crash_detected).
//!
//! The patience must be at most 2 s. Any packet loss, clock skew, limit on CPU time or saturated link
//! counts as a fault, and so does a certificate that is about to expire. A member that starts under a
//! retired root first gets the time that it needs to ask the CA.
//!
//! If no member has a cluster to join, the real CA must first let one start alone. The bound then
//! counts from that start, but at most [`RESTART_BOUND`] after the CA has become available.

use super::{
    Findings, Invariant, Premise,
    lost::is_connected,
    premises::{NO_GRACE, STABLE_IDENTITIES},
};
use crate::world::{
    Publication,
    greetings::Greeting,
    snapshot::{FaultKind, WorldSnapshot},
};
use core::time::Duration;
use ifrit_core::{Mono, params::Preset, view::State};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const BOUND: Duration = Duration::from_secs(10);
/// Time within which the CA lets a member start a stopped cluster again (R9).
const RESTART_BOUND: Duration = Duration::from_secs(22);
/// Time within which every greeting has an outcome.
pub(crate) const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const MEMBERS_MAX: usize = 100;
/// The default patience of `lan`. A longer patience makes every liveness check take longer.
const PATIENCE_MAX: Duration = Duration::from_secs(2);
/// Number of members whose values are compared per second, after all have been compared once.
const READERS_PER_SECOND: usize = 4;

const FAULTS: &[FaultKind] = {
    use FaultKind::*;
    &[Lifecycle, Pause, Change, Repair, Outage, Loss, LongRoundTrips, Saturation, Attacker, Expiry]
};
const PREMISES: &[Premise] = &[STABLE_IDENTITIES, Premise::after(FAULTS, NO_GRACE)];

#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// The latest end of faults for which the views have been checked.
    checked: Option<Mono>,
    /// The last time at which all members were rightly waiting for the CA.
    awaited_ca: Mono,
    /// Number of failed greetings that have been judged.
    judged: usize,
    /// Per owner, the last time at which its values were waiting for their budget (R29).
    delayed: BTreeMap<usize, Mono>,
    /// Members already reported, so that each is reported only once.
    reported: BTreeSet<usize>,
    /// The same for failed greetings that the guarantee does not cover.
    excused: BTreeSet<usize>,
}

impl Invariant for Recovery {
    fn premises(&self) -> &'static [Premise] {
        PREMISES
    }

    fn lacked(&self, snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        let lacked = if has_bound(snapshot) {
            "10 s without a fault"
        } else {
            "the preset `lan`, its patience, and at most 100 members"
        };
        self.checked.is_none().then_some(lacked)
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for owner in (0..snapshot.world.len())
            .filter(|owner| snapshot.truth.facts[*owner].published.is_some())
        {
            if snapshot.view(owner).is_some_and(|view| !view.values_delay().is_zero()) {
                self.delayed.insert(owner, snapshot.now());
            }
        }

        if awaits_ca(snapshot) {
            self.awaited_ca = snapshot.now();
        }

        let failed = &snapshot.world.greetings.failed()[self.judged..];
        self.judged += failed.len();
        let calm = snapshot.calm_since(FAULTS).map(|calm| calm.max(self.awaited_ca));
        let calm = calm.filter(|_| has_bound(snapshot) && snapshot.meets(PREMISES));

        self.check_greetings(snapshot, calm, failed, findings);
        if let Some(calm) = calm.filter(|calm| snapshot.now() >= *calm + BOUND) {
            self.check_views(snapshot, calm, findings);
        }
    }
}

impl Recovery {
    fn check_greetings(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        calm: Option<Mono>,
        failed: &[(Greeting, String)],
        findings: &mut Findings,
    ) {
        let is_stuck = |greeting: &&Greeting| greeting.began + OUTCOME_TIMEOUT < snapshot.now();
        let stuck = snapshot.world.greetings.pending().filter(is_stuck);
        let stuck = stuck.map(|greeting| (greeting, "it has no outcome"));
        let failed = failed.iter().map(|(greeting, reason)| (greeting, reason.as_str()));

        for (&Greeting { from, to, began, is_on_up }, reason) in failed.chain(stuck) {
            let is_present = |member: usize| snapshot.truth.facts[member].is_present();
            if !is_present(from) || !to.is_none_or(is_present) || self.reported.contains(&from) {
                continue;
            }

            let failure = match to {
                Some(to) if is_on_up => {
                    format!("member {from} failed to greet member {to} just after reporting it up")
                }
                Some(to) => format!("member {from} failed to greet member {to}"),
                None => format!("member {from} failed to exchange broadcasts"),
            };
            let is_due = |calm: &Mono| began >= if is_on_up { *calm } else { *calm + BOUND };

            match calm.filter(is_due).filter(|_| is_connected(snapshot, from, to)) {
                Some(calm) => {
                    let after = began.since(calm);
                    let detail = format!("{failure}, {after:.1?} after the last fault: {reason}");
                    findings.pair(from, to.unwrap_or(from), detail);
                    self.reported.insert(from);
                }
                None if self.excused.insert(from) => {
                    findings.excused(to, format!("{failure}: {reason}"))
                }
                None => {}
            }
        }
    }

    fn check_views(&mut self, snapshot: &WorldSnapshot<'_>, calm: Mono, findings: &mut Findings) {
        let is_first = self.checked.replace(calm) != Some(calm);
        let readers = if is_first { snapshot.world.len() } else { READERS_PER_SECOND };
        let readers: BTreeSet<_> = snapshot.round_robin(readers).collect();

        let facts = &snapshot.truth.facts;
        let present: Vec<_> =
            (0..facts.len()).filter(|member| facts[*member].is_present()).collect();
        for observer in present.iter().copied() {
            let is_reader = readers.contains(&observer);
            let fault = |member: &usize| {
                let fault = self.fault(snapshot, observer, *member, is_reader)?;
                is_connected(snapshot, observer, Some(*member)).then_some((*member, fault))
            };

            if !self.reported.contains(&observer)
                && let Some((member, fault)) = present.iter().find_map(fault)
            {
                let after = snapshot.now().since(calm);
                findings.pair(
                    observer,
                    member,
                    format!("member {observer} {fault}, {after:.1?} after the last fault"),
                );
                self.reported.insert(observer);
            }
        }
    }

    /// Describes what `observer` has wrong about a running member, if anything.
    fn fault(
        &self,
        snapshot: &WorldSnapshot<'_>,
        observer: usize,
        member: usize,
        checks_values: bool,
    ) -> Option<String> {
        let view = snapshot.view(observer)?;
        if member == observer {
            return (!view.is_ready()).then(|| "is not ready".into());
        }
        if !snapshot.views.live(observer, member) {
            return Some(format!("does not see member {member} as live"));
        }

        let published = snapshot.truth.facts[member].published.filter(|_| checks_values)?;
        let signed = self.delayed.get(&member).map_or(published.at, |at| published.at.max(*at));
        let signed = signed.min(published.at + snapshot.values_delay_max());
        let id = snapshot.world.id(member);
        let is_scenarios =
            |(key, _): &(&str, _)| *key == Publication::KEY || !snapshot.world.has_program();
        let is_stale = signed + BOUND <= snapshot.now()
            && !view
                .values(&id)
                .filter(is_scenarios)
                .eq([(Publication::KEY, &published.value()[..])]);
        is_stale.then(|| format!("lacks the values of member {member}"))
    }
}

/// Returns `true` if no running member has joined or can expect a view, and the real CA need not
/// have let one start alone yet.
fn awaits_ca(snapshot: &WorldSnapshot<'_>) -> bool {
    let world = snapshot.world;
    let is_due = [FAULTS, &[FaultKind::CaOutage]]
        .iter()
        .all(|kinds| snapshot.truth.faults.is_over(kinds, RESTART_BOUND, snapshot.now()));
    if world.ca().is_none() || is_due {
        return false;
    }

    let running = || (0..world.len()).filter_map(|member| Some((member, snapshot.view(member)?)));
    // A member that fails to dial a peer from its saved view is isolated too, but has no excuse.
    let neglects = |member: usize, other: usize| {
        let is_known = world.sees(member, other).is_some_and(|seen| seen.state != State::Left);
        other != member && is_known && !world.linked(member).contains(&other)
    };
    running().all(|(member, view)| {
        !view.joined() && view.is_isolated() && !running().any(|(other, _)| neglects(member, other))
    })
}

/// Returns `true` if the guarantee has a bound for this cluster.
fn has_bound(snapshot: &WorldSnapshot<'_>) -> bool {
    snapshot.world.spec().preset == Preset::Lan
        && snapshot.params.patience <= PATIENCE_MAX
        && snapshot.world.len() <= MEMBERS_MAX
}
