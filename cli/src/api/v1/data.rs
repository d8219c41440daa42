//! Application data: requests, broadcasts, values and signatures. Payloads are raw bodies.

use super::members::Timeout;
use crate::{
    agent::published::Changed,
    api::{
        queries,
        state::{Agent, Shared},
    },
    http::{
        ApiError,
        extract::{NoParams, Params, Payload, Segment},
    },
    output::hex,
    settings::values::Span,
};
use axum::{Json, extract::State, http::StatusCode, response::IntoResponse};
use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use ifrit::{
    MemberId,
    discovery::Completeness,
    error::{BroadcastError, ClientError},
    identity::{Signature, SignatureStatus},
    values::Value,
};
use ifrit_driver::service::RESERVED_KEY_PREFIX;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// Arbitrary bytes.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
#[expect(dead_code, reason = "describes a raw body")]
struct Binary(Vec<u8>);

/// Send the body, up to 1 MiB, to a member's application and return its response.
#[utoipa::path(post, path = "/v1/members/{member}/request",
    params(("member" = String, Path, description = "An attested name, `declared:NAME`, an id or an id prefix."), Timeout),
    request_body(content = inline(Binary), content_type = "application/octet-stream"),
    responses((status = 200, body = inline(Binary), content_type = "application/octet-stream",
        headers(("Ifrit-From" = String, description = "The id of the member that responded.")))))]
pub(super) async fn request(
    agent: Agent,
    Segment(member): Segment,
    Params(timeout): Params<Timeout>,
    Payload(body): Payload,
) -> Result<impl IntoResponse, ApiError> {
    let to = queries::resolve_peer(&agent, &member).await?;
    let timeout = timeout.get();

    let response = agent.client.request(to, body).timeout(timeout).await;
    let response = response.map_err(|error| queries::request_failure(error, &member, timeout))?;
    Ok(([("ifrit-from", to.to_string())], response))
}

#[derive(Serialize, ToSchema)]
pub(super) struct Sent {
    /// The broadcast's sequence number. The numbering starts again when the agent restarts.
    sequence: u64,
}

/// Broadcast the body, up to 64 KiB, to all other members.
///
/// Each member receives the broadcast once, and in order. The call waits if the broadcast would
/// exceed the rate that peers accept.
#[utoipa::path(post, path = "/v1/broadcast",
    request_body(content = inline(Binary), content_type = "application/octet-stream"),
    responses((status = 200, body = Sent)))]
pub(super) async fn broadcast(
    agent: Agent,
    _: NoParams,
    Payload(body): Payload,
) -> Result<Json<Sent>, ApiError> {
    match agent.client.broadcast(body).await {
        Ok(sequence) => Ok(Json(Sent { sequence })),
        Err(error @ BroadcastError::TooLarge { .. }) => {
            Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, error))
        }
        Err(error) => Err(ApiError::unavailable(error)),
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ValueFilter {
    /// Only keys that start with this.
    prefix: Option<String>,
    /// Only the values of this member: an attested name, an id or an id prefix.
    member: Option<String>,
}

/// A value that a member has published. It has either `text` or `base64`.
#[derive(Serialize, ToSchema)]
pub(super) struct ValueRow {
    member: String,
    key: String,
    /// The value, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    /// The value, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

/// List the values of live members. Any member can publish any key.
#[utoipa::path(get, path = "/v1/values", params(ValueFilter), responses((status = 200, body = Vec<ValueRow>)))]
pub(super) async fn values(
    State(shared): State<Shared>,
    agent: Agent,
    Params(filter): Params<ValueFilter>,
) -> Result<Json<Vec<ValueRow>>, ApiError> {
    // The catalog does not wait for members without roles, but they have values too.
    let has_all = agent.client.diagnostics().query(|node| node.view().has_all_values()).await?;
    if !has_all || shared.catalog.latest().completeness() == Completeness::Incomplete {
        return Err(ApiError::unavailable(Completeness::Incomplete));
    }

    let _scan = agent.scan.lock().await;
    let owner = match &filter.member {
        Some(member) => Some(queries::resolve(&agent.client, member).await?),
        None => None,
    };

    let mut values = agent.client.values().find(filter.prefix.unwrap_or_default()).await?;
    // Service records are unverified in this form.
    values.retain(|value| {
        !value.key.starts_with(RESERVED_KEY_PREFIX) && owner.is_none_or(|id| id == value.member)
    });

    let row = |Value { member, key, value, .. }| {
        let text = str::from_utf8(&value).ok().map(str::to_owned);
        ValueRow {
            member: member.to_string(),
            key,
            base64: text.is_none().then(|| BASE64.encode(&value)),
            text,
        }
    };
    Ok(Json(values.into_iter().map(row).collect()))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Lifetime {
    /// Remove the value after this time, unless it is set again.
    #[param(inline)]
    ttl: Option<Span>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Scheduled {
    /// Time until the agent's budget allows it to publish the change, normally 0.
    delay_ms: u64,
    /// Whether the change survives a restart. False if the agent's disk is full or read-only.
    persisted: bool,
}

/// Publish the body as a value of this member. This survives restarts.
#[utoipa::path(put, path = "/v1/agent/values/{key}",
    params(("key" = String, Path, description = "Up to 255 bytes; may contain slashes."), Lifetime),
    request_body(content = inline(Binary), content_type = "application/octet-stream"),
    responses((status = 200, body = Scheduled)))]
pub(super) async fn set_value(
    agent: Agent,
    Segment(key): Segment,
    Params(Lifetime { ttl }): Params<Lifetime>,
    Payload(value): Payload,
) -> Result<Json<Scheduled>, ApiError> {
    let key = unreserved(key)?;
    let ttl = ttl.map(|ttl| ttl.0);
    scheduled(agent.published.set_value(&agent.client, key, Some(value.into()), ttl).await)
}

/// Remove a value of this member, if it is set.
#[utoipa::path(delete, path = "/v1/agent/values/{key}", params(("key" = String, Path)),
    responses((status = 200, body = Scheduled)))]
pub(super) async fn remove_value(
    agent: Agent,
    _: NoParams,
    Segment(key): Segment,
) -> Result<Json<Scheduled>, ApiError> {
    let key = unreserved(key)?;
    scheduled(agent.published.set_value(&agent.client, key, None, None).await)
}

fn unreserved(key: String) -> Result<String, ApiError> {
    if key.starts_with(RESERVED_KEY_PREFIX) {
        return Err(ApiError::bad_request(format!(
            "keys under {RESERVED_KEY_PREFIX} are reserved: choose another prefix"
        )));
    }
    Ok(key)
}

fn scheduled(
    result: Result<Changed<ifrit::values::Scheduled>, ClientError>,
) -> Result<Json<Scheduled>, ApiError> {
    match result {
        Ok(Changed { result, is_persisted }) => Ok(Json(Scheduled {
            delay_ms: result.delay.as_millis() as u64,
            persisted: is_persisted,
        })),
        Err(error @ ClientError::TooLarge { .. }) => {
            Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))
        }
        Err(error) => Err(error.into()),
    }
}

/// A signature and its signer.
#[derive(Serialize, Deserialize, ToSchema, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Signed {
    /// The signer's full id.
    #[schema(value_type = String)]
    #[param(value_type = String, pattern = "^m-[a-z2-7]{51}[aq]$")]
    member: MemberId,
    /// 64 bytes in hex.
    #[param(pattern = "^[0-9a-fA-F]{128}$")]
    signature: String,
}

/// Sign the body with this member's key. The signature is never valid for a protocol message.
#[utoipa::path(post, path = "/v1/sign",
    request_body(content = inline(Binary), content_type = "application/octet-stream"),
    responses((status = 200, body = Signed)))]
pub(super) async fn sign(agent: Agent, _: NoParams, Payload(body): Payload) -> Json<Signed> {
    Json(Signed { member: agent.client.id(), signature: hex(&agent.client.sign(&body).0) })
}

#[derive(Serialize, ToSchema)]
pub(super) struct Verified {
    /// `valid`, `invalid`, or `unknown` if the signer is not in this agent's view.
    status: &'static str,
}

/// Verify that a member's application has signed the body.
#[utoipa::path(post, path = "/v1/verify", params(Signed),
    request_body(content = inline(Binary), content_type = "application/octet-stream"),
    responses((status = 200, body = Verified)))]
pub(super) async fn verify(
    agent: Agent,
    Params(signed): Params<Signed>,
    Payload(body): Payload,
) -> Result<Json<Verified>, ApiError> {
    let bytes = HEXLOWER_PERMISSIVE
        .decode(signed.signature.as_bytes())
        .ok()
        .and_then(|bytes| bytes.try_into().ok());
    let invalid = || {
        ApiError::bad_request("invalid query: signature: expected the 128 hex digits from /v1/sign")
    };
    let signature = Signature(bytes.ok_or_else(invalid)?);

    let status = match agent.client.verify(signed.member, &body, &signature).await? {
        SignatureStatus::Valid => "valid",
        SignatureStatus::Invalid => "invalid",
        SignatureStatus::Unknown => "unknown",
    };
    Ok(Json(Verified { status }))
}
