//! Preflights and `plugin test`.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::Fixture;

aedile_tests_support::for_each_database!(
    a_dry_run_counts_and_names_what_else_would_change,
    a_preview_shows_a_slip,
);

async fn a_dry_run_counts_and_names_what_else_would_change(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(2500, "n % 2 = 0").await;
    fixture
        .sql(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             CREATE TABLE heir (n bigint, FOREIGN KEY (n) REFERENCES child (n) ON DELETE CASCADE);
             CREATE TABLE nulled (n bigint, FOREIGN KEY (n) REFERENCES child (n) ON DELETE SET NULL);
             CREATE TABLE keeper (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO keeper VALUES (2), (3)",
        )
        .await;
    let log = fixture.deploy(0, &json!({}), &["--dry-run"]).await;
    assert_eq!(fixture.rows("t").await.len(), 2500);
    fixture
        .assert_refused(&json!({"where": "missing = 1"}), "where")
        .await;

    let report = fixture.test_at("2030-01-01T00:00:00Z", &json!({}));
    let output = report["output"].to_string();
    for name in [" 1249 ", ".child", ".heir", ".nulled", ".keeper", "`seen`"] {
        assert!(output.contains(name), "{name}: {output}\n{log}");
    }
    assert!(output.contains("2029-12-22 00:00:00 UTC"), "{output}");
    // MySQL indexes every foreign key.
    assert_eq!(output.contains(".heir (n)"), kind != Kind::Mariadb);
    assert!(!output.contains(".child (n)"), "{output}");
    assert_eq!(report["sql"]["changed_rows"], 1249);
}

#[tokio::test]
async fn a_command_without_the_database_can_still_deploy() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture
        .deploy(0, &json!({"database": "elsewhere"}), &["--on-demand"])
        .await;
}

async fn a_preview_shows_a_slip(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(300, "n <= 264").await;
    let preview = fixture.preview(&json!({"max-delete": null})).await;
    for words in ["264 rows", "88% of 300 rows", "10 days", "`aedile approve "] {
        assert!(preview.contains(words), "{words}: {preview}");
    }
    fixture.sql("UPDATE t SET seen = '2002-01-01'").await;
    let preview = (fixture.preview(&json!({"ttl": "6m", "max-delete": "5%"}))).await;
    for words in [
        "all 300 rows",
        "6 minutes",
        "exceeds `max-delete` of 15 rows",
    ] {
        assert!(preview.contains(words), "{words}: {preview}");
    }
}

#[tokio::test]
async fn a_preview_counts_the_rows_that_a_trigger_releases() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(20, "n <= 10").await;
    fixture
        .sql(
            "CREATE TABLE child (n integer PRIMARY KEY REFERENCES t (n));
             INSERT INTO child SELECT n FROM t;
             CREATE TRIGGER release BEFORE DELETE ON t BEGIN DELETE FROM child WHERE n = OLD.n; END",
        )
        .await;
    let job = json!({"max-delete": 10});
    let preview = fixture.preview(&job).await;
    assert!(preview.starts_with("would delete 10 rows"), "{preview}");
    assert_eq!(fixture.expire(&job).await, 10);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_preview_reads_where_in_the_zone_of_the_run() {
    let (_server, mut fixture) = Fixture::on_mariadb_with("time_zone = '+09:00'").await;
    fixture
        .sql(
            "SET time_zone = '+09:00'; CREATE TABLE t (n int PRIMARY KEY, seen timestamp NULL);
             INSERT INTO t SELECT seq, '2024-01-01 00:30' + INTERVAL seq HOUR FROM seq_0_to_23",
        )
        .await;
    let job = json!({"where": "seen < '2024-01-01'"});
    let preview = fixture.preview(&job).await;
    assert!(preview.starts_with("would delete 9 rows"), "{preview}");
    assert_eq!(fixture.expire(&job).await, 9);
}
