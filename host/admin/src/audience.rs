//! Keeps credentials and the values of rows from a client without the admin token.

use std::convert::Infallible;
use std::sync::Arc;

use aedile_engine::credentials::{mask_report, masked_text};
use aedile_ops::runs::RequestedRun;
use aedile_runtime::internal::without_quotations;
use axum::body::{Body, to_bytes};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use serde::Serialize;
use serde_json::Value;

use crate::options::AdminOptions;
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
        Ok(Self::of(&app.options, &parts.headers))
    }
}

impl Audience {
    pub(crate) fn of(options: &AdminOptions, headers: &HeaderMap) -> Self {
        match token_is_valid(options, headers) {
            Some(true) => Self::Administrator,
            _ if options.token.is_none() => Self::Local,
            _ => Self::Stranger,
        }
    }

    /// A reason can quote a row, which a stranger may not see any more than the log that has it.
    pub(crate) async fn filter(self, response: Response) -> Response {
        if self != Self::Stranger {
            return response;
        }
        let (parts, body) = response.into_parts();
        let kind = parts.headers.get(header::CONTENT_TYPE);
        let body = match kind.map(HeaderValue::as_bytes) {
            Some(b"application/json") => {
                let document = to_bytes(body, usize::MAX).await.unwrap_or_default();
                without_row_values(document).into()
            }
            Some(b"text/event-stream") => {
                Body::from_stream(body.into_data_stream().map_ok(without_row_values))
            }
            _ => body,
        };
        Response::from_parts(parts, body)
    }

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

/// Whether the request's token is valid; `None` if none was sent or configured.
pub(crate) fn token_is_valid(options: &AdminOptions, headers: &HeaderMap) -> Option<bool> {
    let given = headers.get(header::AUTHORIZATION)?;
    let token = options.token.as_ref()?;
    let right = given.to_str().ok().and_then(|given| {
        let (scheme, given) = given.split_once(' ')?;
        Some(scheme.eq_ignore_ascii_case("bearer") && token.is(given.trim()))
    });
    Some(right.unwrap_or(false))
}

/// Filters a JSON document, or whole events. Each document is on one line.
fn without_row_values(bytes: Bytes) -> Bytes {
    let text = String::from_utf8_lossy(&bytes);
    if without_quotations(&text) == text {
        return bytes;
    }
    let lines: Vec<_> = text.split('\n').map(filter_line).collect();
    lines.join("\n").into()
}

fn filter_line(line: &str) -> String {
    let (label, document) = line.split_at(line.find(['{', '[']).unwrap_or(line.len()));
    let Ok(mut document) = serde_json::from_str(document) else {
        return label.to_owned();
    };
    unquote(&mut document);
    format!("{label}{document}")
}

fn unquote(value: &mut Value) {
    match value {
        Value::String(text) => *text = without_quotations(text),
        Value::Array(items) => items.iter_mut().for_each(unquote),
        Value::Object(fields) => fields.values_mut().for_each(unquote),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_keep_their_form_without_the_values() {
        let events = |reason| format!("event: a\ndata: {{\"r\":[\"{reason}\",\"z\"]}}\n\n");
        for (reason, kept) in [(r#"x ‹\"ann\"› y"#, "x y"), ("x ‹an", "x"), ("x", "x")] {
            assert_eq!(without_row_values(events(reason).into()), events(kept));
        }
    }
}
