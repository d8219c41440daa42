//! The parameters of a sweep, and its results as a table, as CSV and as a plot.

use super::jobs::{Job, JobError};
use ifrit_core::view::Counters;
use ifrit_node::internals::escaped;
use ifrit_sim::{CallErrorKind, Outcome, Plot, Series, scenario::Setting};
use std::io::{self, Write};
use strum::VariantArray;

/// The name of the metric that is plotted by default.
pub(super) const TRAFFIC: &str = "bytes_per_member_per_s";

/// A job and its result.
pub(super) struct Run {
    pub(super) job: Job,
    pub(super) result: Result<Outcome, JobError>,
}

impl Run {
    pub(super) fn has_passed(&self) -> bool {
        self.result.as_ref().is_ok_and(Outcome::passed)
    }

    /// Returns the error or the first violation, or nothing if the run has passed.
    pub(super) fn reason(&self) -> String {
        match &self.result {
            Ok(outcome) => {
                let first = outcome.violations.first().filter(|_| !outcome.passed());
                first.map(|it| format!("{}: {}", it.invariant, it.detail)).unwrap_or_default()
            }
            Err(error) => error.to_string(),
        }
    }

    /// Returns the scenario's file. Generated scenarios count as one.
    fn scenario(&self) -> String {
        let file = self.job.file.to_string_lossy();
        if file.starts_with("generated:") { "generated".into() } else { file.into() }
    }
}

/// A figure of a run.
pub(super) struct Metric {
    /// Its name in CSV, and for `--metric`.
    name: &'static str,
    measure: fn(&Outcome) -> Option<f64>,
    /// Its heading, if the table shows it.
    column: Option<&'static str>,
    /// The line with its worst value in place of `{}`, if the summary shows that.
    pub(super) worst: Option<&'static str>,
}

impl Metric {
    const fn new(name: &'static str, measure: fn(&Outcome) -> Option<f64>) -> Self {
        Self { name, measure, column: None, worst: None }
    }

    const fn column(self, heading: &'static str) -> Self {
        Self { column: Some(heading), ..self }
    }

    const fn worst(self, line: &'static str) -> Self {
        Self { worst: Some(line), ..self }
    }

    /// Returns `false` if the metric is about calls or messages, and no run has made any.
    fn applies_to(&self, runs: &[Run]) -> bool {
        let mut outcomes = runs.iter().filter_map(|run| run.result.as_ref().ok());
        match self.name.split('_').next() {
            Some("calls") => outcomes.any(|outcome| outcome.calls.made > 0),
            Some("messages") => outcomes.any(|outcome| outcome.messages.made > 0),
            _ => true,
        }
    }

    pub(super) fn of(&self, run: &Run) -> Option<f64> {
        (self.measure)(run.result.as_ref().ok()?)
    }
}

pub(super) const METRICS: &[Metric] = &[
    Metric::new("calls_made", |it| Some(it.calls.made as f64)).column("calls"),
    Metric::new("calls_succeeded", |it| Some(it.calls.succeeded as f64)),
    Metric::new("calls_failed", |it| Some(it.calls.failed as f64))
        .column("failed")
        .worst("most failed calls: {}"),
    Metric::new("calls_unfinished", |it| Some(it.calls.unfinished as f64))
        .worst("most unfinished calls: {}"),
    Metric::new("calls_p50_ms", |it| Some(it.calls.latency?.p50_ms)),
    Metric::new("calls_p99_ms", |it| Some(it.calls.latency?.p99_ms)).column("p99 ms"),
    Metric::new("calls_max_ms", |it| Some(it.calls.latency?.max_ms)),
    Metric::new("messages_made", |it| Some(it.messages.made as f64)).column("messages"),
    Metric::new("messages_succeeded", |it| Some(it.messages.succeeded as f64)),
    Metric::new("messages_failed", |it| Some(it.messages.failed as f64))
        .column("failed")
        .worst("most failed messages: {}"),
    Metric::new("messages_unfinished", |it| Some(it.messages.unfinished as f64))
        .worst("most unfinished messages: {}"),
    Metric::new("messages_p50_ms", |it| Some(it.messages.latency?.p50_ms)),
    Metric::new("messages_p99_ms", |it| Some(it.messages.latency?.p99_ms)).column("p99 ms"),
    Metric::new("messages_max_ms", |it| Some(it.messages.latency?.max_ms)),
    Metric::new("messages_delivered", |it| Some(it.messages_delivered as f64)),
    Metric::new(TRAFFIC, |it| Some(it.traffic.bytes_per_member_per_s.mean)).column("B/s"),
    Metric::new("bytes_per_member_per_s_max", |it| Some(it.traffic.bytes_per_member_per_s.max))
        .worst("highest traffic of a member: {} B/s"),
    Metric::new("crashes", |it| Some(it.crashes.len() as f64)).column("crashes"),
    Metric::new("crashes_missed", |it| {
        Some(it.crashes.iter().filter(|crash| crash.missed_by > 0).count() as f64)
    })
    .column("missed"),
    Metric::new("detection_s", |it| it.detection.all_s)
        .column("detection")
        .worst("slowest detection: {} s"),
    Metric::new("detection_p50_s", |it| it.detection.p50_s),
    Metric::new("converged_after_s", |it| it.converged_after_s)
        .worst("slowest convergence after the last disturbance: {} s"),
    Metric::new("removals", |it| Some(it.removals as f64))
        .column("removals")
        .worst("most removals: {}"),
    Metric::new("removed_members", |it| Some(it.removed_members as f64)),
    Metric::new("false_removals", |it| Some(it.false_removals as f64))
        .worst("most false removals: {}"),
    Metric::new("transitions_healthy", |it| Some(it.transitions.healthy as f64))
        .worst("most state changes among healthy members: {}"),
    Metric::new("disturbed_transitions_max", |it| Some(it.transitions.disturbed_max as f64))
        .worst("most state changes of a disturbed member: {}"),
    Metric::new("view_min", |it| Some(it.view.min as f64)),
    Metric::new("view_max", |it| Some(it.view.max as f64)),
    Metric::new("accusations", |it| Some(it.records.accusations as f64)).column("accusations"),
    Metric::new("accused", |it| Some(it.records.accused as f64)),
    Metric::new("rebuttals", |it| Some(it.records.rebuttals as f64)).column("rebuttals"),
    Metric::new("notes", |it| Some(it.records.notes as f64)),
];

pub(super) fn metric_names() -> impl Iterator<Item = &'static str> {
    METRICS.iter().map(|metric| metric.name)
}

/// The values of each key that a sweep sets.
pub(super) struct Study(Vec<Vec<Setting>>);

impl Study {
    /// Splits each `KEY=A,B,C` into its values.
    ///
    /// # Errors
    /// Fails if a key is set twice.
    pub(super) fn new<'a>(settings: impl Iterator<Item = &'a Setting>) -> Result<Self, String> {
        let mut keys: Vec<Vec<Setting>> = Vec::new();
        for setting in settings {
            let key = setting.key();
            if keys.iter().any(|values| values[0].key() == key) {
                return Err(format!("{key} is set twice: list its values once, as {key}=A,B,C"));
            }
            keys.push(setting.alternatives());
        }
        Ok(Self(keys))
    }

    /// Returns the positions of the keys that have several values.
    fn variables(&self) -> Vec<usize> {
        (0..self.0.len()).filter(|key| self.0[*key].len() > 1).collect()
    }

    pub(super) fn has_variables(&self) -> bool {
        !self.variables().is_empty()
    }

    fn key(&self, position: usize) -> &str {
        self.0[position][0].key()
    }

    /// Returns every combination of one value per key. The last key varies fastest.
    pub(super) fn combinations(&self) -> Vec<Vec<Setting>> {
        self.0.iter().fold(vec![Vec::new()], |combinations, values| {
            let extend = |start: Vec<Setting>| {
                values.iter().map(move |value| [&start[..], std::slice::from_ref(value)].concat())
            };
            combinations.into_iter().flat_map(extend).collect()
        })
    }

    /// Returns one line per combination, with the means over its seeds.
    pub(super) fn table(&self, runs: &[Run]) -> String {
        let variables = self.variables();
        let metrics = Vec::from_iter(METRICS.iter().filter(|metric| metric.applies_to(runs)));
        let columns = || metrics.iter().filter_map(|metric| Some((metric.column?, metric)));
        let has_scenarios = has_several_scenarios(runs);

        let mut headings = Vec::from_iter(has_scenarios.then_some("scenario"));
        headings.extend(variables.iter().map(|key| self.short_key(*key)));
        headings.push("passed");
        headings.extend(columns().map(|(heading, _)| heading));
        let mut rows = vec![Vec::from_iter(headings.into_iter().map(String::from))];

        let is_same =
            |a: &Run, b: &Run| a.job.settings == b.job.settings && a.scenario() == b.scenario();
        for runs in runs.chunk_by(is_same) {
            let passed = runs.iter().filter(|run| run.has_passed()).count();
            let mut row = Vec::from_iter(has_scenarios.then(|| runs[0].scenario()));
            row.extend(variables.iter().map(|key| runs[0].job.settings[*key].value().to_owned()));
            row.push(format!("{passed}/{}", runs.len()));
            row.extend(columns().map(|(_, metric)| mean(runs, metric)));
            rows.push(row);
        }
        align(&rows)
    }

    /// Returns the last segment of a key, unless another key has the same.
    fn short_key(&self, position: usize) -> &str {
        let last = |position| self.key(position).rsplit('.').next().unwrap_or_default();
        let count = (0..self.0.len()).filter(|other| last(*other) == last(position)).count();
        if count == 1 { last(position) } else { self.key(position) }
    }

    /// Writes the row of a run, below the headings if it is the first. A figure that the run does not
    /// have is left empty.
    pub(super) fn write_csv(
        &self,
        run: &Run,
        is_first: bool,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let keys = Vec::from_iter((0..self.0.len()).filter(|key| self.key(*key) != "members"));
        let kinds = Counters::default().sent.each().map(|(kind, _)| kind).chain(["transport"]);
        let kinds = Vec::from_iter(kinds);
        let mut writer = csv::Writer::from_writer(out);

        let mut headings = vec!["scenario".to_owned()];
        headings.extend(keys.iter().map(|key| self.key(*key).to_owned()));
        headings.extend(
            ["seed", "verdict", "members", "rings", "patience_s", "preset"].map(String::from),
        );
        headings.extend(metric_names().map(String::from));
        for prefix in ["calls", "messages"] {
            headings.extend(
                CallErrorKind::VARIANTS.iter().map(|error| format!("{prefix}_errors_{error}")),
            );
        }
        headings.extend(kinds.iter().map(|kind| format!("{kind}_bytes_per_s")));
        headings.push("reason".into());
        if is_first {
            writer.write_record(&headings)?;
        }

        let mut row = vec![run.job.file.to_string_lossy().into_owned()];
        row.extend(keys.iter().map(|key| run.job.settings[*key].value().to_owned()));
        row.push(run.job.seed.to_string());

        if let Ok(outcome @ Outcome { cluster, .. }) = &run.result {
            let figure =
                |value: Option<f64>| value.map(|value| value.to_string()).unwrap_or_default();
            let rate = |kind: &&str| outcome.traffic.by_kind.get(*kind).unwrap_or(&0.0).to_string();

            row.push(if outcome.passed() { "pass" } else { "fail" }.into());
            row.extend([outcome.members.to_string(), cluster.rings.to_string()]);
            row.extend([cluster.patience_s.to_string(), cluster.preset.clone()]);
            row.extend(METRICS.iter().map(|metric| figure(metric.of(run))));
            for stats in [&outcome.calls, &outcome.messages] {
                let count = |error| stats.errors.get(error).unwrap_or(&0).to_string();
                row.extend(CallErrorKind::VARIANTS.iter().map(count));
            }
            row.extend(kinds.iter().map(rate));
        } else {
            row.push("error".into());
            row.resize(headings.len() - 1, String::new());
        }

        row.push(run.reason());
        writer.write_record(row.iter().map(|cell| escaped(cell)))?;
        writer.flush()
    }

    /// Plots a metric against the first variable, which must exist.
    pub(super) fn plot(&self, runs: &[Run], metric: &str) -> Plot {
        let metric = METRICS.iter().find(|it| it.name == metric).expect("clap checks the name");
        let variables = self.variables();
        let values = &self.0[variables[0]];
        let has_scenarios = has_several_scenarios(runs);

        let mut series: Vec<Series> = Vec::new();
        for run in runs {
            let settings = &run.job.settings;
            let others = variables[1..]
                .iter()
                .map(|key| format!("{} = {}", self.short_key(*key), settings[*key].value()));
            let scenario = (has_scenarios || variables.len() == 1).then(|| run.scenario());
            let name = escaped(&Vec::from_iter(scenario.into_iter().chain(others)).join(", "));

            let line = series.iter().position(|it| it.name == name).unwrap_or(series.len());
            if line == series.len() {
                series.push(Series { name, runs: vec![Vec::new(); values.len()] });
            }
            let point = values.iter().position(|value| *value == settings[variables[0]]);
            series[line].runs[point.expect("a job has one of the values")].extend(metric.of(run));
        }

        Plot {
            parameter: self.key(variables[0]).into(),
            values: values.iter().map(|value| escaped(value.value())).collect(),
            metric: metric.name.into(),
            series,
        }
    }
}

fn has_several_scenarios(runs: &[Run]) -> bool {
    runs.iter().any(|run| run.scenario() != runs[0].scenario())
}

/// Formats the mean of a metric over the runs that have it.
fn mean(runs: &[Run], metric: &Metric) -> String {
    let values = Vec::from_iter(runs.iter().filter_map(|run| metric.of(run)));
    let mean = values.iter().sum::<f64>() / values.len() as f64;
    match mean {
        _ if values.is_empty() => "–".into(),
        _ if metric.name.starts_with("detection") => format!("{mean:.1} s"),
        0.0 | 100.0.. => format!("{mean:.0}"),
        _ => format!("{mean:.1}"),
    }
}

/// Aligns the cells to the right, and ends each row with a newline.
fn align(rows: &[Vec<String>]) -> String {
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths = Vec::from_iter((0..rows[0].len()).map(width));

    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:>width$}"));
        Vec::from_iter(cells).join("  ") + "\n"
    };
    rows.iter().map(line).collect()
}
