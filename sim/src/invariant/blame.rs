//! A correct member never reports another correct member for misbehaviour (R10) or for a
//! self-inflicted note flood (R12).

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::Notification;

#[derive(Debug, Default)]
pub(super) struct Blame;

impl Invariant for Blame {
    fn on_notice(
        &mut self,
        snapshot: &Snapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let (peer, fault) = match &observation.notice {
            Notification::Misbehaviour { peer, kind } => (peer, format!("{kind:?}")),
            Notification::NoteFlood { member, accusers: None } => (member, "a note flood".into()),
            _ => return,
        };
        let Some(peer) = snapshot.world.find(peer) else { return };

        let observer = observation.observer;
        if snapshot.truth.facts[peer].correct && snapshot.truth.facts[observer].correct {
            let detail = format!("{observer} blames correct member {peer}: {fault}");
            findings.violation(Some(peer), detail);
        }
    }
}
