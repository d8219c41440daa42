//! Counts the outcomes of the applications' calls and messages.

use super::{
    outcome::{CallLatency, CallStats, Outcome, round},
    stats::quantile,
};
use crate::{
    scenario::{Expect, ExpectCalls},
    world::{CallErrorKind, CallFailure, World, loads::Call},
};
use core::time::Duration;
use ifrit_core::Mono;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The two kinds of application traffic, which are counted separately but in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    /// A request, stream or broadcast of a `load` entry.
    Call,
    /// A one-way message of a `send` entry.
    Message,
}

impl Operation {
    pub(crate) const ALL: [Self; 2] = [Self::Call, Self::Message];

    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Call => "call",
            Self::Message => "message",
        }
    }

    pub(crate) fn stats(self, outcome: &Outcome) -> &CallStats {
        match self {
            Self::Call => &outcome.calls,
            Self::Message => &outcome.messages,
        }
    }

    pub(super) fn limits(self, expect: &Expect) -> &ExpectCalls {
        match self {
            Self::Call => &expect.calls,
            Self::Message => &expect.messages,
        }
    }

    /// Returns the key of an expectation, such as `calls.failed`.
    pub(super) fn key(self, field: &str) -> String {
        format!("{}s.{field}", self.noun())
    }
}

/// A call or message whose sender has learnt its outcome.
#[derive(Clone, Debug)]
pub struct Completion {
    pub(crate) operation: Operation,
    pub(crate) from: usize,
    /// `None` for a broadcast, and for a key without an owner.
    pub(crate) to: Option<usize>,
    pub(crate) began: Mono,
    pub(crate) ended: Mono,
    pub(crate) result: Result<(), CallFailure>,
}

impl Completion {
    pub(super) fn of_call(call: &Call, world: &World) -> Self {
        let flow = &world.loads.flows[call.flow];
        Self {
            operation: Operation::Call,
            from: flow.from,
            to: flow.to.or_else(|| call.to.map(|(id, _)| world.index(&id))),
            began: call.began,
            ended: call.ended,
            result: call.result.clone(),
        }
    }

    pub(super) fn latency(&self) -> Duration {
        self.ended.since(self.began)
    }
}

/// The outcomes of one kind of [`Operation`].
#[derive(Debug, Default)]
pub(crate) struct CallCounter {
    /// The latency of each success.
    latencies: Vec<Duration>,
    errors: BTreeMap<CallErrorKind, u64>,
}

impl CallCounter {
    pub(crate) fn add(&mut self, completion: &Completion) {
        match &completion.result {
            Ok(()) => self.latencies.push(completion.latency()),
            Err(failure) => *self.errors.entry(failure.error).or_default() += 1,
        }
    }

    pub(crate) fn succeeded(&self) -> u64 {
        self.latencies.len() as u64
    }

    pub(crate) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }

    pub(super) fn failed_with(&self, error: CallErrorKind) -> u64 {
        self.errors.get(&error).copied().unwrap_or(0)
    }

    pub(super) fn completed(&self) -> u64 {
        self.succeeded() + self.failed()
    }

    pub(crate) fn latency(&mut self) -> Option<CallLatency> {
        self.latencies.sort_unstable();
        let millis = |share| Some(round(quantile(&self.latencies, share)?.as_secs_f64() * 1e3));
        Some(CallLatency { p50_ms: millis(0.5)?, p99_ms: millis(0.99)?, max_ms: millis(1.0)? })
    }

    /// Returns the totals, given the number of operations that have begun.
    pub(super) fn stats(&mut self, made: u64) -> CallStats {
        CallStats {
            made,
            succeeded: self.succeeded(),
            failed: self.failed(),
            unfinished: made - self.completed(),
            errors: self.errors.clone(),
            latency: self.latency(),
        }
    }
}
