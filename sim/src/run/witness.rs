//! Finds the witness of each check that fails: the event that shows the failure.
//!
//! An event can only be explained from the views at its time, but whether an expectation is met is
//! known at the end of the run. So each candidate goes to the listeners at once, and a later one
//! replaces it.
//!
//! | check | witness |
//! |---|---|
//! | an invariant | its first violation |
//! | a limit on removals or transitions | the one that exceeds it |
//! | a limit on failed calls or messages | the failure that exceeds it |
//! | a minimum of successes | the first failure |
//! | a limit on latency | the slowest success |
//! | `detected_by_all` | the slowest detection |
//! | `converged_within`, `not_converged` | a view that is wrong at the end, or else the last to be corrected |
//! | `view_min`, `view_max` | the smallest or the largest view |
//! | `messages_delivered` | the first message that fails, preferably to a running member |
//! | a limit on traffic | the largest kinds of traffic |

use super::{CallCounter, Completion, Expected, Operation, Violation, stats::Delay, usage::Usage};
use crate::{
    invariant::Finding,
    numbers,
    scenario::Expect,
    world::{MemberFacts, WorldSnapshot},
};
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// The counts that expectations limit.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counts {
    pub(super) false_removals: u64,
    pub(super) removals: u64,
    pub(super) transitions_healthy: u64,
    pub(super) disturbed_transitions: u64,
}

/// What has happened to a message, in ascending order of gravity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MessageFault {
    /// Its recipient was not running.
    Undeliverable,
    /// It has not reached a running recipient.
    Lost,
    /// It has arrived twice, out of order or changed.
    Wrong,
}

#[derive(Debug)]
pub(super) struct Witnesses<'a> {
    expect: &'a Expect,
    /// Start time of the run.
    origin: Mono,
    /// The latest candidate of each check.
    by_check: BTreeMap<String, Violation>,
    /// The candidates that the listeners have not seen yet.
    unreported: Vec<Violation>,
    slowest_detection: Duration,
    slowest_success: BTreeMap<Operation, Duration>,
    gravest_message_fault: Option<MessageFault>,
}

impl<'a> Witnesses<'a> {
    pub(super) fn new(expect: &'a Expect, origin: Mono) -> Self {
        Self {
            expect,
            origin,
            by_check: BTreeMap::new(),
            unreported: Vec::new(),
            slowest_detection: Duration::ZERO,
            slowest_success: BTreeMap::new(),
            gravest_message_fault: None,
        }
    }

    /// Returns the witness of the expectation `key`, if it has one.
    pub(super) fn of(&self, key: &str) -> Option<&Violation> {
        self.by_check.get(&format!("expect.{key}"))
    }

    pub(super) fn take_unreported(&mut self) -> Vec<Violation> {
        core::mem::take(&mut self.unreported)
    }

    /// Makes `finding` the witness of the expectation `key`.
    pub(super) fn offer(&mut self, key: &str, now: Mono, finding: Finding) {
        self.insert(Violation::new(format!("expect.{key}"), now.since(self.origin), finding));
    }

    fn insert(&mut self, witness: Violation) {
        self.by_check.insert(witness.invariant.clone(), witness.clone());
        self.unreported.push(witness);
    }

    /// Records the violation of an invariant.
    pub(super) fn on_violation(&mut self, violation: &Violation) {
        let name = &violation.invariant;
        if !self.expect.allows(name) && !self.by_check.contains_key(name) {
            self.insert(violation.clone());
        }
    }

    /// Records that `observer` has changed the state of `member`, which has led to `counts`.
    pub(super) fn on_transition(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        (observer, member): (usize, usize),
        counts: Counts,
    ) {
        let expect = self.expect;
        let limits = [
            ("false_removals", counts.false_removals, expect.false_removals),
            ("removals", counts.removals, expect.removals),
            ("transitions_healthy", counts.transitions_healthy, expect.transitions_healthy),
            (
                "disturbed_transitions_max",
                counts.disturbed_transitions,
                expect.disturbed_transitions_max,
            ),
        ];

        for (key, count, limit) in limits {
            if limit.is_none_or(|limit| count <= limit) || self.of(key).is_some() {
                continue;
            }

            let detail = if snapshot.views.live(observer, member) {
                format!("member {observer} reports member {member} up again")
            } else {
                format!("member {observer} removes member {member}, which is running")
            };
            self.offer(key, snapshot.now(), Finding::pair(observer, member, detail));
        }
    }

    /// Records the outcome of a call or message, which `counter` already includes.
    pub(super) fn on_completion(&mut self, completion: &Completion, counter: &CallCounter) {
        let limits = completion.operation.limits(self.expect);

        let Err(failure) = &completion.result else {
            let latency = completion.latency();
            let slowest = self.slowest_success.entry(completion.operation).or_default();
            if latency <= *slowest {
                return;
            }
            *slowest = latency;

            for (field, limit) in [("p50", limits.p50), ("p99", limits.p99)] {
                if limit.is_some_and(|limit| latency > limit) {
                    self.offer_completion(field, completion);
                }
            }
            return;
        };

        let earlier = counter.failed() - 1;
        if limits.succeeded.is_some() && earlier == 0 {
            self.offer_completion("succeeded", completion);
        }
        if limits.failed == Some(earlier) {
            self.offer_completion("failed", completion);
        }

        let error = failure.error;
        if limits.errors.get(&error) == Some(&(counter.failed_with(error) - 1)) {
            self.offer_completion(&format!("errors.{error}"), completion);
        }
    }

    fn offer_completion(&mut self, field: &str, completion: &Completion) {
        let Completion { operation, from, to, ended, .. } = *completion;
        let call = format!("a {} from member {from}", operation.noun());
        let fate = match &completion.result {
            Ok(()) => {
                format!("takes {}", numbers::millis(completion.latency().as_secs_f64() * 1e3))
            }
            Err(failure) => format!("fails: {}", failure.message),
        };

        let finding = match to {
            Some(to) => Finding::pair(from, to, format!("{call} to member {to} {fate}")),
            None => Finding::new(Some(from), format!("{call} {fate}")),
        };
        self.offer(&operation.key(field), ended, finding);
    }

    /// Records that a crash has been detected, or that the wait for that has ended.
    pub(super) fn on_delay(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        Delay { waited, observer, member }: Delay,
    ) {
        let Some(limit) = self.expect.detected_by_all else { return };
        if waited <= limit.max(self.slowest_detection) {
            return;
        }
        self.slowest_detection = waited;

        let waited = numbers::seconds(waited.as_secs_f64());
        let detail = if snapshot.views.live(observer, member) {
            format!(
                "member {observer} still sees member {member} as live, {waited} after its crash"
            )
        } else {
            format!("member {observer} is the slowest to detect the crash of member {member}")
        };
        self.offer("detected_by_all", snapshot.now(), Finding::pair(observer, member, detail));
    }

    /// Records that all views have become accurate, and which pair was the last to be wrong.
    pub(super) fn on_convergence(&mut self, now: Mono, last: Option<(usize, usize)>) {
        if self.expect.converged_within.is_none() {
            return;
        }

        let finding = match last {
            Some((observer, member)) => {
                let detail =
                    format!("member {observer} was the last to be wrong, about member {member}");
                Finding::pair(observer, member, detail)
            }
            None => Finding::new(None, "the last member with a wrong view has stopped"),
        };
        self.offer("converged_within", now, finding);
    }

    /// Records that a message of a `send` entry has failed. The first of the gravest kind is the
    /// witness.
    pub(super) fn on_message_fault(
        &mut self,
        now: Mono,
        (from, to): (usize, usize),
        kind: MessageFault,
        fault: &str,
    ) {
        if self.expect.messages_delivered.is_some() && Some(kind) > self.gravest_message_fault {
            self.gravest_message_fault = Some(kind);
            let detail = format!("a message from member {from} to member {to} {fault}");
            self.offer("messages_delivered", now, Finding::pair(from, to, detail));
        }
    }

    /// Adds the witnesses of the expectations about the final state.
    pub(super) fn on_end(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        expected: &Expected,
        usage: &Usage,
    ) {
        let WorldSnapshot { truth, views, .. } = snapshot;
        let expect = self.expect;

        let wrong_view = || {
            let (observer, member) = expected.wrong_pair(truth, views)?;
            let detail = format!("member {observer} {}", describe(snapshot, observer, member));
            Some(Finding::pair(observer, member, detail))
        };

        let present = || (0..truth.facts.len()).filter(|member| truth.facts[*member].is_present());
        let smallest = || {
            Some(extreme_view(
                snapshot,
                present().min_by_key(|member| views.count(*member))?,
                false,
            ))
        };
        let largest = || {
            Some(extreme_view(snapshot, present().max_by_key(|member| views.count(*member))?, true))
        };

        let mean =
            || Some(Finding::new(None, format!("the traffic is {}", usage.traffic().shares())));
        let busiest = || {
            let (member, traffic) = usage.busiest()?;
            Some(Finding::new(
                Some(member),
                format!("member {member} sends most: {}", traffic.shares()),
            ))
        };

        let candidates: [(_, _, &dyn Fn() -> Option<Finding>); 7] = [
            ("converged_within", expect.converged_within.is_some(), &wrong_view),
            ("not_converged", expect.not_converged.is_some(), &wrong_view),
            ("view_min", expect.view_min.is_some(), &smallest),
            ("view_max", expect.view_max.is_some(), &largest),
            ("bytes_per_member_per_s", expect.bytes_per_member_per_s.is_some(), &mean),
            ("bytes_per_records", expect.bytes_per_records.is_some(), &mean),
            ("bytes_per_member_per_s_max", expect.bytes_per_member_per_s_max.is_some(), &busiest),
        ];
        for (key, is_expected, find) in candidates {
            if let Some(finding) = is_expected.then(find).flatten() {
                self.offer(key, snapshot.now(), finding);
            }
        }
    }
}

fn is_member(fact: &MemberFacts) -> bool {
    fact.is_running() && fact.left.is_none()
}

/// Describes a view that is too large or too small, with one member that makes it so.
fn extreme_view(snapshot: &WorldSnapshot<'_>, observer: usize, is_large: bool) -> Finding {
    let facts = &snapshot.truth.facts;
    let is_wrong = |member: &usize| {
        snapshot.views.live(observer, *member) == is_large && is_member(&facts[*member]) != is_large
    };
    let detail = format!("member {observer} has a view of {}", snapshot.views.count(observer));

    match (0..facts.len()).find(is_wrong) {
        Some(member) => Finding::pair(
            observer,
            member,
            format!("{detail}, and {}", describe(snapshot, observer, member)),
        ),
        None => Finding::new(
            None,
            format!(
                "{detail}, in which no member is {}",
                if is_large { "stale" } else { "missing" }
            ),
        ),
    }
}

/// Says how `observer` is wrong about `member`.
fn describe(snapshot: &WorldSnapshot<'_>, observer: usize, member: usize) -> String {
    let fact = &snapshot.truth.facts[member];
    let verb = if snapshot.views.live(observer, member) { "still sees" } else { "does not see" };
    let ago = |at: &Mono| numbers::seconds(snapshot.now().since(*at).as_secs_f64());
    let state = match fact {
        MemberFacts { revoked: Some(_), .. } => "has been revoked".into(),
        MemberFacts { left: Some(at), .. } => format!("left {} ago", ago(at)),
        MemberFacts { crashed: Some(at), .. } => format!("crashed {} ago", ago(at)),
        _ => "is running".to_owned(),
    };
    format!("{verb} member {member} as live, although it {state}")
}
