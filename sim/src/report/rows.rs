//! Arranges the events of a run in rows, for all reports.

use crate::{
    numbers,
    trace::{Band, Trace},
};
use std::{cmp::Reverse, collections::BTreeMap};

/// Number of rows beyond which the events of one kind share a row, the most frequent kinds first.
const ROWS: usize = 12;

/// One event, or all events of one kind.
pub(super) struct Row<'a> {
    /// Never empty.
    pub(super) bands: Vec<&'a Band>,
    pub(super) label: String,
    pub(super) from_s: f64,
    pub(super) until_s: f64,
}

impl<'a> Row<'a> {
    fn new(bands: Vec<&'a Band>, end: f64) -> Self {
        let first = bands[0];
        let label = match bands.len() {
            1 => first.label.clone(),
            count if bands.iter().all(|band| band.label == first.label) => {
                format!("{}, {count} times", first.label)
            }
            count => {
                format!("{} × {}, first: {}", numbers::count(count as u64), first.kind, first.label)
            }
        };

        let until_s =
            bands.iter().map(|band| band.until_s.unwrap_or(end)).fold(0.0, f64::max).min(end);
        Self { label, from_s: first.from_s, until_s, bands }
    }

    pub(super) fn is_adversary(&self) -> bool {
        self.bands[0].kind == "lie"
    }

    pub(super) fn when(&self) -> String {
        numbers::time_range(self.from_s, self.until_s)
    }
}

/// Returns the rows, ordered by their first events.
pub(super) fn rows(trace: &Trace) -> Vec<Row<'_>> {
    let mut by_kind = BTreeMap::<_, Vec<_>>::new();
    for band in &trace.bands {
        by_kind.entry(&band.kind).or_default().push(band);
    }
    let mut kinds = Vec::from_iter(by_kind.into_values());
    kinds.sort_by_key(|bands| Reverse(bands.len()));

    let end = trace.header.until_s;
    let mut count = trace.bands.len();
    let mut rows = Vec::new();
    for bands in kinds {
        if count > ROWS && bands[0].kind != "lie" {
            count -= bands.len() - 1;
            rows.push(Row::new(bands, end));
        } else {
            rows.extend(bands.into_iter().map(|band| Row::new(vec![band], end)));
        }
    }

    rows.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
    rows
}
