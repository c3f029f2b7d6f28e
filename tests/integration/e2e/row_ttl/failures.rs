//! Runs that cannot expire rows, or are behind.

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use serde_json::json;

use super::fixture::{FRESH, Fixture, OLD};
use super::times::store;

aedile_tests_support::for_each_database!(
    a_broken_trigger_fails_the_run_but_blocks_no_other_row,
    good_rows_between_faulty_ones_go_in_one_run,
    a_trigger_that_violates_a_foreign_key_is_broken,
    a_run_fails_only_if_it_can_read_no_time,
    a_row_is_overdue_even_if_it_is_protected,
);

async fn a_broken_trigger_fails_the_run_but_blocks_no_other_row(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(1010, "n <= 1000").await;
    fixture.add_trigger("OLD.n <= 1000", "false").await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    let reason = fixture.fail().await;
    assert!(reason.contains("actor"), "{reason}");
    let runs = fixture.json(0, &["runs", "--plugin", &fixture.job()]);
    let failed_statements = |run: &serde_json::Value| {
        let shown = fixture.json(0, &["runs", "show", &run["id"].to_string()]);
        shown["detail"]["commands"]["SqlStatement"]["rejected"].as_u64()
    };
    let runs = runs["runs"].as_array().unwrap();
    let failed: u64 = runs.iter().filter_map(failed_statements).sum();
    assert!((4..60).contains(&failed), "{failed}");

    fixture.sql(&format!("UPDATE t SET seen = {OLD}")).await;
    let report = fixture.run();
    assert!(report["run"]["summary"].to_string().contains("actor"));
    assert_eq!(fixture.rows("t").await, (1..=1000).collect::<Vec<_>>());
}

async fn good_rows_between_faulty_ones_go_in_one_run(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(200, "true").await;
    fixture.add_trigger("OLD.n % 12 <> 2", "false").await;
    fixture.expire(&json!({})).await;
    let faulty: Vec<_> = (1..=200).filter(|n| n % 12 != 2).collect();
    assert_eq!(fixture.rows("t").await, faulty);
}

async fn a_trigger_that_violates_a_foreign_key_is_broken(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(3, "true").await;
    fixture
        .sql(
            "CREATE TABLE actors (n int PRIMARY KEY);
             CREATE TABLE audit (actor int, FOREIGN KEY (actor) REFERENCES actors (n))",
        )
        .await;
    fixture.add_trigger("false", "false").await;
    fixture.deploy(0, &json!({}), &["--on-demand"]).await;
    fixture.fail().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_trigger_protects_with_any_code_that_it_raises_on_purpose() {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(12, "n <= 6").await;
    fixture
        .sql(
            "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN CASE OLD.n
                 WHEN 1 THEN RAISE 'held' USING ERRCODE = 'check_violation';
                 WHEN 2 THEN RAISE 'held' USING ERRCODE = 'LH001';
                 WHEN 3 THEN RAISE insufficient_privilege;
                 WHEN 4 THEN RAISE SQLSTATE '55000';
                 WHEN 5 THEN RAISE foreign_key_violation;
                 WHEN 6 THEN RAISE restrict_violation;
                 ELSE PERFORM 1 / 0; END CASE; END $$;
             CREATE TRIGGER hold BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION hold()",
        )
        .await;
    assert_eq!(fixture.expire(&json!({})).await, 0);
    assert_eq!(fixture.kept().await.protected, 6);
    fixture
        .sql(&format!("INSERT INTO t VALUES (13, {OLD})"))
        .await;
    assert!(fixture.fail().await.contains("22012"));
}

async fn a_run_fails_only_if_it_can_read_no_time(kind: Kind) {
    let numbers = [
        "NULL",
        "0",
        "-1",
        "2147483647",
        "253402300799",
        "9223372036854775807",
    ];
    let mut times = vec![
        "NULL",
        "'1970-01-01'",
        "'0001-01-01'",
        "'9999-12-31 23:59:59'",
    ];
    let garbage = match kind {
        Kind::Postgres => {
            times.extend(["'infinity'", "'-infinity'"]);
            "'1970-01-21'"
        }
        Kind::Mariadb => "'1970-01-21'",
        Kind::Sqlite => {
            times.push("''");
            "'2900/01/01'"
        }
    };
    let mut fixture = Fixture::new(kind).await;
    for (column_type, job, never, [unreadable, recent]) in [
        (
            "bigint",
            json!({"unit": "s"}),
            &numbers[..],
            ["1800000000000", "2100000000"],
        ),
        ("LOCAL_TIME", json!({}), &times, [garbage, FRESH]),
    ] {
        for index in ["", "CREATE INDEX by_time ON t (seen);"] {
            store(&mut fixture, column_type, never).await;
            assert_eq!(fixture.expire(&job).await, 0);
            (fixture.sql(&format!("{index} INSERT INTO t VALUES (100, {unreadable})"))).await;
            fixture.fail().await;
            assert!(fixture.preview(&job).await.contains("would fail"));
            (fixture.sql(&format!("INSERT INTO t VALUES (101, {recent})"))).await;
            fixture.run();
            assert_eq!(fixture.rows("t").await.len(), never.len() + 2);
        }
    }
}

async fn a_row_is_overdue_even_if_it_is_protected(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n < 10").await;
    fixture
        .sql(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO child VALUES (3)",
        )
        .await;
    let job = json!({"max-overdue": "2d", "where": "n > 1"});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    let reason = fixture.fail().await;
    assert!(
        reason.starts_with("1 row ") && reason.contains("deleted 7 rows"),
        "{reason}"
    );
    assert_eq!(fixture.rows("t").await, [1, 3, 10]);
    for patient in [
        json!({"max-overdue": "90y", "where": "n > 1"}),
        json!({"where": "n > 1"}),
    ] {
        assert_eq!(fixture.expire(&patient).await, 0);
    }
}

#[tokio::test]
async fn a_job_that_is_behind_recovers_only_at_the_end_of_a_run() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(1, "true").await;
    fixture.add_trigger("false", "OLD.n = 1").await;
    // At this rate, a tick deletes at most three rows.
    let job = json!({"max-overdue": "2d", "rate-limit": 1});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.fail().await;
    let health =
        |fixture: &Fixture| fixture.json(0, &["plugin", "show", &fixture.job()])["health"].take();
    let failing_since = health(&fixture)["since"].take();

    let backlog = format!(
        "INSERT INTO t SELECT n + 1, {OLD} FROM {}",
        fixture.numbers(4)
    );
    fixture.sql(&backlog).await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await, [1]);
    assert_eq!(health(&fixture)["since"], failing_since);

    fixture.sql(&format!("DROP TRIGGER audit; {backlog}")).await;
    assert_eq!(fixture.run()["request"]["done_items"], 5);
    let is_ok = async || (health(&fixture)["state"] == "ok").then_some(());
    until("the job has recovered", BOUND, is_ok).await;
}
