//! A member that crashed, left or was revoked is not live in any correct view once the detection
//! bound has elapsed, and does not reappear (R5, R6, R14). During a partition, a revocation only
//! applies on the sides that have the revocation list.
//!
//! The bound assumes one continuously healthy monitor. If all monitors also crashed, stalled or
//! were replaced by newcomers, their replacements start from scratch and the timer is reset.
//! Byzantine monitors on all enabled rings do not excuse a violation, unless there are more
//! Byzantine members than the cluster tolerates.

use super::{Findings, Invariant, overdue::Overdue, ring_order::RingOrder};
use crate::world::snapshot::{MemberFacts, Snapshot};
use ifrit_core::Mono;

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
        for (subject, _) in
            snapshot.truth.facts.iter().enumerate().filter(|(_, fact)| is_gone(fact))
        {
            gone[subject / 64] |= 1 << (subject % 64);
        }
        if gone.iter().all(|word| *word == 0) {
            // No member is currently gone. Reset the timers in case one departs again.
            self.overdue = Overdue::default();
            return;
        }
        let present = |_, word: usize, row: u64| gone[word] & row;
        let can_learn = |observer, subject| snapshot.truth.can_detect_departure(observer, subject);
        for (observer, subject) in
            self.overdue.update(snapshot, snapshot.bound(), present, can_learn)
        {
            let has_crashed = snapshot.truth.facts[subject].crashed.is_some();
            if has_crashed
                && !is_monitored(self.ring_order.fill(snapshot), snapshot, observer, subject)
            {
                self.overdue.reset(observer, subject);
                continue;
            }
            let detail = format!(
                "{observer} still considers {subject} live more than {:?} after it departed",
                snapshot.bound()
            );
            findings.violation(Some(subject), detail);
        }
    }
}

fn is_gone(fact: &MemberFacts) -> bool {
    fact.started.is_some() && (fact.crashed.is_some() || fact.left.is_some())
}

/// Returns `true` if a healthy member has monitored `subject` for the whole detection bound on a
/// ring that is enabled in the observer's view, or if the protocol should have guaranteed such a
/// monitor.
fn is_monitored(
    order: &RingOrder,
    snapshot: &Snapshot<'_>,
    observer: usize,
    subject: usize,
) -> bool {
    let (facts, now) = (&snapshot.truth.facts, snapshot.now());
    let is_recent = |at: Mono| now.since(at) <= snapshot.bound();
    let was_present = |member: &usize| {
        let fact = &facts[*member];
        fact.started.is_some() && fact.crashed.or(fact.left).is_none_or(is_recent)
    };
    let stayed = |member: usize| {
        let fact = &facts[member];
        snapshot.truth.is_healthy(member, now)
            && !fact.started.is_some_and(is_recent)
            && !is_recent(fact.paused_until)
    };
    let entry = snapshot.view(observer).and_then(|view| view.member(&snapshot.world.id(subject)));
    let Some(entry) = entry else { return true };
    let monitors =
        || entry.mask.rings().filter_map(|ring| order.before(ring, subject).find(was_present));
    let is_tolerated = || {
        let present = (0..facts.len()).filter(|member| *member == subject || was_present(member));
        let attackers = present.clone().filter(|member| !facts[*member].correct).count();
        attackers
            <= snapshot.world.pki().params().tolerated_byzantine(present.count() as u32) as usize
    };
    monitors().any(stayed) || monitors().all(|monitor| !facts[monitor].correct) && is_tolerated()
}
