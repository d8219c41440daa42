//! Tracks how long each observer has had a wrong view of a subject.

use crate::world::snapshot::Snapshot;
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// Maximum number of mismatched pairs tracked at a time.
const PAIRS_MAX: usize = 100_000;

/// Observer-subject pairs for which the view is wrong, with the time each was first seen.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    since: BTreeMap<(usize, usize), Mono>,
}

impl Overdue {
    /// Updates the mismatched pairs for all healthy, joined observers. `wrong` returns a bitmask of
    /// the subjects for which an observer's view is wrong. A pair's timer is reset if either member
    /// is disturbed or a partition separates them. Each pair is returned once, when it has been
    /// wrong for longer than `bound`.
    pub(super) fn update(
        &mut self,
        snapshot: &Snapshot<'_>,
        bound: Duration,
        wrong: impl Fn(usize, usize, u64) -> u64,
        is_eligible: impl Fn(usize, usize) -> bool,
    ) -> Vec<(usize, usize)> {
        let now = snapshot.now();
        let mut since = BTreeMap::new();
        let mut overdue = Vec::new();
        for observer in (0..snapshot.world.len()).filter(|observer| is_joined(snapshot, *observer))
        {
            for (word, bits) in snapshot.views.row(observer).iter().enumerate() {
                let mut remaining = wrong(observer, word, *bits);
                while remaining != 0 && since.len() < PAIRS_MAX {
                    let subject = word * 64 + remaining.trailing_zeros() as usize;
                    remaining &= remaining - 1;
                    if subject == observer || !is_eligible(observer, subject) {
                        continue;
                    }
                    let first = self.since.get(&(observer, subject)).copied().unwrap_or(now);
                    if first != Mono::NEVER && now.since(first) > bound {
                        overdue.push((observer, subject));
                        since.insert((observer, subject), Mono::NEVER);
                    } else {
                        since.insert((observer, subject), first);
                    }
                }
            }
        }
        self.since = since;
        overdue
    }

    /// Resets the timer of a pair whose mismatch was excused.
    pub(super) fn reset(&mut self, observer: usize, subject: usize) {
        self.since.remove(&(observer, subject));
    }
}

/// Returns `true` if `member` is healthy, joined and not paused.
fn is_joined(snapshot: &Snapshot<'_>, member: usize) -> bool {
    snapshot.truth.is_healthy(member, snapshot.now())
        && snapshot.truth.facts[member].paused_until <= snapshot.now()
        && snapshot.view(member).is_some_and(|view| view.joined())
}
