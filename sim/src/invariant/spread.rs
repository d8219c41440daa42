//! The premise of the proof (R17): a note or a valid accusation that one correct member holds, or a record that
//! supersedes it, reaches every correct member that is connected and running. A note has `Params::note_spread` for that. An
//! accusation has Δ more, because it is checked against the notes.
//!
//! Each second it takes the records of one member about [`SAMPLE`] others, and about as many Byzantine ones. When their time
//! is over, it looks for them in [`SAMPLE`] views.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use core::{cmp::Reverse, time::Duration};
use ifrit_core::{
    id::MemberId,
    note::Note,
    time::{Mono, Wall},
    view::{HeldAccusation, State, View},
};
use std::collections::BTreeSet;

const SAMPLE: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Spread {
    pending: Vec<Sample>,
    /// Each subject is reported once.
    reported: BTreeSet<MemberId>,
}

/// Records that `source` held at `taken`.
#[derive(Debug)]
struct Sample {
    source: usize,
    taken: Mono,
    kind: Kind,
    /// The subjects, and their notes.
    notes: Vec<(MemberId, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Note,
    /// A valid accusation of the note.
    Accusation,
}

impl Invariant for Spread {
    fn name(&self) -> &'static str {
        "spread"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let is_due = |sample: &mut Sample| snapshot.now().since(sample.taken) >= sample.limit(snapshot);
        for sample in self.pending.extract_if(.., is_due).collect::<Vec<_>>() {
            for (observer, subject) in sample.missing(snapshot) {
                if self.reported.insert(subject) {
                    let what = if sample.kind == Kind::Note { "note" } else { "valid accusation" };
                    let (source, age) = (sample.source, snapshot.now().since(sample.taken));
                    let detail = format!("{observer} lacks the {what} that {source} held {age:?} ago");
                    findings.violation(snapshot.world.find(&subject), detail);
                }
            }
        }
        for source in snapshot.turn(1) {
            let Some(view) = steady_view(snapshot, source, snapshot.now()) else { continue };
            let attackers = (0..snapshot.world.len()).filter(|member| !snapshot.truth.facts[*member].correct);
            let subjects: BTreeSet<_> = snapshot.turn(SAMPLE).chain(attackers.take(SAMPLE)).collect();
            let ids = subjects.into_iter().map(|subject| snapshot.world.id(subject));
            let notes: Vec<_> = ids.filter_map(|id| Some((id, view.note(&id)?.to_vec()))).collect();
            let accused =
                notes.iter().filter(|(id, _)| is_accused(&view, id, snapshot.now())).cloned().collect();
            for (kind, notes) in [(Kind::Accusation, accused), (Kind::Note, notes)] {
                self.pending.push(Sample { source, taken: snapshot.now(), kind, notes });
            }
        }
    }
}

impl Sample {
    fn limit(&self, snapshot: &Snapshot<'_>) -> Duration {
        match self.kind {
            Kind::Note => snapshot.params.note_spread,
            Kind::Accusation => snapshot.params.note_spread + snapshot.params.delta,
        }
    }

    /// The observers that lack a record, each with its subject.
    fn missing(&self, snapshot: &Snapshot<'_>) -> Vec<(usize, MemberId)> {
        let Some(source) = steady_view(snapshot, self.source, self.taken) else { return Vec::new() };
        let mut missing = Vec::new();
        for observer in snapshot.turn(SAMPLE) {
            let Some(view) = steady_view(snapshot, observer, self.taken) else { continue };
            if !snapshot.truth.connected(observer, self.source) {
                continue;
            }
            for (id, note) in &self.notes {
                let has_arrived = match self.kind {
                    Kind::Note => has_note(snapshot, &view, id, note),
                    Kind::Accusation => {
                        let is_superseded = |view: &View<'_>| {
                            view.note(id) != Some(note) && has_note(snapshot, view, id, note)
                        };
                        let is_held =
                            view.suspicion(id).is_some_and(|held| held.accusations.iter().any(|it| it.valid));
                        let is_obsolete = is_superseded(&source) || !is_accused(&source, id, self.taken);
                        is_held || is_obsolete || is_superseded(&view) || !is_member(&view, id)
                    }
                };
                if !has_arrived
                    && is_member(&source, id)
                    && view.state_of(id) != Some(State::Revoked)
                    && !ends_soon(snapshot, &source, id)
                {
                    missing.push((observer, *id));
                }
            }
        }
        missing
    }
}

/// The view of a member that has been healthy, joined and awake since `since`, in a network that keeps Δ.
fn steady_view<'a>(snapshot: &'a Snapshot<'_>, member: usize, since: Mono) -> Option<View<'a>> {
    let (truth, fact) = (snapshot.truth, &snapshot.truth.facts[member]);
    let is_awake = fact.paused == Mono(0) || fact.paused < since;
    // After a start or a partition, a member needs links and a comparison of views first (R13, R16).
    let is_settled = |change: Mono| since.since(change) > truth.grace;
    let is_established =
        fact.started.is_some_and(|started| is_settled(started) || truth.converged_start == Some(started));
    let is_connected = truth.former.last().is_none_or(|(changed, _)| is_settled(*changed));
    let is_steady = truth.is_healthy(member, since) && is_awake && is_established && is_connected;
    snapshot.view(member).filter(|view| is_steady && view.joined() && !truth.is_slow(since))
}

/// R9: near the end of a certificate or a lease, each member forgets its owner by its own clock, and nobody relies on it.
fn ends_soon(snapshot: &Snapshot<'_>, view: &View<'_>, id: &MemberId) -> bool {
    let lease_end = view.member(id).map(|member| Wall(member.epoch) + snapshot.params.lease);
    let soon = snapshot.world.wall() + snapshot.params.allowance * 2;
    lease_end.into_iter().chain(view.certificate_end(id)).any(|end| end <= soon)
}

fn is_member(view: &View<'_>, id: &MemberId) -> bool {
    !matches!(view.state_of(id), None | Some(State::Expired | State::Revoked))
}

/// Whether an accusation has been valid since `since`, and no record that it depends on has been superseded (R4).
fn is_accused(view: &View<'_>, id: &MemberId, since: Mono) -> bool {
    let counts = |accusation: &HeldAccusation| {
        accusation.valid && accusation.since.is_some_and(|start| start <= since)
    };
    view.suspicion(id).is_some_and(|held| held.accusations.iter().any(counts))
}

/// Whether the view has this note, or one with a higher epoch, or with the same epoch and a lower hash (R12).
fn has_note(snapshot: &Snapshot<'_>, view: &View<'_>, id: &MemberId, note: &[u8]) -> bool {
    let precedence = |bytes| {
        let note = Note::parse(bytes, snapshot.world.pki().params()).expect("a view holds well-formed notes");
        (note.epoch(), Reverse(*note.hash()))
    };
    view.note(id).is_some_and(|held| held == note || precedence(held) > precedence(note))
}
