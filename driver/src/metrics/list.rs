//! Definitions of all metrics. The repository's `docs/reference/metrics.md` is generated from this
//! list, and tests check both against a running member.

use super::sample::MetricsSample;
use ifrit_core::view::{Readiness, RoundTrips, State};
use ifrit_node::Member;
use prometheus_client::metrics::MetricType;
use std::{collections::BTreeMap, time::Duration};

/// The definition of a metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Base name, without the `ifrit_` prefix or the unit and `_total` suffixes.
    name: &'static str,
    /// Metric type. Counters start at 0 when the member starts, and their names end in `_total`.
    pub kind: MetricType,
    /// Unit: `bytes`, `seconds` or empty.
    pub unit: &'static str,
    /// Comma-separated label names.
    pub labels: &'static str,
    /// Help text.
    pub help: &'static str,
    pub(super) read: fn(&MetricsSample) -> Vec<Point>,
}

impl Metric {
    /// Returns the name without the unit and `_total` suffixes, which `prometheus-client` appends.
    pub(super) fn stem(&self) -> String {
        format!("ifrit_{}", self.name)
    }

    /// Returns the full Prometheus name.
    pub fn name(&self) -> String {
        let unit = if self.unit.is_empty() { String::new() } else { format!("_{}", self.unit) };
        let total = if self.kind == MetricType::Counter { "_total" } else { "" };
        format!("ifrit_{}{unit}{total}", self.name)
    }
}

/// A data point of a metric. Label values are in the same order as the label names.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) labels: Vec<String>,
    pub(super) value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Count(u64),
    Number(f64),
    Histogram {
        sum: f64,
        /// The upper bound and count of each bucket.
        buckets: Vec<(f64, u64)>,
    },
}

fn count(value: u64) -> Vec<Point> {
    vec![Point { labels: Vec::new(), value: Value::Count(value) }]
}

fn number(value: f64) -> Vec<Point> {
    vec![Point { labels: Vec::new(), value: Value::Number(value) }]
}

fn labelled<'a>(values: impl IntoIterator<Item = (&'a str, u64)>) -> Vec<Point> {
    let point = |(label, value): (&str, u64)| Point {
        // Label values must be single words.
        labels: vec![label.replace(' ', "_")],
        value: Value::Count(value),
    };
    values.into_iter().map(point).collect()
}

fn by_two_labels(counts: &BTreeMap<(String, &str), u64>) -> Vec<Point> {
    let point = |((first, second), count): (&(String, &str), &u64)| Point {
        labels: vec![first.clone(), (*second).to_owned()],
        value: Value::Count(*count),
    };
    counts.iter().map(point).collect()
}

/// Returns a point whose labels are its only information.
fn flag(labels: [String; 2]) -> Point {
    Point { labels: labels.into(), value: Value::Count(1) }
}

fn down(member: &Member, age: Duration) -> Point {
    let labels = vec![member.id.to_string(), member.display_name()];
    Point { labels, value: Value::Count(age.as_secs()) }
}

fn histogram(trips: &RoundTrips) -> Vec<Point> {
    let bounds = RoundTrips::BOUNDS.iter().map(|bound| bound.as_secs_f64()).chain([f64::INFINITY]);
    let buckets = bounds.zip(trips.counts).collect();
    let sum = trips.total.as_secs_f64();
    vec![Point { labels: Vec::new(), value: Value::Histogram { sum, buckets } }]
}

/// Returns a point for each of the worst offenders, and one for all other peers together.
fn misbehaviour(sample: &MetricsSample) -> Vec<Point> {
    let point = |peer: String, kind: &str, count: u64| Point {
        labels: vec![peer, kind.to_owned()],
        value: Value::Count(count),
    };

    let mut points = Vec::new();
    for (peer, kind, count) in &sample.offences {
        points.push(point(peer.to_string(), kind.name(), *count));
    }
    if sample.other_offences > 0 {
        points.push(point("other".to_owned(), "any", sample.other_offences));
    }
    points
}

const fn counter(
    name: &'static str,
    labels: &'static str,
    help: &'static str,
    read: fn(&MetricsSample) -> Vec<Point>,
) -> Metric {
    Metric { name, kind: MetricType::Counter, unit: "", labels, help, read }
}

const fn gauge(
    name: &'static str,
    labels: &'static str,
    help: &'static str,
    read: fn(&MetricsSample) -> Vec<Point>,
) -> Metric {
    Metric { name, kind: MetricType::Gauge, unit: "", labels, help, read }
}

impl Metric {
    const fn with_unit(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }
}

/// All metrics, in the order in which they are served.
pub const METRICS: &[Metric] = &[
    gauge(
        "build_info",
        "version,id",
        "Always 1, labelled with this member's version and id",
        |sample| {
            let labels = vec![env!("CARGO_PKG_VERSION").to_owned(), sample.me.to_string()];
            vec![Point { labels, value: Value::Number(1.0) }]
        },
    ),
    gauge("uptime", "", "Time since this member started", |sample| {
        number(sample.uptime.as_secs_f64())
    })
    .with_unit("seconds"),
    gauge(
        "joined",
        "",
        "1 if this member is ready: it has joined the cluster, and is neither expired nor revoked",
        |sample| number(f64::from(sample.readiness == Readiness::Ready)),
    ),
    gauge(
        "unconfirmed",
        "",
        "1 if this member got its view from so few members that all of them might be Byzantine, 0 otherwise",
        |sample| number(f64::from(sample.unconfirmed)),
    ),
    gauge("members", "state", "Known members by state, including this member", |sample| {
        let names = State::ALL.map(State::as_str);
        let counts = sample.states.map(|count| count as u64);
        labelled(names.into_iter().zip(counts))
    }),
    gauge(
        "member_down",
        "id,member",
        "Time for which each member has been down in this member's view. Covers only the 64 members that went down last",
        |sample| sample.down.iter().map(|(member, age)| down(member, *age)).collect(),
    )
    .with_unit("seconds"),
    gauge(
        "problem",
        "kind,member",
        "1 for each ongoing problem. If the problem concerns another member, `member` is that member's name",
        |sample| {
            sample
                .problems
                .iter()
                .map(|(kind, name)| flag([(*kind).into(), name.clone()]))
                .collect()
        },
    ),
    gauge("view_age", "", "Time since this member's view last changed", |sample| {
        number(sample.digest_age.as_secs_f64())
    })
    .with_unit("seconds"),
    gauge("neighbours", "", "Ring neighbours with which this member exchanges updates", |sample| {
        number(sample.neighbours as f64)
    }),
    gauge(
        "neighbours_agreeing",
        "",
        "Ring neighbours that had the same view at the last ping",
        |sample| number(sample.agreeing as f64),
    ),
    gauge("monitored", "", "Members that this member monitors with pings", |sample| {
        number(sample.monitored.len() as f64)
    }),
    gauge(
        "certificate_expiry_timestamp",
        "",
        "Expiry of this member's certificate, as Unix time",
        |sample| number(sample.certificate_expiry_s as f64),
    )
    .with_unit("seconds"),
    gauge(
        "ca_last_contact_timestamp",
        "",
        "Unix time of the CA's last response. Absent until the CA has responded. In a large cluster, responses can be 90 minutes apart",
        |sample| sample.ca_heard_s.map(count).unwrap_or_default(),
    )
    .with_unit("seconds"),
    gauge(
        "service_instances",
        "service,health",
        "Service instances known to the agent. Every service has a `passing` series, even if its value is 0",
        |sample| by_two_labels(&sample.services.instances),
    ),
    counter(
        "service_checks",
        "service,result",
        "Health checks of the agent's own instances, `passed` or `failed`",
        |sample| by_two_labels(&sample.services.checks),
    ),
    counter(
        "service_lookups",
        "interface,result",
        "Service lookups over `http` or `dns`. The result is `found`, `empty` (no instance passes) or `unavailable` (the view is incomplete)",
        |sample| by_two_labels(&sample.services.lookups),
    ),
    gauge(
        "gossip_time",
        "",
        "The gossip time: the time allowed for gossip to reach all correct members, including retries",
        |sample| number(sample.gossip_time.as_secs_f64()),
    )
    .with_unit("seconds"),
    counter(
        "log_lines_dropped",
        "",
        "Log lines lost because the output was blocked or broken",
        |sample| count(sample.dropped_log_lines),
    ),
    counter("accusations_made", "", "Accusations (claims that a member is unresponsive) signed by this member", |sample| {
        count(sample.core.accusations)
    }),
    counter(
        "accusations_received",
        "outcome",
        "Accusations received. The outcome is `accepted`, `of_self` (this member is the accused), or the reason for a rejection",
        |sample| labelled(sample.core.accusations_received.each()),
    ),
    counter(
        "rebuttals_made",
        "",
        "Rebuttals signed by this member, to refute accusations against it",
        |sample| count(sample.core.rebuttals),
    ),
    counter("rebuttals_seen", "", "Rebuttals seen from other members", |sample| {
        count(sample.core.notifications.rebutted)
    }),
    counter(
        "removals",
        "reason",
        "Members that ceased to be live in this member's view",
        |sample| {
            let reported = sample.core.notifications;
            labelled([
                ("down", reported.down),
                ("left", reported.left),
                ("expired", reported.expired),
                ("revoked", reported.revoked),
            ])
        },
    ),
    counter("events", "kind", "Events, as printed by `ifrit monitor`", |sample| {
        labelled(sample.events.iter().map(|(kind, count)| (kind.as_str(), *count)))
    }),
    counter("links_closed", "reason", "Links (authenticated connections to members) closed by this member", |sample| {
        labelled(sample.core.disconnects.each())
    }),
    counter(
        "misbehaviour",
        "peer,kind",
        "Protocol violations by each of the 32 worst offenders. All remaining peers are counted together as `other`",
        misbehaviour,
    ),
    counter("pings_sent", "", "Pings sent", |sample| count(sample.core.pings)),
    counter("pings_missed", "", "Pings that were lost, not counting those that were answered late", |sample| count(sample.core.pings_missed)),
    counter(
        "ping_failures",
        "",
        "Number of times a member missed enough consecutive pings to be accused",
        |sample| count(sample.core.ping_failures),
    ),
    Metric {
        kind: MetricType::Histogram,
        ..gauge("round_trip", "", "Round-trip time of pings", |sample| {
            histogram(&sample.core.round_trips)
        })
    }
    .with_unit("seconds"),
    counter("signatures_verified", "result", "Signatures verified", |sample| {
        labelled([("good", sample.core.verified - sample.core.failed), ("bad", sample.core.failed)])
    }),
    counter("signatures_made", "", "Signatures created", |sample| count(sample.core.signed)),
    counter("records", "outcome", "Signed records received: certificates, accusations and notes (members' descriptions of themselves)", |sample| {
        labelled([
            ("new", sample.core.new_records),
            ("duplicate", sample.core.duplicates),
            ("refused", sample.core.refusals),
        ])
    }),
    counter(
        "sync_rounds",
        "",
        "Syncs (anti-entropy rounds), in which this member reconciles its whole view with a neighbour's view",
        |sample| count(sample.core.syncs),
    ),
    gauge(
        "slowdown",
        "",
        "Factor by which this member stretches its timers because it is short of CPU time, from 1 (normal) to 32",
        |sample| count(sample.slowdown.into()),
    ),
    counter("sent", "purpose", "Bytes sent to members, by purpose", |sample| {
        let application = [
            ("requests", sample.node.app.request_bytes_out),
            ("streams", sample.node.app.stream_bytes_out),
            ("broadcasts", sample.node.app.broadcast_bytes_out),
        ];
        labelled(sample.core.sent.each().chain(application))
    })
    .with_unit("bytes"),
    counter("received", "purpose", "Bytes received from members, by purpose", |sample| {
        let application = [
            ("requests", sample.node.app.request_bytes_in),
            ("streams", sample.node.app.stream_bytes_in),
            ("broadcasts", sample.node.app.broadcast_bytes_in),
        ];
        labelled(sample.core.received.each().chain(application))
    })
    .with_unit("bytes"),
    counter("udp", "direction", "Total UDP payload, including QUIC and TLS overhead", |sample| {
        labelled([
            ("sent", sample.node.transport.bytes_out),
            ("received", sample.node.transport.bytes_in),
        ])
    })
    .with_unit("bytes"),
    counter(
        "udp_packets",
        "direction",
        "UDP packets. The IP and UDP headers add 28 bytes (IPv4) or 48 bytes (IPv6) to each packet's payload",
        |sample| {
            labelled([
                ("sent", sample.node.transport.packets_out),
                ("received", sample.node.transport.packets_in),
            ])
        },
    ),
    gauge("links", "", "Open links to members", |sample| {
        number(sample.node.transport.links as f64)
    }),
    counter("links_lost", "", "Established links that were lost", |sample| {
        count(sample.node.transport.links_lost)
    }),
    counter("handshakes", "outcome", "Outgoing and incoming handshakes", |sample| {
        let transport = &sample.node.transport;
        labelled([
            ("dialled", transport.dials),
            ("dial_failed", transport.dials_failed),
            ("accepted", transport.accepts),
            ("accept_failed", transport.accepts_failed),
        ])
    }),
    counter("inputs_refused", "reason", "Network input rejected by this member", |sample| {
        let transport = &sample.node.transport;
        let app = &sample.node.app;
        labelled([
            ("backpressure", sample.core.refused),
            ("queue_full", sample.core.dropped),
            ("unknown", sample.core.unknown),
            ("rule_broken", sample.core.misbehaved),
            ("framing_broken", transport.malformed),
            ("stray_packet", transport.strays),
            ("ping_flood", transport.pings_dropped),
            ("handshake_retry", transport.retries),
            ("handshake_no_room", transport.refusals),
            ("handshake_displaced", transport.accepts_displaced),
            ("stream", app.streams_refused),
            ("request", app.requests_refused),
            ("broadcast_garbage", app.broadcast_garbage),
            ("quic_panic", transport.panics),
        ])
    }),
    counter("requests", "direction", "Application requests", |sample| {
        labelled([
            ("sent", sample.node.app.requests_out),
            ("received", sample.node.app.requests_in),
        ])
    }),
    counter("streams", "direction", "Message streams opened", |sample| {
        labelled([("sent", sample.node.app.streams_out), ("received", sample.node.app.streams_in)])
    }),
    counter("broadcasts_received", "", "Broadcasts received", |sample| {
        count(sample.node.app.broadcasts_in)
    }),
    gauge("queue", "queue", "Length of the longest queue of each kind", |sample| {
        labelled(sample.queues.iter().map(|queue| (queue.name, queue.depth as u64)))
    }),
    gauge("queue_limit", "queue", "Capacity of each queue", |sample| {
        labelled(sample.queues.iter().map(|queue| (queue.name, queue.limit as u64)))
    }),
];

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_valid_for_prometheus_and_unique() {
        let names: BTreeSet<_> = METRICS.iter().map(Metric::name).collect();
        assert_eq!(names.len(), METRICS.len());
        let is_name = |text: &str| text.bytes().all(|c| c.is_ascii_lowercase() || c == b'_');
        for metric in METRICS {
            assert!(
                is_name(metric.name) && metric.labels.split(',').all(is_name),
                "{}",
                metric.name
            );
            assert!(
                ["", "bytes", "seconds"].contains(&metric.unit),
                "{} should use a base unit",
                metric.name
            );
        }
    }
}
