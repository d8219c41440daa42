//! Terminal summary of a run. At most 80 columns wide, it starts with the verdict and ends with the
//! command that reproduces the run.

use super::words;
use crate::{
    numbers,
    run::{Expectation, Violation},
    trace::{Band, MemberSummary, Sample, SubjectState, Trace},
    world::snapshot::Excuse,
};
use anstyle::{AnsiColor, Style};
use std::{collections::BTreeMap, fmt::Display};

const GOOD: Style = AnsiColor::Green.on_default().bold();
const BAD: Style = AnsiColor::Red.on_default().bold();
const FAULT: Style = AnsiColor::Yellow.on_default();
const DIM: Style = Style::new().dimmed();
const BOLD: Style = Style::new().bold();

const WIDTH: usize = 80;
/// Column at which the timeline starts.
const LEFT: usize = 10;
/// Width of the timeline.
const LINE: usize = 66;
/// Maximum number of lines in each section.
const EVENTS: usize = 6;
const VIOLATIONS: usize = 5;
const WORST: usize = 3;
/// Maximum number of members listed for an event.
const NAMED: usize = 3;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Returns a short, coloured summary of the run. Print it with `anstream`, which strips colours
/// when writing to a file.
pub fn report_summary(trace: &Trace) -> String {
    let mut lines = vec![verdict(trace), escape(&trace.outcome.network.to_string()), String::new()];
    lines.extend(trace.expectations.iter().map(expectation));
    if !trace.expectations.is_empty() {
        lines.push(String::new());
    }
    lines.extend(timeline(trace));
    lines.push(String::new());

    let outcome = &trace.outcome;
    lines.extend(violations(&outcome.violations, BAD, "✗", "violation"));
    lines.extend(wrong_pair(trace));
    lines.extend(violations(&outcome.excused, DIM, "·", "excused violation"));
    lines.extend(excused_removals(&outcome.excused_removals).map(|line| paint(DIM, line)));
    if !outcome.not_exercised.is_empty() {
        let names = escape(&outcome.not_exercised.join(" · "));
        lines.push(paint(DIM, format!("not exercised: {names}")));
    }

    lines.extend(worst(trace));
    lines.push(stats(trace));
    lines.push(format!("{}  {}", paint(DIM, "rerun"), escape(&words::command(trace))));
    lines.join("\n") + "\n"
}

/// Returns a one-line summary of the excused removals, if there were any.
pub fn excused_removals(counts: &BTreeMap<Excuse, u64>) -> Option<String> {
    let reasons: Vec<_> =
        counts.iter().map(|(excuse, count)| format!("{excuse} {count}")).collect();
    (!reasons.is_empty()).then(|| format!("excused removals: {}", reasons.join(" · ")))
}

fn paint(style: Style, text: impl Display) -> String {
    format!("{style}{text}{style:#}")
}

/// Escapes control characters, so that text from a file cannot control the terminal.
fn escape(text: &str) -> String {
    let safe =
        |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    text.chars().map(safe).collect()
}

fn truncate(text: &str, width: usize) -> String {
    let text = escape(text);
    if text.chars().count() <= width {
        return text;
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

fn verdict(trace: &Trace) -> String {
    let header = &trace.header;
    let outcome = &trace.outcome;
    let verdict = if outcome.passed() { paint(GOOD, "✓ PASS") } else { paint(BAD, "✗ FAIL") };
    let took =
        format!("{} in {}", numbers::seconds(header.until_s), numbers::seconds(outcome.wall_s));
    let rest = format!("seed {} · {} · {took}", header.seed, numbers::members(header.members));

    let name = truncate(&header.name, WIDTH.saturating_sub(12 + rest.chars().count()));
    format!("{verdict}  {}  {rest}", paint(BOLD, name))
}

fn expectation(expectation: &Expectation) -> String {
    let sign = if expectation.holds { paint(GOOD, "✓") } else { paint(BAD, "✗") };
    let name = truncate(&expectation.name.replace('_', " "), 26);
    let limit = truncate(&expectation.limit, 12);
    let seen = truncate(&expectation.seen, 36);
    let seen = if expectation.holds { seen } else { paint(BAD, seen) };
    format!("  {sign} {name:<26} {limit:<12} {seen}")
}

/// Renders the events, view sizes and view errors over time.
fn timeline(trace: &Trace) -> Vec<String> {
    let mut lines: Vec<_> =
        trace.bands.iter().take(EVENTS).map(|band| event(trace, band)).collect();
    if trace.bands.len() > EVENTS {
        let more = numbers::plural(trace.bands.len() - EVENTS, "more event");
        lines.push(paint(DIM, format!("{:LEFT$}… and {more}", "")));
    }

    let columns = columns(trace);
    let most = trace.samples.iter().map(|sample| sample.wrong).max().unwrap_or(0);
    lines.push(format!("{:<LEFT$}{}", "view", views(&columns)));
    lines.push(format!("{:<LEFT$}{}", "wrong", wrong(&columns, most)));

    let end = numbers::seconds(trace.header.until_s);
    let room = LINE - 1;
    lines.push(paint(DIM, format!("{:LEFT$}0{end:>room$}", "")));

    let sizes = trace.outcome.view;
    let size = if sizes.min == sizes.max {
        sizes.min.to_string()
    } else {
        format!("{} to {}", sizes.min, sizes.max)
    };
    let at_worst = if most == 0 {
        "never wrong".into()
    } else {
        format!("peak of {}", numbers::plural(most as usize, "wrong pair"))
    };
    lines.push(format!(
        "{:LEFT$}final view size: {size}, expected: {}; {at_worst}",
        "", sizes.expected
    ));
    lines
}

/// Returns the worst sample for each column, or `None` for columns past the end of the run.
fn columns(trace: &Trace) -> Vec<Option<&Sample>> {
    let end = trace.header.until_s;
    let mut columns = vec![None; LINE];
    for (at, sample) in trace.samples.iter().enumerate() {
        let from = if at == 0 { 0.0 } else { sample.at_s };
        let until = trace.samples.get(at + 1).map_or(sample.at_s, |next| next.at_s - 1e-9);
        for place in &mut columns[column(from, end)..=column(until, end)] {
            if place.is_none_or(|current: &Sample| sample.wrong > current.wrong) {
                *place = Some(sample);
            }
        }
    }
    columns
}

fn column(at: f64, end: f64) -> usize {
    ((at / end * LINE as f64) as usize).min(LINE - 1)
}

/// Renders the smallest view in each column, relative to the expected size.
fn views(columns: &[Option<&Sample>]) -> String {
    let mut text = String::new();
    for sample in columns {
        let Some(sample) = sample else {
            text.push(' ');
            continue;
        };

        if sample.wrong == 0 {
            text += &paint(GOOD, BARS[7]);
        } else {
            // The full bar is reserved for accurate views.
            let share = f64::from(sample.view.min) / f64::from(sample.expected.max.max(1));
            let level = ((share * 7.0) as usize).min(6);
            text += &paint(FAULT, BARS[level]);
        }
    }
    text
}

fn wrong(columns: &[Option<&Sample>], most: u64) -> String {
    let level = |wrong: u64| ((wrong as f64 / most as f64).sqrt() * 7.0).ceil() as usize;
    columns
        .iter()
        .map(|sample| match sample {
            None => " ".into(),
            Some(sample) if sample.wrong == 0 => paint(DIM, '·'),
            Some(sample) => paint(BAD, BARS[level(sample.wrong).min(7)]),
        })
        .collect()
}

/// Renders an event on the timeline, placing its label wherever it fits.
fn event(trace: &Trace, band: &Band) -> String {
    let end = trace.header.until_s;
    let until = band.until_s.unwrap_or(end);
    let from = column(band.from_s, end);
    let to = column(until, end);

    let is_moment = until <= band.from_s;
    let marks = if is_moment { "▼".to_owned() } else { "━".repeat(to - from + 1) };
    let style = if band.kind == "lie" { BAD } else { FAULT };
    let marks = paint(style, marks);

    let whom = if band.struck == 0 || band.struck > NAMED {
        String::new()
    } else {
        format!(" ({})", numbers::member_list(&band.members, band.struck))
    };
    let words =
        escape(&format!("{} {}{whom}", band.label, numbers::time_range(band.from_s, until)));

    let last = if is_moment { from } else { to };
    let left = LEFT + from;
    let right = WIDTH - (LEFT + last) - 2;
    if words.chars().count() <= right {
        format!("{:left$}{marks} {words}", "")
    } else if words.chars().count() < left {
        let room = left - 1;
        format!("{words:>room$} {marks}")
    } else {
        format!("{:left$}{marks}\n{:LEFT$}{}", "", "", truncate(&words, WIDTH - LEFT))
    }
}

fn violations(violations: &[Violation], style: Style, sign: &str, noun: &str) -> Vec<String> {
    if violations.is_empty() {
        return Vec::new();
    }

    let mut lines =
        vec![paint(style, format!("{sign} {}", numbers::plural(violations.len(), noun)))];
    for violation in violations.iter().take(VIOLATIONS) {
        let about = violation.member.map_or(String::new(), |member| format!("member {member}: "));
        let text = format!(
            "{} {}: {about}{}",
            numbers::seconds(violation.at_s),
            violation.invariant,
            violation.detail
        );
        lines.push(format!("  {}", truncate(&text, WIDTH - 2)));
    }

    if violations.len() > VIOLATIONS {
        lines.push(paint(DIM, format!("  … and {} more", violations.len() - VIOLATIONS)));
    }
    lines.push(String::new());
    lines
}

/// Explains one wrong view of a failed run.
fn wrong_pair(trace: &Trace) -> Vec<String> {
    let Some(pair) = &trace.wrong_pair else { return Vec::new() };
    let mut lines = vec![paint(BOLD, wrap(&words::wrong_pair(pair), 0))];

    lines.push(paint(DIM, format!("  {}", words::knowledge(pair))));
    lines.push(wrap(&pair.explanation.conclusion, 4));
    lines.extend(pair.explanation.findings.iter().map(|finding| wrap(finding, 4)));

    let faults = words::faults_before(trace, pair);
    if !faults.is_empty() {
        lines.push(paint(DIM, "  faults until then"));
    }
    lines.extend(faults.iter().map(|fault| wrap(&format!("{}: {}", fault.when, fault.text), 4)));

    lines.push(String::new());
    lines
}

/// Indents `text`, and breaks it between words. Continuation lines are indented further.
fn wrap(text: &str, indent: usize) -> String {
    let mut lines = Vec::new();
    let mut line = " ".repeat(indent);

    for word in escape(text).split(' ') {
        if line.chars().count() + word.chars().count() > WIDTH {
            lines.push(line.trim_end().to_owned());
            line = " ".repeat(indent + 2);
        }
        line += word;
        line.push(' ');
    }

    lines.push(line.trim_end().to_owned());
    lines.join("\n")
}

/// Lists falsely removed members, followed by members whose views were wrong for longer than the
/// median.
fn worst(trace: &Trace) -> Vec<String> {
    let mut lines = Vec::new();
    for removal in trace.removals.iter().filter(|removal| removal.was == SubjectState::Healthy) {
        let by = numbers::members(removal.observers);
        let first = numbers::seconds(removal.first_s.into());
        let why = removal.cause();
        lines.push(format!(
            "  member {}: falsely removed by {by}, first at {first}, {why}",
            removal.subject
        ));
    }

    let mut spans: Vec<_> = trace.members.iter().map(|summary| summary.wrong_s).collect();
    spans.sort_unstable();
    let median = spans.get(spans.len() / 2).copied().unwrap_or(0);

    let mut outliers: Vec<_> =
        trace.members.iter().filter(|summary| summary.wrong_s > median).collect();
    outliers.sort_by_key(|summary| std::cmp::Reverse(summary.wrong_s));
    for MemberSummary { member, wrong_s, .. } in outliers {
        lines.push(format!(
            "  member {member}: view was wrong for {wrong_s} s (median: {median} s)"
        ));
    }

    if lines.is_empty() {
        return lines;
    }

    let mut section = vec![paint(DIM, "worst affected")];
    section.extend(lines.iter().take(WORST).map(|line| truncate(line, WIDTH)));
    section.push(String::new());
    section
}

fn stats(trace: &Trace) -> String {
    let outcome = &trace.outcome;
    let bytes = outcome.traffic.bytes_per_member_per_s;
    let detection = match outcome.detection.all_s {
        Some(all_s) => format!(" · crash detected by all in {}", numbers::seconds(all_s)),
        None => String::new(),
    };

    format!(
        "{}/s sent per member, max {}/s{detection}",
        numbers::bytes(bytes.mean),
        numbers::bytes(bytes.max)
    )
}
