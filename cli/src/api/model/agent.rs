//! Data about the agent itself, its round-trip times and its revocation list.

use super::event::ProblemRow;
use ifrit_core::{records::RevocationEntry, view::Monitored};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// Round-trip statistics for a monitored member.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct MonitoredRow {
    pub(crate) id: String,
    /// Rings on which the agent monitors the member.
    #[schema(value_type = Vec<u32>)]
    pub(crate) rings: Vec<u8>,
    /// Number of pings to which the member has responded.
    pub(crate) pongs: u64,
    pub(crate) last_ms: Option<f64>,
    /// Moving average, weighted towards the last eight samples.
    pub(crate) mean_ms: Option<f64>,
    pub(crate) min_ms: Option<f64>,
    pub(crate) max_ms: Option<f64>,
    /// Number of pings that the member has missed since its last response.
    pub(crate) misses: u32,
    /// Percentage of recent pings that were lost.
    pub(crate) loss_percent: f64,
}

impl From<&Monitored> for MonitoredRow {
    fn from(monitored: &Monitored) -> Self {
        let trip = monitored.round_trip;
        let known = |span: Duration| (trip.count > 0).then(|| to_ms(span));

        Self {
            id: monitored.id.to_string(),
            rings: monitored.rings.rings().collect(),
            pongs: trip.count,
            last_ms: known(trip.last),
            mean_ms: known(trip.mean),
            min_ms: known(trip.min),
            max_ms: known(trip.max),
            misses: monitored.misses,
            loss_percent: monitored.recent.loss_percent().unwrap_or(0).into(),
        }
    }
}

/// Converts a duration to milliseconds with microsecond precision.
pub(crate) fn to_ms(span: Duration) -> f64 {
    span.as_micros() as f64 / 1e3
}

/// Result of a single ping.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct PongRow {
    pub(crate) from: String,
    /// Zero-based sequence number of the ping.
    pub(crate) sequence: u32,
    /// Round-trip time, or null if there was no reply, in which case `error` holds the reason.
    pub(crate) rtt_ms: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// Information about the agent itself. Contains no secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct AboutRow {
    pub(crate) version: String,
    pub(crate) id: String,
    pub(crate) cluster: String,
    /// The agent's directory.
    pub(crate) dir: String,
    pub(crate) listens: String,
    pub(crate) pid: u32,
    pub(crate) uptime_ms: u64,
    pub(crate) joined: bool,
    /// Whether the cluster has no CA, so that any member can offer any service.
    pub(crate) open: bool,
    /// Number of rings in the cluster. A member has one monitor per ring.
    pub(crate) rings: u8,
    /// The longest pause that a healthy member can take without being reported down.
    pub(crate) patience_ms: u32,
    /// Problems found in the agent's directory at startup.
    pub(crate) warnings: Vec<String>,
    /// The faults that the agent has diagnosed, and that have not ended.
    pub(crate) problems: Vec<ProblemRow>,
    /// The agent's services that lookups omit, because its certificate lacks their role.
    pub(crate) services_without_role: Vec<String>,
    /// Settings as lines of TOML.
    pub(crate) settings: Vec<String>,
}

/// The agent's web page.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct PageRow {
    /// Contains the token that opens the page.
    pub(crate) url: String,
}

/// The CA's revocation list.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct RevocationsRow {
    /// Sequence number of the list, or 0 if there is no list.
    pub(crate) sequence: u64,
    pub(crate) members: Vec<RevokedRow>,
}

/// A revoked member.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct RevokedRow {
    pub(crate) id: String,
    /// Time until which the member's last certificate could be used or renewed, in milliseconds
    /// since the Unix epoch. Lists issued after this time omit the member.
    pub(crate) until_ms: u64,
}

impl RevocationsRow {
    pub(crate) fn new(sequence: u64, entries: Vec<RevocationEntry>) -> Self {
        let row = |entry: RevocationEntry| RevokedRow {
            id: entry.id.to_string(),
            until_ms: entry.until.as_unix_millis(),
        };
        Self { sequence, members: entries.into_iter().map(row).collect() }
    }
}
