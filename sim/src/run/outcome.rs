//! The outcome of a run, which `--json` prints as one line. Keys are added, but never changed.

use crate::world::snapshot::Excuse;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The figures of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// 1.
    pub format: u32,
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// Members at the start.
    pub members: usize,
    /// Whether all invariants and expectations were met.
    pub verdict: Verdict,
    /// Violations: the first 20 of each invariant; expectations as `expect.KEY`.
    pub violations: Vec<Violation>,
    /// Violations that a disturbance excuses: the first 20.
    #[serde(default)]
    pub excused: Vec<Violation>,
    /// Sizes of the views of correct running members at the end.
    pub view: ViewSizes,
    /// The last moment at which some correct view was wrong: 0 if none ever was, `null` if one still is.
    pub converged_at_s: Option<f64>,
    /// Correct healthy members that another one declared down because of a note of their present life.
    pub false_removals: FalseRemovals,
    /// How often one correct running member declared another down where nothing is promised, by reason.
    #[serde(default)]
    pub excused_removals: BTreeMap<Excuse, u64>,
    /// Correct running members that others did not see as live, disturbed or not.
    #[serde(default)]
    pub held_out: HeldOut,
    /// Changes of state between live and not live.
    pub transitions: Transitions,
    /// How long it took to detect crashes.
    pub detection: Detection,
    /// What was sent.
    pub traffic: Traffic,
    /// Processor time per member and virtual second.
    pub cpu_us_per_member_per_s: Option<f64>,
    /// Events that members handled.
    pub events: u64,
    /// Wall time.
    pub wall_s: f64,
    /// The most memory that the process had.
    pub peak_rss_bytes: Option<u64>,
    /// A hash of everything but the processor time, the wall time and the memory: equal for equal runs.
    pub digest: String,
}

/// Whether a run passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// All checks passed.
    Pass,
    /// A check failed.
    Fail,
}

/// An invariant or an expectation that was violated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    /// Its name.
    pub invariant: String,
    /// When it was seen.
    pub at_s: f64,
    /// The member that it is about, if it is about one.
    pub member: Option<usize>,
    /// What was seen.
    pub detail: String,
}

/// Sizes of views: the live members, with the observer itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ViewSizes {
    /// The smallest.
    pub min: u64,
    /// The mean.
    pub mean: f64,
    /// The largest.
    pub max: u64,
    /// What they should be; in a partition, on the largest side.
    pub expected: u64,
}

/// Correct healthy members that another one declared down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FalseRemovals {
    /// Different pairs of observer and subject.
    pub pairs: u64,
    /// Different subjects.
    pub members: u64,
}

/// Correct running members that other correct ones did not see as live, although no partition was between
/// them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HeldOut {
    /// How often an observer declared such a member down.
    pub reports: u64,
    /// Different subjects of these.
    pub members: u64,
    /// Seconds without being live, summed over all pairs of joined members.
    pub pair_s: u64,
    /// Seconds without being live for the member with the most of them, averaged over all observers.
    pub worst_s: f64,
}

/// Changes of state between live and not live. The first sight of a member is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transitions {
    /// Over all pairs of healthy members.
    pub healthy: u64,
    /// The most that one correct observer saw of one disturbed member; going down and coming back are 2.
    pub disturbed_max: u64,
}

/// Seconds from a crash until a healthy member detected it, over all pairs of the two; `null` without a
/// crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Detection {
    /// The first.
    pub first_s: Option<f64>,
    /// The median.
    pub p50_s: Option<f64>,
    /// The 99th percentile.
    pub p99_s: Option<f64>,
    /// The last; also `null` if some member never detected a crash.
    pub all_s: Option<f64>,
}

/// What correct members sent during the run, with headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Traffic {
    /// Each over the time that it ran.
    pub bytes_per_member_per_s: Rates,
}

/// A figure over many members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Rates {
    pub mean: f64,
    pub p99: f64,
    pub max: f64,
}

impl Outcome {
    /// Whether the run passed.
    pub fn passed(&self) -> bool {
        self.verdict == Verdict::Pass
    }

    /// The JSON line, without a line end.
    ///
    /// # Panics
    /// Never: the type can always be written.
    pub fn line(&self) -> String {
        serde_json::to_string(self).expect("plain data always serialises")
    }

    /// Sets the digest: over this outcome without its costs, and over `actions`, the digest of all that
    /// members did.
    pub(super) fn seal(mut self, actions: u64) -> Self {
        let mut bare = self.clone();
        (bare.cpu_us_per_member_per_s, bare.wall_s, bare.peak_rss_bytes) = (None, 0.0, None);
        let hash = Sha256::new().chain_update(actions.to_be_bytes()).chain_update(bare.line()).finalize();
        self.digest = hash[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        self
    }
}

/// Rounds to a thousandth, so that printed numbers are short.
pub(super) fn round(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}
