//! An in-memory object store that returns S3 responses without using a socket. The
//! production client talks to it, including request signing and XML parsing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::future::poll_fn;
use std::pin::Pin;

use aedile_storage::{KeyKind, key_kind, object_key};
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use http::{Method, StatusCode};
use hyper::body::Body as _;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody,
    HttpService,
};

use crate::leftovers::{self, Kind, Leftovers};
use crate::objects::Content;
use crate::world::{Lost, Nanos, Port, Server, World};

/// The bucket of another cluster.
pub(crate) const FOREIGN: &str = "foreign";
/// The number of objects in the other cluster's bucket.
const FOREIGN_OBJECTS: u64 = 40;

const WHEN: &str = "Fri, 15 Jan 2027 08:00:00 GMT";

/// The stored objects and the store's active faults.
#[derive(Debug, Default)]
pub(crate) struct Bucket {
    objects: BTreeMap<String, Bytes>,
    data: BTreeSet<u64>,
    /// `None` unless the bucket is versioned.
    pub(crate) leftovers: Option<Leftovers>,
    /// How many data objects, versions and uploads anyone has removed.
    pub(crate) deleted: u64,
    /// How many delete requests Aedile nodes have sent.
    pub(crate) delete_requests: u64,
    /// How often each data object's delete has reached the store.
    pub(crate) delete_attempts: BTreeMap<u64, u32>,
    /// Limits the rate of deletes.
    pub(crate) quota: Option<Quota>,
    /// Throttled requests per thousand.
    pub(crate) throttles: u64,
    /// Per-key delete errors per thousand keys.
    pub(crate) refuses: u64,
    /// Whether every request fails.
    pub(crate) down: bool,
    /// Whether the nodes are configured with [`FOREIGN`] instead of this bucket.
    pub(crate) misconfigured: bool,
}

/// A token bucket that holds one second's deletes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quota {
    pub(crate) keys_per_second: u64,
    /// When the bucket is full again.
    pub(crate) full_at: Nanos,
    /// The number of requests that it has refused.
    pub(crate) refused: u64,
}

impl Quota {
    fn admits(&mut self, keys: u64, now: Nanos) -> bool {
        const SECOND: Nanos = 1_000_000_000;
        let full_at = self.full_at.max(now) + keys * SECOND / self.keys_per_second;
        let admitted = full_at <= now + SECOND;
        match admitted {
            true => self.full_at = full_at,
            false => self.refused += 1,
        }
        admitted
    }
}

impl Bucket {
    pub(crate) fn new(is_versioned: bool) -> Self {
        Self {
            leftovers: is_versioned.then(Leftovers::default),
            ..Self::default()
        }
    }

    pub(crate) fn has(&self, id: u64) -> bool {
        self.data.contains(&id)
    }

    /// The ids of the stored data objects.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> + '_ {
        self.data.iter().copied()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Bytes> {
        self.objects.get(key)
    }

    pub(crate) fn put(&mut self, key: String, bytes: Bytes) {
        if let KeyKind::Data(id) = key_kind(&key) {
            self.data.insert(id);
        }
        self.objects.insert(key, bytes);
    }

    fn remove(&mut self, key: &str) -> bool {
        if let KeyKind::Data(id) = key_kind(key) {
            self.deleted += u64::from(self.data.remove(&id));
        }
        self.objects.remove(key).is_some()
    }

    /// Ends throttling, per-key errors and any outage.
    pub(crate) fn heal(&mut self) {
        self.throttles = 0;
        self.refuses = 0;
        self.down = false;
    }
}

/// A parsed S3 request.
#[derive(Clone, Debug)]
struct Asked {
    method: Method,
    key: String,
    query: String,
    range: Option<String>,
    body: Bytes,
}

impl Asked {
    fn field(&self, name: &str) -> Option<String> {
        let mut fields = self
            .query
            .split('&')
            .map(|it| it.split_once('=').unwrap_or((it, "")));
        let (_, value) = fields.find(|(of, _)| *of == name)?;
        Some(value.replace("%2F", "/"))
    }

    /// The upload or version of a data object that the request removes.
    fn leftover(&self) -> Option<(Kind, u64, u64)> {
        let (KeyKind::Data(id), &Method::DELETE) = (key_kind(&self.key), &self.method) else {
            return None;
        };
        let names = [(Kind::Upload, "uploadId"), (Kind::Version, "versionId")];
        let number = |(kind, name)| Some((kind, id, self.field(name)?.parse().ok()?));
        names.into_iter().find_map(number)
    }
}

/// An S3 response: status, additional headers and body.
type Answered = (StatusCode, Vec<(&'static str, String)>, Bytes);

fn refused(status: u16, code: &str) -> Answered {
    let body = format!("<Error><Code>{code}</Code><Message>simulated</Message></Error>");
    let status = StatusCode::from_u16(status).unwrap_or_default();
    (status, Vec::new(), body.into())
}

fn ok(body: impl Into<Bytes>) -> Answered {
    (StatusCode::OK, Vec::new(), body.into())
}

impl World {
    /// Stores a data object or a composite.
    pub(crate) fn upload(&mut self, id: u64, content: Content) {
        let bytes = content.encode();
        if let Some(leftovers) = &mut self.bucket.leftovers {
            // An earlier attempt was interrupted.
            if self.random.in_thousand(100) {
                leftovers.add(Kind::Upload, id, Some(bytes.len()), self.now);
            }
            leftovers.add(Kind::Version, id, Some(bytes.len()), self.now);
        }
        self.bucket.put(object_key(id), bytes);
        self.truth.uploaded(id, content);
    }

    /// Deletes an object for PicoMQ's cleaner, and returns whether that succeeded.
    pub(crate) fn native_delete(&mut self, id: u64) -> bool {
        let deleted = !self.bucket.down && self.delete_key(&object_key(id)).is_none();
        if deleted {
            self.truth.undone(id);
        }
        deleted
    }

    /// Serve a request.
    fn serve(&mut self, asked: &Asked) -> Answered {
        if self.bucket.down {
            self.fired("store down");
            return refused(500, "InternalError");
        }
        if self.random.in_thousand(self.bucket.throttles) {
            self.fired("store throttles");
            return refused(503, "SlowDown");
        }
        if let (Some((kind, id, number)), Some(all)) =
            (asked.leftover(), &mut self.bucket.leftovers)
        {
            self.bucket.deleted += u64::from(all.remove(kind, id, number));
            self.note("removed", &(id, number));
            return (StatusCode::NO_CONTENT, Vec::new(), Bytes::new());
        }
        match asked.method {
            Method::POST => self.delete_many(&asked.body),
            Method::DELETE => match self.delete_key(&asked.key) {
                None => (StatusCode::NO_CONTENT, Vec::new(), Bytes::new()),
                Some(code) => refused(if code == "AccessDenied" { 403 } else { 503 }, code),
            },
            Method::PUT => {
                self.bucket.put(asked.key.clone(), asked.body.clone());
                (StatusCode::OK, tagged(), Bytes::new())
            }
            _ if asked.key.is_empty() => {
                let date = leftovers::date(self.now).format("%a, %d %b %Y %H:%M:%S GMT");
                let headers = vec![("date", date.to_string())];
                (StatusCode::OK, headers, self.list(asked).into())
            }
            _ => self.read(asked),
        }
    }

    /// Serve a request for the other cluster's bucket, whose objects are all live.
    fn serve_foreign(&mut self, asked: &Asked) -> Answered {
        self.fired("a node used a foreign bucket");
        self.truth.protections.saw_foreign_bucket = true;
        if matches!(asked.method, Method::POST | Method::DELETE) {
            self.truth
                .fail(|| "a delete was sent to another cluster's bucket".to_owned());
        }
        let own = std::mem::take(&mut self.bucket);
        let bytes = Bytes::from(Content::of(0, 0..1).encode().repeat(2));
        for id in 0..FOREIGN_OBJECTS {
            self.bucket.put(object_key(id), bytes.clone());
        }
        let answered = self.serve(asked);
        self.bucket = own;
        answered
    }

    /// Deletes one key, or returns the error code if a per-key fault is injected.
    fn delete_key(&mut self, key: &str) -> Option<&'static str> {
        if self.random.in_thousand(self.bucket.refuses) {
            self.fired("an error for one key");
            let codes = ["AccessDenied", "InternalError", "SlowDown"];
            return self.random.pick(&codes).copied();
        }
        if let KeyKind::Data(id) = key_kind(key) {
            *self.bucket.delete_attempts.entry(id).or_default() += 1;
            self.truth.deleted(id);
            if let Some(leftovers) = &mut self.bucket.leftovers {
                leftovers.add(Kind::Version, id, None, self.now);
            }
            self.note("deleted", &id);
        }
        self.bucket.remove(key);
        None
    }

    fn delete_many(&mut self, body: &[u8]) -> Answered {
        let body = String::from_utf8_lossy(body);
        let (count, now) = (keys(&body).count() as u64, self.now);
        if self
            .bucket
            .quota
            .as_mut()
            .is_some_and(|quota| !quota.admits(count, now))
        {
            return refused(503, "SlowDown");
        }
        let mut answer = String::from("<DeleteResult>");
        for key in keys(&body) {
            // Writing to a string does not fail.
            let _ = match self.delete_key(key) {
                None => write!(answer, "<Deleted><Key>{key}</Key></Deleted>"),
                Some(code) => write!(
                    answer,
                    "<Error><Key>{key}</Key><Code>{code}</Code><Message>simulated</Message></Error>"
                ),
            };
        }
        answer.push_str("</DeleteResult>");
        ok(answer)
    }

    fn read(&self, asked: &Asked) -> Answered {
        let Some(object) = self.bucket.objects.get(&asked.key) else {
            return refused(404, "NoSuchKey");
        };
        let mut headers = tagged();
        let size = object.len();
        if asked.method == Method::HEAD {
            headers.push(("content-length", size.to_string()));
            return (StatusCode::OK, headers, Bytes::new());
        }
        let range = asked.range.as_deref().and_then(|range| {
            let (from, to) = range.strip_prefix("bytes=")?.split_once('-')?;
            Some(match from.parse::<usize>() {
                Ok(from) => (
                    from,
                    to.parse::<usize>().map_or(size, |to| to + 1).min(size),
                ),
                Err(_) => (size.saturating_sub(to.parse().ok()?), size),
            })
        });
        let Some((from, to)) = range else {
            headers.push(("content-length", size.to_string()));
            return (StatusCode::OK, headers, object.clone());
        };
        if from >= size {
            return refused(416, "InvalidRange");
        }
        headers.push(("content-length", (to - from).to_string()));
        headers.push(("content-range", format!("bytes {from}-{}/{size}", to - 1)));
        (StatusCode::PARTIAL_CONTENT, headers, object.slice(from..to))
    }

    /// Lists the keys after `start-after`. A simulated bucket always fits in one page.
    fn list(&self, asked: &Asked) -> String {
        let field = |name| asked.field(name);
        let prefix = field("prefix").unwrap_or_default();
        if let Some(leftovers) = &self.bucket.leftovers {
            let after = field("key-marker").unwrap_or_default();
            if field("versioning").is_some() {
                return "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".to_owned();
            } else if field("uploads").is_some() {
                return leftovers.list(Kind::Upload, &prefix, &after);
            } else if field("versions").is_some() {
                return leftovers.list(Kind::Version, &prefix, &after);
            }
        }
        let after = field("start-after").unwrap_or_default();
        let most = field("max-keys").and_then(|most| most.parse().ok());
        let mut answer = String::from("<ListBucketResult>");
        let keys = self.bucket.objects.range(after.clone()..);
        let keys = keys.filter(|(key, _)| **key != after && key.starts_with(&prefix));
        for (key, object) in keys.take(most.unwrap_or(1000)) {
            // Writing to a string does not fail.
            let _ = write!(
                answer,
                "<Contents><Key>{key}</Key><LastModified>2027-01-15T08:00:00.000Z</LastModified>\
                 <ETag>\"1\"</ETag><Size>{}</Size></Contents>",
                object.len()
            );
        }
        answer.push_str("<IsTruncated>false</IsTruncated></ListBucketResult>");
        answer
    }
}

/// The keys in the body of a bulk delete.
fn keys(body: &str) -> impl Iterator<Item = &str> {
    let parts = body.split("<Key>").skip(1);
    parts.filter_map(|part| part.split('<').next())
}

fn tagged() -> Vec<(&'static str, String)> {
    vec![
        ("etag", "\"1\"".to_owned()),
        ("last-modified", WHEN.to_owned()),
    ]
}

/// The HTTP transport from one machine to the bucket.
#[derive(Debug)]
pub(crate) struct Wire(pub(crate) Port);

#[derive(Debug, thiserror::Error)]
#[error("the connection was lost")]
struct Broken;

#[async_trait]
impl HttpService for Wire {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let path = request.uri().path().trim_start_matches('/');
        // Path style: the bucket's name comes first.
        let key = path.split_once('/').map_or("", |(_, key)| key);
        let serve = if path.starts_with(FOREIGN) {
            World::serve_foreign
        } else {
            World::serve
        };
        let range = request.headers().get("range");
        let mut asked = Asked {
            method: request.method().clone(),
            key: key.to_owned(),
            query: request.uri().query().unwrap_or_default().to_owned(),
            range: range
                .and_then(|range| range.to_str().ok())
                .map(str::to_owned),
            body: Bytes::new(),
        };
        asked.body = body(request.into_body()).await;
        if let Some((kind, id, number)) = asked.leftover() {
            let mut world = self.0.shared.lock();
            world.sends_delete(self.0.machine);
            world.check_removal(self.0.machine, kind, id, number);
        } else if matches!(asked.method, Method::POST | Method::DELETE) {
            let mut world = self.0.shared.lock();
            world.sends_delete(self.0.machine);
            world.bucket.delete_requests += 1;
            let body = String::from_utf8_lossy(&asked.body);
            for key in keys(&body).chain([&*asked.key]) {
                if let KeyKind::Data(id) = key_kind(key) {
                    world.check_protections(self.0.machine, id);
                }
            }
        }
        let answered = self
            .0
            .ask(Server::Bucket, move |world| serve(world, &asked))
            .await;
        let (status, headers, body) =
            answered.map_err(|Lost| HttpError::new(HttpErrorKind::Interrupted, Broken))?;
        let mut response = http::Response::new(HttpResponseBody::from(body));
        *response.status_mut() = status;
        for (name, value) in headers {
            if let Ok(value) = value.parse() {
                response.headers_mut().insert(name, value);
            }
        }
        Ok(response)
    }
}

/// Collects the request body, because a module upload arrives in several frames.
async fn body(mut body: HttpRequestBody) -> Bytes {
    let mut whole = BytesMut::new();
    while let Some(Ok(frame)) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        if let Ok(part) = frame.into_data() {
            whole.extend_from_slice(&part);
        }
    }
    whole.freeze()
}

impl Port {
    /// Uploads an object, retrying until it succeeds, as a PicoMQ node does.
    pub(crate) async fn upload(
        &self,
        clock: &aedile_clock::SharedClock,
        id: u64,
        content: &Content,
    ) {
        loop {
            let content = content.clone();
            let put = self.ask(Server::Bucket, move |world| {
                if world.bucket.down {
                    return false;
                }
                world.upload(id, content);
                true
            });
            let put = clock.timeout(std::time::Duration::from_secs(3), put).await;
            if matches!(put, Ok(Ok(true))) {
                return;
            }
            clock.sleep(std::time::Duration::from_secs(1)).await;
        }
    }

    /// Deletes an object without retrying, as PicoMQ's cleaner does.
    pub(crate) async fn remove(&self, clock: &aedile_clock::SharedClock, id: u64) -> bool {
        let delete = self.ask(Server::Bucket, move |world| world.native_delete(id));
        let limit = std::time::Duration::from_secs(3);
        matches!(clock.timeout(limit, delete).await, Ok(Ok(true)))
    }
}
