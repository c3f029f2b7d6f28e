//! `max-delete`.

use std::fs;
use std::process::Command;

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::{clock, until};
use serde_json::json;

use super::fixture::{Fixture, OLD, REFUSED, config};

aedile_tests_support::for_each_database!(
    an_approval_serves_one_run,
    a_share_is_of_the_rows_that_the_table_has_now,
    a_row_with_a_recent_reply_does_not_count,
);
aedile_tests_support::for_each_server!(
    a_table_without_a_key_is_measured_with_its_nulls,
    a_login_that_only_reads_the_child_sees_its_protection,
);

async fn an_approval_serves_one_run(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(300, "n <= 264").await;
    let job = json!({"max-delete": 15});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.assert_held(264).await;
    for too_little in ["263", "all"] {
        fixture.approve(too_little);
        fixture.fail().await;
    }
    assert_eq!(fixture.rows("t").await.len(), 300);

    fixture.approve("300");
    assert_eq!(fixture.run()["request"]["done_items"], 264);
    fixture.sql(&format!("UPDATE t SET seen = {OLD}")).await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await.len(), 36);
}

#[tokio::test]
async fn the_printed_approval_suffices_although_more_rows_have_expired() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(3, "true").await;
    let job = json!({"max-delete": 1, "ttl": "0s"});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.fail().await;
    fixture.sql("INSERT INTO t VALUES (4, datetime())").await;
    let expiry = clock().unix().0 + 2000;
    let has_expired = async || (clock().unix().0 > expiry).then_some(());
    until("the row has expired", BOUND, has_expired).await;
    fixture.approve("3");
    assert_eq!(fixture.run()["request"]["done_items"], 3);
    assert_eq!(fixture.run()["request"]["done_items"], 1);
}

#[tokio::test]
async fn an_approval_does_not_pass_to_another_selection_of_rows() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(40, "true").await;
    let first = json!({"max-delete": 1, "where": "n <= 20"});
    fixture.deploy(0, &first, &["--on-demand"]).await;
    fixture.fail().await;
    fixture.approve("20");
    fixture.set(&json!({"max-delete": 1, "where": "n > 30"}));
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await.len(), 40);

    fixture.approve("20");
    fixture.set(&json!({"max-delete": 1, "where": "n > 30", "batch-size": 2}));
    assert_eq!(fixture.run()["request"]["done_items"], 10);

    fixture.approve("1000");
    fixture.set(&json!({"where": "n > 30"}));
    fixture.run();
    fixture.set(&json!({"max-delete": 1}));
    fixture.fail().await;
}

#[tokio::test]
async fn a_spare_approval_does_not_pass_to_a_mistyped_ttl() {
    for expired in [0, 1] {
        let mut fixture = Fixture::new(Kind::Sqlite).await;
        fixture.fill(40, &format!("n <= {expired}")).await;
        assert_eq!(fixture.expire(&json!({"max-delete": 1})).await, expired);
        fixture
            .sql("UPDATE t SET seen = datetime('now', '-1 day')")
            .await;
        fixture.approve("200");
        fixture.set(&json!({"max-delete": 1, "ttl": "10m"}));
        fixture.fail().await;
        assert_eq!(fixture.rows("t").await.len() as u64, 40 - expired);

        fixture.approve("200");
        assert_eq!(fixture.run()["request"]["done_items"], 40 - expired);
    }
}

#[tokio::test]
async fn a_restore_does_not_bring_back_a_used_approval() {
    let lose = "rm -r meta.db* store; mv saved/store .";
    a_used_approval_stays_used(lose, &[&["restore", "--yes"], &["store", "confirm"]]).await;
}

#[tokio::test]
async fn an_old_dump_does_not_bring_back_a_used_approval() {
    let load = "rm meta.db*; mv saved/meta.db* .";
    a_used_approval_stays_used(load, &[&["store", "confirm"]]).await;
}

/// `rewind` is a script that puts back files which were saved between an approval and its use.
async fn a_used_approval_stays_used(rewind: &str, recovery: &[&[&str]]) {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    let dir = fixture.dir.path().to_owned();
    let shell = |script| {
        let mut command = Command::new("sh");
        let status = command.args(["-ec", script]).current_dir(&dir).status();
        assert!(status.unwrap().success(), "{script}");
    };
    let stop_and_back_up = |fixture: &mut Fixture| {
        fixture.leader.take().unwrap().stop();
        fixture.json(0, &["backup", "now"]);
    };
    fixture.fill(100, "n <= 50").await;
    let job = json!({"max-delete": 5});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.fail().await;
    fixture.approve("50");
    stop_and_back_up(&mut fixture);
    shell("mkdir saved; cp -R meta.db* store saved");

    fixture.lead().await;
    assert_eq!(fixture.run()["request"]["done_items"], 50);
    fixture.sql(&format!("UPDATE t SET seen = {OLD}")).await;
    stop_and_back_up(&mut fixture);
    shell(rewind);
    for command in recovery {
        fixture.json(0, command);
    }

    fixture.lead().await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await.len(), 50);
    fixture.approve("60");
    assert_eq!(fixture.run()["request"]["done_items"], 50);
}

#[tokio::test]
async fn a_run_that_is_refused_after_a_change_reports_what_it_had_deleted() {
    const ROWS: usize = 10_000;
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(ROWS as u64, "true").await;
    // At this rate, the backlog outlasts the test.
    let slow = json!({"rate-limit": 20, "batch-size": 5});
    fixture.deploy(0, &slow, &["--on-demand"]).await;
    let job = fixture.job();
    fixture.json(0, &["plugin", "run", &job]);
    let has_begun = async || (fixture.rows("t").await.len() < ROWS).then_some(());
    until("the run deletes", BOUND, has_begun).await;
    fixture.set(&json!({"max-delete": 1}));
    let reason = fixture.until_failing().await;
    let deleted = ROWS - fixture.rows("t").await.len();
    assert!(reason.contains(&format!(" {deleted} row")), "{reason}");
}

#[tokio::test]
async fn a_canary_leaves_the_approval_to_the_live_version() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(40, "true").await;
    let live = json!({"max-delete": 1, "where": "n <= 20"});
    fixture.deploy(0, &live, &["--on-demand"]).await;
    fixture.fail().await;
    let candidate = config(&json!({"max-delete": 1, "where": "n > 25"}));
    let deploy = ["plugin", "deploy", "row-ttl", "--instance=job-1"];
    let flags = ["--canary=100", "--plugin-config", &candidate];
    fixture.json(0, &[&deploy[..], &flags].concat());
    fixture.approve("20");
    assert_eq!(fixture.run()["request"]["done_items"], 20);
    assert_eq!(fixture.rows("t").await, (21..=40).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_request_continues_the_scheduled_run_that_has_taken_the_approval() {
    for schedule in ["--cron=* * * * * *", "--every=1s"] {
        let mut fixture = Fixture::new(Kind::Sqlite).await;
        fixture.fill(160, "true").await;
        let job = json!({"max-delete": 1, "rate-limit": 20, "batch-size": 5});
        fixture.deploy(0, &job, &[schedule]).await;
        fixture.fail().await;
        fixture.approve("160");
        let has_begun = async || (fixture.rows("t").await.len() < 160).then_some(());
        until("the scheduled run deletes", BOUND, has_begun).await;
        fixture.run();
        assert_eq!(fixture.rows("t").await, [0; 0], "{schedule}");
    }
}

async fn a_share_is_of_the_rows_that_the_table_has_now(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(5000, "n <= 150").await;
    let analyze = match kind {
        Kind::Mariadb => "ANALYZE TABLE t",
        _ => "ANALYZE t",
    };
    (fixture.sql(&format!("{analyze}; DELETE FROM t WHERE n >= 3000"))).await;
    let job = json!({"max-delete": "5%"});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    let reason = fixture.fail().await;
    assert!(reason.contains("149 rows (5% of 2999 rows)"), "{reason}");
    fixture.sql("INSERT INTO t VALUES (3000, NULL)").await;
    assert_eq!(fixture.run()["request"]["done_items"], 150);
}

async fn a_table_without_a_key_is_measured_with_its_nulls(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(10, "n <= 4").await;
    fixture
        .sql(
            "CREATE TABLE log AS SELECT * FROM t; CREATE INDEX by_time ON log (seen);
             UPDATE log SET seen = NULL WHERE n > 7",
        )
        .await;
    let job = |limit| json!({"table": "log", "max-delete": limit, "batch-size": 1});
    fixture.deploy(0, &job("39%"), &["--on-demand"]).await;
    fixture.fail().await;
    assert_eq!(fixture.expire(&job("40%")).await, 4);
}

async fn a_row_with_a_recent_reply_does_not_count(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(21, "n <= 11").await;
    fixture
        .sql(
            "CREATE TABLE post (n bigint PRIMARY KEY, parent bigint, seen LOCAL_TIME,
                 FOREIGN KEY (parent) REFERENCES post (n));
             INSERT INTO post SELECT n, CASE WHEN n > 11 THEN n - 11 END, seen FROM t ORDER BY n",
        )
        .await;
    let job = json!({"table": "post", "max-delete": 1});
    assert_eq!(fixture.expire(&job).await, 1);
}

async fn a_login_that_only_reads_the_child_sees_its_protection(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(20, "true").await;
    fixture
        .sql(
            "CREATE TABLE child (n bigint, FOREIGN KEY (n) REFERENCES t (n));
             INSERT INTO child SELECT n FROM t WHERE n > 2",
        )
        .await;
    let grants = ["SELECT, DELETE ON t", "SELECT ON child"];
    fixture.configure("", &fixture.app.role(&grants).await.unwrap(), "");
    assert_eq!(fixture.expire(&json!({"max-delete": 2})).await, 2);
}

#[tokio::test]
async fn rows_that_match_only_after_the_count_stay_within_the_limit() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.fill(100, "true").await;
    fixture
        .sql(
            "CREATE TABLE holds AS SELECT n FROM t WHERE n > 5;
             CREATE TRIGGER slip AFTER DELETE ON t BEGIN DELETE FROM holds; END",
        )
        .await;
    let job = json!({"where": "n NOT IN (SELECT n FROM holds)", "max-delete": 12});
    assert_eq!(fixture.expire(&job).await, 12);
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await.len(), 88);
}

#[tokio::test]
async fn a_bad_limit_is_refused_with_its_line() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture.lead().await;
    let path = fixture.dir.path().join("jobs.toml");
    let start = "[[job]]\nname = 'row-ttl.t'\n[job.config]\n\
        database = 'app'\ntable = 't'\ncolumn = 'seen'\nttl = '1d'";
    for limit in [
        "max-delete = 0",
        "max-delete = 0.05",
        "max-delete = '150%'",
        "max-delete = true",
        "max-overdue = 2",
        "max-overdue = '2'",
        "row-security = 'yes'",
    ] {
        fs::write(&path, format!("{start}\n{limit}\n")).unwrap();
        let apply = [
            "apply",
            path.to_str().unwrap(),
            "--grant=sql.execute",
            "--yes",
        ];
        let report = fixture.json(REFUSED, &apply);
        assert_eq!(report["mistakes"][0]["line"], 8, "{report}");
    }
}
