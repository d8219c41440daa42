//! Scenario expectations.

use super::document::{Result, Value};
use super::write;
use core::time::Duration;
use serde::Serialize;

/// The expectations of a scenario. Every key is optional. If an expectation is not met, the run fails with
/// `expect.KEY`.
///
/// | key | is met if |
/// |---|---|
/// | `false_removals` | at most this many (observer, subject) pairs of correct, healthy members had a false removal |
/// | `false_removals_min` | at least this many pairs had a false removal; used to show the limits of the guarantee |
/// | `detected_by_all` | a member crashed, and all healthy members detected every crash within this time |
/// | `converged_within` | all views became accurate within this time after the last disturbance, and stayed accurate |
/// | `not_converged` | `true`: some view is wrong at the end; `false`: no view is |
/// | `view_min`, `view_max` | the smallest (largest) final view is at least (at most) this fraction of the expected size |
/// | `transitions_healthy` | there were at most this many state changes among healthy members |
/// | `disturbed_transitions_max` | no member changed the state of any one disturbed member more than this many times |
/// | `bytes_per_member_per_s`, `bytes_per_member_per_s_max` | the mean (maximum) send rate per member is at most this value |
/// | `bytes_per_records` | the mean bytes sent per member over the run are at most this multiple of the size of all certificates and notes |
/// | `violations` | exactly these invariants are violated; without this key, none may be |
/// | `violations_allowed` | these invariants may be violated |
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[expect(missing_docs, reason = "fields are documented in the table above")]
pub struct Expect {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub false_removals: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub false_removals_min: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub detected_by_all: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub converged_within: Option<Duration>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_converged: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view_min: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view_max: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transitions_healthy: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disturbed_transitions_max: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_member_per_s: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_member_per_s_max: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_records: Option<f64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub violations_allowed: Vec<String>,
}

const KEYS: &[&str] = &[
    "false_removals",
    "false_removals_min",
    "detected_by_all",
    "converged_within",
    "not_converged",
    "view_min",
    "view_max",
    "transitions_healthy",
    "disturbed_transitions_max",
    "bytes_per_member_per_s",
    "bytes_per_member_per_s_max",
    "bytes_per_records",
    "violations",
    "violations_allowed",
];

impl Expect {
    pub(super) fn parse(value: &Value<'_>) -> Result<Self> {
        let table = value.table(KEYS)?;
        let number = |key| table.get(key).map(|value| value.number()).transpose();
        let float = |key| table.get(key).map(|value| value.float()).transpose();
        let span = |key| table.get(key).map(|value| value.span()).transpose();
        let names = |key| table.list(key)?.iter().map(invariant).collect::<Result<Vec<_>>>();
        Ok(Self {
            false_removals: number("false_removals")?,
            false_removals_min: number("false_removals_min")?,
            detected_by_all: span("detected_by_all")?,
            converged_within: span("converged_within")?,
            not_converged: table.get("not_converged").map(|value| value.flag()).transpose()?,
            view_min: float("view_min")?,
            view_max: float("view_max")?,
            transitions_healthy: number("transitions_healthy")?,
            disturbed_transitions_max: number("disturbed_transitions_max")?,
            bytes_per_member_per_s: float("bytes_per_member_per_s")?,
            bytes_per_member_per_s_max: float("bytes_per_member_per_s_max")?,
            bytes_per_records: float("bytes_per_records")?,
            violations: names("violations")?,
            violations_allowed: names("violations_allowed")?,
        })
    }
}

fn invariant(value: &Value<'_>) -> Result<String> {
    let all = crate::invariant::all();
    let names = all.iter().map(|invariant| invariant.name()).chain([crate::invariant::UNDETECTED]);
    let names: Vec<_> = names.map(|name| (name, name)).collect();
    value.word(&names).map(Into::into)
}
