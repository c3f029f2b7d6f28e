//! Work distribution and cancellation of filesystem workers.

use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, ThreadId};

use aedile_clock::ManualClock;
use futures_util::FutureExt as _;

use super::*;
use crate::store::Backend;

#[tokio::test]
async fn a_shut_gate_ends_after_what_was_sent() {
    let ids: Vec<u64> = (0..400).collect();
    let objects = Objects::new(ids.iter().copied());
    let asked = AtomicUsize::new(0);
    let gate = || (asked.fetch_add(1, Ordering::Relaxed) < 3).then_some(Duration::from_secs(60));
    let outcomes = objects.store.delete(&ids, &gate).await;
    let left = || ids.iter().filter(|id| objects.path(**id).is_file()).count();
    // No work continues after the call returns, and the outcomes match the files.
    let now = left();
    for (id, outcome) in &outcomes {
        match outcome {
            DeleteOutcome::Deleted => assert!(!objects.path(*id).exists()),
            DeleteOutcome::NotSent => assert!(objects.path(*id).is_file()),
            other => panic!("{id}: {other:?}"),
        }
    }
    let deleted = outcomes
        .iter()
        .filter(|(_, o)| *o == DeleteOutcome::Deleted)
        .count();
    assert_eq!(now, 400 - deleted);
    assert!(deleted > 0 && deleted < 200, "three chunks: {deleted}");
    assert_eq!(asked.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn a_gate_that_leaves_no_time_ends_between_two_objects() {
    let objects = Objects::new(0..500);
    let ids: Vec<u64> = (0..500).collect();
    let outcomes = objects
        .store
        .delete(&ids, &|| Some(Duration::from_nanos(1)))
        .await;
    let not_sent = outcomes
        .iter()
        .filter(|(_, o)| *o == DeleteOutcome::NotSent)
        .count();
    assert_eq!(not_sent, 500);
    // A zero time limit on a stopped clock.
    let store = objects.again(1, Arc::new(ManualClock::new(UnixMillis(0))));
    let outcomes = store.delete(&[1], &|| Some(Duration::ZERO)).await;
    assert_eq!(outcomes, [(1, DeleteOutcome::NotSent)]);
}

/// A clock that advances one millisecond per reading.
#[derive(Debug, Default)]
struct Slow(std::sync::atomic::AtomicU64);

impl Clock for Slow {
    fn boot(&self) -> BootInstant {
        let now = self.0.fetch_add(1, Ordering::Relaxed);
        BootInstant::from_boot(Duration::from_millis(now))
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, _: BootInstant) -> Sleep {
        Box::pin(std::future::ready(()))
    }
}

/// A clock that, when read from another thread, signals and blocks until `go` is closed.
#[derive(Debug)]
struct Held {
    of: ThreadId,
    waits: Sender<()>,
    go: Mutex<Receiver<()>>,
}

impl Clock for Held {
    fn boot(&self) -> BootInstant {
        if thread::current().id() != self.of {
            self.waits.send(()).expect("somebody counts");
            let go = self.go.lock().expect("no panic");
            go.recv().expect_err("nothing is sent");
        }
        BootInstant::from_boot(Duration::ZERO)
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, _: BootInstant) -> Sleep {
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test]
async fn a_delete_that_is_dropped_ends_after_the_object_at_hand() {
    let objects = Objects::new(0..500);
    let ids: Vec<u64> = (0..500).collect();
    let (waits, waiting) = channel();
    let (go, held) = channel();
    let clock = Held {
        of: thread::current().id(),
        waits,
        go: Mutex::new(held),
    };
    let store = objects.again(1, Arc::new(clock));
    let gate = || Some(Duration::from_secs(60));
    let mut deleting = Box::pin(store.delete(&ids, &gate));
    assert!(deleting.as_mut().now_or_never().is_none());
    waiting.recv().expect("a worker has begun");
    drop(deleting);
    drop(store);
    drop(go);
    // Wait until the worker has dropped the clock too.
    while waiting.recv().is_ok() {}
    let left = ids.iter().filter(|id| objects.path(**id).is_file());
    assert_eq!(left.count(), 499);
}

#[tokio::test]
async fn the_workers_share_the_objects() {
    for (concurrency, requests) in [(1, 4), (5, 20), (50, 80)] {
        let objects = Objects::new(0..80);
        let ids: Vec<u64> = (0..80).collect();
        let store = objects.again(concurrency, clock());
        let asked = AtomicUsize::new(0);
        let gate = || {
            asked.fetch_add(1, Ordering::Relaxed);
            Some(Duration::from_secs(60))
        };
        let outcomes = store.delete(&ids, &gate).await;
        assert!(outcomes.iter().all(|(_, o)| *o == DeleteOutcome::Deleted));
        assert_eq!(asked.load(Ordering::Relaxed), requests, "{concurrency}");
    }
}

#[test]
fn empty_directories_go_when_nothing_else_is_to_be_done() {
    let objects = Objects::new([1, 2]);
    let Backend::File(store) = objects.store.backend() else {
        panic!("a directory");
    };
    // No cleanup worker can start outside a runtime.
    let deleted = store.delete(&[1], || true);
    assert_eq!(deleted.len(), 1);
    assert_eq!(entries(&objects.root()), ["10000000", "20000000"]);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime");
    runtime.block_on(objects.store.settle());
    assert_eq!(entries(&objects.root()), ["20000000"]);
    // Pending cleanup is abandoned at shutdown.
    assert_eq!(store.delete(&[2], || true).len(), 1);
    assert_eq!(objects.store.leave(), 1);
    runtime.block_on(objects.store.settle());
    assert_eq!(entries(&objects.root()), ["20000000"]);
}

/// Models a lease renewal during a slow delete.
#[tokio::test]
async fn a_gate_that_opens_again_lets_a_slow_directory_go_on() {
    let objects = Objects::new(0..500);
    let ids: Vec<u64> = (0..500).collect();
    // More workers would use up each other's time.
    let store = objects.again(1, Arc::new(Slow::default()));
    let gate = || Some(Duration::from_millis(40));
    let outcomes = store.delete(&ids, &gate).await;
    assert!(outcomes.iter().all(|(_, o)| *o == DeleteOutcome::Deleted));
}
