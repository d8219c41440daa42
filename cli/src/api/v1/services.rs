//! Service lookups, and the agent's own services.

use crate::{
    agent::registry::{Applied, Change, LocalService},
    api::{
        catalog::select,
        model::{INDEX_HEADER, InstanceRow},
        state::{Agent, Shared},
    },
    http::{
        ApiError,
        extract::{JsonBody, NoParams, Params, Segment},
        server::Connection,
    },
    settings::{
        service::{Registration, advise},
        values::Span,
    },
};
use axum::{Extension, Json, extract::State, http::StatusCode, response::IntoResponse};
use ifrit::discovery::{Instance, ServiceDefinition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::{
    IntoParams, PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

/// Number of characters kept of a check's output.
const OUTPUT_MAX: usize = 512;

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Lookup {
    /// Include instances that are not passing.
    #[serde(default)]
    #[param(required = false)]
    all: bool,
    /// Only instances with all of these tags.
    #[serde(default)]
    #[param(required = false)]
    tag: Vec<String>,
    /// The `Ifrit-Index` of the previous response. The request blocks until there is a change.
    index: Option<u64>,
    /// The longest time to block; 5m by default, and at most 10m.
    #[param(inline)]
    wait: Option<Span>,
}

impl Lookup {
    async fn respond(
        self,
        shared: &Shared,
        connection: &Connection,
        service: Option<&str>,
    ) -> Result<impl IntoResponse + use<>, ApiError> {
        let wait = self.wait.map(|span| span.0);
        let (catalog, index) = shared.catalog.lookup(service, self.index, wait, connection).await?;

        let has_tags = |instance: &Instance| self.tag.iter().all(|tag| instance.tags.contains(tag));
        let rows: Vec<_> = select(&catalog, service, has_tags)
            .into_iter()
            .filter(|instance| self.all || instance.is_passing())
            .map(InstanceRow::from)
            .collect();
        Ok(([(INDEX_HEADER, index)], Json(rows)))
    }
}

fn check_name(name: &str) -> Result<(), ApiError> {
    ServiceDefinition::new(name, 1).validate().map_err(ApiError::bad_request)
}

/// List the passing instances of all services.
#[utoipa::path(get, path = "/v1/services", operation_id = "list_instances", params(Lookup),
    responses((status = 200, body = Vec<InstanceRow>, headers(("Ifrit-Index" = u64)))))]
pub(super) async fn list(
    State(shared): State<Shared>,
    Extension(connection): Extension<Connection>,
    Params(lookup): Params<Lookup>,
) -> Result<impl IntoResponse, ApiError> {
    lookup.respond(&shared, &connection, None).await
}

struct ServiceName;

impl PartialSchema for ServiceName {
    fn schema() -> RefOr<Schema> {
        let text = ObjectBuilder::new().schema_type(Type::String).max_length(Some(63));
        text.pattern(Some("^[a-z0-9]+(-[a-z0-9]+)*$")).examples(["web"]).into()
    }
}

impl ToSchema for ServiceName {}

/// The name of a service.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "describes a path parameter")]
struct Service {
    #[param(value_type = ServiceName, inline)]
    name: String,
}

/// List the passing instances of a service.
///
/// An instance appears only if its member's certificate has a role with the service's name, or the
/// role `*`. The response is 503 until the agent has a complete view.
#[utoipa::path(get, path = "/v1/services/{name}", params(Service, Lookup),
    responses((status = 200, body = Vec<InstanceRow>, headers(("Ifrit-Index" = u64)))))]
pub(super) async fn lookup(
    State(shared): State<Shared>,
    Extension(connection): Extension<Connection>,
    Segment(name): Segment,
    Params(lookup): Params<Lookup>,
) -> Result<impl IntoResponse, ApiError> {
    check_name(&name)?;
    lookup.respond(&shared, &connection, Some(&name)).await
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct TargetFilter {
    /// Only these services.
    #[serde(default)]
    #[param(required = false, value_type = Vec<ServiceName>, inline)]
    service: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct TargetGroup {
    targets: Vec<String>,
    /// `__meta_ifrit_` followed by `service`, `member`, `node`, `health` and `tags`.
    labels: BTreeMap<String, String>,
}

impl TargetGroup {
    fn new(instance: &Instance) -> Self {
        // Tags are enclosed in commas, as Prometheus does for Consul, so that one pattern matches a
        // tag in any position.
        let tags: String = instance.tags.iter().map(|tag| format!("{tag},")).collect();
        let labels = [
            ("service", instance.service.clone()),
            ("member", instance.member.to_string()),
            ("node", instance.node.clone()),
            ("health", instance.health.to_string()),
            ("tags", format!(",{tags}")),
        ];

        let labels = labels.map(|(name, value)| (format!("__meta_ifrit_{name}"), value)).into();
        Self { targets: vec![instance.addr().to_string()], labels }
    }
}

/// List instances of any health as targets for Prometheus's `http_sd_configs`.
#[utoipa::path(get, path = "/v1/prometheus/targets", params(TargetFilter),
    responses((status = 200, body = Vec<TargetGroup>)))]
pub(super) async fn targets(
    State(shared): State<Shared>,
    Extension(connection): Extension<Connection>,
    Params(filter): Params<TargetFilter>,
) -> Result<Json<Vec<TargetGroup>>, ApiError> {
    filter.service.iter().try_for_each(|name| check_name(name))?;
    let (catalog, _) = shared.catalog.lookup(None, None, None, &connection).await?;

    let is_wanted = |instance: &Instance| {
        filter.service.is_empty() || filter.service.contains(&instance.service)
    };
    Ok(Json(catalog.all().filter(|instance| is_wanted(instance)).map(TargetGroup::new).collect()))
}

/// List this agent's services, with the results of their checks.
#[utoipa::path(get, path = "/v1/agent/services", operation_id = "list_own_services",
    responses((status = 200, body = Vec<LocalService>)))]
pub(super) async fn local(agent: Agent, _: NoParams) -> Json<Vec<LocalService>> {
    Json(agent.registry.list().await)
}

/// Runs a change to completion, even if the client disconnects.
async fn detached<T: Send + 'static>(
    change: impl Future<Output = Result<T, ApiError>> + Send + 'static,
) -> Result<T, ApiError> {
    tokio::spawn(change).await.map_err(anyhow::Error::from)?
}

/// Register an instance, or replace the one with the same name and port.
///
/// The member's certificate must have a role with the service's name, or the role `*`. The
/// registration survives restarts. An instance with a check is pending until its first result. If
/// this agent has several instances of one service, lookups return the newest instance that passes.
#[utoipa::path(put, path = "/v1/agent/services/{name}", params(Service),
    request_body(content = Registration, example = json!({"port": 8080, "check": {"ttl": "10s"}})),
    responses((status = 200, body = Applied)))]
pub(super) async fn register(
    agent: Agent,
    _: NoParams,
    Segment(name): Segment,
    body: Result<JsonBody<Box<Registration>>, ApiError>,
) -> Result<Json<Applied>, ApiError> {
    let JsonBody(registration) =
        body.map_err(|error| ApiError::new(error.status, advise(&error.to_string())))?;
    detached(agent.registry.clone().apply(name, Change::Register(registration))).await.map(Json)
}

/// An instance of this agent.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "describes a path parameter")]
struct OwnInstance {
    /// `NAME:PORT`. The name suffices while the service has only one instance on this agent.
    #[param(example = "web:8080")]
    name: String,
}

/// Deregister an instance.
#[utoipa::path(delete, path = "/v1/agent/services/{name}", params(OwnInstance), responses((status = 200, body = Applied)))]
pub(super) async fn deregister(
    agent: Agent,
    _: NoParams,
    Segment(name): Segment,
) -> Result<Json<Applied>, ApiError> {
    detached(agent.registry.clone().apply(name, Change::Deregister)).await.map(Json)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Maintenance {
    enabled: bool,
}

/// Take a service out of lookups whatever its check says, or put it back. This survives restarts.
#[utoipa::path(put, path = "/v1/agent/services/{name}/maintenance", params(Service), request_body = Maintenance,
    responses((status = 200, body = Applied)))]
pub(super) async fn maintenance(
    agent: Agent,
    _: NoParams,
    Segment(name): Segment,
    JsonBody(body): JsonBody<Maintenance>,
) -> Result<Json<Applied>, ApiError> {
    detached(agent.registry.clone().apply(name, Change::Maintenance(body.enabled))).await.map(Json)
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Report {
    passing: bool,
    /// A description for the operator, truncated to 512 characters. It stays on this agent.
    #[serde(default)]
    output: String,
}

/// Report the health of an instance that has a TTL check. An unchanged report causes no traffic.
#[utoipa::path(put, path = "/v1/agent/services/{name}/check", params(OwnInstance), request_body = Report,
    responses((status = 204)))]
pub(super) async fn report(
    agent: Agent,
    _: NoParams,
    Segment(name): Segment,
    JsonBody(report): JsonBody<Report>,
) -> Result<StatusCode, ApiError> {
    let output = report.output.chars().take(OUTPUT_MAX).collect();
    detached(agent.registry.clone().report(name, report.passing, output)).await?;
    Ok(StatusCode::NO_CONTENT)
}
