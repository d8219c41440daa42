//! Checks the outcome of a run against the scenario's expectations.

use super::{Outcome, Verdict, Violation, messages::MessageTotals, outcome::round};
use crate::{numbers::plural, scenario::Expect};
use core::time::Duration;
use ifrit_core::internals::MESSAGE_DIAL_TIMEOUT;
use serde::{Deserialize, Serialize};

/// The start of the [detail](super::Violation::detail) of an expectation that the run could neither
/// confirm nor refute. The run fails nevertheless.
pub const NOT_EXERCISED: &str = "not exercised";

/// Statistics that are only needed to check expectations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extra {
    /// Duration of the run.
    pub(super) until: Duration,
    /// Time at which the last disturbance ends.
    pub(super) calm: Duration,
    /// Longest time for which a crash has gone undetected by a healthy member at the end of the
    /// run.
    pub(super) unnoticed: Option<Duration>,
    /// The same, at the time when the crashed member restarted.
    pub(super) unnoticed_at_restart: Duration,
    /// Whether any member was disturbed or partitioned.
    pub(super) has_disturbed: bool,
    /// Time from the last `send` entry to the end of the run.
    pub(super) since_send: Duration,
    /// Mean bytes sent per member, divided by the total size of all certificates and notes.
    pub(super) bytes_per_records: f64,
    pub(super) messages: MessageTotals,
}

/// A scenario expectation and the observed value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// The expectation's key in the scenario.
    pub name: String,
    /// The limit in human-readable form, such as `≤ 8 s`.
    pub limit: String,
    /// The observed value in human-readable form.
    pub seen: String,
    /// Whether the expectation was met.
    pub holds: bool,
}

/// Sets the verdict of the run, and records each unmet expectation as a violation.
pub(super) fn evaluate(
    expect: &Expect,
    mut outcome: Outcome,
    extra: Extra,
) -> (Outcome, Vec<Expectation>) {
    let expectations = compare(expect, &outcome, extra);
    let missed: Vec<_> = expectations.iter().filter(|expectation| !expectation.holds).collect();
    let excused = |name: &String| {
        expect.violations.contains(name) || expect.violations_allowed.contains(name)
    };
    let bad = outcome.violations.iter().any(|violation| !excused(&violation.invariant));
    outcome.verdict = if bad || !missed.is_empty() { Verdict::Fail } else { Verdict::Pass };
    outcome.violations.extend(missed.into_iter().map(|expectation| Violation {
        invariant: format!("expect.{}", expectation.name),
        at_s: round(extra.until.as_secs_f64()),
        member: None,
        detail: expectation.seen.clone(),
    }));
    (outcome, expectations)
}

fn compare(expect: &Expect, outcome: &Outcome, extra: Extra) -> Vec<Expectation> {
    let mut expectations = Vec::new();
    let mut check = |key: &str, expected: Option<(bool, String)>, seen: String| {
        expectations.extend(expected.map(|(holds, limit)| Expectation {
            name: key.into(),
            limit,
            seen,
            holds,
        }));
    };
    let most = |value: f64, most: f64| (value <= most, format!("≤ {most}"));
    let count = |value: u64, most: u64| (value <= most, format!("≤ {most}"));
    let pairs = outcome.false_removals.pairs;
    let members = plural(outcome.false_removals.members as usize, "member");
    let removed = format!("{}, {members}", plural(pairs as usize, "pair"));
    check("false_removals", expect.false_removals.map(|most| count(pairs, most)), removed.clone());
    let holds = expect.false_removals_min.map(|least| (pairs >= least, format!("≥ {least}")));
    check("false_removals_min", holds, removed);
    let reports = outcome.held_out.reports;
    check("removals", expect.removals.map(|most| count(reports, most)), reports.to_string());
    let within = |most: Duration| format!("≤ {} s", most.as_secs_f64());
    if let Some(most) = expect.detected_by_all {
        let (holds, found) = detection(most, outcome.detection.all_s, extra);
        check("detected_by_all", Some((holds, within(most))), found);
    }
    let late = outcome.converged_after_s;
    let found = match late {
        None => "some view is wrong at the end".into(),
        Some(late) if late <= 0.0 => "before the last disturbance ended".into(),
        Some(late) => format!("{late} s after the last disturbance"),
    };
    if let Some(most) = expect.converged_within {
        let holds = late.is_some_and(|late| late <= most.as_secs_f64());
        let is_cut_short = late.is_none() && extra.until < extra.calm + most;
        let found =
            if is_cut_short { not_exercised("the run is too short") } else { found.clone() };
        check("converged_within", Some((holds, within(most))), found);
    }
    let holds = expect
        .not_converged
        .map(|wanted| (wanted == late.is_none(), if wanted { "yes" } else { "no" }.into()));
    check("not_converged", holds, found);
    let view = outcome.view;
    let found = format!("{} to {} of {}", view.min, view.max, view.expected);
    let share = |share: f64| share * view.expected as f64;
    let holds = expect
        .view_min
        .map(|least| (view.min as f64 >= share(least), format!("≥ {} %", round(least * 100.0))));
    check("view_min", holds, found.clone());
    let holds = expect
        .view_max
        .map(|most| (view.max as f64 <= share(most), format!("≤ {} %", round(most * 100.0))));
    check("view_max", holds, found);
    let MessageTotals { requested, delivered, failed, undeliverable, wrong } = extra.messages;
    let holds = expect
        .messages_delivered
        .map(|least| (delivered >= least && wrong == 0, format!("≥ {least}")));
    let faults = if wrong > 0 {
        format!(", and {wrong} duplicated, reordered or corrupted")
    } else {
        String::new()
    };
    let is_pending = |least: u64| {
        delivered < least && least + failed <= requested && extra.since_send <= MESSAGE_DIAL_TIMEOUT
    };
    let found = match expect.messages_delivered.filter(|_| wrong == 0) {
        Some(least) if requested < least => not_exercised(&format!("only {requested} sent")),
        Some(least) if undeliverable > 0 && delivered < least && least + failed <= requested => {
            not_exercised("a recipient was not running")
        }
        Some(least) if is_pending(least) => not_exercised("the run is too short"),
        _ => format!("{delivered} of {requested}{faults}"),
    };
    check("messages_delivered", holds, found);

    let healthy = outcome.transitions.healthy;
    check(
        "transitions_healthy",
        expect.transitions_healthy.map(|most| count(healthy, most)),
        healthy.to_string(),
    );
    let disturbed = outcome.transitions.disturbed_max;
    let holds = expect.disturbed_transitions_max.map(|most| count(disturbed, most));
    let holds = holds.map(|(holds, limit)| (holds && extra.has_disturbed, limit));
    let found = if extra.has_disturbed {
        disturbed.to_string()
    } else {
        not_exercised("no disturbed member")
    };
    check("disturbed_transitions_max", holds, found);
    let rates = outcome.traffic.bytes_per_member_per_s;
    let holds = expect.bytes_per_member_per_s.map(|limit| most(rates.mean, limit));
    check("bytes_per_member_per_s", holds, rates.mean.to_string());
    let holds = expect.bytes_per_member_per_s_max.map(|limit| most(rates.max, limit));
    check("bytes_per_member_per_s_max", holds, rates.max.to_string());
    let holds = expect.bytes_per_records.map(|limit| most(extra.bytes_per_records, limit));
    check("bytes_per_records", holds, round(extra.bytes_per_records).to_string());
    for name in &expect.violations {
        let found = outcome.violations.iter().any(|violation| violation.invariant == *name);
        let words = if found { "violated" } else { "was not violated" };
        check("violations", Some((found, "expected".into())), format!("{name} {words}"));
    }
    expectations
}

fn not_exercised(why: &str) -> String {
    format!("{NOT_EXERCISED}: {why}")
}

/// Judges `detected_by_all`, given the slowest of the detections that took place.
fn detection(most: Duration, slowest_s: Option<f64>, extra: Extra) -> (bool, String) {
    let waited = extra.unnoticed.unwrap_or_default().max(extra.unnoticed_at_restart);
    match slowest_s {
        _ if waited > most => {
            (false, format!("not by all after {} s", round(waited.as_secs_f64())))
        }
        Some(slowest) if slowest > most.as_secs_f64() => (false, format!("after {slowest} s")),
        _ if extra.unnoticed.is_some() => (false, not_exercised("the run is too short")),
        Some(slowest) => (true, format!("after {slowest} s")),
        None => (false, not_exercised("no crash to detect")),
    }
}
