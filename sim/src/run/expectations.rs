//! Checks the outcome of a run against the scenario's expectations.

use super::{
    NOT_EXERCISED, Operation, Outcome, Verdict, Violation, messages::MessageTotals, outcome::round,
    witness::Witnesses,
};
use crate::{invariant::Finding, numbers::plural, scenario::Expect, world::WorldSnapshot};
use core::{fmt::Display, time::Duration};
use ifrit_core::{
    internals::DIAL_TIMEOUT,
    view::{State, View},
};
use serde::{Deserialize, Serialize};

/// Statistics that are only needed to check expectations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extra {
    /// Duration of the run.
    pub(super) until: Duration,
    /// Time at which the last disturbance ends.
    pub(super) calm: Duration,
    /// Longest time for which a crash has gone undetected by a healthy member at the end of the
    /// run.
    pub(super) unnoticed: Option<Duration>,
    /// The same, at the time when the crashed member restarted.
    pub(super) unnoticed_at_restart: Duration,
    /// Number of running members whose views are not checked at the end.
    pub(super) exempt: usize,
    /// Whether any member's view is checked at the end.
    pub(super) has_checked_view: bool,
    /// Whether any member was disturbed or partitioned.
    pub(super) has_disturbed: bool,
    /// Time from the last `send` entry to the end of the run.
    pub(super) since_send: Duration,
    /// Mean bytes sent per member, divided by the total size of all certificates and notes.
    pub(super) bytes_per_records: f64,
    pub(super) messages: MessageTotals,
}

/// A scenario expectation and the observed value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// The expectation's key in the scenario.
    pub name: String,
    /// The limit in human-readable form, such as `≤ 8 s`.
    pub limit: String,
    /// The observed value in human-readable form.
    pub seen: String,
    /// Whether the expectation was met.
    pub holds: bool,
}

impl Expectation {
    /// Returns `true` if the run has exercised the expectation, and has not met it.
    pub fn is_refuted(&self) -> bool {
        !self.holds && !self.seen.starts_with(NOT_EXERCISED)
    }
}

/// Sets the verdict of the run, and records each unmet expectation as a violation.
pub(super) fn evaluate(
    expect: &Expect,
    mut outcome: Outcome,
    extra: Extra,
    snapshot: &WorldSnapshot<'_>,
    witnesses: &mut Witnesses<'_>,
) -> (Outcome, Vec<Expectation>) {
    let expectations = compare(expect, &outcome, extra, snapshot, witnesses);
    let missed: Vec<_> = expectations.iter().filter(|expectation| !expectation.holds).collect();

    let is_violated =
        outcome.violations.iter().any(|violation| !expect.allows(&violation.invariant));
    outcome.verdict = if is_violated || !missed.is_empty() { Verdict::Fail } else { Verdict::Pass };

    for expectation @ Expectation { name, seen, .. } in missed {
        let violation = match witnesses.of(name).filter(|_| expectation.is_refuted()) {
            Some(witness) => {
                Violation { detail: format!("{seen}: {}", witness.detail), ..witness.clone() }
            }
            None => Violation::new(format!("expect.{name}"), extra.until, Finding::new(None, seen)),
        };
        outcome.violations.push(violation);
    }
    (outcome, expectations)
}

/// Compares each of the scenario's expectations with the observed value.
fn compare(
    expect: &Expect,
    outcome: &Outcome,
    extra: Extra,
    snapshot: &WorldSnapshot<'_>,
    witnesses: &mut Witnesses<'_>,
) -> Vec<Expectation> {
    let mut checks = Checks::default();
    for operation in Operation::ALL {
        checks.call_counts(operation, expect, outcome);
        checks.call_latency(operation, expect, outcome);
    }
    checks.removals(expect, outcome);
    if let Some(max) = expect.detected_by_all {
        let (holds, seen) = detection(max, outcome.detection.all_s, extra);
        checks.add("detected_by_all", holds, within(max), seen);
    }
    checks.convergence(expect, outcome, extra);
    checks.view_sizes(expect, outcome);
    checks.pairs(expect, snapshot, witnesses);
    checks.messages(expect, extra);
    checks.transitions(expect, outcome, extra);
    checks.traffic(expect, outcome, extra);

    for name in &expect.violations {
        let holds = outcome.violations.iter().any(|violation| violation.invariant == *name);
        let words = if holds { "violated" } else { "was not violated" };
        checks.add("violations", holds, "expected".into(), format!("{name} {words}"));
    }
    checks.0
}

/// The expectations that have been judged so far, in the order in which they are reported.
#[derive(Default)]
struct Checks(Vec<Expectation>);

impl Checks {
    fn add(&mut self, key: &str, holds: bool, limit: String, seen: String) {
        self.0.push(Expectation { name: key.into(), limit, seen, holds });
    }

    /// Checks `value` against an upper limit, if the scenario sets one.
    fn at_most<T: PartialOrd + Display>(&mut self, key: &str, value: T, max: Option<T>) {
        if let Some(max) = max {
            self.add(key, value <= max, format!("≤ {max}"), value.to_string());
        }
    }

    fn call_counts(&mut self, operation: Operation, expect: &Expect, outcome: &Outcome) {
        let limits = operation.limits(expect);
        let stats = operation.stats(outcome);
        let made = stats.made;

        for (field, count, min) in
            [("made", made, limits.made), ("succeeded", stats.succeeded, limits.succeeded)]
        {
            let Some(min) = min else { continue };
            let seen = if made == 0 && min > 0 {
                not_exercised("none was made")
            } else {
                count.to_string()
            };
            self.add(&operation.key(field), count >= min, format!("≥ {min}"), seen);
        }

        let mut at_most = |field: &str, count: u64, max: Option<u64>| {
            let Some(max) = max else { return };

            // Calls that are never made, or that all hang, must not pass for calls that work.
            let (holds, seen) = if count <= max && stats.unfinished == made {
                (false, not_exercised("none has an outcome"))
            } else {
                (count <= max, format!("{count} of {made}"))
            };
            self.add(&operation.key(field), holds, format!("≤ {max}"), seen);
        };
        at_most("failed", stats.failed, limits.failed);
        at_most("unfinished", stats.unfinished, limits.unfinished);
        for (error, max) in &limits.errors {
            let count = stats.errors.get(error).copied().unwrap_or(0);
            at_most(&format!("errors.{error}"), count, Some(*max));
        }
    }

    fn call_latency(&mut self, operation: Operation, expect: &Expect, outcome: &Outcome) {
        let limits = operation.limits(expect);
        let latency = operation.stats(outcome).latency;

        for (field, seen_ms, max) in [
            ("p50", latency.map(|latency| latency.p50_ms), limits.p50),
            ("p99", latency.map(|latency| latency.p99_ms), limits.p99),
        ] {
            let Some(max_ms) = max.map(|max| round(max.as_secs_f64() * 1e3)) else { continue };
            let (holds, seen) = match seen_ms {
                Some(seen_ms) => (seen_ms <= max_ms, format!("{seen_ms} ms")),
                None => (false, not_exercised("none succeeded")),
            };
            self.add(&operation.key(field), holds, format!("≤ {max_ms} ms"), seen);
        }
    }

    fn removals(&mut self, expect: &Expect, outcome: &Outcome) {
        self.at_most("removals", outcome.removals, expect.removals);

        let count = outcome.false_removals;
        self.at_most("false_removals", count, expect.false_removals);
        if let Some(min) = expect.false_removals_min {
            self.add("false_removals_min", count >= min, format!("≥ {min}"), count.to_string());
        }
    }

    fn convergence(&mut self, expect: &Expect, outcome: &Outcome, extra: Extra) {
        let after_s = outcome.converged_after_s;
        let seen = match after_s {
            None => "some view is wrong at the end".into(),
            Some(after_s) if after_s <= 0.0 => "before the last disturbance ended".into(),
            Some(after_s) => format!("{after_s} s after the last disturbance"),
        };
        let seen = match extra.exempt {
            _ if !extra.has_checked_view => {
                not_exercised("every member is disturbed or has stopped")
            }
            0 => seen,
            exempt => format!("{seen}, not counting {}", plural(exempt, "disturbed member")),
        };

        if let Some(max) = expect.converged_within {
            let holds = after_s.is_some_and(|after_s| after_s <= max.as_secs_f64());
            let is_cut_short = after_s.is_none() && extra.until < extra.calm + max;
            let seen =
                if is_cut_short { not_exercised("the run is too short") } else { seen.clone() };
            self.add("converged_within", holds && extra.has_checked_view, within(max), seen);
        }

        if let Some(wanted) = expect.not_converged {
            let limit = if wanted { "yes" } else { "no" };
            let holds = wanted == after_s.is_none() && extra.has_checked_view;
            self.add("not_converged", holds, limit.into(), seen);
        }
    }

    fn view_sizes(&mut self, expect: &Expect, outcome: &Outcome) {
        let view = outcome.view;
        let seen = format!("{} to {} of {}", view.min, view.max, view.expected);

        if let Some(share) = expect.view_min {
            let holds = view.min as f64 >= share * view.expected as f64;
            self.add("view_min", holds, format!("≥ {} %", round(share * 100.0)), seen.clone());
        }
        if let Some(share) = expect.view_max {
            let holds = view.max as f64 <= share * view.expected as f64;
            self.add("view_max", holds, format!("≤ {} %", round(share * 100.0)), seen);
        }
    }

    fn pairs(
        &mut self,
        expect: &Expect,
        snapshot: &WorldSnapshot<'_>,
        witnesses: &mut Witnesses<'_>,
    ) {
        let view = |member: usize| {
            let is_member = member < snapshot.world.len();
            Some(is_member.then(|| snapshot.world.running_member(member))??.view())
        };
        let is_down = |member| not_exercised(&format!("member {member} is not running"));

        if let Some([observer, member]) = expect.knows {
            let fault = match view(observer) {
                Some(own) => ignorance(snapshot, own, member, view(member)),
                None => Some(is_down(observer)),
            };
            if let Some(fault) = fault.as_ref().filter(|fault| !fault.starts_with(NOT_EXERCISED)) {
                let detail = format!("asked about member {member}, member {observer} {fault}");
                witnesses.offer("knows", snapshot.now(), Finding::pair(observer, member, detail));
            }

            let limit = format!("{observer} knows {member}");
            self.add("knows", fault.is_none(), limit, fault.unwrap_or_else(|| "it does".into()));
        }

        if let Some(pair @ [first, second]) = expect.equal_digests {
            let (holds, seen) = match pair.map(|member| view(member).map(|view| view.digest())) {
                [Some(one), Some(other)] if one == other => (true, "equal".into()),
                [Some(_), Some(_)] => {
                    witnesses.offer(
                        "equal_digests",
                        snapshot.now(),
                        snapshot.difference(first, second),
                    );
                    (false, "different".into())
                }
                [None, _] => (false, is_down(first)),
                [_, None] => (false, is_down(second)),
            };
            self.add("equal_digests", holds, format!("{first} and {second}"), seen);
        }
    }

    fn messages(&mut self, expect: &Expect, extra: Extra) {
        let Some(min) = expect.messages_delivered else { return };
        let MessageTotals { requested, delivered, failed, undeliverable, wrong } = extra.messages;

        // Too few messages arrived, but failures alone do not account for that.
        let is_inconclusive = || delivered < min && min + failed <= requested;
        let seen = if wrong > 0 {
            format!("{delivered} of {requested}, and {wrong} duplicated, reordered or corrupted")
        } else if requested < min {
            not_exercised(&format!("only {requested} sent"))
        } else if undeliverable > 0 && is_inconclusive() {
            not_exercised("a recipient was not running")
        } else if is_inconclusive() && extra.since_send <= DIAL_TIMEOUT * 2 {
            not_exercised("the run is too short")
        } else {
            format!("{delivered} of {requested}")
        };

        self.add("messages_delivered", delivered >= min && wrong == 0, format!("≥ {min}"), seen);
    }

    fn transitions(&mut self, expect: &Expect, outcome: &Outcome, extra: Extra) {
        let transitions = outcome.transitions;
        self.at_most("transitions_healthy", transitions.healthy, expect.transitions_healthy);

        let key = "disturbed_transitions_max";
        if extra.has_disturbed {
            self.at_most(key, transitions.disturbed_max, expect.disturbed_transitions_max);
        } else if let Some(max) = expect.disturbed_transitions_max {
            self.add(key, false, format!("≤ {max}"), not_exercised("no disturbed member"));
        }
    }

    fn traffic(&mut self, expect: &Expect, outcome: &Outcome, extra: Extra) {
        let rates = outcome.traffic.bytes_per_member_per_s;
        self.at_most("bytes_per_member_per_s", rates.mean, expect.bytes_per_member_per_s);
        self.at_most("bytes_per_member_per_s_max", rates.max, expect.bytes_per_member_per_s_max);

        if let Some(max) = expect.bytes_per_records {
            let ratio = extra.bytes_per_records;
            self.add(
                "bytes_per_records",
                ratio <= max,
                format!("≤ {max}"),
                round(ratio).to_string(),
            );
        }
    }
}

/// Describes what a view has wrong about `member`, whose own view exists if it is running.
fn ignorance(
    snapshot: &WorldSnapshot<'_>,
    view: View<'_>,
    member: usize,
    its_own: Option<View<'_>>,
) -> Option<String> {
    if member >= snapshot.world.len() {
        return Some(not_exercised(&format!("there is no member {member}")));
    }

    let id = snapshot.world.id(member);
    let is_live = view.state_of(&id).is_some_and(State::is_live);
    let fault = match its_own {
        _ if id == view.me() && !(view.joined() && view.has_all_values()) => "is not ready",
        None if is_live => "still sees it as live",
        Some(_) if !is_live => "does not see it as live",
        Some(own) if !view.values(&id).eq(own.values(&id)) => "lacks its values",
        _ => return None,
    };
    Some(fault.into())
}

fn within(max: Duration) -> String {
    format!("≤ {} s", max.as_secs_f64())
}

fn not_exercised(why: &str) -> String {
    format!("{NOT_EXERCISED}: {why}")
}

/// Judges `detected_by_all`, given the slowest of the detections that took place.
fn detection(max: Duration, slowest_s: Option<f64>, extra: Extra) -> (bool, String) {
    let waited = extra.unnoticed.unwrap_or_default().max(extra.unnoticed_at_restart);
    match slowest_s {
        _ if waited > max => (false, format!("not by all after {} s", round(waited.as_secs_f64()))),
        Some(slowest) if slowest > max.as_secs_f64() => (false, format!("after {slowest} s")),
        _ if extra.unnoticed.is_some() => (false, not_exercised("the run is too short")),
        Some(slowest) => (true, format!("after {slowest} s")),
        None => (false, not_exercised("no crash with a healthy observer")),
    }
}
