//! JSON request and response bodies.

use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Problem;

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
