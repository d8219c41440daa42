//! Human-readable reports: an HTML page with charts, and a terminal summary.
//!
//! A page is a single self-contained file, in which only the replay needs a script. It follows the
//! reader's light or dark colour scheme, and never conveys information by colour alone. The `maud`
//! templates escape all text from scenarios and traces. Charts are inline SVG, so one style sheet
//! serves both schemes.

mod curves;
mod incidents;
mod player;
mod plot;
mod rows;
mod scale;
mod tables;
mod terminal;
mod time;
mod words;

pub use plot::{Plot, Series};
pub use terminal::{excused_removals, report_summary};
pub use words::run_command;

use self::words::Sentence;
use crate::{
    numbers,
    trace::{ExplainedFailure, Trace, playback::Playback},
};
use maud::{DOCTYPE, Html, html};

const STYLE: &str = include_str!("style.css");
/// Forbids the page to load or send anything.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'";
/// Number of sentences of the story that are not folded away.
const SENTENCES_SHOWN: usize = 20;
/// Maximum number of sentences of the story.
const SENTENCES_MAX: usize = 500;

/// Renders the HTML report for a simulation.
pub fn report_page(trace: &Trace) -> String {
    let header = &trace.header;
    let outcome = &trace.outcome;
    let is_pass = outcome.passed();
    let verdict = if is_pass { "pass" } else { "fail" };
    let title = format!("{}: {}, seed {}", header.name, verdict, header.seed);

    let playback = &trace.playback;
    let sentences = [words::actions(trace), incidents::sentences(playback)].concat();
    let scripts = player::scripts(playback, &trace.bands, opening(&sentences));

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
            p.soft { (outcome.cluster) @for condition in &header.conditions { " · " (condition) } }
            div.command { code { (words::command(trace)) } }
        }
        @if let Some(description) = crate::scenario::description(&header.scenario) {
            p.shows { (description) }
        }
        section { (tables::expectations(trace)) }
        @if !trace.explanations.is_empty() {
            section { h2 { "What went wrong" } @for it in &trace.explanations { (explanation(trace, it)) } }
        }
        section { (story(sentences, playback)) p { (words::views(trace)) } }
        (player::section(playback, &curves::charts(trace)))
        section { h2 { "Violations" } (tables::violations(trace)) @for line in words::unchecked(trace) { p.soft { (line) } } }
        section { h2 { "Statistics" } (tables::stats(trace)) }
        section { h2 { "Scenario" } (scenario(trace)) }
    };

    document(&title, &body, &scripts)
}

/// Renders the HTML report for recordings of real members. `sources` has a line about each file.
pub fn recordings_page(playback: &Playback, start: &str, sources: &[String]) -> String {
    let title = format!("{} from {start}", numbers::plural(sources.len(), "recording"));
    let sentences = incidents::sentences(playback);
    let scripts = player::scripts(playback, &[], opening(&sentences));

    let body = html! {
        header {
            h1 { (title) }
            p {
                "This page shows only what the recorded members saw, which may differ from what really happened. "
                "Times are in seconds since the start, and are only as accurate as those members' clocks."
            }
            ul.soft { @for source in sources { li { (source) } } }
        }
        section { (story(sentences, playback)) }
        (player::section(playback, &curves::recorded_views(playback)))
    };

    document(&title, &body, &scripts)
}

/// Returns the time at which the replay opens: that of the sentence about the most pairs,
/// preferably of views.
fn opening(sentences: &[Sentence]) -> f64 {
    let largest = sentences.iter().max_by_key(|it| (it.topic == "views", it.pairs));
    largest.map_or(0.0, |sentence| sentence.best_s)
}

fn document(title: &str, body: &Html, scripts: &Html) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body { main { (body) } (scripts) }
        }
    };
    page.into_string()
}

fn explanation(trace: &Trace, explanation: &ExplainedFailure) -> Html {
    html! {
        p { strong { (words::violation(&explanation.witness)) } }
        @for (heading, items) in words::explanation(trace, explanation) {
            p.soft { (heading) ":" }
            ul { @for item in items { li { (item) } } }
        }
    }
}

/// Lists sentences in order of time, each with a link into the replay.
fn story(mut sentences: Vec<Sentence>, playback: &Playback) -> Html {
    sentences.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
    let omitted = sentences.len().saturating_sub(SENTENCES_MAX);
    sentences.truncate(SENTENCES_MAX);
    let (shown, folded) = sentences.split_at(sentences.len().min(SENTENCES_SHOWN));

    let list = |sentences: &[Sentence]| {
        html! {
            ol.story {
                @for Sentence { topic, from_s, until_s, best_s, text, .. } in sentences {
                    li {
                        a.when href={ "#t=" (best_s) } { (numbers::time_range(*from_s, *until_s)) }
                        span.topic.(topic) { (topic) }
                        span { (text) }
                    }
                }
            }
        }
    };

    html! {
        h2 { "What happened" }
        @for caveat in &playback.caveats { p.caveat { (caveat) } }
        (list(shown))
        @if !folded.is_empty() {
            details {
                summary { (folded.len()) " more" }
                (list(folded))
                @if omitted > 0 { p.soft { "The replay shows the other " (omitted) "." } }
            }
        }
        @if omitted == 0 && sentences.iter().all(|sentence| sentence.topic != "views") {
            p { "No observer on this page saw a member as down or unreachable." }
        }
    }
}

fn scenario(trace: &Trace) -> Html {
    html! {
        details { summary { (trace.header.path) } pre { (trace.header.scenario) } }
        @if !trace.left_out.is_empty() {
            p.soft { "Omitted from the trace to keep it small:" }
            ul.soft { @for omission in &trace.left_out { li { (omission) } } }
        }
    }
}
