//! Fault injection and request statistics at the HTTP layer.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_tests_s3::Quota;
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use s3s::Body;
use s3s::service::S3Service;
use tokio::sync::Notify;

use super::half::half;
use super::listing::reveal;
use crate::logs::{BOUND, clock};

/// Kinds of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any request.
    Any,
    /// A bulk delete.
    Bulk,
    /// A delete of one object.
    Single,
    /// A read of an object.
    Get,
    /// A HEAD request for an object.
    Head,
    /// A listing.
    List,
}

/// An error response.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The HTTP status.
    pub status: u16,
    /// The S3 error code, or empty for a response without a body.
    pub code: &'static str,
}

/// A body that replaces the real response after a bulk delete has been executed.
#[derive(Clone, Debug)]
pub enum BulkBody {
    /// Lists only errors, as in quiet mode.
    Quiet,
    /// A fixed body.
    Text(String),
}

/// Counts of the HTTP requests received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Bulk deletes.
    pub bulk: usize,
    /// Deletes of one object.
    pub single: usize,
    /// Reads.
    pub get: usize,
    /// HEAD requests.
    pub head: usize,
    /// Listings.
    pub list: usize,
    /// Anything else.
    pub other: usize,
    /// Requests in flight.
    pub in_flight: usize,
    /// The peak number of requests in flight.
    pub most_in_flight: usize,
    /// Requests whose client disconnected before the response.
    pub abandoned: usize,
    /// Bulk deletes with a `Content-MD5` header.
    pub with_md5: usize,
    /// Deletes that the quota refused.
    pub over_quota: usize,
    /// Keys whose delete the quota granted.
    pub granted: usize,
    /// Requests that an HTTP-layer fault answered or disconnected.
    pub faulted: usize,
}

/// A server's faults, which can be changed while it runs.
#[derive(Debug, Default)]
pub struct Faults {
    state: Mutex<State>,
    /// Notified when the request statistics change or held deletes are released.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The error code to return for each undeletable key.
    denied: HashMap<String, &'static str>,
    poison: HashSet<String>,
    longest_bulk: Option<usize>,
    refusals: Vec<(Kind, Refusal, usize)>,
    drops: usize,
    halves: usize,
    holds_deletes: bool,
    latency: Duration,
    bulk_body: Option<BulkBody>,
    quota: Option<Quota>,
    versioning: Option<&'static str>,
    object_lock: bool,
    /// Keys to list that cannot be represented as files.
    foreign: BTreeSet<String>,
    setting_body: Option<&'static str>,
    requests: Requests,
    asked: HashMap<String, usize>,
    bulk_sizes: Vec<usize>,
    arrivals: Vec<usize>,
}

impl Faults {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes deletes of these keys fail with a per-key `AccessDenied` error.
    pub fn deny(&self, keys: impl IntoIterator<Item = String>) {
        self.fail(keys, "AccessDenied");
    }

    /// Makes deletes of these keys fail with the error `code`.
    pub fn fail(&self, keys: impl IntoIterator<Item = String>, code: &'static str) {
        let keys = keys.into_iter().map(|key| (key, code));
        self.state().denied.extend(keys);
    }

    /// Rejects an entire bulk delete if it contains any of these keys.
    pub fn poison(&self, keys: impl IntoIterator<Item = String>) {
        let mut state = self.state();
        for key in keys {
            state.denied.insert(key.clone(), "AccessDenied");
            state.poison.insert(key);
        }
    }

    /// Rejects bulk deletes of more than `keys` keys as malformed.
    pub fn set_longest_bulk(&self, keys: usize) {
        self.state().longest_bulk = Some(keys);
    }

    /// Limits deletes to `keys_per_second`, with a burst allowance of one second.
    pub fn set_quota(&self, keys_per_second: f64) {
        self.state().quota = Some(Quota::new(keys_per_second));
    }

    /// Sets the versioning status that the bucket reports.
    pub fn set_versioning(&self, status: &'static str) {
        self.state().versioning = Some(status);
    }

    /// Makes the bucket report that Object Lock is enabled.
    pub fn set_object_lock(&self) {
        self.state().object_lock = true;
    }

    /// Adds keys that cannot be represented as files to listings.
    pub fn list_also(&self, keys: impl IntoIterator<Item = String>) {
        self.state().foreign.extend(keys);
    }

    /// Rejects the next `times` requests of this kind without executing them.
    pub fn refuse(&self, kind: Kind, status: u16, code: &'static str, times: usize) {
        self.state()
            .refusals
            .push((kind, Refusal { status, code }, times));
    }

    /// Executes the next `times` deletes, but closes the connection instead of responding.
    pub fn drop_replies(&self, times: usize) {
        self.state().drops = times;
    }

    /// Sets the response body for all bucket configuration requests.
    pub fn set_setting_body(&self, body: &'static str) {
        self.state().setting_body = Some(body);
    }

    /// Executes the next `times` deletes, but closes the connection halfway through the
    /// response.
    pub fn halve_replies(&self, times: usize) {
        self.state().halves = times;
    }

    /// Delays every request by `latency`.
    pub fn set_latency(&self, latency: Duration) {
        self.state().latency = latency;
    }

    /// Overrides the response body of bulk deletes, which are still executed.
    pub fn set_bulk_body(&self, body: Option<BulkBody>) {
        self.state().bulk_body = body;
    }

    /// Blocks incoming deletes until [`Faults::let_deletes_go`].
    pub fn hold_deletes(&self) {
        self.state().holds_deletes = true;
    }

    /// Releases blocked deletes and stops blocking new ones.
    pub fn let_deletes_go(&self) {
        self.state().holds_deletes = false;
        self.changed.notify_waiters();
    }

    /// Removes all faults, keeping the statistics.
    pub fn clear(&self) {
        let mut state = self.state();
        let requests = state.requests;
        let asked = std::mem::take(&mut state.asked);
        let bulk_sizes = std::mem::take(&mut state.bulk_sizes);
        let arrivals = std::mem::take(&mut state.arrivals);
        *state = State {
            requests,
            arrivals,
            asked,
            bulk_sizes,
            ..State::default()
        };
        drop(state);
        self.changed.notify_waiters();
    }

    /// Waits until the request counts satisfy `wanted`.
    ///
    /// # Panics
    /// The wait exceeds [`BOUND`] on the system clock.
    pub async fn until(&self, wanted: impl Fn(&Requests) -> bool) {
        let waited = self.changed_until(|| wanted(&self.requests()));
        let waited = clock().timeout(BOUND, waited).await;
        assert!(waited.is_ok(), "it stays at {:?}", self.requests());
    }

    async fn changed_until(&self, done: impl Fn() -> bool) {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if done() {
                return;
            }
            changed.await;
        }
    }

    /// The request counts so far.
    pub fn requests(&self) -> Requests {
        self.state().requests
    }

    /// The number of deletes of each key, single or bulk, that reached the object layer.
    pub fn asked(&self) -> HashMap<String, usize> {
        self.state().asked.clone()
    }

    /// The number of requests in flight when each delete arrived, including that delete.
    pub fn arrivals(&self) -> Vec<usize> {
        self.state().arrivals.clone()
    }

    /// The number of keys in each bulk delete that reached the object layer.
    pub fn bulk_sizes(&self) -> Vec<usize> {
        self.state().bulk_sizes.clone()
    }

    pub(super) fn note_bulk(&self, keys: usize) {
        self.state().bulk_sizes.push(keys);
    }

    pub(super) fn note_asked<'a>(&self, keys: impl Iterator<Item = &'a String>) {
        let mut state = self.state();
        for key in keys {
            *state.asked.entry(key.clone()).or_default() += 1;
        }
    }

    pub(super) fn is_too_long(&self, keys: usize) -> bool {
        self.state().longest_bulk.is_some_and(|most| keys > most)
    }

    /// Whether the quota allows deleting `keys` keys.
    pub(super) fn grants(&self, keys: usize, now: BootInstant) -> bool {
        let mut state = self.state();
        let granted = state
            .quota
            .as_mut()
            .is_none_or(|quota| quota.admits(keys, now.since_boot()));
        if granted {
            state.requests.granted += keys;
        } else {
            state.requests.over_quota += 1;
        }
        granted
    }

    pub(super) fn versioning(&self) -> Option<&'static str> {
        self.state().versioning
    }

    pub(super) fn object_lock(&self) -> bool {
        self.state().object_lock
    }

    /// Keys to list in addition to the stored objects.
    pub(super) fn foreign(&self) -> BTreeSet<String> {
        self.state().foreign.clone()
    }

    /// The error code for a delete of `key`, if it must fail.
    pub(super) fn denied(&self, key: &str) -> Option<&'static str> {
        self.state().denied.get(key).copied()
    }

    pub(super) fn is_poison(&self, key: &str) -> bool {
        self.state().poison.contains(key)
    }

    fn seen(&self, kind: Kind, md5: bool) -> (Duration, Option<Refusal>) {
        let mut state = self.state();
        if matches!(kind, Kind::Bulk | Kind::Single) {
            let at_once = state.requests.in_flight + 1;
            state.arrivals.push(at_once);
        }
        let requests = &mut state.requests;
        requests.in_flight += 1;
        requests.most_in_flight = requests.most_in_flight.max(requests.in_flight);
        match kind {
            Kind::Bulk => requests.bulk += 1,
            Kind::Single => requests.single += 1,
            Kind::Get => requests.get += 1,
            Kind::Head => requests.head += 1,
            Kind::List => requests.list += 1,
            Kind::Any => requests.other += 1,
        }
        requests.with_md5 += usize::from(kind == Kind::Bulk && md5);
        let refusal = state
            .refusals
            .iter_mut()
            .find(|(of, _, times)| (*of == Kind::Any || *of == kind) && *times > 0)
            .map(|(_, refusal, times)| {
                *times -= 1;
                refusal.clone()
            });
        if refusal.is_some() {
            state.requests.faulted += 1;
        }
        self.changed.notify_waiters();
        (state.latency, refusal)
    }

    fn after_delete(&self, kind: Kind) -> After {
        let mut state = self.state();
        if state.drops > 0 {
            state.drops -= 1;
            state.requests.faulted += 1;
            return After::Cut;
        }
        if state.halves > 0 {
            state.halves -= 1;
            state.requests.faulted += 1;
            return After::Half;
        }
        match (&state.bulk_body, kind) {
            (Some(body), Kind::Bulk) => {
                let body = body.clone();
                state.requests.faulted += 1;
                After::Body(body)
            }
            _ => After::Truth,
        }
    }
}

enum After {
    Truth,
    Cut,
    Half,
    Body(BulkBody),
}

/// An error that makes the server close the connection.
#[derive(Debug)]
pub(super) struct Cut;

impl std::fmt::Display for Cut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("cut on request")
    }
}

impl std::error::Error for Cut {}

/// Tracks a request in flight, and counts it as abandoned if dropped before the response.
struct InFlight<'a> {
    faults: &'a Faults,
    answered: bool,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut state = self.faults.state();
        state.requests.in_flight -= 1;
        state.requests.abandoned += usize::from(!self.answered);
        self.faults.changed.notify_waiters();
    }
}

pub(super) async fn answer(
    service: S3Service,
    faults: Arc<Faults>,
    clock: SharedClock,
    request: Request<Incoming>,
) -> Result<Response<Body>, Cut> {
    let kind = kind(&request);
    let (latency, refusal) = faults.seen(kind, request.headers().contains_key("content-md5"));
    let mut in_flight = InFlight {
        faults: &faults,
        answered: false,
    };
    if !latency.is_zero() {
        clock.sleep(latency).await;
    }
    if matches!(kind, Kind::Bulk | Kind::Single) {
        faults.changed_until(|| !faults.state().holds_deletes).await;
    }
    let setting = faults.state().setting_body.filter(|_| kind == Kind::Any);
    let answer = match (refusal, setting) {
        (Some(refusal), _) => Ok(refused(&refusal)),
        (None, Some(body)) => Ok(Response::new(Body::from(body.to_owned()))),
        (None, None) => serve(service, &faults, kind, request).await,
    };
    in_flight.answered = true;
    answer
}

async fn serve(
    service: S3Service,
    faults: &Faults,
    kind: Kind,
    request: Request<Incoming>,
) -> Result<Response<Body>, Cut> {
    let response = service
        .call(request.map(Body::from))
        .await
        .map_err(|_| Cut)?;
    if kind == Kind::List && !faults.foreign().is_empty() {
        return reveal(response).await.map_err(|_| Cut);
    }
    if !matches!(kind, Kind::Bulk | Kind::Single) {
        return Ok(response);
    }
    match faults.after_delete(kind) {
        After::Cut => Err(Cut),
        After::Half => half(response).await.map_err(|_| Cut),
        After::Truth => Ok(response),
        After::Body(BulkBody::Text(text)) => Ok(Response::new(Body::from(text))),
        After::Body(BulkBody::Quiet) => {
            let empty = "<DeleteResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"/>";
            Ok(Response::new(Body::from(empty.to_owned())))
        }
    }
}

fn kind(request: &Request<Incoming>) -> Kind {
    let query = request.uri().query().unwrap_or("");
    match *request.method() {
        Method::POST
            if query
                .split('&')
                .any(|pair| pair.trim_end_matches('=') == "delete") =>
        {
            Kind::Bulk
        }
        Method::DELETE => Kind::Single,
        Method::HEAD => Kind::Head,
        Method::GET if query.contains("list-type=") => Kind::List,
        // A bucket configuration request.
        Method::GET if request.uri().path().matches('/').count() < 3 && !query.is_empty() => {
            Kind::Any
        }
        Method::GET => Kind::Get,
        _ => Kind::Any,
    }
}

fn refused(refusal: &Refusal) -> Response<Body> {
    let body = match refusal.code {
        "" => Body::empty(),
        code => Body::from(format!(
            "<?xml version=\"1.0\"?><Error><Code>{code}</Code><Message>as requested</Message></Error>"
        )),
    };
    let mut response = Response::new(body);
    *response.status_mut() = hyper::StatusCode::from_u16(refusal.status)
        .unwrap_or(hyper::StatusCode::INTERNAL_SERVER_ERROR);
    response
}
