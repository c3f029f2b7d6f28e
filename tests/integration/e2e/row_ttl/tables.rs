//! Names, keys, kinds of tables, conditions and logins.

use aedile_tests_support::databases::{Cluster, Kind, Pooler, Raw};
use serde_json::json;

use super::fixture::{FRESH, Fixture, OLD, REFUSED};

aedile_tests_support::for_each_database!(
    names_stay_identifiers,
    a_condition_only_narrows_the_deletion,
    a_run_without_work_is_idle,
);
aedile_tests_support::for_each_server!(
    select_and_delete_are_the_only_privileges_needed,
    a_table_without_a_key_needs_an_index_on_the_time,
);

async fn names_stay_identifiers(kind: Kind) {
    const TABLE: &str = r#""Odd ""Name"".x; --""#;
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(2, "n = 1").await;
    fixture
        .sql(&format!(
            r#"CREATE TABLE {TABLE} (n bigint, "Key?" int PRIMARY KEY, "order $1" LOCAL_TIME);
               INSERT INTO {TABLE} VALUES (1, 1, {OLD}), (2, 2, {FRESH}), (3, 3, {OLD});
               CREATE VIEW v AS SELECT * FROM t"#
        ))
        .await;
    for table in ["t; DROP TABLE t", "\"t\"", "v", "nowhere.t"] {
        fixture
            .assert_refused(&json!({"table": table}), "table")
            .await;
    }
    fixture
        .assert_refused(&json!({"column": "seen OR 1"}), "column")
        .await;

    let quote = if kind == Kind::Mariadb { '`' } else { '"' };
    let table = format!("Odd {quote}Name{quote}.x; --");
    let job = json!({"table": table, "column": "order $1", "batch-size": 1});
    assert_eq!(fixture.expire(&job).await, 2);
    assert_eq!(fixture.rows(TABLE).await, [2]);
    assert_eq!(fixture.rows("t").await, [1, 2]);
}

async fn a_condition_only_narrows_the_deletion(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(6, "n <= 4").await;
    for condition in [
        "n = 1) OR (1 = 1",
        "n = 1 --",
        "n = $1",
        "n = 1; DELETE FROM t",
    ] {
        fixture
            .assert_refused(&json!({"where": condition}), "where")
            .await;
    }
    for condition in ["n = ?", "misspelt = 1"] {
        fixture
            .deploy(REFUSED, &json!({"where": condition}), &[])
            .await;
    }
    let condition = "t.n = 1 OR n >= 4 OR '?);--' = '' OR NULL";
    assert_eq!(fixture.expire(&json!({"where": condition})).await, 2);
    assert_eq!(fixture.rows("t").await, [2, 3, 5, 6]);
}

async fn a_run_without_work_is_idle(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(100, "n < 0").await;
    fixture
        .deploy(0, &json!({"batch-size": 2}), &["--on-demand"])
        .await;
    let run = fixture.run()["run"].take();
    assert_eq!(run["summary"], "", "{run}");
    let shown = fixture.json(0, &["runs", "show", &run["id"].to_string()]);
    assert_eq!(shown["detail"]["effects"], 0, "{shown}");
    assert!(fixture.cursor().is_none());
}

async fn select_and_delete_are_the_only_privileges_needed(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(20, "n < 20").await;
    fixture
        .sql(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n)); \
             INSERT INTO child VALUES (7)",
        )
        .await;
    let reader = fixture.app.role(&["SELECT ON t"]).await.unwrap();
    fixture.configure("", &reader, "");
    fixture.deploy(REFUSED, &json!({}), &[]).await;

    let deleter = fixture.app.role(&["SELECT, DELETE ON t"]).await.unwrap();
    assert_eq!(fixture.leader.take().unwrap().stop(), Some(0));
    fixture.configure("", &deleter, "");
    assert_eq!(fixture.expire(&json!({})).await, 18);
    assert_eq!(fixture.rows("t").await, [7, 20]);
}

async fn a_table_without_a_key_needs_an_index_on_the_time(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (n bigint, nullable int UNIQUE, seen LOCAL_TIME); \
             INSERT INTO t (n, seen) VALUES (1, {OLD}), (1, {OLD}), (1, {OLD}), (2, {FRESH}), \
             (3, '2002-01-01'), (4, NULL)"
        ))
        .await;
    fixture.assert_refused(&json!({}), "table").await;
    fixture.sql("CREATE INDEX by_time ON t (seen)").await;
    assert_eq!(fixture.expire(&json!({"batch-size": 2})).await, 4);
    assert_eq!(fixture.rows("t").await, [2, 4]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_dot_in_the_name_is_never_guessed_at() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(3, "true").await;
    fixture
        .sql("CREATE SCHEMA audit; CREATE TABLE audit.t (LIKE t INCLUDING ALL); INSERT INTO audit.t TABLE t")
        .await;
    fixture
        .expire(&json!({"table": "audit.t", "where": "n = 1"}))
        .await;
    fixture
        .sql(r#"CREATE TABLE "audit.t" (LIKE t INCLUDING ALL); INSERT INTO "audit.t" TABLE t"#)
        .await;
    fixture
        .assert_refused(&json!({"table": "audit.t"}), "table")
        .await;
    fixture
        .expire(&json!({"schema": "audit", "where": "n = 2"}))
        .await;
    fixture
        .expire(&json!({"schema": "public", "table": "audit.t", "where": "n = 3"}))
        .await;
    assert_eq!(fixture.rows("audit.t").await, [3]);
    assert_eq!(fixture.rows(r#""audit.t""#).await, [1, 2]);
    assert_eq!(fixture.rows("t").await, [1, 2, 3]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_that_share_a_position_or_key_in_other_partitions_are_kept() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture
        .sql(&format!(
            "CREATE TABLE parts (n bigint, seen timestamp, PRIMARY KEY (n, seen)) PARTITION BY RANGE (seen);
             CREATE TABLE old PARTITION OF parts FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
             CREATE TABLE fresh PARTITION OF parts DEFAULT;
             INSERT INTO parts SELECT n, seen FROM generate_series(1, 9) n,
                 unnest(ARRAY[{OLD}, {FRESH}]::timestamp[]) seen;
             CREATE TABLE base (n bigint PRIMARY KEY, seen timestamp);
             CREATE TABLE heir () INHERITS (base);
             INSERT INTO base TABLE old;
             INSERT INTO heir SELECT n, seen FROM parts, generate_series(1, 3) WHERE n = 5"
        ))
        .await;
    assert_eq!(
        fixture
            .expire(&json!({"table": "parts", "batch-size": 2}))
            .await,
        9
    );
    assert_eq!(fixture.rows("fresh").await, Vec::from_iter(1..=9));
    assert_eq!(
        fixture
            .expire(&json!({"table": "base", "batch-size": 2}))
            .await,
        12
    );
    assert_eq!(fixture.rows("base").await, [5, 5, 5]);
}

#[tokio::test]
async fn sqlite_keys_can_be_null_and_hide_the_rowid() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (n, id text PRIMARY KEY, rowid, seen); \
             INSERT INTO t VALUES (1, NULL, NULL, {OLD}), (2, NULL, 1, {FRESH}), (3, 'a', 1, {OLD})"
        ))
        .await;
    assert_eq!(
        fixture
            .expire(&json!({"table": "T", "batch-size": 1}))
            .await,
        2
    );
    assert_eq!(fixture.rows("t").await, [2]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn it_works_behind_a_pooler_even_past_a_locked_row() {
    let server = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&server, 2).await.unwrap();
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.raw = Raw::connect(&server.url("postgres")).await.unwrap();
    fixture.configure("", &pooler.url("postgres"), "lock-timeout = '200ms'");
    fixture.fill(50, "n < 50").await;
    fixture.sql("CREATE INDEX ON t (seen)").await;
    fixture
        .sql("BEGIN; SELECT FROM t WHERE n = 20 FOR UPDATE")
        .await;
    assert_eq!(
        fixture
            .expire(&json!({"batch-size": 8, "rate-limit": 500}))
            .await,
        48
    );
    assert_eq!(fixture.rows("t").await, [20, 50]);
}
