//! Summarises a history with one row for each phase, which counts the calls that ended in it or in
//! the calm after it.

use crate::{
    client::uplink_values,
    deployment::uses_uplink,
    history::{Call, History, Kind, Outcome, Phase, latencies, percentile},
    judge::{LASTING_OVERLOAD, Level, Rates, calm},
};
use ifrit::Event;
use std::{collections::BTreeSet, time::Duration};

pub(crate) fn print(history: &History) {
    println!(
        "| phase | length, s | calls | failed | shed | missed | \
         median, ms | 99th percentile, ms | reported down | \
         afterwards: traffic, B/s | afterwards: 95th percentile, ms |"
    );
    println!("|---|---|---|---|---|---|---|---|---|---|---|");
    for phase in &history.phases {
        println!("| {} |", row(phase, history).join(" | "));
    }

    if let Some(phase) = history.phases.iter().find(|phase| phase.kind == Kind::Overload) {
        let Rates { succeeded, shed, failed } = Rates::at_end_of(phase, history, uses_uplink);
        println!(
            "calls per second through the uplink in the last {LASTING_OVERLOAD:?} of the overload: \
             {succeeded} of {} possible succeed, {shed} are shed, and {failed} fail",
            uplink_values()
        );
    }

    let is_acknowledged = |call: &&Call| call.is_write && call.outcome == Outcome::Succeeded;
    let acknowledged = history.calls.iter().filter(is_acknowledged).count();

    let read_back = history.phases.last().expect("the day ends with a read-back");
    let calls = history.calls_started_in(&(read_back.period.start..Duration::MAX));
    let missed = calls.iter().filter(|call| call.outcome == Outcome::Missed);
    let lost = BTreeSet::from_iter(missed.map(|call| call.key)).len();
    println!("{lost} of {acknowledged} acknowledged writes are lost");
}

fn row(phase: &Phase, history: &History) -> [String; 11] {
    let period = phase.period.start..phase.period.end + calm(phase.kind);
    let calls =
        Vec::from_iter(history.calls.iter().filter(|call| period.contains(&call.period.end)));
    let count = |is_wanted: fn(&Outcome) -> bool| {
        calls.iter().filter(|call| is_wanted(&call.outcome)).count().to_string()
    };

    let latencies = latencies(calls.iter().copied());
    let millis = |percent| percentile(&latencies, percent).unwrap_or_default().as_millis();
    let down = history.events_in(period).filter(|event| matches!(event, Event::Down { .. }));
    let level = Level::after(phase, history);

    [
        phase.kind.name().to_owned(),
        (phase.period.end - phase.period.start).as_secs().to_string(),
        calls.len().to_string(),
        count(|outcome| matches!(outcome, Outcome::Failed(_))),
        count(|outcome| *outcome == Outcome::Shed),
        count(|outcome| *outcome == Outcome::Missed),
        millis(50).to_string(),
        millis(99).to_string(),
        down.count().to_string(),
        level.traffic.to_string(),
        level.latency.as_millis().to_string(),
    ]
}
