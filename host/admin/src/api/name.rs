//! Path parameter extraction.

use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;

use crate::response::Problem;

/// A route's single path parameter, such as a plugin name or an object ID.
#[derive(Debug)]
pub(super) struct Name(pub(super) String);

impl<S: Send + Sync> FromRequestParts<S> for Name {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, app: &S) -> Result<Self, Problem> {
        let name = Path::<String>::from_request_parts(parts, app).await;
        let name = name.map_err(|rejection| Problem::bad(rejection.body_text()))?;
        Ok(Self(name.0))
    }
}
