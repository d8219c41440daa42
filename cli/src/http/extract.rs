//! Extractors that bound their input and reject it with an [`ApiError`].

use super::ApiError;
use axum::{
    BoxError,
    body::{Bytes, HttpBody},
    extract::{FromRequest, FromRequestParts, Path, Request},
    http::{StatusCode, request::Parts},
};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use ifrit_driver::host::text;
use ifrit_node::REQUEST_MAX;
use serde::de::DeserializeOwned;
use std::{fmt, time::Duration};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout, timeout_at},
};

/// Maximum size of a request body in bytes: the largest payload that a member accepts.
const BODY_MAX: usize = REQUEST_MAX;
/// Timeout for receiving a request body, and for getting room for it.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum total size of the large bodies in memory, across all listeners. It is an eighth of the
/// memory that the manifests give a pod.
const BODIES_MAX: usize = 32 * BODY_MAX;
/// Size up to which a body does not count, so that stalled uploads cannot delay a registration. The
/// limit on connections bounds these.
const SMALL_BODY_MAX: usize = 16 * 1024;

/// One permit for each byte of [`BODIES_MAX`].
static BODIES: Semaphore = Semaphore::const_new(BODIES_MAX);

/// The raw request body.
pub(crate) struct Payload(pub(crate) Bytes);

/// A body that counts towards [`BODIES_MAX`] until its last use.
struct Upload {
    bytes: Vec<u8>,
    permit: Option<SemaphorePermit<'static>>,
}

impl AsRef<[u8]> for Upload {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<S: Sync> FromRequest<S> for Payload {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let mut body = Limited::new(request.into_body(), BODY_MAX);
        // A chunked body states no size, so this is then the limit.
        let size = body.size_hint().upper().map_or(BODY_MAX, |size| size as usize);
        let mut upload = Upload { bytes: Vec::new(), permit: None };

        let mut deadline = Instant::now() + BODY_TIMEOUT;
        while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(|_| too_slow())? {
            let data = frame.map_err(unusable)?.into_data().unwrap_or_default();

            // The whole size is reserved at once, because partial uploads could block each other.
            if upload.permit.is_none() && upload.bytes.len() + data.len() > SMALL_BODY_MAX {
                let permit = timeout(BODY_TIMEOUT, BODIES.acquire_many(size as u32)).await;
                upload.permit = Some(permit.ok().and_then(Result::ok).ok_or_else(too_many)?);
                upload.bytes.reserve_exact(size - upload.bytes.len());
                deadline = Instant::now() + BODY_TIMEOUT;
            }
            upload.bytes.extend_from_slice(&data);
        }

        // A chunked body may have been shorter than its reservation.
        if let Some(permit) = &mut upload.permit {
            upload.bytes.shrink_to_fit();
            drop(permit.split(size - upload.bytes.len()));
        }
        Ok(Self(Bytes::from_owner(upload)))
    }
}

fn too_slow() -> ApiError {
    ApiError::new(
        StatusCode::REQUEST_TIMEOUT,
        format!("the body did not arrive within {BODY_TIMEOUT:?}"),
    )
}

fn too_many() -> ApiError {
    ApiError::unavailable(format!(
        "other large requests hold {BODIES_MAX} bytes; this one has had no effect"
    ))
}

fn unusable(error: BoxError) -> ApiError {
    if error.is::<LengthLimitError>() {
        let message = format!("the body is too long: at most {BODY_MAX} bytes");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    } else {
        ApiError::bad_request(format!("invalid body: {error}"))
    }
}

/// A body of text, which may come from a file.
pub(crate) struct TextBody(pub(crate) String);

impl<S: Sync> FromRequest<S> for TextBody {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let Payload(body) = Payload::from_request(request, state).await?;
        let text = text::decode(&body);
        text.map(Self).map_err(|error| ApiError::bad_request(format!("invalid body: {error}")))
    }
}

/// A JSON body. The content type is ignored, so that `curl -d` works.
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<S: Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let TextBody(body) = TextBody::from_request(request, state).await?;
        let value: serde_json::Value = serde_json::from_str(&body)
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
