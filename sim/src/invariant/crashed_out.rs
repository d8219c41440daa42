//! A member that crashed, left or was revoked is live in no correct view once the bound has passed, and does
//! not come back (R5, R6, R14). A revocation counts only on sides of a partition that have the CA's list.
//!
//! The bound needs one healthy monitor that stays. If all monitors crashed too, stood still or were replaced by
//! newcomers, the next ones start from the beginning, and so does the time. Byzantine monitors on all enabled rings are
//! no such excuse, unless there are more Byzantine members than the cluster tolerates.

use super::{Findings, Invariant, overdue::Overdue, ring_order::RingOrder};
use crate::world::snapshot::{MemberFacts, Snapshot};
use ifrit_core::time::Mono;

#[derive(Debug, Default)]
pub(super) struct CrashedOut {
    overdue: Overdue,
    ring_order: RingOrder,
}

impl Invariant for CrashedOut {
    fn name(&self) -> &'static str {
        "crashed-out"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let mut gone = vec![0u64; snapshot.world.len().div_ceil(64)];
        for (subject, _) in snapshot.truth.facts.iter().enumerate().filter(|(_, fact)| is_gone(fact)) {
            gone[subject / 64] |= 1 << (subject % 64);
        }
        if gone.iter().all(|word| *word == 0) {
            // The member is back. If it goes again, its time starts again.
            self.overdue = Overdue::default();
            return;
        }
        let present = |_, word: usize, row: u64| gone[word] & row;
        let hears = |observer, subject| snapshot.truth.hears_of(observer, subject);
        for (observer, subject) in self.overdue.look(snapshot, snapshot.bound(), present, hears) {
            let has_crashed = snapshot.truth.facts[subject].crashed.is_some();
            if has_crashed && !is_watched(self.ring_order.fill(snapshot), snapshot, observer, subject) {
                self.overdue.forget(observer, subject);
                continue;
            }
            let detail = format!(
                "{observer} holds {subject} live, which is gone for more than {:?}",
                snapshot.bound()
            );
            findings.violation(Some(subject), detail);
        }
    }
}

fn is_gone(fact: &MemberFacts) -> bool {
    fact.started.is_some() && (fact.crashed.is_some() || fact.left.is_some())
}

/// Whether one healthy member has been the subject's monitor during the last bound, on a ring that is enabled in
/// the observer's view, or the protocol should have left it such a monitor.
fn is_watched(order: &RingOrder, snapshot: &Snapshot<'_>, observer: usize, subject: usize) -> bool {
    let (facts, now) = (&snapshot.truth.facts, snapshot.now());
    let is_recent = |at: Mono| now.since(at) <= snapshot.bound();
    let was_there = |member: &usize| {
        let fact = &facts[*member];
        fact.started.is_some() && fact.crashed.or(fact.left).is_none_or(is_recent)
    };
    let stayed = |member: usize| {
        let fact = &facts[member];
        snapshot.truth.is_healthy(member, now)
            && !fact.started.is_some_and(is_recent)
            && !is_recent(fact.paused)
    };
    let held = snapshot.view(observer).and_then(|view| view.member(&snapshot.world.id(subject)));
    let Some(held) = held else { return true };
    let monitors = || held.mask.rings().filter_map(|ring| order.before(ring, subject).find(was_there));
    let is_tolerated = || {
        let present = (0..facts.len()).filter(|member| *member == subject || was_there(member));
        let attackers = present.clone().filter(|member| !facts[*member].correct).count();
        attackers <= snapshot.world.pki().params().tolerated_liars(present.count() as u32) as usize
    };
    monitors().any(stayed) || monitors().all(|monitor| !facts[monitor].correct) && is_tolerated()
}
