//! `/metrics` for Prometheus; `/healthz` and `/readyz` for Kubernetes.

use super::http::{self, Request, Response};
use hyper::StatusCode;
use ifrit_node::{
    Sample,
    prometheus_client::{encoding::text, registry::Registry},
};
use ifrit_tokio::Client;
use std::{fmt, time::Duration};
use tokio::{net::TcpListener, sync::watch, time::timeout};

/// A member that does not answer in this time hangs, and should be restarted.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The `Content-Type` of the metrics.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The member, once it has started.
pub(crate) type Started = watch::Receiver<Option<Client>>;

/// Serves until dropped. Before the member has started, the agent is healthy but not ready.
pub(crate) async fn serve(listener: TcpListener, names: Vec<String>, started: Started) {
    http::serve(listener, names, move |request| answer(request, started.clone())).await;
}

async fn answer(request: Request, started: Started) -> Response {
    let client = started.borrow().clone();
    match (request.path.as_str(), client) {
        ("/metrics" | "/healthz" | "/readyz", None) => match request.path.as_str() {
            "/healthz" => Response::text(StatusCode::OK, "starting"),
            _ => Response::text(StatusCode::SERVICE_UNAVAILABLE, "starting"),
        },
        ("/metrics", Some(client)) => metrics(&client).await,
        ("/healthz", Some(client)) => health(&client).await,
        ("/readyz", Some(client)) => ready(&client).await,
        _ => Response::text(StatusCode::NOT_FOUND, "there are /metrics, /healthz and /readyz"),
    }
}

async fn metrics(client: &Client) -> Response {
    match timeout(ANSWER_LIMIT, client.sample()).await {
        Ok(Ok(sample)) => match open_metrics(sample) {
            Ok(text) => Response::new(StatusCode::OK, OPEN_METRICS, text),
            Err(error) => Response::text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        },
        _ => no_answer(),
    }
}

fn open_metrics(sample: Sample) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(sample));
    let mut out = String::new();
    text::encode(&mut out, &registry)?;
    Ok(out)
}

async fn health(client: &Client) -> Response {
    match timeout(ANSWER_LIMIT, client.query(|_| ())).await {
        Ok(Ok(())) => Response::text(StatusCode::OK, "ok"),
        _ => no_answer(),
    }
}

async fn ready(client: &Client) -> Response {
    match timeout(ANSWER_LIMIT, client.query(|node| node.view().joined())).await {
        Ok(Ok(true)) => Response::text(StatusCode::OK, "joined"),
        Ok(Ok(false)) => Response::text(StatusCode::SERVICE_UNAVAILABLE, "not joined yet"),
        _ => no_answer(),
    }
}

fn no_answer() -> Response {
    Response::text(StatusCode::SERVICE_UNAVAILABLE, "the member has stopped, or does not answer")
}
