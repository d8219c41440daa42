//! A point-in-time snapshot of a running member's stats.

use ifrit_core::{
    MemberId, Mono,
    view::{Counters as CoreCounters, MemberView, Monitored, Readiness, State, View},
};
use ifrit_node::{Member, Node, NodeCounters, Offence, Queue};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Maximum number of members that a metric names. It bounds the number of time series after a mass
/// failure.
const NAMED_MAX: usize = 64;

/// A snapshot of the stats from which the [`METRICS`](super::METRICS) are derived.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MetricsSample {
    /// Id of the local member.
    pub me: MemberId,
    /// Time since the member started.
    pub uptime: Duration,
    /// Whether the member is currently part of the cluster.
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
    /// The cluster's gossip time: the time allowed for gossip to reach all members.
    pub gossip_time: Duration,
    /// [`Params::slowdown`](ifrit_core::params::Params::slowdown).
    pub slowdown: u32,
    /// Expiry of the member's certificate, in seconds since the Unix epoch.
    pub certificate_expiry_s: u64,
    /// Protocol counters.
    pub core: CoreCounters,
    /// Number of events so far, by kind.
    pub events: BTreeMap<String, u64>,
    /// Link and request counters.
    pub node: NodeCounters,
    /// Depth and limit of each queue.
    pub queues: Vec<Queue>,
    /// The worst offenders, each with the kind and number of offences.
    pub offences: Vec<(MemberId, Offence, u64)>,
    /// Total number of offences by all other peers.
    pub other_offences: u64,
    /// Log lines that the process dropped. 0 unless the owner of the log writer sets it.
    pub dropped_log_lines: u64,
    /// The 64 members that went down last, each with the time for which it has been down.
    pub down: Vec<(Member, Duration)>,
    /// The name of each open problem, and the display name of the member that it concerns or else
    /// an empty string. At most 64 of each kind.
    pub problems: Vec<(&'static str, String)>,
    /// Time of the CA's last response, in seconds since the Unix epoch.
    pub ca_heard_s: Option<u64>,
    /// Statistics of service discovery. Empty unless the owner of the catalog sets them, as the
    /// agent does.
    pub services: ServiceStats,
}

/// Statistics of service discovery. Each count is keyed by the values of its two labels.
#[derive(Clone, Debug, Default)]
pub struct ServiceStats {
    /// Instances by service and health.
    pub instances: BTreeMap<(String, &'static str), u64>,
    /// Local health checks by service and result.
    pub checks: BTreeMap<(String, &'static str), u64>,
    /// Lookups by interface and result.
    pub lookups: BTreeMap<(String, &'static str), u64>,
}

impl MetricsSample {
    /// Takes a snapshot of `node`, whose monotonic clock must have started at 0. Runs in
    /// O(members).
    pub fn of(node: &Node, now: Mono) -> Self {
        let view = node.view();
        let me = view.me();

        Self {
            me,
            uptime: now.since(Mono::ORIGIN),
            readiness: view.readiness(),
            unconfirmed: view.unconfirmed(),
            states: view.tally(),
            digest_age: now.since(view.digest_since()),
            neighbours: view.neighbours().count(),
            agreeing: view.neighbours().filter(|id| view.agrees_with(id) == Some(true)).count(),
            monitored: view.monitored().collect(),
            gossip_time: view.params().gossip_time,
            slowdown: view.params().slowdown,
            certificate_expiry_s: view
                .certificate_expiry(&me)
                .map_or(0, |end| end.as_unix_millis() / 1000),
            core: node.core_counters(),
            events: events(node),
            node: node.counters(),
            queues: node.queues(),
            offences: node
                .offenders()
                .iter()
                .map(|(peer, kind, count)| (*peer, kind, count))
                .collect(),
            other_offences: node.offenders().others(),
            dropped_log_lines: 0,
            down: latest_down(&view, now),
            problems: problems(node),
            ca_heard_s: node.ca_heard().map(|at| at.as_unix_millis() / 1000),
            services: ServiceStats::default(),
        }
    }
}

/// Returns the members that went down last, each with the time since then.
fn latest_down(view: &View<'_>, now: Mono) -> Vec<(Member, Duration)> {
    let mut down: Vec<_> = view.members_in(State::Down).filter_map(|id| view.member(&id)).collect();
    down.sort_by_key(|member| Reverse(member.since));

    let with_age = |member: MemberView| {
        let age = now.since(member.since);
        (Member::new(member), age)
    };
    down.into_iter().take(NAMED_MAX).map(with_age).collect()
}

/// Counts the core's notifications and the node's diagnoses.
fn events(node: &Node) -> BTreeMap<String, u64> {
    let notifications = node.core_counters().notifications.each();

    let mut events = BTreeMap::new();
    for (kind, count) in notifications.into_iter().chain(node.diagnosis_counts()) {
        *events.entry(kind.replace('-', "_")).or_default() += count;
    }
    events
}

/// Returns the kind of each open problem, and the name of the member that it concerns.
fn problems(node: &Node) -> Vec<(&'static str, String)> {
    let mut by_kind = BTreeMap::<_, BTreeSet<_>>::new();
    for open in node.problems().iter() {
        let members = by_kind.entry(open.problem.kind().as_str()).or_default();
        if members.len() < NAMED_MAX {
            members.insert(open.problem.member().map(Member::display_name).unwrap_or_default());
        }
    }

    let pairs =
        |(kind, members): (_, BTreeSet<_>)| members.into_iter().map(move |name| (kind, name));
    by_kind.into_iter().flat_map(pairs).collect()
}
