//! Epochs never decrease, either in an observer's view or across a member's own restarts (R24,
//! R19), unless its disk was erased. Checks the views of at most 64 observers, round-robin.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::WorldSnapshot};
use ifrit_core::{Mono, Notification};
use std::collections::BTreeMap;

/// Number of observers checked.
const OBSERVERS: usize = 64;
const OBSERVERS_PER_SECOND: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Epochs {
    /// Per observer, the epochs in its view at the last check.
    stored: BTreeMap<usize, StoredEpochs>,
    /// Per member, its own epoch at the last check.
    own: Vec<OwnEpoch>,
}

#[derive(Debug, Default)]
struct StoredEpochs {
    /// Start time of the observer's generation.
    started: Option<Mono>,
    by_subject: BTreeMap<usize, u64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct OwnEpoch {
    /// Start time of the member's generation.
    started: Option<Mono>,
    epoch: u64,
}

impl Invariant for Epochs {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        _: &mut Findings,
    ) {
        if let Notification::Expired { member } | Notification::Revoked { member } =
            &observation.notice
            && let Some(stored) = self.stored.get_mut(&observation.observer)
        {
            stored.by_subject.remove(&snapshot.world.index(member));
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.check_local_epochs(snapshot, findings);

        let stride = snapshot.world.len().div_ceil(OBSERVERS);
        for turn in snapshot.round_robin(OBSERVERS_PER_SECOND) {
            self.check_stored_epochs(snapshot, turn * stride % snapshot.world.len(), findings);
        }
    }
}

impl Epochs {
    fn check_local_epochs(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.own.resize(snapshot.world.len(), OwnEpoch::default());
        for (member, last) in self.own.iter_mut().enumerate() {
            let Some(view) = snapshot.correct_view(member) else { continue };
            let started = snapshot.truth.facts[member].started;
            let epoch = view.epoch();

            let has_restarted = last.started != started;
            let is_erased = has_restarted && snapshot.truth.facts[member].erased >= last.started;
            let repeats = has_restarted && epoch == last.epoch;
            if (epoch < last.epoch || repeats) && !is_erased {
                let detail =
                    format!("member {member}'s own epoch went from {} to {epoch}", last.epoch);
                findings.violation(Some(member), detail);
            }

            *last = OwnEpoch { started, epoch };
        }
    }

    fn check_stored_epochs(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observer: usize,
        findings: &mut Findings,
    ) {
        let Some(view) = snapshot.correct_view(observer) else { return };
        let started = snapshot.truth.facts[observer].started;
        let stored = self.stored.entry(observer).or_default();
        if stored.started != started {
            stored.started = started;
            stored.by_subject.clear();
        }

        for member in view.members() {
            let subject = snapshot.world.index(&member.id);
            let before = stored.by_subject.insert(subject, member.epoch).unwrap_or(0);
            if member.epoch < before {
                let detail = format!(
                    "member {observer}'s stored epoch for member {subject} decreased from {before} to {}",
                    member.epoch
                );
                findings.pair(observer, subject, detail);
            }
        }
    }
}
