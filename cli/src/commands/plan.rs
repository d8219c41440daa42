//! `ifrit plan`: the cost of a network, and how many liars it tolerates.
//!
//! Most numbers come from the core ([`ifrit_core::params`]). The comments of the constants say how the others
//! were measured.

use super::args::{Ppm, Preset, share};
use crate::output::{BOLD, DIM, Out, columns, error::bad_input, paint, parameters, span};
use clap::Args;
use ifrit_core::{
    id::NetworkId,
    params::{NetworkParams, Params, Wish},
};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit plan --members 100 --byzantine 0.1 --loss 0.01
  ifrit plan --members 1000 --byzantine 0.2 --preset wan --json | jq .detection_bound_ms

`ifrit ca init` with the same flags, except --loss, creates that network.")]
pub(crate) struct PlanArgs {
    /// How many members you expect.
    #[arg(long, value_name = "COUNT", default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) members: u32,
    /// Share of members that may lie, below 0.5.
    #[arg(long, value_name = "SHARE", default_value = "0.10", value_parser = share)]
    pub(crate) byzantine: Ppm,
    /// Accepted probability that too many liars watch one member.
    #[arg(long, value_name = "SHARE", default_value = "1e-3", value_parser = share)]
    pub(crate) epsilon: Ppm,
    /// Share of pings without an answer, below 1 [default: 0.01 to 0.04, by preset]
    #[arg(long, value_name = "SHARE", value_parser = share)]
    pub(crate) loss: Option<Ppm>,
    /// Where the network runs.
    #[arg(long, value_enum, default_value_t = Preset::Lan)]
    pub(crate) preset: Preset,
    /// How long a healthy member may pause without being reported down [default: by preset, 2s for lan]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) patience: Option<Duration>,
}

/// Bytes of a ping and its acknowledgement, with the headers of IPv4 and UDP. `cargo run --release -p ifrit-sim
/// --example broadcast_cost`, preset lan, 2.3 pings per second: 345 B/s.
const PING_BYTES: f64 = 150.0;
/// Memory for each known member, with any number of rings. `cargo bench -p ifrit-sim --bench member 10000
/// memory rings=K`: 1019, 1184, 1431 and 1844 B with 3, 23, 51 and 101 rings.
const MEMBER_BYTES: f64 = 990.0;
/// Memory for each known member and ring, measured in the same way.
const RING_BYTES: f64 = 8.4;
/// Memory of an agent that knows no other member: `cargo bench -p ifrit-tests --bench restarts` (9.5 MB on
/// tokio).
const PROCESS_BYTES: u64 = 10_000_000;
/// Memory for each link, as for [`LINKS_MAX`](ifrit_node::limits::LINKS_MAX).
const LINK_BYTES: u64 = 20_000;

/// Memory for each known member.
fn member_bytes(rings: u8) -> u64 {
    (MEMBER_BYTES + RING_BYTES * f64::from(rings)).round() as u64
}

/// How many different members `draws` random draws give on average.
fn different(others: u32, draws: u32) -> f64 {
    let others = f64::from(others);
    others * (1.0 - (1.0 - 1.0 / others).powf(f64::from(draws)))
}

/// A planned network.
#[derive(Clone, Copy, Debug)]
struct Plan {
    network: NetworkParams,
    params: Params,
    members: u32,
    loss_ppm: u32,
}

pub(crate) fn run(args: &PlanArgs, out: Out) -> anyhow::Result<()> {
    let plan = Plan::new(args)?;
    out.print(&plan.json(), plan.text())
}

impl Plan {
    fn new(args: &PlanArgs) -> anyhow::Result<Self> {
        let wish = Wish {
            members: args.members,
            byzantine_ppm: args.byzantine.0,
            epsilon_ppm: args.epsilon.0,
            preset: args.preset.into(),
            patience: args.patience,
            ..Wish::default()
        };
        let network =
            NetworkParams::new(NetworkId([0; 32]), &wish).map_err(|error| bad_input(error.to_string()))?;
        let params = Params::derive(&network);
        let loss_ppm = args.loss.map_or(params.loss_ppm, |loss| loss.0);
        if loss_ppm >= 1_000_000 {
            return Err(bad_input("--loss must be below 1"));
        }
        Ok(Self { members: args.members, loss_ppm, network, params })
    }

    /// Different members that watch a member.
    fn monitors(&self) -> f64 {
        different(self.members - 1, self.params.rings.into())
    }

    /// Members to which a member has a link: its neighbours in both directions on all rings.
    fn links(&self) -> f64 {
        different(self.members - 1, 2 * u32::from(self.params.rings))
    }

    /// Bytes per second that an idle member sends. In each period it sends one ping and acknowledges one on
    /// average.
    fn idle_bytes(&self) -> f64 {
        1.0 / self.params.ping_period.as_secs_f64() * PING_BYTES
    }

    fn memory(&self) -> u64 {
        let view = u64::from(self.members) * member_bytes(self.params.rings);
        PROCESS_BYTES + view + self.links().round() as u64 * LINK_BYTES
    }

    /// How many liars the same rings tolerate among fewer members.
    fn while_fewer_are_alive(&self) -> Vec<(u32, u32)> {
        let mut sizes: Vec<u32> = [2, 5, 10, 20, 50, 100].iter().map(|part| self.members / part).collect();
        sizes.extend([10, 5, 4, 3]);
        sizes.retain(|size| (3..self.members).contains(size));
        sizes.sort_unstable_by(|a, b| b.cmp(a));
        sizes.dedup();
        sizes.into_iter().map(|size| (size, self.network.tolerated_liars(size))).collect()
    }

    /// The same network with a shorter or longer patience.
    fn with_other_patience(&self) -> Vec<Self> {
        let with = |patience_ms| {
            let network = NetworkParams { patience_ms, ..self.network };
            let params = Params::derive(&network);
            network.check().is_ok().then_some(Self { network, params, ..*self })
        };
        [500, 1_000, 2_000, 5_000, 10_000, 20_000].into_iter().filter_map(with).collect()
    }

    /// The probability that a ping begins a series of misses for which a correct member is accused.
    fn mistake(&self) -> f64 {
        (f64::from(self.loss_ppm) / 1e6).powf(f64::from(self.misses()))
    }

    fn misses(&self) -> u32 {
        self.params.misses(self.loss_ppm)
    }

    fn json(&self) -> Value {
        let mut plan = json!({
            "members": self.members,
            "byzantine": f64::from(self.network.byzantine_ppm) / 1e6,
            "epsilon": f64::from(self.network.epsilon_ppm) / 1e6,
            "preset": parameters::preset(self.network.preset),
            "loss": f64::from(self.loss_ppm) / 1e6,
            "liars": self.network.liars(),
            "rings": self.params.rings,
            "risk": self.network.risk(0),
            "risk_until_all_are_replaced": self.network.risk(self.members),
            "patience_ms": self.network.patience_ms,
            "lease_ms": self.params.lease.as_millis() as u64,
            "monitors": round(self.monitors()),
            "links": round(self.links()),
            "accused_by_mistake": self.mistake(),
            "idle_bytes_per_s": self.idle_bytes().round() as u64,
            "bytes_per_member": member_bytes(self.params.rings),
            "memory_bytes": self.memory(),
            "with_other_patience": self.with_other_patience().iter().map(|other| json!({ "patience_ms": other.network.patience_ms, "expected_detection_ms": other.expected().as_millis() as u64, "idle_bytes_per_s": other.idle_bytes().round() as u64 })).collect::<Vec<_>>(),
            "while_fewer_are_alive": self.while_fewer_are_alive().iter().map(|(members, liars)| json!({ "members": members, "liars": liars, "risk": self.network.risk_with(*members, *liars) })).collect::<Vec<_>>(),
        });
        for it in parameters::all(&self.network) {
            plan[it.key] = it.value;
        }
        plan["misses"] = json!(self.misses());
        plan["expected_detection_ms"] = json!(self.expected().as_millis() as u64);
        plan
    }

    fn expected(&self) -> std::time::Duration {
        self.params.expected_detection(self.loss_ppm)
    }

    fn text(&self) -> String {
        let (network, params) = (&self.network, &self.params);
        let row = |name: &str, value: String, what: String| [name.to_owned(), value, what];
        let wish = paint(
            BOLD,
            format!(
                "{} members, at most {} of them liars, preset {}, {} % of pings lost",
                self.members,
                network.liars(),
                parameters::preset(network.preset),
                f64::from(self.loss_ppm) / 1e4,
            ),
        );
        let mistake = match self.mistake() {
            never if never <= 0.0 => "never by mistake".to_owned(),
            mistake => format!("by mistake once in {:.0e} pings, which the member rebuts", 1.0 / mistake),
        };
        let rows = [
            row("rings", params.rings.to_string(), parameters::tolerates(network)),
            row(
                "risk",
                parameters::chance(network.risk(0)),
                "that they could hide a crash, at any one time".to_owned(),
            ),
            row(
                "",
                parameters::chance(network.risk(self.members)),
                "until every member has been replaced once; --epsilon lowers both".to_owned(),
            ),
            row(
                "monitors",
                format!("{:.1}", self.monitors()),
                "different members watch each member".to_owned(),
            ),
            row(
                "patience",
                span(params.patience),
                "how long a member may pause without being reported down".to_owned(),
            ),
            row(
                "pinged every",
                span(params.ping_period),
                format!(
                    "by its monitors in turn; each ring has its turn every {}",
                    span(params.ping_interval())
                ),
            ),
            row(
                "misses",
                self.misses().to_string(),
                format!("missed pings in a row lead to an accusation; {mistake}"),
            ),
            row(
                "crash known",
                span(self.expected()),
                "until all members know of a crash, usually".to_owned(),
            ),
            row("", span(params.detection), "the same, at the latest".to_owned()),
            row(
                "idle traffic",
                format!("{:.0} B/s", self.idle_bytes()),
                "sent by each member, in a network of any size".to_owned(),
            ),
            row(
                "memory",
                megabytes(self.memory()),
                format!(
                    "for each agent, with {} B for each known member and {:.0} links",
                    member_bytes(params.rings),
                    self.links()
                ),
            ),
        ];
        let fewer = self.while_fewer_are_alive().into_iter().map(|(members, liars)| {
            let share = f64::from(liars) * 100.0 / f64::from(members);
            [
                members.to_string(),
                "members tolerate".to_owned(),
                liars.to_string(),
                format!("Byzantine ({share:.1} %)"),
                format!("risk {}", parameters::chance(self.network.risk_with(members, liars))),
            ]
        });
        let patience = self.with_other_patience().into_iter().map(|other| {
            let known = format!("a crash is known after {}", span(other.expected()));
            [span(other.params.patience), known, format!("{:.0} B/s idle", other.idle_bytes())]
        });
        let accuracy = "Byzantine members cannot remove a correct member (accuracy), at any size. The numbers \
                        above limit how many cannot hide a crash (completeness).";
        let fewer = Some(columns(fewer)).filter(|_| !self.while_fewer_are_alive().is_empty());
        let fewer = fewer.map(|table| [paint(BOLD, "While fewer members are live"), table]);
        [wish, columns(rows.into_iter()), paint(BOLD, "With another --patience"), columns(patience)]
            .into_iter()
            .chain(fewer.into_iter().flatten())
            .chain([
                accuracy.to_owned(),
                paint(DIM, "Traffic and memory are estimates from measurements on Linux, x86-64."),
            ])
            .collect::<Vec<_>>()
            .join("\n\n")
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

    fn plan(members: u32, byzantine: u32, loss: Option<u32>, preset: Preset) -> anyhow::Result<Plan> {
        let loss = loss.map(Ppm);
        Plan::new(&PlanArgs {
            members,
            byzantine: Ppm(byzantine),
            epsilon: Ppm(1_000),
            loss,
            preset,
            patience: None,
        })
    }

    #[test]
    fn a_plan_equals_what_the_ca_creates() {
        let plan = plan(1000, 100_000, None, Preset::Lan).expect("possible");
        let json = plan.json();
        assert_eq!((&json["rings"], &json["tolerance"]), (&json!(23), &json!(11)));
        assert_eq!(json["liars"], json!(100));
        let half = &json["while_fewer_are_alive"][0];
        assert_eq!((&half["members"], &half["liars"]), (&json!(500), &json!(57)));
        assert_eq!(json["detection_bound_ms"], json!(plan.params.detection.as_millis() as u64));
        assert!(json["expected_detection_ms"].as_u64() < json["detection_bound_ms"].as_u64());
        // What the table in `tests/BENCHMARKS.md` has: measured, not computed.
        assert!((1_150..1_200).contains(&member_bytes(23)), "{}", member_bytes(23));
    }

    #[test]
    fn more_loss_takes_more_misses_and_longer() {
        let calm = plan(100, 100_000, Some(0), Preset::Lan).expect("possible");
        let lossy = plan(100, 100_000, Some(300_000), Preset::Lan).expect("possible");
        assert_eq!((calm.misses(), lossy.misses()), (3, 12));
        assert!(lossy.expected() > calm.expected());
        assert!(lossy.mistake() <= 1e-6);
        let known: Vec<_> = calm.with_other_patience().iter().map(Plan::expected).collect();
        assert!(known.len() == 6 && known.is_sorted(), "{known:?}");
        assert!(plan(100, 100_000, Some(1_000_000), Preset::Lan).is_err());
    }

    #[test]
    fn small_networks_have_fewer_monitors_than_rings() {
        let monitors = |members| plan(members, 100_000, None, Preset::Lan).expect("possible").monitors();
        assert!(monitors(5) > 3.0 && monitors(5) <= 4.0);
        assert!(monitors(100_000) > 30.9 && monitors(100_000) <= 31.0);
        // Links go both ways round the rings.
        let links = |members| plan(members, 100_000, None, Preset::Lan).expect("possible").links();
        assert!(links(5) > monitors(5) && links(5) <= 4.0);
        assert!(links(100_000) > 61.9 && links(100_000) <= 62.0);
    }

    #[test]
    fn a_small_network_tolerates_the_requested_liars() {
        for (members, byzantine, liars) in
            [(10, 100_000, 2), (20, 200_000, 4), (5, 100_000, 2), (4, 10_000, 1), (3, 100_000, 1)]
        {
            let plan = plan(members, byzantine, None, Preset::Lan).expect("possible");
            assert_eq!(plan.json()["liars"], json!(liars), "{members}");
        }
        let text = |members| plan(members, 100_000, None, Preset::Lan).expect("possible").text();
        assert!(text(5).contains("members tolerate") && !text(3).contains("While fewer"));
    }

    #[test]
    fn impossible_plans_are_refused() {
        assert!(plan(100, 500_000, None, Preset::Lan).is_err());
        assert!(plan(100, 0, None, Preset::Lan).is_err());
    }
}
