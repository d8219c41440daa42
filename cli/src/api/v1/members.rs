//! Members, their events and revocations.

use crate::{
    api::{
        model::{EventRow, ExplainRow, MemberRow, PongRow, RevocationsRow},
        queries,
        state::Agent,
    },
    http::{
        ApiError,
        extract::{NoParams, Params, Segment, TextBody},
    },
    settings::{tags, values::Span},
};
use axum::{
    Json,
    http::HeaderMap,
    response::{
        IntoResponse, Sse,
        sse::{Event, KeepAlive},
    },
};
use futures_util::{StreamExt, stream};
use ifrit::State;
use serde::Deserialize;
use std::time::Duration;
use utoipa::{
    IntoParams,
    openapi::{ArrayBuilder, ObjectBuilder, Type},
};

/// The longest timeout of a request or ping.
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// Timeout of a request or ping that does not set one.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Filter {
    #[serde(default)]
    #[param(schema_with = states, required = false)]
    state: Vec<State>,
    /// All of these roles, which the CA attests.
    #[serde(default)]
    #[param(required = false)]
    role: Vec<String>,
    /// All of these tags, as `KEY` or `KEY=VALUE`. Any member can declare any tag.
    #[serde(default)]
    #[param(required = false)]
    tag: Vec<String>,
    /// List what the agent knows even if it has not joined, instead of failing with 503.
    #[serde(default)]
    #[param(required = false)]
    partial: bool,
    /// Include the members that have been gone for longer than the setting `hide_after`. `state`
    /// implies this.
    #[serde(default)]
    #[param(required = false)]
    all: bool,
}

impl Filter {
    /// Returns `true` if the member has any of the states, and all of the roles and tags.
    fn matches(&self, row: &MemberRow) -> bool {
        (self.state.is_empty() || self.state.iter().any(|state| state.as_str() == row.state))
            && self.role.iter().all(|role| row.roles.contains(role))
            && self.tag.iter().all(|tag| tags::matches(&row.tags, tag))
    }
}

fn states() -> ArrayBuilder {
    let state = ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(State::ALL.map(State::as_str)));
    ArrayBuilder::new().items(state).description(Some(
        "Any of these states. A member in the state `accused` is still considered running.",
    ))
}

/// List members, including this agent.
#[utoipa::path(get, path = "/v1/members", operation_id = "list_members", params(Filter),
    responses((status = 200, body = Vec<MemberRow>)))]
pub(super) async fn list(
    agent: Agent,
    Params(filter): Params<Filter>,
) -> Result<Json<Vec<MemberRow>>, ApiError> {
    let _scan = agent.scan.lock().await;
    if !filter.partial {
        check_ready(&agent)?;
    }

    let hide_after =
        if filter.all || !filter.state.is_empty() { Duration::MAX } else { agent.hide_after };
    let mut rows = queries::members(&agent.client, hide_after).await?;
    rows.retain(|row| filter.matches(row));
    Ok(Json(rows))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Candidates {
    /// The number of members to return; 1 by default.
    #[param(maximum = 65535)]
    count: Option<u16>,
    /// Only members with all of these roles.
    #[serde(default)]
    #[param(required = false)]
    role: Vec<String>,
    /// Only members with all of these tags, as `KEY` or `KEY=VALUE`. Any member can declare any
    /// tag.
    #[serde(default)]
    #[param(required = false)]
    tag: Vec<String>,
}

/// List the live members that own a key, starting with its first owner.
///
/// All members with the same view compute the same owners, whether they are agents or use the
/// library. Ownership is not a lock: each side of a partition has its own owner.
#[utoipa::path(get, path = "/v1/owners/{key}",
    params(("key" = String, Path, description = "Any text; may contain slashes."), Candidates),
    responses((status = 200, body = Vec<MemberRow>)))]
pub(super) async fn owners(
    agent: Agent,
    Segment(key): Segment,
    Params(Candidates { count, role, tag }): Params<Candidates>,
) -> Result<Json<Vec<MemberRow>>, ApiError> {
    let _scan = agent.scan.lock().await;
    check_ready(&agent)?;

    let candidates = agent.client.snapshot().among(|member| {
        role.iter().all(|role| member.has_role(role))
            && tag.iter().all(|tag| tags::matches(&member.tags, tag))
    });
    let owners = candidates.owners(key, count.unwrap_or(1).into());
    let owners = Vec::from_iter(owners.iter().map(|owner| owner.id));

    let now = agent.client.diagnostics().now().mono;
    let rows = agent.client.diagnostics().query(move |node| {
        let members = owners.iter().filter_map(|owner| node.view().member(owner));
        members.map(|member| MemberRow::new(&member, &node.view(), now)).collect()
    });
    Ok(Json(rows.await?))
}

fn check_ready(agent: &Agent) -> Result<(), ApiError> {
    match agent.client.snapshot().readiness()? {
        ifrit::Readiness::Ready => Ok(()),
        reason => Err(ApiError::unavailable(reason)),
    }
}

/// Explain a member's state, with any signed evidence.
#[utoipa::path(get, path = "/v1/members/{member}",
    params(("member" = String, Path, description = "An attested name, `declared:NAME`, an id or an id prefix.")),
    responses((status = 200, body = ExplainRow)))]
pub(super) async fn explain(
    agent: Agent,
    _: NoParams,
    Segment(member): Segment,
) -> Result<Json<ExplainRow>, ApiError> {
    let _scan = agent.scan.lock().await;
    queries::explain(&agent.client, &member).await.map(Json)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Timeout {
    /// Time to wait for the response; 10s by default.
    #[param(inline)]
    timeout: Option<Span>,
}

impl Timeout {
    pub(super) fn get(&self) -> Duration {
        self.timeout.map_or(TIMEOUT_DEFAULT, |span| span.0.min(TIMEOUT_MAX))
    }
}

/// Measure the round-trip time to another member, without involving its application.
#[utoipa::path(post, path = "/v1/members/{member}/ping",
    params(("member" = String, Path, description = "An attested name, `declared:NAME`, an id or an id prefix."), Timeout),
    responses((status = 200, body = PongRow)))]
pub(super) async fn ping(
    agent: Agent,
    Segment(member): Segment,
    Params(timeout): Params<Timeout>,
) -> Result<Json<PongRow>, ApiError> {
    let to = queries::resolve_peer(&agent, &member).await?;
    queries::ping(&agent.client, to, &member, timeout.get()).await.map(Json)
}

/// Stream membership events.
///
/// The first event is `watching`; every later change follows it. To resume, send the last `id`
/// as `Last-Event-ID`. If events are no longer available, `lagged` takes their place: read the
/// members again.
#[utoipa::path(get, path = "/v1/events",
    params(("Last-Event-ID" = Option<String>, Header)),
    responses((status = 200, content_type = "text/event-stream", body = EventRow)))]
pub(super) async fn events(
    agent: Agent,
    _: NoParams,
    headers: HeaderMap,
) -> Result<impl IntoResponse, ApiError> {
    let last = headers.get("last-event-id").map(|id| id.to_str().unwrap_or_default());
    let cursor = agent.events.cursor(last);
    let live = agent.client.diagnostics().query(|node| node.view().live()).await?;

    // The kind is only in the data, so that one listener receives all events.
    let encode = |row: EventRow, id: Option<String>| {
        let event = match id {
            Some(id) => Event::default().id(id),
            None => Event::default(),
        };
        event.json_data(row)
    };

    let first = encode(EventRow::watching(agent.client.id(), live), cursor.id());
    let rest = stream::unfold(cursor, move |mut cursor| async move {
        let row = cursor.next().await?;
        Some((encode(row, cursor.id()), cursor))
    });
    Ok(Sse::new(stream::iter([first]).chain(rest)).keep_alive(KeepAlive::new()))
}

/// List the events that the agent remembers, oldest first.
#[utoipa::path(get, path = "/v1/history", responses((status = 200, body = Vec<EventRow>)))]
pub(super) async fn history(agent: Agent, _: NoParams) -> Result<Json<Vec<EventRow>>, ApiError> {
    let _scan = agent.scan.lock().await;
    let rows = queries::history(&agent.client).await?;
    Ok(Json(rows.into_iter().map(|row| row.event).collect()))
}

/// List the revoked members.
#[utoipa::path(get, path = "/v1/revocations", responses((status = 200, body = RevocationsRow)))]
pub(super) async fn revocations(
    agent: Agent,
    _: NoParams,
) -> Result<Json<RevocationsRow>, ApiError> {
    let _scan = agent.scan.lock().await;
    queries::revocations(&agent.client, None).await.map(Json)
}

/// Import one revocation list that the CA has signed, in PEM format.
#[utoipa::path(post, path = "/v1/revocations", request_body(content = String, content_type = "text/plain"),
    responses((status = 200, body = RevocationsRow)))]
pub(super) async fn import_revocations(
    agent: Agent,
    _: NoParams,
    TextBody(list): TextBody,
) -> Result<Json<RevocationsRow>, ApiError> {
    queries::revocations(&agent.client, Some(&list)).await.map(Json)
}
