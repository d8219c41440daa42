//! Broadcasts that fit their links are current again after a fault: within the settling time, plus
//! the time that the backlog needs on the links' spare capacity. By then, no member has received
//! more than [`COPIES_MAX`] copies of each, on average.
//!
//! They fit if they need at most [`USABLE`] of each link, although each may cross it once for every
//! member on its far side. Any other load counts as a fault, because it takes an unknown share.

use super::{
    Findings, Invariant, Premise,
    premises::{FILLS_QUEUES, Grace, STABLE_IDENTITIES},
};
use crate::world::{
    loads::{CallKind, Flow},
    snapshot::WorldSnapshot,
};
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::BTreeSet;

/// The part of a link that is left after headers, acknowledgements and the membership protocol.
const USABLE: f64 = 0.7;
/// Bytes that each copy of a broadcast needs for its signature, announcements and request.
const OVERHEAD: usize = 700;
/// Age up to which a broadcast is current, in gossip times. It covers a few lost packets, and a
/// large broadcast on a narrow link.
const CURRENT_GOSSIP_TIMES: u32 = 8;
/// Copies of each broadcast that a member may receive, on average.
const COPIES_MAX: f64 = 1.2;

const PREMISES: &[Premise] =
    &[STABLE_IDENTITIES, Premise::after(FILLS_QUEUES, Grace::Fixed(Duration::from_secs(1)))];

#[derive(Debug, Default)]
pub(super) struct CatchesUp {
    /// The time from which all members must be current, or `None` during a fault.
    due: Option<Mono>,
    has_checked: bool,
    reported: BTreeSet<usize>,
}

impl Invariant for CatchesUp {
    fn premises(&self) -> &'static [Premise] {
        PREMISES
    }

    fn is_relevant(&self, snapshot: &WorldSnapshot<'_>) -> bool {
        snapshot.world.loads.broadcasts.sent() > 0
    }

    fn lacked(&self, _: &WorldSnapshot<'_>) -> Option<&'static str> {
        (!self.has_checked).then_some("time to catch up, on links that fit the load")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let now = snapshot.now();
        if snapshot.world.loads.broadcasts.sent() == 0 {
            return;
        }

        let Some(spare) = spare_rate(snapshot).filter(|_| snapshot.meets(PREMISES)) else {
            self.due = None;
            return;
        };

        let due = *self.due.get_or_insert_with(|| {
            let sizes = snapshot.broadcast_backlogs().map(|(_, it)| it.bytes + it.count * OVERHEAD);
            let backlog = Duration::from_secs_f64(sizes.max().unwrap_or(0) as f64 / spare);
            now + snapshot.truth.settling_time + backlog
        });
        if now < due {
            return;
        }

        if !std::mem::replace(&mut self.has_checked, true) {
            check_copies(snapshot, findings);
        }
        for (member, backlog) in snapshot.broadcast_backlogs() {
            let age = backlog.oldest.map_or(Duration::ZERO, |sent| now.since(sent));
            let is_late = age > snapshot.params.gossip_time * CURRENT_GOSSIP_TIMES;
            if is_late && self.reported.insert(member) {
                let count = backlog.count;
                let detail =
                    format!("member {member} lacks {count} broadcasts, up to {age:.1?} old");
                findings.violation(Some(member), detail);
            }
        }
    }
}

/// Each neighbour may send one duplicate before its debt counts, which matters in a short series.
fn check_copies(snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
    let log = &snapshot.world.loads.broadcasts;
    for (member, duplicates) in log.duplicates() {
        let delivered = log.deliveries.iter().filter(|(to, _)| *to == member).count();
        let allowed = (COPIES_MAX - 1.0) * delivered as f64 + snapshot.world.len() as f64;

        if duplicates as f64 > allowed && snapshot.truth.facts[member].correct {
            let detail = format!(
                "member {member} has received {duplicates} duplicates of {delivered} broadcasts"
            );
            findings.violation(Some(member), detail);
        }
    }
}

/// Returns the bytes per second by which each member can catch up, or `None` if the loads do not
/// fit.
fn spare_rate(snapshot: &WorldSnapshot<'_>) -> Option<f64> {
    let is_active =
        |flow: &&Flow| snapshot.now() <= flow.began + flow.load.span + flow.load.timeout;

    let mut demand = 0.0;
    for Flow { load, .. } in snapshot.world.loads.flows.iter().filter(is_active) {
        if load.call != CallKind::Broadcast {
            return None;
        }
        demand += (load.concurrency * (load.bytes + OVERHEAD)) as f64 / load.interval.as_secs_f64();
    }

    let links = snapshot.world.net.limited_links(snapshot.world.len());
    let share = links.map(|link| USABLE * link.rate as f64 / link.receivers.max(1) as f64);
    let spare = share.fold(f64::MAX, f64::min) - demand;
    (spare > 0.0).then_some(spare)
}
