//! A member's queues and caches stay within their limits, regardless of what its peers send (R23).
//! Checks 64 members per second, round-robin.

use super::{Findings, Invariant, Premise};
use crate::world::snapshot::WorldSnapshot;

const MEMBERS_PER_SECOND: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Bounds;

impl Invariant for Bounds {
    fn premises(&self) -> &'static [Premise] {
        &[]
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for member in snapshot.round_robin(MEMBERS_PER_SECOND) {
            let Some(view) = snapshot.correct_view(member) else { continue };
            for (name, count, max) in view.load().each() {
                if count > max {
                    findings.violation(
                        Some(member),
                        format!(
                            "member {member} stores {count} {name}, exceeding the limit of {max}"
                        ),
                    );
                }
            }
        }
    }
}
