//! `/metrics` for Prometheus; `/healthz` and `/readyz` for Kubernetes.

use super::http::{self, Request, Response};
use hyper::StatusCode;
use ifrit_node::{
    MetricsSample,
    prometheus_client::{encoding::text, registry::Registry},
};
use ifrit_tokio::{Client, Readiness};
use std::{fmt, time::Duration};
use tokio::{net::TcpListener, sync::watch, time::timeout};

/// Timeout after which an unresponsive member is considered hung and should be restarted.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// `Content-Type` of the `/metrics` response.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Receives the member's client once the member has started.
pub(crate) type Started = watch::Receiver<Option<Client>>;

/// Serves requests until dropped. Until the member has started, the agent is healthy but not ready.
pub(crate) async fn serve(listener: TcpListener, names: Vec<String>, started: Started) {
    http::serve(listener, names, move |request| handle(request, started.clone())).await;
}

async fn handle(request: Request, started: Started) -> Response {
    let client = started.borrow().clone();
    match (request.path.as_str(), client) {
        ("/metrics" | "/healthz" | "/readyz", None) => match request.path.as_str() {
            "/healthz" => Response::text(StatusCode::OK, "starting"),
            _ => Response::text(StatusCode::SERVICE_UNAVAILABLE, "starting"),
        },
        ("/metrics", Some(client)) => metrics(&client).await,
        ("/healthz", Some(client)) => health(&client).await,
        ("/readyz", Some(client)) => ready(&client).await,
        _ => Response::text(StatusCode::NOT_FOUND, "not found; try /metrics, /healthz or /readyz"),
    }
}

/// Takes a snapshot of the member's metrics and those of the process.
pub(crate) async fn sample(client: &Client) -> anyhow::Result<MetricsSample> {
    let mut sample = client.sample().await?;
    sample.dropped_log_lines = crate::output::stream::dropped_log_lines();
    Ok(sample)
}

async fn metrics(client: &Client) -> Response {
    match timeout(RESPONSE_TIMEOUT, sample(client)).await {
        Ok(Ok(sample)) => match open_metrics(sample) {
            Ok(text) => Response::new(StatusCode::OK, OPEN_METRICS, text),
            Err(error) => Response::text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        },
        _ => unavailable(),
    }
}

fn open_metrics(sample: MetricsSample) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(sample));
    let mut out = String::new();
    text::encode(&mut out, &registry)?;
    Ok(out)
}

async fn health(client: &Client) -> Response {
    match timeout(RESPONSE_TIMEOUT, client.query(|_| ())).await {
        Ok(Ok(())) => Response::text(StatusCode::OK, "ok"),
        _ => unavailable(),
    }
}

async fn ready(client: &Client) -> Response {
    match timeout(RESPONSE_TIMEOUT, client.readiness()).await {
        Ok(Ok(ready @ Readiness::Ready)) => Response::text(StatusCode::OK, ready.to_string()),
        Ok(Ok(reason)) => Response::text(StatusCode::SERVICE_UNAVAILABLE, reason.to_string()),
        _ => unavailable(),
    }
}

fn unavailable() -> Response {
    Response::text(StatusCode::SERVICE_UNAVAILABLE, "the member has stopped or is not responding")
}
