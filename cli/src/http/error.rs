//! Error responses.

use crate::output::error::{exit_code, format_error};
use axum::{
    Json,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use ifrit::error::{ClientError, Stopped};
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// The body of every error response.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Error)]
pub(crate) struct ErrorBody {
    /// What is wrong, and what to do about it.
    pub(crate) error: String,
    /// For a request to a member: whether its handler may have run. If false, a retry is safe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) may_have_run: Option<bool>,
    /// For a request that the member's handler failed: its code. An agent reports the HTTP status
    /// of its application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<u32>,
}

/// A failed request. A 4xx status means that it changed nothing and should not be repeated.
#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) body: ErrorBody,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, error: impl fmt::Display) -> Self {
        Self { status, body: ErrorBody { error: error.to_string(), ..ErrorBody::default() } }
    }

    pub(crate) fn bad_request(error: impl fmt::Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, error)
    }

    pub(crate) fn not_found(error: impl fmt::Display) -> Self {
        Self::new(StatusCode::NOT_FOUND, error)
    }

    pub(crate) fn unavailable(error: impl fmt::Display) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, error)
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.body.error)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(self.body)).into_response();
        let (name, value) = match self.status {
            StatusCode::UNAUTHORIZED => (header::WWW_AUTHENTICATE, "Bearer"),
            StatusCode::SERVICE_UNAVAILABLE => (header::RETRY_AFTER, "1"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}

impl From<Stopped> for ApiError {
    fn from(_: Stopped) -> Self {
        Self::unavailable("the agent is stopping")
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        use ifrit::discovery::RegistrationError::{MissingRole, RoutingTag};

        match error {
            ClientError::Stopped(stopped) => stopped.into(),
            ClientError::Registration(MissingRole(_) | RoutingTag(_)) => {
                Self::new(StatusCode::FORBIDDEN, error)
            }
            error => Self::bad_request(error),
        }
    }
}

impl From<anyhow::Error> for ApiError {
    fn from(error: anyhow::Error) -> Self {
        let status = match exit_code(&error) {
            2 => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, format_error(&error))
    }
}
