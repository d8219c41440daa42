//! The state that request handlers share.

use super::{catalog::Snapshots, event_log::EventLog};
use crate::{
    agent::{published::Published, registry::Registry},
    http::{ApiError, server::Connection},
    settings::agent::AgentSettings,
};
use axum::{extract::FromRequestParts, http::request::Parts};
use ifrit::Client;
use ifrit_node::ProblemKind;
use std::{
    fmt,
    ops::Deref,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::sync::{Mutex, mpsc, oneshot, watch};

/// The state of all servers. They listen before the member has started.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) catalog: Snapshots,
    pub(crate) datacenter: Arc<str>,
    pub(crate) running: Arc<OnceLock<Arc<Running>>>,
    pub(crate) waiting: watch::Receiver<Waiting>,
}

/// The reason that the member has not started yet.
#[derive(Clone, Debug)]
pub(crate) struct Waiting {
    /// What the latest attempt has run into, if one has failed.
    pub(crate) problem: Option<ProblemKind>,
    pub(crate) reason: String,
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the agent is starting: {}", self.reason)
    }
}

/// The parts of an agent whose member has started.
pub(crate) struct Running {
    pub(crate) client: Client,
    /// The name in the member's certificate, or else its id.
    pub(crate) node_name: String,
    pub(crate) registry: Arc<Registry>,
    pub(crate) published: Arc<Published>,
    pub(crate) catalog: Snapshots,
    pub(crate) events: EventLog,
    pub(crate) settings: watch::Receiver<AgentSettings>,
    pub(crate) leave: mpsc::Sender<LeaveRequest>,
    /// The URL of the web page, with its token.
    pub(crate) page: Option<String>,
    /// Held while an API call scans the view, so that the protocol loop has at most one queued.
    pub(crate) scan: Mutex<()>,
    pub(crate) hide_after: Duration,
}

/// A client asks the agent to leave the cluster.
pub(crate) struct LeaveRequest {
    /// Takes the result.
    pub(crate) done: oneshot::Sender<Result<(), String>>,
    /// Closes once the result has been sent.
    pub(crate) connection: Connection,
}

/// Extracts the running agent, or responds with 503.
pub(crate) struct Agent(Arc<Running>);

impl Deref for Agent {
    type Target = Running;

    fn deref(&self) -> &Running {
        &self.0
    }
}

impl FromRequestParts<Shared> for Agent {
    type Rejection = ApiError;

    async fn from_request_parts(_: &mut Parts, shared: &Shared) -> Result<Self, ApiError> {
        match shared.running.get() {
            Some(running) => Ok(Self(running.clone())),
            None => Err(ApiError::unavailable(&*shared.waiting.borrow())),
        }
    }
}
