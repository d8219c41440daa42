//! Says who lost sight of whom, and whose calls failed.
//!
//! Each pair of members has its own *spells*: periods in which one saw the other as down, for
//! example. A split of twelve members has 72. Spells of one kind that begin at about the same time
//! form a wave, and the members of a wave that have the same observers share a sentence. The split
//! therefore takes two sentences.

use super::words::{self, Sentence};
use crate::{
    numbers,
    run::Operation,
    trace::playback::{Failures, Life, PeerState, Playback, Status, ViewLog},
    world::CallErrorKind,
};
use std::collections::{BTreeMap, BTreeSet};

/// Longest time between the starts of two consecutive spells of a wave.
const WAVE_GAP_MS: u64 = 3_000;
/// Longest interruption of a spell. A member that flaps would otherwise fill the page.
const REPEAT_GAP_MS: u64 = 8_000;
/// Time for which a member may be unknown during an ordinary join.
const JOIN_MS: u64 = 2_000;
/// Number of sentences beyond which a wave has no pattern, and gets only one.
const SENTENCES_PER_WAVE: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// The observer saw the member in this state, while it really had this status.
    Seen(PeerState, Option<Status>),
    /// Calls or messages to the member failed.
    Failed(Operation),
    /// Broadcasts failed, or calls for which the sender found no recipient.
    Unsent,
}

#[derive(Debug)]
struct Spell {
    kind: Kind,
    observer: usize,
    member: usize,
    from_ms: u64,
    until_ms: u64,
    /// Number of periods that the spell consists of.
    times: usize,
    errors: BTreeMap<CallErrorKind, u64>,
}

/// Returns the sentences about all views and failures, in no particular order.
pub(super) fn sentences(playback: &Playback) -> Vec<Sentence> {
    let mut spells = Vec::from_iter(playback.failures.iter().map(failure_spell));
    spells.extend(playback.views.iter().flat_map(|view| view_spells(playback, view)));
    spells.sort_by_key(|spell| (spell.kind, spell.from_ms));

    let waves = spells.chunk_by(|a, b| a.kind == b.kind && b.from_ms - a.from_ms <= WAVE_GAP_MS);
    waves.flat_map(split).map(|spells| sentence(playback, &spells)).collect()
}

fn failure_spell(failures: &Failures) -> Spell {
    Spell {
        kind: failures.to.map_or(Kind::Unsent, |_| Kind::Failed(failures.operation)),
        observer: failures.from,
        member: failures.to.unwrap_or_default(),
        from_ms: failures.from_ms,
        until_ms: failures.until_ms,
        times: 1,
        errors: failures.errors.clone(),
    }
}

fn view_spells(playback: &Playback, view: &ViewLog) -> Vec<Spell> {
    let unknown = (view.live_at_start..playback.names.len())
        .map(|member| (member, vec![(view.from_ms, PeerState::Unknown)]));
    let mut changes = BTreeMap::from_iter(unknown);
    for entry in &view.entries {
        changes.entry(entry.member).or_default().push((entry.at_ms, entry.state));
    }
    changes.remove(&view.observer);

    let mut spells: Vec<Spell> = Vec::new();
    for (member, changes) in changes {
        let life = playback.truth.as_ref().map(|truth| &truth[member]);
        for (state, from_ms, until_ms) in
            periods(changes, view.until_ms.unwrap_or(playback.until_ms))
        {
            for (kind, from_ms, until_ms) in notable(state, from_ms, until_ms, life) {
                let mut earlier =
                    spells.iter_mut().rev().take_while(|spell| spell.member == member);
                match earlier.find(|spell| spell.kind == kind) {
                    Some(spell) if from_ms.saturating_sub(spell.until_ms) <= REPEAT_GAP_MS => {
                        spell.until_ms = until_ms;
                        spell.times += 1;
                    }
                    _ => spells.push(Spell {
                        kind,
                        observer: view.observer,
                        member,
                        from_ms,
                        until_ms,
                        times: 1,
                        errors: BTreeMap::new(),
                    }),
                }
            }
        }
    }
    spells
}

/// Turns the times at which a value was set into the periods for which it lasted.
fn periods<T: Copy + PartialEq>(mut changes: Vec<(u64, T)>, end_ms: u64) -> Vec<(T, u64, u64)> {
    changes.dedup_by_key(|(_, value)| *value);
    let ends = changes.iter().skip(1).map(|(at_ms, _)| *at_ms).chain([end_ms]);
    changes
        .iter()
        .zip(ends)
        .map(|((from_ms, value), until_ms)| (*value, *from_ms, until_ms))
        .collect()
}

/// Returns the parts of a period in one state that are worth a sentence.
fn notable(
    state: PeerState,
    from_ms: u64,
    until_ms: u64,
    life: Option<&Life>,
) -> Vec<(Kind, u64, u64)> {
    match state {
        PeerState::Live | PeerState::Draining | PeerState::Accused => Vec::new(),
        PeerState::Unreachable | PeerState::Down | PeerState::Left => {
            vec![(Kind::Seen(state, life.map(|life| life.status_at(from_ms))), from_ms, until_ms)]
        }
        // It is normal not to know a member, unless it has been running for a while.
        PeerState::Unknown => {
            let changes = life.iter().flat_map(|life| &life.changes);
            periods(
                changes.map(|(at_ms, status)| (*at_ms, status.is_running())).collect(),
                until_ms,
            )
            .into_iter()
            .filter(|(is_running, ..)| *is_running)
            .map(|(_, start, end)| (Kind::Seen(state, None), start.max(from_ms), end.min(until_ms)))
            .filter(|(_, start, end)| end.saturating_sub(*start) > JOIN_MS)
            .collect()
        }
    }
}

/// Splits a wave into the spells of each sentence.
fn split(wave: &[Spell]) -> Vec<Vec<&Spell>> {
    let mut observers = BTreeMap::<usize, BTreeSet<usize>>::new();
    for spell in wave {
        observers.entry(spell.member).or_default().insert(spell.observer);
    }

    // Members that also lose sight of each other have the same observers, except that none observes
    // itself.
    let with_itself = |member: usize| &observers[&member] | &BTreeSet::from([member]);
    let mut sharing = BTreeMap::<_, usize>::new();
    for member in observers.keys() {
        *sharing.entry(with_itself(*member)).or_default() += 1;
    }

    let mut groups = BTreeMap::<_, BTreeSet<usize>>::new();
    for (member, own) in &observers {
        let key = Some(with_itself(*member)).filter(|all| sharing[all] > 1);
        groups.entry(key.unwrap_or_else(|| own.clone())).or_default().insert(*member);
    }

    if groups.len() > SENTENCES_PER_WAVE {
        return vec![wave.iter().collect()];
    }
    let spells_of =
        |members: BTreeSet<usize>| wave.iter().filter(|it| members.contains(&it.member)).collect();
    groups.into_values().map(spells_of).collect()
}

/// Describes spells of one kind, which are in order of time.
fn sentence(playback: &Playback, spells: &[&Spell]) -> Sentence {
    // Per pair, the start of its first spell and the end of its last.
    let mut pairs = BTreeMap::new();
    for spell in spells {
        let (_, until_ms) =
            pairs.entry((spell.observer, spell.member)).or_insert((spell.from_ms, 0));
        *until_ms = spell.until_ms.max(*until_ms);
    }

    let observers = BTreeSet::from_iter(pairs.keys().map(|(observer, _)| *observer));
    let members = BTreeSet::from_iter(pairs.keys().map(|(_, member)| *member));
    let who = names(playback, &observers);
    let is_mutual = observers == members && members.len() > 1;
    let whom = if is_mutual { "each other".into() } else { names(playback, &members) };

    let mut text = match spells[0].kind {
        Kind::Seen(PeerState::Unknown, _) => format!("{who} did not know {whom}"),
        Kind::Seen(PeerState::Left, None | Some(Status::Departed)) => {
            format!("{who} saw {whom} depart (leave, expire or be revoked)")
        }
        Kind::Seen(state, status) => {
            format!("{who} saw {whom} as {state}{}", status.map(really).unwrap_or_default())
        }
        Kind::Failed(operation) if is_mutual => {
            failed(spells, operation, &format!("between {who}"))
        }
        Kind::Failed(operation) => failed(spells, operation, &format!("from {who} to {whom}")),
        Kind::Unsent => {
            failed(spells, Operation::Call, &format!("from {who}, to no particular member,"))
        }
    };

    let possible = observers.len() * members.len() - observers.intersection(&members).count();
    if pairs.len() < possible {
        text += &format!("; {} of these {possible} pairs", pairs.len());
    }
    if let Some(times) = spells.iter().map(|spell| spell.times).max().filter(|times| *times > 1) {
        text += &format!("; on and off, up to {times} times");
    }

    let from_ms = spells[0].from_ms;
    let last_start_ms = pairs.values().map(|(start, _)| *start).max().unwrap_or(from_ms);
    let ends = pairs.values().map(|(_, end)| *end);
    let first_end_ms = ends.clone().min().unwrap_or(from_ms);
    let until_ms = ends.max().unwrap_or(from_ms);

    let seconds = |at_ms: u64| at_ms as f64 / 1e3;
    if last_start_ms - from_ms > WAVE_GAP_MS {
        text += &format!("; some pairs only from {}", numbers::seconds(seconds(last_start_ms)));
    }
    if until_ms - first_end_ms > WAVE_GAP_MS {
        text += &format!("; some pairs only until {}", numbers::seconds(seconds(first_end_ms)));
    }

    Sentence {
        topic: if matches!(spells[0].kind, Kind::Seen(..)) { "views" } else { "failures" },
        from_s: seconds(from_ms),
        until_s: seconds(until_ms),
        best_s: seconds(last_start_ms),
        pairs: pairs.len(),
        text,
    }
}

fn really(status: Status) -> &'static str {
    match status {
        Status::Joining | Status::Running => " (really running)",
        Status::Paused => " (really paused)",
        Status::Unstarted | Status::Stopped => " (really crashed or stopped)",
        Status::Departed => "",
    }
}

fn failed(spells: &[&Spell], operation: Operation, ends: &str) -> String {
    let mut errors = BTreeMap::<_, u64>::new();
    for (error, count) in spells.iter().flat_map(|spell| &spell.errors) {
        let sum = errors.entry(*error).or_default();
        *sum = sum.saturating_add(*count);
    }

    let count = errors.values().copied().fold(0, u64::saturating_add);
    format!(
        "{} {ends} failed ({})",
        numbers::plural(count as usize, operation.noun()),
        words::errors(&errors)
    )
}

/// Lists simulated members by their numbers, and real ones by their names.
fn names(playback: &Playback, members: &BTreeSet<usize>) -> String {
    if playback.truth.is_some() {
        return numbers::group_or_list(&playback.groups, &Vec::from_iter(members.iter().copied()));
    }
    ifrit_node::internals::some_of(&Vec::from_iter(
        members.iter().map(|member| playback.names[*member].clone()),
    ))
}
