//! Each member dials another at most once per 5 s (R12); as a seed it may be dialled besides. So no Byzantine
//! note can direct many packets at one member. It checks every ten seconds.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use ifrit_core::{limits::DIAL_WAIT_MIN, time::Mono};
use std::collections::BTreeMap;

/// Seconds between two checks.
const EVERY: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Dials {
    at: Mono,
    before: BTreeMap<(usize, usize), u64>,
}

impl Invariant for Dials {
    fn name(&self) -> &'static str {
        "dials"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let span = snapshot.now().since(self.at);
        if span.as_secs() < EVERY {
            return;
        }
        // One more was due at the beginning, and one more is allowed after a handshake from the other side.
        let allowed = span.as_secs().div_ceil(DIAL_WAIT_MIN.as_secs()) + 2;
        for (pair, dials) in snapshot.world.all_dials() {
            let before = self.before.insert(*pair, *dials).unwrap_or(0);
            let (from, to) = *pair;
            let restarted = snapshot.truth.facts[from].started.is_some_and(|started| started >= self.at);
            if dials - before > allowed && !restarted && snapshot.truth.facts[from].correct {
                findings.violation(
                    Some(from),
                    format!("{from} dialled {to} {} times in {span:?}", dials - before),
                );
            }
        }
        self.at = snapshot.now();
    }
}
