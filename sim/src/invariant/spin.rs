//! A member that wakes with nothing to do does not ask to wake at once again and again. It would use a whole
//! processor.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use std::collections::BTreeSet;

/// This many in a row are no accident. Two can happen, if two deadlines are close together.
const IN_A_ROW: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct Spin(BTreeSet<usize>);

impl Invariant for Spin {
    fn name(&self) -> &'static str {
        "spin"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for member in 0..snapshot.world.len() {
            let turns = snapshot.world.idle_wakeups(member);
            if turns >= IN_A_ROW && snapshot.truth.facts[member].correct && self.0.insert(member) {
                let detail =
                    format!("{member} woke {turns} times in a row for nothing, each time at its own wish");
                findings.violation(Some(member), detail);
            }
        }
    }
}
