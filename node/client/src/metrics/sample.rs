//! A point-in-time snapshot of a running member's stats.

use ifrit_core::{
    MemberId, Mono,
    view::{Counters as CoreCounters, Monitored, Readiness, State},
};
use ifrit_node::{Counters, Node, Offence, Queue};
use std::time::Duration;

/// A snapshot of the stats from which the [`METRICS`](crate::METRICS) are derived.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MetricsSample {
    /// Id of the local member.
    pub me: MemberId,
    /// Time since the member started.
    pub uptime: Duration,
    /// Whether the member is currently part of the network.
    pub readiness: Readiness,
    /// Whether the member joined with too few contacts to be sure that one is correct.
    pub unconfirmed: bool,
    /// Number of members in each state, in the order of [`State::ALL`].
    pub states: [usize; State::ALL.len()],
    /// Time since the view last changed.
    pub digest_age: Duration,
    /// Number of ring neighbours.
    pub neighbours: usize,
    /// Number of ring neighbours that have the same view.
    pub agreeing: usize,
    /// Members monitored with pings.
    pub monitored: Vec<Monitored>,
    /// The network's Δ.
    pub delta: Duration,
    /// [`Params::slowdown`](ifrit_core::params::Params::slowdown).
    pub slowdown: u32,
    /// Expiry of the member's certificate, in seconds since the Unix epoch.
    pub certificate_expiry_s: u64,
    /// Protocol counters.
    pub core: CoreCounters,
    /// Link and request counters.
    pub node: Counters,
    /// Depth and limit of each queue.
    pub queues: Vec<Queue>,
    /// The worst offenders, each with the kind and number of offences.
    pub offences: Vec<(MemberId, Offence, u64)>,
    /// Total number of offences by all other peers.
    pub other_offences: u64,
    /// Log lines that the process dropped. 0 unless the owner of the log writer sets it.
    pub dropped_log_lines: u64,
}

impl MetricsSample {
    /// Takes a snapshot of `node`, whose monotonic clock must have started at 0. Runs in
    /// O(members).
    pub fn of(node: &Node, now: Mono) -> Self {
        let view = node.view();
        let me = view.me();
        Self {
            me,
            uptime: now.since(Mono(0)),
            readiness: view.readiness(),
            unconfirmed: view.unconfirmed(),
            states: view.tally(),
            digest_age: now.since(view.digest_since()),
            neighbours: view.neighbours().count(),
            agreeing: view.neighbours().filter(|id| view.agrees_with(id) == Some(true)).count(),
            monitored: view.monitored().collect(),
            delta: view.params().delta,
            slowdown: view.params().slowdown,
            certificate_expiry_s: view.certificate_expiry(&me).map_or(0, |end| end.0 / 1000),
            core: node.core_counters(),
            node: node.counters(),
            queues: node.queues(),
            offences: node
                .offenders()
                .iter()
                .map(|(peer, kind, count)| (*peer, kind, count))
                .collect(),
            other_offences: node.offenders().others(),
            dropped_log_lines: 0,
        }
    }
}
