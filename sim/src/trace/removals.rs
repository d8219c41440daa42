//! Records which members were declared down, by which observers, and whether each removal was
//! justified.

use super::{Removal, Seconds, SubjectState, accusations::AccusationKey};
use std::collections::BTreeMap;

/// Maximum number of removals in a trace.
const REMOVALS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct RemovalLog(BTreeMap<(SubjectState, usize), RemovalEntry>);

#[derive(Debug)]
struct RemovalEntry {
    removal: Removal,
    /// One bit per observer.
    observers: Vec<u64>,
}

/// An observer's report that a member is down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub(super) subject: usize,
    pub(super) epoch: u64,
    /// `None` if the member failed an audit.
    pub(super) accusation: Option<AccusationKey>,
}

impl RemovalLog {
    /// Records that `observer` declared a member down because of the given accusation.
    pub(super) fn down(
        &mut self,
        observer: usize,
        Report { subject, epoch, accusation }: Report,
        was: SubjectState,
        at: Seconds,
    ) {
        let first = || RemovalEntry {
            removal: Removal {
                subject,
                was,
                observers: 0,
                first_s: at,
                last_s: at,
                observer,
                accuser: accusation.map(|key| key.accuser),
                ring: accusation.map(|key| key.ring),
                epoch,
            },
            observers: Vec::new(),
        };

        let entry = self.0.entry((was, subject)).or_insert_with(first);
        entry.removal.last_s = at;

        let word = observer / 64;
        if entry.observers.len() <= word {
            entry.observers.resize(word + 1, 0);
        }
        entry.observers[word] |= 1 << (observer % 64);
    }

    /// Returns the removals, false removals first.
    pub(super) fn finish(self, left_out: &mut Vec<String>) -> Vec<Removal> {
        let total = self.0.len();
        if total > REMOVALS_MAX {
            left_out.push(format!("{} of {total} removed members", total - REMOVALS_MAX));
        }

        let count = |entry: &RemovalEntry| {
            entry.observers.iter().map(|word| word.count_ones() as usize).sum()
        };
        self.0
            .into_values()
            .take(REMOVALS_MAX)
            .map(|entry| Removal { observers: count(&entry), ..entry.removal })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn false_removals_sort_first_and_keep_first_evidence() {
        let mut removals = RemovalLog::default();
        let key = |accuser| Report {
            subject: 5,
            epoch: 9,
            accusation: Some(AccusationKey { accuser, accused: 5, epoch: 9, ring: 1 }),
        };
        removals.down(70, key(2), SubjectState::Gone, Seconds(1000));
        removals.down(70, key(1), SubjectState::Healthy, Seconds(2000));
        removals.down(70, key(3), SubjectState::Healthy, Seconds(3000));
        removals.down(8, key(3), SubjectState::Healthy, Seconds(4000));
        let removals = removals.finish(&mut Vec::new());
        let reported: Vec<_> = removals
            .iter()
            .map(|removal| {
                (
                    removal.was,
                    removal.observers,
                    removal.accuser,
                    removal.first_s.0,
                    removal.last_s.0,
                )
            })
            .collect();
        assert_eq!(
            reported,
            [
                (SubjectState::Healthy, 2, Some(1), 2000, 4000),
                (SubjectState::Gone, 1, Some(2), 1000, 1000)
            ]
        );
    }
}
