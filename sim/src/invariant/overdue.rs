//! Tracks how long each observer has had a wrong view of a subject.

use crate::world::snapshot::WorldSnapshot;
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// Maximum number of mismatched pairs tracked at a time.
const PAIRS_MAX: usize = 100_000;

/// Observer-subject pairs for which the view is wrong, with the time each was first seen, or
/// [`Mono::NEVER`] once it has been returned.
#[derive(Debug, Default)]
pub(super) struct Overdue {
    since: BTreeMap<(usize, usize), Mono>,
}

impl Overdue {
    /// Updates the mismatched pairs for all correct, joined observers. `wrong` maps a word of an
    /// observer's view, and its index, to the subjects whose state is wrong; `counts` can exclude
    /// single pairs. Each pair is returned once, when `is_overdue` accepts the time for which it
    /// has been wrong.
    pub(super) fn update(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        wrong: impl Fn(usize, u64) -> u64,
        counts: impl Fn(usize, usize) -> bool,
        mut is_overdue: impl FnMut(usize, usize, Duration) -> bool,
    ) -> Vec<(usize, usize)> {
        let now = snapshot.now();
        let mut since = BTreeMap::new();
        let mut overdue = Vec::new();

        for (observer, fact) in snapshot.truth.facts.iter().enumerate() {
            if !fact.is_present() || fact.joined.is_none() {
                continue;
            }

            for (word, bits) in snapshot.views.row(observer).iter().enumerate() {
                let mut remaining = wrong(word, *bits);
                while remaining != 0 && since.len() < PAIRS_MAX {
                    // Take the lowest set bit.
                    let subject = word * 64 + remaining.trailing_zeros() as usize;
                    remaining &= remaining - 1;
                    if subject == observer || !counts(observer, subject) {
                        continue;
                    }

                    let mut wrong_since =
                        self.since.get(&(observer, subject)).copied().unwrap_or(now);
                    if wrong_since != Mono::NEVER
                        && is_overdue(observer, subject, now.since(wrong_since))
                    {
                        overdue.push((observer, subject));
                        wrong_since = Mono::NEVER;
                    }
                    since.insert((observer, subject), wrong_since);
                }
            }
        }

        self.since = since;
        overdue
    }
}
