//! Tests each bound by itself, in SQL and in the simulation's equivalent.

use aedile_clock::{SharedClock, SystemClock};
use sqlx::{Connection as _, SqliteConnection};

use super::*;
use crate::store::{Access, connect};
use crate::{LogOptions, MetaUrl, schema};

/// Appends two rows to a log of four, after `change` and `adjust`. The client has applied
/// the second row.
async fn outcome(change: &'static str, adjust: fn(&mut Bounds)) -> Append {
    let directory = tempfile::tempdir().unwrap();
    let url = MetaUrl::sqlite(directory.path().join("meta.db"));
    let clock: SharedClock = Arc::new(SystemClock);
    let store = connect(&url, Access::Write, &LogOptions::default(), &clock)
        .await
        .unwrap();
    let tables = schema::inspect(&*store, url.backend()).await.unwrap();
    schema::ensure(&*store, url.backend(), &tables)
        .await
        .unwrap();
    let existing = [1, 2, 3, 4].map(|byte| Arc::from([byte; 1000]));
    store
        .append(&Position::At(1), &existing, None)
        .await
        .unwrap();
    let mut raw = SqliteConnection::connect(&url.to_string()).await.unwrap();
    sqlx::raw_sql(change).execute(&mut raw).await.unwrap();
    let mut bounds = Bounds {
        anchor: Anchor {
            index: 2,
            row: Some(Fingerprint::of(&existing[1])),
            snapshot: 0,
            server: Some(0),
        },
        after: 2,
        limit: 5,
        expires: UnixMillis(i64::MAX),
    };
    adjust(&mut bounds);

    let rows = [0xaa, 0xbb].map(|byte| Arc::from([byte]));
    let mut expected = store.fetch(0, 100).await.unwrap();
    let judged = bounds.judge(&expected, &rows);
    let outcome = store
        .append(&Position::End(bounds), &rows, None)
        .await
        .unwrap();
    match judged {
        Ok(first) => {
            assert_eq!(outcome, Append::Landed(first, None));
            expected
                .rows
                .extend((first..).zip(rows.map(|row| row.to_vec())));
        }
        Err(declined) => assert_eq!(outcome, declined),
    }
    assert_eq!(store.fetch(0, 100).await.unwrap().rows, expected.rows);
    store.close().await;
    outcome
}

const UNCHANGED: &str = "SELECT 1";
const ANCHOR_TRUNCATED: &str =
    "INSERT INTO meta_snapshot VALUES (0, 2, x''); DELETE FROM meta_log WHERE idx <= 2";

#[tokio::test]
async fn rows_land_after_unread_rows() {
    for change in [UNCHANGED, ANCHOR_TRUNCATED] {
        assert_eq!(outcome(change, |_| {}).await, Append::Landed(5, None));
    }
}

#[tokio::test]
async fn an_earlier_attempt_is_found_even_outside_the_bounds() {
    let earlier = "UPDATE meta_log SET payload = x'aa' WHERE idx = 3";
    assert_eq!(outcome(earlier, |_| {}).await, Append::Landed(3, None));
    let limited = outcome(earlier, |bounds| bounds.limit = 3).await;
    assert_eq!(limited, Append::Landed(3, None));
}

#[tokio::test]
async fn a_snapshot_that_could_hide_an_earlier_attempt_declines_the_append() {
    let snapshot = "INSERT INTO meta_snapshot VALUES (0, 3, x'')";
    assert_eq!(outcome(snapshot, |_| {}).await, Append::Covered);
}

#[tokio::test]
async fn another_history_declines_the_append() {
    for change in [
        "DELETE FROM meta_log WHERE idx >= 2",
        "DELETE FROM meta_log WHERE idx = 3",
        "UPDATE meta_log SET payload = zeroblob(1000) WHERE idx = 2",
    ] {
        assert_eq!(outcome(change, |_| {}).await, Append::Stale, "{change}");
    }
    let failover = outcome(ANCHOR_TRUNCATED, |bounds| bounds.anchor.server = Some(1)).await;
    assert_eq!(failover, Append::Stale);
}

#[tokio::test]
async fn each_bound_declines_the_append() {
    let adjustments: [fn(&mut Bounds); 4] = [
        |bounds| bounds.after = 5,
        |bounds| bounds.limit = 4,
        |bounds| bounds.expires = UnixMillis(1),
        |bounds| bounds.anchor.snapshot = 1,
    ];
    for (case, adjust) in adjustments.into_iter().enumerate() {
        assert_eq!(outcome(UNCHANGED, adjust).await, Append::Stale, "{case}");
    }
}
