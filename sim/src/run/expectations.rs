//! Checks the outcome of a run against the scenario's expectations.

use super::{Outcome, Verdict, Violation, messages::MessageTotals, outcome::round};
use crate::{numbers::plural, scenario::Expect};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The [detail](super::Violation::detail) of `expect.detected_by_all` if no crash could be timed.
pub const NO_CRASH: &str = "not by all, or no member crashed";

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
    let all = outcome.detection.all_s;
    let within = |most: Duration| format!("≤ {} s", most.as_secs_f64());
    let detected = |most: Duration| {
        extra.unnoticed.is_none() && all.is_some_and(|all| all <= most.as_secs_f64())
    };
    let found = match (extra.unnoticed, all) {
        (Some(waited), _) => format!("not by all after {} s", round(waited.as_secs_f64())),
        (None, Some(all)) => format!("after {all} s"),
        (None, None) => NO_CRASH.into(),
    };
    check(
        "detected_by_all",
        expect.detected_by_all.map(|most| (detected(most), within(most))),
        found,
    );
    let late = outcome.converged_at_s.map(|at| round(at - extra.calm.as_secs_f64()));
    let found = match late {
        None => "some view is wrong at the end".into(),
        Some(late) if late <= 0.0 => "before the last disturbance ended".into(),
        Some(late) => format!("{late} s after the last disturbance"),
    };
    let in_time = |most: Duration| late.is_some_and(|late| late <= most.as_secs_f64());
    check(
        "converged_within",
        expect.converged_within.map(|most| (in_time(most), within(most))),
        found.clone(),
    );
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
    let MessageTotals { requested, delivered, wrong } = extra.messages;
    let holds = expect
        .messages_delivered
        .map(|least| (delivered >= least && wrong == 0, format!("≥ {least}")));
    let faults = if wrong > 0 {
        format!(", and {wrong} duplicated, reordered or corrupted")
    } else {
        String::new()
    };
    check("messages_delivered", holds, format!("{delivered} of {requested}{faults}"));

    let healthy = outcome.transitions.healthy;
    check(
        "transitions_healthy",
        expect.transitions_healthy.map(|most| count(healthy, most)),
        healthy.to_string(),
    );
    let disturbed = outcome.transitions.disturbed_max;
    let holds = expect.disturbed_transitions_max.map(|most| count(disturbed, most));
    check("disturbed_transitions_max", holds, disturbed.to_string());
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
