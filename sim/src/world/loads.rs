//! The loads of a scenario, and the outcomes of their calls.

use super::{CallFailure, broadcasts::BroadcastLog};
use core::time::Duration;
use ifrit_core::{MemberId, Mono};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The calls of a scenario's load, with the defaults filled in.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) route: Route,
    pub(crate) call: CallKind,
    pub(crate) topic: u8,
    pub(crate) concurrency: usize,
    pub(crate) bytes: usize,
    pub(crate) response_bytes: usize,
    pub(crate) delay: Duration,
    pub(crate) unread: Duration,
    pub(crate) cancel_after: Option<Duration>,
    pub(crate) span: Duration,
    pub(crate) timeout: Duration,
    pub(crate) interval: Duration,
    /// Time between the first calls of consecutive loops.
    pub(crate) stagger: Duration,
}

impl Workload {
    /// Number of topics for which clients have handlers.
    pub(crate) const TOPICS: u8 = 9;
    /// The topic whose request handler has a low concurrency limit, and that limit.
    pub(crate) const LIMITED: (u8, usize) = (8, 4);
    /// The limit of the other topics, which is higher than a few members' requests in flight.
    pub(crate) const HIGH_LIMIT: usize = 8192;

    pub(crate) fn topic_name(number: u8) -> String {
        format!("load-{number}")
    }

    /// Returns the concurrency limit of the handler of these calls.
    pub(crate) fn concurrency_limit(&self) -> Option<usize> {
        let (topic, limit) = Self::LIMITED;
        (self.topic == topic && self.call == CallKind::Request).then_some(limit)
    }

    /// Returns the time after which the caller gives up.
    pub(crate) fn patience(&self) -> Duration {
        self.cancel_after.map_or(self.timeout, |limit| limit.min(self.timeout))
    }
}

/// The kind of the calls of a load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CallKind {
    /// A request.
    #[default]
    Request,
    /// A stream that carries one message in each direction. The handler keeps it open until the
    /// caller finishes it, like an HTTP connection with keep-alive.
    Stream,
    /// A broadcast. It has no recipients and no response.
    Broadcast,
}

impl CallKind {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Stream => "stream",
            Self::Broadcast => "broadcast",
        }
    }
}

/// How a load finds the owner of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Route {
    /// With `Snapshot::owner`.
    #[default]
    Owner,
    /// In the latest snapshot of `Client::watch`.
    Watch,
}

/// A load, as one sender puts it on one recipient.
#[derive(Clone, Debug)]
pub(crate) struct Flow {
    pub(crate) load: Arc<Workload>,
    pub(crate) from: usize,
    /// `None` for broadcasts, and if each call goes to the owner of its key.
    pub(crate) to: Option<usize>,
    pub(crate) began: Mono,
}

/// A call that has ended.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// Index into [`Loads::flows`].
    pub(crate) flow: usize,
    /// The recipient and its generation, if the sender saw it as live when the call began.
    pub(crate) to: Option<(MemberId, u64)>,
    pub(crate) began: Mono,
    pub(crate) ended: Mono,
    pub(crate) result: Result<(), CallFailure>,
}

/// The outcome of a client's `leave`.
#[derive(Clone, Debug)]
pub(crate) struct Departure {
    pub(crate) member: usize,
    pub(crate) began: Mono,
    pub(crate) took: Duration,
    pub(crate) result: Result<(), String>,
}

/// Messages that one member has queued for another at once.
#[derive(Clone, Debug)]
pub(crate) struct MessageBatch {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) queued: Mono,
    pub(crate) bytes: u64,
}

/// Everything is in the order in which it happened.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    pub(crate) flows: Vec<Flow>,
    /// Number of calls that have begun.
    pub(crate) calls_made: u64,
    pub(crate) calls: Vec<Call>,
    pub(crate) broadcasts: BroadcastLog,
    pub(crate) departures: Vec<Departure>,
    pub(crate) messages: Vec<MessageBatch>,
    /// The sender, recipient and time of each message that a stopping client has failed, until it
    /// is counted.
    pub(crate) stopped_messages: Vec<(usize, usize, Mono)>,
}
