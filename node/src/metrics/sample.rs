//! The numbers of a running member at one moment.

use crate::proto::{Counters, Node, Offence, Queue};
use ifrit_core::{
    MemberId, Mono,
    view::{Counters as CoreCounters, Monitored, State},
};
use std::time::Duration;

/// All numbers from which the [`METRICS`](crate::METRICS) are made.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MetricsSample {
    /// This member.
    pub me: MemberId,
    /// Time since it started.
    pub uptime: Duration,
    /// Whether it has joined.
    pub joined: bool,
    /// Whether it joined with too few contacts to be sure that one is honest.
    pub unconfirmed: bool,
    /// How many members are in each of [`State::ALL`].
    pub states: [usize; State::ALL.len()],
    /// Time since its view last changed.
    pub digest_age: Duration,
    /// Its ring neighbours.
    pub neighbours: usize,
    /// Those of them that have the same view.
    pub agreeing: usize,
    /// The members that it pings.
    pub watched: Vec<Monitored>,
    /// The network's Δ.
    pub delta: Duration,
    /// When its certificate expires: seconds since 1970.
    pub certificate_end_s: u64,
    /// Counters of the protocol.
    pub core: CoreCounters,
    /// Counters of links and requests.
    pub node: Counters,
    /// Its queues.
    pub queues: Vec<Queue>,
    /// Peers that broke the rules, how, and how often: the worst.
    pub offences: Vec<(MemberId, Offence, u64)>,
    /// The same for all others together.
    pub other_offences: u64,
}

impl MetricsSample {
    /// Looks at a member whose monotonic clock has begun at 0. O(members).
    pub fn of(node: &Node, now: Mono) -> Self {
        let view = node.view();
        let me = view.me();
        Self {
            me,
            uptime: now.since(Mono(0)),
            joined: view.joined(),
            unconfirmed: view.unconfirmed(),
            states: view.tally(),
            digest_age: now.since(view.digest_since()),
            neighbours: view.neighbours().count(),
            agreeing: view.neighbours().filter(|id| view.agrees_with(id) == Some(true)).count(),
            watched: view.monitored().collect(),
            delta: view.params().delta,
            certificate_end_s: view.certificate_expiry(&me).map_or(0, |end| end.0 / 1000),
            core: node.core_counters(),
            node: node.counters(),
            queues: node.queues(),
            offences: node.offenders().iter().map(|(peer, what, count)| (*peer, what, count)).collect(),
            other_offences: node.offenders().others(),
        }
    }
}
