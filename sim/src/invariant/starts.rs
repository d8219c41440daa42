//! A member starts unless it is revoked, needs a new invite, or its certificate is not valid on its
//! clock (R18). A member that has not started would otherwise pass for crashed in all other checks.

use super::{Findings, Invariant};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::Mono;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Starts {
    /// The failed starts that have been judged.
    judged: BTreeSet<(usize, Mono)>,
}

impl Invariant for Starts {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for (member, fact) in snapshot.truth.facts.iter().enumerate() {
            let Some(refusal) = fact.refused else { continue };
            if !fact.correct || !self.judged.insert((member, refusal.at)) {
                continue;
            }

            let reason = snapshot.world.start_error(member).unwrap_or("its core refuses to");
            let entry = snapshot.truth.ledger.members.get(member);
            let needs_invite = entry.is_some_and(|entry| entry.needs_invite);

            let excuse = if fact.revoked.is_some() {
                "it has been revoked"
            } else if refusal.has_expired {
                "its certificate has expired"
            } else if refusal.is_skewed {
                "its certificate is not valid on its wrong clock"
            } else if needs_invite && reason.contains("invite") {
                "a fault has voided its invite"
            } else {
                findings
                    .violation(Some(member), format!("member {member} fails to start: {reason}"));
                continue;
            };
            findings.excused(Some(member), format!("member {member} fails to start: {excuse}"));
        }
    }
}
