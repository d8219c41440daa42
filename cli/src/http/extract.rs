//! Extractors that bound their input and reject it with an [`ApiError`].

use super::ApiError;
use axum::{
    body::Bytes,
    extract::{FromRequest, FromRequestParts, Path, Request},
    http::{StatusCode, request::Parts},
};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use ifrit_node::REQUEST_MAX;
use serde::de::DeserializeOwned;
use std::{fmt, time::Duration};
use tokio::time::timeout;

/// Maximum size of a request body in bytes: the largest payload that a member accepts.
const BODY_MAX: usize = REQUEST_MAX;
/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The raw request body.
pub(crate) struct Payload(pub(crate) Bytes);

impl<S: Sync> FromRequest<S> for Payload {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        match timeout(BODY_TIMEOUT, Limited::new(request.into_body(), BODY_MAX).collect()).await {
            Ok(Ok(body)) => Ok(Self(body.to_bytes())),
            Ok(Err(error)) if error.is::<LengthLimitError>() => Err(ApiError::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body is too long: at most {BODY_MAX} bytes"),
            )),
            Ok(Err(error)) => Err(ApiError::bad_request(format!("invalid body: {error}"))),
            Err(_) => Err(ApiError::new(
                StatusCode::REQUEST_TIMEOUT,
                format!("the body did not arrive within {BODY_TIMEOUT:?}"),
            )),
        }
    }
}

/// A JSON body. The content type is ignored, so that `curl -d` works.
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<S: Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let Payload(body) = Payload::from_request(request, state).await?;
        let value: serde_json::Value = serde_json::from_slice(&body)
            .map_err(|error| ApiError::bad_request(format!("the body is not JSON: {error}")))?;

        // serde would accept an array in place of a struct.
        if value.is_array() {
            return Err(ApiError::bad_request("invalid body: expected a JSON object"));
        }

        serde_path_to_error::deserialize(value).map(Self).map_err(|error| invalid("body", &error))
    }
}

/// Query parameters. A repeated parameter becomes a list.
pub(crate) struct Params<T>(pub(crate) T);

impl<S: Sync, T: DeserializeOwned> FromRequestParts<S> for Params<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let query = parts.uri.query().unwrap_or_default().as_bytes();
        let parsed =
            serde_path_to_error::deserialize(serde_html_form::Deserializer::from_bytes(query));
        parsed.map(Self).map_err(|error| invalid("query", &error))
    }
}

/// Rejects any query parameter, because the client expects it to have an effect.
pub(crate) struct NoParams;

impl<S: Sync> FromRequestParts<S> for NoParams {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        match parts.uri.query() {
            None | Some("") => Ok(Self),
            Some(_) => Err(ApiError::bad_request("invalid query: this endpoint has no parameters")),
        }
    }
}

/// The route's only path parameter.
pub(crate) struct Segment(pub(crate) String);

impl<S: Send + Sync> FromRequestParts<S> for Segment {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let path = Path::from_request_parts(parts, state).await;
        path.map(|Path(text)| Self(text)).map_err(ApiError::bad_request)
    }
}

fn invalid(part: &str, error: &serde_path_to_error::Error<impl fmt::Display>) -> ApiError {
    ApiError::bad_request(format!("invalid {part}: {error}"))
}
