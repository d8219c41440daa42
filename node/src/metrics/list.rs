//! The list of all metrics. The command's METRICS.md is generated from it, and tests compare both with a running member.

use super::sample::MetricsSample;
use ifrit_core::view::{RoundTrips, State};
use prometheus_client::metrics::MetricType;

/// One metric.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Without the prefix `ifrit_`, the unit, and `_total`.
    name: &'static str,
    /// A counter begins with 0 when the member starts, and its name ends in `_total`.
    pub kind: MetricType,
    /// `bytes`, `seconds` or nothing.
    pub unit: &'static str,
    /// The names of its labels, separated by commas.
    pub labels: &'static str,
    /// What it means.
    pub help: &'static str,
    pub(super) read: fn(&MetricsSample) -> Vec<Point>,
}

impl Metric {
    /// Its name without unit and `_total`, which `prometheus-client` adds.
    pub(super) fn stem(&self) -> String {
        format!("ifrit_{}", self.name)
    }

    /// Its name in Prometheus.
    pub fn name(&self) -> String {
        let unit = if self.unit.is_empty() { String::new() } else { format!("_{}", self.unit) };
        let total = if self.kind == MetricType::Counter { "_total" } else { "" };
        format!("ifrit_{}{unit}{total}", self.name)
    }
}

/// One value of a metric, with the values of its labels in the order of their names.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) labels: Vec<String>,
    pub(super) value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    Count(u64),
    Number(f64),
    /// The sum of a histogram, and the upper bound and count of each bucket.
    Spread(f64, Vec<(f64, u64)>),
}

fn count(value: u64) -> Vec<Point> {
    vec![Point { labels: Vec::new(), value: Value::Count(value) }]
}

fn number(value: f64) -> Vec<Point> {
    vec![Point { labels: Vec::new(), value: Value::Number(value) }]
}

fn each<'a>(values: impl IntoIterator<Item = (&'a str, u64)>) -> Vec<Point> {
    let point = |(label, value): (&str, u64)| Point {
        // A label must be one word.
        labels: vec![label.replace(' ', "_")],
        value: Value::Count(value),
    };
    values.into_iter().map(point).collect()
}

fn spread(trips: &RoundTrips) -> Vec<Point> {
    let bounds = RoundTrips::BOUNDS.iter().map(|bound| bound.as_secs_f64()).chain([f64::INFINITY]);
    let buckets = bounds.zip(trips.counts).collect();
    vec![Point { labels: Vec::new(), value: Value::Spread(trips.total.as_secs_f64(), buckets) }]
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
    const fn in_unit(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }
}

/// All of them, in the order in which they are served.
pub const METRICS: &[Metric] = &[
    gauge("build_info", "version,id", "Always 1; the labels are this member's version and id", |s| {
        let labels = vec![env!("CARGO_PKG_VERSION").to_owned(), s.me.to_string()];
        vec![Point { labels, value: Value::Number(1.0) }]
    }),
    gauge("uptime", "", "Time since this member started", |s| number(s.uptime.as_secs_f64()))
        .in_unit("seconds"),
    gauge("joined", "", "1 if this member has joined the network, else 0", |s| number(f64::from(s.joined))),
    gauge(
        "unconfirmed",
        "",
        "1 if it joined with too few contacts to be sure that one is honest, else 0",
        |s| number(f64::from(s.unconfirmed)),
    ),
    gauge("members", "state", "Members that this one knows, itself included, by state", |s| {
        each(State::ALL.map(State::as_str).into_iter().zip(s.states.map(|count| count as u64)))
    }),
    gauge("view_age", "", "Time since this member's view of the members last changed", |s| {
        number(s.digest_age.as_secs_f64())
    })
    .in_unit("seconds"),
    gauge("neighbours", "", "Ring neighbours: members with which this member exchanges news", |s| {
        number(s.neighbours as f64)
    }),
    gauge("neighbours_agreeing", "", "Ring neighbours that had the same view at the last ping", |s| {
        number(s.agreeing as f64)
    }),
    gauge("watched", "", "Members that this one watches with pings", |s| number(s.watched.len() as f64)),
    gauge("certificate_expiry_timestamp", "", "When this member's certificate expires, since 1970", |s| {
        number(s.certificate_end_s as f64)
    })
    .in_unit("seconds"),
    gauge("message_delay_bound", "", "Delta: within it, each message must reach all correct members", |s| {
        number(s.delta.as_secs_f64())
    })
    .in_unit("seconds"),
    counter("accusations_made", "", "Accusations that this member signed", |s| count(s.core.accusations)),
    counter(
        "accusations_received",
        "outcome",
        "Accusations received; all but `accepted` and `of_self` were rejected, for this reason",
        |s| each(s.core.accusations_received.each()),
    ),
    counter("rebuttals_made", "", "Rebuttals that this member signed, because somebody accused it", |s| {
        count(s.core.rebuttals)
    }),
    counter("rebuttals_seen", "", "Rebuttals of other members", |s| count(s.core.notifications.rebutted)),
    counter("removals", "reason", "Members that are no longer live for this member", |s| {
        let told = s.core.notifications;
        each([
            ("down", told.down),
            ("degraded", told.degraded),
            ("left", told.left),
            ("expired", told.expired),
            ("revoked", told.revoked),
        ])
    }),
    counter("events", "kind", "Events, as `ifrit monitor` prints them", |s| {
        each(s.core.notifications.each())
    }),
    counter("links_closed", "reason", "Links that this member closed", |s| each(s.core.disconnects.each())),
    counter(
        "self_degraded",
        "",
        "Times that this member reported itself degraded, since its own links were bad",
        |s| count(s.core.degradations),
    ),
    counter("misbehaviour", "peer,kind", "Broken rules by peer: the 32 worst, all others as `other`", |s| {
        let worst = s.offences.iter().map(|(peer, what, count)| (peer.to_string(), what.name(), *count));
        let others = (s.other_offences > 0).then(|| ("other".to_owned(), "any", s.other_offences));
        let point = |(peer, what, count): (String, &str, u64)| Point {
            labels: vec![peer, what.to_owned()],
            value: Value::Count(count),
        };
        worst.chain(others).map(point).collect()
    }),
    counter("pings_sent", "", "Pings sent", |s| count(s.core.pings)),
    counter("pings_missed", "", "Pings that were not answered in time", |s| count(s.core.pings_missed)),
    counter("probe_failures", "", "Times that a member missed enough pings in a row to be accused", |s| {
        count(s.core.probe_failures)
    }),
    Metric {
        kind: MetricType::Histogram,
        ..gauge("round_trip", "", "Time from a ping to its answer", |s| spread(&s.core.round_trips))
    }
    .in_unit("seconds"),
    counter("signatures_verified", "result", "Signatures checked", |s| {
        each([("good", s.core.verified - s.core.failed), ("bad", s.core.failed)])
    }),
    counter("signatures_made", "", "Signatures made", |s| count(s.core.signed)),
    counter("records", "outcome", "Certificates, notes and accusations received", |s| {
        each([("new", s.core.new_records), ("duplicate", s.core.duplicates), ("refused", s.core.refusals)])
    }),
    counter("sync_rounds", "", "Comparisons of the whole view with a neighbour's (anti-entropy)", |s| {
        count(s.core.syncs)
    }),
    counter(
        "event_loop_stalls",
        "",
        "Times that this member's loop ran late: the machine is overloaded",
        |s| count(s.core.stalls),
    ),
    counter("sent", "purpose", "Bytes sent to members, by purpose", |s| {
        let application = [
            ("requests", s.node.app.request_bytes_out),
            ("streams", s.node.app.stream_bytes_out),
            ("broadcasts", s.node.app.broadcast_bytes_out),
        ];
        each(s.core.sent.each().into_iter().chain(application))
    })
    .in_unit("bytes"),
    counter("received", "purpose", "Bytes received from members, by purpose", |s| {
        let application = [
            ("requests", s.node.app.request_bytes_in),
            ("streams", s.node.app.stream_bytes_in),
            ("broadcasts", s.node.app.broadcast_bytes_in),
        ];
        each(s.core.received.each().into_iter().chain(application))
    })
    .in_unit("bytes"),
    counter("udp", "direction", "All UDP payload, with what QUIC and TLS add", |s| {
        each([("sent", s.node.transport.bytes_out), ("received", s.node.transport.bytes_in)])
    })
    .in_unit("bytes"),
    counter(
        "udp_datagrams",
        "direction",
        "UDP datagrams; IP and UDP headers add 28 or 48 bytes to each",
        |s| each([("sent", s.node.transport.datagrams_out), ("received", s.node.transport.datagrams_in)]),
    ),
    gauge("links", "", "Open links to members", |s| number(s.node.transport.links as f64)),
    counter("links_lost", "", "Open links that broke", |s| count(s.node.transport.links_lost)),
    counter("handshakes", "outcome", "Handshakes that this member started, and those of others", |s| {
        let n = &s.node;
        each([
            ("dialled", n.transport.dials),
            ("dial_failed", n.transport.dials_failed),
            ("accepted", n.transport.accepts),
            ("accept_failed", n.transport.accepts_failed),
        ])
    }),
    counter("inputs_refused", "reason", "Input from the network that this member refused", |s| {
        let n = &s.node;
        each([
            ("backpressure", s.core.refused),
            ("queue_full", s.core.dropped),
            ("unknown", s.core.unknown),
            ("rule_broken", s.core.misbehaved),
            ("framing_broken", n.transport.malformed),
            ("stray_datagram", n.transport.strays),
            ("ping_flood", n.transport.pings_dropped),
            ("handshake_retry", n.transport.retries),
            ("handshake_no_room", n.transport.refusals),
            ("handshake_displaced", n.transport.accepts_displaced),
            ("stream", n.app.streams_refused),
            ("request", n.app.requests_refused),
            ("broadcast_garbage", n.app.broadcast_garbage),
            ("quic_panic", n.transport.panics),
        ])
    }),
    counter("requests", "direction", "Requests between applications", |s| {
        each([("sent", s.node.app.requests_out), ("received", s.node.app.requests_in)])
    }),
    counter("streams", "direction", "Message streams opened", |s| {
        each([("sent", s.node.app.streams_out), ("received", s.node.app.streams_in)])
    }),
    counter("broadcasts_received", "", "Broadcasts received", |s| count(s.node.app.broadcasts_in)),
    gauge("queue", "queue", "Length of the longest queue of each kind", |s| {
        each(s.queues.iter().map(|queue| (queue.name, queue.depth as u64)))
    }),
    gauge("queue_limit", "queue", "Upper limit of each queue", |s| {
        each(s.queues.iter().map(|queue| (queue.name, queue.limit as u64)))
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
            assert!(is_name(metric.name) && metric.labels.split(',').all(is_name), "{}", metric.name);
            assert!(["", "bytes", "seconds"].contains(&metric.unit), "{}: a base unit", metric.name);
        }
    }
}
