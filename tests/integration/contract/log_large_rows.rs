//! Large rows are downloaded once, still identify their history, and are truncated by their size.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::time::Duration;

use aedile_log::{Answer, LogError, LogHealth, LogOptions, Reader, SnapshotRole, View, following};
use aedile_state::{Command, STANDALONE_KEY, codec};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::{
    BOUND, clock, lagging, literal, meta_url, open, propose, put, until,
};
use aedile_tests_support::proxy::Proxy;

for_each_database!(
    another_row_of_the_same_length_is_noticed,
    a_row_that_was_edited_in_place_is_noticed,
    a_writer_behind_a_short_tail_appends_once,
);

const LARGE: usize = 200_000;

/// Two such commands differ only in one byte, far from both ends.
fn large(middle: char) -> Command {
    let half = "x".repeat(LARGE / 2);
    put("key", &format!("{half}{middle}{half}"))
}

fn nonce(digit: char) -> Command {
    Command::DeleteKv {
        key: format!("aedile/nonce/{digit:032}"),
    }
}

async fn replace_last(raw: &mut Raw, kind: Kind, commands: &[Command]) {
    let last = raw.last().await.unwrap();
    let row = literal(kind, &codec::encode_batch(commands));
    let sql = format!("UPDATE meta_log SET payload = {row} WHERE idx = {last}");
    raw.run(&sql).await.unwrap();
}

async fn follower(url: &str) -> Reader {
    following(Reader::open(&meta_url(url), &clock()).await.unwrap())
}

async fn another_row_of_the_same_length_is_noticed(kind: Kind) {
    for (lost, regrown) in [
        (vec![large('a')], vec![large('b')]),
        (vec![large('a'), nonce('1')], vec![large('b'), nonce('2')]),
    ] {
        let database = Database::create(kind).await.unwrap();
        let poller = open(&database.url(), lagging()).await.unwrap();
        let writer = open(&database.url(), lagging()).await.unwrap();
        let reader = follower(&database.url()).await;
        let mut raw = database.raw().await.unwrap();
        raw.append_next(&lost).await.unwrap();
        poller.catch_up(BOUND).await.unwrap();
        writer.catch_up(BOUND).await.unwrap();
        reader.view().await.unwrap();

        replace_last(&mut raw, kind, &regrown).await;
        let view = reader.view().await.unwrap();
        assert_eq!(view.state.kv_get("key").unwrap()[LARGE / 2], b'b');
        poller.catch_up(BOUND).await.unwrap_err();
        writer.propose(vec![put("next", "")]).await.unwrap_err();
        for log in [poller, writer] {
            assert!(matches!(*log.health().borrow(), LogHealth::WentBack { .. }));
            log.close().await;
        }
        reader.close().await;
    }
}

async fn a_row_that_was_edited_in_place_is_noticed(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let log = open(&database.url(), lagging()).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.append_next(&[large('a'), nonce('1')]).await.unwrap();
    for _ in 0..20 {
        log.catch_up(BOUND).await.unwrap();
    }
    replace_last(&mut raw, kind, &[large('b'), nonce('1')]).await;
    until("a poll fails", async || log.catch_up(BOUND).await.err()).await;
    assert!(matches!(*log.health().borrow(), LogHealth::WentBack { .. }));
    log.close().await;
}

async fn a_writer_behind_a_short_tail_appends_once(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let behind = open(&database.url(), lagging()).await.unwrap();
    propose(&behind, put(STANDALONE_KEY, "1")).await;
    let mut raw = database.raw().await.unwrap();
    for _ in 0..12 {
        raw.append_next(&[put("key", &"x".repeat(1_000_000))])
            .await
            .unwrap();
    }
    let leader = open(&database.url(), LogOptions::default()).await.unwrap();
    let control = leader.snapshots();
    control.set_role(SnapshotRole::Writer);
    let request = until("the archive is needed", async || control.request()).await;
    assert_eq!(
        (request.index, raw.snapshot_index().await.unwrap()),
        (13, 0)
    );
    control.complete(request);
    let mut indexes = async || {
        raw.integers("SELECT idx FROM meta_log ORDER BY idx")
            .await
            .unwrap()
    };
    until("the tail is cut", async || {
        (indexes().await.len() == 8).then_some(())
    })
    .await;

    let answer = propose(&behind, put("late", "1")).await;
    assert!(matches!(answer, Answer::Applied(_)), "{answer:?}");
    assert_eq!(indexes().await, Vec::from_iter(6..=14));
    behind.close().await;
    leader.close().await;
}

async fn known_rows_are_not_downloaded(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let (proxy, url) = Proxy::distant(&database, Duration::ZERO).await.unwrap();
    let log = open(&url, lagging()).await.unwrap();
    let reader = follower(&url).await;
    let mut raw = database.raw().await.unwrap();
    for row in [vec![large('a')], vec![large('b'), nonce('1')]] {
        raw.append_next(&row).await.unwrap();
        log.catch_up(BOUND).await.unwrap();
        reader.view().await.unwrap();
        let before = proxy.downloaded();
        for _ in 0..20 {
            log.catch_up(BOUND).await.unwrap();
        }
        propose(&log, put("next", "")).await;
        assert_eq!(reader.view().await.unwrap().index, log.view().index);
        let downloaded = proxy.downloaded() - before;
        assert!(downloaded < LARGE / 2, "{downloaded} bytes");
    }
    reader.close().await;
    log.close().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn known_rows_are_not_downloaded_from_postgres() {
    known_rows_are_not_downloaded(Kind::Postgres).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn known_rows_are_not_downloaded_from_mariadb() {
    known_rows_are_not_downloaded(Kind::Mariadb).await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_state_beyond_the_packet_size_is_found_without_a_snapshot() {
    let database = Database::create(Kind::Mariadb).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    let limit = raw
        .integers("SELECT CAST(@@max_allowed_packet AS SIGNED)")
        .await
        .unwrap()[0];
    let half = "x".repeat(limit as usize / 2);
    let reader = follower(&database.url()).await;
    let mut view = View::default();
    view.state.apply(&put("a", &half)).unwrap();
    reader.check_snapshot_size(&view).await.unwrap();
    view.state.apply(&put("b", &half)).unwrap();
    let error = reader.check_snapshot_size(&view).await.unwrap_err();
    assert!(matches!(error, LogError::TooLarge { .. }), "{error}");
    reader.close().await;
}
