//! The two ways to reach a handler: in process, and over a socket.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::{Request, Response};

/// An HTTP client whose requests go to `handler` and never leave the process.
pub fn client<F: Future<Output = Response> + Send + 'static>(
    handler: impl Fn(Request) -> F + Send + Sync + 'static,
) -> HttpClient {
    HttpClient::new(InProcess(handler))
}

/// Serves connections until this future is dropped.
pub async fn listen<F: Future<Output = Response> + Send + 'static>(
    listener: TcpListener,
    handler: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let _ = stream.set_nodelay(true);
        let handler = handler.clone();
        let service = service_fn(move |request| {
            let handler = handler.clone();
            async move { exchange(request, &handler).await }
        });
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        // A client's disconnect is not a failure of the server.
        while connections.try_join_next().is_some() {}
    }
}

async fn exchange<F: Future<Output = Response>>(
    request: http::Request<impl Body>,
    handler: &impl Fn(Request) -> F,
) -> io::Result<http::Response<Halves>> {
    let lost = || io::Error::other("the connection was lost");
    let request = Request::read(request).await.ok_or_else(lost)?;
    let Response {
        status,
        headers,
        mut body,
    } = handler(request).await;
    if status == Response::DISCONNECT.status {
        return Err(lost());
    }
    let mut response = http::Response::builder().status(status);
    for (name, value) in headers {
        response = response.header(name, value);
    }
    let first = body.split_to(body.len() / 2);
    response
        .body(Halves([first, body]))
        .map_err(io::Error::other)
}

struct InProcess<H>(H);

impl<H> fmt::Debug for InProcess<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InProcess").finish_non_exhaustive()
    }
}

#[async_trait]
impl<H, F> HttpService for InProcess<H>
where
    H: Fn(Request) -> F + Send + Sync + 'static,
    F: Future<Output = Response> + Send + 'static,
{
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = exchange(request, &self.0).await;
        let response =
            response.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(|never| match never {}))))
    }
}

/// A body in two frames, so that a client cannot rely on getting it at once.
struct Halves([Bytes; 2]);

impl Body for Halves {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = self.0.iter_mut().find(|half| !half.is_empty());
        Poll::Ready(next.map(|half| Ok(Frame::data(std::mem::take(half)))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.iter().map(|half| half.len() as u64).sum())
    }
}
