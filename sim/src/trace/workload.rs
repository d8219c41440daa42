//! Folds the application's work into one band per kind, so that it does not crowd out the faults.

use super::{BAND_MEMBERS, Band};
use std::collections::BTreeSet;

/// All occurrences of one kind of work.
#[derive(Debug)]
pub(super) struct Workload {
    from_s: f64,
    until_s: f64,
    times: usize,
    members: BTreeSet<usize>,
}

impl Workload {
    pub(super) fn new(from_s: f64) -> Self {
        Self { from_s, until_s: from_s, times: 0, members: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, now_s: f64, members: &[usize]) {
        self.until_s = now_s;
        self.times += 1;
        self.members.extend(members);
    }

    /// Returns the band. `kind` is the name of the action.
    pub(super) fn into_band(self, kind: &str) -> Band {
        let label = match self.times {
            1 => kind.to_owned(),
            times => format!("{kind}, {times} times"),
        };
        Band {
            kind: kind.to_owned(),
            label,
            from_s: self.from_s,
            until_s: Some(self.until_s),
            members: self.members.iter().copied().take(BAND_MEMBERS).collect(),
            struck: self.members.len(),
        }
    }
}
