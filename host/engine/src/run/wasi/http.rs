//! `wasi:http` outgoing requests, on top of `http.send`.
//!
//! Wasmtime's implementation expects a task to send each request, but only a host call can reach
//! the tick's host. So that task only collects the body, and the request is sent when the plugin
//! asks for its response. Grants, limits and secrets are then those of `http.send`.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::header::CONTENT_LENGTH;
use http_body_util::{BodyExt as _, Full};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wasmtime::component::{Linker, Resource};
use wasmtime_wasi_http::p2::bindings::http::types::HostFutureIncomingResponse as _;
use wasmtime_wasi_http::p2::types::HostFutureIncomingResponse as FutureResponse;
use wasmtime_wasi_http::{
    Error, RequestOptions, WasiBody, WasiHttpCtx, WasiHttpCtxView, WasiHttpHooks, WasiHttpView,
};

use crate::bindings::generated::aedile::maintenance::http::Host as _;
use crate::run::context::Context;
use crate::wit::{CallError, ErrorKind, Header, Level, Request, Response};

/// The name under which Wasmtime defines the interface. Earlier 0.2 versions resolve to it.
const TYPES: &str = "wasi:http/types@0.2.12";

/// The requests whose body or response the host may hold at once, each of up to one host call.
const MAX_OPEN: usize = 16;

/// The size of a set of headers, and of one write to a body. Each handle can hold this much.
const BUFFER_BYTES: usize = 32 << 10;

type Task<T> = Box<dyn Future<Output = Result<T, Error>> + Send>;

/// Needs a linker that allows shadowing.
pub(super) fn add_to_linker(linker: &mut Linker<Context>) -> wasmtime::Result<()> {
    wasmtime_wasi_http::p2::add_only_http_to_linker_async(linker)?;
    linker.instance(TYPES)?.func_wrap_async(
        "[method]future-incoming-response.get",
        |mut store, (future,): (Resource<FutureResponse>,)| {
            Box::new(async move {
                let context: &mut Context = store.data_mut();
                if !context.exchange(&future).await? {
                    return Ok((None,));
                }
                Ok((context.http().get(future)?,))
            })
        },
    )
}

/// One tick's `wasi:http` state.
pub(super) struct Requests {
    ctx: WasiHttpCtx,
    hooks: Collector,
}

impl Requests {
    pub(super) fn new(max_bytes: usize) -> Self {
        let mut ctx = WasiHttpCtx::new();
        ctx.set_field_size_limit(BUFFER_BYTES);
        let open = Arc::new(Semaphore::new(MAX_OPEN));
        Self {
            ctx,
            hooks: Collector { max_bytes, open },
        }
    }
}

impl WasiHttpView for Context {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        let wasi = self.wasi();
        WasiHttpCtxView {
            ctx: &mut wasi.http.ctx,
            hooks: &mut wasi.http.hooks,
            table: &mut wasi.table,
        }
    }
}

/// Answers each request with a placeholder that carries it as an [`Unsent`] extension.
struct Collector {
    max_bytes: usize,
    open: Arc<Semaphore>,
}

/// A complete request, or why it was refused.
#[derive(Clone)]
struct Unsent(Result<(Request, Arc<OwnedSemaphorePermit>), CallError>);

impl WasiHttpHooks for Collector {
    fn set_host_header(&mut self) -> bool {
        false
    }

    fn p2_outgoing_body_chunk_size(&mut self) -> usize {
        BUFFER_BYTES
    }

    fn send_request(
        &mut self,
        request: http::Request<WasiBody>,
        options: Option<RequestOptions>,
        _: Task<()>,
    ) -> Task<(http::Response<WasiBody>, Task<()>)> {
        let max_bytes = self.max_bytes;
        let permit = self.open.clone().try_acquire_owned();
        let unsent = async move {
            let permit = permit.map_err(|_| {
                let message = format!("{MAX_OPEN} requests are open; read or drop their responses");
                CallError::new(ErrorKind::LimitExceeded, message)
            })?;
            Ok((
                collect(request, options, max_bytes).await?,
                Arc::new(permit),
            ))
        };
        Box::new(async move {
            let mut placeholder = http::Response::new(WasiBody::default());
            placeholder.extensions_mut().insert(Unsent(unsent.await));
            Ok((placeholder, Box::new(async { Ok(()) }) as Task<()>))
        })
    }
}

async fn collect(
    request: http::Request<WasiBody>,
    options: Option<RequestOptions>,
    max_bytes: usize,
) -> Result<Request, CallError> {
    let (head, mut frames) = request.into_parts();
    let mut body = Vec::new();
    while let Some(frame) = frames.frame().await {
        let frame = frame
            .map_err(|_| CallError::new(ErrorKind::InvalidArgument, "the body was not finished"))?;
        body.extend_from_slice(&frame.into_data().unwrap_or_default());
        if body.len() > max_bytes {
            let message =
                format!("the body exceeds the plugin's host-call-bytes limit of {max_bytes} bytes");
            return Err(CallError::new(ErrorKind::LimitExceeded, message));
        }
    }
    // The host sets the length itself.
    let headers = head
        .headers
        .iter()
        .filter(|(name, _)| *name != CONTENT_LENGTH);
    let headers = headers.map(|(name, value)| Header {
        name: name.to_string(),
        value: String::from_utf8_lossy(value.as_bytes()).into_owned(),
    });
    let timeout = options.and_then(|options| options.first_byte_timeout);
    let millis = timeout.map_or(0, |timeout| timeout.as_millis().max(1));
    Ok(Request {
        method: head.method.to_string(),
        url: head.uri.to_string(),
        headers: headers.collect(),
        body,
        timeout_ms: u32::try_from(millis).unwrap_or(u32::MAX),
    })
}

impl Context {
    /// Sends the request of `future` if that is still to do. Returns `false` while the plugin has
    /// not finished the body.
    async fn exchange(&mut self, future: &Resource<FutureResponse>) -> wasmtime::Result<bool> {
        let state = self.wasi().table.get_mut(future)?;
        if let FutureResponse::Pending(task) = state {
            match task.now_or_never() {
                Some(collected) => *state = FutureResponse::Ready(collected),
                None => return Ok(false),
            }
        }
        let FutureResponse::Ready(Ok((placeholder, _))) = state else {
            return Ok(true);
        };
        let Some(Unsent(unsent)) = placeholder.extensions_mut().remove() else {
            return Ok(true);
        };
        let received = match unsent {
            Ok((request, permit)) => {
                let response = self.send(request).await?;
                response.and_then(|response| convert(response, permit))
            }
            Err(error) => Err(error),
        };
        let received = received.map_err(|error| self.error_code(error));
        let state = self.wasi().table.get_mut(future)?;
        match (received, &mut *state) {
            (Ok(response), FutureResponse::Ready(Ok((placeholder, _)))) => *placeholder = response,
            (Ok(_), _) => {}
            (Err(error), _) => *state = FutureResponse::Ready(Err(error)),
        }
        Ok(true)
    }

    /// Most of WASI's error codes have no text, so the reason goes to the plugin's log.
    fn error_code(&mut self, error: CallError) -> Error {
        let mut line = format!("wasi:http: {}", error.message);
        self.mask.apply(&mut line);
        self.log_line(Level::Warn, &line);
        match error.kind {
            ErrorKind::Denied | ErrorKind::UnlistedOrigin => Error::HttpRequestDenied,
            ErrorKind::Timeout => Error::HttpResponseTimeout,
            ErrorKind::ResponseTooLarge => Error::HttpResponseBodySize(None),
            _ => Error::InternalError(Some(error.message)),
        }
    }
}

/// A response body, which counts as an open request until it is read or dropped.
struct Body {
    bytes: Vec<u8>,
    _permit: Arc<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Body {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn convert(
    response: Response,
    permit: Arc<OwnedSemaphorePermit>,
) -> Result<http::Response<WasiBody>, CallError> {
    let mut builder = http::Response::builder().status(response.status);
    for Header { name, value } in response.headers {
        // As a string, the value would have to be ASCII.
        builder = builder.header(name, value.into_bytes());
    }
    let body = Full::new(Bytes::from_owner(Body {
        bytes: response.body,
        _permit: permit,
    }));
    builder
        .body(body.map_err(Error::from).boxed_unsync())
        .map_err(|error| {
            CallError::new(ErrorKind::Unavailable, format!("invalid response: {error}"))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_header_may_have_any_text() {
        let header = Header {
            name: "x-file".to_owned(),
            value: "é.csv".to_owned(),
        };
        let response = Response {
            status: 200,
            headers: vec![header],
            body: Vec::new(),
        };
        let permit = Arc::new(tokio::sync::Semaphore::new(1)).try_acquire_owned();
        let converted = convert(response, Arc::new(permit.expect("a permit"))).expect("a response");
        assert_eq!(converted.headers()["x-file"], "é.csv".as_bytes());
    }
}
