//! Counts how long correct running members did not see each other as live. Only a partition excuses that.

use super::outcome::{HeldOut, round};
use crate::world::snapshot::Snapshot;
use ifrit_core::time::Mono;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct HeldOutCounter {
    reports: u64,
    members: BTreeSet<usize>,
    /// By subject: the seconds without being live, summed over all observers.
    seconds: BTreeMap<usize, u64>,
    /// The most observers in one second.
    observers: usize,
    looked: Mono,
}

impl HeldOutCounter {
    pub(super) fn new(now: Mono) -> Self {
        Self { reports: 0, members: BTreeSet::new(), seconds: BTreeMap::new(), observers: 0, looked: now }
    }

    /// `observer` has declared `subject` down because of a note of this epoch.
    pub(super) fn down(&mut self, snapshot: &Snapshot<'_>, observer: usize, subject: usize, epoch: u64) {
        let is_wrong = is_there(snapshot, observer) && is_there(snapshot, subject);
        let of_this_life = epoch >= snapshot.truth.facts[subject].born;
        if is_wrong && of_this_life && snapshot.truth.connected(observer, subject) {
            self.reports += 1;
            self.members.insert(subject);
        }
    }

    /// Once per virtual second.
    pub(super) fn look(&mut self, snapshot: &Snapshot<'_>) {
        if core::mem::replace(&mut self.looked, snapshot.now()) == snapshot.now() {
            return;
        }
        let joined = |member: &usize| {
            snapshot.world.running_member(*member).is_some_and(|member| member.view().joined())
        };
        let there: Vec<_> =
            (0..snapshot.world.len()).filter(|member| is_there(snapshot, *member)).filter(joined).collect();
        let mut sides: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for member in &there {
            let words = || vec![0; snapshot.world.len().div_ceil(64)];
            let side = sides.entry(snapshot.truth.facts[*member].group).or_insert_with(words);
            side[member / 64] |= 1 << (member % 64);
        }
        for observer in &there {
            let side = &sides[&snapshot.truth.facts[*observer].group];
            for (word, (held, there)) in snapshot.views.row(*observer).iter().zip(side).enumerate() {
                let mut out = there & !held;
                while out != 0 {
                    *self.seconds.entry(word * 64 + out.trailing_zeros() as usize).or_default() += 1;
                    out &= out - 1;
                }
            }
        }
        self.observers = self.observers.max(there.len());
    }

    pub(super) fn figures(&self) -> HeldOut {
        let worst = self.seconds.values().max().copied().unwrap_or(0);
        HeldOut {
            reports: self.reports,
            members: self.members.len() as u64,
            pair_s: self.seconds.values().sum(),
            worst_s: round(worst as f64 / self.observers.saturating_sub(1).max(1) as f64),
        }
    }
}

/// Correct and running, disturbed or not.
fn is_there(snapshot: &Snapshot<'_>, member: usize) -> bool {
    snapshot.truth.facts[member].is_present()
}
