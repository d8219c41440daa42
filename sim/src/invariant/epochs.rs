//! Epochs never decrease, either in an observer's view or across a member's own restarts (R12,
//! R15). Checks the views of at most 64 observers, round-robin.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::{Mono, Notification};
use std::collections::BTreeMap;

/// Number of observers checked.
const OBSERVERS: usize = 64;
const OBSERVERS_PER_SECOND: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Epochs {
    /// Each observer's start time and the epoch it has stored for each subject.
    stored: BTreeMap<usize, (Option<Mono>, BTreeMap<usize, u64>)>,
    /// Each member's start time and local epoch.
    own: Vec<(Option<Mono>, u64)>,
}

impl Invariant for Epochs {
    fn on_notice(&mut self, snapshot: &Snapshot<'_>, observation: &Observation, _: &mut Findings) {
        if let Notification::Expired { member } | Notification::Revoked { member } =
            &observation.notice
            && let Some((_, stored)) = self.stored.get_mut(&observation.observer)
        {
            stored.remove(&snapshot.world.index(member));
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.check_local_epochs(snapshot, findings);
        let stride = snapshot.world.len().div_ceil(OBSERVERS);
        for turn in snapshot.round_robin(OBSERVERS_PER_SECOND) {
            self.check_stored_epochs(snapshot, turn * stride % snapshot.world.len(), findings);
        }
    }
}

impl Epochs {
    fn check_local_epochs(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.own.resize(snapshot.world.len(), (None, 0));
        for (member, (last_start, last)) in self.own.iter_mut().enumerate() {
            let Some(view) = snapshot.correct_view(member) else { continue };
            let (started, epoch) = (snapshot.truth.facts[member].started, view.epoch());
            let repeats = *last_start != started && epoch == *last;
            if epoch < *last || repeats {
                findings.violation(
                    Some(member),
                    format!("{member}'s own epoch went from {last} to {epoch}"),
                );
            }
            *last_start = started;
            *last = epoch;
        }
    }

    fn check_stored_epochs(
        &mut self,
        snapshot: &Snapshot<'_>,
        observer: usize,
        findings: &mut Findings,
    ) {
        let Some(view) = snapshot.correct_view(observer) else { return };
        let started = snapshot.truth.facts[observer].started;
        let (last_start, stored) = self.stored.entry(observer).or_default();
        if *last_start != started {
            *last_start = started;
            *stored = BTreeMap::new();
        }
        for member in view.members() {
            let subject = snapshot.world.index(&member.id);
            let before = stored.insert(subject, member.epoch).unwrap_or(0);
            if member.epoch < before {
                let detail = format!(
                    "{observer}'s stored epoch for {subject} decreased from {before} to {}",
                    member.epoch
                );
                findings.violation(Some(subject), detail);
            }
        }
    }
}
