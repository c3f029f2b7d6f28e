//! Jobs that can delete none of their expired rows.

use aedile_tests_support::databases::{Kind, Raw};
use serde_json::json;

use super::fixture::{Fixture, OLD};

aedile_tests_support::for_each_database!(
    a_job_fails_only_if_most_of_its_table_is_protected,
    a_job_that_has_deleted_rows_fails_only_a_day_later,
    one_faulty_row_does_not_fail_a_job_that_deletes_others,
);
aedile_tests_support::for_each_server!(a_lock_is_no_recovery);

/// A job on a table whose first rows have expired, and are all referred to.
async fn with_protected(kind: Kind, protected: u64, rows: u64) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(rows, &format!("n <= {protected}")).await;
    fixture
        .sql(&format!(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n)); \
             INSERT INTO child SELECT n FROM t WHERE n <= {protected}"
        ))
        .await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    fixture
}

async fn a_job_fails_only_if_most_of_its_table_is_protected(kind: Kind) {
    let mut fixture = with_protected(kind, 50, 100).await;
    fixture.run();
    fixture.sql("DELETE FROM t WHERE n = 100").await;
    assert!(fixture.fail().await.contains(r#"children = ["child"]"#));
    assert_eq!(fixture.kept().await.protected, 50);
    // A few rows are normal, even if the table has no others.
    fixture
        .sql("DELETE FROM child WHERE n > 3; DELETE FROM t WHERE n > 3")
        .await;
    fixture.run();
}

async fn a_job_that_has_deleted_rows_fails_only_a_day_later(kind: Kind) {
    const HOUR_MS: i64 = 3_600_000;
    let mut fixture = with_protected(kind, 90, 100).await;
    (fixture.sql(&format!("INSERT INTO t VALUES (101, {OLD})"))).await;
    assert_eq!(fixture.run()["request"]["done_items"], 1);
    let (job, mut deletion) = (fixture.job(), fixture.key("last-deletion").unwrap());
    let at = deletion["at"].as_i64().unwrap();
    let mut backdate = |hours: i64| {
        deletion["at"] = json!(at - hours * HOUR_MS);
        let value = deletion.to_string();
        fixture.json(0, &["plugin", "keys", "set", &job, "last-deletion", &value]);
    };
    backdate(23);
    fixture.run();
    backdate(25);
    fixture.fail().await;
    // Without the time, the day starts again.
    fixture.json(0, &["plugin", "keys", "delete", &job, "last-deletion"]);
    fixture.run();
}

async fn one_faulty_row_does_not_fail_a_job_that_deletes_others(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n <= 5").await;
    fixture
        .add_trigger("OLD.n = 1 OR OLD.n > 10", "false")
        .await;
    assert_eq!(fixture.expire(&json!({})).await, 4);
    assert_eq!(fixture.run()["request"]["done_items"], 0);
    let numbers = fixture.numbers(10);
    (fixture.sql(&format!(
        "INSERT INTO t SELECT n + 10, {OLD} FROM {numbers}"
    )))
    .await;
    fixture.fail().await;
}

async fn a_lock_is_no_recovery(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n <= 2").await;
    fixture.add_trigger("true", "false").await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    fixture.fail().await;
    let mut holder = Raw::connect(&fixture.url).await.unwrap();
    let lock = "BEGIN; SELECT n FROM t WHERE n <= 2 FOR UPDATE";
    holder.run(lock).await.unwrap();
    fixture.fail().await;
    holder.run("ROLLBACK").await.unwrap();
    fixture
        .sql("DROP TABLE audit; CREATE TABLE audit (actor int)")
        .await;
    assert_eq!(fixture.run()["request"]["done_items"], 2);
}
