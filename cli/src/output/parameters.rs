//! A network's parameters and what follows from them, as `ifrit config show --effective` and `ifrit plan`
//! print it.

use super::span;
use ifrit_core::{
    limits::{MISSES_MAX, SERVED_MIN, SERVED_RATE},
    params::{NetworkParams, Params, Preset},
};
use serde_json::{Value, json};
use std::time::Duration;

/// A value for people and for programs.
#[derive(Debug)]
pub(crate) struct Derived {
    /// The key in JSON. Times end in `_ms`.
    pub(crate) key: &'static str,
    pub(crate) value: Value,
    /// The value with its unit.
    pub(crate) text: String,
    /// The meaning.
    pub(crate) what: &'static str,
}

fn time(key: &'static str, time: Duration, what: &'static str) -> Derived {
    Derived { key, value: json!(time.as_millis() as u64), text: span(time), what }
}

fn number(key: &'static str, number: impl Into<Value>, what: &'static str) -> Derived {
    let value = number.into();
    Derived { key, text: value.to_string(), value, what }
}

fn share(key: &'static str, ppm: u32, what: &'static str) -> Derived {
    let share = f64::from(ppm) / 1e6;
    Derived { key, value: json!(share), text: format!("{} %", f64::from(ppm) / 1e4), what }
}

/// A preset's name on the command line.
pub(crate) fn preset(preset: Preset) -> &'static str {
    match preset {
        Preset::Lan => "lan",
        Preset::Wan => "wan",
        Preset::Local => "local",
    }
}

/// What the rings achieve.
pub(crate) fn tolerates(network: &NetworkParams) -> String {
    format!(
        "a crash is detected while Byzantine members watch the member on at most {} of them",
        network.rings - 1 - Params::derive(network).disabled_rings_max(network.members as usize)
    )
}

/// A probability as `1 in N`, with two digits.
pub(crate) fn chance(probability: f64) -> String {
    let cases = 1.0 / probability;
    let unit = 10f64.powf((cases.log10().floor() - 1.0).max(0.0));
    if probability > 0.0 { format!("1 in {:.0}", (cases / unit).round() * unit) } else { "none".to_owned() }
}

/// The parameters that `ifrit ca init` has set.
pub(crate) fn fixed(network: &NetworkParams) -> Vec<Derived> {
    let preset = preset(network.preset);
    vec![
        Derived {
            key: "network",
            value: json!(network.id.to_string()),
            text: network.id.to_string(),
            what: "the network",
        },
        Derived {
            key: "preset",
            value: json!(preset),
            text: preset.to_owned(),
            what: "where it runs; determines all timeouts",
        },
        number("members", network.members, "expected members"),
        share("byzantine", network.byzantine_ppm, "share of members that may lie"),
        Derived {
            key: "epsilon",
            value: json!(f64::from(network.epsilon_ppm) / 1e6),
            text: (f64::from(network.epsilon_ppm) / 1e6).to_string(),
            what: "accepted probability that too many liars watch one member",
        },
        number("rings", network.rings, "rings; on each, another member watches a member"),
        time("patience_ms", network.patience(), "how long a member may pause without being reported down"),
        time(
            "lease_ms",
            Duration::from_secs(network.lease_s.into()),
            "time after which a silent member is forgotten",
        ),
        time("allowance_ms", Duration::from_secs(network.allowance_s.into()), "how much clocks may differ"),
    ]
}

/// What follows from them, for every member.
pub(crate) fn all(network: &NetworkParams) -> Vec<Derived> {
    let params = Params::derive(network);
    vec![
        number(
            "tolerance",
            params.tolerance,
            "a member is safe while liars watch it on at most this many rings",
        ),
        time("ping_period_ms", params.ping_period, "time between two pings to a member"),
        time("ping_interval_ms", params.ping_interval(), "time between two pings from the same ring"),
        time("ping_timeout_ms", params.ping_timeout_min, "time for an answer; later ones count as missed"),
        time("ping_timeout_max_ms", params.ping_timeout, "the same where round trips are long"),
        number("misses", params.misses(params.loss_ppm), "missed pings in a row that lead to an accusation"),
        number("misses_max", MISSES_MAX, "the same, with the highest measured loss"),
        time("answer_time_ms", params.answer_time, "time for an accused member to answer"),
        time("delta_ms", params.delta, "Delta: time within which a message must reach every correct member"),
        time(
            "expected_detection_ms",
            params.expected_detection(params.loss_ppm),
            "time until all members know of a crash, usually",
        ),
        time("detection_bound_ms", params.detection, "the same, at the latest"),
        time("slow_ms", params.slow(), "longer round trips cause a warning (Delta / 2)"),
        time("gather_ms", params.gather, "time for which news is collected before it is sent"),
        number("fan_out", params.fan_out, "number of members to which each member forwards news"),
        time("note_spacing_ms", params.delta / 2, "shortest time between two notes of a member"),
        time("renewal_after_ms", params.lease / 2, "earliest renewal of an unchanged note"),
        number("contacts", params.contacts, "contacts that a newcomer needs"),
        time("seed_wait_ms", params.seed_wait, "time between attempts to reach a seed, doubling to 60 s"),
        time(
            "heal_period_ms",
            params.heal_period,
            "time between two attempts to reach members that are down",
        ),
        Derived {
            key: "sync_bytes_per_hour",
            value: json!(SERVED_MIN),
            text: format!("{} KiB", SERVED_MIN / 1024),
            what: "records that a newcomer can request from a member per hour",
        },
        Derived {
            key: "sync_bytes_per_s",
            value: json!(SERVED_RATE),
            text: format!("{SERVED_RATE} B/s"),
            what: "rate of further records for each ring neighbour",
        },
    ]
}
/// All values as an object.
pub(crate) fn json(derived: &[Derived]) -> Value {
    derived.iter().map(|it| (it.key.to_owned(), it.value.clone())).collect::<serde_json::Map<_, _>>().into()
}

/// All values as rows of name, value and meaning.
pub(crate) fn rows(derived: &[Derived]) -> impl Iterator<Item = [String; 3]> + '_ {
    derived.iter().map(|it| {
        let name = it.key.trim_end_matches("_ms").to_owned();
        [name, it.text.clone(), it.what.to_owned()]
    })
}
