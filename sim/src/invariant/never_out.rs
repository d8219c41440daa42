//! A correct connected member is never missing from the live members of a correct view for longer than the
//! bound (R17).

use super::{
    Findings, Invariant,
    lost::{Acquaintances, is_confirmed, is_lost},
    overdue::Overdue,
};
use crate::world::snapshot::Snapshot;
use ifrit_core::{certificate::Certificate, time::Mono, view::State};

#[derive(Debug, Default)]
pub(super) struct NeverOut {
    overdue: Overdue,
}

impl Invariant for NeverOut {
    fn name(&self) -> &'static str {
        "never-out"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let now = snapshot.now();
        let mut expected = vec![0u64; snapshot.world.len().div_ceil(64)];
        // The time of a degraded member starts when it is no longer degraded.
        let counts =
            |subject: &usize| snapshot.truth.is_healthy(*subject, now) && !is_degraded(snapshot, *subject);
        for subject in (0..snapshot.world.len()).filter(counts) {
            expected[subject / 64] |= 1 << (subject % 64);
        }
        let missing = |_, word: usize, row: u64| expected[word] & !row;
        let connected =
            |observer, subject| snapshot.truth.connected(observer, subject) && !is_lost(snapshot, subject);
        let over = self.overdue.look(snapshot, snapshot.bound(), missing, connected);
        let groups = (!over.is_empty()).then(|| Acquaintances::of(snapshot));
        for (observer, subject) in over {
            let sure = is_confirmed(snapshot, observer) && is_confirmed(snapshot, subject);
            if !sure && groups.as_ref().is_some_and(|groups| groups.are_apart(observer, subject)) {
                self.overdue.forget(observer, subject);
            } else if !is_expiring(snapshot, subject) {
                let state = snapshot.world.sees(observer, subject).map(|view| view.state);
                let detail =
                    format!("{observer} holds {subject} out for more than {:?}: {state:?}", snapshot.bound());
                findings.violation(Some(subject), detail);
            }
        }
    }
}

/// Whether the member reports itself as degraded, and is in its probation after a disturbance (R8).
fn is_degraded(snapshot: &Snapshot<'_>, member: usize) -> bool {
    let own = || snapshot.world.sees(member, member).map(|view| view.state);
    let fact = &snapshot.truth.facts[member];
    fact.trouble.max(fact.cut) != Mono(0) && own() == Some(State::Degraded)
}

/// Whether its certificate has expired by any clock within the allowance.
fn is_expiring(snapshot: &Snapshot<'_>, member: usize) -> bool {
    let certificate = Certificate::parse(snapshot.world.certificate(member), snapshot.world.pki().root());
    let wall = snapshot.world.wall() + snapshot.params.allowance;
    certificate.is_ok_and(|certificate| certificate.not_after <= wall)
}
