//! What other transactions commit while a batch waits for a lock.

use aedile_tests_support::databases::{Cluster, Kind, Pooler};
use serde_json::json;

use super::fixture::{FRESH, Fixture};

aedile_tests_support::for_each_server!(
    a_hold_that_a_function_reads_keeps_its_row,
    a_reply_that_arrives_keeps_its_thread,
    a_table_without_a_key_keeps_its_held_rows,
    only_a_job_that_reads_other_rows_needs_a_second_connection,
);

const HOLDS: &str = "CREATE TABLE holds (n bigint PRIMARY KEY)";
const IS_FREE: &str = "NOT EXISTS (SELECT 1 FROM holds WHERE holds.n = t.n)";
const LOCK_AND_HOLD: &str = "SELECT n FROM t WHERE n = 5 FOR UPDATE; INSERT INTO holds VALUES (5)";

async fn a_hold_that_a_function_reads_keeps_its_row(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(9, "true").await;
    let body = "NOT EXISTS (SELECT 1 FROM holds WHERE n = id)";
    let body = match kind {
        Kind::Postgres => format!("LANGUAGE sql STABLE AS 'SELECT {body}'"),
        _ => format!("READS SQL DATA RETURN {body}"),
    };
    let function = format!("CREATE FUNCTION is_free(id bigint) RETURNS boolean {body}");
    fixture.sql(&format!("{HOLDS}; {function}")).await;
    (fixture.race(&json!({"where": "is_free(n)"}), LOCK_AND_HOLD)).await;
    assert_eq!(fixture.rows("t").await, [5]);
}

async fn a_reply_that_arrives_keeps_its_thread(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(9, "true").await;
    fixture
        .sql(
            "ALTER TABLE t ADD up bigint, ADD FOREIGN KEY (up) REFERENCES t (n) ON DELETE CASCADE;
             UPDATE t SET up = 3 WHERE n = 5",
        )
        .await;
    let reply = format!("INSERT INTO t VALUES (10, {FRESH}, 5)");
    fixture.race(&json!({}), &reply).await;
    assert_eq!(fixture.rows("t").await, [3, 5, 10]);
}

async fn a_table_without_a_key_keeps_its_held_rows(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(9, "true").await;
    fixture
        .sql(&format!(
            "{HOLDS}; ALTER TABLE t RENAME TO keyed; CREATE TABLE t AS SELECT * FROM keyed;
             CREATE INDEX by_time ON t (seen)"
        ))
        .await;
    (fixture.race(&json!({"where": IS_FREE}), LOCK_AND_HOLD)).await;
    assert_eq!(fixture.rows("t").await, [5]);
}

async fn only_a_job_that_reads_other_rows_needs_a_second_connection(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(9, "true").await;
    fixture.sql(HOLDS).await;
    let url = (fixture.app).role(&["SELECT, DELETE ON t", "SELECT ON holds"]);
    let url = url.await.unwrap();
    fixture.configure("", &url, "max-connections = 1");
    let login = url::Url::parse(&url).unwrap().username().to_owned();
    let limit = |connections| match kind {
        Kind::Postgres => format!("ALTER ROLE {login} CONNECTION LIMIT {connections}"),
        _ => format!("ALTER USER {login} WITH MAX_USER_CONNECTIONS {connections}"),
    };
    let job = json!({"where": "abs(n) IN (1, 2)"});
    fixture.deploy(0, &job, &["--on-demand", "--force"]).await;
    fixture.sql(&limit(1)).await;
    assert_eq!(fixture.run()["request"]["done_items"], 2);

    fixture.sql(&limit(9)).await;
    assert_eq!(fixture.expire(&json!({"where": IS_FREE})).await, 7);
}

/// Runs a job with the holds in `setup`, and widens their column while its first batch waits. To an
/// older snapshot, a rewritten table is empty.
async fn rewrite_holds(level: &str, setup: &str, condition: Option<&str>) {
    let server = Cluster::start().await.unwrap();
    let mut fixture = Fixture::on(&server, Kind::Postgres).await;
    fixture.fill(9, "true").await;
    fixture
        .sql(&format!(
            "ALTER DATABASE app SET default_transaction_isolation = '{level}';
             CREATE TABLE holds (n int); INSERT INTO holds VALUES (1), (5); {setup}"
        ))
        .await;
    fixture.configure("", &fixture.url, "lock-timeout = '1m'");
    (fixture.deploy(0, &json!({"where": condition}), &["--on-demand"])).await;
    fixture.sql("BEGIN; CREATE INDEX ON t (seen)").await;
    let request = fixture.request();
    fixture.until_blocked().await;
    (fixture.sql("ALTER TABLE holds ALTER n TYPE bigint; COMMIT")).await;
    fixture.finish(0, &request);
    assert_eq!(fixture.rows("t").await, [1, 5], "{level}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_batch_sees_a_migration_at_every_isolation_level() {
    let trigger = "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF OLD.n IN (TABLE holds) THEN RAISE 'held'; END IF; RETURN OLD; END $$;
        CREATE TRIGGER keep BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION keep()";
    for level in ["repeatable read", "serializable"] {
        rewrite_holds(level, "", Some(IS_FREE)).await;
        rewrite_holds(level, trigger, None).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_cascade_that_arrives_during_a_tick_does_not_bypass_the_archive() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(9, "true").await;
    fixture.sql("CREATE TABLE old (LIKE t)").await;
    let migration = "CREATE TABLE line (n bigint REFERENCES t ON DELETE CASCADE);
        INSERT INTO line SELECT n FROM t";
    (fixture.fail_through(json!({"archive": "old"}), migration)).await;
    assert_eq!(fixture.rows("line").await.len(), 9);
}

#[tokio::test]
#[ignore = "needs PgBouncer"]
async fn a_hold_is_seen_behind_a_pooler_at_a_higher_isolation_level() {
    let server = Cluster::start().await.unwrap();
    let mut fixture = Fixture::on(&server, Kind::Postgres).await;
    fixture
        .sql(
            "ALTER DATABASE app SET default_transaction_isolation = 'repeatable read';
             CREATE SCHEMA shop; SET search_path = shop",
        )
        .await;
    fixture.fill(9, "true").await;
    fixture.sql(HOLDS).await;
    let pooler = Pooler::start(&server, 2).await.unwrap();
    let mut url = url::Url::parse(&pooler.url("app")).unwrap();
    url.query_pairs_mut().append_pair("schema", "shop");
    fixture.configure("", url.as_str(), "lock-timeout = '1m'");
    (fixture.deploy(0, &json!({"where": IS_FREE}), &["--on-demand"])).await;
    fixture.sql(&format!("BEGIN; {LOCK_AND_HOLD}")).await;
    let request = fixture.request();
    fixture.until_blocked().await;
    fixture.sql("COMMIT").await;
    fixture.finish(0, &request);
    assert_eq!(fixture.rows("t").await, [5]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn where_can_read_the_jobs_own_table_on_mariadb() {
    let mut fixture = Fixture::new(Kind::Mariadb).await;
    fixture.fill(20, "true").await;
    let job = json!({"where": "(SELECT count(*) FROM t newer WHERE newer.n > t.n) >= 3"});
    assert_eq!(fixture.expire(&job).await, 17);
    assert_eq!(fixture.rows("t").await, [18, 19, 20]);
}
