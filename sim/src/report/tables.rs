//! Report tables: expectations, violations and statistics.

use crate::{
    numbers,
    run::{Outcome, Violation},
    trace::Trace,
};
use maud::{Html, html};

/// Maximum number of rows in a table.
const ROWS: usize = 40;

pub(super) fn expectations(trace: &Trace) -> Html {
    html! {
        @if trace.expectations.is_empty() {
            p.soft { "The scenario has no expectations." }
        } @else {
            table {
                caption { "Scenario expectations" }
                thead { tr {
                    th scope="col" { "" }
                    th scope="col" { "expectation" }
                    th.n scope="col" { "limit" }
                    th.n scope="col" { "observed" }
                } }
                tbody {
                    @for expectation in &trace.expectations {
                        tr {
                            td.sign { (sign(expectation.holds)) }
                            td { (expectation.name) }
                            td.n { (expectation.limit) }
                            td.n { (expectation.seen) }
                        }
                    }
                }
            }
        }
    }
}

fn sign(holds: bool) -> Html {
    html! { @if holds { span.pass { "✓ met" } } @else { span.fail { "✗ not met" } } }
}

/// Renders the violations, including those excused by a disturbance.
pub(super) fn violations(trace: &Trace) -> Html {
    let Outcome { violations, excused, .. } = &trace.outcome;
    html! {
        @if violations.is_empty() {
            p.calm { "None: all that was checked holds." }
        } @else {
            (violation_table(violations, "violation", ", at most 20 of each kind"))
        }
        @if !excused.is_empty() {
            (violation_table(excused, "excused violation", ": no guarantee applies in these cases"))
        }
    }
}

fn violation_table(violations: &[Violation], noun: &str, remark: &str) -> Html {
    html! {
        table {
            caption { (numbers::plural(violations.len(), noun)) (remark) }
            thead { tr {
                th.n scope="col" { "time" }
                th scope="col" { "invariant" }
                th.n scope="col" { "member" }
                th scope="col" { "details" }
            } }
            tbody {
                @for violation in violations.iter().take(ROWS) {
                    tr {
                        td.n { (numbers::seconds(violation.at_s)) }
                        td { (violation.invariant) }
                        td.n { @if let Some(member) = violation.member { (member) } }
                        td { (violation.detail) }
                    }
                }
            }
        }
        (rest(violations.len()))
    }
}

fn rest(rows: usize) -> Html {
    html! {
        @if rows > ROWS {
            p.soft { (numbers::count((rows - ROWS) as u64)) " more are in the trace." }
        }
    }
}

pub(super) fn stats(trace: &Trace) -> Html {
    let mut rows = super::words::call_details(trace);
    rows.extend(figures(trace).into_iter().map(|(name, value)| (name.to_owned(), value)));

    let per_table = rows.len().div_ceil(2);
    html! {
        div.pair {
            @for half in rows.chunks(per_table) {
                table { tbody {
                    @for (name, value) in half {
                        tr { th scope="row" { (name) } td.n { (value) } }
                    }
                } }
            }
        }
    }
}

fn or_dash<T>(value: Option<T>, render: impl Fn(T) -> String) -> String {
    value.map_or_else(|| "–".to_owned(), render)
}

fn figures(trace: &Trace) -> Vec<(&'static str, String)> {
    let outcome = &trace.outcome;
    let seconds = |value| or_dash(value, numbers::seconds);
    let bytes = outcome.traffic.bytes_per_member_per_s;
    let view = outcome.view;

    vec![
        (
            "final view size: min, mean, max",
            format!("{} · {} · {}", view.min, numbers::mean(view.mean), view.max),
        ),
        ("expected view size", view.expected.to_string()),
        (
            "all views converged at",
            outcome.converged_at_s.map_or_else(|| "not yet".to_owned(), numbers::seconds),
        ),
        ("removals", numbers::count(outcome.removals)),
        ("false removals", numbers::count(outcome.false_removals)),
        ("removed members", numbers::count(outcome.removed_members)),
        ("state changes among healthy members", numbers::count(outcome.transitions.healthy)),
        (
            "state changes of one disturbed member",
            numbers::count(outcome.transitions.disturbed_max),
        ),
        ("crash detected by first member", seconds(outcome.detection.first_s)),
        ("crash detected by 50 %", seconds(outcome.detection.p50_s)),
        ("crash detected by 99 %", seconds(outcome.detection.p99_s)),
        ("crash detected by all", seconds(outcome.detection.all_s)),
        ("sent per member per second: mean", numbers::bytes(bytes.mean)),
        ("sent per member per second: p99", numbers::bytes(bytes.p99)),
        ("sent per member per second: max", numbers::bytes(bytes.max)),
        ("largest kinds of traffic", outcome.traffic.shares()),
        ("accusations by correct members", numbers::count(outcome.records.accusations)),
        (
            "accusations received by a correct accused member",
            numbers::count(outcome.records.accused),
        ),
        ("rebuttals", numbers::count(outcome.records.rebuttals)),
        ("notes", numbers::count(outcome.records.notes)),
        (
            "CPU time per member per virtual second",
            or_dash(outcome.cpu_us_per_member_per_s, |us| format!("{us:.0} µs")),
        ),
        ("events handled", numbers::count(outcome.events)),
        ("wall-clock time", numbers::seconds(outcome.wall_s)),
        ("peak memory", or_dash(outcome.peak_rss_bytes, |bytes| numbers::bytes(bytes as f64))),
    ]
}
