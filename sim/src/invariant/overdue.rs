//! Pairs of an observer and a subject that are wrong, and for how long.

use crate::world::snapshot::Snapshot;
use core::time::Duration;
use ifrit_core::time::Mono;
use std::collections::BTreeMap;

/// The most wrong pairs that are tracked at a time.
const PAIRS: usize = 100_000;

/// Wrong pairs, and when each was first seen.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    since: BTreeMap<(usize, usize), Mono>,
}

impl Overdue {
    /// Tracks the wrong pairs of healthy joined observers. `wrong` returns the subjects about which an
    /// observer is wrong, one bit each. The time of a pair starts again if one of them is disturbed, or if a
    /// partition is between them. Returns each pair once when it has been wrong for longer than `bound`.
    pub(super) fn look(
        &mut self,
        snapshot: &Snapshot<'_>,
        bound: Duration,
        wrong: impl Fn(usize, usize, u64) -> u64,
        counts: impl Fn(usize, usize) -> bool,
    ) -> Vec<(usize, usize)> {
        let now = snapshot.now();
        let mut since = BTreeMap::new();
        let mut over = Vec::new();
        for observer in (0..snapshot.world.len()).filter(|observer| is_joined(snapshot, *observer)) {
            for (word, bits) in snapshot.views.row(observer).iter().enumerate() {
                let mut left = wrong(observer, word, *bits);
                while left != 0 && since.len() < PAIRS {
                    let subject = word * 64 + left.trailing_zeros() as usize;
                    left &= left - 1;
                    if subject == observer || !counts(observer, subject) {
                        continue;
                    }
                    let first = self.since.get(&(observer, subject)).copied().unwrap_or(now);
                    if first != Mono::NEVER && now.since(first) > bound {
                        over.push((observer, subject));
                        since.insert((observer, subject), Mono::NEVER);
                    } else {
                        since.insert((observer, subject), first);
                    }
                }
            }
        }
        self.since = since;
        over
    }

    /// The time of a pair starts again, because it was excused.
    pub(super) fn forget(&mut self, observer: usize, subject: usize) {
        self.since.remove(&(observer, subject));
    }
}

/// A healthy member that is joined and awake.
fn is_joined(snapshot: &Snapshot<'_>, member: usize) -> bool {
    snapshot.truth.is_healthy(member, snapshot.now())
        && snapshot.truth.facts[member].paused <= snapshot.now()
        && snapshot.view(member).is_some_and(|view| view.joined())
}
