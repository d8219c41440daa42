//! Crashes and repairs from a CSV file, such as the record of a real cluster's failures.

mod table;

use self::table::{Cells, Fault};
use super::{At, Error, Inputs, ScenarioAction, Selector};
use crate::duration::parse_duration;
use core::time::Duration;
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The table `[fault_trace]`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultTrace {
    /// Path of the file, relative to the scenario's.
    file: String,
    /// Seconds of the file per second of the run.
    #[serde(default = "default_speed")]
    pub(super) speed: f64,
}

fn default_speed() -> f64 {
    1.0
}

#[derive(Debug)]
struct Row {
    line: usize,
    /// The time in the file, which orders rows that fall into the same millisecond of the run.
    seconds: f64,
    t: Duration,
    member: String,
    is_crash: bool,
}

impl FaultTrace {
    /// Returns the path of the file, given that of the scenario.
    pub(super) fn path(&self, scenario: &str) -> PathBuf {
        Path::new(scenario).parent().unwrap_or_else(|| Path::new("")).join(&self.file)
    }

    /// Returns the rows up to `until` as timeline entries. `scenario` is the scenario's path.
    pub(super) fn read(
        &self,
        inputs: &mut Inputs,
        scenario: &str,
        members: usize,
        until: Duration,
    ) -> Result<Vec<At>, Error> {
        let path = self.path(scenario);
        let bytes = inputs.read(&path).map_err(|error| (0, error.to_string()));
        let rows = bytes.and_then(|bytes| self.rows(bytes, until));

        rows.and_then(|rows| entries(rows, members)).map_err(|(line, reason)| Error {
            file: path.display().to_string(),
            line,
            key: String::new(),
            reason,
        })
    }

    /// Returns the rows up to `until`, in chronological order.
    fn rows(&self, bytes: &[u8], until: Duration) -> Result<Vec<Row>, Fault> {
        let row = |Cells { line, time, member, event }| {
            let seconds = seconds(&time).map_err(|reason| (line, reason))?;
            let is_crash = is_crash(&event).map_err(|reason| (line, reason))?;
            let t = Duration::from_millis((seconds / self.speed * 1e3).round() as u64);
            Ok(Row { line, seconds, t, member, is_crash })
        };
        let mut rows =
            table::read(bytes)?.into_iter().map(row).collect::<Result<Vec<_>, Fault>>()?;

        rows.retain(|row| row.t <= until);
        if rows.is_empty() {
            return Err((
                0,
                "has no event before the scenario's end: raise `until` or `speed`".into(),
            ));
        }

        rows.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));
        Ok(with_initial_faults(rows))
    }
}

fn seconds(text: &str) -> Result<f64, String> {
    match text.parse().ok().or_else(|| Some(parse_duration(text)?.as_secs_f64())) {
        Some(seconds @ 0.0..=f64::MAX) => Ok(seconds),
        _ => Err(format!("`{text}` is not a time since the start, such as 12.5 or 3h")),
    }
}

/// Adds a crash at the start for each repair that comes before a machine's first crash.
fn with_initial_faults(rows: Vec<Row>) -> Vec<Row> {
    let mut crashed = BTreeSet::new();
    let mut initial = Vec::new();
    for Row { line, member, is_crash, .. } in &rows {
        if *is_crash {
            crashed.insert(member);
        } else if !crashed.contains(member) {
            let member = member.clone();
            initial.push(Row {
                line: *line,
                seconds: 0.0,
                t: Duration::ZERO,
                member,
                is_crash: true,
            });
        }
    }

    initial.extend(rows);
    initial
}

fn is_crash(event: &str) -> Result<bool, String> {
    match event.to_lowercase().as_str() {
        "crash" => Ok(true),
        "restart" | "repair" | "start" => Ok(false),
        _ => Err(format!("unknown event `{event}`; expected crash, or repair, restart or start")),
    }
}

/// Turns rows into entries. Members with names are numbered as they appear. A member is down while
/// it has a fault that has not been repaired.
fn entries(rows: Vec<Row>, members: usize) -> Result<Vec<At>, Fault> {
    let is_number = |row: &Row| row.member.parse::<usize>().is_ok();
    if let Some(row) = rows.iter().find(|row| row.member.is_empty()) {
        return Err((row.line, "the member is missing".into()));
    }
    if let Some(row) = rows.iter().find(|row| is_number(row) != is_number(&rows[0])) {
        let reason = format!("`{}` and `{}` mix names and numbers", rows[0].member, row.member);
        return Err((row.line, reason));
    }

    let mut numbers = BTreeMap::new();
    let mut open_faults = BTreeMap::<usize, usize>::new();
    let mut entries = Vec::new();

    for Row { line, t, member, is_crash, .. } in rows {
        let given = member.parse().ok();
        let next = numbers.len();
        let number = *numbers.entry(member.clone()).or_insert_with(|| given.unwrap_or(next));
        if number >= members {
            let reason = format!("`{member}` needs more than the scenario's {members} members");
            return Err((line, reason));
        }

        let open = open_faults.entry(number).or_default();
        let before = *open;
        *open = if is_crash { before + 1 } else { before.saturating_sub(1) };
        let action = match (before, *open) {
            (0, 1) => ScenarioAction::Crash(Selector::Ids(vec![number])),
            (1, 0) => ScenarioAction::Restart(Selector::Ids(vec![number])),
            _ => continue,
        };
        // The scenario's own entries may have got there first.
        entries.push(At { optional: true, ..At::once(t, action) });
    }
    Ok(entries)
}
