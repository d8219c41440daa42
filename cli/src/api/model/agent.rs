//! The agent itself: round trips, revocations.

use ifrit_core::{
    revocation::{Entry, Revocations},
    view::Watched,
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Round trips to a watched member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WatchedRow {
    pub(crate) id: String,
    /// Rings on which the agent watches it.
    pub(crate) rings: Vec<u8>,
    /// Number of answers.
    pub(crate) pongs: u64,
    pub(crate) last_ms: Option<f64>,
    /// An average in which the last eight count most.
    pub(crate) mean_ms: Option<f64>,
    pub(crate) min_ms: Option<f64>,
    pub(crate) max_ms: Option<f64>,
    /// Pings missed since the last answer.
    pub(crate) misses: u32,
    /// Share of recent pings without an answer.
    pub(crate) loss_percent: f64,
}

impl From<&Watched> for WatchedRow {
    fn from(watched: &Watched) -> Self {
        let trip = watched.round_trip;
        let known = |span: Duration| (trip.count > 0).then(|| in_ms(span));
        Self {
            id: watched.id.to_string(),
            rings: watched.rings.rings().collect(),
            pongs: trip.count,
            last_ms: known(trip.last),
            mean_ms: known(trip.mean),
            min_ms: known(trip.least),
            max_ms: known(trip.most),
            misses: watched.misses,
            loss_percent: f64::from(watched.loss_ppm) / 1e4,
        }
    }
}

/// Milliseconds with three decimals.
pub(crate) fn in_ms(span: Duration) -> f64 {
    span.as_micros() as f64 / 1e3
}

/// The result of one ping.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PongRow {
    pub(crate) from: String,
    /// How many pings were sent before it.
    #[serde(default)]
    pub(crate) sequence: u32,
    /// `None` if there was no answer; then `error` says why.
    pub(crate) rtt_ms: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// The agent itself, without secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AboutRow {
    pub(crate) version: String,
    pub(crate) id: String,
    pub(crate) network: String,
    /// The agent's directory.
    #[serde(default)]
    pub(crate) dir: String,
    pub(crate) listens: String,
    pub(crate) pid: u32,
    pub(crate) uptime_ms: u64,
    pub(crate) joined: bool,
    pub(crate) rings: u8,
    pub(crate) patience_ms: u32,
    /// Problems in its directory at the start.
    pub(crate) warnings: Vec<String>,
    /// Settings as lines of TOML.
    pub(crate) settings: Vec<String>,
    /// The last lines of its log.
    pub(crate) log: Vec<String>,
}

/// The CA's list of revoked members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RevocationsRow {
    /// The list's number; 0 if there is none.
    pub(crate) sequence: u64,
    pub(crate) members: Vec<RevokedRow>,
}

/// A member that is revoked.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RevokedRow {
    pub(crate) id: String,
    /// When its last certificate expires. Later lists do not contain the member.
    pub(crate) until_ms: u64,
}

impl RevocationsRow {
    pub(crate) fn new(list: &Revocations) -> Self {
        let row = |entry: Entry| RevokedRow { id: entry.id.to_string(), until_ms: entry.until.0 };
        Self { sequence: list.sequence(), members: list.entries().map(row).collect() }
    }
}
