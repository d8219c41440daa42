//! How tools talk to a running agent: over a Unix socket of mode 0600 in its directory.
//!
//! A tool sends one [`Request`] as a line of JSON. The agent answers with [`Response`]s, one per
//! line; the last one is `done` or `error`. Lines, clients and the time of each exchange are
//! limited.

pub(crate) mod client;
pub(crate) mod handlers;
pub(crate) mod queries;
pub(crate) mod server;

use super::model::{
    AboutRow, EventRow, ExplainRow, MemberRow, MonitoredRow, PongRow, RevocationsRow,
};
use ifrit_node::MetricValue;
use serde::{Deserialize, Serialize};
use std::{
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

/// Bytes of a request: the longest text of `ifrit request`, with all its characters escaped.
const REQUEST_MAX: usize = 512 * 1024;
/// Bytes of a response: enough for a million revoked members.
const RESPONSE_MAX: usize = 128 * 1024 * 1024;

/// What a tool wants. A `member` is a name, an id, or the beginning of an id.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub(crate) enum Request {
    Members,
    Explain {
        member: String,
    },
    /// Events as they happen, without end.
    Monitor,
    /// Send a text to a member.
    Send {
        member: String,
        text: String,
        timeout_ms: u64,
    },
    Metrics,
    /// Round trips to all watched members.
    RoundTrips,
    Ping {
        member: String,
        timeout_ms: u64,
    },
    /// Events that the agent remembers.
    History,
    /// Version, settings and log of the agent.
    About,
    Revocations {
        /// A list from the CA, as PEM.
        import: Option<String>,
    },
    /// The address of the web page.
    Web,
    /// Leave the network and stop.
    Leave,
}

/// What the agent answers.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "response", rename_all = "snake_case")]
pub(crate) enum Response {
    Member(MemberRow),
    Explained(Box<ExplainRow>),
    Event(EventRow),
    Reply(Reply),
    Revocations(RevocationsRow),
    Figure(MetricValue),
    Watched(MonitoredRow),
    Pong(PongRow),
    About(Box<AboutRow>),
    Page {
        /// It contains the token that opens the page.
        url: String,
    },
    /// The end.
    Done,
    /// The end, after a failure.
    Error {
        /// Whether the request is wrong, which means exit code 2.
        bad_input: bool,
        message: String,
    },
}

/// The reply of a member.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Reply {
    /// The member's id, which its certificate proves.
    pub(crate) from: String,
    /// Its text. Bytes that are not UTF-8 are replaced.
    pub(crate) text: String,
    /// Time until the reply.
    pub(crate) ms: f64,
}

/// The socket in an agent's directory, or `dir` itself if it is one.
fn socket_path(dir: &Path) -> PathBuf {
    let is_socket = std::fs::metadata(dir).is_ok_and(|found| found.file_type().is_socket());
    if is_socket { dir.into() } else { dir.join("control.sock") }
}
