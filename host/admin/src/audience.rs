//! Shows credentials only to a client that has the admin token.

use std::convert::Infallible;
use std::sync::Arc;

use aedile_engine::credentials::{mask_report, masked_text};
use aedile_ops::runs::RequestedRun;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use serde::Serialize;

use crate::middleware::token_is_valid;
use crate::response::Json;
use crate::state::AppState;

/// Who has sent a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Administrator,
    /// Any user of the machine, on a node without a token.
    Local,
    /// Someone without the node's token.
    Stranger,
}

impl FromRequestParts<Arc<AppState>> for Audience {
    type Rejection = Infallible;

    async fn from_request_parts(
        parts: &mut Parts,
        app: &Arc<AppState>,
    ) -> Result<Self, Infallible> {
        Ok(match token_is_valid(&app.options, &parts.headers) {
            Some(true) => Self::Administrator,
            _ if app.options.token.is_none() => Self::Local,
            _ => Self::Stranger,
        })
    }
}

impl Audience {
    /// The response with a document that has configurations in it.
    pub(crate) fn show(self, document: impl Serialize) -> Response {
        if self == Self::Administrator {
            return Json(document).into_response();
        }
        let mut masked = serde_json::json!(document);
        mask_report(&mut masked);
        Json(masked).into_response()
    }

    pub(crate) fn mask_input(self, request: &mut RequestedRun) {
        match (self, &mut request.input) {
            (Self::Local, Some(input)) => *input = masked_text(input),
            (Self::Stranger, Some(input)) => "***".clone_into(input),
            _ => {}
        }
    }
}
