//! Scenario expectations.

use super::{is_default, value};
use crate::world::CallErrorKind;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The expectations of a scenario. Every key is optional. If an expectation is not met, the run
/// fails with `expect.KEY`. The repository's `docs/reference/scenarios.md` describes each key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "fields are documented in the scenario reference")]
#[serde(default, deny_unknown_fields)]
pub struct Expect {
    #[serde(skip_serializing_if = "is_default")]
    pub calls: ExpectCalls,
    #[serde(skip_serializing_if = "is_default")]
    pub messages: ExpectCalls,
    pub false_removals: Option<u64>,
    pub false_removals_min: Option<u64>,
    pub removals: Option<u64>,
    #[serde(with = "value::duration")]
    pub detected_by_all: Option<Duration>,
    #[serde(with = "value::duration")]
    pub converged_within: Option<Duration>,
    pub not_converged: Option<bool>,
    #[serde(deserialize_with = "value::non_negative")]
    pub view_min: Option<f64>,
    #[serde(deserialize_with = "value::non_negative")]
    pub view_max: Option<f64>,
    pub knows: Option<[usize; 2]>,
    pub equal_digests: Option<[usize; 2]>,
    pub messages_delivered: Option<u64>,
    pub transitions_healthy: Option<u64>,
    pub disturbed_transitions_max: Option<u64>,
    #[serde(deserialize_with = "value::non_negative")]
    pub bytes_per_member_per_s: Option<f64>,
    #[serde(deserialize_with = "value::non_negative")]
    pub bytes_per_member_per_s_max: Option<f64>,
    #[serde(deserialize_with = "value::non_negative")]
    pub bytes_per_records: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub violations_allowed: Vec<String>,
}

/// Limits on the [figures](crate::CallStats) of the calls, or of the messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExpectCalls {
    /// Minimum number that were made.
    pub made: Option<u64>,
    /// Minimum number that succeeded.
    pub succeeded: Option<u64>,
    /// Maximum number that failed.
    pub failed: Option<u64>,
    /// Maximum number without an outcome.
    pub unfinished: Option<u64>,
    /// Maximum number of failures, by error.
    #[serde(skip_serializing_if = "is_default")]
    pub errors: BTreeMap<CallErrorKind, u64>,
    /// Maximum of the median latency.
    #[serde(with = "value::duration")]
    pub p50: Option<Duration>,
    /// Maximum of the 99th percentile of the latency.
    #[serde(with = "value::duration")]
    pub p99: Option<Duration>,
}

impl ExpectCalls {
    fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.made.take_if(|_| !keep("made"));
        self.succeeded.take_if(|_| !keep("succeeded"));
        self.failed.take_if(|_| !keep("failed"));
        self.unfinished.take_if(|_| !keep("unfinished"));
        self.errors.retain(|error, _| keep(&format!("errors.{error}")));
        self.p50.take_if(|_| !keep("p50"));
        self.p99.take_if(|_| !keep("p99"));
    }
}

impl Expect {
    /// Returns `true` if a violation of the invariant does not fail the run.
    pub fn allows(&self, invariant: &str) -> bool {
        self.violations.iter().chain(&self.violations_allowed).any(|name| name == invariant)
    }

    /// Drops the expectations whose key does not satisfy `keep`.
    pub(crate) fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        macro_rules! retain {
            ($($key:ident),*) => { $(self.$key.take_if(|_| !keep(stringify!($key)));)* };
        }
        retain!(
            false_removals,
            false_removals_min,
            removals,
            detected_by_all,
            converged_within,
            not_converged,
            view_min,
            view_max,
            knows,
            equal_digests,
            messages_delivered,
            transitions_healthy,
            disturbed_transitions_max,
            bytes_per_member_per_s,
            bytes_per_member_per_s_max,
            bytes_per_records
        );

        self.calls.retain(|key| keep(&format!("calls.{key}")));
        self.messages.retain(|key| keep(&format!("messages.{key}")));

        if !keep("violations") {
            self.violations_allowed.append(&mut self.violations);
        }
    }
}
