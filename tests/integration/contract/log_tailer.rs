//! What the client does with a log that cannot be read on, or that went back.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use aedile_log::{Log, LogError, LogErrorKind, LogHealth, LogOptions};
use aedile_log::{for_term, is_void, mark_settled, reloads, survive_losses, unsettled_loss};
use aedile_state::{STANDALONE_KEY, State, codec};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::{
    BOUND, create_stream, literal, open, propose, put, register, until,
};

for_each_database!(
    a_corrupt_row_is_named_and_nothing_behind_it_is_applied,
    unknown_version_is_distinguished_from_damage,
    a_hole_without_a_snapshot_is_named,
    a_corrupt_snapshot_is_named,
    forgotten_rows_are_noticed,
    only_a_node_reloads_a_standalone_log_and_its_earlier_terms_are_void,
    a_node_does_not_reload_picomqs_log,
    another_row_at_the_last_index_is_noticed,
    a_snapshot_that_went_back_is_noticed,
    a_restored_backup_that_grew_again_is_noticed,
    a_log_that_was_emptied_is_noticed,
);

async fn fresh(kind: Kind) -> (Database, Log, Raw) {
    let database = Database::create(kind).await.unwrap();
    let log = open(&database.url(), LogOptions::default()).await.unwrap();
    propose(&log, register()).await;
    propose(&log, create_stream()).await;
    propose(&log, create_stream()).await;
    let raw = database.raw().await.unwrap();
    (database, log, raw)
}

/// Wait for the end, and check that the client then refuses everything.
async fn ended(log: &Log, raw: &mut Raw) -> LogHealth {
    let view = log.view();
    let health = until("the client notices", async || {
        Some(log.health().borrow().clone()).filter(LogHealth::is_final)
    })
    .await;
    let before = raw.integers("SELECT count(*) FROM meta_log").await.unwrap();
    for error in [
        log.propose(vec![create_stream()]).await.unwrap_err(),
        log.catch_up(BOUND).await.unwrap_err(),
    ] {
        assert!(matches!(error, LogError::Stopped(_)), "{error}");
        assert_eq!(error.kind(), LogErrorKind::Ended);
        assert!(error.to_string().contains(&health.to_string()), "{error}");
    }
    assert_eq!(
        raw.integers("SELECT count(*) FROM meta_log").await.unwrap(),
        before,
        "something was appended"
    );
    // The last good view can still be read.
    assert!(log.view().index >= view.index);
    health
}

async fn a_corrupt_row_is_named_and_nothing_behind_it_is_applied(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    // All three in one statement, so that one look meets them.
    let good = codec::encode_batch(&[put("/before", "x")]);
    let behind = codec::encode_batch(&[put("/behind", "x")]);
    raw.run(&format!(
        "INSERT INTO meta_log (idx, payload) VALUES (4, {}), (5, {}), (6, {})",
        literal(kind, &good),
        literal(kind, b"\x00\x01\x00\x00\x00\x0a\xff\xff\xff"),
        literal(kind, &behind),
    ))
    .await
    .unwrap();
    let health = ended(&log, &mut raw).await;
    let LogHealth::Poisoned { index, .. } = health else {
        panic!("{health}");
    };
    assert_eq!(index, 5);
    let view = log.view();
    assert_eq!(view.index, 4);
    assert!(view.state.kv_get("/before").is_some());
    assert!(view.state.kv_get("/behind").is_none());
    log.close().await;
}

async fn unknown_version_is_distinguished_from_damage(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    raw.append(4, &[9, 0, 0, 0, 0]).await.unwrap();
    let health = ended(&log, &mut raw).await;
    assert!(
        matches!(&health, LogHealth::Poisoned { index: 4, reason } if reason.contains("version")),
        "{health}"
    );
    log.close().await;
}

async fn a_hole_without_a_snapshot_is_named(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    raw.append(5, &codec::encode_batch(&[put("/k", "v")]))
        .await
        .unwrap();
    let health = ended(&log, &mut raw).await;
    assert!(
        matches!(health, LogHealth::Poisoned { index: 4, .. }),
        "{health}"
    );
    log.close().await;
}

async fn a_corrupt_snapshot_is_named(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    let mut payload = log.view().state.encode_snapshot();
    payload.pop();
    raw.store_snapshot(9, &payload).await.unwrap();
    raw.truncate(9).await.unwrap();
    let health = ended(&log, &mut raw).await;
    assert!(
        matches!(health, LogHealth::Poisoned { index: 9, .. }),
        "{health}"
    );
    log.close().await;
}

fn went_back(health: &LogHealth) {
    assert!(
        matches!(health, LogHealth::WentBack { applied: 3, .. }),
        "{health}"
    );
    assert!(health.to_string().contains("went back"), "{health}");
}

async fn forgotten_rows_are_noticed(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    raw.run("DELETE FROM meta_log WHERE idx > 1").await.unwrap();
    went_back(&ended(&log, &mut raw).await);
    log.close().await;
}

async fn only_a_node_reloads_a_standalone_log_and_its_earlier_terms_are_void(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let node = open(&database.url(), LogOptions::default()).await.unwrap();
    let command = open(&database.url(), LogOptions::default()).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    survive_losses(&node, |_, _| false);
    for key in [STANDALONE_KEY, "lost", "also-lost"] {
        node.propose(vec![put(key, "1")]).await.unwrap();
    }
    command.catch_up(BOUND).await.unwrap();
    let earlier = for_term(&node);
    raw.run("DELETE FROM meta_log WHERE idx > 1").await.unwrap();
    went_back(&ended(&command, &mut raw).await);
    assert_eq!(node.catch_up(BOUND).await.unwrap().index, 1);
    let loss = unsettled_loss(&node).unwrap();
    assert_eq!(
        (reloads(&node), loss.former.index, loss.lost_rows),
        (1, 3, 2)
    );

    let premature = for_term(&node);
    mark_settled(&node, &loss);
    for term in [earlier, premature] {
        assert!(is_void(&term) && term.catch_up(BOUND).await.is_err());
        let refused = term.propose(vec![put("late", "1")]).await;
        assert!(matches!(refused, Err(LogError::NotAppended { .. })));
    }
    for_term(&node)
        .propose(vec![put("next", "1")])
        .await
        .unwrap();
    assert_eq!(node.tip().await.unwrap(), 2);
    command.close().await;
    node.close().await;
}

async fn a_node_does_not_reload_picomqs_log(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    survive_losses(&log, |_, _| false);
    raw.run("DELETE FROM meta_log WHERE idx > 1").await.unwrap();
    went_back(&ended(&log, &mut raw).await);
    log.close().await;
}

async fn another_row_at_the_last_index_is_noticed(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    let other = codec::encode_batch(&[put("/other", "history")]);
    let literal = literal(kind, &other);
    raw.run(&format!(
        "UPDATE meta_log SET payload = {literal} WHERE idx = 3"
    ))
    .await
    .unwrap();
    went_back(&ended(&log, &mut raw).await);
    log.close().await;
}

async fn a_snapshot_that_went_back_is_noticed(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    let mut held = raw.read().await.unwrap();
    held.rows.retain(|(index, _)| *index <= 2);
    let payload = held.state().0.encode_snapshot();
    raw.store_snapshot(2, &payload).await.unwrap();
    // It must have been seen before it can go back.
    log.catch_up(BOUND).await.unwrap();
    raw.run("UPDATE meta_snapshot SET applied_idx = 1")
        .await
        .unwrap();
    went_back(&ended(&log, &mut raw).await);
    log.close().await;
}

async fn a_restored_backup_that_grew_again_is_noticed(kind: Kind) {
    let (database, log, mut raw) = fresh(kind).await;
    // In one transaction, as a restore is seen: back to row 1, then others' rows.
    let other = codec::encode_batch(&[put("/other", "history")]);
    let literal = literal(kind, &other);
    raw.run(&format!(
        "BEGIN; DELETE FROM meta_log WHERE idx > 1; INSERT INTO meta_log (idx, payload) \
         VALUES (2, {literal}), (3, {literal}), (4, {literal}); COMMIT"
    ))
    .await
    .unwrap();
    went_back(&ended(&log, &mut raw).await);
    log.close().await;
    // A new client takes the log for what it is now.
    let log = open(&database.url(), LogOptions::default()).await.unwrap();
    assert_eq!(log.view().index, 4);
    log.close().await;
}

async fn a_log_that_was_emptied_is_noticed(kind: Kind) {
    let (_database, log, mut raw) = fresh(kind).await;
    raw.run("DELETE FROM meta_log").await.unwrap();
    went_back(&ended(&log, &mut raw).await);
    assert_ne!(log.view().state, State::new());
    log.close().await;
}
