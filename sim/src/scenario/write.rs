//! Serialisers for scenario values that have no native TOML type.

use crate::world::{net::Latency, pki::Crypto};
use core::time::Duration;
use ifrit_core::params::Preset;
use serde::{Serialize, Serializer};

fn format_span(span: Duration) -> String {
    humantime::format_duration(span).to_string()
}

pub(super) fn span<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&format_span(*span))
}

pub(super) fn some_span<S: Serializer>(span: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
    span.map(format_span).serialize(serializer)
}

pub(super) fn signed_ms<S: Serializer>(ms: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    let sign = if *ms < 0 { "-" } else { "" };
    serializer.serialize_str(&format!("{sign}{}", format_span(Duration::from_millis(ms.unsigned_abs()))))
}

pub(super) fn preset<S: Serializer>(preset: &Preset, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(match preset {
        Preset::Lan => "lan",
        Preset::Wan => "wan",
        Preset::Local => "local",
    })
}

pub(super) fn crypto<S: Serializer>(crypto: &Crypto, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(match crypto {
        Crypto::Ideal => "ideal",
        Crypto::Real => "real",
    })
}

/// Serialises seeds as a list, or as a range if the list is long and contiguous.
pub(super) fn seeds<S: Serializer>(seeds: &[u64], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Range {
        from: u64,
        count: usize,
    }
    match seeds {
        [from, .., last] if seeds.len() > 8 && last - from == seeds.len() as u64 - 1 => {
            Range { from: *from, count: seeds.len() }.serialize(serializer)
        }
        _ => seeds.serialize(serializer),
    }
}

pub(super) fn latency<S: Serializer>(latency: &Latency, serializer: S) -> Result<S::Ok, S::Error> {
    let entries: Vec<(&str, String)> = match *latency {
        Latency::Fixed(value) => vec![("kind", "fixed".into()), ("value", format_span(value))],
        Latency::Uniform(min, max) => {
            vec![("kind", "uniform".into()), ("min", format_span(min)), ("max", format_span(max))]
        }
        Latency::Exponential { min, mean, max } => {
            vec![
                ("kind", "exp".into()),
                ("min", format_span(min)),
                ("mean", format_span(mean)),
                ("max", format_span(max)),
            ]
        }
    };
    serializer.collect_map(entries)
}
