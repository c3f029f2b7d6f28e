//! Intercepts S3 responses below the client library.
//!
//! The library hides the status and code of errors, fails a whole bulk delete on one key's
//! `SlowDown`, panics on a key it did not send, rejects a listing that contains a key it
//! would not write, and misses most errors that arrive with status 200. This module parses
//! and records the real response, and gives the library a placeholder for bulk deletes and
//! listings.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::SharedClock;
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use reqwest::StatusCode;

use crate::certificate::with_certificate_remedy;
use crate::page::Page;
use crate::response::{BulkResponse, ErrorResponse, line, root};

/// Maximum size of an error response, in bytes.
const ERROR_LIMIT: usize = 64 << 10;

/// Maximum size of a bulk delete or listing response. It fits 1000 keys, even if each has
/// an error or is fully escaped.
pub(crate) const KEYS_LIMIT: usize = 8 << 20;

/// Retries of a credential request. Deletes are never retried, but fetching their credentials is.
const CREDENTIAL_RETRIES: usize = 3;

/// The placeholder bulk delete response given to the library.
const PLACEHOLDER_BULK: &[u8] = b"<DeleteResult><Deleted><Key>-</Key></Deleted></DeleteResult>";

/// The placeholder listing given to the library.
const PLACEHOLDER_PAGE: &[u8] = b"<ListBucketResult/>";

tokio::task_local! {
    static RECORD: Arc<Mutex<Record>>;
}

/// The last response received by this task.
#[derive(Debug, Default)]
pub(crate) struct Record {
    /// The response, or `None` if no request was sent.
    pub(crate) response: Option<Response>,
    /// The response's `Date` header, in Unix milliseconds.
    pub(crate) date_ms: Option<i64>,
    /// Whether the service created a delete marker instead of removing the data.
    pub(crate) delete_marker: bool,
}

/// A classified response.
#[derive(Debug)]
pub(crate) enum Response {
    /// A successful response to anything but a bulk delete or listing.
    Success,
    /// A bulk delete response.
    Bulk(BulkResponse),
    /// A listing response.
    Page(Page),
    /// A success status with an invalid body.
    Malformed(String),
    /// An error.
    Refused(ErrorResponse),
    /// No response: the connection failed or credentials were unavailable.
    Failed {
        /// What went wrong.
        text: String,
        /// Whether the credential provider rejected the request, so retrying cannot help.
        permanent: bool,
    },
}

/// Runs `requests` and returns their output with the last recorded response.
pub(crate) async fn recorded<F: Future>(requests: F) -> (F::Output, Record) {
    let record = Arc::new(Mutex::new(Record::default()));
    let output = RECORD.scope(Arc::clone(&record), requests).await;
    let record = std::mem::take(&mut *record.lock().unwrap_or_else(PoisonError::into_inner));
    (output, record)
}

fn record(change: impl FnOnce(&mut Record)) {
    // There is no record to update outside `recorded`.
    let _ = RECORD.try_with(|record| {
        change(&mut record.lock().unwrap_or_else(PoisonError::into_inner));
    });
}

fn record_response(response: Response) {
    record(|record| record.response = Some(response));
}

/// An HTTP client that records the responses.
#[derive(Debug)]
pub(crate) struct RecordingClient {
    pub(crate) inner: HttpClient,
    /// Requests to the bucket carry no signature.
    pub(crate) unsigned: bool,
    pub(crate) clock: SharedClock,
}

/// The delay before a retry, after this many earlier ones.
pub(crate) fn retry_delay(earlier: usize) -> Duration {
    Duration::from_millis(100 << earlier.min(4))
}

/// Whether a request is signed. This distinguishes bucket requests from credential
/// requests, which the library sends through the same clients.
fn is_signed(request: &HttpRequest) -> bool {
    let header = request.headers().get("authorization");
    header.is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"))
}

impl RecordingClient {
    /// Forwards a credential request, and retries it after a temporary failure. Its status must
    /// not be attributed to a bucket or object.
    async fn fetch_credentials(
        &self,
        request: HttpRequest,
        what: &str,
    ) -> Result<HttpResponse, HttpError> {
        let host = request.uri().host().unwrap_or_default();
        let mut retries = 0;
        loop {
            let (answer, why, temporary) = match self.inner.execute(request.clone()).await {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) => {
                    let (parts, body) = response.into_parts();
                    let body = bounded(body, ERROR_LIMIT).await.unwrap_or_default();
                    let mut refusal = ErrorResponse::read(parts.status.as_u16(), &body);
                    // The message may quote the token.
                    refusal.message.clear();
                    let answer = HttpResponse::from_parts(parts, Bytes::new().into());
                    (Ok(answer), refusal.text(), refusal.is_temporary())
                }
                Err(error) => {
                    let why = line(&chain(&error));
                    (Err(error), why, true)
                }
            };
            let text = format!("no credentials: failed to get {what} from {host}: {why}");
            record_response(Response::Failed {
                text,
                permanent: !temporary,
            });
            if !temporary || retries == CREDENTIAL_RETRIES {
                return answer;
            }
            self.clock.sleep(retry_delay(retries)).await;
            retries += 1;
        }
    }
}

#[async_trait]
impl HttpService for RecordingClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.unsigned && !is_signed(&request) {
            return self.fetch_credentials(request, "the machine's role").await;
        }
        // This one is signed, but its success must not be mistaken for that of a delete.
        if request.uri().query() == Some("session") {
            return self
                .fetch_credentials(request, "an S3 Express session")
                .await;
        }
        let query = request.uri().query().unwrap_or_default();
        let bulk = query == "delete";
        let list = query.split('&').any(|field| field == "list-type=2");
        let writes = !request.method().is_safe();
        let copies = request.headers().contains_key("x-amz-copy-source");
        record_response(Response::Failed {
            text: "no response".into(),
            permanent: false,
        });
        let response = match self.inner.execute(request).await {
            Ok(response) => response,
            Err(error) => return Err(broken(error)),
        };
        let status = response.status();
        let (mut parts, body) = response.into_parts();
        let header = |name: &str| {
            parts
                .headers
                .get(name)
                .and_then(|value| value.to_str().ok())
        };
        let date_ms = header("date").and_then(milliseconds);
        let delete_marker = header("x-amz-delete-marker") == Some("true");
        record(|record| {
            record.date_ms = date_ms;
            record.delete_marker |= delete_marker;
        });
        if status.is_success() && !writes && !list {
            record(|record| record.response = Some(Response::Success));
            return Ok(HttpResponse::from_parts(parts, body));
        }
        let limit = if status.is_success() {
            KEYS_LIMIT
        } else {
            ERROR_LIMIT
        };
        let body = match bounded(body, limit).await {
            Ok(body) => body,
            Err(error) => return Err(broken(error)),
        };
        if !status.is_success() {
            let refusal = ErrorResponse::read(status.as_u16(), &body);
            // The library decides by the status alone whether to retry.
            if status == StatusCode::BAD_REQUEST && refusal.is_temporary() {
                parts.status = StatusCode::SERVICE_UNAVAILABLE;
            }
            record(|record| record.response = Some(Response::Refused(refusal)));
            return Ok(HttpResponse::from_parts(parts, body.into()));
        }
        if !bulk && !list {
            let response = match write_refusal(status.as_u16(), &body, copies) {
                Some(refusal) => {
                    parts.status = StatusCode::INTERNAL_SERVER_ERROR;
                    Response::Refused(refusal)
                }
                None => Response::Success,
            };
            record(|record| record.response = Some(response));
            return Ok(HttpResponse::from_parts(parts, body.into()));
        }
        let (answer, shown) = if list {
            (Page::read(&body).map(Response::Page), PLACEHOLDER_PAGE)
        } else {
            (
                BulkResponse::read(&body).map(Response::Bulk),
                PLACEHOLDER_BULK,
            )
        };
        record(|record| {
            record.delete_marker |=
                matches!(&answer, Ok(Response::Bulk(answer)) if answer.delete_marker);
            record.response = Some(answer.unwrap_or_else(Response::Malformed));
        });
        Ok(HttpResponse::from_parts(
            parts,
            Bytes::from_static(shown).into(),
        ))
    }
}

/// The error in a write's response that has a success status. S3 sends the status of a slow
/// write, such as a copy, before it knows the result.
fn write_refusal(status: u16, body: &[u8], copies: bool) -> Option<ErrorResponse> {
    match root(body).as_deref() {
        Some("Error") => Some(ErrorResponse::read(status, body)),
        Some("CopyObjectResult" | "CopyPartResult") => None,
        _ => copies.then(|| ErrorResponse {
            status,
            code: String::new(),
            message: "the response does not confirm the copy".to_owned(),
        }),
    }
}

fn broken(error: HttpError) -> HttpError {
    let text = with_certificate_remedy(line(&chain(&error)), "AWS_CA_BUNDLE");
    record_response(Response::Failed {
        text,
        permanent: false,
    });
    error
}

/// Formats an error with its sources, which are usually more specific.
fn chain(error: &dyn std::error::Error) -> String {
    let mut parts = Vec::new();
    let mut next = Some(error);
    while let Some(error) = next {
        let text = error.to_string();
        if parts.last() != Some(&text) {
            parts.push(text);
        }
        next = error.source();
    }
    parts.join(": ")
}

/// Reads the body, failing if it exceeds `limit` bytes.
pub(crate) async fn bounded(body: HttpResponseBody, limit: usize) -> Result<Bytes, HttpError> {
    let mut stream = body.bytes_stream();
    let mut read = BytesMut::new();
    while let Some(part) = stream.next().await {
        let part = part?;
        if read.len() + part.len() > limit {
            return Err(HttpError::new(HttpErrorKind::Decode, TooLong(limit)));
        }
        read.extend_from_slice(&part);
    }
    Ok(read.freeze())
}

#[derive(Debug, thiserror::Error)]
#[error("the response is longer than {0} bytes")]
struct TooLong(usize);

fn milliseconds(date: &str) -> Option<i64> {
    let since = httpdate::parse_http_date(date)
        .ok()?
        .duration_since(std::time::UNIX_EPOCH)
        .ok()?;
    i64::try_from(since.as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_is_read_up_to_its_limit() {
        let answer = || HttpResponseBody::from(Bytes::from_static(b"12345"));
        assert_eq!(bounded(answer(), 5).await.expect("all of it"), "12345");
        assert!(bounded(answer(), 4).await.is_err());
    }
}
