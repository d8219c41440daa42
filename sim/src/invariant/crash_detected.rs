//! The speed of the rings (R36): a crashed member is down in every correct view within the
//! detection bound, and does not reappear (R1, R6). This assumes that on some enabled ring, its
//! closest predecessor that cannot be skipped is correct, and that throughout the bound this
//! monitor and the observer were running and could
//! [talk](crate::world::ConditionHistory::could_talk).
//!
//! Without such a monitor, only the [audit bound](super::audit_bound) applies.
//!
//! A member that left or was revoked needs no monitor. During a partition, a revocation only
//! applies on the sides that have the revocation list (R18).
//!
//! If the scenario limits CPU time, the bound grows with the slowdown. It also grows if the scenario
//! has delayed the packets of the crashed member or the observer, but not for any other delay (R25).

use super::{
    Findings, Invariant, Premise, overdue::Overdue, premises::PAIRS_CAN_TALK, ring_order::RingOrder,
};
use crate::world::snapshot::{MemberFacts, WorldSnapshot};
use ifrit_core::Mono;

#[derive(Debug, Default)]
pub(super) struct CrashDetected {
    overdue: Overdue,
    ring_order: RingOrder,
}

impl Invariant for CrashDetected {
    fn premises(&self) -> &'static [Premise] {
        PAIRS_CAN_TALK
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let truth = snapshot.truth;
        let has_crashed = |subject: usize| truth.facts[subject].crashed.is_some();
        // A member whose departure nobody hears of is detected like a crash, once its process has
        // exited.
        let bound = |observer: usize, subject: usize| match truth.facts[subject].crashed {
            Some(at) => {
                snapshot.params.detection * truth.cpu_slowdown
                    + truth.late_allowance([observer, subject], snapshot.params, at)
            }
            None => snapshot.bound(),
        };
        let is_overdue = |observer, subject: usize, live_for| {
            let since = snapshot.now() - bound(observer, subject);
            // A generation that begins and ends between two checks is not seen, but its crash
            // starts the bound again.
            live_for > bound(observer, subject)
                && truth.facts[subject].crashed.is_none_or(|crashed| crashed < since)
                && truth.is_awake(observer, since)
                && (!has_crashed(subject)
                    || is_monitored(
                        self.ring_order.fill(snapshot),
                        snapshot,
                        observer,
                        subject,
                        since,
                    ))
        };

        let gone = snapshot.bits(|fact| fact.started.is_some() && !is_member(fact));
        let still_live = |word: usize, row: u64| gone[word] & row;
        let can_learn = |observer, subject| truth.can_detect_departure(observer, subject);

        for (observer, subject) in self.overdue.update(snapshot, still_live, can_learn, is_overdue)
        {
            let detail = format!(
                "member {observer} still sees member {subject} as live more than {:?} after it departed",
                bound(observer, subject)
            );
            findings.pair(observer, subject, detail);
        }
    }
}

fn is_member(fact: &MemberFacts) -> bool {
    fact.is_running() && fact.left.is_none()
}

/// Returns `true` if `subject` has had a monitor that could inform `observer` ever since `since`.
fn is_monitored(
    order: &RingOrder,
    snapshot: &WorldSnapshot<'_>,
    observer: usize,
    subject: usize,
    since: Mono,
) -> bool {
    let WorldSnapshot { world, truth, .. } = *snapshot;
    let Some(entry) = world.sees(observer, subject) else { return true };

    // A predecessor that is gone delays the next one until its own departure has been detected.
    let local_since = world.clocks(observer).mono - snapshot.now().since(since);
    let is_skipped = |member: usize| {
        !(is_member(&truth.facts[member]) && truth.connected(observer, member))
            && world
                .sees(observer, member)
                .is_none_or(|seen| !seen.state.is_live() && seen.since <= local_since)
    };

    let monitor = |ring| order.before(ring, subject).find(|member| !is_skipped(*member));
    let mut monitors = entry.mask.rings().filter_map(monitor);
    let is_reliable = |monitor| {
        truth.is_awake(monitor, since) && truth.history.could_talk(monitor, observer, since)
    };
    monitors.any(is_reliable)
}
