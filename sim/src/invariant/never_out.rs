//! A correct, connected member is never absent from the live set of a correct view for longer than
//! the detection bound (R17).

use super::{
    Findings, Invariant,
    lost::{Components, is_confirmed, is_lost},
    overdue::Overdue,
};
use crate::world::snapshot::Snapshot;
use ifrit_core::certificate::Certificate;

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
        let is_eligible = |subject: &usize| snapshot.truth.is_healthy(*subject, now);
        for subject in (0..snapshot.world.len()).filter(is_eligible) {
            expected[subject / 64] |= 1 << (subject % 64);
        }
        let missing = |_, word: usize, row: u64| expected[word] & !row;
        let connected = |observer, subject| {
            snapshot.truth.connected(observer, subject) && !is_lost(snapshot, subject)
        };
        let overdue = self.overdue.update(snapshot, snapshot.bound(), missing, connected);
        let groups = (!overdue.is_empty()).then(|| Components::of(snapshot));
        for (observer, subject) in overdue {
            let both_confirmed =
                is_confirmed(snapshot, observer) && is_confirmed(snapshot, subject);
            if !both_confirmed
                && groups.as_ref().is_some_and(|groups| groups.are_disconnected(observer, subject))
            {
                self.overdue.reset(observer, subject);
            } else if !is_expiring(snapshot, subject) {
                let state = snapshot.world.sees(observer, subject).map(|view| view.state);
                let detail = format!(
                    "{observer} has not considered {subject} live for more than {:?}: {state:?}",
                    snapshot.bound()
                );
                findings.violation(Some(subject), detail);
            }
        }
    }
}

/// Returns `true` if the certificate of `member` may have expired, allowing for the maximum clock
/// skew.
fn is_expiring(snapshot: &Snapshot<'_>, member: usize) -> bool {
    let certificate =
        Certificate::parse(snapshot.world.certificate(member), snapshot.world.pki().root());
    let wall = snapshot.world.wall() + snapshot.params.max_clock_skew;
    certificate.is_ok_and(|certificate| certificate.not_after <= wall)
}
