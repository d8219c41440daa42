//! Compares a history with what the documents promise.
//!
//! Every call must succeed, and no running member may be reported down, unless a fault explains it.
//! A fault explains nothing that begins more than [`RECOVERY`] after its end, except that a crashed
//! member's entries stay lost.

use crate::{
    client::CAPACITY,
    deployment::EDGE_SITE,
    history::{Call, History, Kind, Outcome, Phase},
};
use ifrit::Event;
use std::{ops::Range, time::Duration};

/// The recovery guarantee of docs/guide/limits.md.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);
/// The time in which the lossy host must drain. R38 allows this long for its check alone.
pub(crate) const SELF_DRAIN: Duration = Duration::from_secs(28);
/// The end of the overload, in which the calls that are not shed must keep succeeding.
pub(crate) const LASTING_OVERLOAD: Duration = Duration::from_secs(20);

/// Returns each broken promise.
pub(crate) fn judge(history: &History) -> Vec<String> {
    let mut violations = history.failed_steps.clone();
    violations.extend(unexplained(history).map(|call| format!("no fault explains {call:?}")));

    for (at, observer, event) in &history.events {
        let Event::Down { member, .. } = event else { continue };
        let subject = history.member(member.id);

        let explains = |phase: &Phase| {
            aftermath(phase).contains(at) && separates(phase.kind, *observer, subject)
        };
        if !history.phases.iter().any(explains) {
            violations.push(format!("member {observer} reported {subject} down at {at:.1?}"));
        }
    }

    for phase in &history.phases {
        let shortfall = shortfall(phase, history);
        violations.extend(shortfall.map(|it| format!("{}: {it}", phase.kind.name())));
    }
    violations
}

/// Returns the unsuccessful calls that no fault explains.
pub(crate) fn unexplained(history: &History) -> impl Iterator<Item = &Call> {
    let is_explained = |call| history.phases.iter().any(|phase| explains(phase, call, history));
    history
        .calls
        .iter()
        .filter(move |call| call.outcome != Outcome::Succeeded && !is_explained(call))
}

/// Returns the period in which a phase may have effects.
fn aftermath(phase: &Phase) -> Range<Duration> {
    phase.period.start..phase.period.end + RECOVERY
}

/// Returns `true` if a fault cuts or impairs the path between two members.
fn separates(kind: Kind, a: usize, b: usize) -> bool {
    match kind {
        Kind::LossyHost(host) | Kind::Crash(host) => a == host || b == host,
        Kind::Partition => EDGE_SITE.contains(&a) != EDGE_SITE.contains(&b),
        _ => false,
    }
}

/// Returns `true` if the documents allow a call's outcome as an effect of `phase`.
fn explains(phase: &Phase, call: &Call, history: &History) -> bool {
    let Phase { kind, period } = phase;
    let overlaps =
        |call: &Call| period.start <= call.period.end && call.period.start < aftermath(phase).end;

    let crashed = history.phases.iter().find_map(|earlier| match earlier.kind {
        Kind::Crash(member) if earlier.period.start < period.start => Some(member),
        _ => None,
    });
    let owner = history.owner(call.key, crashed);
    let needs_faulty_path = |call: &Call| overlaps(call) && separates(*kind, call.gateway, owner);
    let write = &history.calls[call.key];

    match (&call.outcome, *kind) {
        (Outcome::Pending | Outcome::Corrupt, _) => false,

        // The shard is lost for good.
        (Outcome::Missed, Kind::Crash(member)) => {
            owner == member && write.period.start < period.end && period.start <= call.period.end
        }

        // The entry is out of reach, or was written to a substitute for its owner.
        (Outcome::Missed, _) => {
            needs_faulty_path(call) || overlaps(call) && needs_faulty_path(write)
        }

        (_, Kind::Overload) => overlaps(call),

        // Calls go to the new owners as soon as the fault has been detected.
        (_, Kind::LossyHost(_)) => {
            needs_faulty_path(call) && call.period.start < period.start + SELF_DRAIN
        }
        (_, _) => {
            needs_faulty_path(call) && call.period.start < period.start + history.detection_bound
        }
    }
}

/// Checks that a fault has had the effect for which it is part of the day, and what must go on
/// despite it.
fn shortfall(phase: &Phase, history: &History) -> Option<String> {
    let lacks = |what: &str, is_wanted: fn(&Event) -> bool| {
        let is_seen = history.events_in(aftermath(phase)).any(is_wanted);
        (!is_seen).then(|| format!("no member reported {what}"))
    };

    match phase.kind {
        Kind::Overload => {
            let Rates { succeeded, shed, failed } = Rates::at_end_of(phase, history);
            let is_graceful = succeeded >= CAPACITY * 3 / 4 && shed > failed;
            (!is_graceful).then(|| {
                format!("per second, {succeeded} calls succeed, {shed} are shed, and {failed} fail")
            })
        }
        Kind::Liar => lacks("an accusation", |event| matches!(event, Event::Accused { .. })),
        Kind::Crash(_) | Kind::Partition => {
            lacks("a member down", |event| matches!(event, Event::Down { .. }))
        }
        // The day itself waits for the effects of the other phases.
        _ => None,
    }
}

/// Calls per second, by their outcome.
pub(crate) struct Rates {
    pub(crate) succeeded: u32,
    pub(crate) shed: u32,
    pub(crate) failed: u32,
}

impl Rates {
    /// Counts the calls that started in the last [`LASTING_OVERLOAD`] of a phase.
    pub(crate) fn at_end_of(phase: &Phase, history: &History) -> Self {
        let end = phase.period.end;
        let calls = history.calls_started_in(&(end - LASTING_OVERLOAD..end));
        let rate = |is_wanted: fn(&Outcome) -> bool| {
            let count = calls.iter().filter(|call| is_wanted(&call.outcome)).count();
            (count as u64 / LASTING_OVERLOAD.as_secs()) as u32
        };

        Self {
            succeeded: rate(|outcome| *outcome == Outcome::Succeeded),
            shed: rate(|outcome| *outcome == Outcome::Shed),
            failed: rate(|outcome| matches!(outcome, Outcome::Failed(_))),
        }
    }
}
