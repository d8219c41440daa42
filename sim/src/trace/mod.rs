//! The trace of a run: everything that a report shows, and everything that [`rerun`] needs to
//! verify that a rerun is identical.
//!
//! ```text
//!   run ── notifications, seconds ──► TraceRecorder ──► Trace ── JSON ──► report, replay
//! ```
//!
//! A trace is a single JSON object of a few megabytes at most. Its samples are binned, and its
//! [`playback`] has a size limit. Member lists are sorted by index, and times are in seconds of
//! virtual time.

mod bands;
mod bins;
mod census;
mod explanations;
mod json;
mod labels;
mod narrator;
mod numbering;
pub mod playback;
mod recorder;
mod replay;
mod samples;

pub use json::ReadError;
pub use labels::{adversary_label, label};
pub use narrator::Narrator;
pub use numbering::Numbering;
pub use recorder::TraceRecorder;
pub use replay::{ReplayResult, TraceDifference, rerun};

use crate::run::{CallLatency, Expectation, Operation, Outcome, Rates, Violation};
use ifrit_node::Summary;
use serde::{Deserialize, Serialize};

/// The value of [`Trace::format`].
pub const FORMAT: u32 = 1;
/// The value of [`Trace::trace`].
pub const TRACE: &str = "ifrit-sim";

/// The trace of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trace {
    /// File type marker. Always [`TRACE`].
    pub trace: String,
    /// Format version. Always [`FORMAT`].
    pub format: u32,
    /// The scenario, the seed and the cluster.
    pub header: Header,
    /// The scenario's expectations and the observed values.
    pub expectations: Vec<Expectation>,
    /// The outcome, as `--json` prints it.
    pub outcome: Outcome,
    /// Disturbances and adversary activity periods, ordered by start time.
    pub bands: Vec<Band>,
    /// View statistics over time.
    pub samples: Vec<Sample>,
    /// Per member, the seconds for which its view was wrong.
    pub wrong_s: Vec<u32>,
    /// The events that the page replays. Empty unless they were
    /// [recorded](TraceRecorder::with_playback).
    pub playback: playback::Playback,
    /// The explanation of each failed check that has a witness, earliest first.
    pub explanations: Vec<ExplainedFailure>,
    /// Descriptions of the data omitted from this trace.
    pub left_out: Vec<String>,
}

/// The scenario, the seed and the cluster of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The scenario's name.
    pub name: String,
    /// Path of the scenario file, as given by the user.
    pub path: String,
    /// Text of the scenario that was run.
    pub scenario: String,
    /// The RNG seed of the run.
    pub seed: u64,
    /// The values of `--set`, which [`scenario`](Self::scenario) already includes.
    pub settings: Vec<String>,
    /// The conditions of the whole run that differ from the defaults, such as `5 % loss`.
    pub conditions: Vec<String>,
    /// Whether the scenario has a `load`, even one that makes no call.
    pub has_load: bool,
    /// Whether the members ran the user's program. Such a trace is never stored.
    #[serde(skip)]
    pub has_program: bool,
    /// The version of the simulator.
    pub version: String,
    /// Number of members, including those that join later.
    pub members: usize,
    /// Duration of the run.
    pub until_s: f64,
}

/// A time interval during which a disturbance or an adversary is active.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Band {
    /// The action name (the key under `do`) in the scenario, or `lie` for an adversary.
    pub kind: String,
    /// What happened to whom, such as `crash of member 5`.
    pub label: String,
    /// The members of each of the fault's selectors. Empty if it affects all members, or is a
    /// workload.
    pub groups: Vec<Vec<usize>>,
    /// Start time.
    pub from_s: f64,
    /// End time: `null` if the band lasted until the end of the run, and equal to `from_s` if it
    /// was instantaneous.
    pub until_s: Option<f64>,
}

impl Band {
    /// Returns `true` if the band is an application's work or an attacker's steps, rather than a
    /// fault.
    pub fn is_workload(&self) -> bool {
        matches!(self.kind.as_str(), "send" | "publish" | "greet" | "load" | "attack")
    }
}

/// The event that shows why an invariant or expectation has failed (its *witness*), with what was
/// known at that time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExplainedFailure {
    /// The event that shows the failure.
    pub witness: Violation,
    /// What `ifrit explain` would have printed on the observer, if the witness has an observer that
    /// was running.
    pub knowledge: Option<Summary>,
    /// The assumptions of the guarantees that did not hold between the observer and the member.
    pub excuses: Vec<String>,
    /// The latest faults until then that affected the observer or the member.
    pub faults: Vec<Band>,
    /// Other faults that were in progress, or had just ended.
    pub other_faults: Vec<Band>,
}

/// View statistics for an interval of one or more seconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sample {
    /// End time of the interval.
    pub at_s: f64,
    /// Number of members that each correct, running member has seen as live without interruption. A
    /// member that is still joining is omitted in its first second.
    pub view: Spread,
    /// Number of members that they should see as live: those that are running.
    pub expected: u32,
    /// Peak number of (observer, subject) pairs for which the observer's view was wrong without an
    /// excuse.
    pub wrong: u64,
    /// Peak number of further pairs that were wrong while an assumption of the guarantees did not
    /// hold.
    pub excused: u64,
    /// The calls that have ended in the interval.
    pub calls: CallRates,
    /// The same for messages.
    pub messages: CallRates,
    /// Bytes sent per second per correct member.
    pub bytes: Rates,
    /// Hex-encoded digest of the run up to `at_s`.
    pub digest: String,
}

impl Sample {
    pub(crate) fn rates(&self, operation: Operation) -> CallRates {
        match operation {
            Operation::Call => self.calls,
            Operation::Message => self.messages,
        }
    }
}

/// The outcomes of calls or messages in an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CallRates {
    /// Successes per second.
    pub succeeded: f64,
    /// Failures per second.
    pub failed: f64,
    /// The latency of the successes, in the second with the highest 99th percentile.
    pub latency: Option<CallLatency>,
}

/// Minimum, mean and maximum of a set of counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spread {
    /// The minimum.
    pub min: u32,
    /// The mean.
    pub mean: f64,
    /// The maximum.
    pub max: u32,
}
