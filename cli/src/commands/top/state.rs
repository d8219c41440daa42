//! UI state of `ifrit top`.

use crate::api::model::{EventRow, MemberRow};
use ifrit_node::MetricValue;
use std::{
    collections::{BTreeMap, VecDeque},
    time::Instant,
};

const EVENTS_MAX: usize = 200;
/// State filters that the `s` key cycles through.
const FILTERS: [Option<&str>; 5] =
    [None, Some("live"), Some("accused"), Some("down"), Some("left")];

/// Data received from the agent, plus the scroll position and filter.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) members: Vec<MemberRow>,
    pub(super) events: VecDeque<EventRow>,
    metrics: BTreeMap<String, f64>,
    previous_metrics: BTreeMap<String, f64>,
    /// Seconds between the last two updates.
    interval_secs: f64,
    updated_at: Option<Instant>,
    pub(super) offset: usize,
    filter: usize,
}

/// Returns the lookup key of a metric: its name followed by its labels.
fn key(row: &MetricValue) -> String {
    let labels: Vec<_> = row.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("{} {}", row.name, labels.join(","))
}

impl State {
    pub(super) fn update(
        &mut self,
        members: Vec<MemberRow>,
        metrics: Vec<MetricValue>,
        now: Instant,
    ) {
        self.members = members;
        let metrics = metrics.iter().map(|row| (key(row), row.value)).collect();
        self.previous_metrics = std::mem::replace(&mut self.metrics, metrics);
        self.interval_secs =
            self.updated_at.map_or(0.0, |at| now.saturating_duration_since(at).as_secs_f64());
        self.updated_at = Some(now);
        self.scroll(0);
    }

    pub(super) fn push_event(&mut self, row: EventRow) {
        self.events.push_front(row);
        self.events.truncate(EVENTS_MAX);
    }

    /// Scrolls the member list by the given number of rows.
    pub(super) fn scroll(&mut self, by: isize) {
        let last = self.visible().count().saturating_sub(1);
        self.offset = self.offset.saturating_add_signed(by).min(last);
    }

    pub(super) fn next_filter(&mut self) {
        self.filter = (self.filter + 1) % FILTERS.len();
        self.offset = 0;
    }

    pub(super) fn filter(&self) -> Option<&'static str> {
        FILTERS[self.filter]
    }

    /// Returns the members that match the filter, non-live members first.
    pub(super) fn visible(&self) -> impl Iterator<Item = &MemberRow> {
        let by_liveness =
            |is_live: bool| self.members.iter().filter(move |row| (row.state == "live") == is_live);
        by_liveness(false)
            .chain(by_liveness(true))
            .filter(|row| self.filter().is_none_or(|state| row.state == state))
    }

    pub(super) fn count(&self, state: &str) -> usize {
        self.members.iter().filter(|row| row.state == state).count()
    }

    /// Returns the value of a metric by name and labels, e.g. `ifrit_members state=live`.
    pub(super) fn metric(&self, name: &str) -> f64 {
        self.metrics
            .get(name)
            .or_else(|| self.metrics.get(&format!("{name} ")))
            .copied()
            .unwrap_or(0.0)
    }

    /// Returns the combined per-second rate of all metrics whose key starts with `name`.
    pub(super) fn rate(&self, name: &str) -> f64 {
        let sum = |all: &BTreeMap<String, f64>| {
            let from = all.range(name.to_owned()..).take_while(|(key, _)| key.starts_with(name));
            from.map(|(_, value)| value).sum::<f64>()
        };
        if self.interval_secs > 0.0 && !self.previous_metrics.is_empty() {
            (sum(&self.metrics) - sum(&self.previous_metrics)).max(0.0) / self.interval_secs
        } else {
            0.0
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::time::Duration;

    pub(in crate::commands::top) fn metric(name: &str, label: &str, value: f64) -> MetricValue {
        let labels = label.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
        MetricValue { name: name.to_owned(), labels: labels.into_iter().collect(), value }
    }

    #[test]
    fn rates_need_two_updates_and_are_never_negative() {
        let (mut state, start) = (State::default(), Instant::now());
        let snapshot = |sent: f64| {
            vec![metric("sent", "purpose=pings", sent), metric("sent", "purpose=records", 1.0)]
        };
        state.update(Vec::new(), snapshot(10.0), start);
        assert_eq!(state.rate("sent"), 0.0);
        state.update(Vec::new(), snapshot(30.0), start + Duration::from_secs(2));
        assert_eq!(
            (state.rate("sent"), state.rate("sent purpose=pings"), state.rate("no")),
            (10.0, 10.0, 0.0)
        );
        state.update(Vec::new(), snapshot(0.0), start + Duration::from_secs(3));
        assert_eq!(state.rate("sent"), 0.0, "counters reset when the agent restarts");
    }

    #[test]
    fn list_clamps_scrolling_and_shows_non_live_members_first() {
        let member = |id: &str, state: &str| MemberRow {
            id: id.into(),
            state: state.into(),
            ..MemberRow::default()
        };
        let mut state = State::default();
        state.update(vec![member("a", "live"), member("b", "down")], Vec::new(), Instant::now());
        assert_eq!(state.visible().map(|row| row.id.as_str()).collect::<Vec<_>>(), ["b", "a"]);
        state.scroll(-5);
        assert_eq!(state.offset, 0);
        state.scroll(50);
        assert_eq!(state.offset, 1);
        state.next_filter();
        assert!(state.visible().all(|row| row.state == "live") && state.offset == 0);
    }
}
