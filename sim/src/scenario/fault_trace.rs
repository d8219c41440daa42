//! Crashes and repairs from a CSV file, such as the record of a real cluster's failures.

use super::{At, Error, ScenarioAction, Selector};
use crate::duration::parse_duration;
use core::time::Duration;
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

/// Maximum size of a file, whose rows all become timeline entries.
const BYTES_MAX: u64 = 64 << 20;
const COLUMNS: [&str; 3] = ["time", "member", "event"];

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
    t: Duration,
    member: String,
    is_crash: bool,
}

/// What is wrong with a file, and in which line.
type Fault = (usize, String);

impl FaultTrace {
    /// Returns the path of the file, given that of the scenario.
    pub(super) fn path(&self, scenario: &str) -> PathBuf {
        Path::new(scenario).parent().unwrap_or_else(|| Path::new("")).join(&self.file)
    }

    /// Returns the rows up to `until` as timeline entries. `scenario` is the scenario's path.
    pub(super) fn read(
        &self,
        scenario: &str,
        members: usize,
        until: Duration,
    ) -> Result<Vec<At>, Error> {
        let path = self.path(scenario);
        let rows = read_file(&path).and_then(|bytes| self.rows(&bytes, until));

        rows.and_then(|rows| entries(rows, members)).map_err(|(line, reason)| Error {
            file: path.display().to_string(),
            line,
            key: String::new(),
            reason,
        })
    }

    /// Returns the rows up to `until`, in chronological order.
    fn rows(&self, bytes: &[u8], until: Duration) -> Result<Vec<Row>, Fault> {
        let line_of =
            |position: Option<&csv::Position>| position.map_or(0, |at| at.line() as usize);
        let malformed = |error: csv::Error| (line_of(error.position()), error.to_string());
        let mut reader = csv::ReaderBuilder::new().trim(csv::Trim::All).from_reader(bytes);

        let header = reader.headers().map_err(malformed)?;
        let columns = COLUMNS.map(|name| header.iter().position(|column| column == name));
        let [Some(time), Some(member), Some(event)] = columns else {
            return Err((1, format!("the header must name the columns {}", COLUMNS.join(", "))));
        };

        let mut rows = Vec::new();
        for record in reader.records() {
            let record = record.map_err(malformed)?;
            let line = line_of(record.position());
            let t = self.time(&record[time]).map_err(|reason| (line, reason))?;
            let is_crash = is_crash(&record[event]).map_err(|reason| (line, reason))?;
            rows.push(Row { line, t, member: record[member].to_owned(), is_crash });
        }

        rows.retain(|row| row.t <= until);
        if rows.is_empty() {
            return Err((
                0,
                "has no event before the scenario's end: raise `until` or `speed`".into(),
            ));
        }

        rows.sort_by_key(|row| row.t);
        Ok(rows)
    }

    /// Converts a time of the file to a time of the run, in whole milliseconds.
    fn time(&self, text: &str) -> Result<Duration, String> {
        let seconds = text.parse().ok().or_else(|| Some(parse_duration(text)?.as_secs_f64()));
        match seconds {
            Some(seconds @ 0.0..=f64::MAX) => {
                Ok(Duration::from_millis((seconds / self.speed * 1e3).round() as u64))
            }
            _ => Err(format!("`{text}` is not a time since the start, such as 12.5 or 3h")),
        }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, Fault> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Ok(len) if len as u64 > BYTES_MAX => Err((0, format!("exceeds {BYTES_MAX} bytes"))),
        Ok(_) => Ok(bytes),
        Err(error) => Err((0, error.to_string())),
    }
}

fn is_crash(event: &str) -> Result<bool, String> {
    match event {
        "crash" => Ok(true),
        "restart" | "repair" => Ok(false),
        _ => Err(format!("unknown event `{event}`; expected crash, or restart or repair")),
    }
}

/// Turns rows into entries. Members with names are numbered as they appear.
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
    let mut down = BTreeSet::new();

    let entry = |Row { line, t, member, is_crash }: Row| {
        let given = member.parse().ok();
        let next = numbers.len();
        let number = *numbers.entry(member.clone()).or_insert_with(|| given.unwrap_or(next));
        if number >= members {
            let reason = format!("`{member}` needs more than the scenario's {members} members");
            return Err((line, reason));
        }

        let selector = Selector::Ids(vec![number]);
        let action = match is_crash {
            true if down.insert(number) => ScenarioAction::Crash(selector),
            true => return Err((line, format!("`{member}` crashes, but is already down"))),
            false if down.remove(&number) => ScenarioAction::Restart(selector),
            false => return Err((line, format!("`{member}` restarts, but is not down"))),
        };
        // The scenario's own entries may have got there first.
        Ok(At { optional: true, ..At::once(t, action) })
    };
    rows.into_iter().map(entry).collect()
}
