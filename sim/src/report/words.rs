//! Prose description of a run.

use super::rows::{Row, rows};
use crate::{
    numbers,
    run::{
        BroadcastStats, CallLatency, CallStats, CrashDetection, Operation, Unchecked, Violation,
    },
    trace::{Band, ExplainedFailure, Trace},
    world::CallErrorKind,
};
use std::collections::{BTreeMap, BTreeSet};

/// A sentence about a point or interval in the run.
#[derive(Clone, Debug)]
pub(super) struct Sentence {
    /// One word for what it is about.
    pub(super) topic: &'static str,
    pub(super) from_s: f64,
    pub(super) until_s: f64,
    /// The moment that shows it best.
    pub(super) best_s: f64,
    /// Number of pairs of members that it is about.
    pub(super) pairs: usize,
    pub(super) text: String,
}

/// Describes what the scenario has done.
pub(super) fn actions(trace: &Trace) -> Vec<Sentence> {
    let sentence = |Row { from_s, until_s, label, .. }| Sentence {
        topic: "scenario",
        from_s,
        until_s,
        best_s: from_s,
        pairs: 0,
        text: label,
    };
    rows(trace).into_iter().map(sentence).collect()
}

/// Says which checks have failed, and what the applications have seen.
pub(super) fn headline(trace: &Trace) -> String {
    let outcome = &trace.outcome;
    let mut parts = Vec::new();

    let names = outcome.violations.iter().map(|violation| violation.invariant.as_str());
    let violated: BTreeSet<_> = names.filter(|name| !name.starts_with("expect.")).collect();
    let verdict = match violated.len() {
        0 => "invariants hold".to_owned(),
        count => format!("{} violated", numbers::plural(count, "invariant")),
    };
    let all = outcome.invariants.map(|all| format!(" of {all}")).unwrap_or_default();
    let partial = outcome.unchecked.iter().filter(|it| it.is_partial).count();
    parts.push(match (outcome.not_exercised.len(), partial) {
        (0, 0) => verdict,
        (count, 0) => format!("{verdict} ({count}{all} not checked)"),
        (count, _) => format!("{verdict} ({count}{all} not checked, {partial} only in part)"),
    });

    let unmet = trace.expectations.iter().filter(|expectation| !expectation.holds).count();
    if unmet > 0 {
        parts.push(format!("{} not met", numbers::plural(unmet, "expectation")));
    }
    parts.extend(operations(trace).map(|(operation, stats)| call_headline(operation, stats)));
    parts.extend(outcome.broadcasts.as_ref().map(broadcast_headline));
    parts.push(removals(trace));

    let view = outcome.view;
    if (view.min, view.max) != (view.expected, view.expected) {
        parts.push(format!("final views of {} instead of {}", view_sizes(trace), view.expected));
    } else if outcome.converged_at_s.is_none() {
        parts.push("some view is wrong at the end".into());
    }
    parts.join("; ")
}

/// Lists the invariants that were not checked, with one line for each reason.
pub(super) fn unchecked(trace: &Trace) -> Vec<String> {
    let outcome = &trace.outcome;
    if outcome.unchecked.is_empty() && !outcome.not_exercised.is_empty() {
        return vec![format!("not checked: {}", outcome.not_exercised.join(", "))];
    }

    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for Unchecked { invariant, reason, is_partial } in &outcome.unchecked {
        by_reason.entry((*is_partial, reason)).or_default().push(invariant.as_str());
    }

    let line = |((is_partial, reason), names): ((bool, &String), Vec<&str>)| {
        let extent = if is_partial { "checked only in part" } else { "not checked" };
        format!("{extent}: {} ({reason})", names.join(", "))
    };
    by_reason.into_iter().map(line).collect()
}

/// Returns the kinds of application traffic that the run has had, or should have had.
pub(super) fn operations(trace: &Trace) -> impl Iterator<Item = (Operation, &CallStats)> {
    let all = Operation::ALL.into_iter().map(|it| (it, it.stats(&trace.outcome)));
    all.filter(|(it, stats)| stats.made > 0 || (*it == Operation::Call && trace.header.has_load))
}

/// Summarises calls, as in `30 calls: 20 succeeded (p99 8.1 ms), 10 failed (10 timeout)`.
fn call_headline(operation: Operation, stats: &CallStats) -> String {
    let made = numbers::plural(stats.made as usize, operation.noun());
    let mut text = format!("{made}: {} succeeded", numbers::count(stats.succeeded));
    if let Some(latency) = stats.latency {
        text += &format!(" (p99 {})", numbers::millis(latency.p99_ms));
    }

    text += &format!(", {} failed", numbers::count(stats.failed));
    if stats.failed > 0 {
        text += &format!(" ({})", errors(&stats.errors));
    }
    if stats.unfinished > 0 {
        text += &format!(", {} unfinished", numbers::count(stats.unfinished));
    }
    text
}

/// Summarises broadcasts, as in `30 broadcasts: 200 delivered (up to 2.5 s old), 10 missed`.
fn broadcast_headline(stats: &BroadcastStats) -> String {
    let sent = numbers::plural(stats.sent as usize, "broadcast");
    let mut text = format!("{sent}: {} delivered", numbers::count(stats.delivered));
    if let Some(age) = stats.age {
        text += &format!(" (up to {} old)", numbers::millis(age.max_ms));
    }

    text += &format!(", {} missed", numbers::count(stats.missed));
    if stats.outstanding > 0 {
        text += &format!(", {} outstanding", numbers::count(stats.outstanding));
    }
    text
}

/// Lists failures, as in `3 timeout, 27 unreachable`.
pub(super) fn errors(errors: &BTreeMap<CallErrorKind, u64>) -> String {
    let counts = errors.iter().map(|(error, count)| format!("{} {error}", numbers::count(*count)));
    Vec::from_iter(counts).join(", ")
}

/// Returns the figures of the calls and messages that the headline omits, each with its name.
pub(super) fn call_details(trace: &Trace) -> Vec<(String, String)> {
    let mut details = Vec::new();
    for (operation, stats) in operations(trace) {
        if let Some(latency) = stats.latency {
            details.push((format!("{} latency", operation.noun()), percentiles(latency)));
        }
        if operation == Operation::Message {
            details.push((
                "messages delivered".into(),
                numbers::count(trace.outcome.messages_delivered),
            ));
        }
    }

    if let Some(stats) = &trace.outcome.broadcasts {
        if let (Some(age), Some(member)) = (stats.age, stats.slowest_member) {
            details
                .push(("broadcast age".into(), format!("{} at member {member}", percentiles(age))));
        }
        details.push(("copies of each broadcast".into(), format!("{:.2}", stats.copies)));
    }
    details
}

fn percentiles(latency: CallLatency) -> String {
    let [p50, p99, max] = [latency.p50_ms, latency.p99_ms, latency.max_ms].map(numbers::millis);
    format!("p50 {p50}, p99 {p99}, max {max}")
}

/// Says how often running members were removed.
fn removals(trace: &Trace) -> String {
    let outcome = &trace.outcome;
    let removals = numbers::plural(outcome.removals as usize, "removal");
    let excuses = Vec::from_iter(outcome.excused_removals.keys().map(ToString::to_string));

    match (outcome.removals, outcome.false_removals) {
        (0, _) => removals,
        (_, 0) => format!("{removals}, excused by {}", excuses.join(" and ")),
        (_, count) => format!("{removals}, {} of them false", numbers::count(count)),
    }
}

/// Returns the range of the final view sizes.
pub(super) fn view_sizes(trace: &Trace) -> String {
    let view = trace.outcome.view;
    if view.min == view.max {
        view.min.to_string()
    } else {
        format!("{} to {}", view.min, view.max)
    }
}

/// Says what a check has found, and when.
pub(super) fn violation(violation: &Violation) -> String {
    let check = violation.invariant.trim_start_matches("expect.");
    format!("{check} at {}: {}", numbers::seconds(violation.at_s), violation.detail)
}

/// Returns the parts of an explanation that have any content: each a heading and its items.
pub(super) fn explanation(
    trace: &Trace,
    explanation: &ExplainedFailure,
) -> Vec<(String, Vec<String>)> {
    let ExplainedFailure { witness, knowledge, excuses, faults, other_faults } = explanation;
    let members =
        Vec::from_iter(BTreeSet::from_iter(witness.observer.into_iter().chain(witness.member)));
    let list = |bands: &[Band]| {
        let when = |band: &Band| {
            numbers::time_range(band.from_s, band.until_s.unwrap_or(trace.header.until_s))
        };
        Vec::from_iter(bands.iter().map(|band| format!("{}: {}", when(band), band.label)))
    };

    let mut parts = Vec::new();
    if let Some((summary, observer)) = knowledge.as_ref().zip(witness.observer) {
        let heading = format!("what member {observer} knew at {}", numbers::seconds(witness.at_s));
        parts.push((
            heading,
            [&summary.conclusion].into_iter().chain(&summary.findings).cloned().collect(),
        ));
    }
    parts.push((format!("faults that affected {}", numbers::member_list(&members)), list(faults)));
    let place = if members.is_empty() { "" } else { " elsewhere" };
    parts.push((format!("faults{place} around that time"), list(other_faults)));
    parts.push(("conditions of the whole run".into(), trace.header.conditions.clone()));
    parts.push(("outside the guarantees".into(), excuses.clone()));

    parts.retain(|(_, items)| !items.is_empty());
    parts
}

/// Summarises the detection of the crashes, if there were any.
pub(super) fn crashes(trace: &Trace) -> Option<String> {
    let crashes = &trace.outcome.crashes;
    let has_stops = trace.bands.iter().any(|band| band.kind == "stop");
    let mut parts = vec![numbers::plural(crashes.len(), if has_stops { "exit" } else { "crash" })];

    if let Some(slowest) = crashes.iter().filter_map(|crash| crash.last_s).reduce(f64::max) {
        parts.push(format!("slowest detection {}", numbers::seconds(slowest)));
    }
    let is_missed = |crash: &&CrashDetection| crash.missed_by > 0;
    match crashes.iter().filter(is_missed).count() {
        0 => {}
        missed => parts.push(format!("{missed} not detected by all before a restart or the end")),
    }
    (!crashes.is_empty()).then(|| parts.join(", "))
}

/// Counts the records that correct members have signed.
pub(super) fn records(trace: &Trace) -> String {
    let records = trace.outcome.records;
    let count = |count: u64, noun| numbers::plural(count as usize, noun);
    format!(
        "{} and {}, including {}; {} against them arrived",
        count(records.accusations, "accusation"),
        count(records.notes, "note"),
        count(records.rebuttals, "rebuttal"),
        count(records.accused, "accusation")
    )
}

/// Describes the final views.
pub(super) fn views(trace: &Trace) -> String {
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
        Some(0.0) => "no checked view was ever wrong".to_owned(),
        Some(at) if at >= calm_s && calm_s > 0.0 => {
            format!(
                "all checked views have been accurate since {}, {} after the last event ended",
                numbers::seconds(at),
                numbers::seconds(at - calm_s)
            )
        }
        Some(at) => format!("all checked views have been accurate since {}", numbers::seconds(at)),
    };

    format!("At the end {sizes} (expected: {}); {accuracy}.", view.expected)
}

/// Returns the command that reproduces the run recorded in `trace`.
pub(super) fn command(trace: &Trace) -> String {
    if trace.header.has_program {
        return format!("your test, with seed {}", trace.header.seed);
    }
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
