//! Opens stores on an [`S3Server`] and counts delete outcomes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_storage::{Credentials, DeleteOutcome, Store, StoreOptions, object_key};

use crate::s3::{ACCESS_KEY_ID, S3Server, SECRET_ACCESS_KEY};

/// The system clock.
pub fn clock() -> SharedClock {
    Arc::new(SystemClock)
}

/// Options with the server's credentials and no read retries.
pub fn options() -> StoreOptions {
    StoreOptions {
        request_timeout: Duration::from_secs(20),
        read_retries: 0,
        credentials: Some(Credentials {
            access_key_id: ACCESS_KEY_ID.into(),
            secret_access_key: SECRET_ACCESS_KEY.into(),
            session_token: None,
        }),
        ..StoreOptions::default()
    }
}

/// Opens a store with the system clock.
///
/// # Panics
/// The URI is invalid, or an option is out of range.
pub fn open(uri: &str, options: StoreOptions) -> Store {
    open_on(uri, options, clock())
}

/// Opens a store with a custom clock.
///
/// # Panics
/// The URI is invalid, or an option is out of range.
#[allow(clippy::expect_used, reason = "a test that cannot go on ends there")]
pub fn open_on(uri: &str, options: StoreOptions, clock: SharedClock) -> Store {
    Store::open(&uri.parse().expect("a URI"), options, clock).expect("it opens")
}

/// Starts a server that holds these objects, and opens a store on it.
///
/// # Panics
/// The server cannot start.
#[allow(clippy::expect_used, reason = "a test that cannot go on ends there")]
pub async fn with(ids: Range<u64>) -> (S3Server, Store) {
    let server = S3Server::start("objects").await.expect("a server");
    for id in ids {
        server.put(&object_key(id), b"bytes").expect("an object");
    }
    let store = open(&server.uri(), options());
    (server, store)
}

/// Collects a range of ids in order.
pub fn ids(range: Range<u64>) -> Vec<u64> {
    range.collect()
}

/// A gate that always allows deletes.
pub const OPEN: fn() -> Option<Duration> = || Some(Duration::from_secs(60));

/// Counts the outcomes that satisfy a predicate.
pub fn count(outcomes: &[(u64, DeleteOutcome)], of: impl Fn(&DeleteOutcome) -> bool) -> usize {
    outcomes.iter().filter(|(_, outcome)| of(outcome)).count()
}

/// Counts the `Deleted` outcomes.
pub fn deleted(outcomes: &[(u64, DeleteOutcome)]) -> usize {
    count(outcomes, |outcome| *outcome == DeleteOutcome::Deleted)
}

/// Counts the `Retry` outcomes.
pub fn to_retry(outcomes: &[(u64, DeleteOutcome)]) -> usize {
    count(outcomes, |outcome| {
        matches!(outcome, DeleteOutcome::Retry(_))
    })
}

/// Counts the `Denied` outcomes.
pub fn denied(outcomes: &[(u64, DeleteOutcome)]) -> usize {
    count(outcomes, |outcome| {
        matches!(outcome, DeleteOutcome::Denied(_))
    })
}

/// Counts the objects in `range` that still exist on disk.
pub fn held(server: &S3Server, range: Range<u64>) -> usize {
    range.filter(|id| server.holds(&object_key(*id))).count()
}
