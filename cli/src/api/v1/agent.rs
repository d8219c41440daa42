//! The agent itself.

use crate::{
    agent::published::Changed,
    api::{
        metrics::sample,
        model::{AboutRow, MonitoredRow, PageRow},
        queries,
        state::{Agent, LeaveRequest},
    },
    http::{
        ApiError,
        extract::{NoParams, Payload, Segment},
        server::Connection,
    },
};
use axum::{
    Extension, Json,
    http::{StatusCode, header::CONNECTION},
    response::IntoResponse,
};
use ifrit_driver::metrics::MetricValue;
use std::collections::BTreeMap;
use tokio::sync::oneshot;
use utoipa::ToSchema;

/// Describe this agent: its id and settings.
#[utoipa::path(get, path = "/v1/agent", responses((status = 200, body = AboutRow)))]
pub(super) async fn about(agent: Agent, _: NoParams) -> Result<Json<AboutRow>, ApiError> {
    let settings = agent.settings.borrow().clone();
    queries::about(&agent, &settings).await.map(Json)
}

/// One value of a metric.
#[derive(ToSchema)]
#[schema(as = MetricValue)]
#[expect(dead_code, reason = "describes the JSON of `MetricValue`")]
struct MetricSchema {
    name: String,
    labels: Option<BTreeMap<String, String>>,
    value: f64,
}

/// List the current metrics.
#[utoipa::path(get, path = "/v1/agent/metrics", responses((status = 200, body = Vec<MetricSchema>)))]
pub(super) async fn metrics(agent: Agent, _: NoParams) -> Result<Json<Vec<MetricValue>>, ApiError> {
    let _scan = agent.scan.lock().await;
    Ok(Json(sample(&agent).await?.values()))
}

/// List the round-trip times to the members that this agent monitors.
#[utoipa::path(get, path = "/v1/agent/round-trips", responses((status = 200, body = Vec<MonitoredRow>)))]
pub(super) async fn round_trips(
    agent: Agent,
    _: NoParams,
) -> Result<Json<Vec<MonitoredRow>>, ApiError> {
    let _scan = agent.scan.lock().await;
    queries::round_trips(&agent.client).await.map(Json)
}

/// Get the URL of the agent's web page.
#[utoipa::path(get, path = "/v1/agent/web", responses((status = 200, body = PageRow)))]
pub(super) async fn page(agent: Agent, _: NoParams) -> Result<Json<PageRow>, ApiError> {
    let no_page = || ApiError::not_found("this agent has no page: start it with --web 8391");
    Ok(Json(PageRow { url: agent.page.clone().ok_or_else(no_page)? }))
}

/// Set a tag to the body, which is one printable word or empty.
///
/// This survives restarts, and lasts until the same tag changes in the agent's settings. If the
/// agent's disk is full or read-only, the tag is set until a restart, and the status is 507.
#[utoipa::path(put, path = "/v1/agent/tags/{key}", params(("key" = String, Path)),
    request_body(content = Option<String>, content_type = "text/plain"), responses((status = 204)))]
pub(super) async fn set_tag(
    agent: Agent,
    _: NoParams,
    Segment(key): Segment,
    Payload(value): Payload,
) -> Result<StatusCode, ApiError> {
    let value =
        str::from_utf8(&value).map_err(|_| ApiError::bad_request("a tag's value must be UTF-8"))?;
    acknowledge(&agent.published.set_tag(&agent.client, key, Some(value.to_owned())).await?)
}

/// Remove a tag, if it is set.
#[utoipa::path(delete, path = "/v1/agent/tags/{key}", params(("key" = String, Path)), responses((status = 204)))]
pub(super) async fn remove_tag(
    agent: Agent,
    _: NoParams,
    Segment(key): Segment,
) -> Result<StatusCode, ApiError> {
    acknowledge(&agent.published.set_tag(&agent.client, key, None).await?)
}

fn acknowledge(change: &Changed<()>) -> Result<StatusCode, ApiError> {
    if !change.is_persisted {
        let text = "the change is published, but a restart would lose it: check the agent's disk";
        return Err(ApiError::new(StatusCode::INSUFFICIENT_STORAGE, text));
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Leave the cluster and stop the agent. Responds once the member has left.
#[utoipa::path(post, path = "/v1/agent/leave", responses((status = 204)))]
pub(super) async fn leave(
    agent: Agent,
    _: NoParams,
    Extension(connection): Extension<Connection>,
) -> Result<impl IntoResponse, ApiError> {
    let (done, outcome) = oneshot::channel();
    let sent = agent.leave.try_send(LeaveRequest { done, connection });
    sent.map_err(|_| ApiError::unavailable("the agent is already stopping"))?;

    let outcome =
        outcome.await.unwrap_or_else(|_| Err("the agent stopped before it had left".into()));
    outcome.map_err(ApiError::unavailable)?;
    Ok((StatusCode::NO_CONTENT, [(CONNECTION, "close")]))
}
