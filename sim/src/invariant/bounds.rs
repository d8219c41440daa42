//! All queues and memories of a member stay within their limits, no matter what its peers send (R11). It
//! checks 64 members per second, in turn.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;

/// How many members per second.
const PER_LOOK: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Bounds;

impl Invariant for Bounds {
    fn name(&self) -> &'static str {
        "bounds"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for member in snapshot.turn(PER_LOOK) {
            let Some(view) = snapshot.correct_view(member) else { continue };
            for (what, held, max) in view.load().each() {
                if held > max {
                    findings
                        .violation(Some(member), format!("{member} holds {held} {what}, more than {max}"));
                }
            }
        }
    }
}
