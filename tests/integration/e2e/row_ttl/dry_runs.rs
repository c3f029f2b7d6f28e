//! Preflights and `plugin test`.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::Fixture;

aedile_tests_support::for_each_database!(a_dry_run_counts_and_names_what_else_would_change);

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
    for name in [" 1249 ", ".child", ".heir", ".nulled", "`seen`"] {
        assert!(output.contains(name), "{name}: {output}\n{log}");
    }
    assert!(!output.contains(".keeper"), "{output}");
    assert_eq!(report["sql"]["changed_rows"], 1249);
}

#[tokio::test]
async fn a_command_without_the_database_can_still_deploy() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture
        .deploy(0, &json!({"database": "elsewhere"}), &["--on-demand"])
        .await;
}
