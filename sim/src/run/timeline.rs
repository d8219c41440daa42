//! Schedules the timeline entries of a scenario, once, periodically or at random times.

use crate::{
    rng::{CounterRng, Decision, exponential_duration},
    scenario::{At, Scenario, ScenarioAction},
};
use core::time::Duration;
use std::collections::BTreeSet;

/// A single occurrence of a timeline entry. Occurrences are ordered as they happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Occurrence {
    /// Time since the start of the run.
    pub(super) t: Duration,
    /// Index of the timeline entry.
    pub(super) entry: usize,
    /// Number of previous occurrences of the entry.
    pub(super) nth: u64,
}

/// The occurrences of a run that have not happened yet.
#[derive(Debug)]
pub(super) struct Timeline<'a> {
    scenario: &'a Scenario,
    rng: CounterRng,
    /// The next occurrence of each entry.
    next: BTreeSet<Occurrence>,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(scenario: &'a Scenario, rng: CounterRng) -> Self {
        let mut timeline = Self { scenario, rng, next: BTreeSet::new() };
        timeline.next = (0..scenario.at.len()).filter_map(|at| timeline.after(at, None)).collect();
        timeline
    }

    pub(super) fn next_at(&self) -> Option<Duration> {
        self.next.first().map(|occurrence| occurrence.t)
    }

    /// Removes and returns the next occurrence, if it is due by `t`.
    pub(super) fn pop(&mut self, t: Duration) -> Option<Occurrence> {
        let occurrence = *self.next.first().filter(|occurrence| occurrence.t <= t)?;
        self.next.remove(&occurrence);
        self.next.extend(self.after(occurrence.entry, Some(occurrence)));
        Some(occurrence)
    }

    /// Drops the remaining occurrences of an entry.
    #[cfg(feature = "command")]
    pub(super) fn end(&mut self, entry: usize) {
        self.next.retain(|occurrence| occurrence.entry != entry);
    }

    /// Returns the total number of members and twins that start during the run.
    pub(super) fn newcomers(&self) -> usize {
        let counts = self.scenario.at.iter().map(|at| at.action.newcomers()).enumerate();
        let joins = counts.filter(|(_, count)| *count > 0);
        joins.map(|(entry, count)| count * self.occurrences(entry).count()).sum()
    }

    /// Returns the time at which the last fault or time-limited adversary ends.
    pub(super) fn last_disturbance(&self) -> Duration {
        let scenario = self.scenario;
        let faults = scenario.at.iter().enumerate().filter(|(_, at)| at.action.is_fault());
        let ends = faults.filter_map(|(entry, at)| {
            let last = self.occurrences(entry).last()?;
            Some(match &at.action {
                // Certificate expiry is a separate disturbance that the runner schedules. It lasts
                // until peers may drop the member.
                ScenarioAction::Certificate { .. } => last.t,
                ScenarioAction::Churn { span: None, .. } => scenario.until,
                ScenarioAction::Cut { span: Some(span), .. }
                | ScenarioAction::Partition { span: Some(span), .. } => {
                    self.heal_after(last).unwrap_or(Duration::MAX).min(last.t + *span)
                }
                action => last.t + action.span().unwrap_or_default(),
            })
        });

        let stops = scenario.adversary.iter().filter_map(|adversary| adversary.until);
        ends.chain(stops).max().unwrap_or_default().min(scenario.until)
    }

    /// Returns the time of the first `heal` after an occurrence.
    fn heal_after(&self, fault: Occurrence) -> Option<Duration> {
        let heals = self
            .scenario
            .at
            .iter()
            .enumerate()
            .filter(|(_, at)| at.action == ScenarioAction::Heal {});
        let next =
            heals.filter_map(|(entry, _)| self.occurrences(entry).find(|heal| *heal > fault));
        next.map(|heal| heal.t).min()
    }

    fn occurrences(&self, entry: usize) -> impl Iterator<Item = Occurrence> {
        core::iter::successors(self.after(entry, None), move |last| self.after(entry, Some(*last)))
    }

    /// Returns the occurrence of an entry that follows `last`, or else its first.
    fn after(&self, entry: usize, last: Option<Occurrence>) -> Option<Occurrence> {
        let At { t, every, period, until, .. } = self.scenario.at[entry];
        let nth = last.map_or(0, |last| last.nth + 1);

        let t = match (every, period, last) {
            (Some(mean), ..) => {
                let bits = self.rng.bits(Decision::Arrival, entry, 0, nth);
                last.map_or(t, |last| last.t) + exponential_duration(mean, bits)
            }
            (None, Some(period), _) => last.map_or(t, |last| last.t + period),
            (None, None, _) => return last.is_none().then_some(Occurrence { t, entry, nth }),
        };
        (t < until.unwrap_or(self.scenario.until)).then_some(Occurrence { t, entry, nth })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which each of two copies of an entry occurs.
    fn times(at: &At) -> [Vec<f64>; 2] {
        let mut scenario = Scenario::new("x".into(), 1, Duration::from_secs(9999));
        scenario.at = vec![at.clone(); 2];
        let mut timeline = Timeline::new(&scenario, CounterRng::new(1));

        let mut times = [Vec::new(), Vec::new()];
        while let Some(occurrence) = timeline.pop(Duration::MAX) {
            times[occurrence.entry].push(occurrence.t.as_secs_f64());
        }
        times
    }

    #[test]
    fn repeating_entry_matches_rate_and_time_window() {
        let s = Duration::from_secs;
        let once = At::once(s(10), ScenarioAction::Heal {});
        assert_eq!(times(&once)[0], [10.0]);

        let [first, second] = times(&At { every: Some(s(2)), until: Some(s(2010)), ..once });
        assert!((900..1100).contains(&first.len()), "{}", first.len());
        assert!(first.is_sorted() && first[0] > 10.0 && first[first.len() - 1] < 2010.0);
        assert_ne!(first, second, "entries are sampled independently");
    }

    #[test]
    fn periodic_entry_starts_at_its_time_and_excludes_its_end() {
        let s = Duration::from_secs;
        let at =
            At { period: Some(s(2)), until: Some(s(7)), ..At::once(s(1), ScenarioAction::Heal {}) };
        assert_eq!(times(&at)[0], [1.0, 3.0, 5.0]);
    }
}
