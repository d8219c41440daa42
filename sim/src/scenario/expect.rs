//! Scenario expectations.

use super::value;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The expectations of a scenario. Every key is optional. If an expectation is not met, the run
/// fails with `expect.KEY`.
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
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "fields are documented in the table above")]
#[serde(default, deny_unknown_fields)]
pub struct Expect {
    pub false_removals: Option<u64>,
    pub false_removals_min: Option<u64>,
    #[serde(with = "value::duration")]
    pub detected_by_all: Option<Duration>,
    #[serde(with = "value::duration")]
    pub converged_within: Option<Duration>,
    pub not_converged: Option<bool>,
    #[serde(deserialize_with = "value::non_negative")]
    pub view_min: Option<f64>,
    #[serde(deserialize_with = "value::non_negative")]
    pub view_max: Option<f64>,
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
