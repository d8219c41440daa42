//! Cluster parameters and derived values, as printed by `ifrit config show --effective` and `ifrit
//! plan`.

use super::format_duration;
use ifrit_core::{
    internals::{SERVED_MIN, SERVED_RATE},
    params::{ClusterParams, Params, Preset},
};
use serde_json::{Value, json};
use std::time::Duration;

/// A parameter in both human-readable and machine-readable form.
#[derive(Debug)]
pub(crate) struct Derived {
    /// JSON key. Duration keys end in `_ms`.
    pub(crate) key: &'static str,
    pub(crate) value: Value,
    /// Formatted value, including its unit.
    pub(crate) text: String,
    pub(crate) description: &'static str,
}

fn time(key: &'static str, time: Duration, description: &'static str) -> Derived {
    Derived { key, value: json!(time.as_millis() as u64), text: format_duration(time), description }
}

fn number(key: &'static str, number: impl Into<Value>, description: &'static str) -> Derived {
    let value = number.into();
    Derived { key, text: value.to_string(), value, description }
}

fn share(key: &'static str, ppm: u32, description: &'static str) -> Derived {
    let share = f64::from(ppm) / 1e6;
    Derived { key, value: json!(share), text: format!("{} %", f64::from(ppm) / 1e4), description }
}

/// Returns the command-line name of a preset.
pub(crate) fn preset(preset: Preset) -> &'static str {
    match preset {
        Preset::Lan => "lan",
        Preset::Wan => "wan",
        Preset::Local => "local",
    }
}

/// Describes the fault tolerance provided by the cluster's rings.
pub(crate) fn describe_tolerance(cluster: &ClusterParams) -> String {
    format!(
        "a crash is detected quickly unless the member has Byzantine monitors on more than {} rings",
        cluster.rings - 1 - Params::derive(cluster).tolerance
    )
}

/// Formats a probability as `1 in N`, with two significant digits.
pub(crate) fn odds(probability: f64) -> String {
    let cases = 1.0 / probability;
    let unit = 10f64.powf((cases.log10().floor() - 1.0).max(0.0));
    if probability > 0.0 {
        format!("1 in {:.0}", (cases / unit).round() * unit)
    } else {
        "none".to_owned()
    }
}

/// Returns the parameters set by `ifrit ca init`.
pub(crate) fn fixed(cluster: &ClusterParams) -> Vec<Derived> {
    let preset = preset(cluster.preset);
    vec![
        Derived {
            key: "cluster",
            value: json!(cluster.id.to_string()),
            text: cluster.id.to_string(),
            description: "cluster id",
        },
        Derived {
            key: "preset",
            value: json!(preset),
            text: preset.to_owned(),
            description: "kind of network; with the patience, it determines all timeouts",
        },
        number("members", cluster.members, "expected number of members"),
        share("byzantine", cluster.byzantine_ppm, "fraction of members that may be Byzantine"),
        Derived {
            key: "epsilon",
            value: json!(f64::from(cluster.epsilon_ppm) / 1e6),
            text: (f64::from(cluster.epsilon_ppm) / 1e6).to_string(),
            description: "accepted risk that Byzantine monitors can delay the detection of a crash",
        },
        number("rings", cluster.rings, "number of rings; a member has one monitor per ring"),
        time(
            "patience_ms",
            cluster.patience(),
            "maximum time a member can pause without being reported down",
        ),
        time(
            "lease_ms",
            Duration::from_secs(cluster.lease_s.into()),
            "time within which a member that does not return is removed from all views",
        ),
        Derived {
            key: "values_rate",
            value: json!(cluster.values_rate),
            text: format!("{} B/s", cluster.values_rate),
            description: "value rate, which limits changes of values; `ifrit plan` shows its effect",
        },
        time(
            "max_clock_skew_ms",
            Duration::from_secs(cluster.max_clock_skew_s.into()),
            "largest tolerated difference between the clocks of correct members",
        ),
    ]
}

/// Returns the values derived from the cluster parameters, which are the same for every member.
pub(crate) fn all(cluster: &ClusterParams) -> Vec<Derived> {
    let params = Params::derive(cluster);
    vec![
        number(
            "tolerance",
            params.tolerance,
            "a crash is detected quickly with Byzantine monitors on at most this many rings",
        ),
        time("ping_period_ms", params.ping_period, "time between two pings to a member"),
        time(
            "ping_interval_ms",
            params.ping_interval(),
            "time between two pings to a member from the same monitor",
        ),
        time(
            "ping_timeout_ms",
            params.ping_timeout_min,
            "shortest ping timeout; after a missed ping, the monitor sends probes",
        ),
        time(
            "max_round_trip_ms",
            params.max_round_trip,
            "max round-trip time, and the longest ping timeout except for distant members",
        ),
        time(
            "rebuttal_timeout_ms",
            params.rebuttal_timeout,
            "time that an accused member has to rebut the accusation",
        ),
        time(
            "gossip_time_ms",
            params.gossip_time,
            "time allowed for gossip to reach all members, including retries",
        ),
        time(
            "expected_detection_ms",
            params.expected_detection(),
            "typical time until all members detect a crash",
        ),
        time(
            "detection_bound_ms",
            params.detection,
            "worst-case crash detection time, with a correct monitor and enough CPU time",
        ),
        time(
            "slow_ms",
            params.slow_rtt(),
            "round-trip time that triggers a warning: half the gossip time",
        ),
        time(
            "batch_window_ms",
            params.batch_window,
            "time for which updates are batched before sending",
        ),
        number("fan_out", params.fan_out, "number of peers to which each member forwards updates"),
        time(
            "note_spacing_ms",
            params.gossip_time / 2,
            "minimum time between two notes, in which a member describes itself",
        ),
        time(
            "renewal_after_ms",
            params.lease / 2,
            "earliest time at which a member renews an unchanged note",
        ),
        number(
            "contacts",
            params.contacts,
            "number of members from which a newcomer obtains its view",
        ),
        time(
            "seed_wait_ms",
            params.seed_backoff,
            "first backoff between attempts to reach a seed; doubles up to the heal period",
        ),
        time(
            "heal_period_ms",
            params.heal_period,
            "interval between attempts to reach members that are down",
        ),
        Derived {
            key: "sync_bytes_per_hour",
            value: json!(SERVED_MIN),
            text: format!("{} KiB", SERVED_MIN / 1024),
            description: "minimum hourly quota of records that a peer serves to a newcomer",
        },
        Derived {
            key: "sync_bytes_per_s",
            value: json!(SERVED_RATE),
            text: format!("{SERVED_RATE} B/s"),
            description: "rate at which a member serves further records to each ring neighbour",
        },
    ]
}

/// Converts the parameters to a JSON object.
pub(crate) fn json(derived: &[Derived]) -> Value {
    derived
        .iter()
        .map(|parameter| (parameter.key.to_owned(), parameter.value.clone()))
        .collect::<serde_json::Map<_, _>>()
        .into()
}

/// Converts the parameters to rows of name, value and description.
pub(crate) fn rows(derived: &[Derived]) -> impl Iterator<Item = [String; 3]> + '_ {
    derived.iter().map(|parameter| {
        let name = parameter.key.trim_end_matches("_ms").to_owned();
        [name, parameter.text.clone(), parameter.description.to_owned()]
    })
}
