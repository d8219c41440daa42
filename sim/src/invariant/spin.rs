//! An idle member does not repeatedly request an immediate wakeup, which would consume an entire
//! CPU core.

use super::{Findings, Invariant, Premise};
use crate::world::snapshot::WorldSnapshot;
use std::collections::BTreeSet;

/// Number of consecutive idle wakeups that indicates a busy loop. Two can occur legitimately if two
/// deadlines are close together.
const SPIN_THRESHOLD: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct Spin {
    /// Members already reported, so that each is reported only once.
    reported: BTreeSet<usize>,
}

impl Invariant for Spin {
    fn premises(&self) -> &'static [Premise] {
        &[]
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for member in 0..snapshot.world.len() {
            let wakeups = snapshot.world.idle_wakeups(member);
            let is_spinning = wakeups >= SPIN_THRESHOLD && snapshot.truth.facts[member].correct;
            if is_spinning && self.reported.insert(member) {
                let detail = format!(
                    "member {member} requested {wakeups} consecutive wakeups with nothing to do"
                );
                findings.violation(Some(member), detail);
            }
        }
    }
}
