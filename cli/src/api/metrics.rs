//! `/metrics` for Prometheus; `/healthz` and `/readyz` for Kubernetes.

use super::{
    model::CatalogProblem,
    queries::is_hidden,
    state::{Running, Shared, Waiting},
};
use axum::{
    Router,
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
    routing::get,
};
use ifrit::{
    Readiness,
    discovery::{Catalog, Completeness, Health},
    error::Stopped,
};
use ifrit_driver::metrics::{
    MetricsSample, ServiceStats,
    prometheus_client::{encoding, registry::Registry},
};
use ifrit_node::{Node, ProblemKind};
use std::{collections::BTreeMap, fmt, time::Duration};
use tokio::time::timeout;

/// Timeout after which an unresponsive member is considered hung and should be restarted.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of services in the metrics. In an open cluster, any member can invent services.
const SERVICES_MAX: usize = 1000;

/// `Content-Type` of the `/metrics` response.
pub(crate) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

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
pub(crate) async fn sample(agent: &Running) -> Result<MetricsSample, Stopped> {
    let (now, hide_after) = (agent.client.diagnostics().now().mono, agent.hide_after);
    let take = move |node: &Node| {
        let view = node.view();
        let mut sample = MetricsSample::of(node, now);

        for member in view.members().filter(|member| is_hidden(member, &view, now, hide_after)) {
            sample.states[member.state as usize] -= 1;
        }
        sample
    };
    let mut sample = agent.client.diagnostics().query(take).await?;

    let catalog = agent.catalog.latest();
    let problems = CatalogProblem::open_in(&catalog);
    sample.problems.extend(problems.map(|problem| (problem.as_str(), String::new())));

    sample.services = ServiceStats {
        instances: count_instances(&catalog),
        checks: agent.registry.check_counts(),
        lookups: agent.catalog.lookup_counts(),
    };
    sample.dropped_log_lines = crate::output::stream::dropped_log_lines();
    Ok(sample)
}

fn count_instances(catalog: &Catalog) -> BTreeMap<(String, &'static str), u64> {
    let mut counts = BTreeMap::new();
    for service in catalog.names().take(SERVICES_MAX) {
        // An alert can compare zero, but not a missing series.
        counts.insert((service.to_owned(), Health::Passing.as_str()), 0);
        for instance in catalog.instances(service) {
            *counts.entry((service.to_owned(), instance.health.as_str())).or_default() += 1;
        }
    }
    counts
}

async fn metrics(State(shared): State<Shared>) -> Response {
    let Some(agent) = shared.running.get() else {
        return ([(CONTENT_TYPE, OPEN_METRICS)], waiting_metrics(&shared.waiting.borrow()))
            .into_response();
    };

    match timeout(RESPONSE_TIMEOUT, sample(agent)).await {
        Ok(Ok(sample)) => match open_metrics(sample) {
            Ok(body) => ([(CONTENT_TYPE, OPEN_METRICS)], body).into_response(),
            Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        },
        _ => unavailable(),
    }
}

/// Returns the two metrics that exist before the member does.
fn waiting_metrics(waiting: &Waiting) -> String {
    let kind = waiting.problem.map_or("starting", ProblemKind::as_str);
    format!(
        "# TYPE ifrit_joined gauge\n\
         ifrit_joined 0\n\
         # TYPE ifrit_problem gauge\n\
         ifrit_problem{{kind=\"{kind}\",member=\"\"}} 1\n\
         # EOF\n"
    )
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
    match timeout(RESPONSE_TIMEOUT, agent.client.diagnostics().query(|_| ())).await {
        Ok(Ok(())) => text(StatusCode::OK, "ok"),
        _ => unavailable(),
    }
}

async fn ready(State(shared): State<Shared>) -> Response {
    let Some(agent) = shared.running.get() else {
        return text(StatusCode::SERVICE_UNAVAILABLE, &*shared.waiting.borrow());
    };

    let status = agent.client.diagnostics().query(|node| {
        let problems = node.problems().iter().filter(|open| open.problem.member().is_none());
        let problems: String = problems.map(|open| format!("\n{}", open.problem)).collect();
        (node.view().readiness(), problems)
    });
    let Ok(Ok((readiness, problems))) = timeout(RESPONSE_TIMEOUT, status).await else {
        return unavailable();
    };

    if readiness != Readiness::Ready {
        text(StatusCode::SERVICE_UNAVAILABLE, format!("{readiness}{problems}"))
    } else if shared.catalog.latest().completeness() == Completeness::Incomplete {
        text(StatusCode::SERVICE_UNAVAILABLE, format!("{}{problems}", Completeness::Incomplete))
    } else {
        text(StatusCode::OK, readiness)
    }
}

fn unavailable() -> Response {
    text(StatusCode::SERVICE_UNAVAILABLE, "the member has stopped or is not responding")
}

pub(crate) fn text(status: StatusCode, line: impl fmt::Display) -> Response {
    (status, format!("{line}\n")).into_response()
}
