//! The outcome of a run, which `--json` prints as a single line. Keys may be added, but existing
//! keys never change.

use crate::{
    invariant::Finding,
    numbers,
    scenario::{Failures, Scenario},
    world::{CallErrorKind, Stack, snapshot::Excuse},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, fmt, time::Duration};

/// The start of what is seen of an expectation that a run can neither confirm nor refute.
pub const NOT_EXERCISED: &str = "not exercised";

/// The results and statistics of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome {
    /// Format version. Always 1.
    pub format: u32,
    /// The scenario's name.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The values of `--set`, by key.
    pub settings: BTreeMap<String, String>,
    /// Initial number of members.
    pub members: usize,
    /// The parameters of the cluster.
    pub cluster: ClusterSummary,
    /// Whether all invariants and expectations were met.
    pub verdict: Verdict,
    /// The first 20 violations of each invariant. Unmet expectations appear as `expect.KEY`.
    pub violations: Vec<Violation>,
    /// The first 20 violations excused by a disturbance.
    pub excused: Vec<Violation>,
    /// The invariants whose conditions the run did not meet, for example because it ended too soon
    /// after a fault.
    pub not_exercised: Vec<String>,
    /// The reason for each of those, and for each invariant that was checked only part of the time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<Unchecked>,
    /// Number of invariants that the run has, checked or not. A stored trace may not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invariants: Option<usize>,
    /// The requests, streams and broadcasts of the scenario's `load` entries.
    pub calls: CallStats,
    /// The one-way messages of its `send` entries. A message succeeds when it is acknowledged.
    pub messages: CallStats,
    /// Number of those messages that reached their recipient's application.
    pub messages_delivered: u64,
    /// What became of the broadcasts among the calls. It is omitted if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub broadcasts: Option<BroadcastStats>,
    /// Final view sizes of correct, running members.
    pub view: ViewSizes,
    /// Last time at which a correct member's view was wrong: 0 if none ever was, `null` if a view
    /// is still wrong.
    pub converged_at_s: Option<f64>,
    /// [`converged_at_s`](Self::converged_at_s), relative to the end of the last disturbance, or 0
    /// if it was earlier.
    pub converged_after_s: Option<f64>,
    /// Number of times a correct member reported a correct, running member down. Each removal is
    /// either [false](Self::false_removals) or [excused](Self::excused_removals).
    pub removals: u64,
    /// The removals that violate the guarantee of accuracy.
    pub false_removals: u64,
    /// The other removals, by the assumption of that guarantee that did not hold.
    pub excused_removals: BTreeMap<Excuse, u64>,
    /// Number of distinct members that were removed.
    pub removed_members: u64,
    /// Transitions between live and not live.
    pub transitions: Transitions,
    /// Crash detection latency.
    pub detection: Detection,
    /// Each crash and its detection, in the order of the crashes.
    pub crashes: Vec<CrashDetection>,
    /// The members whose receive buffers overflowed.
    pub overflowed: Vec<usize>,
    /// The members whose own uplinks, or whose site's links, were saturated.
    pub saturated: Vec<usize>,
    /// The records that correct members signed or had to rebut.
    pub records: RecordCounts,
    /// Traffic sent by correct members.
    pub traffic: TrafficStats,
    /// CPU time per member per virtual second.
    pub cpu_us_per_member_per_s: Option<f64>,
    /// Number of events handled by members.
    pub events: u64,
    /// Wall-clock duration of the run.
    pub wall_s: f64,
    /// Peak resident set size of the process.
    pub peak_rss_bytes: Option<u64>,
    /// Hash of everything except the settings, `unchecked`, `invariants`, CPU time, wall-clock time and memory. Identical runs
    /// have the same digest.
    pub digest: String,
}

/// The parameters on which the results of a run depend most.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterSummary {
    /// The number of rings.
    pub rings: u8,
    /// Longest pause that does not get a member reported down.
    pub patience_s: f64,
    /// The preset: `lan`, `wan` or `local`.
    pub preset: String,
    /// The stack that the members ran.
    pub stack: Stack,
}

impl fmt::Display for ClusterSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rings, patience_s, preset, stack } = self;
        let rings = numbers::plural(usize::from(*rings), "ring");
        write!(f, "{rings} · patience {patience_s} s · preset {preset} · stack {stack}")
    }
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
#[non_exhaustive]
pub struct Violation {
    /// Name of the invariant or expectation.
    pub invariant: String,
    /// Time at which the violation was observed. For an expectation, this is the time of the event
    /// that shows the failure, or the end of the run if there is no such event.
    pub at_s: f64,
    /// The affected member, if any.
    pub member: Option<usize>,
    /// The member that has a wrong view of the affected member, if any.
    pub observer: Option<usize>,
    /// Description of the violation.
    pub detail: String,
}

impl Violation {
    pub(super) fn new(check: impl Into<String>, at: Duration, finding: Finding) -> Self {
        let Finding { member, observer, detail } = finding;
        Self { invariant: check.into(), at_s: round(at.as_secs_f64()), member, observer, detail }
    }
}

/// An invariant that a run has not checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Unchecked {
    /// Name of the invariant.
    pub invariant: String,
    /// The fault that is responsible, or what the run lacks.
    pub reason: String,
    /// Whether it was checked before or after that fault.
    pub is_partial: bool,
}

/// What became of the applications' calls or messages, as their senders saw it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallStats {
    /// The number that were begun: the sum of the next three fields.
    pub made: u64,
    /// The number that succeeded.
    pub succeeded: u64,
    /// The number that failed.
    pub failed: u64,
    /// The number that had no outcome when their sender exited, or when the run ended.
    pub unfinished: u64,
    /// The failures by error. Errors that did not occur are omitted.
    pub errors: BTreeMap<CallErrorKind, u64>,
    /// The latency of those that succeeded, or `null` if none did.
    pub latency: Option<CallLatency>,
}

/// What became of the broadcasts, as their receivers saw it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BroadcastStats {
    /// The number that their authors accepted.
    pub sent: u64,
    /// The number of times that one reached another member's application.
    pub delivered: u64,
    /// The number of times that an application was told that it had missed one.
    pub missed: u64,
    /// The number of times that a running member still lacked one when the run ended.
    pub outstanding: u64,
    /// The mean number of times that each delivered broadcast was downloaded.
    pub copies: f64,
    /// The time from the author's call to the delivery, or to the end of the run for the oldest
    /// outstanding broadcast of each member. It is `null` if there is neither.
    pub age: Option<CallLatency>,
    /// The member with the greatest age.
    pub slowest_member: Option<usize>,
}

/// Milliseconds from the start of a call to its success, including any back-pressure.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CallLatency {
    /// The median.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The maximum.
    pub max_ms: f64,
}

/// View sizes, counted as live members including the observer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ViewSizes {
    /// Smallest view size.
    pub min: u64,
    /// Mean view size.
    pub mean: f64,
    /// Largest view size.
    pub max: u64,
    /// Expected view size: the number of running members.
    pub expected: u64,
}

/// Transitions between live and not live. The first sighting of a member does not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Transitions {
    /// Total number of transitions over all pairs of healthy members.
    pub healthy: u64,
    /// Largest number of transitions that one correct observer saw for one disturbed member. Going
    /// down and coming back counts as 2.
    pub disturbed_max: u64,
}

/// Seconds from a crash to its detection, over all pairs of crashed member and healthy observer.
/// The fields are `null` if no member crashed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Detection {
    /// Fastest detection time.
    pub first_s: Option<f64>,
    /// Median detection time.
    pub p50_s: Option<f64>,
    /// 99th percentile of the detection time.
    pub p99_s: Option<f64>,
    /// Slowest detection time. Also `null` if some member never detected a crash.
    pub all_s: Option<f64>,
}

/// The detection of one crash by the healthy members that saw the crashed member as live.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CrashDetection {
    /// The member that crashed.
    pub member: usize,
    /// Time of the crash.
    pub at_s: f64,
    /// Number of members that reported it down.
    pub detected_by: u64,
    /// Number of members that still saw it as live when it restarted, or when the run ended.
    pub missed_by: u64,
    /// Seconds until the first report, if there was one.
    pub first_s: Option<f64>,
    /// Seconds until the last report, if there was one.
    pub last_s: Option<f64>,
}

/// Numbers of records during the run, summed over the correct members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordCounts {
    /// Accusations that they signed.
    pub accusations: u64,
    /// Accusations against themselves that they received, including those of attackers.
    pub accused: u64,
    /// Rebuttals that they signed.
    pub rebuttals: u64,
    /// Notes that they signed, including rebuttals.
    pub notes: u64,
}

/// Traffic sent by correct members during the run, including headers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TrafficStats {
    /// Send rates, each averaged over the member's uptime.
    pub bytes_per_member_per_s: Rates,
    /// The mean send rate, by kind of traffic. Kinds without traffic are omitted.
    ///
    /// The kinds are those of [`ifrit_core::view::Traffic`], plus `transport` for headers,
    /// handshakes, acknowledgements and retransmissions. They include bytes that a closed link or a
    /// saturated uplink has discarded, so their sum may exceed the mean rate.
    pub by_kind: BTreeMap<String, f64>,
}

impl TrafficStats {
    /// Names the largest kinds with their shares, as in `52 % transport, 31 % records`.
    pub(crate) fn shares(&self) -> String {
        let total: f64 = self.by_kind.values().sum();
        let mut kinds = Vec::from_iter(&self.by_kind);
        kinds.sort_by(|a, b| b.1.total_cmp(a.1));

        let share =
            |(kind, rate): &(&String, &f64)| format!("{:.0} % {kind}", *rate / total * 100.0);
        Vec::from_iter(kinds.iter().take(3).map(share)).join(", ")
    }
}

/// Distribution of a rate across members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "field names are self-explanatory")]
#[non_exhaustive]
pub struct Rates {
    pub mean: f64,
    pub p99: f64,
    pub max: f64,
}

impl Outcome {
    /// Returns `true` if the run passed.
    pub fn passed(&self) -> bool {
        self.verdict == Verdict::Pass
    }

    /// Returns the names of the checks that have failed, apart from those that were not exercised
    /// or that `scenario` allows to fail.
    #[doc(hidden)]
    pub fn failures(&self, scenario: &Scenario) -> Failures {
        let is_failure = |violation: &&Violation| {
            !violation.detail.starts_with(NOT_EXERCISED)
                && !scenario.expect.allows(&violation.invariant)
        };
        self.violations.iter().filter(is_failure).map(|it| it.invariant.clone()).collect()
    }

    /// Returns the outcome as a JSON line, without a trailing newline.
    ///
    /// # Panics
    /// Never panics: serialising this type cannot fail.
    pub fn line(&self) -> String {
        serde_json::to_string(self).expect("plain data always serialises")
    }

    /// Computes the digest from this outcome, excluding resource usage, and from `actions`, the
    /// digest of all member actions.
    pub(super) fn seal(mut self, actions: u64) -> Self {
        let mut bare = self.clone();
        bare.cpu_us_per_member_per_s = None;
        bare.wall_s = 0.0;
        bare.settings.clear();
        bare.unchecked.clear();
        bare.invariants = None;
        bare.peak_rss_bytes = None;

        let hash =
            Sha256::new().chain_update(actions.to_be_bytes()).chain_update(bare.line()).finalize();
        self.digest = hash[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        self
    }
}

/// Rounds to three decimal places to keep printed numbers short.
pub(crate) fn round(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}
