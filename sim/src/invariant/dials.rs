//! A member dials each peer at most once every 5 s (R12), apart from dials to seeds, so a Byzantine
//! note cannot direct a flood of packets at one member. Checked every ten seconds.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use ifrit_core::{Mono, internals::DIAL_BACKOFF_MIN};
use std::collections::BTreeMap;

const INTERVAL_SECS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Dials {
    at: Mono,
    before: BTreeMap<(usize, usize), u64>,
}

impl Invariant for Dials {
    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let span = snapshot.now().since(self.at);
        if span.as_secs() < INTERVAL_SECS {
            return;
        }
        // Allow two extra dials: one already due at the start, and one after an incoming handshake.
        let allowed = span.as_secs().div_ceil(DIAL_BACKOFF_MIN.as_secs()) + 2;
        for (pair, dials) in snapshot.world.journal().all_dials() {
            let before = self.before.insert(*pair, *dials).unwrap_or(0);
            let (from, to) = *pair;
            let restarted =
                snapshot.truth.facts[from].started.is_some_and(|started| started >= self.at);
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
