//! The invariants of runs with the real CA. Their model is the
//! [ledger](crate::world::snapshot::ledger): a command that has succeeded must take effect, unless
//! docs/guide/ca.md says that a restore may lose it.
//!
//! They check all pairs every second, because such runs have few members.
//!
//! Most of them wait until the run has been calm for a while, with no fault or command. After a
//! restore, the calm begins 30 s later, because the CA waits that long for the records that its
//! backup lacks.

use super::{
    Findings, Invariant, Premise,
    premises::{Grace, IDENTITY_BOUND},
};
use crate::world::{
    AdmissionMethod, Observation,
    snapshot::{FaultKind, WorldSnapshot, ledger::Entry},
};
use core::time::Duration;
use ifrit_core::{
    MemberId, Mono, Notification,
    view::{State, View},
};
use std::collections::{BTreeMap, BTreeSet};

/// Time after its cause within which a problem ends.
const PROBLEM_BOUND: Duration = Duration::from_secs(30);

/// What ends the calm.
pub(crate) const FAULTS: &[FaultKind] = {
    use FaultKind::*;
    &[Lifecycle, Pause, Change, Repair, Outage, Loss, LongRoundTrips, Saturation, CaOutage]
};
pub(crate) const CALM: &[Premise] = &[Premise::after(FAULTS, Grace::Fixed(IDENTITY_BOUND))];
const CAUSES_ENDED: &[Premise] = &[Premise::after(FAULTS, Grace::Fixed(PROBLEM_BOUND))];

pub(super) fn all() -> Vec<(&'static str, Box<dyn Invariant>)> {
    vec![
        ("no-lockout", Box::new(NoLockout)),
        ("stays-revoked", Box::<StaysRevoked>::default()),
        ("acknowledged", Box::new(Acknowledged)),
        ("one-holder", Box::new(OneHolder)),
        ("problems-end", Box::new(ProblemsEnd)),
        ("still-operable", Box::<StillOperable>::default()),
    ]
}

impl WorldSnapshot<'_> {
    /// Returns the members that must be live in every view.
    fn owed(&self) -> impl Iterator<Item = (usize, &Entry)> {
        self.truth.ledger.members.iter().enumerate().filter(|(_, entry)| entry.is_owed())
    }

    fn owed_views(&self) -> impl Iterator<Item = (usize, View<'_>)> {
        self.owed().filter_map(|(member, _)| Some((member, self.view(member)?)))
    }

    fn open_problems(&self, member: usize) -> String {
        let problems = self.world.problems(member).map(|open| format!("; {}", open.problem));
        problems.collect()
    }
}

fn is_live(view: &View<'_>, id: &MemberId) -> bool {
    view.state_of(id).is_some_and(State::is_live)
}

/// Every member that is neither revoked nor past its grace period returns without an operator.
#[derive(Debug)]
struct NoLockout;

impl Invariant for NoLockout {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let is_calm = snapshot.meets(CALM);

        for (member, _) in snapshot.owed() {
            // A supervisor does not repeat a start that has failed for good.
            if let Some(error) = snapshot.world.start_error(member) {
                findings.violation(Some(member), format!("member {member} has given up: {error}"));
                continue;
            }
            if !is_calm {
                continue;
            }

            let Some(view) = snapshot.view(member) else {
                findings.violation(Some(member), format!("member {member} still waits to start"));
                continue;
            };
            if !view.is_ready() {
                let (reason, problems) = (view.readiness(), snapshot.open_problems(member));
                findings.violation(
                    Some(member),
                    format!("member {member} is not ready: {reason}{problems}"),
                );
            }

            let is_missing =
                |(_, entry): &(usize, &Entry)| entry.id().is_some_and(|id| !is_live(&view, &id));
            for (other, _) in snapshot.owed().filter(is_missing) {
                let problems = snapshot.open_problems(other);
                findings.pair(
                    member,
                    other,
                    format!("member {member} does not see member {other} as live{problems}"),
                );
            }
        }
    }

    fn premises(&self) -> &'static [Premise] {
        &[]
    }

    fn final_premises(&self) -> &'static [Premise] {
        CALM
    }
}

/// A revocation reaches everybody, and no member that knows of it reports the revoked member up
/// again.
#[derive(Debug, Default)]
struct StaysRevoked {
    /// The start of the generation in which each observer has learned of each revocation.
    known: BTreeMap<(usize, MemberId), Option<Mono>>,
}

impl Invariant for StaysRevoked {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        seen: &Observation,
        findings: &mut Findings,
    ) {
        let observer = seen.observer;
        let run = snapshot.truth.facts[observer].started;

        match &seen.notice {
            Notification::Revoked { member, .. } => _ = self.known.insert((observer, *member), run),
            Notification::Up { member, .. }
                if self.known.get(&(observer, *member)) == Some(&run) =>
            {
                let member = snapshot.world.index(member);
                findings.pair(
                    observer,
                    member,
                    format!("member {observer} reports revoked member {member} up again"),
                );
            }
            _ => {}
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        if !snapshot.meets(CALM) {
            return;
        }

        for (observer, view) in snapshot.owed_views() {
            for (member, entry) in snapshot.truth.ledger.members.iter().enumerate() {
                if entry.revoked.iter().any(|id| is_live(&view, id)) {
                    findings.pair(
                        observer,
                        member,
                        format!("member {observer} sees revoked member {member} as live"),
                    );
                }
            }
        }
    }

    fn premises(&self) -> &'static [Premise] {
        &[]
    }

    fn lacked(&self, snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        snapshot
            .truth
            .ledger
            .members
            .iter()
            .all(|entry| entry.revoked.is_empty())
            .then_some("a revocation")
    }
}

/// The root, the patience and all roles are as last acknowledged, in every view.
#[derive(Debug)]
struct Acknowledged;

impl Invariant for Acknowledged {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let Some(ca) = snapshot.world.ca() else {
            return;
        };
        let root = ca.root();

        for (observer, view) in snapshot.owed_views() {
            let patience_ms = view.root().params.patience_ms;
            if view.root().der() != root.der() {
                findings.violation(
                    Some(observer),
                    format!("member {observer} has a root that differs from the CA's"),
                );
            } else if snapshot.truth.ledger.patience_ms.is_some_and(|owed| owed != patience_ms) {
                let detail = format!("member {observer} has an earlier patience, {patience_ms} ms");
                findings.violation(Some(observer), detail);
            }

            for (member, entry) in snapshot.owed() {
                let Some(id) = entry.id().filter(|id| is_live(&view, id)) else { continue };
                let grant = view.grant(&id);

                for (name, role) in &entry.roles {
                    if role.is_held.is_some_and(|is_held| is_held != grant.has_role(name)) {
                        let state = if grant.has_role(name) {
                            "with the withdrawn"
                        } else {
                            "without the granted"
                        };
                        let detail =
                            format!("member {observer} sees member {member} {state} role {name}");
                        findings.pair(observer, member, detail);
                    }
                }
            }
        }
    }

    fn premises(&self) -> &'static [Premise] {
        CALM
    }

    fn final_premises(&self) -> &'static [Premise] {
        CALM
    }
}

/// A name has one live holder, and a workload or a single-use invite yields one id.
#[derive(Debug)]
struct OneHolder;

impl Invariant for OneHolder {
    fn premises(&self) -> &'static [Premise] {
        &[]
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let is_reusable = snapshot
            .world
            .ca()
            .is_some_and(|ca| ca.setup().admission == AdmissionMethod::Ephemeral);
        for (member, entry) in snapshot.owed() {
            if entry.ids.len() > 1 && !is_reusable {
                findings.violation(
                    Some(member),
                    format!("member {member} has had {} ids", entry.ids.len()),
                );
            }
        }

        for (observer, view) in snapshot.owed_views() {
            let mut names = BTreeSet::new();
            for name in view.live_members().filter_map(|id| view.grant(&id).name) {
                if let Some(name) = names.replace(name) {
                    findings.violation(
                        Some(observer),
                        format!("member {observer} sees two live members named {name}"),
                    );
                }
            }
        }
    }
}

/// No problem outlasts its cause by more than [`PROBLEM_BOUND`].
#[derive(Debug)]
struct ProblemsEnd;

impl Invariant for ProblemsEnd {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for (member, _) in snapshot.owed() {
            for open in snapshot.world.problems(member) {
                findings.violation(
                    Some(member),
                    format!("member {member} still reports: {}", open.problem),
                );
            }
        }
    }

    fn premises(&self) -> &'static [Premise] {
        CAUSES_ENDED
    }

    fn final_premises(&self) -> &'static [Premise] {
        CAUSES_ENDED
    }
}

/// After the faults, the operator's commands work, and certificates are renewed in time.
#[derive(Debug, Default)]
struct StillOperable {
    /// Number of refusals that have been judged.
    judged: usize,
    /// The members whose certificate was not on their disk a second ago. The write may have been in
    /// progress.
    unsaved: BTreeSet<usize>,
}

impl Invariant for StillOperable {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let refusals = &snapshot.truth.ledger.refusals;
        for (calm, error) in
            refusals[self.judged..].iter().filter(|(calm, _)| *calm >= IDENTITY_BOUND)
        {
            findings.violation(
                None,
                format!("{} s after the last fault, the CA refuses: {error}", calm.as_secs()),
            );
        }
        self.judged = refusals.len();

        let was_unsaved = core::mem::take(&mut self.unsaved);
        if !snapshot.meets(CALM) {
            return;
        }
        for (member, view) in snapshot.owed_views() {
            if !snapshot.world.has_saved_certificate(member, view.own_certificate().der()) {
                self.unsaved.insert(member);
                if was_unsaved.contains(&member) {
                    findings.violation(
                        Some(member),
                        format!("member {member} has not saved its certificate"),
                    );
                }
            }

            if view.own_certificate().not_after < snapshot.world.wall() {
                findings.violation(
                    Some(member),
                    format!("the certificate of member {member} has expired"),
                );
            }
        }
    }

    fn premises(&self) -> &'static [Premise] {
        &[]
    }

    fn final_premises(&self) -> &'static [Premise] {
        CALM
    }
}
