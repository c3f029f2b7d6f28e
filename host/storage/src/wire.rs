//! What an S3 service answered to a request, as it came over the wire.
//!
//! The client library turns answers into errors whose status and code it does
//! not show, fails a whole bulk delete for one key's `SlowDown`, panics on a key
//! that it did not send, and lists nothing beside a key that it would not write.
//! So the answer is read here, below the library, which is shown a bulk answer or
//! an empty page of our own making instead.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};

use crate::answer::{BulkAnswer, Refusal, line};
use crate::page::Page;

/// The longest error answer that is read.
const ERROR_LIMIT: usize = 64 << 10;

/// The longest answer to a bulk delete or a listing that is read: 1000 keys stay
/// below, with an error each or with each byte written as a reference.
const KEYS_LIMIT: usize = 8 << 20;

/// What the library is shown when a bulk delete was answered.
const SHOWN_BULK: &[u8] = b"<DeleteResult><Deleted><Key>-</Key></Deleted></DeleteResult>";

/// What it is shown when a listing was.
const SHOWN_PAGE: &[u8] = b"<ListBucketResult/>";

tokio::task_local! {
    static RECORD: Arc<Mutex<Record>>;
}

/// The last answer to a request of this task.
#[derive(Debug, Default)]
pub(crate) struct Record {
    /// The answer; none if the request was never sent.
    pub(crate) answer: Option<Answer>,
    /// The service's clock in milliseconds, if it told it.
    pub(crate) date_ms: Option<i64>,
    /// The service put a marker over the bytes instead of deleting them.
    pub(crate) marked: bool,
}

/// What came back.
#[derive(Debug)]
pub(crate) enum Answer {
    /// A success other than of a bulk delete or a listing.
    Success,
    /// The answer to a bulk delete.
    Bulk(BulkAnswer),
    /// The answer to a listing.
    Page(Page),
    /// A success whose body is no answer to what was asked.
    Garbled(String),
    /// An error.
    Refused(Refusal),
    /// No answer: not connected, cut off, or not asked for want of credentials.
    Broken {
        /// What went wrong.
        text: String,
        /// It will not do by itself: whoever gives out the credentials refuses.
        lasting: bool,
    },
}

/// Run requests and tell, besides their result, what the wire said last.
pub(crate) async fn recorded<F: Future>(requests: F) -> (F::Output, Record) {
    let record = Arc::new(Mutex::new(Record::default()));
    let output = RECORD.scope(Arc::clone(&record), requests).await;
    let record = std::mem::take(&mut *record.lock().unwrap_or_else(PoisonError::into_inner));
    (output, record)
}

fn record(change: impl FnOnce(&mut Record)) {
    // Outside of `recorded` nobody asks.
    let _ = RECORD.try_with(|record| {
        change(&mut record.lock().unwrap_or_else(PoisonError::into_inner));
    });
}

fn no_answer(text: String, lasting: bool) {
    record(|record| record.answer = Some(Answer::Broken { text, lasting }));
}

/// An HTTP client that records the responses.
#[derive(Debug)]
pub(crate) struct Wire {
    pub(crate) inner: HttpClient,
    /// Requests to the bucket carry no signature.
    pub(crate) unsigned: bool,
}

/// Whether a request carries a signature, as those to a bucket do. The library sends
/// those for credentials through the same clients.
fn is_signed(request: &HttpRequest) -> bool {
    let header = request.headers().get("authorization");
    let signature = header.is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"));
    let query = request.uri().query().unwrap_or_default();
    signature || query.contains("X-Amz-Signature=")
}

impl Wire {
    /// Ask for credentials. What is answered says nothing of a bucket or an object.
    async fn ask_for_credentials(
        &self,
        request: HttpRequest,
        what: &str,
    ) -> Result<HttpResponse, HttpError> {
        let host = request.uri().host().unwrap_or_default().to_owned();
        let failed = |why: &str, lasting| {
            let text = format!("no credentials: {host} was asked for {what}: {why}");
            no_answer(text, lasting);
        };
        let answer = self.inner.execute(request).await;
        match &answer {
            Ok(response) if response.status().is_success() => {}
            Ok(response) => {
                let status = response.status();
                let passing = matches!(status.as_u16(), 408 | 429) || status.is_server_error();
                failed(&format!("HTTP {}", status.as_u16()), !passing);
            }
            Err(error) => failed(&line(&chain(error)), false),
        }
        answer
    }
}

#[async_trait]
impl HttpService for Wire {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if !self.unsigned && !is_signed(&request) {
            return self
                .ask_for_credentials(request, "the machine's role")
                .await;
        }
        // This one is signed, but its success must not be mistaken for that of a delete.
        if request.uri().query() == Some("session") {
            return self
                .ask_for_credentials(request, "an S3 Express session")
                .await;
        }
        let query = request.uri().query().unwrap_or_default();
        let bulk = query == "delete";
        let list = query.split('&').any(|field| field == "list-type=2");
        no_answer("no answer".into(), false);
        let response = match self.inner.execute(request).await {
            Ok(response) => response,
            Err(error) => return Err(broken(error)),
        };
        let status = response.status();
        let (parts, body) = response.into_parts();
        let header = |name: &str| {
            parts
                .headers
                .get(name)
                .and_then(|value| value.to_str().ok())
        };
        let date_ms = header("date").and_then(milliseconds);
        let marked = header("x-amz-delete-marker") == Some("true");
        record(|record| {
            record.date_ms = date_ms;
            record.marked |= marked;
        });
        if status.is_success() && !bulk && !list {
            record(|record| record.answer = Some(Answer::Success));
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
            let refusal = Refusal::read(status.as_u16(), &body);
            record(|record| record.answer = Some(Answer::Refused(refusal)));
            return Ok(HttpResponse::from_parts(parts, body.into()));
        }
        let (answer, shown) = if list {
            (Page::read(&body).map(Answer::Page), SHOWN_PAGE)
        } else {
            (BulkAnswer::read(&body).map(Answer::Bulk), SHOWN_BULK)
        };
        record(|record| {
            record.marked |= matches!(&answer, Ok(Answer::Bulk(answer)) if answer.marked);
            record.answer = Some(answer.unwrap_or_else(Answer::Garbled));
        });
        Ok(HttpResponse::from_parts(
            parts,
            Bytes::from_static(shown).into(),
        ))
    }
}

fn broken(error: HttpError) -> HttpError {
    let text = line(&chain(&error));
    no_answer(text, false);
    error
}

/// The error and what caused it; the first is the least telling.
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

/// The body, as far as the limit.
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
#[error("the answer is longer than {0} bytes")]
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
