//! Terminal summary of a run. It starts with the outcome, and ends with the command that reproduces
//! the run. All other lines are wrapped at 80 columns.

use super::{
    rows::{Row, rows},
    words,
};
use crate::{
    numbers,
    run::{Expectation, Violation},
    trace::{ExplainedFailure, Sample, Trace},
    world::snapshot::Excuse,
};
use anstyle::{AnsiColor, Style};
use ifrit_node::internals::escaped;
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
/// Maximum number of the worst affected members that are listed.
const WORST: usize = 3;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Returns a short, coloured summary of the run. Print it with `anstream`, which strips colours
/// when writing to a file.
pub fn report_summary(trace: &Trace) -> String {
    let outcome = &trace.outcome;
    let paragraphs =
        [heading(trace), trace.expectations.iter().map(expectation).collect(), timeline(trace)];
    let mut paragraphs = Vec::from(paragraphs);

    paragraphs.extend(explanations(trace));
    let is_allowed = |violation: &&Violation| {
        let name = &violation.invariant;
        !name.starts_with("expect.")
            && trace.explanations.iter().all(|it| it.witness.invariant != *name)
    };
    paragraphs.push(tolerated("allowed", outcome.violations.iter().filter(is_allowed)));
    paragraphs.push(tolerated("excused", outcome.excused.iter()));
    paragraphs.push(worst(trace));
    paragraphs.push(stats(trace));

    paragraphs.retain(|lines| !lines.is_empty());
    Vec::from_iter(paragraphs.iter().map(|lines| lines.join("\n") + "\n")).join("\n")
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

/// Escapes `text`, and breaks it between words. The first line starts at the column `first`,
/// without an indent of its own, and the others at `rest`.
fn wrap(text: &str, first: usize, rest: usize) -> String {
    // A unit stays with its number.
    let text = escaped(text).replace(" %", "\u{a0}%").replace(" s ", "\u{a0}s ");
    let (first, rest) = (" ".repeat(first), " ".repeat(rest));
    let options = textwrap::Options::new(WIDTH)
        .initial_indent(&first)
        .subsequent_indent(&rest)
        .word_splitter(textwrap::WordSplitter::NoHyphenation)
        .break_words(false);
    textwrap::fill(&text, options).trim_start().replace('\u{a0}', " ")
}

/// Wraps `text` as a paragraph with a hanging indent.
fn indented(text: &str, indent: usize) -> String {
    format!("{:indent$}{}", "", wrap(text, indent, indent + 2))
}

fn heading(trace: &Trace) -> Vec<String> {
    let header = &trace.header;
    let outcome = &trace.outcome;
    let verdict = if outcome.passed() { paint(GOOD, "✓ PASS") } else { paint(BAD, "✗ FAIL") };
    let run = format!(
        "{} · seed {} · {} · {} in {}",
        header.name,
        header.seed,
        numbers::members(header.members),
        numbers::seconds(header.until_s),
        numbers::seconds(outcome.wall_s)
    );

    let mut lines =
        vec![format!("{verdict}  {}", paint(BOLD, wrap(&words::headline(trace), 8, 8)))];
    let facts = [run, outcome.cluster.to_string(), header.conditions.join(" · ")];
    lines.extend(facts.iter().filter(|fact| !fact.is_empty()).map(|fact| indented(fact, 0)));
    lines
}

fn expectation(expectation: &Expectation) -> String {
    let sign = if expectation.holds { paint(GOOD, "✓") } else { paint(BAD, "✗") };
    let name = escaped(&expectation.name);
    let limit = escaped(&expectation.limit);
    let seen = wrap(&expectation.seen, 44, 44);
    let seen = if expectation.holds { seen } else { paint(BAD, seen) };
    format!("  {sign} {name:<26} {limit:<12} {seen}")
}

/// Renders the events, and what applications saw over time.
fn timeline(trace: &Trace) -> Vec<String> {
    let mut lines: Vec<_> = rows(trace).iter().map(|row| event(trace, row)).collect();

    let columns = columns(trace);
    let peak = |value: fn(&Sample) -> f64| trace.samples.iter().map(value).fold(0.0, f64::max);
    let wrong = peak(|sample| sample.wrong as f64);
    let excused = peak(|sample| sample.excused as f64);

    let mut chart =
        |name: &str, bars: String| lines.push(format!("{name:<LEFT$}{}", bars.trim_end()));
    chart("view", views(&columns));
    chart("wrong", bars(&columns, BAD, wrong.max(excused), |sample| sample.wrong as f64));
    if excused > 0.0 {
        chart("excused", bars(&columns, DIM, wrong.max(excused), |sample| sample.excused as f64));
    }
    for (operation, stats) in words::operations(trace) {
        let succeeded = |sample: &Sample| sample.rates(operation).succeeded;
        let failed = |sample: &Sample| sample.rates(operation).failed;
        let most = trace.samples.iter().map(|it| succeeded(it).max(failed(it))).fold(0.0, f64::max);

        chart(&format!("{}s", operation.noun()), bars(&columns, GOOD, most, succeeded));
        if stats.failed > 0 {
            chart("  failed", bars(&columns, BAD, most, failed));
        }
    }
    let traffic = peak(|sample| sample.bytes.mean);
    chart("traffic", bars(&columns, Style::new(), traffic, |sample| sample.bytes.mean));

    let end = numbers::seconds(trace.header.until_s);
    let room = LINE - 1;
    lines.push(paint(DIM, format!("{:LEFT$}0{end:>room$}", "")));

    let pairs = |count: f64| numbers::plural(count as usize, "wrong pair");
    let at_worst = match (wrong > 0.0, excused > 0.0) {
        (false, false) => "no view was ever wrong".into(),
        (true, false) => format!("peak of {}", pairs(wrong)),
        (false, true) => format!("peak of {}, all excused", pairs(excused)),
        (true, true) => {
            format!("peak of {}, and {} excused", pairs(wrong), numbers::count(excused as u64))
        }
    };
    let sizes = words::view_sizes(trace);
    let expected = trace.outcome.view.expected;
    lines.push(indented(
        &format!("final view size: {sizes}, expected: {expected}; {at_worst}"),
        LEFT,
    ));
    lines
}

/// Returns the samples in each column.
fn columns(trace: &Trace) -> Vec<Vec<&Sample>> {
    let end = trace.header.until_s;
    let mut columns = vec![Vec::new(); LINE];
    for (at, sample) in trace.samples.iter().enumerate() {
        let from = if at == 0 { 0.0 } else { sample.at_s };
        let until = trace.samples.get(at + 1).map_or(sample.at_s, |next| next.at_s - 1e-9);
        let first = column(from, end);
        for samples in &mut columns[first..=column(until, end).max(first)] {
            samples.push(sample);
        }
    }
    columns
}

fn column(at: f64, end: f64) -> usize {
    ((at / end * LINE as f64) as usize).min(LINE - 1)
}

/// Renders the smallest view in each column, relative to the largest expected size.
fn views(columns: &[Vec<&Sample>]) -> String {
    let bar = |samples: &Vec<&Sample>| {
        let share =
            |sample: &&Sample| f64::from(sample.view.min) / f64::from(sample.expected.max(1));
        match samples.iter().map(share).reduce(f64::min) {
            None => " ".into(),
            Some(_) if samples.iter().all(|sample| sample.view.max == 0) => paint(DIM, '·'),
            Some(_) if samples.iter().all(|sample| (sample.wrong, sample.excused) == (0, 0)) => {
                paint(GOOD, BARS[7])
            }
            Some(share) => paint(FAULT, BARS[((share * 7.0) as usize).min(7)]),
        }
    };
    columns.iter().map(bar).collect()
}

/// Renders the peak of a value in each column, on a square-root scale that ends at `most`.
fn bars(
    columns: &[Vec<&Sample>],
    style: Style,
    most: f64,
    value: impl Fn(&Sample) -> f64,
) -> String {
    let bar = |samples: &Vec<&Sample>| match samples.iter().copied().map(&value).reduce(f64::max) {
        None => " ".into(),
        Some(0.0) => paint(DIM, '·'),
        Some(peak) => paint(style, BARS[(((peak / most).sqrt() * 7.0) as usize).min(7)]),
    };
    columns.iter().map(bar).collect()
}

/// Renders a row of events on the timeline, placing its label wherever it fits.
fn event(trace: &Trace, row: &Row<'_>) -> String {
    let end = trace.header.until_s;
    let mut marks = [' '; LINE];
    for band in &row.bands {
        let until = band.until_s.unwrap_or(end).max(band.from_s);
        let mark = if until == band.from_s { '▼' } else { '━' };
        marks[column(band.from_s, end)..=column(until, end)].fill(mark);
    }

    let marks = String::from_iter(marks);
    let left = LEFT + marks.chars().take_while(|mark| *mark == ' ').count();
    let right = WIDTH - left - marks.trim().chars().count();
    let marks = paint(if row.is_adversary() { BAD } else { FAULT }, marks.trim());

    let words = format!("{}: {}", row.when(), row.label);
    let label = escaped(&words);
    if label.chars().count() < right {
        format!("{:left$}{marks} {label}", "")
    } else if label.chars().count() < left {
        let room = left - 1;
        format!("{label:>room$} {marks}")
    } else {
        format!("{}\n{:left$}{marks}", indented(&words, LEFT), "")
    }
}

/// Explains each failed check that has a witness. Checks with the same witness share a paragraph.
fn explanations(trace: &Trace) -> Vec<Vec<String>> {
    let event = |it: &ExplainedFailure| (it.witness.at_s, it.witness.observer, it.witness.member);
    let mut paragraphs = Vec::new();

    for group in trace.explanations.chunk_by(|a, b| event(a) == event(b)) {
        let mut lines = Vec::new();
        for ExplainedFailure { witness, .. } in group {
            let all =
                trace.outcome.violations.iter().filter(|it| it.invariant == witness.invariant);
            let text = words::violation(witness) + &others(all.count());
            lines.push(format!("{} {}", paint(BAD, "✗"), paint(BOLD, wrap(&text, 2, 2))));
        }

        for (heading, items) in words::explanation(trace, &group[0]) {
            lines.push(paint(DIM, indented(&heading, 2)));
            lines.extend(items.iter().map(|item| indented(item, 4)));
        }
        paragraphs.push(lines);
    }
    paragraphs
}

/// Mentions the further violations of a check that has `count` in all.
fn others(count: usize) -> String {
    if count > 1 { format!(" (and {} more)", count - 1) } else { String::new() }
}

/// Lists the first violation of each invariant, for those that do not fail the run.
fn tolerated<'a>(why: &str, violations: impl Iterator<Item = &'a Violation>) -> Vec<String> {
    let mut by_name = BTreeMap::new();
    for violation in violations {
        by_name.entry(&violation.invariant).or_insert((violation, 0)).1 += 1;
    }

    let line = |(first, count)| format!("· {why}: {}{}", words::violation(first), others(count));
    by_name.into_values().map(|entry| paint(DIM, indented(&line(entry), 0))).collect()
}

/// Lists the members whose views were wrong for longer than the median.
fn worst(trace: &Trace) -> Vec<String> {
    let mut spans = Vec::from_iter(trace.wrong_s.iter().copied().enumerate());
    spans.sort_by_key(|(_, wrong_s)| std::cmp::Reverse(*wrong_s));
    let median = spans.get(spans.len().saturating_sub(1) / 2).map_or(0, |(_, wrong_s)| *wrong_s);

    spans.retain(|(_, wrong_s)| *wrong_s > median);
    if spans.is_empty() {
        return Vec::new();
    }

    let mut lines = vec![paint(DIM, "worst affected")];
    for (member, wrong_s) in spans.into_iter().take(WORST) {
        lines.push(format!(
            "  member {member}: view was wrong for {wrong_s} s (median: {median} s)"
        ));
    }
    lines
}

fn stats(trace: &Trace) -> Vec<String> {
    let outcome = &trace.outcome;
    let bytes = outcome.traffic.bytes_per_member_per_s;
    let [mean, max] = [bytes.mean, bytes.max].map(numbers::bytes);

    let affected = |what, members: &[usize]| {
        (!members.is_empty()).then(|| format!("{what}: {}", numbers::member_list(members)))
    };

    let facts = [
        words::crashes(trace),
        excused_removals(&outcome.excused_removals).filter(|_| outcome.excused_removals.len() > 1),
        affected("full receive buffer", &outcome.overflowed),
        affected("saturated link", &outcome.saturated),
        Some(format!("correct members signed {}", words::records(trace))),
        Some(format!("sent per member: {mean}/s, at most {max}/s; {}", outcome.traffic.shares())),
    ];
    let calls =
        words::call_details(trace).into_iter().map(|(name, value)| format!("{name}: {value}"));
    let facts = calls.chain(facts.into_iter().flatten());
    let mut lines = Vec::from_iter(facts.map(|fact| indented(&fact, 0)));

    lines.extend(words::unchecked(trace).iter().map(|line| paint(DIM, indented(line, 0))));
    lines.push(format!("{}  {}", paint(DIM, "rerun"), escaped(&words::command(trace))));
    lines
}
