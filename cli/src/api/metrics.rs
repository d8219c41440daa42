//! `/metrics` for Prometheus; `/healthz` and `/readyz` for Kubernetes.

use super::{queries::is_hidden, state::Shared};
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};
use ifrit_client::{
    MetricsSample,
    prometheus_client::{encoding, registry::Registry},
};
use ifrit_node::Node;
use ifrit_tokio::{Client, Completeness, Readiness, Stopped};
use std::{fmt, time::Duration};
use tokio::time::timeout;

/// Timeout after which an unresponsive member is considered hung and should be restarted.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// `Content-Type` of the `/metrics` response.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Returns the endpoints. Until lookups work, the agent is healthy but not ready.
pub(crate) fn router(shared: Shared) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(health))
        .route("/readyz", get(ready))
        .fallback(async || {
            text(StatusCode::NOT_FOUND, "not found; try /metrics, /healthz or /readyz")
        })
        .method_not_allowed_fallback(async || {
            text(StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed")
        })
        .with_state(shared)
}

/// Takes a snapshot of the member's metrics and those of the process.
pub(crate) async fn sample(
    client: &Client,
    hide_after: Duration,
) -> Result<MetricsSample, Stopped> {
    let now = client.now().mono;
    let take = move |node: &Node| {
        let (mut sample, view) = (MetricsSample::of(node, now), node.view());
        for member in view.members().filter(|it| is_hidden(it, &view, now, hide_after)) {
            sample.states[member.state as usize] -= 1;
        }
        sample
    };
    let mut sample = client.query(take).await?;
    sample.dropped_log_lines = crate::output::stream::dropped_log_lines();
    Ok(sample)
}

async fn metrics(State(shared): State<Shared>) -> Response {
    let Some(agent) = shared.running.get() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "starting");
    };
    match timeout(RESPONSE_TIMEOUT, sample(&agent.client, agent.hide_after)).await {
        Ok(Ok(sample)) => match open_metrics(sample) {
            Ok(body) => ([(CONTENT_TYPE, OPEN_METRICS)], body).into_response(),
            Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        },
        _ => unavailable(),
    }
}

fn open_metrics(sample: MetricsSample) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(sample));
    let mut out = String::new();
    encoding::text::encode(&mut out, &registry)?;
    Ok(out)
}

async fn health(State(shared): State<Shared>) -> Response {
    let Some(agent) = shared.running.get() else { return text(StatusCode::OK, "starting") };
    match timeout(RESPONSE_TIMEOUT, agent.client.query(|_| ())).await {
        Ok(Ok(())) => text(StatusCode::OK, "ok"),
        _ => unavailable(),
    }
}

async fn ready(State(shared): State<Shared>) -> Response {
    let Some(agent) = shared.running.get() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "starting");
    };
    match timeout(RESPONSE_TIMEOUT, agent.client.readiness()).await {
        Ok(Ok(Readiness::Ready))
            if shared.catalog.latest().completeness() == Completeness::Incomplete =>
        {
            text(StatusCode::SERVICE_UNAVAILABLE, Completeness::Incomplete)
        }
        Ok(Ok(ready @ Readiness::Ready)) => text(StatusCode::OK, ready.to_string()),
        Ok(Ok(reason)) => text(StatusCode::SERVICE_UNAVAILABLE, reason.to_string()),
        _ => unavailable(),
    }
}

fn unavailable() -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, "the member has stopped or is not responding")
}

fn text(status: StatusCode, line: impl fmt::Display) -> Response {
    (status, format!("{line}\n")).into_response()
}
