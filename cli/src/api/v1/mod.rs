//! The agent's HTTP API. The OpenAPI document is generated from the routes below, so a handler's
//! doc comment is its public documentation.

mod agent;
mod data;
mod members;
mod services;

use super::state::Shared;
use crate::http::{
    ApiError, ErrorBody,
    token::{Token, bearer},
};
use axum::{
    Json, Router,
    extract::{Request, State},
    http::{Method, StatusCode, Uri},
    middleware::{Next, from_fn_with_state},
    response::Response,
    routing::{get, put},
};
use std::sync::Arc;
use utoipa::{
    OpenApi,
    openapi::{
        self, Content, Ref, RefOr, Required, ResponseBuilder,
        security::{Http, HttpAuthScheme, SecurityScheme},
    },
};
use utoipa_axum::{router::OpenApiRouter, routes};

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Ifrit agent",
        description = "Served on the agent's Unix socket, and with `--api` on TCP, where the read \
            token permits GET and `/v1/verify`, and the write token permits everything."
    ),
    paths(data::set_value, data::remove_value, members::owners),
    components(schemas(ErrorBody, data::Scheduled)),
    security(("token" = []))
)]
struct Document;

/// The tokens for access over TCP.
pub(crate) struct Tokens {
    pub(crate) read: Token,
    pub(crate) write: Token,
}

fn routes() -> (Router<Shared>, openapi::OpenApi) {
    OpenApiRouter::with_openapi(Document::openapi())
        .routes(routes!(members::list))
        .routes(routes!(members::explain))
        .routes(routes!(members::ping))
        .routes(routes!(members::events))
        .routes(routes!(members::history))
        .routes(routes!(members::revocations, members::import_revocations))
        .routes(routes!(services::list))
        .routes(routes!(services::lookup))
        .routes(routes!(services::targets))
        .routes(routes!(services::local))
        .routes(routes!(services::register, services::deregister))
        .routes(routes!(services::maintenance))
        .routes(routes!(services::report))
        .routes(routes!(data::request))
        .routes(routes!(data::broadcast))
        .routes(routes!(data::values))
        .routes(routes!(data::sign))
        .routes(routes!(data::verify))
        .routes(routes!(agent::about))
        .routes(routes!(agent::metrics))
        .routes(routes!(agent::round_trips))
        .routes(routes!(agent::page))
        .routes(routes!(agent::set_tag, agent::remove_tag))
        .routes(routes!(agent::leave))
        // Keys contain slashes, for which OpenAPI has no syntax.
        .route("/v1/agent/values/{*key}", put(data::set_value).delete(data::remove_value))
        .route("/v1/owners/{*key}", get(members::owners))
        .split_for_parts()
}

/// Adds what all operations have in common.
fn complete(mut document: openapi::OpenApi) -> openapi::OpenApi {
    let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    document.components.get_or_insert_default().add_security_scheme("token", scheme);

    let errors = [
        ("4XX", "The request is invalid or not permitted, and has changed nothing."),
        ("502", "The other member is unreachable, or has failed the request."),
        ("503", "The agent is starting or stopping, or its view is incomplete. Retry."),
        ("504", "The other member did not respond in time."),
    ];

    for (path, item) in &mut document.paths.paths {
        let operations = [&mut item.get, &mut item.put, &mut item.post, &mut item.delete];
        for operation in operations.into_iter().flatten() {
            operation.tags = None;

            // An empty payload is valid.
            if let Some(RefOr::T(body)) = &mut operation.request_body
                && body.content.contains_key("application/octet-stream")
            {
                body.required = Some(Required::False);
            }

            // Only a request to another member can fail with 502 or 504.
            let applies = |(status, _): &(&str, _)| {
                path.ends_with("/request") || ["4XX", "503"].contains(status)
            };
            for (status, description) in errors.into_iter().filter(applies) {
                let body = Content::new(Some(Ref::from_schema_name("Error")));
                let response = ResponseBuilder::new()
                    .description(description)
                    .content("application/json", body);
                operation.responses.responses.insert(status.to_owned(), response.into());
            }
        }
    }
    document
}

/// Returns the API. With `tokens`, every request must present one.
pub(crate) fn router(shared: Shared, tokens: Option<Tokens>) -> Router {
    // Built on demand, because few agents are ever asked for it.
    let document = async || Json(complete(routes().1));
    let not_found = async |uri: Uri| {
        ApiError::not_found(format!(
            "there is no endpoint {}: /v1/openapi.json lists them all",
            uri.path()
        ))
    };
    let not_allowed = async |method: Method| {
        ApiError::new(
            StatusCode::METHOD_NOT_ALLOWED,
            format!("this endpoint does not support {method}: see the Allow header"),
        )
    };

    let (router, _) = routes();
    let router = router
        .route("/v1/openapi.json", get(document))
        .fallback(not_found)
        .method_not_allowed_fallback(not_allowed)
        .with_state(shared);
    match tokens {
        Some(tokens) => router.layer(from_fn_with_state(Arc::new(tokens), authorise)),
        None => router,
    }
}

async fn authorise(
    State(tokens): State<Arc<Tokens>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let token = bearer(request.headers()).unwrap_or_default();
    let can_write = tokens.write.matches(token);

    if !can_write && !tokens.read.matches(token) {
        return Err(ApiError::new(
            StatusCode::UNAUTHORIZED,
            "missing or invalid token: send `Authorization: Bearer TOKEN`, with read.token or write.token from the agent's directory",
        ));
    }
    if !can_write && !is_read_only(&request) {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "this token is read-only: use the write token",
        ));
    }

    Ok(next.run(request).await)
}

/// Returns `true` if the read token permits the request. `/v1/verify` is a POST without effects.
fn is_read_only(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD) || request.uri().path() == "/v1/verify"
}
