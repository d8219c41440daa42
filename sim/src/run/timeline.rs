//! Schedules the timeline entries of a scenario, either once or repeatedly at random times.

use crate::{
    rng::{CounterRng, Decision, exponential},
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
        action => occurrence.t + action.span().unwrap_or_default(),
    });

    let stops = scenario.adversary.iter().filter_map(|adversary| adversary.until);
    ends.chain(stops).max().unwrap_or_default().min(scenario.until)
}

fn occurrence_times(at: &At, entry: usize, end: Duration, rng: CounterRng) -> Vec<Duration> {
    let Some(every) = at.every else { return vec![at.t] };
    let end = at.until.unwrap_or(end);

    let mut times = Vec::new();
    let mut t = at.t;
    for n in 0.. {
        // Gaps are exponentially distributed. The factor is in units of 2⁻³².
        let factor = exponential(rng.bits(Decision::Arrival, entry, 0, n));
        let gap = (every.as_nanos() * u128::from(factor)) >> 32;
        t += Duration::from_nanos(u64::try_from(gap).unwrap_or(u64::MAX));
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
    use crate::scenario::Line;

    #[test]
    fn repeating_entry_matches_rate_and_time_window() {
        let s = Duration::from_secs;
        let at = At {
            t: s(10),
            every: Some(s(2)),
            until: Some(s(2010)),
            optional: false,
            action: Action::Heal {},
            line: Line(0),
        };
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
}
