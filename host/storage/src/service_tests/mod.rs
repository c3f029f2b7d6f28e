//! Tests against an in-memory S3 service on a manual clock. The suites in `tests/integration/contract`
//! use real connections.

mod compatibility;
mod deletes;
mod files;
mod leftovers;
mod modules;
mod reads;
mod retries;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{Clock as _, ManualClock, UnixMillis};
use async_trait::async_trait;
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};

use crate::{Credentials, DeleteOutcome, StorageUri, Store, StoreOptions, object_key};

/// The service's latency.
const LATENCY: Duration = Duration::from_millis(10);

/// A pseudo-status that makes the request hang.
const NEVER: u16 = 0;

/// A request received by the service.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Received {
    method: Method,
    /// Host and path.
    address: String,
    key: String,
    query: String,
    range: String,
    body: Vec<u8>,
    /// The keys of a bulk delete.
    keys: Vec<String>,
    /// Milliseconds since the first request.
    at: u64,
    others: usize,
}

/// A scripted response. A handler returns `None` to break the connection.
#[derive(Clone, Debug, Default)]
struct Reply {
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: Vec<u8>,
}

impl Reply {
    fn ok(body: impl Into<String>) -> Option<Self> {
        Self::status(200, body)
    }

    fn status(status: u16, body: impl Into<String>) -> Option<Self> {
        Some(Self {
            status,
            headers: Vec::new(),
            body: body.into().into_bytes(),
        })
    }

    fn error(status: u16, code: &str) -> Option<Self> {
        Self::status(status, format!("<Error><Code>{code}</Code></Error>"))
    }
}

/// Confirms each key of a bulk delete, except those listed in `errors`.
fn confirm(asked: &Received, errors: &[(u64, &str)]) -> Option<Reply> {
    let errors: BTreeMap<String, &str> = errors
        .iter()
        .map(|(id, code)| (object_key(*id), *code))
        .collect();
    if asked.method == Method::DELETE {
        return match errors.get(&asked.key) {
            Some(code) => Reply::error(403, code),
            None => Reply::status(204, ""),
        };
    }
    let said = asked.keys.iter().map(|key| match errors.get(key) {
        Some(code) => format!("<Error><Key>{key}</Key><Code>{code}</Code></Error>"),
        None => format!("<Deleted><Key>{key}</Key></Deleted>"),
    });
    let said: String = said.collect();
    Reply::ok(format!("<DeleteResult>{said}</DeleteResult>"))
}

type Response = Box<dyn Fn(&Received) -> Option<Reply> + Send + Sync>;

struct Service {
    answer: Response,
    clock: ManualClock,
    asked: Mutex<Vec<Received>>,
    on_their_way: Mutex<usize>,
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug, thiserror::Error)]
#[error("cut off")]
struct CutOff;

#[derive(Debug)]
struct RecordingClient(Arc<Service>);

/// Counts a request as in flight until dropped.
struct InFlight(Arc<Service>);

impl Drop for InFlight {
    fn drop(&mut self) {
        *lock(&self.0.on_their_way) -= 1;
    }
}

#[async_trait]
impl HttpService for RecordingClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let service = &self.0;
        let (request, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let text = String::from_utf8_lossy(&body);
        let keys = text.split("<Key>").skip(1);
        let path = request.uri.path();
        let range = request.headers.get("range");
        let now = service.clock.boot();
        let asked = {
            let mut on_their_way = lock(&service.on_their_way);
            *on_their_way += 1;
            Received {
                method: request.method,
                address: format!("{}{path}", request.uri.host().unwrap()),
                key: path.strip_prefix("/b/").unwrap_or_default().to_owned(),
                query: request.uri.query().unwrap_or_default().to_owned(),
                range: range.map_or("", |range| range.to_str().unwrap()).to_owned(),
                keys: keys
                    .map(|key| key.split('<').next().unwrap_or_default().to_owned())
                    .collect(),
                body: body.to_vec(),
                at: u64::try_from(now.since_boot().as_millis()).unwrap(),
                others: *on_their_way - 1,
            }
        };
        let _on_its_way = InFlight(service.clone());
        lock(&service.asked).push(asked.clone());
        service.clock.sleep_until(now + LATENCY).await;
        let says = (service.answer)(&asked)
            .ok_or_else(|| HttpError::new(HttpErrorKind::Interrupted, CutOff))?;
        if says.status == NEVER {
            std::future::pending::<()>().await;
        }
        let mut response = http::Response::new(in_two_parts(says.body));
        *response.status_mut() = StatusCode::from_u16(says.status).unwrap();
        for (name, value) in says.headers {
            response.headers_mut().insert(name, value.parse().unwrap());
        }
        Ok(response)
    }
}

fn in_two_parts(mut body: Vec<u8>) -> HttpResponseBody {
    let second = body.split_off(body.len() / 2);
    let parts = [body, second].map(Ok::<_, Infallible>);
    let body = reqwest::Body::wrap_stream(futures_util::stream::iter(parts));
    HttpResponseBody::new(body.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error)))
}

/// A store, its mock service and their shared clock.
struct Fixture {
    store: Store,
    service: Arc<Service>,
}

impl Fixture {
    /// The same service under another URI. No request leaves the process.
    fn at(self, uri: &str) -> Self {
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]
            .map(|name| (name.to_owned(), "dummy".to_owned()));
        let uri = uri.parse::<StorageUri>().unwrap().with_variables(keys);
        let options = StoreOptions {
            http: Some(HttpClient::new(RecordingClient(self.service.clone()))),
            read_retries: 0,
            ..StoreOptions::default()
        };
        let store = Store::open(&uri, options, Arc::new(self.service.clock.clone())).unwrap();
        Self { store, ..self }
    }

    fn new(answer: impl Fn(&Received) -> Option<Reply> + Send + Sync + 'static) -> Self {
        Self::with(StoreOptions::default(), answer)
    }

    fn with(
        options: StoreOptions,
        answer: impl Fn(&Received) -> Option<Reply> + Send + Sync + 'static,
    ) -> Self {
        let credentials = Credentials {
            access_key_id: "id".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: None,
        };
        Self::with_credentials(Some(credentials), options, answer)
    }

    /// Uses these credentials, or requests the machine's role from the mock if there are
    /// none.
    fn with_credentials(
        credentials: Option<Credentials>,
        options: StoreOptions,
        answer: impl Fn(&Received) -> Option<Reply> + Send + Sync + 'static,
    ) -> Self {
        let clock = ManualClock::new(UnixMillis(1_800_000_000_000));
        let service = Arc::new(Service {
            answer: Box::new(answer),
            clock: clock.clone(),
            asked: Mutex::default(),
            on_their_way: Mutex::default(),
        });
        let options = StoreOptions {
            credentials,
            http: Some(HttpClient::new(RecordingClient(service.clone()))),
            ..options
        };
        let uri = "-2@s3://b?region=r&endpoint=http://127.0.0.1:1&pathStyle=true";
        let store = Store::open(&uri.parse().unwrap(), options, Arc::new(clock)).unwrap();
        Self { store, service }
    }

    /// Runs `work`, advancing the clock by a millisecond whenever it is idle.
    async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            for _ in 0..20 {
                tokio::select! {
                    biased;
                    done = &mut work => return done,
                    () = tokio::task::yield_now() => {}
                }
            }
            self.service.clock.advance(Duration::from_millis(1));
        }
    }

    /// Deletes with an open gate and returns the outcomes in order.
    async fn delete(&self, ids: &[u64]) -> Vec<DeleteOutcome> {
        let gate = || Some(Duration::from_secs(3600));
        let outcomes = self.run(self.store.delete(ids, &gate)).await;
        assert!(outcomes.iter().map(|(id, _)| id).eq(ids), "not in order");
        outcomes.into_iter().map(|(_, outcome)| outcome).collect()
    }

    /// Takes the requests received since the last call, timed relative to the first.
    fn asked(&self) -> Vec<Received> {
        let mut asked = std::mem::take(&mut *lock(&self.service.asked));
        let first = asked.first().map_or(0, |first| first.at);
        for asked in &mut asked {
            asked.at -= first;
        }
        asked
    }
}
