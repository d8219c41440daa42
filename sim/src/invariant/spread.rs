//! Checks the premise of the proof (R17): a note or valid accusation stored by one correct member,
//! or a record that supersedes it, reaches every correct member that is connected and running. The
//! deadline is `Params::note_spread` for a note, and Δ longer for an accusation, because it is
//! validated against the notes.
//!
//! Every second, the check samples one member's records about [`SAMPLE`] other members and up to as
//! many Byzantine members. Once the deadline has passed, it looks for these records in [`SAMPLE`]
//! views.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use core::{cmp::Reverse, time::Duration};
use ifrit_core::{
    MemberId, Mono, Wall,
    records::Note,
    view::{State, StoredAccusation, View},
};
use std::collections::BTreeSet;

const SAMPLE: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Spread {
    pending: Vec<Sample>,
    /// Subjects already reported, so that each is reported only once.
    reported: BTreeSet<MemberId>,
}

/// Records stored by `source` at time `taken`.
#[derive(Debug)]
struct Sample {
    source: usize,
    taken: Mono,
    kind: Kind,
    /// Subjects and their notes.
    notes: Vec<(MemberId, Vec<u8>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Note,
    /// A valid accusation against the note.
    Accusation,
}

impl Invariant for Spread {
    fn name(&self) -> &'static str {
        "spread"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let is_due =
            |sample: &mut Sample| snapshot.now().since(sample.taken) >= sample.limit(snapshot);
        for sample in self.pending.extract_if(.., is_due).collect::<Vec<_>>() {
            for (observer, subject) in sample.missing(snapshot) {
                if self.reported.insert(subject) {
                    let record =
                        if sample.kind == Kind::Note { "note" } else { "valid accusation" };
                    let (source, age) = (sample.source, snapshot.now().since(sample.taken));
                    let detail =
                        format!("{observer} is missing the {record} that {source} had {age:?} ago");
                    findings.violation(snapshot.world.find(&subject), detail);
                }
            }
        }
        for source in snapshot.round_robin(1) {
            let Some(view) = steady_view(snapshot, source, snapshot.now()) else { continue };
            let attackers =
                (0..snapshot.world.len()).filter(|member| !snapshot.truth.facts[*member].correct);
            let subjects: BTreeSet<_> =
                snapshot.round_robin(SAMPLE).chain(attackers.take(SAMPLE)).collect();
            let ids = subjects.into_iter().map(|subject| snapshot.world.id(subject));
            let notes: Vec<_> = ids.filter_map(|id| Some((id, view.note(&id)?.to_vec()))).collect();
            let accused = notes
                .iter()
                .filter(|(id, _)| is_accused(&view, id, snapshot.now()))
                .cloned()
                .collect();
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

    /// Returns the observers that are missing a record, each with the record's subject.
    fn missing(&self, snapshot: &Snapshot<'_>) -> Vec<(usize, MemberId)> {
        let Some(source) = steady_view(snapshot, self.source, self.taken) else {
            return Vec::new();
        };
        let mut missing = Vec::new();
        for observer in snapshot.round_robin(SAMPLE) {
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
                        let is_stored = view
                            .suspicion(id)
                            .is_some_and(|stored| stored.accusations.iter().any(|it| it.valid));
                        let is_obsolete =
                            is_superseded(&source) || !is_accused(&source, id, self.taken);
                        is_stored || is_obsolete || is_superseded(&view) || !is_member(&view, id)
                    }
                };
                if !has_arrived
                    && is_member(&source, id)
                    && view.state_of(id) != Some(State::Revoked)
                    && !expires_soon(snapshot, &source, id)
                {
                    missing.push((observer, *id));
                }
            }
        }
        missing
    }
}

/// Returns the view of `member` if it has been healthy, joined and not paused since `since`, and
/// the network delivers messages within Δ.
fn steady_view<'a>(snapshot: &'a Snapshot<'_>, member: usize, since: Mono) -> Option<View<'a>> {
    let (truth, fact) = (snapshot.truth, &snapshot.truth.facts[member]);
    let is_awake = fact.paused_until == Mono(0) || fact.paused_until < since;
    // After a start or a partition, a member must first establish links and sync (R13, R16).
    let is_settled = |change: Mono| since.since(change) > truth.grace;
    let is_established = fact
        .started
        .is_some_and(|started| is_settled(started) || truth.converged_start == Some(started));
    let is_connected = truth.past_partitions.last().is_none_or(|(changed, _)| is_settled(*changed));
    let is_steady = truth.is_healthy(member, since) && is_awake && is_established && is_connected;
    snapshot.view(member).filter(|view| is_steady && view.joined() && !truth.is_slow(since))
}

/// Returns `true` if the certificate or lease of `id` is about to expire. Each member then removes
/// `id` according to its own clock, so its records cannot be relied on (R9).
fn expires_soon(snapshot: &Snapshot<'_>, view: &View<'_>, id: &MemberId) -> bool {
    let lease_end = view.member(id).map(|member| Wall(member.epoch) + snapshot.params.lease);
    let soon = snapshot.world.wall() + snapshot.params.max_clock_skew * 2;
    lease_end.into_iter().chain(view.certificate_expiry(id)).any(|end| end <= soon)
}

fn is_member(view: &View<'_>, id: &MemberId) -> bool {
    !matches!(view.state_of(id), None | Some(State::Expired | State::Revoked))
}

/// Returns `true` if an accusation against `id` has been valid since `since` and none of the
/// records it depends on has been superseded (R4).
fn is_accused(view: &View<'_>, id: &MemberId, since: Mono) -> bool {
    let is_old_enough = |accusation: &StoredAccusation| {
        accusation.valid && accusation.since.is_some_and(|start| start <= since)
    };
    view.suspicion(id).is_some_and(|stored| stored.accusations.iter().any(is_old_enough))
}

/// Returns `true` if `view` has `note` or a note that supersedes it: one with a higher epoch, or
/// the same epoch and a lower hash (R12).
fn has_note(snapshot: &Snapshot<'_>, view: &View<'_>, id: &MemberId, note: &[u8]) -> bool {
    let precedence = |bytes| {
        let note = Note::parse(bytes, snapshot.world.pki().params())
            .expect("stored notes are well-formed");
        (note.epoch(), Reverse(*note.hash()))
    };
    view.note(id).is_some_and(|stored| stored == note || precedence(stored) > precedence(note))
}
