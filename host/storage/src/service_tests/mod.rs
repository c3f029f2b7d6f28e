//! Tests against an in-memory S3 service on a manual clock. The suites in `tests/integration/contract`
//! use real connections.

mod compatibility;
mod deletes;
mod files;
mod leftovers;
mod modules;
mod reads;
mod retries;

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{Clock as _, ManualClock, UnixMillis};
use aedile_tests_s3::{Objects, Request, Response};
use http::Method;

use crate::{Credentials, DeleteOutcome, HttpClient, StorageUri, Store, StoreOptions, object_key};

/// The service's latency.
const LATENCY: Duration = Duration::from_millis(10);

/// A pseudo-status that makes the request hang.
const NEVER: u16 = 1;

/// A request received by the service.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Received {
    request: Request,
    /// Milliseconds since the first request.
    at: u64,
    /// The other requests that were in flight.
    others: usize,
}

impl Deref for Received {
    type Target = Request;

    fn deref(&self) -> &Request {
        &self.request
    }
}

/// Confirms each key of a delete, except those listed in `errors`.
fn confirm(request: &Request, errors: &[(u64, &str)]) -> Response {
    let error = |key: &str| errors.iter().find(|(id, _)| object_key(*id) == key);
    Response::deleted(request, |key| error(key).map(|(_, code)| *code))
}

/// Records requests and answers them after [`LATENCY`].
struct Service {
    answer: Box<dyn Fn(&Received) -> Response + Send + Sync>,
    clock: ManualClock,
    asked: Mutex<Vec<Received>>,
    /// Each request in flight holds a clone.
    in_flight: Arc<()>,
}

impl Service {
    fn client(self: &Arc<Self>) -> HttpClient {
        let service = self.clone();
        aedile_tests_s3::client(move |request| service.clone().serve(request))
    }

    async fn serve(self: Arc<Self>, request: Request) -> Response {
        let now = self.clock.boot();
        let others = Arc::strong_count(&self.in_flight) - 1;
        let _in_flight = self.in_flight.clone();
        let at = u64::try_from(now.since_boot().as_millis()).unwrap();
        let received = Received {
            request,
            at,
            others,
        };
        lock(&self.asked).push(received.clone());
        self.clock.sleep_until(now + LATENCY).await;
        let response = (self.answer)(&received);
        if response.status == NEVER {
            std::future::pending::<()>().await;
        }
        response
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
            http: Some(self.service.client()),
            read_retries: 0,
            ..StoreOptions::default()
        };
        let store = Store::open(&uri, options, Arc::new(self.service.clock.clone())).unwrap();
        Self { store, ..self }
    }

    fn new(answer: impl Fn(&Received) -> Response + Send + Sync + 'static) -> Self {
        Self::with(StoreOptions::default(), answer)
    }

    fn with(
        options: StoreOptions,
        answer: impl Fn(&Received) -> Response + Send + Sync + 'static,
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
        answer: impl Fn(&Received) -> Response + Send + Sync + 'static,
    ) -> Self {
        let clock = ManualClock::new(UnixMillis(1_800_000_000_000));
        let service = Arc::new(Service {
            answer: Box::new(answer),
            clock: clock.clone(),
            asked: Mutex::default(),
            in_flight: Arc::default(),
        });
        let options = StoreOptions {
            credentials,
            http: Some(service.client()),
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
