//! Rows that foreign keys, triggers and other transactions keep.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::{FRESH, Fixture, Kept, OLD};

aedile_tests_support::for_each_database!(
    protected_rows_cost_no_failed_statement,
    indirect_protection_blocks_no_other_row,
    a_tree_is_deleted_from_its_leaves,
);
aedile_tests_support::for_each_server!(
    a_locked_row_is_left_to_the_next_run,
    no_batch_waits_for_a_live_row,
    a_row_that_is_refreshed_during_its_delete_is_kept,
);

fn protected(rows: u64) -> Kept {
    Kept {
        protected: rows,
        ..Kept::default()
    }
}

async fn protected_rows_cost_no_failed_statement(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(3000, "n > 0").await;
    fixture
        .sql(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n)); \
             INSERT INTO child SELECT n FROM t WHERE n % 3 > 0",
        )
        .await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    let report = fixture.run();
    assert_eq!(report["request"]["done_items"], 1000);
    assert_eq!(fixture.kept().await, protected(2000));
    assert_eq!(fixture.rows("t").await, fixture.rows("child").await);
    let run = fixture.json(0, &["runs", "show", &report["run"]["id"].to_string()]);
    assert!(run["detail"]["answers"]["rejected"].is_null(), "{run}");
    // A run that finds only protected rows does not fail.
    assert_eq!(fixture.run()["request"]["done_items"], 0);
}

async fn indirect_protection_blocks_no_other_row(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(60, "n > 0").await;
    let (deferred, trigger) = match kind {
        Kind::Postgres => (
            "DEFERRABLE INITIALLY DEFERRED",
            "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 IF OLD.n = 50 THEN RAISE 'held'; END IF; RETURN OLD; END $$;
             CREATE TRIGGER hold BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION hold()",
        ),
        Kind::Mariadb => (
            "",
            "CREATE TRIGGER hold BEFORE DELETE ON t FOR EACH ROW
             IF OLD.n = 50 THEN SIGNAL SQLSTATE '45000'; END IF",
        ),
        Kind::Sqlite => (
            "DEFERRABLE INITIALLY DEFERRED",
            "CREATE TRIGGER hold BEFORE DELETE ON t WHEN OLD.n = 50
             BEGIN SELECT RAISE(IGNORE); END",
        ),
    };
    fixture
        .sql(&format!(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             CREATE TABLE grandchild (n bigint, FOREIGN KEY (n) REFERENCES child (n));
             CREATE TABLE late (n bigint, FOREIGN KEY (n) REFERENCES t (n) {deferred});
             INSERT INTO child SELECT n FROM t;
             INSERT INTO grandchild VALUES (1), (17), (18), (60);
             INSERT INTO late VALUES (33); {trigger}"
        ))
        .await;
    assert_eq!(fixture.expire(&json!({"batch-size": 16})).await, 54);
    assert_eq!(fixture.rows("t").await, [1, 17, 18, 33, 50, 60]);
    assert_eq!(fixture.rows("child").await, [1, 17, 18, 33, 50, 60]);
    assert_eq!(fixture.kept().await, protected(6));
}

async fn a_tree_is_deleted_from_its_leaves(kind: Kind) {
    const DEPTH: usize = 3;
    let mut fixture = Fixture::new(kind).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, parent bigint, seen LOCAL_TIME,
                 FOREIGN KEY (parent) REFERENCES t (n));
             CREATE INDEX by_parent ON t (parent);
             INSERT INTO t VALUES (1, NULL, {OLD}), (2, 1, {OLD}), (3, 2, {FRESH}),
                 (4, NULL, {OLD}), (5, 4, {OLD}), (6, 5, {OLD})"
        ))
        .await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    for _ in 0..DEPTH {
        fixture.run();
    }
    assert_eq!(fixture.rows("t").await, [1, 2, 3]);
}

async fn a_locked_row_is_left_to_the_next_run(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.configure("", &fixture.app.url(), "lock-timeout = '200ms'");
    fixture.fill(40, "n <> 10").await;
    // The lock on the live row must not count.
    fixture
        .sql("BEGIN; UPDATE t SET seen = seen WHERE n = 10; UPDATE t SET seen = seen WHERE n = 25")
        .await;
    assert_eq!(fixture.expire(&json!({})).await, 38);
    let expected = Kept {
        locked: 1,
        ..Kept::default()
    };
    assert_eq!(fixture.kept().await, expected);
    fixture.sql("COMMIT").await;
    assert_eq!(fixture.run()["request"]["done_items"], 1);
    assert_eq!(fixture.rows("t").await, [10]);
}

async fn no_batch_waits_for_a_live_row(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(30_000, "n % 201 > 0").await;
    let locks = (1..=149).map(|n| format!("UPDATE t SET seen = seen WHERE n = {};", 201 * n));
    fixture
        .sql(&format!("BEGIN; {}", locks.collect::<String>()))
        .await;
    fixture
        .deploy(0, &json!({"batch-size": 50}), &["--on-demand"])
        .await;
    assert_eq!(fixture.run()["request"]["done_items"], 30_000 - 149);
    let runs = fixture.json(0, &["runs", "--plugin", &fixture.job()]);
    for run in runs["runs"].as_array().unwrap() {
        let shown = fixture.json(0, &["runs", "show", &run["id"].to_string()]);
        let rejected = &shown["detail"]["commands"]["SqlStatement"]["rejected"];
        assert!(rejected.is_null(), "{shown}");
    }
}

async fn a_row_that_is_refreshed_during_its_delete_is_kept(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(4, "n > 0").await;
    fixture.sql("ALTER TABLE t ADD pinned int DEFAULT 0").await;
    let updates =
        format!("UPDATE t SET seen = {FRESH} WHERE n = 2; UPDATE t SET pinned = 1 WHERE n = 3");
    fixture
        .race(&json!({"where": "pinned = 0"}), &updates)
        .await;
    assert_eq!(fixture.rows("t").await, [2, 3]);
}
