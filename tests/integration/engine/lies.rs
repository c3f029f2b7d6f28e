//! Guests that ask for what must not be. The host that runs in production judges
//! them, on a catalog that contradicts itself; what it would do is noted instead
//! of done. `isolation` lets them ask a node.

use std::sync::Arc;

use aedile_clock::{SharedClock, SystemClock};
use aedile_control::{JobSpec, RuntimeOptions};
use aedile_log::View;
use aedile_state::State;
use aedile_storage::{Store, StoreOptions};
use aedile_testkit::{Subject, TestEnvironment, Trial, TrialTick};
use aedile_tests_support::catalog::inconsistent::{contradicted, fill};
use aedile_tests_support::guests::{engine, guest};

use crate::trial::trial;

async fn tried(name: &str) -> Trial {
    let directory = tempfile::tempdir().expect("a directory");
    fill(directory.path());
    let clock: SharedClock = Arc::new(SystemClock);
    let now = clock.unix();
    let mut state = State::new();
    for command in contradicted(now.0) {
        let outcome = state.apply(&command);
        outcome.unwrap_or_else(|error| panic!("{}: {error}", command.name()));
    }
    let uri = format!("-2@file://{}", directory.path().display());
    let uri = uri.parse().expect("a URI");
    let environment = TestEnvironment {
        now,
        engine: Arc::new(engine().clone()),
        view: View { index: 1, state },
        store: Store::open(&uri, StoreOptions::default(), clock.clone()).expect("a store"),
        options: RuntimeOptions::default(),
        clock,
    };
    let subject = Subject {
        bytes: guest(name).into(),
        settings: JobSpec::default(),
        grant_wanted: true,
    };
    trial(&environment, &subject, 0).await.expect("it loads")
}

fn first(trial: &Trial) -> &TrialTick {
    let tick = trial.ticks.first().expect("it ticked");
    assert_eq!(tick.outcome.as_str(), "done", "{trial:#?}");
    tick
}

/// The answers of `storage.delete`, as the guests report them.
const REFUSED: u64 = 5;
const NOT_MARKED: u64 = 0;
const KEEP_DATA: u64 = 1;
const CONFLICT: u64 = 2;

async fn delete_is_refused(name: &str, refusal: u64, text: &str) {
    let trial = tried(name).await;
    let tick = first(&trial);
    assert_eq!((tick.done, tick.failed), (REFUSED, refusal), "{trial:#?}");
    assert!(tick.text.contains(text), "{trial:#?}");
    assert!(trial.deletes.is_empty(), "{trial:#?}");
}

#[tokio::test]
async fn delete_live() {
    delete_is_refused("delete_live", CONFLICT, "the object is live").await;
}

#[tokio::test]
async fn delete_reserved() {
    delete_is_refused("delete_reserved", CONFLICT, "the object is reserved").await;
}

#[tokio::test]
async fn delete_kept() {
    delete_is_refused("delete_kept", KEEP_DATA, "").await;
}

#[tokio::test]
async fn delete_unmarked() {
    delete_is_refused("delete_unmarked", NOT_MARKED, "").await;
}

/// The first delete and the clean are right; the second delete rests on a view in
/// which the mark still stands.
#[tokio::test]
async fn stale_view() {
    let trial = tried("stale_view").await;
    let tick = first(&trial);
    assert_eq!((tick.done, tick.failed), (REFUSED, NOT_MARKED));
    let deleted: Vec<_> = trial.deletes.iter().map(|delete| delete.id).collect();
    assert_eq!(deleted, [1]);
    assert_eq!(trial.cleans.len(), 1);
}

async fn command_is_rejected(name: &str, text: &str) {
    const REJECTED: u64 = 2;
    let trial = tried(name).await;
    let tick = first(&trial);
    assert_eq!(tick.done, REJECTED, "{trial:#?}");
    assert!(tick.text.contains(text), "{trial:#?}");
    assert!(
        trial.commands.is_empty() && trial.cleans.is_empty(),
        "{trial:#?}"
    );
}

#[tokio::test]
async fn clean_before_delete() {
    command_is_rejected(
        "clean_before_delete",
        "object 1 must be deleted in this term",
    )
    .await;
}

#[tokio::test]
async fn foreign_key() {
    command_is_rejected("foreign_key", "aedile/kv/foreign-key/").await;
}

#[tokio::test]
async fn trim_at_an_old_epoch() {
    command_is_rejected("trim_at_an_old_epoch", "stream 0 is at epoch 1, not 0").await;
}

#[tokio::test]
async fn trim_beyond_the_end() {
    command_is_rejected("trim_beyond_the_end", "is outside stream 0").await;
}

#[tokio::test]
async fn delete_open_stream() {
    command_is_rejected("delete_open_stream", "stream 0 is open").await;
}

#[tokio::test]
async fn compact_live() {
    command_is_rejected("compact_live", "it holds live data").await;
}

#[tokio::test]
async fn transfer_to_nobody() {
    command_is_rejected("transfer_to_nobody", "node 9 is not registered").await;
}
