//! Prose description of a run.

use crate::{
    numbers,
    trace::{Band, Edge, SubjectState, Trace, WrongPair, WrongPairKind},
};
use std::collections::BTreeSet;

/// Maximum number of events described.
const EVENTS: usize = 12;
/// Maximum number of faults listed before a wrong view.
const FAULTS_BEFORE: usize = 5;

/// A sentence about a point or interval in the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sentence {
    /// The formatted time. Empty if the sentence is about the whole run.
    pub(crate) when: String,
    pub(crate) text: String,
}

fn untimed(text: String) -> Sentence {
    Sentence { when: String::new(), text }
}

/// Describes the events of the run, their consequences and the final state.
pub(crate) fn story(trace: &Trace) -> Vec<Sentence> {
    let end = trace.header.until_s;
    let mut timed: Vec<_> =
        trace.bands.iter().take(EVENTS).map(|band| (band.from_s, event(band, end))).collect();
    let states = [
        SubjectState::Healthy,
        SubjectState::Gone,
        SubjectState::Apart,
        SubjectState::Disturbed,
        SubjectState::Liar,
    ];
    timed.extend(states.into_iter().filter_map(|was| removed(trace, was)));
    timed.sort_by(|a, b| a.0.total_cmp(&b.0));

    let mut story = vec![untimed(setting(trace))];
    story.extend(timed.into_iter().map(|(_, sentence)| sentence));
    if trace.bands.len() > EVENTS {
        let more = numbers::plural(trace.bands.len() - EVENTS, "more event");
        story.push(untimed(format!("… and {more}.")));
    }
    story.push(untimed(accused(trace)));
    story.push(untimed(views(trace)));
    story
}

/// Says who was wrong about whom, and when.
pub(super) fn wrong_pair(pair: &WrongPair) -> String {
    let WrongPair { observer, member, .. } = pair;
    let since = numbers::seconds(pair.since_s.into());
    let period = numbers::time_range(pair.since_s.into(), pair.at_s.into());
    let mistake = if pair.is_listed { "wrongly lists" } else { "does not list" };

    match pair.kind {
        WrongPairKind::FalseRemoval => {
            format!(
                "first false removal: member {observer} reports member {member} down at {since}"
            )
        }
        WrongPairKind::AtTheEnd => {
            format!("wrong at the end: member {observer} {mistake} member {member}, since {since}")
        }
        WrongPairKind::Last => {
            format!("last wrong view: member {observer} {mistake} member {member}, {period}")
        }
        WrongPairKind::Longest => {
            format!("longest wrong view: member {observer} {mistake} member {member}, {period}")
        }
    }
}

/// Introduces the explanation of a wrong pair.
pub(super) fn knowledge(pair: &WrongPair) -> String {
    format!("what member {} knew at {}", pair.observer, numbers::seconds(pair.at_s.into()))
}

/// Returns the latest faults that began before a pair was explained. Those that struck the pair
/// itself take priority.
pub(super) fn faults_before(trace: &Trace, pair: &WrongPair) -> Vec<Sentence> {
    let is_earlier = |band: &&Band| band.from_s <= pair.at_s.into() && !band.is_workload();
    let strikes_pair = |band: &Band| {
        let is_member = |member| band.members.contains(&member);
        band.members.is_empty() || is_member(pair.observer) || is_member(pair.member)
    };

    // Bands are in chronological order, and the sort is stable.
    let mut faults: Vec<_> = trace.bands.iter().filter(is_earlier).collect();
    faults.sort_by_key(|band| strikes_pair(band));
    faults.drain(..faults.len().saturating_sub(FAULTS_BEFORE));

    faults.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
    faults.into_iter().map(|band| event(band, trace.header.until_s)).collect()
}

fn setting(trace: &Trace) -> String {
    let header = &trace.header;
    let liars = trace.members.iter().filter(|summary| summary.lies.is_some()).count();
    let byzantine = match liars {
        0 => "All members are correct.".to_owned(),
        1 => "One member is Byzantine.".to_owned(),
        liars => format!("{liars} members are Byzantine."),
    };

    format!(
        "{} on {} rings, tolerating {} among a member's {} predecessors. Δ is {}, and all members should detect a crash within {}, given a correct monitor. {byzantine}",
        numbers::members(header.members),
        header.rings,
        numbers::plural(header.tolerance.into(), "Byzantine member"),
        header.rings,
        numbers::seconds(header.delta_s),
        numbers::seconds(header.detection_s),
    )
}

fn event(band: &Band, end: f64) -> Sentence {
    let until = band.until_s.unwrap_or(end);
    let whom = match band.struck {
        0 => String::new(),
        struck => format!(": {}", numbers::member_list(&band.members, struck)),
    };
    let label =
        if band.kind == "lie" { format!("adversary {}", band.label) } else { band.label.clone() };
    Sentence { when: numbers::time_range(band.from_s, until), text: format!("{label}{whom}.") }
}

fn accused(trace: &Trace) -> String {
    let sum = |field: fn(&Edge) -> u32| {
        trace.edges.iter().map(|edge| u64::from(field(edge))).sum::<u64>()
    };
    let count = sum(|edge| edge.count);
    let rebutted = sum(|edge| edge.rebutted);
    if count == 0 {
        return "No member was accused.".into();
    }

    let removed: BTreeSet<_> = trace.removals.iter().map(|removal| removal.subject).collect();
    let outcome = match removed.len() {
        0 => "No member was removed.".to_owned(),
        members => {
            format!("Accusations removed {} from at least one view.", numbers::members(members))
        }
    };
    format!(
        "Members made {}, and the accused rebutted {}. {outcome}",
        numbers::plural(count as usize, "accusation"),
        numbers::count(rebutted)
    )
}

/// Describes the removals of members in the given state. Also returns the time of the first one.
fn removed(trace: &Trace, was: SubjectState) -> Option<(f64, Sentence)> {
    let removals: Vec<_> = trace.removals.iter().filter(|removal| removal.was == was).collect();
    let first = removals.iter().map(|removal| removal.first_s).min()?;
    let last = removals.iter().map(|removal| removal.last_s).max()?;

    let members: Vec<_> = removals.iter().map(|removal| removal.subject).collect();
    let who = numbers::member_list(&members, members.len());

    let fewest = removals.iter().map(|removal| removal.observers).min()?;
    let most = removals.iter().map(|removal| removal.observers).max()?;
    let by = if fewest == most {
        numbers::members(most)
    } else {
        format!("{fewest} to {} each", numbers::members(most))
    };

    let why = match was {
        SubjectState::Healthy => "FALSELY: correct, running and reachable",
        SubjectState::Apart => "cut off from the observer",
        SubjectState::Disturbed => "while they or the observer were disturbed",
        SubjectState::Liar => "Byzantine and unresponsive",
        SubjectState::Gone => "crashed or left",
    };

    let sentence = Sentence {
        when: numbers::time_range(first.into(), last.into()),
        text: format!("Removed ({why}): {who}, by {by}."),
    };
    Some((first.into(), sentence))
}

fn views(trace: &Trace) -> String {
    let outcome = &trace.outcome;
    let view = &outcome.view;
    let largest = numbers::members(view.max as usize);
    let sizes = if view.min == view.max {
        format!("every correct member sees {largest}")
    } else {
        format!("correct members see {} to {largest}", view.min)
    };

    let calm_s = trace
        .bands
        .iter()
        .filter(|band| !band.is_workload())
        .map(|band| band.until_s.unwrap_or(trace.header.until_s))
        .fold(0.0, f64::max);
    let accuracy = match outcome.converged_at_s {
        None => "some views are still wrong".to_owned(),
        Some(0.0) => "no view was ever wrong".to_owned(),
        Some(at) if at >= calm_s && calm_s > 0.0 => {
            format!(
                "all views have been accurate since {}, {} after the last event ended",
                numbers::seconds(at),
                numbers::seconds(at - calm_s)
            )
        }
        Some(at) => format!("all views have been accurate since {}", numbers::seconds(at)),
    };

    format!("At the end {sizes} (expected: {}); {accuracy}.", view.expected)
}

/// Returns the command that reproduces the run recorded in `trace`.
pub(super) fn command(trace: &Trace) -> String {
    run_command(&trace.header.path, trace.header.seed, &trace.header.settings)
}

/// Returns the command that runs a scenario with a single seed.
pub fn run_command(file: &str, seed: u64, settings: &[impl ToString]) -> String {
    let mut command = format!("ifrit-sim run {} --seed {seed}", shell_quote(file));
    for setting in settings {
        command += &format!(" --set {}", shell_quote(&setting.to_string()));
    }
    command
}

fn shell_quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:@,".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.into()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_quoted_as_single_shell_word() {
        assert_eq!(shell_quote("sim/scenarios/liar.toml"), "sim/scenarios/liar.toml");
        assert_eq!(shell_quote("my 'own'; rm -r.toml"), r"'my '\''own'\''; rm -r.toml'");
        assert_eq!(shell_quote(""), "''");
    }
}
