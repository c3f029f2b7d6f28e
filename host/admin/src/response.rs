//! JSON bodies and error responses.

use aedile_control::{ChangeError, ControlError};
use aedile_engine::shorten;
use aedile_log::{LogError, LogErrorKind};
use axum::body::Bytes;
use axum::extract::rejection::QueryRejection;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum request body size in bytes.
pub(crate) const MAX_BODY: usize = 16 << 10;
/// Maximum size in bytes of a body that contains a module. Base64 adds a third.
pub(crate) const MAX_MODULE_BODY: usize = 176 << 20;

/// A JSON body. Invalid requests are rejected with a [`Problem`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(text) => ([(header::CONTENT_TYPE, "application/json")], text).into_response(),
            Err(error) => {
                tracing::error!(%error, "failed to serialize the response as JSON");
                axum::http::StatusCode::INTERNAL_SERVER_ERROR.into_response()
            }
        }
    }
}

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for Json<T> {
    type Rejection = Problem;

    async fn from_request(request: Request, app: &S) -> Result<Self, Problem> {
        let kind = request.headers().get(header::CONTENT_TYPE);
        let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        // CSRF protection: an HTML form cannot send this content type.
        if !kind.to_lowercase().starts_with("application/json") {
            let text = "unsupported content type; send `Content-Type: application/json`";
            return Err(Problem::new(415, "content-type", text.to_owned()));
        }
        let body = Bytes::from_request(request, app).await;
        let body = body.map_err(|rejection| match rejection.status().as_u16() {
            413 => Problem::too_large(),
            _ => Problem::bad(rejection.body_text()),
        })?;
        let value = serde_json::from_slice(&body);
        value
            .map(Self)
            .map_err(|error| Problem::bad(format!("invalid request body: {error}")))
    }
}

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Problem {
    #[serde(skip)]
    status: u16,
    /// A machine-readable error code.
    error: &'static str,
    /// A human-readable description.
    pub(crate) message: String,
    /// Suggestions for a misspelled name.
    near: Vec<String>,
}

impl Problem {
    pub(crate) fn new(status: u16, error: &'static str, message: String) -> Self {
        Self {
            status,
            error,
            message,
            near: Vec::new(),
        }
    }

    pub(crate) fn near(mut self, near: Vec<String>) -> Self {
        self.near = near;
        self
    }

    pub(crate) fn busy() -> Self {
        let text = "too many concurrent requests; try again in a second";
        Self::new(503, "busy", text.to_owned())
    }

    pub(crate) fn rate_limited() -> Self {
        let text = "rate limit exceeded; try again in a second";
        Self::new(429, "rate", text.to_owned())
    }

    pub(crate) fn too_large() -> Self {
        let text = format!(
            "request body too large: the limit is {} bytes, or {} MiB for deploy, import and set",
            MAX_BODY,
            MAX_MODULE_BODY >> 20
        );
        Self::new(413, "size", text)
    }

    pub(crate) fn unauthorised(text: &str) -> Self {
        Self::new(401, "token", text.to_owned())
    }

    pub(crate) fn bad(text: String) -> Self {
        Self::new(400, "bad-request", text)
    }

    pub(crate) fn conflict(text: String) -> Self {
        Self::new(409, "conflict", text)
    }
}

impl IntoResponse for Problem {
    fn into_response(mut self) -> Response {
        self.message = shorten(&self.message).into_owned();
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(&self)).into_response();
        let more = match self.status {
            401 => Some((header::WWW_AUTHENTICATE, "Bearer")),
            429 | 503 => Some((header::RETRY_AFTER, "1")),
            _ => None,
        };
        if let Some((name, value)) = more {
            let value = HeaderValue::from_static(value);
            response.headers_mut().insert(name, value);
        }
        response
    }
}

impl From<QueryRejection> for Problem {
    fn from(rejection: QueryRejection) -> Self {
        Self::bad(rejection.body_text())
    }
}

impl From<ChangeError> for Problem {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Unknown(text) => Self::new(404, "unknown-plugin", text),
            ChangeError::Unreadable(text) => Self::conflict(text),
            other @ ChangeError::Refused(_) => Self::conflict(other.to_string()),
        }
    }
}

impl From<LogError> for Problem {
    fn from(error: LogError) -> Self {
        let word = match error.kind() {
            LogErrorKind::Unavailable | LogErrorKind::ReadOnly => "database",
            _ => "log",
        };
        Self::new(503, word, error.to_string())
    }
}

impl From<ControlError> for Problem {
    fn from(error: ControlError) -> Self {
        match error {
            ControlError::Change(error) => error.into(),
            ControlError::Log(error) => error.into(),
            ControlError::Name(_) => Self::bad(error.to_string()),
            ControlError::Request | ControlError::Unknown(_) => {
                Self::new(503, "unknown-outcome", error.to_string())
            }
            other => Self::conflict(other.to_string()),
        }
    }
}
