//! A correct member is not missing from the view of a correct observer for longer than the bound
//! (R17, R30), provided that:
//!
//! - the two could [talk](crate::world::History::could_talk) throughout, and for one detection
//!   bound before, in which a healed network reconnects;
//! - the member's certificate is valid on the observer's clock (R14);
//! - a chain of correct contacts connects them (R16).
//!
//! A member that the observer has reported down repeatedly may be held back for longer (R31).

use super::{
    Findings, Invariant,
    lost::{are_strangers, is_lost},
    overdue::Overdue,
};
use crate::world::{
    Observation,
    snapshot::{MemberFacts, Snapshot, Views},
};
use core::time::Duration;
use ifrit_core::{Notification, RecoveryPolicy};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct StaysListed {
    overdue: Overdue,
    /// Per observer, the subjects that it has reported down in their current run.
    removed: Option<Views>,
    /// Per observer and subject, the probation that the last removal may have caused.
    holds: BTreeMap<(usize, usize), Duration>,
}

impl Invariant for StaysListed {
    fn on_notice(&mut self, snapshot: &Snapshot<'_>, seen: &Observation, _: &mut Findings) {
        let Some(subject) = seen.notice.subject().and_then(|id| snapshot.world.find(&id)) else {
            return;
        };
        let removed = self.removed.get_or_insert_with(|| Views::new(snapshot.world.len()));
        match seen.notice {
            Notification::Down { .. } if !removed.set(seen.observer, subject, true, seen.at) => {
                let hold = self.holds.entry((seen.observer, subject)).or_default();
                let RecoveryPolicy { first, longest } = RecoveryPolicy::default();
                *hold = (*hold * 2).clamp(first, longest);
            }
            Notification::Restarted { .. } => {
                removed.set(seen.observer, subject, false, seen.at);
                self.holds.remove(&(seen.observer, subject));
            }
            _ => {}
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let (world, truth) = (snapshot.world, snapshot.truth);
        let present = snapshot.bits(MemberFacts::is_present);
        let counts = |observer, subject: usize| {
            truth.connected(observer, subject)
                && truth.facts[subject].expires.is_none_or(|at| world.clocks(observer).wall < at)
                && !is_lost(snapshot, subject)
        };
        let mut components = None;
        let is_overdue = |observer, subject, missing_for| {
            let hold = self.holds.get(&(observer, subject)).copied().unwrap_or_default();
            let bound = snapshot.bound() * truth.slowdown + hold;
            missing_for > bound
                && truth.history.could_talk(observer, subject, snapshot.now() - bound - truth.grace)
                && !are_strangers(snapshot, &mut components, observer, subject)
        };
        let missing = |word: usize, row: u64| present[word] & !row;
        for (observer, subject) in self.overdue.update(snapshot, missing, counts, is_overdue) {
            let state = world.sees(observer, subject).map(|view| view.state);
            let detail = format!(
                "{observer} has not considered {subject} live for more than {:?}: {state:?}",
                snapshot.bound() * truth.slowdown
            );
            findings.violation(Some(subject), detail);
        }
    }
}
