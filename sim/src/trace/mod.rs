//! The trace of a run: all that a report shows, and what [`replay`] needs to check that a repeated run is the
//! same.
//!
//! ```text
//!   run ── notifications, seconds ──► TraceRecorder ──► Trace ── JSON ──► report, replay
//! ```
//!
//! A trace is one JSON object. It stays small for any run: what grows with the members or with time is put
//! into bins, and what grows with the pairs of members has a limit; [`Trace::left_out`] says what is missing.
//! Lists of members are in the order of their numbers. Times are seconds of virtual time.

mod accusations;
mod bins;
mod heat_map;
mod json;
mod labels;
mod recorder;
mod removals;
mod replay;
mod samples;

pub use json::ReadError;
pub use recorder::TraceRecorder;
pub use replay::{Difference, Repetition, repeat};

use crate::run::{Expectation, Outcome, Rates};
use serde::{Deserialize, Serialize};

/// The value of [`Trace::format`].
pub const FORMAT: u32 = 1;
/// The value of [`Trace::trace`].
pub const TRACE: &str = "ifrit-sim";

/// The trace of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trace {
    /// Always [`TRACE`], so that a reader knows which kind of file it has.
    pub trace: String,
    /// Always [`FORMAT`].
    pub format: u32,
    /// The scenario, the seed and the network.
    pub header: Header,
    /// What the scenario expected, and what was seen.
    pub expectations: Vec<Expectation>,
    /// The outcome, as `--json` prints it.
    pub outcome: Outcome,
    /// The disturbances and the times of adversaries, in the order in which they began.
    pub bands: Vec<Band>,
    /// How the views were over time.
    pub samples: Vec<Sample>,
    /// Who accused whom: first the pairs that led to a removal, then the most frequent.
    pub edges: Vec<Edge>,
    /// Which members were declared down, and why.
    #[serde(rename = "outs")]
    pub removals: Vec<Removal>,
    /// Which members had a wrong view, and when.
    pub observers: HeatMap,
    /// Which members others saw wrongly, and when.
    pub subjects: HeatMap,
    /// The order of the members on the first rings.
    pub rings: Vec<Ring>,
    /// Single members: all if they are few, else the unusual ones first.
    pub members: Vec<MemberSummary>,
    /// What is missing in this trace, one sentence each.
    pub left_out: Vec<String>,
}

/// The scenario, the seed and the network of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The scenario's name.
    pub name: String,
    /// The scenario's file, as it was given.
    pub path: String,
    /// Its text.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The value of `--members`, if it was given.
    pub members_override: Option<usize>,
    /// The version of the simulator.
    pub version: String,
    /// How many members there are, with those that join later.
    pub members: usize,
    /// The number of rings.
    pub rings: u8,
    /// How many Byzantine members among a member's predecessors do no harm.
    pub tolerance: u8,
    /// Δ.
    pub delta_s: f64,
    /// The time within which all know of a crash.
    pub detection_s: f64,
    /// How long the run lasts.
    pub until_s: f64,
}

/// Something that lasts for a time: a disturbance, or an adversary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Band {
    /// The key of `do` in the scenario, or `lie` for an adversary.
    pub kind: String,
    /// A short text: `crash of 1`, `false-accuser`.
    pub label: String,
    /// When it began.
    pub from_s: f64,
    /// When it ended: `null` if it lasted until the end of the run; its begin if it was a moment.
    pub until_s: Option<f64>,
    /// The members that it concerned, at most [`BAND_MEMBERS`]; empty if it concerned all.
    pub members: Vec<usize>,
    /// How many members it concerned.
    pub struck: usize,
}

/// How many members a [`Band`] lists.
pub const BAND_MEMBERS: usize = 64;

/// The views over one or more seconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sample {
    /// When this time ended.
    pub at_s: f64,
    /// How many live members were in the views of correct running members.
    pub view: Spread,
    /// How many there should have been.
    pub expected: Spread,
    /// In how many pairs (observer, subject) the observer was wrong; the most of this time.
    pub wrong: u64,
    /// Bytes that one correct member sends per second.
    pub bytes: Rates,
    /// The digest of the run until then, in hex.
    pub digest: String,
}

/// The least, the mean and the most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spread {
    /// The least.
    pub min: u32,
    /// The mean.
    pub mean: f64,
    /// The most.
    pub max: u32,
}

/// All accusations of one member by one other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Edge {
    /// Who accused.
    pub accuser: usize,
    /// Who was accused.
    pub accused: usize,
    /// Different accusations (by epoch and ring) that a correct member considered valid, or that the accused
    /// had to answer.
    pub count: u32,
    /// How many of them a newer note of the accused answered.
    pub rebutted: u32,
    /// How many correct members declared the accused down because of one of them.
    pub downs: u32,
    /// When the first of them was first seen.
    pub first_s: Seconds,
    /// When the last of them was first seen.
    pub last_s: Seconds,
    /// The rings of the accusations.
    pub rings: Vec<u8>,
}

/// Whole milliseconds, written as seconds: exact, and short in JSON.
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

impl From<ifrit_core::time::Mono> for Seconds {
    fn from(at: ifrit_core::time::Mono) -> Self {
        Self(at.0 / 1_000_000)
    }
}

/// A member that correct members declared down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Removal {
    /// The member.
    pub subject: usize,
    /// The state that it was really in.
    pub was: SubjectState,
    /// How many members declared it down.
    pub observers: usize,
    /// When the first one did.
    pub first_s: Seconds,
    /// When the last one did.
    pub last_s: Seconds,
    /// The first one.
    pub observer: usize,
    /// Who accused it, in the evidence of the first one.
    pub accuser: usize,
    /// The ring of that accusation.
    pub ring: u8,
    /// The epoch of that accusation.
    pub epoch: u64,
}

/// The real state of a member when it was declared down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SubjectState {
    /// Correct, running and reachable: the removal was wrong.
    Healthy,
    /// Correct and running, but cut off from the observer.
    Apart,
    /// Correct and running, but it or the observer was disturbed: paused, lossy, or with a wrong clock.
    Disturbed,
    /// Byzantine.
    Liar,
    /// Not running, or it had left.
    Gone,
}

/// How wrong views were: a row for some members, a column for some seconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeatMap {
    /// How many members a row stands for; the last may stand for fewer.
    pub members_per_row: usize,
    /// How many seconds a column stands for.
    pub column_s: f64,
    /// By row, then by column: the share of the row's pairs that were wrong, per mille, rounded up; the worst
    /// of the time.
    pub cells: Vec<Vec<u16>>,
}

/// The order of members on one ring.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ring {
    /// The number of the ring.
    pub ring: u8,
    /// The members in order.
    pub order: Vec<usize>,
}

/// What happened to one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberSummary {
    /// Its number.
    pub member: usize,
    /// Its strategy, if it is Byzantine.
    pub lies: Option<String>,
    /// Its state at the end.
    pub fate: FinalState,
    /// Whether any member saw it as degraded.
    pub degraded: bool,
    /// Whether it was disturbed or cut off.
    pub disturbed: bool,
    /// How many seconds its view was wrong.
    pub wrong_s: u32,
    /// How many seconds another's view was wrong about it.
    pub wronged_s: u32,
    /// How many bytes it sent.
    pub sent: u64,
}

/// The state of a member at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinalState {
    /// It runs.
    Runs,
    /// It crashed, and did not start again.
    Crashed,
    /// It left in order.
    Left,
    /// It never started.
    Absent,
}
