//! Prints the lines of a timeline, as text or as JSON.

use super::selection::Moment;
use crate::commands::output;
use ifrit_core::{MemberId, recorder::Decoded, view::State};
use ifrit_node::{Event, Summary};
use serde::Serialize;
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// Time within which the same event at further observers is counted in its first line. A thousand
/// members would otherwise print a thousand lines for each crash.
const FOLD_WINDOW: Duration = Duration::from_secs(1);

/// The content of a line, as printed by `--json`.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub(super) enum Entry {
    /// An entry of a scenario's timeline, or the start of an adversary.
    Fault {
        kind: &'static str,
        message: String,
    },
    /// A violation of an invariant or an expectation.
    Violation {
        check: String,
        message: String,
    },
    Input(Step),
    Action(Step),
    Event {
        #[serde(flatten)]
        event: Box<Event>,
        message: String,
        findings: Vec<String>,
    },
    /// An event from a stored timeline, which another version may have written.
    #[serde(rename = "event")]
    Stored {
        #[serde(flatten)]
        event: serde_json::Value,
        message: String,
        findings: Vec<String>,
    },
    /// What a reader must know about the following lines.
    Caveat {
        message: String,
    },
    /// The state of the selected member at the end of the period.
    State {
        member: MemberId,
        #[serde(skip)]
        state: Option<State>,
        #[serde(flatten)]
        summary: Summary,
    },
}

#[derive(Serialize)]
pub(super) struct Step {
    kind: &'static str,
    pub(super) message: String,
    members: Vec<MemberId>,
}

impl From<&Decoded> for Step {
    fn from(decoded: &Decoded) -> Self {
        Self { kind: decoded.kind, message: decoded.text.clone(), members: decoded.members.clone() }
    }
}

impl Entry {
    /// Returns the line, and the details below it.
    fn text(&self) -> (String, &[String]) {
        match self {
            Self::Fault { message, .. } => (format!("▼ {message}"), &[]),
            Self::Violation { check, message } => (format!("✗ {check}: {message}"), &[]),
            Self::Input(step) => (format!("< {} {}", step.kind, step.message), &[]),
            Self::Action(step) => (format!("  > {} {}", step.kind, step.message), &[]),
            Self::Caveat { message } => (format!("! {message}"), &[]),
            Self::Event { message, findings, .. } | Self::Stored { message, findings, .. } => {
                (message.clone(), findings)
            }
            Self::State { summary, .. } => {
                (format!("at the end: {}", summary.conclusion), &summary.findings)
            }
        }
    }

    /// Returns `true` if both say the same, but for the details.
    fn is_like(&self, other: &Self) -> bool {
        let subject = |event: &Event| event.member().map(|member| member.id);
        match (self, other) {
            (Self::Event { event, .. }, Self::Event { event: other, .. }) => {
                event.kind() == other.kind() && subject(event) == subject(other)
            }
            (Self::State { member, state, .. }, Self::State { member: id, state: other, .. }) => {
                (member, state) == (id, other)
            }
            _ => false,
        }
    }
}

pub(super) struct Line {
    pub(super) moment: Moment,
    /// The member that has seen it, unless it is a fact of the simulation.
    pub(super) observer: Option<String>,
    pub(super) entry: Entry,
}

#[derive(Serialize)]
struct JsonLine<'a> {
    format: u32,
    time: String,
    elapsed_ms: u128,
    observer: Option<&'a str>,
    #[serde(flatten)]
    entry: &'a Entry,
}

/// The form of the lines.
#[derive(Clone, Copy)]
pub(super) enum Format {
    Json,
    /// Each line has the wall clock, and its observer in a column of this width, unless that is 0.
    Recordings {
        observer_width: usize,
    },
    /// Each line has its observer, and counts the other observers of the same event.
    Simulation {
        observer_width: usize,
    },
}

pub(super) struct Printer {
    format: Format,
    /// The lines of the last [`FOLD_WINDOW`], each with its further observers.
    pending: VecDeque<(Line, BTreeSet<String>)>,
}

impl Printer {
    pub(super) fn new(format: Format) -> Self {
        Self { format, pending: VecDeque::new() }
    }

    pub(super) fn add(&mut self, line: Line) {
        if !matches!(self.format, Format::Simulation { .. }) {
            return self.print(&line, 0);
        }

        let is_old = |first: &Line| first.moment.elapsed + FOLD_WINDOW < line.moment.elapsed;
        while self.pending.front().is_some_and(|(first, _)| is_old(first)) {
            self.print_first();
        }

        if let (Entry::Event { .. } | Entry::State { .. }, Some(observer)) =
            (&line.entry, &line.observer)
            && let Some((first, others)) =
                self.pending.iter_mut().rfind(|(first, _)| first.entry.is_like(&line.entry))
            && first.observer != line.observer
            && others.insert(observer.clone())
        {
            return;
        }
        self.pending.push_back((line, BTreeSet::new()));
    }

    /// Prints the pending lines.
    pub(super) fn flush(&mut self) {
        while !self.pending.is_empty() {
            self.print_first();
        }
    }

    fn print_first(&mut self) {
        if let Some((line, others)) = self.pending.pop_front() {
            self.print(&line, others.len());
        }
    }

    fn print(&self, Line { moment, observer, entry }: &Line, others: usize) {
        let time = humantime::format_rfc3339_millis(moment.wall).to_string();
        let elapsed = moment.elapsed.as_secs_f64();
        let observer = observer.as_deref();
        let name = observer.unwrap_or_default();

        let prefix = match self.format {
            Format::Json => {
                let elapsed_ms = moment.elapsed.as_millis();
                return output::json(&JsonLine { format: 1, time, elapsed_ms, observer, entry });
            }
            Format::Recordings { observer_width: 0 } => format!("{time} {elapsed:>9.3}s  "),
            Format::Recordings { observer_width } => {
                format!("{time} {elapsed:>9.3}s  {name:observer_width$}  ")
            }
            Format::Simulation { observer_width } => {
                let name = if others > 0 { format!("{name} +{others}") } else { name.to_owned() };
                format!("{elapsed:>8.3}s  {name:observer_width$}  ")
            }
        };

        let (text, details) = entry.text();
        output::line(&format!("{prefix}{}", text.trim_end()));
        for detail in details {
            output::line(&format!("{:indent$}  {detail}", "", indent = prefix.chars().count()));
        }
    }
}
