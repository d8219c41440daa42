//! A correct member is not missing from the view of a correct observer for longer than the bound
//! (R36, R13), provided that:
//!
//! - the two could [talk](crate::world::ConditionHistory::could_talk) throughout, and for one
//!   detection bound before, in which a healed network reconnects;
//! - the member's certificate is valid on the observer's clock (R18);
//! - a chain of correct contacts connects them (R9).
//!
//! If the scenario limits CPU time, the bound grows with the slowdown (R25).

use super::{
    Findings, Invariant, Premise,
    lost::{are_unknown_to_each_other, is_lost},
    overdue::Overdue,
    premises::PAIRS_CAN_TALK,
};
use crate::world::snapshot::{MemberFacts, WorldSnapshot};

#[derive(Debug, Default)]
pub(super) struct StaysListed {
    overdue: Overdue,
}

impl Invariant for StaysListed {
    fn premises(&self) -> &'static [Premise] {
        PAIRS_CAN_TALK
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let WorldSnapshot { world, truth, .. } = *snapshot;
        let bound = snapshot.bound() * truth.cpu_slowdown;

        let present = snapshot.bits(MemberFacts::is_present);
        let missing = |word: usize, row: u64| present[word] & !row;
        let counts = |observer, subject: usize| {
            truth.connected(observer, subject)
                && truth.facts[subject].expires.is_none_or(|at| world.clocks(observer).wall < at)
                && !is_lost(snapshot, subject)
        };

        let mut components = None;
        let is_overdue = |observer, subject, missing_for| {
            missing_for > bound
                && truth.history.could_talk(observer, subject, snapshot.now() - bound - truth.grace)
                && !are_unknown_to_each_other(snapshot, &mut components, observer, subject)
        };

        for (observer, subject) in self.overdue.update(snapshot, missing, counts, is_overdue) {
            let detail = format!(
                "member {observer} has not seen member {subject} as live for more than {bound:?}"
            );
            findings.pair(observer, subject, detail);
        }
    }
}
