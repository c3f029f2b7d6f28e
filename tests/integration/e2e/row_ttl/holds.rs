//! The approval that a new selection needs before it nearly empties its table.

use aedile_tests_support::databases::Kind;
use serde_json::{Value, json};

use super::fixture::{FRESH, Fixture, OLD, REFUSED};

aedile_tests_support::for_each_database!(
    over_four_fifths_wait_for_an_approval,
    protected_rows_do_not_count,
    rows_that_stay_for_other_reasons_do_not_hide_a_slip,
    a_short_ttl_passes_if_it_keeps_a_fifth_of_its_rows,
);

/// These changes to a job with default settings.
fn job(mut changes: Value) -> Value {
    let keys = changes.as_object_mut().unwrap();
    keys.entry("max-delete").or_insert(Value::Null);
    changes
}

/// The table `t` has one row for each of the last hundred days.
async fn with_days() -> Fixture {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(100, "true").await;
    (fixture.sql("UPDATE t SET seen = datetime('now', -n || ' days', '+1 hour')")).await;
    fixture
}

async fn over_four_fifths_wait_for_an_approval(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(100, "n <= 81").await;
    fixture.deploy(0, &job(json!({})), &["--on-demand"]).await;
    for _ in 0..2 {
        fixture.assert_held(81).await;
    }
    (fixture.sql(&format!("UPDATE t SET seen = {OLD} WHERE n <= 84"))).await;
    fixture.release(0);
    assert_eq!(fixture.rows("t").await.len(), 16);
    assert_eq!([fixture.key("held"), fixture.key("approved")], [None, None]);

    // From now on, the job may empty its table.
    fixture.sql(&format!("UPDATE t SET seen = {OLD}")).await;
    assert_eq!(fixture.run()["request"]["done_items"], 16);

    fixture.sql("DROP TABLE t").await;
    fixture.fill(100, "n <= 80").await;
    assert_eq!(fixture.expire(&job(json!({}))).await, 80);
}

async fn protected_rows_do_not_count(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(100, "true").await;
    fixture
        .sql(
            "CREATE TABLE keeper (n bigint, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO keeper SELECT n FROM t WHERE n <= 20",
        )
        .await;
    assert_eq!(fixture.expire(&job(json!({}))).await, 80);
}

async fn rows_that_stay_for_other_reasons_do_not_hide_a_slip(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(100, "n <= 90").await;
    fixture
        .sql(
            "CREATE TABLE keeper (n bigint, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO keeper SELECT n FROM t WHERE n <= 30 OR n > 92;
             UPDATE t SET seen = NULL WHERE n BETWEEN 31 AND 60",
        )
        .await;
    let slip = job(json!({"ttl": "7m", "where": "n <= 80"}));
    fixture.deploy(0, &slip, &["--on-demand"]).await;
    fixture.assert_held(20).await;
    let slip = job(json!({"ttl": "7m"}));
    assert!(fixture.preview(&slip).await.contains("aedile approve"));
    fixture.deploy(0, &slip, &["--on-demand"]).await;
    fixture.assert_held(30).await;

    // A plausible `ttl` is measured against the table.
    fixture.set(&job(json!({"ttl": "7d"})));
    assert_eq!(fixture.run()["request"]["done_items"], 30);
}

async fn a_short_ttl_passes_if_it_keeps_a_fifth_of_its_rows(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    for has_key in [true, false] {
        fixture.fill(100, "n <= 40").await;
        if !has_key {
            fixture
                .sql(
                    "ALTER TABLE t RENAME TO keyed; CREATE TABLE t (n bigint, seen LOCAL_TIME);
                     INSERT INTO t SELECT * FROM keyed; CREATE INDEX by_time ON t (seen)",
                )
                .await;
        }
        let too_few = job(json!({"ttl": "1h", "where": "n <= 49"}));
        fixture.deploy(0, &too_few, &["--on-demand"]).await;
        fixture.assert_held(40).await;
        let enough = job(json!({"ttl": "1h", "where": "n <= 50"}));
        assert!(!fixture.preview(&enough).await.contains("approv"));
        assert_eq!(fixture.expire(&enough).await, 40);
        fixture.sql("DROP TABLE t").await;
    }
}

#[tokio::test]
async fn a_shortened_ttl_is_measured_against_the_rows_that_it_applies_to() {
    let mut fixture = with_days().await;
    let tenth = |ttl| job(json!({"ttl": ttl, "where": "n % 10 = 5"}));
    assert_eq!(fixture.expire(&tenth("90d")).await, 1);
    fixture.set(&tenth("9d"));
    fixture.assert_held(8).await;
    fixture.set(&tenth("30d"));
    assert_eq!(fixture.run()["request"]["done_items"], 6);
    fixture.set(&tenth("3d"));
    fixture.assert_held(3).await;
    fixture.release(0);
    assert_eq!(fixture.rows("t").await.len(), 90);
}

#[tokio::test]
async fn a_shortened_ttl_is_held_although_the_longer_one_has_never_run() {
    let mut fixture = with_days().await;
    let half = |ttl| job(json!({"ttl": ttl, "where": "n % 2 = 0"}));
    fixture.deploy(0, &half("100d"), &["--on-demand"]).await;
    fixture.set(&half("10d"));
    fixture.assert_held(45).await;
}

#[tokio::test]
async fn a_slip_is_held_and_its_correction_is_not() {
    let mut fixture = with_days().await;
    assert_eq!(fixture.expire(&job(json!({"ttl": "70d"}))).await, 30);
    for (slip, rows) in [
        (json!({"ttl": "70m"}), 70),
        (json!({"ttl": "7d"}), 63),
        (json!({"ttl": "7d", "max-delete": 1000}), 63),
    ] {
        fixture.set(&job(slip));
        fixture.assert_held(rows).await;
    }
    fixture.sql(&format!("UPDATE t SET seen = {OLD}")).await;
    fixture.set(&job(json!({"ttl": "70d"})));
    assert_eq!(fixture.run()["request"]["done_items"], 70);
    assert_eq!(fixture.key("held"), None);
}

#[tokio::test]
async fn a_longer_ttl_needs_no_approval_and_becomes_the_measure() {
    let mut fixture = with_days().await;
    assert_eq!(fixture.expire(&job(json!({"ttl": "90d"}))).await, 10);
    (fixture.sql(&format!("UPDATE t SET seen = {OLD} WHERE n > 10"))).await;
    fixture.set(&job(json!({"ttl": "1000d", "batch-size": 7})));
    assert_eq!(fixture.run()["request"]["done_items"], 80);

    (fixture.sql("UPDATE t SET seen = datetime('now', '-200 days')")).await;
    fixture.set(&job(json!({"ttl": "100d"})));
    fixture.assert_held(10).await;
}

#[tokio::test]
async fn only_a_run_that_deletes_rows_proves_its_selection() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(10, "false").await;
    assert_eq!(fixture.expire(&job(json!({}))).await, 0);
    (fixture.sql(&format!("UPDATE t SET seen = {OLD} WHERE n = 1"))).await;
    fixture.add_trigger("false", "OLD.n = 1").await;
    assert_eq!(fixture.run()["request"]["done_items"], 0);
    fixture.sql(&format!("UPDATE t SET seen = {OLD}")).await;
    fixture.assert_held(10).await;
}

#[tokio::test]
async fn a_share_replaces_the_check() {
    let mut fixture = with_days().await;
    let changes = json!({"ttl": "10d", "max-delete": "90%"});
    assert_eq!(fixture.expire(&changes).await, 90);
    let changes = json!({"ttl": "0s", "max-delete": "100%"});
    assert_eq!(fixture.expire(&changes).await, 10);
}

#[tokio::test]
async fn an_approval_covers_neither_far_more_rows_nor_another_selection() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(100, "true").await;
    fixture.deploy(0, &job(json!({})), &["--on-demand"]).await;
    fixture.assert_held(100).await;
    (fixture.sql("INSERT INTO t SELECT n + 100, seen FROM t")).await;
    fixture.release(REFUSED);
    fixture.assert_held(200).await;

    let held = fixture.key("held").unwrap().to_string();
    fixture.set(&job(json!({"where": "n > 1"})));
    fixture.json(
        0,
        &["plugin", "keys", "set", &fixture.job(), "approved", &held],
    );
    fixture.assert_held(199).await;
    assert_eq!(fixture.key("approved"), None);

    fixture.approve("199");
    assert_eq!(fixture.run()["request"]["done_items"], 199);
}

#[tokio::test]
async fn an_approval_of_max_delete_serves_once() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(100, "n <= 30").await;
    (fixture.deploy(0, &json!({"max-delete": 5}), &["--on-demand"])).await;
    fixture.assert_held(30).await;
    fixture.release(0);
    let again = format!("UPDATE t SET seen = CASE WHEN n <= 60 THEN {OLD} ELSE {FRESH} END");
    fixture.sql(&again).await;
    fixture.assert_held(30).await;
}

#[tokio::test]
async fn a_deploy_without_a_preview_is_held_too() {
    let mut fixture = with_days().await;
    let slip = job(json!({"ttl": "7m"}));
    fixture.deploy(0, &slip, &["--on-demand", "--force"]).await;
    fixture.assert_held(100).await;
}

#[tokio::test]
async fn a_test_on_a_scratch_database_needs_no_approval() {
    let fixture = with_days().await;
    let report = fixture.test_at("2099-01-01T00:00:00Z", &job(json!({})));
    assert_eq!(report["sql"]["changed_rows"], 100);
}
