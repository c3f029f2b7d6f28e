//! Indexes and partitions that only the planner knows how to use.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::{FRESH, Fixture, OLD};

aedile_tests_support::for_each_database!(
    an_index_on_the_condition_and_the_time_spares_the_other_rows,
    more_rows_than_one_listing_holds_go_in_one_run,
    a_lookup_does_not_hide_a_wrong_unit,
);

impl Fixture {
    /// Creates the table `t`, with an index on `status` and `seen`, and statistics.
    async fn fill_with_status(&mut self, rows: u64, (time_type, time): (&str, &str), status: &str) {
        let numbers = self.numbers(rows);
        let analyze = if self.kind() == Kind::Mariadb {
            "ANALYZE TABLE"
        } else {
            "ANALYZE"
        };
        self.sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen {time_type}, status int);
             INSERT INTO t SELECT n, {time}, {status} FROM {numbers};
             CREATE INDEX by_status ON t (status, seen); {analyze} t"
        ))
        .await;
    }

    /// Runs a new job, and returns its rows and the statements of its last tick.
    async fn rows_and_statements(&mut self, job: &serde_json::Value) -> (u64, u64) {
        self.deploy(0, job, &["--on-demand"]).await;
        let report = self.run();
        let run = self.json(0, &["runs", "show", &report["run"]["id"].to_string()]);
        let statements = &run["detail"]["commands"]["SqlStatement"];
        assert!(statements["rejected"].is_null(), "{run}");
        let rows = report["request"]["done_items"].as_u64().unwrap();
        (rows, statements["applied"].as_u64().unwrap())
    }
}

async fn an_index_on_the_condition_and_the_time_spares_the_other_rows(kind: Kind) {
    let mut statements = Vec::new();
    for rows in [30_000, 300_000] {
        let mut fixture = Fixture::new(kind).await;
        let status = "CASE WHEN n % 1000 = 0 AND n <= 5000 THEN 1 ELSE 0 END";
        fixture
            .fill_with_status(rows, ("LOCAL_TIME", OLD), status)
            .await;
        let odd = format!("(-1, '1970-05-05', 1), (-2, '1970-01-01', 1), (-3, {FRESH}, 1)");
        fixture.sql(&format!("INSERT INTO t VALUES {odd}")).await;
        let job = json!({"where": "status = 1", "max-delete": 5, "max-overdue": "1d"});
        let preview = fixture.preview(&job).await;
        assert!(preview.starts_with("would delete 5 rows"), "{preview}");
        assert!(!preview.contains("whole table"), "{preview}");
        let (deleted, count) = fixture.rows_and_statements(&job).await;
        assert_eq!((deleted, fixture.kept().await.unreadable), (5, 2));
        assert_eq!(fixture.rows("t WHERE status = 1").await, [-3, -2, -1]);
        statements.push(count);
    }
    assert_eq!(statements[0], statements[1]);
}

async fn more_rows_than_one_listing_holds_go_in_one_run(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    // The statistics know of none. The first step is a twelfth of the table, and the second a backlog.
    fixture
        .fill_with_status(300_000, ("LOCAL_TIME", OLD), "0")
        .await;
    if kind == Kind::Postgres {
        (fixture.sql("ALTER TABLE t SET (autovacuum_enabled = off)")).await;
    }
    for (condition, rows) in [("n % 12 = 0", 25_000), ("n % 12 IN (1, 2)", 50_000)] {
        (fixture.sql(&format!("UPDATE t SET status = 1 WHERE {condition}"))).await;
        assert_eq!(fixture.expire(&json!({"where": "status = 1"})).await, rows);
    }
    assert_eq!(
        fixture
            .number("SELECT count(*) FROM t WHERE status = 0")
            .await,
        225_000
    );
}

async fn a_lookup_does_not_hide_a_wrong_unit(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture
        .fill_with_status(30_000, ("bigint", "1000000000000 + n"), "1")
        .await;
    let job = json!({"where": "status = 1", "unit": "s"});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    assert!(fixture.fail().await.contains("`unit`"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgres_reads_little_with_any_usable_index_or_partitioning() {
    let partitioned = "ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE t RENAME TO whole;
        CREATE TABLE t (LIKE whole, PRIMARY KEY (n, seen)) PARTITION BY RANGE (seen);
        CREATE TABLE early PARTITION OF t FOR VALUES FROM (MINVALUE) TO ('2037-01-01')
            WITH (autovacuum_enabled = off);
        CREATE TABLE late PARTITION OF t FOR VALUES FROM ('2037-01-01') TO (MAXVALUE)
            WITH (autovacuum_enabled = off);
        INSERT INTO t TABLE whole; DROP TABLE whole";
    for (change, condition) in [
        ("CREATE INDEX ON t (seen) WHERE n > 0", Some("n > 0")),
        (
            "CREATE INDEX ON t USING brin (seen) WITH (pages_per_range = 8)",
            None,
        ),
        (partitioned, None),
    ] {
        let mut fixture = Fixture::new(Kind::Postgres).await;
        let time = format!(
            "CASE WHEN n <= 20 THEN {OLD} ELSE {FRESH}::timestamp + n * interval '1 s' END"
        );
        fixture.fill_in_order(200_000, &time).await;
        fixture.sql(&format!("{change}; ANALYZE t")).await;
        fixture
            .deploy(0, &json!({"where": condition}), &["--on-demand"])
            .await;
        let (read, pages) = fixture.pages_read_by_run().await;
        assert!(read < pages / 10, "{change}: {read} of {pages}");
        assert_eq!(fixture.rows("t").await, (21..=200_000).collect::<Vec<_>>());
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_preview_knows_partitions_that_do_not_help() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture
        .sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen timestamp) PARTITION BY HASH (n);
             CREATE TABLE even PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 0);
             CREATE TABLE odd PARTITION OF t FOR VALUES WITH (MODULUS 2, REMAINDER 1);
             INSERT INTO t SELECT n, {FRESH} FROM generate_series(1, 30000) n"
        ))
        .await;
    assert!(fixture.preview(&json!({})).await.contains("whole table"));
}
