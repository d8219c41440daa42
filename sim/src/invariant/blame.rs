//! A correct member never reports another correct member for misbehaviour (R22) or for a
//! self-inflicted note flood (R24).
//!
//! A revoked member's reports do not count. Nobody tells it about a later root, so it takes the
//! certificates under that root for those of another cluster.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::WorldSnapshot};
use ifrit_core::Notification;

#[derive(Debug, Default)]
pub(super) struct Blame;

impl Invariant for Blame {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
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
        let facts = &snapshot.truth.facts;
        if facts[peer].correct && facts[observer].correct && facts[observer].revoked.is_none() {
            let detail = format!("member {observer} blames correct member {peer}: {fault}");
            findings.pair(observer, peer, detail);
        }
    }
}
