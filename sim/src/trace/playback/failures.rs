//! Groups the failed calls of each pair of members by time.

use super::Failures;
use crate::{
    numbers,
    run::{Completion, Operation},
};
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// Longest time between two failures of one group.
const GAP_MS: u64 = 5_000;
/// Maximum number of groups, which take about 100 bytes each. A split of 100 clients causes 5,000.
const GROUPS_MAX: usize = 6_000;

#[derive(Debug, Default)]
pub(super) struct FailureLog {
    groups: Vec<Failures>,
    /// Per operation, sender and recipient, the index of the latest group.
    latest: BTreeMap<(Operation, usize, Option<usize>), usize>,
    /// Number of failures for which there was no room.
    omitted: usize,
}

impl FailureLog {
    pub(super) fn add(&mut self, completion: &Completion, origin: Mono) {
        let Completion { operation, from, to, began, ended, ref result } = *completion;
        let Err(failure) = result else { return };
        let [from_ms, until_ms] = [began, ended].map(|at| at.since(origin).as_millis() as u64);

        let key = (operation, from, to);
        let latest = self.latest.get(&key).map(|index| &mut self.groups[*index]);
        if let Some(group) = latest.filter(|group| from_ms <= group.until_ms + GAP_MS) {
            group.from_ms = group.from_ms.min(from_ms);
            group.until_ms = until_ms;
            *group.errors.entry(failure.error).or_default() += 1;
        } else if self.groups.len() < GROUPS_MAX {
            let errors = [(failure.error, 1)].into();
            self.latest.insert(key, self.groups.len());
            self.groups.push(Failures { operation, from, to, from_ms, until_ms, errors });
        } else {
            self.omitted += 1;
        }
    }

    pub(super) fn finish(self, caveats: &mut Vec<String>) -> Vec<Failures> {
        if self.omitted > 0 {
            let omitted = numbers::plural(self.omitted, "later failure");
            caveats.push(format!(
                "To keep the page small, the replay omits {omitted}. The totals and charts are complete."
            ));
        }
        self.groups
    }
}
