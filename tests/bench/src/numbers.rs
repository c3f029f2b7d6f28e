//! A simulated S3 service that stores only uploads. It computes responses from object ids, so that
//! benchmarks measure the client.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_storage::object_key;
use aedile_tests_support::s3::{Quota, REGION};
use futures_util::StreamExt as _;
use hyper::body::Incoming;
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, LAST_MODIFIED};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use s3s::Body;
use tokio::net::TcpListener;

/// The contents of every object.
const BYTES: &str = "the bytes of an object, more than the last forty-eight of them";
/// Keys in a page.
const PAGE: usize = 1000;
/// The number of leading key digits, which encode the object id in reverse.
const DIGITS: u32 = 8;

/// A running service.
pub(crate) struct Numbers {
    address: SocketAddr,
    inner: Arc<Inner>,
    runtime: Option<tokio::runtime::Runtime>,
}

struct Inner {
    /// The number of objects. Every id below this exists.
    objects: u64,
    latency: Duration,
    quota: Option<Mutex<Quota>>,
    clock: SharedClock,
    deletes: AtomicU64,
    rejected: AtomicU64,
    /// Requests for the contents of data objects.
    reads: AtomicU64,
    uploads: Mutex<BTreeMap<String, Vec<u8>>>,
}

impl Numbers {
    /// Starts the service on dedicated low-priority threads, because a real service would have
    /// its own machine. Each request is delayed by `latency`, and `quota` limits the keys
    /// deleted per second.
    pub(crate) async fn start(
        objects: u64,
        latency: Duration,
        quota: Option<f64>,
        clock: &SharedClock,
    ) -> anyhow::Result<Self> {
        let inner = Arc::new(Inner {
            objects,
            latency,
            quota: quota.map(|keys| Mutex::new(Quota::new(keys, clock.boot()))),
            clock: clock.clone(),
            deletes: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            uploads: Mutex::default(),
        });
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .on_thread_start(|| {
                let this = Some(rustix::thread::gettid());
                let _ = rustix::process::setpriority_process(this, 19);
            })
            .enable_all()
            .build()?;
        let listener = runtime
            .spawn(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
            .await??;
        let address = listener.local_addr()?;
        runtime.spawn(serve(listener, inner.clone()));
        Ok(Self {
            address,
            inner,
            runtime: Some(runtime),
        })
    }

    /// The service's storage URI.
    pub(crate) fn uri(&self) -> String {
        format!(
            "-2@s3://numbers?region={REGION}&endpoint=http://{}&pathStyle=true",
            self.address
        )
    }

    /// Returns how many data objects were read since the last call.
    pub(crate) fn reads(&self) -> u64 {
        self.inner.reads.swap(0, Ordering::Relaxed)
    }

    /// Returns the number of delete requests since the last call, and how many exceeded the
    /// quota.
    pub(crate) fn deletes(&self) -> (u64, u64) {
        let take = |count: &AtomicU64| count.swap(0, Ordering::Relaxed);
        (take(&self.inner.deletes), take(&self.inner.rejected))
    }
}

impl Drop for Numbers {
    fn drop(&mut self) {
        // This runs inside another runtime, where blocking is not allowed.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn serve(listener: TcpListener, inner: Arc<Inner>) {
    while let Ok((stream, _)) = listener.accept().await {
        let _ = stream.set_nodelay(true);
        let inner = inner.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request| answer(inner.clone(), request));
            // A client disconnect is not a server error.
            let _ = http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}

async fn answer(
    inner: Arc<Inner>,
    request: Request<Incoming>,
) -> Result<Response<Body>, Infallible> {
    if !inner.latency.is_zero() {
        inner.clock.sleep(inner.latency).await;
    }
    let uri = request.uri().clone();
    let query = uri.query().unwrap_or_default();
    let (method, key) = (
        request.method().clone(),
        uri.path().trim_start_matches("/numbers/"),
    );
    let upload = inner.uploads().get(key).cloned();
    Ok(match method {
        Method::GET if query.contains("list-type=2") => text(200, inner.page(query)),
        Method::GET if query.contains("versioning") => {
            text(200, "<VersioningConfiguration/>".to_owned())
        }
        Method::GET if query.contains("uploads") => {
            text(200, "<ListMultipartUploadsResult/>".to_owned())
        }
        Method::POST => inner.delete(&String::from_utf8_lossy(&body(request).await)),
        Method::PUT => {
            let bytes = body(request).await;
            inner.uploads().insert(key.to_owned(), bytes);
            let mut response = text(200, String::new());
            response
                .headers_mut()
                .insert(ETAG, hyper::header::HeaderValue::from_static("\"1\""));
            response
        }
        Method::GET | Method::HEAD if upload.is_some() || inner.has(uri.path()) => {
            inner.reads.fetch_add(
                u64::from(upload.is_none() && method == Method::GET),
                Ordering::Relaxed,
            );
            let bytes = upload.unwrap_or_else(|| BYTES.into());
            let size = bytes.len();
            let ranged = request.headers().contains_key("range");
            let mut response = Response::new(match method {
                Method::HEAD => Body::empty(),
                _ => Body::from(bytes),
            });
            let headers = response.headers_mut();
            headers.insert(CONTENT_LENGTH, size.into());
            headers.insert(ETAG, hyper::header::HeaderValue::from_static("\"1\""));
            let then = "Fri, 15 Jan 2027 08:00:00 GMT";
            headers.insert(LAST_MODIFIED, hyper::header::HeaderValue::from_static(then));
            if ranged && let Ok(range) = format!("bytes 0-{}/{size}", size - 1).parse() {
                headers.insert(CONTENT_RANGE, range);
                *response.status_mut() = hyper::StatusCode::PARTIAL_CONTENT;
            }
            response
        }
        _ => text(404, "<Error><Code>NoSuchKey</Code></Error>".to_owned()),
    })
}

async fn body(request: Request<Incoming>) -> Vec<u8> {
    let (mut whole, mut body) = (Vec::new(), Body::from(request.into_body()));
    while let Some(Ok(part)) = body.next().await {
        whole.extend_from_slice(&part);
    }
    whole
}

fn text(status: u16, body: String) -> Response<Body> {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() =
        hyper::StatusCode::from_u16(status).unwrap_or(hyper::StatusCode::INTERNAL_SERVER_ERROR);
    response
}

impl Inner {
    fn has(&self, path: &str) -> bool {
        let id = path
            .rsplit_once("/DEFAULT/")
            .map(|(_, id)| id.parse::<u64>());
        matches!(id, Some(Ok(id)) if id < self.objects)
    }

    fn uploads(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
        self.uploads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The keys after the one that the query names. Only uploads can be listed by prefix.
    fn page(&self, query: &str) -> String {
        let field = |name| {
            let value = query.split('&').find_map(|pair| pair.strip_prefix(name));
            value.unwrap_or_default().replace("%2F", "/")
        };
        let (prefix, after) = (
            field("prefix="),
            field("start-after=").max(field("continuation-token=")),
        );
        // Uploads begin with `aedile/`, which follows the keys that begin with `aedf`.
        let digits = after.replace("aedile", "aedfffff");
        let digits = digits
            .get(..DIGITS as usize)
            .and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let ids = ids(self.objects, digits).take(if prefix.is_empty() { PAGE } else { 0 });
        let mut keys: Vec<_> = ids.map(|id| (object_key(id), BYTES.len())).collect();
        for (key, bytes) in self
            .uploads()
            .iter()
            .filter(|(key, _)| **key > after && key.starts_with(&prefix))
        {
            keys.insert(
                keys.partition_point(|(other, _)| other < key),
                (key.clone(), bytes.len()),
            );
        }
        let mut xml = String::with_capacity(PAGE * 160);
        xml.push_str("<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
        for (key, size) in keys.iter().take(PAGE) {
            let _ = write!(
                xml,
                "<Contents><Key>{key}</Key><LastModified>2027-01-15T08:00:00.000Z</LastModified>\
                 <ETag>&quot;1&quot;</ETag><Size>{size}</Size></Contents>"
            );
        }
        if let Some((last, _)) = keys.get(PAGE - 1) {
            let _ = write!(
                xml,
                "<IsTruncated>true</IsTruncated><NextContinuationToken>{last}</NextContinuationToken>"
            );
        }
        xml.push_str("</ListBucketResult>");
        xml
    }

    fn delete(&self, sent: &str) -> Response<Body> {
        let keys: Vec<&str> = sent
            .split("<Key>")
            .skip(1)
            .filter_map(|rest| Some(rest.split_once("</Key>")?.0))
            .collect();
        self.deletes.fetch_add(1, Ordering::Relaxed);
        let now = self.clock.boot();
        let granted = self.quota.as_ref().is_none_or(|quota| {
            let mut quota = quota.lock().unwrap_or_else(PoisonError::into_inner);
            quota.grants(keys.len(), now)
        });
        if !granted {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return text(503, "<Error><Code>SlowDown</Code></Error>".to_owned());
        }
        let mut xml = String::with_capacity(keys.len() * 64);
        xml.push_str("<DeleteResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
        for key in keys {
            let _ = write!(xml, "<Deleted><Key>{key}</Key></Deleted>");
        }
        xml.push_str("</DeleteResult>");
        text(200, xml)
    }
}

/// The ids below `objects` in key order, starting after the key with the prefix `after`. A
/// key's prefix is its id with the hex digits reversed.
fn ids(objects: u64, after: Option<u32>) -> impl Iterator<Item = u64> {
    let highest = u32::try_from(objects.saturating_sub(1)).unwrap_or(u32::MAX);
    let digits = (u32::BITS - highest.leading_zeros()).div_ceil(4).max(1);
    // Only these digits differ from 0, and they come first.
    let step = 1_u64 << (4 * (DIGITS - digits));
    let from = after.map_or(0, |after| (u64::from(after) / step + 1) * step);
    (from..1 << 32)
        .step_by(usize::try_from(step).unwrap_or(usize::MAX))
        .map(|place| u64::from(backwards(place as u32)))
        .filter(move |&id| id < objects)
}

/// Reverses the hexadecimal digits of `number`.
fn backwards(number: u32) -> u32 {
    let bytes = number.swap_bytes();
    ((bytes & 0x0f0f_0f0f) << 4) | ((bytes >> 4) & 0x0f0f_0f0f)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_come_in_the_order_of_their_keys() {
        for objects in [1, 16, 17, 1000, 70_000] {
            let mut expected: Vec<u64> = (0..objects).collect();
            expected.sort_by_key(|&id| object_key(id));
            assert!(ids(objects, None).eq(expected.iter().copied()), "{objects}");
            let middle = expected.len() / 2;
            let after = u32::from_str_radix(&object_key(expected[middle])[..8], 16);
            let rest = ids(objects, after.ok());
            assert!(rest.eq(expected[middle + 1..].iter().copied()), "{objects}");
        }
    }
}
