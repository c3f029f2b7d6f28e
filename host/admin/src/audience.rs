//! Keeps credentials and the values of rows from a client without the admin token.

use aedile_app_db::{has_quotation, without_quotations};
use aedile_engine::credentials::{MASK, mask_report, masked_text};
use aedile_engine::rewrite_strings;
use aedile_ops::runs::RequestedRun;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use serde::Serialize;

use crate::options::AdminOptions;
use crate::response::Json;

/// Who has sent a request. The middleware adds it to the request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Administrator,
    /// Any user of the machine, on a node without a token.
    Local,
    /// Someone without the node's token.
    Stranger,
}

impl Audience {
    pub(crate) fn of(options: &AdminOptions, headers: &HeaderMap) -> Self {
        match (&options.token, bearer_token(headers)) {
            (None, _) => Self::Local,
            (Some(token), Some(given)) if token.is(given) => Self::Administrator,
            (Some(_), _) => Self::Stranger,
        }
    }

    /// The reasons why a node is not ready reveal deployment details, so beyond loopback they need the token.
    pub(crate) fn may_see_reasons(self, options: &AdminOptions) -> bool {
        self == Self::Administrator || !options.is_public()
    }

    /// A reason can quote a row, which a stranger may not see any more than the log that has it.
    pub(crate) async fn filter(self, response: Response) -> Response {
        if self != Self::Stranger {
            return response;
        }
        let (parts, body) = response.into_parts();
        let kind = parts.headers.get(header::CONTENT_TYPE);
        let body = match kind.map(HeaderValue::as_bytes) {
            Some(b"application/json") => match to_bytes(body, usize::MAX).await {
                Ok(document) => without_row_values(document).into(),
                Err(_) => return StatusCode::INTERNAL_SERVER_ERROR.into_response(),
            },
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
            (Self::Stranger, Some(input)) => MASK.clone_into(input),
            _ => {}
        }
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let authorization = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    match authorization.split_once(' ')? {
        (scheme, token) if scheme.eq_ignore_ascii_case("bearer") => Some(token.trim()),
        _ => None,
    }
}

/// Filters a JSON document, or whole events. Each document is on one line.
fn without_row_values(bytes: Bytes) -> Bytes {
    let text = String::from_utf8_lossy(&bytes);
    if !has_quotation(&text) {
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
    rewrite_strings(&mut document, without_quotations);
    format!("{label}{document}")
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
