//! Epochs never go back: neither those that an observer knows, nor those of a member across its restarts
//! (R12, R15). It checks what at most 64 observers know, in turn.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::{action::Notification, time::Mono};
use std::collections::BTreeMap;

/// How many observers are checked.
const OBSERVERS: usize = 64;
/// How many of them per second.
const PER_LOOK: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Epochs {
    /// By observer: its start, and by subject the epoch that it knows.
    held: BTreeMap<usize, (Option<Mono>, BTreeMap<usize, u64>)>,
    /// By member: its start, and its own epoch.
    own: Vec<(Option<Mono>, u64)>,
}

impl Invariant for Epochs {
    fn name(&self) -> &'static str {
        "epochs"
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, _: &mut Findings) {
        if let Notification::Expired { member } | Notification::Revoked { member } = &what.notice
            && let Some((_, held)) = self.held.get_mut(&what.observer)
        {
            held.remove(&snapshot.world.index(member));
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.look_at_own(snapshot, findings);
        let stride = snapshot.world.len().div_ceil(OBSERVERS);
        for turn in snapshot.turn(PER_LOOK) {
            self.look_at_held(snapshot, turn * stride % snapshot.world.len(), findings);
        }
    }
}

impl Epochs {
    fn look_at_own(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.own.resize(snapshot.world.len(), (None, 0));
        for (member, (life, last)) in self.own.iter_mut().enumerate() {
            let Some(view) = snapshot.correct_view(member) else { continue };
            let (started, epoch) = (snapshot.truth.facts[member].started, view.epoch());
            let repeats = *life != started && epoch == *last;
            if epoch < *last || repeats {
                findings.violation(Some(member), format!("{member}'s own epoch went from {last} to {epoch}"));
            }
            (*life, *last) = (started, epoch);
        }
    }

    fn look_at_held(&mut self, snapshot: &Snapshot<'_>, observer: usize, findings: &mut Findings) {
        let Some(view) = snapshot.correct_view(observer) else { return };
        let started = snapshot.truth.facts[observer].started;
        let (life, held) = self.held.entry(observer).or_default();
        if *life != started {
            (*life, *held) = (started, BTreeMap::new());
        }
        for member in view.members() {
            let subject = snapshot.world.index(&member.id);
            let before = held.insert(subject, member.epoch).unwrap_or(0);
            if member.epoch < before {
                let detail =
                    format!("{observer} held epoch {before} of {subject} and holds {}", member.epoch);
                findings.violation(Some(subject), detail);
            }
        }
    }
}
