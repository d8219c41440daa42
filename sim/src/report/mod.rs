//! Human-readable reports: an HTML page with charts, and a terminal summary.
//!
//! A page is a single self-contained file without scripts. It follows the reader's light or dark
//! colour scheme, and never conveys information by colour alone. The `maud` templates escape all
//! text from scenarios and traces. Charts are inline SVG, so one style sheet serves both schemes.

mod curves;
mod grid;
mod plot;
mod ring;
mod rows;
mod scale;
mod tables;
mod terminal;
mod time;
mod words;

pub use plot::{Plot, Series};
pub use terminal::{excused_removals, report_summary};
pub use words::run_command;

use crate::{
    numbers,
    trace::{ExplainedFailure, Trace},
};
use maud::{DOCTYPE, Markup, PreEscaped, html};

const STYLE: &str = include_str!("style.css");

/// Renders the HTML report for a simulation.
pub fn report_page(trace: &Trace) -> String {
    let header = &trace.header;
    let outcome = &trace.outcome;
    let is_pass = outcome.passed();
    let verdict = if is_pass { "pass" } else { "fail" };
    let title = format!("{}: {}, seed {}", header.name, verdict, header.seed);

    let body = html! {
        header {
            @if is_pass { div.verdict.pass { "✓ pass" } } @else { div.verdict.fail { "✗ fail" } }
            h1 { (header.name) }
            p.outcome { (words::headline(trace)) }
            p.soft {
                (numbers::members(header.members)) " · seed " (header.seed) " · "
                (numbers::seconds(header.until_s)) " of virtual time · digest "
                code { (outcome.digest) } " · ifrit-sim " (header.version)
            }
            p.soft { (outcome.network) @for condition in &header.conditions { " · " (condition) } }
            div.command { code { (words::command(trace)) } }
        }
        @if let Some(description) = crate::scenario::description(&header.scenario) {
            p.shows { (description) }
        }
        section { (tables::expectations(trace)) }
        @if !trace.explanations.is_empty() {
            section { h2 { "What went wrong" } @for it in &trace.explanations { (explanation(trace, it)) } }
        }
        section { h2 { "What applications saw" } (curves::charts(trace)) }
        section { h2 { "What happened" } (sentences(&words::story(trace))) }
        section { h2 { "Wrong views" } (grid::heat(trace)) }
        section { h2 { "Accusations" } (grid::accusations(trace)) (ring::diagrams(trace)) }
        section { h2 { "Violations" } (tables::violations(trace)) }
        section { h2 { "Removed members" } (tables::removals(trace)) }
        section { h2 { "Statistics" } (tables::stats(trace)) }
        section { h2 { "Scenario" } (scenario(trace)) }
    };

    document(&title, &body)
}

fn document(title: &str, body: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body { main { (body) } }
        }
    };
    page.into_string()
}

fn explanation(trace: &Trace, explanation: &ExplainedFailure) -> Markup {
    html! {
        p { strong { (words::violation(&explanation.witness)) } }
        @for (heading, items) in words::explanation(trace, explanation) {
            p.soft { (heading) ":" }
            ul { @for item in items { li { (item) } } }
        }
    }
}

fn sentences(sentences: &[words::Sentence]) -> Markup {
    html! {
        ol.story {
            @for sentence in sentences {
                li { span.when { (sentence.when) } span { (sentence.text) } }
            }
        }
    }
}

fn scenario(trace: &Trace) -> Markup {
    html! {
        details { summary { (trace.header.path) } pre { (trace.header.scenario) } }
        @if !trace.left_out.is_empty() {
            p.soft { "Omitted from the trace to keep it small:" }
            ul.soft { @for omission in &trace.left_out { li { (omission) } } }
        }
    }
}
