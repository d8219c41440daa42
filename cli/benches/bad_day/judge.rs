//! Compares a history with what the documents promise.
//!
//! Every call must succeed, and no running member may be reported down, unless a fault explains it.
//! A fault explains nothing that begins more than [`RECOVERY`] after its end, except that a crashed
//! member's entries stay lost. After each phase, traffic and latency must return to their [`Level`]
//! after the scale-out.

use crate::{
    client::uplink_values,
    deployment::{EDGE_SITE, MEMBERS, uses_uplink},
    history::{Call, History, Kind, Outcome, Phase, latencies, percentile},
};
use ifrit::Event;
use std::{collections::BTreeSet, ops::Range, time::Duration};

/// The recovery guarantee of docs/guide/limits.md.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);
/// The time in which the cluster settles after a slow link has been saturated.
const SETTLING: Duration = Duration::from_secs(60);
/// Traffic may always settle at twice this many bytes per second, as in the guarantee of settling.
/// It varies with the renewals that fall into a window.
const IDLE_TRAFFIC: u64 = 500;
/// The time over which a [`Level`] is measured.
const WINDOW: Duration = Duration::from_secs(10);
/// The end of each calm, in which one member broadcasts in each second.
pub(crate) const ROLL_CALL: Duration = Duration::from_secs(MEMBERS as u64 + 2);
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

    let earlier = Level::after(&history.phases[0], history);
    for phase in &history.phases {
        let faults = [
            shortfall(phase, history),
            Level::after(phase, history).excess(&earlier),
            silence(phase, history),
        ];
        violations.extend(faults.iter().flatten().map(|it| format!("{}: {it}", phase.kind.name())));
    }
    violations
}

/// Returns the time that must pass after a phase, before the next one begins.
pub(crate) fn calm(kind: Kind) -> Duration {
    match kind {
        Kind::ScaleOut | Kind::Overload | Kind::UplinkOutage | Kind::Partition | Kind::PowerCut => {
            SETTLING + WINDOW
        }
        _ => RECOVERY + WINDOW,
    }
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
        Kind::UplinkOutage | Kind::Partition => crosses_uplink(a, b),
        Kind::PowerCut => EDGE_SITE.contains(&a) || EDGE_SITE.contains(&b),
        _ => false,
    }
}

fn crosses_uplink(a: usize, b: usize) -> bool {
    uses_uplink(a, b) || uses_uplink(b, a)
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

        (Outcome::Missed, Kind::PowerCut) if write.period.start < period.start => {
            EDGE_SITE.contains(&owner) && period.start <= call.period.end
        }

        // The entry is out of reach, or was written to a substitute for its owner.
        (Outcome::Missed, _) => {
            needs_faulty_path(call) || overlaps(call) && needs_faulty_path(write)
        }

        (_, Kind::Stall(member)) => {
            overlaps(call) && owner == member && call.period.start < period.end
        }
        (_, Kind::Overload) => overlaps(call) && crosses_uplink(call.gateway, owner),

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
            let outbound = Rates::at_end_of(phase, history, uses_uplink);
            let inbound = Rates::at_end_of(phase, history, |from, to| uses_uplink(to, from));

            // The inbound values need the uplink only for small requests and acknowledgements.
            let is_graceful = outbound.succeeded >= uplink_values() * 3 / 4
                && outbound.shed > outbound.failed
                && inbound.succeeded > inbound.shed + inbound.failed;
            (!is_graceful)
                .then(|| format!("per second, outbound {outbound:?}, inbound {inbound:?}"))
        }
        Kind::Liar => lacks("an accusation", |event| matches!(event, Event::Accused { .. })),
        Kind::Stall(_) => {
            let calls = history.calls_started_in(&phase.period);
            let has_failed = calls.iter().any(|call| call.outcome != Outcome::Succeeded);
            (!has_failed).then(|| "no call has timed out".to_owned())
        }
        Kind::Crash(_) | Kind::UplinkOutage | Kind::Partition | Kind::PowerCut => {
            lacks("a member down", |event| matches!(event, Event::Down { .. }))
        }
        // The day itself waits for the effects of the other phases.
        _ => None,
    }
}

/// Checks that each member that was serving after a phase has then received a broadcast of every other.
fn silence(phase: &Phase, history: &History) -> Option<String> {
    let end = phase.period.end + calm(phase.kind);
    let window = end - ROLL_CALL..end;
    let delivered = history.broadcasts.iter().filter(|(at, ..)| window.contains(at));
    let pairs = BTreeSet::from_iter(delivered.map(|(_, to, from)| (history.member(*from), *to)));

    let serving =
        BTreeSet::from_iter(history.calls_started_in(&window).iter().map(|it| it.gateway));
    let mut expected = serving.iter().flat_map(|from| serving.iter().map(move |to| (*from, *to)));
    let (from, to) = expected.find(|pair| pair.0 != pair.1 && !pairs.contains(pair))?;
    Some(format!("member {to} has afterwards received no broadcast of member {from}"))
}

/// What the cluster is like under the steady load, in the last [`WINDOW`] before the next phase.
#[derive(Debug)]
pub(crate) struct Level {
    /// The members' own traffic, in bytes per member and second.
    pub(crate) traffic: u64,
    /// The 95th percentile of the calls' latency, which is that of a call across the edge path.
    pub(crate) latency: Duration,
    /// The 75th percentile among the other calls, which is that of a call across the backbone.
    backbone_latency: Duration,
}

impl Level {
    pub(crate) fn after(phase: &Phase, history: &History) -> Self {
        let end = phase.period.end + calm(phase.kind);
        let window = end - WINDOW..end;

        let reports = history.sent.iter().filter(|(at, _)| window.contains(at));
        let sent = Vec::from_iter(reports.map(|(_, bytes)| *bytes));

        let calls = history.calls_started_in(&window);
        let avoids_edge =
            |call: &&Call| !crosses_uplink(call.gateway, history.owner(call.key, None));
        let [all, others] = [latencies(calls), latencies(calls.iter().filter(avoids_edge))];

        Self {
            traffic: sent.iter().sum::<u64>() / sent.len() as u64,
            latency: percentile(&all, 95).unwrap_or(Duration::MAX),
            backbone_latency: percentile(&others, 75).unwrap_or(Duration::MAX),
        }
    }

    /// Describes this level if it is too far above the `earlier` one.
    fn excess(&self, earlier: &Self) -> Option<String> {
        let has_settled = self.traffic <= 2 * earlier.traffic.max(IDLE_TRAFFIC)
            && self.latency <= 2 * earlier.latency
            && self.backbone_latency <= 2 * earlier.backbone_latency;
        (!has_settled).then(|| format!("{self:.0?} afterwards, instead of {earlier:.0?}"))
    }
}

/// Calls per second, by their outcome.
#[derive(Debug)]
pub(crate) struct Rates {
    pub(crate) succeeded: u32,
    pub(crate) shed: u32,
    pub(crate) failed: u32,
}

impl Rates {
    /// Counts the calls that started in the last [`LASTING_OVERLOAD`] of a phase. `travels` selects
    /// them by the sender and the recipient of their value.
    pub(crate) fn at_end_of(
        phase: &Phase,
        history: &History,
        travels: fn(usize, usize) -> bool,
    ) -> Self {
        let end = phase.period.end;
        let mut calls = Vec::from_iter(history.calls_started_in(&(end - LASTING_OVERLOAD..end)));
        calls.retain(|call| match (call.is_write, history.owner(call.key, None)) {
            (true, owner) => travels(call.gateway, owner),
            (false, owner) => travels(owner, call.gateway),
        });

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
