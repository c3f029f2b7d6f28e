//! Truncated HTTP responses.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::StreamExt as _;
use hyper::Response;
use hyper::body::{Body as HttpBody, Bytes, Frame};
use hyper::header::{CONTENT_LENGTH, HeaderValue, TRANSFER_ENCODING};
use s3s::Body;

use super::faults::Cut;

/// A body that yields half of the bytes and then an error, which closes the connection.
struct Half {
    bytes: Option<Bytes>,
    /// Whether the body has returned `Pending` once, which makes the server flush.
    flushed: bool,
}

impl HttpBody for Half {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        if let Some(bytes) = self.bytes.take() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        if !self.flushed {
            self.flushed = true;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(Some(Err(Cut)))
    }
}

/// Truncates the body to half its size, while `Content-Length` announces the full size.
pub(super) async fn half(response: Response<Body>) -> Result<Response<Body>, s3s::StdError> {
    let (mut parts, mut body) = response.into_parts();
    let mut whole = Vec::new();
    while let Some(part) = body.next().await {
        whole.extend_from_slice(&part?);
    }
    parts.headers.remove(TRANSFER_ENCODING);
    parts
        .headers
        .insert(CONTENT_LENGTH, HeaderValue::from(whole.len()));
    whole.truncate(whole.len() / 2);
    let half = Half {
        bytes: Some(whole.into()),
        flushed: false,
    };
    Ok(Response::from_parts(parts, Body::http_body(half)))
}
