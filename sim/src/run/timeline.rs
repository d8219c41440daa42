//! Schedules the timeline entries of a scenario, once, periodically or at random times.

use crate::{
    rng::{CounterRng, Decision, exponential_duration},
    scenario::{Action, At, Scenario},
};
use core::time::Duration;

/// A single occurrence of a timeline entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Occurrence {
    /// Time since the start of the run.
    pub(super) t: Duration,
    /// Index of the timeline entry.
    pub(super) entry: usize,
    /// Number of previous occurrences of the entry.
    pub(super) nth: u64,
}

/// Returns all occurrences in chronological order.
pub(super) fn occurrences(scenario: &Scenario, rng: CounterRng) -> Vec<Occurrence> {
    let mut occurrences: Vec<_> = scenario
        .at
        .iter()
        .enumerate()
        .flat_map(|(entry, at)| {
            occurrence_times(at, entry, scenario.until, rng)
                .into_iter()
                .zip(0..)
                .map(move |(t, nth)| Occurrence { t, entry, nth })
        })
        .collect();

    occurrences.sort_by_key(|occurrence| (occurrence.t, occurrence.entry, occurrence.nth));
    occurrences
}

/// Returns the total number of members and twins that start during the run.
pub(super) fn newcomers(scenario: &Scenario, occurrences: &[Occurrence]) -> usize {
    let joins = occurrences.iter().map(|occurrence| match scenario.at[occurrence.entry].action {
        Action::Join { count, .. } | Action::Twin { count } => count,
        _ => 0,
    });
    joins.sum()
}

/// Returns the time at which the last fault or time-limited adversary ends.
pub(super) fn last_disturbance(scenario: &Scenario, occurrences: &[Occurrence]) -> Duration {
    let faults =
        occurrences.iter().filter(|occurrence| !scenario.at[occurrence.entry].action.is_workload());
    let ends = faults.map(|occurrence| match &scenario.at[occurrence.entry].action {
        // Certificate expiry is a separate disturbance that the runner schedules. It lasts until
        // peers may drop the member.
        Action::Certificate { .. } => occurrence.t,
        Action::Churn { span: None, .. } => scenario.until,
        action => occurrence.t + action.span().unwrap_or_default(),
    });

    let stops = scenario.adversary.iter().filter_map(|adversary| adversary.until);
    ends.chain(stops).max().unwrap_or_default().min(scenario.until)
}

fn occurrence_times(at: &At, entry: usize, end: Duration, rng: CounterRng) -> Vec<Duration> {
    let end = at.until.unwrap_or(end);
    if let Some(period) = at.period {
        let times = core::iter::successors(Some(at.t), |t| t.checked_add(period));
        return times.take_while(|t| *t < end).collect();
    }
    let Some(every) = at.every else { return vec![at.t] };

    let mut times = Vec::new();
    let mut t = at.t;
    for n in 0.. {
        t += exponential_duration(every, rng.bits(Decision::Arrival, entry, 0, n));
        if t >= end {
            break;
        }
        times.push(t);
    }
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeating_entry_matches_rate_and_time_window() {
        let s = Duration::from_secs;
        let at = At { every: Some(s(2)), until: Some(s(2010)), ..At::once(s(10), Action::Heal {}) };
        let times = occurrence_times(&at, 0, s(9999), CounterRng::new(1));
        assert!((900..1100).contains(&times.len()), "{}", times.len());
        assert!(times.is_sorted() && times[0] > s(10) && times[times.len() - 1] < s(2010));
        assert_ne!(
            times,
            occurrence_times(&at, 1, s(9999), CounterRng::new(1)),
            "entries are sampled independently"
        );
        assert_eq!(
            occurrence_times(&At { every: None, ..at }, 0, s(9999), CounterRng::new(1)),
            [s(10)]
        );
    }

    #[test]
    fn periodic_entry_starts_at_its_time_and_excludes_its_end() {
        let s = Duration::from_secs;
        let at = At { period: Some(s(2)), until: Some(s(7)), ..At::once(s(1), Action::Heal {}) };
        assert_eq!(occurrence_times(&at, 0, s(60), CounterRng::new(1)), [s(1), s(3), s(5)]);
    }
}
