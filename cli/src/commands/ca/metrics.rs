//! `/metrics` and `/healthz` of `ifrit ca serve`.

use crate::api::metrics::{OPEN_METRICS, text};
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};
use ifrit_ca::Server;
use ifrit_driver::metrics::prometheus_client::{
    encoding::text::encode,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Metric, Registry},
};
use std::sync::{
    Arc, Weak,
    atomic::{AtomicUsize, Ordering},
};
use tokio::task::spawn_blocking;

/// The name, labels and description of each metric.
type Definition = (&'static str, &'static str, &'static str);

const BUILD_INFO: Definition =
    ("ifrit_ca_build_info", "`version`", "Always 1, labelled with the CA's version");
const HEALTHY: Definition = ("ifrit_ca_healthy", "", "1 if `/healthz` succeeds");
const PLATFORM_ERRORS: Definition = (
    "ifrit_ca_platform_errors",
    "",
    "Current failures to read the trust rules, to fetch an issuer's keys, or to publish the fingerprint",
);
const REQUESTS: Definition =
    ("ifrit_ca_requests_total", "`path`, `status`", "Enrolments, renewals and check-ins");
const ROOT_EXPIRY: Definition = (
    "ifrit_ca_root_expiry_timestamp_seconds",
    "",
    "Time at which the cluster's root expires, in seconds since the Unix epoch",
);

#[cfg(test)]
pub(crate) const METRICS: [Definition; 5] =
    [BUILD_INFO, HEALTHY, PLATFORM_ERRORS, REQUESTS, ROOT_EXPIRY];

/// The sources of the metrics.
#[derive(Clone)]
pub(super) struct Sources {
    /// A scrape must not keep the server from stopping.
    pub(super) server: Weak<Server>,
    pub(super) platform_errors: Arc<AtomicUsize>,
}

impl Sources {
    async fn is_healthy(&self) -> bool {
        let server = self.server.clone();
        let is_healthy = move || server.upgrade().is_some_and(|server| server.is_healthy());
        spawn_blocking(is_healthy).await.unwrap_or(false)
    }
}

pub(super) fn router(sources: Sources) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
        .fallback(async || text(StatusCode::NOT_FOUND, "not found; try /metrics or /healthz"))
        .with_state(sources)
}

async fn health(State(sources): State<Sources>) -> Response {
    if sources.is_healthy().await {
        text(StatusCode::OK, "ok")
    } else {
        text(StatusCode::SERVICE_UNAVAILABLE, "the database is failing: see the CA's log")
    }
}

async fn metrics(State(sources): State<Sources>) -> Response {
    let build_info = Family::<[(&str, &str); 1], Gauge>::default();
    build_info.get_or_create(&[("version", env!("CARGO_PKG_VERSION"))]).set(1);

    let requests = Family::<[(&str, String); 2], Counter>::default();
    for ((path, status), count) in sources.server.upgrade().iter().flat_map(|ca| ca.requests()) {
        let labels = [("path", path.to_owned()), ("status", status.to_string())];
        requests.get_or_create(&labels).inc_by(count);
    }

    let mut registry = Registry::default();
    register(&mut registry, BUILD_INFO, build_info);
    register(&mut registry, HEALTHY, gauge(sources.is_healthy().await));
    register(
        &mut registry,
        PLATFORM_ERRORS,
        gauge(sources.platform_errors.load(Ordering::Relaxed)),
    );
    register(&mut registry, REQUESTS, requests);
    if let Some(server) = sources.server.upgrade() {
        register(
            &mut registry,
            ROOT_EXPIRY,
            gauge(server.ca().root().not_after.as_unix_millis() / 1000),
        );
    }

    let mut body = String::new();
    match encode(&mut body, &registry) {
        Ok(()) => ([(CONTENT_TYPE, OPEN_METRICS)], body).into_response(),
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, error),
    }
}

fn register(registry: &mut Registry, (name, _, help): Definition, metric: impl Metric) {
    // The library appends the suffix of a counter.
    registry.register(name.trim_end_matches("_total"), help, metric);
}

fn gauge(value: impl TryInto<i64>) -> Gauge {
    let gauge = Gauge::default();
    gauge.set(value.try_into().unwrap_or(i64::MAX));
    gauge
}
