//! Measures how long correct, running members did not see each other as live, excluding only time
//! spent partitioned.

use super::outcome::{HeldOut, round};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::Mono;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct HeldOutCounter {
    reports: u64,
    members: BTreeSet<usize>,
    /// Per subject, the seconds for which it was not live, summed over all observers.
    seconds: BTreeMap<usize, u64>,
    /// Largest number of observers in any one second.
    observers: usize,
    last_sampled: Mono,
}

impl HeldOutCounter {
    pub(super) fn new(now: Mono) -> Self {
        Self {
            reports: 0,
            members: BTreeSet::new(),
            seconds: BTreeMap::new(),
            observers: 0,
            last_sampled: now,
        }
    }

    /// Records that `observer` declared `subject` down based on a note with the given epoch.
    pub(super) fn down(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observer: usize,
        subject: usize,
        epoch: u64,
    ) {
        let is_wrong = is_present(snapshot, observer) && is_present(snapshot, subject);
        let is_current_generation = epoch >= snapshot.truth.facts[subject].first_epoch;
        if is_wrong && is_current_generation && snapshot.truth.connected(observer, subject) {
            self.reports += 1;
            self.members.insert(subject);
        }
    }

    /// Samples all views. Called once per virtual second.
    pub(super) fn sample(&mut self, snapshot: &WorldSnapshot<'_>) {
        // The runner samples again when the run ends, which may be at the same instant.
        if self.last_sampled == snapshot.now() {
            return;
        }
        self.last_sampled = snapshot.now();

        let joined = |member: &usize| {
            snapshot.world.running_member(*member).is_some_and(|member| member.view().joined())
        };
        let present: Vec<_> = (0..snapshot.world.len())
            .filter(|member| is_present(snapshot, *member))
            .filter(joined)
            .collect();

        // Per side of the partition, a bitset of the members that are present.
        let mut sides: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        for member in &present {
            let words = || vec![0; snapshot.world.len().div_ceil(64)];
            let side = sides.entry(snapshot.truth.facts[*member].group).or_insert_with(words);
            side[member / 64] |= 1 << (member % 64);
        }

        for observer in &present {
            let side = &sides[&snapshot.truth.facts[*observer].group];
            let view = snapshot.views.row(*observer);
            for (word, (live, present)) in view.iter().zip(side).enumerate() {
                let mut missing = present & !live;
                while missing != 0 {
                    let subject = word * 64 + missing.trailing_zeros() as usize;
                    *self.seconds.entry(subject).or_default() += 1;
                    missing &= missing - 1;
                }
            }
        }

        self.observers = self.observers.max(present.len());
    }

    pub(super) fn reports(&self) -> u64 {
        self.reports
    }

    pub(super) fn stats(&self) -> HeldOut {
        let worst = self.seconds.values().max().copied().unwrap_or(0);
        HeldOut {
            reports: self.reports,
            members: self.members.len() as u64,
            pair_s: self.seconds.values().sum(),
            worst_s: round(worst as f64 / self.observers.saturating_sub(1).max(1) as f64),
        }
    }
}

/// Returns `true` if the member is correct and running, whether or not it is disturbed.
fn is_present(snapshot: &WorldSnapshot<'_>, member: usize) -> bool {
    snapshot.truth.facts[member].is_present()
}
