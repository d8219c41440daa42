//! The trace of a run: everything that a report shows, and everything that [`rerun`] needs to
//! verify that a rerun is identical.
//!
//! ```text
//!   run ── notifications, seconds ──► TraceRecorder ──► Trace ── JSON ──► report, replay
//! ```
//!
//! A trace is a single JSON object that stays small for any run. Data that grows with the number of
//! members or with time is binned, and data that grows with the number of member pairs is capped.
//! [`Trace::left_out`] lists the omissions. Member lists are sorted by index, and times are in
//! seconds of virtual time.

mod accusations;
mod bands;
mod bins;
mod census;
mod explanations;
mod heat_map;
mod json;
mod labels;
mod narrator;
mod recorder;
mod removals;
mod replay;
mod samples;

pub use json::ReadError;
pub use labels::{adversary_label, label};
pub use narrator::Narrator;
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
    /// The scenario, the seed and the network.
    pub header: Header,
    /// The scenario's expectations and the observed values.
    pub expectations: Vec<Expectation>,
    /// The outcome, as `--json` prints it.
    pub outcome: Outcome,
    /// Disturbances and adversary activity periods, ordered by start time.
    pub bands: Vec<Band>,
    /// View statistics over time.
    pub samples: Vec<Sample>,
    /// Accusations per member pair. Pairs that led to a removal come first, then the most frequent.
    pub edges: Vec<Edge>,
    /// The members that were declared down, with the evidence.
    pub removals: Vec<Removal>,
    /// Heat map of the members whose views were wrong, over time.
    pub observers: HeatMap,
    /// Heat map of the members whose state was wrong in other views, over time.
    pub subjects: HeatMap,
    /// The order of the members on the rings with the most accusations.
    pub rings: Vec<Ring>,
    /// Per-member summaries. In large runs, members with unusual behaviour take priority.
    pub members: Vec<MemberSummary>,
    /// The explanation of each failed check that has a witness, earliest first.
    pub explanations: Vec<ExplainedFailure>,
    /// Descriptions of the data omitted from this trace.
    pub left_out: Vec<String>,
}

/// The scenario, the seed and the network of a run.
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
    /// The version of the simulator.
    pub version: String,
    /// Number of members, including those that join later.
    pub members: usize,
    /// The number of rings.
    pub rings: u8,
    /// Number of Byzantine predecessors that a member tolerates.
    pub tolerance: u8,
    /// The gossip time: the time allowed for gossip to reach all members, including retries.
    pub gossip_time_s: f64,
    /// Time within which all members detect a crash.
    pub detection_s: f64,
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
    /// Start time.
    pub from_s: f64,
    /// End time: `null` if the band lasted until the end of the run, and equal to `from_s` if it
    /// was instantaneous.
    pub until_s: Option<f64>,
}

impl Band {
    /// Returns `true` if the band is an application's work or an attacker's steps, rather than a fault.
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
    /// What `ifrit explain` would have printed on the observer, if the witness has an observer that was running.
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
    /// Number of members that each correct, running member has seen as live without interruption. A member that is
    /// still joining is omitted in its first second.
    pub view: Spread,
    /// Number of members that they should see as live: those that are running.
    pub expected: u32,
    /// Peak number of (observer, subject) pairs for which the observer's view was wrong without an excuse.
    pub wrong: u64,
    /// Peak number of further pairs that were wrong while an assumption of the guarantees did not hold.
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

/// All accusations made by one member against another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Edge {
    /// The accusing member.
    pub accuser: usize,
    /// The accused member.
    pub accused: usize,
    /// Number of distinct accusations (by epoch and ring) that a correct member considered valid or
    /// that the accused had to rebut.
    pub count: u32,
    /// Number of accusations rebutted by a newer note of the accused.
    pub rebutted: u32,
    /// Number of correct members that declared the accused down because of these accusations.
    pub downs: u32,
    /// Time at which the earliest accusation was first seen.
    pub first_s: Seconds,
    /// Time at which the latest accusation was first seen.
    pub last_s: Seconds,
    /// The rings on which the accusations were made.
    pub rings: Vec<u8>,
}

/// A whole number of milliseconds, serialised as seconds so that it is both exact and short in
/// JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "f64", into = "f64")]
pub struct Seconds(pub u64);

impl From<f64> for Seconds {
    fn from(seconds: f64) -> Self {
        Self((seconds * 1e3).round() as u64)
    }
}

impl From<Seconds> for f64 {
    fn from(seconds: Seconds) -> Self {
        seconds.0 as Self / 1e3
    }
}

impl From<ifrit_core::Mono> for Seconds {
    fn from(at: ifrit_core::Mono) -> Self {
        Self(at.0 / 1_000_000)
    }
}

/// A member that correct members declared down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Removal {
    /// The removed member.
    pub subject: usize,
    /// The member's actual state.
    pub was: SubjectState,
    /// Number of observers that declared the member down.
    pub observers: usize,
    /// Time at which the first observer declared the member down.
    pub first_s: Seconds,
    /// Time at which the last observer declared the member down.
    pub last_s: Seconds,
    /// The first observer.
    pub observer: usize,
    /// The accuser in the first observer's evidence, or `None` if the member failed an audit.
    pub accuser: Option<usize>,
    /// The ring of the accusation in the first observer's evidence.
    pub ring: Option<u8>,
    /// The epoch of the member's note in the first observer's view.
    pub epoch: u64,
}

impl Removal {
    /// Describes what made the first observer probe the member.
    pub fn cause(&self) -> String {
        match self.accuser.zip(self.ring) {
            Some((accuser, ring)) => format!("accused by {accuser} on ring {ring}"),
            None => "failed an audit".to_owned(),
        }
    }
}

/// The actual state of a member when it was declared down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SubjectState {
    /// Correct, running and reachable, so the removal was false.
    Healthy,
    /// Correct and running, but cut off from the observer.
    Apart,
    /// Correct and running, but the member or the observer was disturbed by a pause, packet loss or
    /// clock skew.
    Disturbed,
    /// Byzantine.
    Liar,
    /// The member was not running or had already left.
    Gone,
}

/// A heat map of view errors, in which rows are groups of members and columns are time intervals.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeatMap {
    /// Number of members per row. The last row may have fewer.
    pub members_per_row: usize,
    /// Width of a column in seconds.
    pub column_s: f64,
    /// Peak fraction of incorrect view entries in each interval, per mille and rounded up, indexed
    /// by row and then by column.
    pub cells: Vec<Vec<u16>>,
}

/// The order of members on one ring.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ring {
    /// Index of the ring.
    pub ring: u8,
    /// The members in ring order.
    pub order: Vec<usize>,
}

/// Summary of what happened to one member during the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberSummary {
    /// The member's index.
    pub member: usize,
    /// The member's strategy, if it is Byzantine.
    pub lies: Option<String>,
    /// The member's final state.
    pub fate: FinalState,
    /// Whether the member was disturbed or cut off.
    pub disturbed: bool,
    /// Seconds for which the member's view was wrong.
    pub wrong_s: u32,
    /// Seconds for which another member's view was wrong about this member.
    pub wronged_s: u32,
    /// Number of bytes sent by the member.
    pub sent: u64,
}

/// The state of a member at the end of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinalState {
    /// Still running.
    Runs,
    /// Crashed and not restarted.
    Crashed,
    /// Left gracefully.
    Left,
    /// Never started.
    Absent,
}
