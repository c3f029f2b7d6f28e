//! PostgreSQL tables that are large enough to be read by page.

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use serde_json::json;

use super::fixture::{FRESH, Fixture, Kept, OLD, REFUSED};

impl Fixture {
    /// Creates the table `t`, whose rows are stored in the order of `n` and have this time.
    pub(super) async fn fill_in_order(&mut self, rows: u64, time: &str) {
        self.sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen timestamp) WITH (autovacuum_enabled = off);
             INSERT INTO t SELECT n, ({time})::timestamp FROM generate_series(1, {rows}) n"
        ))
        .await;
    }

    /// Runs the latest job, and returns the most rows of `t` that one transaction has deleted.
    async fn largest_batch_of_run(&mut self) -> i64 {
        // This snapshot still sees the rows, each with the transaction that has deleted it.
        (self.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM t LIMIT 0")).await;
        self.run();
        let sizes = "SELECT count(*) FROM t WHERE xmax::text <> '0' GROUP BY xmax::text";
        let largest = self.number(&format!("{sizes} ORDER BY 1 DESC")).await;
        self.sql("COMMIT").await;
        largest
    }

    /// Runs the latest job, and returns how often it has touched a page of the tables, and their pages.
    /// The tables must have autovacuum off, because its reads count too.
    pub(super) async fn pages_read_by_run(&mut self) -> (i64, i64) {
        let before = self.pages_read().await;
        self.lead().await;
        self.run();
        let size = "SELECT sum(pg_relation_size(relid))::bigint / 8192 FROM pg_stat_user_tables";
        (self.pages_read().await - before, self.number(size).await)
    }

    /// A session reports its statistics when it ends.
    async fn pages_read(&mut self) -> i64 {
        assert_eq!(self.leader.take().unwrap().stop(), Some(0));
        self.raw = self.app.raw().await.unwrap();
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()";
        let is_alone = async || (self.number(sessions).await == 1).then_some(());
        until("the other sessions end", BOUND, is_alone).await;
        let read = "SELECT sum(heap_blks_hit + heap_blks_read)::bigint FROM pg_statio_user_tables";
        self.number(read).await
    }

    async fn until_waiting(&self, sessions: i64) {
        let waiting = "SELECT count(*) FROM pg_stat_activity \
                       WHERE datname = current_database() AND wait_event_type = 'Lock'";
        let mut observer = self.app.raw().await.unwrap();
        until("the sessions wait", BOUND, async || {
            (observer.integers(waiting).await.unwrap() == [sessions]).then_some(())
        })
        .await;
    }
}

fn old_if(condition: &str) -> String {
    format!("CASE WHEN {condition} THEN {OLD} ELSE {FRESH} END")
}

/// A table with 200,000 rows, of which 40 have expired.
async fn with_random_key() -> Fixture {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture
        .fill_in_order(200_000, &old_if("n % 5000 = 0"))
        .await;
    let random_key = "ALTER TABLE t DROP CONSTRAINT t_pkey, \
                      ADD key uuid PRIMARY KEY DEFAULT gen_random_uuid()";
    fixture.sql(random_key).await;
    fixture
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_routine_run_reads_each_page_once_whatever_the_key() {
    let mut fixture = with_random_key().await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    let (read, pages) = fixture.pages_read_by_run().await;
    assert!((pages..pages * 3 / 2).contains(&read), "{read} of {pages}");
    assert_eq!(fixture.rows("t").await.len(), 200_000 - 40);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_backlog_keeps_to_the_batch_size_where_its_density_changes() {
    let is_old = "n % (1 + (7 - n / 10000 % 8) * 2) = 0";
    for index in ["", "CREATE INDEX ON t (seen)"] {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        fixture.fill_in_order(160_000, &old_if(is_old)).await;
        fixture.sql(index).await;
        let live = (fixture.rows(&format!("t WHERE NOT ({is_old})"))).await;
        fixture
            .deploy(0, &json!({"batch-size": 700}), &["--on-demand"])
            .await;
        assert!(fixture.largest_batch_of_run().await <= 700);
        assert_eq!(fixture.rows("t").await, live);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rare_rows_that_must_stay_are_counted_in_a_backlog() {
    let numbers = "ALTER TABLE t ALTER seen TYPE bigint USING extract(epoch FROM seen)";
    for (change, unit, odd) in [
        ("", None, ["'1970-05-05'", "'-infinity'"]),
        (numbers, Some("s"), ["1800000000000", "0"]),
    ] {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        fixture.configure("", &fixture.app.url(), "lock-timeout = '200ms'");
        fixture.fill_in_order(60_000, OLD).await;
        let [unreadable, never] = odd;
        fixture
            .sql(&format!(
                "{change}; UPDATE t SET seen = {unreadable} WHERE n IN (40000, 59999);
                 UPDATE t SET seen = {never} WHERE n = 50000; UPDATE t SET seen = NULL WHERE n = 30000;
                 CLUSTER t USING t_pkey"
            ))
            .await;
        (fixture.sql("BEGIN; SELECT FROM t WHERE n = 20000 FOR UPDATE")).await;
        fixture.expire(&json!({"unit": unit})).await;
        assert_eq!(fixture.rows("t").await, [20000, 30000, 40000, 50000, 59999]);
        let expected = Kept {
            protected: 0,
            locked: 1,
            slow: 0,
            unreadable: 3,
        };
        assert_eq!(fixture.kept().await, expected);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_at_the_same_place_in_other_partitions_are_judged_alone() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    let partitions = (0..4).map(|part| {
        format!("CREATE TABLE t{part} PARTITION OF t FOR VALUES FROM ({part}0) TO ({part}9);")
    });
    fixture
        .sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen timestamp) PARTITION BY RANGE (n); {}
             CREATE TABLE rest PARTITION OF t DEFAULT;
             INSERT INTO t SELECT n, ({})::timestamp FROM generate_series(0, 39) n WHERE n % 10 < 3;
             CREATE TABLE child (n bigint REFERENCES t); INSERT INTO child VALUES (11)",
            partitions.collect::<String>(),
            old_if("n < 30"),
        ))
        .await;
    fixture.pad("rest").await;
    fixture
        .deploy(0, &json!({"batch-size": 2}), &["--on-demand"])
        .await;
    assert!(fixture.largest_batch_of_run().await <= 2);
    assert_eq!(fixture.rows("t").await, [11, 30, 31, 32]);
    assert_eq!(fixture.kept().await.protected, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_row_that_is_refreshed_during_an_unlisted_batch_is_kept() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.configure("", &fixture.app.url(), "lock-timeout = '1m'");
    fixture.fill_in_order(40_000, OLD).await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    let refresh = format!("BEGIN; UPDATE t SET seen = {FRESH} WHERE n = 30000");
    fixture.sql(&refresh).await;
    let queued = fixture.json(0, &["plugin", "run", &fixture.job()]);
    fixture.until_waiting(1).await;
    fixture.sql("COMMIT").await;
    let request = queued["request"]["id"].as_str().unwrap();
    fixture.json(0, &["runs", "show", request, "--wait=2m"]);
    assert_eq!(fixture.rows("t").await, [30000]);
}

/// What moves rows to other pages.
#[derive(Clone, Copy, Debug)]
enum Move {
    /// To the table's start.
    Rewrite,
    /// Beyond its end.
    Update,
}

const MOVES: [Move; 2] = [Move::Rewrite, Move::Update];

/// Starts a run on 50 expired rows, and moves the others during its first read of the row 1. Returns
/// the request's id.
async fn run_during(how: Move, fixture: &mut Fixture, mut job: serde_json::Value) -> String {
    fixture.configure("", &fixture.app.url(), "lock-timeout = '1m'");
    fixture.fill_in_order(1, OLD).await;
    fixture.pad("t").await;
    fixture
        .sql(&format!(
            "INSERT INTO t SELECT n, ({})::timestamp FROM generate_series(2, 100) n;
             CREATE FUNCTION gate(n bigint) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
                 PERFORM pg_advisory_xact_lock_shared(n); RETURN true; END $$",
            old_if("n <= 50"),
        ))
        .await;
    job["where"] = json!("gate(n)");
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.sql("SELECT pg_advisory_lock(1)").await;
    let queued = fixture.json(0, &["plugin", "run", &fixture.job()]);
    fixture.until_waiting(1).await;
    let open_gate = "SELECT pg_advisory_unlock(1)";
    match how {
        Move::Rewrite => {
            let mut rewriter = fixture.app.raw().await.unwrap();
            let queue_behind = async {
                fixture.until_waiting(2).await;
                fixture.sql(open_gate).await;
            };
            let (rewritten, ()) = tokio::join!(rewriter.run("VACUUM FULL t"), queue_behind);
            rewritten.unwrap();
        }
        Move::Update => {
            fixture.pad("t").await;
            fixture.sql("UPDATE t SET seen = seen WHERE n > 1").await;
            fixture.sql(open_gate).await;
        }
    }
    queued["request"]["id"].as_str().unwrap().to_owned()
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_move_during_a_run_only_delays_rows() {
    for how in MOVES {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        let request = run_during(how, &mut fixture, json!({})).await;
        fixture.json(0, &["runs", "show", &request, "--wait=2m"]);
        fixture.run();
        assert!(fixture.rows("t").await.into_iter().eq(51..=100), "{how:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn overdue_rows_that_have_moved_are_deleted_before_a_run_succeeds() {
    for how in MOVES {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        let request = run_during(how, &mut fixture, json!({"max-overdue": "1d"})).await;
        fixture.json(0, &["runs", "show", &request, "--wait=2m"]);
        assert!(fixture.rows("t").await.into_iter().eq(51..=100), "{how:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_that_the_runs_own_deletes_move_go_in_the_same_run() {
    let key = "ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES t ON DELETE SET NULL";
    let trigger = "CREATE FUNCTION orphan() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            UPDATE t SET parent = NULL WHERE parent = OLD.n; RETURN NULL; END $$;
        CREATE TRIGGER orphan AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION orphan()";
    let brin = "CREATE INDEX ON t USING brin (seen)";
    for (hook, index) in [
        (key, ""),
        (key, "CREATE INDEX ON t (seen)"),
        (trigger, brin),
    ] {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        fixture.fill_in_order(30_000, &old_if("n <= 20000")).await;
        fixture
            .sql(&format!(
                "ALTER TABLE t ADD parent bigint; UPDATE t SET parent = n - 2000 WHERE n > 2000;
                 CREATE INDEX ON t (parent); CLUSTER t USING t_pkey; {index}; {hook}"
            ))
            .await;
        assert_eq!(fixture.expire(&json!({})).await, 20_000, "{hook}; {index}");
        assert_eq!(
            fixture.rows("t").await,
            (20_001..=30_000).collect::<Vec<_>>()
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_readable_time_is_searched_by_page_and_in_every_partition() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (key uuid DEFAULT gen_random_uuid(), n bigint, seen timestamp,
                 PRIMARY KEY (key, seen)) PARTITION BY RANGE (seen);
             CREATE TABLE early PARTITION OF t FOR VALUES FROM (MINVALUE) TO ('2037-01-01')
                 WITH (autovacuum_enabled = off);
             CREATE TABLE late PARTITION OF t FOR VALUES FROM ('2037-01-01') TO (MAXVALUE)
                 WITH (autovacuum_enabled = off);
             INSERT INTO t (n, seen) SELECT n, '-infinity' FROM generate_series(1, 30000) n;
             INSERT INTO t (n, seen) VALUES (0, '1970-05-05'), (-1, {FRESH})"
        ))
        .await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    let (read, pages) = fixture.pages_read_by_run().await;
    assert!(read < 5 * pages, "{read} of {pages}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_move_during_the_count_lets_no_deletion_through() {
    for how in MOVES {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        let request = run_during(how, &mut fixture, json!({"max-delete": 49})).await;
        fixture.json(REFUSED, &["runs", "show", &request, "--wait=2m"]);
        assert_eq!(fixture.rows("t").await.len(), 100, "{how:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_whose_samples_are_slow_is_counted_by_its_key() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill_in_order(60_000, &old_if("n % 2 = 0")).await;
    // A count by page would find no row.
    fixture
        .sql(
            "CREATE FUNCTION is_read_by_key() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
                 IF current_query() LIKE '%TABLESAMPLE%' THEN
                     PERFORM pg_sleep_until(statement_timestamp() + '2 s');
                 END IF;
                 RETURN current_query() NOT LIKE '%ctid%'; END $$",
        )
        .await;
    let job = json!({"where": "is_read_by_key()", "max-delete": 29_999});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.assert_held(30_000).await;
    assert_eq!(fixture.rows("t").await.len(), 60_000);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_routine_run_with_limits_reads_each_page_three_times() {
    let mut fixture = with_random_key().await;
    let limits = json!({"max-delete": 40, "max-overdue": "1d"});
    // The first run also counts the table, because its selection is new.
    assert_eq!(fixture.expire(&limits).await, 40);
    (fixture.sql(&format!("UPDATE t SET seen = {OLD} WHERE n % 5000 = 1"))).await;
    let (read, pages) = fixture.pages_read_by_run().await;
    assert!((3 * pages..5 * pages).contains(&read), "{read} of {pages}");
    assert_eq!(fixture.rows("t").await.len(), 200_000 - 80);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_sample_spares_a_new_selection_the_count_only_if_it_is_far_from_a_hold() {
    let mut fixture = with_random_key().await;
    (fixture.deploy(0, &json!({"max-delete": null}), &["--on-demand"])).await;
    (fixture.sql(&format!("UPDATE t SET seen = {OLD} WHERE n <= 160001"))).await;
    fixture.assert_held(160_009).await;

    (fixture.sql(&format!("UPDATE t SET seen = {FRESH} WHERE n > 40"))).await;
    let (read, pages) = fixture.pages_read_by_run().await;
    assert!(read < 3 * pages, "{read} of {pages}");
    assert_eq!(fixture.rows("t").await.len(), 200_000 - 40);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_login_with_column_privileges_walks_the_key() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill_in_order(30_000, &old_if("n > 1")).await;
    let login = fixture.app.role(&["SELECT (n, seen), DELETE ON t"]).await;
    fixture.configure("", &login.unwrap(), "");
    assert_eq!(fixture.expire(&json!({})).await, 29_999);
    assert_eq!(fixture.rows("t").await, [1]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_that_a_policy_keeps_are_counted() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill_in_order(30_000, OLD).await;
    fixture
        .sql(
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY;
             CREATE POLICY reading ON t FOR SELECT USING (n <> 15000);
             CREATE POLICY deleting ON t FOR DELETE USING (n % 10000 > 0)",
        )
        .await;
    let login = fixture.app.role(&["SELECT, DELETE ON t"]).await;
    fixture.configure("", &login.unwrap(), "");
    fixture.expire(&json!({})).await;
    assert_eq!(fixture.rows("t").await, [10000, 15000, 20000, 30000]);
    assert_eq!(fixture.kept().await.protected, 3);
}
