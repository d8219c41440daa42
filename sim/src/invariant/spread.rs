//! Checks the premise of completeness (R36): records spread between correct members that can
//! [talk](crate::world::ConditionHistory::could_talk). Accuracy does not depend on it.
//!
//! - A note, or one that supersedes it, reaches every member within `Params::note_spread`.
//!   Otherwise a monitor could stop on an accusation that is not valid elsewhere (R5).
//! - A valid accusation against a crashed member takes at most one gossip time longer.
//!
//! A pause raises a member's slowdown for a few seconds, and both deadlines grow with it (R25).
//!
//! Every second, the check samples one member's records about [`SAMPLE`] other members and up to as
//! many Byzantine members. Once the deadline has passed, it looks for these records in [`SAMPLE`]
//! views.
//!
//! A record must reach an observer from the sampled member only if:
//!
//! - neither has paused, and both had joined and could talk one detection bound earlier;
//! - a chain of correct contacts connects them, and during a partition also a path of ring
//!   neighbours;
//! - the network delays no message for longer than the gossip time, and no link was recently
//!   severed;
//! - the record's subject is not revoked, and its certificate and note are not about to expire;
//! - the observer has not dropped the subject with the sampled member's root. `acknowledged` bounds
//!   the time for which that member may keep a retired root.

use super::{
    Findings, Invariant, Premise,
    lost::are_unknown_to_each_other,
    premises::{PAIRS_CAN_TALK, PROMPT_RECORDS},
};
use crate::world::snapshot::WorldSnapshot;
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

/// Notes stored by `source` at time `taken`.
#[derive(Debug)]
struct Sample {
    source: usize,
    taken: Mono,
    /// The highest slowdown that pauses explain at time `taken`.
    slowdown: u32,
    /// Whether the notes are of crashed members, and had a valid accusation against them.
    are_accused: bool,
    notes: Vec<(MemberId, Vec<u8>)>,
}

impl Invariant for Spread {
    fn premises(&self) -> &'static [Premise] {
        PAIRS_CAN_TALK
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.check_due_samples(snapshot, findings);
        for source in snapshot.round_robin(1) {
            self.take_samples(snapshot, source);
        }
    }
}

impl Spread {
    /// Reports the records that have not spread within their limit.
    fn check_due_samples(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let now = snapshot.now();
        let is_due = |sample: &mut Sample| now.since(sample.taken) >= sample.limit(snapshot);
        for sample in self.pending.extract_if(.., is_due) {
            for (observer, subject) in sample.missing(snapshot) {
                let is_new = self.reported.insert(subject);
                if !is_new {
                    continue;
                }

                let record =
                    if sample.are_accused { "valid accusation against" } else { "note of" };
                let source = sample.source;
                let age = now.since(sample.taken);
                let subject = snapshot.world.index(&subject);
                let detail = format!(
                    "member {observer} is missing the {record} member {subject} that member {source} had {age:?} ago"
                );
                findings.pair(observer, subject, detail);
            }
        }
    }

    /// Samples the notes that `source` stores, and separately those of accused, crashed members.
    fn take_samples(&mut self, snapshot: &WorldSnapshot<'_>, source: usize) {
        let world = snapshot.world;
        let facts = &snapshot.truth.facts;
        let now = snapshot.now();
        let Some(view) = steady_view(snapshot, source, now) else { return };

        let attackers = (0..world.len()).filter(|member| !facts[*member].correct);
        let subjects: BTreeSet<_> =
            snapshot.round_robin(SAMPLE).chain(attackers.take(SAMPLE)).collect();
        let ids = subjects.into_iter().map(|subject| world.id(subject));
        let notes: Vec<_> = ids.filter_map(|id| Some((id, view.note(&id)?.to_vec()))).collect();

        let is_evidence = |(id, _): &&(MemberId, _)| {
            facts[world.index(id)].crashed.is_some() && is_accused(&view, id, now)
        };
        let accused = notes.iter().filter(is_evidence).cloned().collect();

        let slowdown = slowdown_after_pauses(snapshot);
        for (are_accused, notes) in [(true, accused), (false, notes)] {
            self.pending.push(Sample { source, taken: now, slowdown, are_accused, notes });
        }
    }
}

impl Sample {
    fn limit(&self, snapshot: &WorldSnapshot<'_>) -> Duration {
        let extra = snapshot.params.gossip_time * u32::from(self.are_accused);
        (snapshot.params.note_spread + extra) * self.slowdown
    }

    /// Returns the observers that are missing a record, each with the record's subject.
    fn missing(&self, snapshot: &WorldSnapshot<'_>) -> Vec<(usize, MemberId)> {
        let Some(source) = steady_view(snapshot, self.source, self.taken) else {
            return Vec::new();
        };
        let linked_since = self.taken - snapshot.truth.grace;
        let mut missing = Vec::new();
        let mut components = None;

        for observer in snapshot.round_robin(SAMPLE) {
            let Some(view) = steady_view(snapshot, observer, self.taken) else { continue };
            if !snapshot.truth.history.could_talk(observer, self.source, linked_since) {
                continue;
            }

            let is_retired = has_retired_root(&view, &source, snapshot.world.clocks(observer).wall);
            for (id, note) in &self.notes {
                if is_retired && view.note(id).is_none() {
                    continue;
                }

                let is_missing = if self.are_accused {
                    [&source, &view].iter().all(|view| view.note(id) == Some(note))
                        && is_accused(&source, id, self.taken)
                        && !has_valid_accusation(&view, id)
                } else {
                    !has_note(&view, id, note)
                };
                if is_missing
                    && !is_ending(snapshot, &source, id)
                    && !is_revoked(&view, id)
                    && !are_unknown_to_each_other(snapshot, &mut components, observer, self.source)
                    && !is_path_partitioned(snapshot, self.source, observer)
                {
                    missing.push((observer, *id));
                }
            }
        }
        missing
    }
}

/// Returns the highest slowdown among the members whose pause has ended within the detection bound,
/// or 1.
fn slowdown_after_pauses(snapshot: &WorldSnapshot<'_>) -> u32 {
    let now = snapshot.now();
    let has_just_resumed = |member: &usize| {
        let end = snapshot.truth.facts[*member].paused_until;
        end != Mono::ORIGIN && end <= now && now.since(end) < snapshot.truth.grace
    };

    (0..snapshot.world.len())
        .filter(has_just_resumed)
        .filter_map(|member| Some(snapshot.correct_view(member)?.params().slowdown))
        .fold(1, u32::max)
}

/// Returns `true` if a partition cuts every path of ring neighbours between two members on one
/// side. Their rings close only once the other side is skippable (R36, condition 2).
fn is_path_partitioned(snapshot: &WorldSnapshot<'_>, from: usize, to: usize) -> bool {
    let mut edges = Vec::new();
    for member in (0..snapshot.world.len()).filter(|member| snapshot.truth.connected(from, *member))
    {
        let successor = |ring| snapshot.world.find(&snapshot.view(member)?.successor(ring)?);
        edges.extend((0..snapshot.params.rings).filter_map(successor).map(|next| [member, next]));
    }

    let edge_count = edges.len();
    edges.retain(|[member, next]| snapshot.truth.connected(*member, *next));
    let is_cut = edges.len() < edge_count;

    let mut reached = BTreeSet::from([from]);
    while let Some(index) =
        edges.iter().position(|edge| edge.iter().any(|end| reached.contains(end)))
    {
        reached.extend(edges.swap_remove(index));
    }
    is_cut && !reached.contains(&to)
}

/// Returns the view of `member` if it has not paused since `since`, and had by then had a detection
/// bound to establish its links (R8, R9).
fn steady_view<'a>(
    snapshot: &'a WorldSnapshot<'_>,
    member: usize,
    since: Mono,
) -> Option<View<'a>> {
    let truth = snapshot.truth;
    let is_steady = truth.is_awake(member, since) && truth.is_steady(member, since - truth.grace);
    snapshot.view(member).filter(|_| is_steady && snapshot.breach(&PROMPT_RECORDS, since).is_none())
}

/// Returns `true` if `id` is no longer a member in `view`, or its certificate or lease is about to
/// expire. Each member then removes it according to its own clock (R20).
fn is_ending(snapshot: &WorldSnapshot<'_>, view: &View<'_>, id: &MemberId) -> bool {
    let lease_end =
        view.member(id).map(|member| Wall::from_unix_millis(member.epoch) + snapshot.params.lease);
    let soon = snapshot.world.wall() + snapshot.params.max_clock_skew * 2;
    [lease_end, view.certificate_expiry(id)].iter().any(|end| end.is_none_or(|end| end <= soon))
}

/// Returns `true` if `source` has yet to learn of a rotation whose overlap has ended in `view`. All
/// certificates of `source` have then expired there.
fn has_retired_root(view: &View<'_>, source: &View<'_>, now: Wall) -> bool {
    let former = view.root().former();
    former.is_some_and(|former| former.root.key == source.root().key && former.until <= now)
}

fn is_revoked(view: &View<'_>, id: &MemberId) -> bool {
    view.state_of(id) == Some(State::Revoked)
}

/// Returns `true` if `view` stores a valid accusation against `id`, however recent.
fn has_valid_accusation(view: &View<'_>, id: &MemberId) -> bool {
    view.suspicion(id)
        .is_some_and(|suspicion| suspicion.accusations.iter().any(|stored| stored.valid))
}

/// Returns `true` if an accusation against `id` has been valid since `since` and none of the
/// records it depends on has been superseded (R5).
fn is_accused(view: &View<'_>, id: &MemberId, since: Mono) -> bool {
    let is_old_enough = |accusation: &StoredAccusation| {
        accusation.valid && accusation.since.is_some_and(|start| start <= since)
    };
    view.suspicion(id).is_some_and(|stored| stored.accusations.iter().any(is_old_enough))
}

/// Returns `true` if `view` has `note` or a note that supersedes it: one with a higher epoch, or
/// the same epoch and a lower hash (R24).
fn has_note(view: &View<'_>, id: &MemberId, note: &[u8]) -> bool {
    let precedence = |bytes| {
        let note = Note::parse(bytes, &view.root().params).expect("stored notes are well-formed");
        (note.epoch(), Reverse(*note.hash()))
    };
    view.note(id).is_some_and(|stored| stored == note || precedence(stored) > precedence(note))
}
