//! What became of something, read from the log, and runs read page by page.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use aedile_clock::UnixMillis;
use aedile_log::{Log, LogError, LogOptions, Reader, RunRecord};
use aedile_state::{Command, ObjectId};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::{clock, meta_url, open, prepare, propose, register};

for_each_database!(
    trace_names_each_command_that_changed_the_subject,
    a_trace_begins_behind_the_snapshot,
    runs_are_read_page_by_page,
);

async fn fresh(kind: Kind, options: LogOptions) -> (Database, Log, Reader) {
    let database = Database::create(kind).await.unwrap();
    let log = open(&database.url(), options).await.unwrap();
    let reader = Reader::open(&meta_url(&database.url()), &clock()).await;
    (database, log, reader.unwrap())
}

async fn trace_names_each_command_that_changed_the_subject(kind: Kind) {
    let (database, log, reader) = fresh(kind, LogOptions::default()).await;
    let mut raw = database.raw().await.unwrap();
    // A PicoMQ node's row, then one of this client.
    raw.append_next(&[register(), prepare(2, 5)]).await.unwrap();
    log.catch_up(aedile_tests_support::logs::BOUND)
        .await
        .unwrap();
    propose(&log, Command::ExpirePreparedObjects { now_ms: 7 }).await;
    let reserved = |state: &aedile_state::State| state.is_reserved(ObjectId(1));
    let trace = reader.trace(reserved).await.unwrap();
    assert_eq!((trace.since, trace.first), (0, false));
    assert_eq!(trace.view.index, 2);
    let reported: Vec<_> = trace
        .changes
        .iter()
        .map(|change| (change.index, change.time, change.ours, change.now))
        .collect();
    assert_eq!(
        reported,
        [(1, None, false, true), (2, Some(7), true, false)]
    );
    assert!(matches!(
        trace.changes[1].command,
        Command::ExpirePreparedObjects { .. }
    ));
    let nothing = reader.trace(|state| state.is_live(ObjectId(1))).await;
    assert!(nothing.unwrap().changes.is_empty());
    reader.close().await;
    log.close().await;
}

async fn a_trace_begins_behind_the_snapshot(kind: Kind) {
    let options = LogOptions {
        snapshot_every: Some(16),
        ..LogOptions::default()
    };
    let (_database, log, reader) = fresh(kind, options).await;
    propose(&log, register()).await;
    propose(&log, prepare(1, 5)).await;
    let first = |state: &aedile_state::State| state.is_reserved(ObjectId(0));
    let mut rows = 2;
    let trace = loop {
        propose(&log, prepare(1, 5)).await;
        rows += 1;
        let trace = reader.trace(first).await.unwrap();
        assert_eq!(trace.view.index, rows);
        if trace.since > 0 {
            break trace;
        }
        assert!(rows < 1000, "no snapshot was written");
    };
    assert!(trace.first && trace.changes.is_empty(), "{trace:?}");
    reader.close().await;
    log.close().await;
}

async fn runs_are_read_page_by_page(kind: Kind) {
    let (_database, log, reader) = fresh(kind, LogOptions::default()).await;
    for number in 0..5 {
        let run = RunRecord {
            id: 0,
            plugin: "cleaner".to_owned(),
            version: "0.1.0".to_owned(),
            digest: "00".to_owned(),
            node: "a".to_owned(),
            epoch: number,
            started: UnixMillis(1),
            ended: UnixMillis(2),
            outcome: "done".to_owned(),
            summary: String::new(),
            detail: Default::default(),
        };
        log.records().run(&run).await.unwrap();
    }
    let mut before = i64::MAX;
    let mut epochs = Vec::new();
    loop {
        let page = reader.runs_before(before, 2).await.unwrap();
        let Some(last) = page.last() else {
            break;
        };
        before = last.id;
        epochs.extend(page.iter().map(|run| run.epoch));
    }
    assert_eq!(epochs, [4, 3, 2, 1, 0]);
    let none: Result<_, LogError> = reader.runs_before(i64::MIN, 2).await;
    assert_eq!(none.unwrap(), []);
    reader.close().await;
    log.close().await;
}
