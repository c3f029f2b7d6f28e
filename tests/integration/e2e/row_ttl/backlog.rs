//! Runs that span ticks and leaders, and the size of their steps.

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, SHORT_TTL};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use super::fixture::{Fixture, OLD};

aedile_tests_support::for_each_database!(a_backlog_continues_under_each_new_leader);

impl Fixture {
    /// Kills the leader once it has stored another cursor, and returns the last one.
    async fn kill_after_progress(&mut self, earlier: &Value) -> Value {
        self.lead().await;
        let is_new = |cursor: &Value| cursor["route"] != earlier["route"];
        until("a new cursor", BOUND, async || self.cursor().filter(is_new)).await;
        self.leader.take().unwrap().crash();
        self.cursor().unwrap()
    }
}

async fn a_backlog_continues_under_each_new_leader(kind: Kind) {
    const ROWS: i64 = 10_000;
    let mut fixture = Fixture::new(kind).await;
    fixture.configure(&format!("ttl = '{SHORT_TTL}'"), &fixture.app.url(), "");
    fixture.fill(ROWS as u64, "n % 4 <> 1").await;
    // At this rate, the backlog outlasts the test.
    let slow = json!({"rate-limit": 20, "batch-size": 5});
    fixture.deploy(0, &slow, &["--every=1h"]).await;

    let mut cursor = fixture.kill_after_progress(&Value::Null).await;
    // A leader that started again would delete the first row.
    fixture
        .sql(&format!("UPDATE t SET seen = {OLD} WHERE n = 1"))
        .await;
    // One that trusted this time would delete the live rows.
    cursor["began"] = json!(4_000_000_000_000_i64);
    fixture.set_cursor(&cursor.to_string());
    let cursor = fixture.kill_after_progress(&cursor).await;
    assert_eq!(fixture.rows("t").await[0], 1);

    fixture.set_cursor("damaged");
    fixture.kill_after_progress(&cursor).await;
    assert_eq!(fixture.rows("t").await[0], 5);

    fixture.set(&json!({}));
    fixture.lead().await;
    until("the run ends", BOUND, async || {
        fixture.cursor().is_none().then_some(())
    })
    .await;
    assert_eq!(
        fixture.rows("t").await,
        (5..ROWS).step_by(4).collect::<Vec<_>>()
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_earlier_releases_walk_by_key_continues_on_a_table_that_has_many_pages() {
    const ROWS: i64 = 30_000;
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(ROWS as u64, "n % 4 <> 1").await;
    // This login cannot read by page, so it walks the key as 5d7a24f6 did.
    let login = fixture.app.role(&["SELECT (n, seen), DELETE ON t"]).await;
    let settings = format!("ttl = '{SHORT_TTL}'");
    fixture.configure(&settings, &login.unwrap(), "");
    let slow = json!({"rate-limit": 20, "batch-size": 5});
    fixture.deploy(0, &slow, &["--every=1h"]).await;
    let mut cursor = fixture.kill_after_progress(&Value::Null).await;
    for later_field in ["pass", "stride"] {
        cursor.as_object_mut().unwrap().remove(later_field).unwrap();
    }
    fixture.set_cursor(&cursor.to_string());

    fixture.configure(&settings, &fixture.app.url(), "");
    let continued = fixture.kill_after_progress(&cursor).await;
    assert_eq!(continued["route"]["ranges"][0]["scope"], "Keys");
    assert!(continued["deleted"].as_u64() > cursor["deleted"].as_u64());
    let live = fixture.rows("t WHERE n % 4 = 1").await;
    assert_eq!(live, (1..ROWS).step_by(4).collect::<Vec<_>>());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn ticks_that_delete_nothing_continue_a_request() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(60, "true").await;
    fixture
        .sql(
            "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 PERFORM pg_sleep(0.05); RETURN CASE WHEN OLD.n = 60 THEN OLD END; END $$;
             CREATE TRIGGER hold BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION hold()",
        )
        .await;
    fixture
        .deploy(0, &json!({"batch-size": 2}), &["--on-demand"])
        .await;
    assert_eq!(fixture.run()["request"]["done_items"], 1);
    assert_eq!(fixture.kept().await.protected, 59);
    assert!(fixture.cursor().is_none());
}

#[tokio::test]
async fn a_run_ends_although_expired_rows_keep_arriving() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(21, "n <= 20").await;
    fixture
        .sql("CREATE TRIGGER refill AFTER DELETE ON t BEGIN INSERT INTO t VALUES (OLD.n + 21, OLD.seen); END")
        .await;
    assert_eq!(fixture.expire(&json!({"batch-size": 3})).await, 20);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_with_the_same_time_are_still_deleted_in_batches() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(60_000, "n % 200 = 0").await;
    fixture
        .sql(
            "CREATE TABLE deletion (transaction bigint DEFAULT txid_current());
             CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 INSERT INTO deletion DEFAULT VALUES; RETURN NULL; END $$;
             CREATE TRIGGER note AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION note();
             CREATE INDEX ON t (seen); ANALYZE t",
        )
        .await;
    let largest = "SELECT count(*) FROM deletion GROUP BY transaction ORDER BY 1 DESC";
    assert_eq!(fixture.expire(&json!({"batch-size": 100})).await, 300);
    assert!(fixture.number(largest).await <= 100);

    // These are too many to sort for each batch.
    fixture
        .sql(&format!(
            "TRUNCATE deletion; UPDATE t SET seen = {OLD} WHERE n > 1"
        ))
        .await;
    assert_eq!(fixture.expire(&json!({"batch-size": 5000})).await, 59_699);
    assert!(fixture.number(largest).await <= 5000);
}

#[tokio::test]
async fn an_index_spares_the_live_rows() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(50_000, "n = 2500").await;
    let mut statements = Vec::new();
    for change in [
        "CREATE INDEX by_time ON t (seen)",
        "DELETE FROM t WHERE n > 1",
    ] {
        fixture
            .sql(&format!("{change}; REPLACE INTO t VALUES (2500, {OLD})"))
            .await;
        fixture.deploy(0, &json!({}), &["--on-demand"]).await;
        let report = fixture.run();
        assert_eq!(report["request"]["done_items"], 1);
        let run = fixture.json(0, &["runs", "show", &report["run"]["id"].to_string()]);
        statements.push(
            run["detail"]["commands"]["SqlStatement"]["applied"]
                .as_u64()
                .unwrap(),
        );
    }
    assert_eq!(statements[0], statements[1]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_batch_starts_small_and_is_cancelled_if_its_rows_turn_slow() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    // The hundredth row takes an hour, unless it is the first of its transaction.
    fixture
        .sql(
            "CREATE TABLE deletion (transaction bigint DEFAULT txid_current());
             CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 PERFORM pg_sleep(3600) FROM deletion WHERE OLD.n = 100 AND transaction = txid_current();
                 INSERT INTO deletion DEFAULT VALUES; RETURN OLD; END $$",
        )
        .await;
    for timing in ["", "INITIALLY DEFERRED"] {
        fixture
            .sql("DROP TABLE IF EXISTS t; TRUNCATE deletion")
            .await;
        fixture.fill(300, "true").await;
        let trigger = format!("TRIGGER note AFTER DELETE ON t {timing} FOR EACH ROW");
        fixture
            .sql(&format!(
                "CREATE CONSTRAINT {trigger} EXECUTE FUNCTION note()"
            ))
            .await;
        fixture.deploy(0, &json!({}), &["--on-demand"]).await;
        let summary = fixture.run()["run"]["summary"].to_string();
        assert!(summary.contains("deleted 300 rows"), "{summary}");
        let sizes = "SELECT count(*) FROM deletion GROUP BY transaction ORDER BY transaction";
        assert_eq!(fixture.number(sizes).await, 1);
    }
}
