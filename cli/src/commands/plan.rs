//! `ifrit plan`: estimates a cluster's resource usage and Byzantine fault tolerance.
//!
//! Most values come from [`ifrit_core::params`]; the constants below are based on measurements.

use super::args::{Ppm, Preset, parse_fraction};
use crate::{
    output::{BOLD, DIM, Out, columns, error::bad_input, format_duration, paint, parameters},
    settings::values::parse_duration,
};
use clap::Args;
use ifrit_core::{
    ClusterId,
    internals::VALUES_CHANGE,
    params::{ClusterParams, ClusterSpec, Params},
};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit plan --members 100 --byzantine 0.1
  ifrit plan --members 1000 --byzantine 0.2 --preset wan --json | jq .detection_bound_ms

Members are arranged on several rings, in a different order on each. A member's predecessor on a ring is its \
monitor, which pings it. More rings tolerate more Byzantine monitors.

To create the planned cluster, run `ifrit ca init` with the same flags.")]
pub(crate) struct PlanArgs {
    /// Expected number of members.
    #[arg(long, value_name = "COUNT", default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) members: u32,
    /// Fraction of members that may be Byzantine, below 0.5.
    #[arg(long, value_name = "SHARE", default_value = "0.10", value_parser = parse_fraction)]
    pub(crate) byzantine: Ppm,
    /// Accepted risk: the probability that some member has so many Byzantine monitors that they can
    /// delay the detection of its crash.
    #[arg(long, value_name = "SHARE", default_value = "1e-6", value_parser = parse_fraction)]
    pub(crate) epsilon: Ppm,
    /// Kind of network. Together with the patience, it determines all timeouts.
    #[arg(long, value_enum, default_value_t = Preset::Lan)]
    pub(crate) preset: Preset,
    /// Maximum time a healthy member can pause without being reported down [default: depends on the
    /// preset, 2s for lan]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) patience: Option<Duration>,
    /// Value rate, which limits how often members can change the key-value pairs that they publish.
    /// It is the most traffic, in bytes per second, that all tolerated attackers together can cause
    /// at each member with such changes. From 2000 to 1000000. [default: 20000, or 5000 for wan]
    #[arg(long, value_name = "BYTES")]
    pub(crate) values_rate: Option<u32>,
}

/// Combined size of a ping and its acknowledgement, including IPv4 and UDP headers. Measured with
/// `cargo bench --bench broadcast_cost`: 345 B/s at 2.3 pings per second
/// (preset lan).
const PING_BYTES: f64 = 150.0;
/// Combined size of a probe and its answer, including IPv4 and UDP headers.
const AUDIT_BYTES: f64 = 366.0;
/// Memory per known member, excluding the per-ring cost. Measured with
/// `cargo bench --bench member 10000 memory rings=COUNT`: 997, 1124, 1300 and 1632 B for 3, 23, 51
/// and 101 rings.
const MEMBER_BYTES: f64 = 975.0;
/// Additional memory per known member and ring, measured like [`MEMBER_BYTES`].
const RING_BYTES: f64 = 6.5;
/// Memory of an idle agent in a small cluster, most of it code. Measured with `cargo bench
/// --profile dist --bench discovery`.
const PROCESS_BYTES: u64 = 16_000_000;
/// Charge for a value change of 128 bytes (R29).
const SMALL_CHANGE_BYTES: f64 = (VALUES_CHANGE + 128) as f64;
/// Memory per idle link.
const LINK_BYTES: u64 = 20_000;

/// Returns the memory per known member, in bytes.
fn member_bytes(rings: u8) -> u64 {
    (MEMBER_BYTES + RING_BYTES * f64::from(rings)).round() as u64
}

/// Returns the expected number of distinct members among `samples` random samples from `peers`
/// members.
fn expected_distinct(peers: u32, samples: u32) -> f64 {
    let peers = f64::from(peers);
    peers * (1.0 - (1.0 - 1.0 / peers).powf(f64::from(samples)))
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    cluster: ClusterParams,
    params: Params,
    members: u32,
}

/// The number of attackers that cannot delay a detection in a cluster of a given size.
struct Tolerance {
    members: u32,
    attackers: u32,
}

pub(crate) fn run(args: &PlanArgs, out: Out) -> anyhow::Result<()> {
    let plan = Plan::new(args)?;
    out.print(&plan.json(), plan.text())
}

impl Plan {
    fn new(args: &PlanArgs) -> anyhow::Result<Self> {
        let mut spec = ClusterSpec::default();
        spec.members = args.members;
        spec.byzantine_ppm = args.byzantine.0;
        spec.epsilon_ppm = args.epsilon.0;
        spec.preset = args.preset.into();
        spec.patience = args.patience;
        spec.values_rate = args.values_rate;
        let cluster = ClusterParams::new(ClusterId([0; 32]), &spec)
            .map_err(|error| bad_input(error.to_string()))?;
        let params = Params::derive(&cluster);

        Ok(Self { members: args.members, cluster, params })
    }

    /// Returns the expected number of distinct monitors per member.
    fn monitors(&self) -> f64 {
        expected_distinct(self.members - 1, self.params.rings.into())
    }

    /// Returns the expected number of links per member: one to each distinct predecessor or
    /// successor.
    fn links(&self) -> f64 {
        expected_distinct(self.members - 1, 2 * u32::from(self.params.rings))
    }

    /// Returns the bytes per second sent by an idle member. On average, a member sends one ping and
    /// one acknowledgement per ping period, and one probe and one answer per audit period.
    fn idle_bytes(&self) -> f64 {
        PING_BYTES / self.params.ping_period.as_secs_f64()
            + AUDIT_BYTES / self.params.audit_period(true).as_secs_f64()
    }

    fn audit_bound(&self) -> Duration {
        self.params.audit_bound(self.members, true)
    }

    /// Returns the number of shares into which the value budget is divided (R29).
    fn value_shares(&self) -> f64 {
        self.params.value_shares(self.members as usize) as f64
    }

    /// Returns the sustained interval between small changes to one member's values. A correct
    /// member uses half of its share of the budget (R29).
    fn value_change_interval(&self) -> Duration {
        let share = f64::from(self.cluster.values_rate) / self.value_shares();
        Duration::from_millis((1e3 * SMALL_CHANGE_BYTES / (share / 2.0)).round() as u64)
    }

    /// Returns the bytes per second that reach each member if all members exhaust their value
    /// budgets.
    fn value_bytes_max(&self) -> f64 {
        let members = f64::from(self.members);
        let attackers = (members * f64::from(self.cluster.byzantine_ppm) / 1e6).floor().max(1.0);
        let share = f64::from(self.cluster.values_rate) / self.value_shares();
        share * (attackers + (members - attackers) / 2.0)
    }

    fn memory(&self) -> u64 {
        let view = u64::from(self.members) * member_bytes(self.params.rings);
        PROCESS_BYTES + view + self.links().round() as u64 * LINK_BYTES
    }

    /// Returns the tolerance of smaller clusters with the same number of rings, largest first.
    fn tolerance_at_smaller_sizes(&self) -> Vec<Tolerance> {
        let mut sizes: Vec<u32> =
            [2, 5, 10, 20, 50, 100].iter().map(|part| self.members / part).collect();
        sizes.extend([10, 5, 4, 3]);
        sizes.retain(|size| (3..self.members).contains(size));
        sizes.sort_unstable_by(|a, b| b.cmp(a));
        sizes.dedup();

        let tolerance = |members| {
            let attackers = self.cluster.tolerated_byzantine(members);
            Tolerance { members, attackers }
        };
        sizes.into_iter().map(tolerance).collect()
    }

    /// Returns plans for the same cluster with a range of patience values.
    fn with_other_patience(&self) -> Vec<Self> {
        let with_patience = |patience_ms| {
            let cluster = ClusterParams { patience_ms, ..self.cluster };
            let params = Params::derive(&cluster);
            cluster.check().is_ok().then_some(Self { cluster, params, ..*self })
        };
        [500, 1_000, 2_000, 5_000, 10_000, 20_000].into_iter().filter_map(with_patience).collect()
    }

    fn json(&self) -> Value {
        let other_patience = self.with_other_patience().into_iter().map(|other| {
            json!({
                "patience_ms": other.cluster.patience_ms,
                "expected_detection_ms": other.expected_detection().as_millis() as u64,
                "idle_bytes_per_s": other.idle_bytes().round() as u64,
            })
        });
        let smaller_sizes = self.tolerance_at_smaller_sizes().into_iter().map(|tolerance| {
            let Tolerance { members, attackers } = tolerance;
            let risk = self.cluster.risk_with(members, attackers);
            json!({ "members": members, "attackers": attackers, "risk": risk })
        });

        let mut plan = json!({
            "members": self.members,
            "byzantine": f64::from(self.cluster.byzantine_ppm) / 1e6,
            "epsilon": f64::from(self.cluster.epsilon_ppm) / 1e6,
            "preset": parameters::preset(self.cluster.preset),
            "attackers": self.cluster.byzantine_max(),
            "rings": self.params.rings,
            "risk": self.cluster.risk(0),
            "risk_until_all_are_replaced": self.cluster.risk(self.members),
            "patience_ms": self.cluster.patience_ms,
            "audit_bound_ms": self.audit_bound().as_millis() as u64,
            "lease_ms": self.params.lease.as_millis() as u64,
            "monitors": round(self.monitors()),
            "links": round(self.links()),
            "idle_bytes_per_s": self.idle_bytes().round() as u64,
            "value_change_interval_ms": self.value_change_interval().as_millis() as u64,
            "value_bytes_per_s_max": self.value_bytes_max().round() as u64,
            "bytes_per_member": member_bytes(self.params.rings),
            "memory_bytes": self.memory(),
            "with_other_patience": Vec::from_iter(other_patience),
            "tolerance_at_smaller_sizes": Vec::from_iter(smaller_sizes),
        });
        for parameter in parameters::all(&self.cluster) {
            plan[parameter.key] = parameter.value;
        }
        plan
    }

    fn expected_detection(&self) -> Duration {
        self.params.expected_detection()
    }

    fn text(&self) -> String {
        let heading = format!(
            "{} members, preset {}",
            self.members,
            parameters::preset(self.cluster.preset),
        );
        let mut parts = vec![
            paint(BOLD, heading),
            self.estimates_table(),
            paint(BOLD, "With a different --patience"),
            self.patience_table(),
        ];

        let smaller_sizes = self.tolerance_at_smaller_sizes();
        if self.cluster.byzantine_max() > 0 && !smaller_sizes.is_empty() {
            parts.push(paint(BOLD, "With fewer live members"));
            parts.push(self.tolerance_table(&smaller_sizes));
        }

        if self.cluster.byzantine_max() == 0 {
            let delay = format_duration(self.params.audit_bound(self.members, true));
            parts.push(format!(
                "This cluster is too small to promise fast detection with an attacker in it.\n\
                 At worst, attackers delay the detection of a crash to {delay}."
            ));
        }

        let accuracy = "Two guarantees hold with any number of Byzantine members:\n\
                        - Completeness: they cannot hide a crash, as long as keys and recordings stay secret.\n\
                        - Accuracy: they cannot get a correct member reported down, as long as its pauses stay within \
                        the patience,\n  its round trips within the preset's max round-trip time, and its packet loss \
                        within 20 %.\n\
                        More attackers than shown above can delay the detection of a crash, and can force members to \
                        keep rebutting\nfalse accusations.";
        parts.push(accuracy.to_owned());
        parts.push(paint(
            DIM,
            "Traffic and memory are estimates from measurements on Linux, x86-64.",
        ));
        parts.join("\n\n")
    }

    fn estimates_table(&self) -> String {
        let Self { cluster, params, .. } = self;

        let row =
            |name: &str, value: String, description: String| [name.to_owned(), value, description];
        let rows = [
            row("rings", params.rings.to_string(), parameters::describe_tolerance(cluster)),
            row(
                "attackers",
                cluster.byzantine_max().to_string(),
                "tolerated Byzantine members; more can delay the detection of a crash, but not prevent it"
                    .to_owned(),
            ),
            row(
                "risk",
                parameters::odds(cluster.risk(0)),
                "probability that these attackers can delay a detection, at any given time".to_owned(),
            ),
            row(
                "",
                parameters::odds(cluster.risk(self.members)),
                "the same probability, while every member is replaced once".to_owned(),
            ),
            row(
                "monitors",
                format!("{:.1}", self.monitors()),
                "average number of different members that ping each member".to_owned(),
            ),
            row(
                "patience",
                format_duration(params.patience),
                "maximum time a member can pause without being reported down".to_owned(),
            ),
            row(
                "ping period",
                format_duration(params.ping_period),
                format!(
                    "time between two pings to a member; its monitors take turns, each pinging every {}",
                    format_duration(params.ping_interval())
                ),
            ),
            row(
                "detection time",
                format_duration(self.expected_detection()),
                "typical time until all members detect a crash".to_owned(),
            ),
            row(
                "",
                format_duration(params.detection),
                "worst case with a correct monitor and enough CPU time".to_owned(),
            ),
            row(
                "",
                format_duration(self.audit_bound()),
                "worst case with any number of Byzantine members".to_owned(),
            ),
            row(
                "idle traffic",
                format!("{:.0} B/s", self.idle_bytes()),
                "sent by each member, regardless of cluster size".to_owned(),
            ),
            row(
                "value changes",
                format_duration(self.value_change_interval()),
                format!(
                    "time between a member's small changes once it has used up its burst, with --values-rate {}",
                    cluster.values_rate
                ),
            ),
            row(
                "",
                format!("{:.1} kB/s", self.value_bytes_max() / 1e3),
                "received by each member if all members change their values as often as they may".to_owned(),
            ),
            row(
                "memory",
                megabytes(self.memory()),
                format!(
                    "per agent, with {} B per known member and {:.0} links",
                    member_bytes(params.rings),
                    self.links()
                ),
            ),
        ];
        columns(rows.into_iter())
    }

    fn patience_table(&self) -> String {
        columns(self.with_other_patience().into_iter().map(|other| {
            let detection = format_duration(other.expected_detection());
            [
                format_duration(other.params.patience),
                format!("a crash is detected after {detection}"),
                format!("{:.0} B/s idle", other.idle_bytes()),
            ]
        }))
    }

    fn tolerance_table(&self, sizes: &[Tolerance]) -> String {
        columns(sizes.iter().map(|&Tolerance { members, attackers }| {
            let share = f64::from(attackers) * 100.0 / f64::from(members);
            [
                members.to_string(),
                "members detect crashes quickly despite".to_owned(),
                attackers.to_string(),
                format!("Byzantine ({share:.1} %)"),
                format!("risk {}", parameters::odds(self.cluster.risk_with(members, attackers))),
            ]
        }))
    }
}

fn round(number: f64) -> f64 {
    (number * 10.0).round() / 10.0
}

fn megabytes(bytes: u64) -> String {
    format!("{:.1} MB", bytes as f64 / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(members: u32, byzantine: u32, preset: Preset) -> anyhow::Result<Plan> {
        Plan::new(&PlanArgs {
            values_rate: None,
            members,
            byzantine: Ppm(byzantine),
            epsilon: Ppm(1_000),
            preset,
            patience: None,
        })
    }

    #[test]
    fn plan_matches_cluster_created_by_ca() {
        let plan = plan(1000, 100_000, Preset::Lan).expect("valid plan");
        let json = plan.json();
        assert_eq!((&json["rings"], &json["tolerance"]), (&json!(23), &json!(11)));
        assert_eq!(json["attackers"], json!(100));
        let half = &json["tolerance_at_smaller_sizes"][0];
        assert_eq!((&half["members"], &half["attackers"]), (&json!(500), &json!(57)));
        assert_eq!(json["detection_bound_ms"], json!(plan.params.detection.as_millis() as u64));
        assert!(json["expected_detection_ms"].as_u64() < json["detection_bound_ms"].as_u64());
        // The estimate must match the measurement in `docs/internals/benchmarks.md`.
        assert!((1_100..1_150).contains(&member_bytes(23)), "{}", member_bytes(23));
    }

    #[test]
    fn longer_patience_increases_the_detection_time() {
        let plan = plan(100, 100_000, Preset::Lan).expect("valid plan");
        let detection_times: Vec<_> =
            plan.with_other_patience().iter().map(Plan::expected_detection).collect();
        assert!(detection_times.len() == 6 && detection_times.is_sorted(), "{detection_times:?}");
    }

    #[test]
    fn small_clusters_have_fewer_monitors_than_rings() {
        let monitors =
            |members| plan(members, 100_000, Preset::Lan).expect("valid plan").monitors();
        assert!(monitors(5) > 3.0 && monitors(5) <= 4.0);
        assert!(monitors(100_000) > 30.9 && monitors(100_000) <= 31.0);
        // A member has links to both its predecessors and its successors.
        let links = |members| plan(members, 100_000, Preset::Lan).expect("valid plan").links();
        assert!(links(5) > monitors(5) && links(5) <= 4.0);
        assert!(links(100_000) > 61.9 && links(100_000) <= 62.0);
    }

    #[test]
    fn small_cluster_counts_only_attackers_that_cannot_delay_a_detection() {
        for (members, byzantine, attackers) in
            [(10, 100_000, 1), (20, 200_000, 4), (5, 100_000, 0), (4, 10_000, 0), (3, 100_000, 0)]
        {
            let plan = plan(members, byzantine, Preset::Lan).expect("valid plan");
            assert_eq!(plan.json()["attackers"], json!(attackers), "{members}");
        }
        let text = |members| plan(members, 100_000, Preset::Lan).expect("valid plan").text();
        assert!(
            text(50).contains("quickly despite")
                && text(5).contains("At worst")
                && !text(3).contains("With fewer")
        );
    }

    #[test]
    fn infeasible_plans_are_rejected() {
        assert!(plan(100, 500_000, Preset::Lan).is_err());
        assert!(plan(100, 0, Preset::Lan).is_err());
    }
}
