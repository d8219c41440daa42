//! A member starts a dial round to each peer at most once every 5 s (R24), apart from dials to
//! seeds, so a Byzantine note cannot direct a flood of packets at one member. Checked every ten
//! seconds.

use super::{Findings, Invariant};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::{ADDRS_MAX, Mono, internals::DIAL_BACKOFF_MIN};
use std::collections::BTreeMap;

const INTERVAL_SECS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Dials {
    /// Time of the last check.
    checked_at: Mono,
    /// Number of dials at the last check, by dialling and dialled member.
    totals: BTreeMap<(usize, usize), u64>,
}

impl Invariant for Dials {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let span = snapshot.now().since(self.checked_at);
        if span.as_secs() < INTERVAL_SECS {
            return;
        }

        // Allow two extra dials: one already due at the start, and one after an incoming handshake.
        let allowed = span.as_secs().div_ceil(DIAL_BACKOFF_MIN.as_secs()) + 2;
        for (pair, total) in snapshot.world.journal().all_dials() {
            let (from, to) = *pair;
            let before = self.totals.insert(*pair, *total).unwrap_or(0);
            let dials = total - before;

            // A dial round has one dial per address. An attacker may have had more addresses than
            // it has now.
            let addrs = match snapshot.truth.facts[to].correct {
                true => snapshot.world.advertised_addrs(to).len(),
                false => ADDRS_MAX,
            };

            let fact = &snapshot.truth.facts[from];
            let restarted = fact.started.is_some_and(|started| started >= self.checked_at);
            if dials > allowed * addrs as u64 && !restarted && fact.correct {
                let detail = format!("member {from} dialled member {to} {dials} times in {span:?}");
                findings.pair(from, to, detail);
            }
        }

        self.checked_at = snapshot.now();
    }
}
