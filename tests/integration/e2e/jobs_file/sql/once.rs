//! No statement that has or may have committed starts again unasked.

use std::path::{Path, PathBuf};

use super::*;

aedile_tests_support::for_each_database!(
    a_retry_continues_at_the_failed_statement_with_the_settings,
    a_temporary_table_lasts_for_an_attempt_but_is_not_rebuilt_after_a_write,
);
aedile_tests_support::for_each_server!(
    after_a_crash_an_operator_declares_the_statement_done_or_not,
    a_procedure_that_has_committed_a_part_is_not_called_again,
    no_declaration_is_accepted_while_the_statement_runs,
);

/// It fails until [`Fixture::unblock`].
const BLOCKED: &str = "INSERT INTO account VALUES (2, 0)";

impl Fixture {
    async fn blocked(kind: Kind) -> Self {
        let mut fixture = Self::new(Kind::Sqlite, kind).await;
        fixture.ledger.0.run(BLOCKED).await.unwrap();
        fixture
    }

    async fn unblock(&mut self) {
        let delete = "DELETE FROM account WHERE id = 2";
        self.ledger.0.run(delete).await.unwrap();
    }

    /// Requests a run that must fail, and returns the request's id.
    fn fail(&self, is_in_doubt: bool) -> String {
        let queued = self.project.plugin(&["run", JOB, "--force"]);
        let request = queued["request"]["id"].as_str().unwrap();
        let failed = &self.project.outcome(6, request)["request"];
        assert_eq!(failed["may_have_committed"], is_in_doubt, "{failed}");
        assert_eq!(failed["attempts"], 1, "{failed}");
        request.to_owned()
    }

    fn retry(&self, code: i32, request: &str, flags: &[&str]) {
        let command = [&["runs", "retry", request, "--wait=2m"], flags].concat();
        self.project.site.command(code, &command);
    }

    /// Dumps the metadata, which must be in SQLite.
    async fn dump(&self) -> PathBuf {
        self.project.site.command(0, &["backup", "now"]);
        let dump = self.project.dir.path().join("dump.db");
        let mut metadata = self.project.site.metadata.raw().await.unwrap();
        let vacuum = format!("VACUUM INTO '{}'", dump.display());
        metadata.run(&vacuum).await.unwrap();
        dump
    }

    /// Replaces the metadata with an outdated dump, and confirms that.
    fn load(&self, dump: &Path) {
        let file = self.project.site.metadata.path().unwrap();
        for entry in std::fs::read_dir(file.parent().unwrap()).unwrap() {
            std::fs::remove_file(entry.unwrap().path()).unwrap();
        }
        std::fs::copy(dump, file).unwrap();
        self.project.site.command(0, &["store", "confirm"]);
    }

    /// Retries the latest run in a pass, which must exit with this code.
    fn retry_in_pass(&self, code: i32, flags: &[&str]) {
        let site = &self.project.site;
        let runs = site.command(0, &["runs", "--plugin", JOB]);
        let run_id = runs["runs"][0]["run_id"].as_str().unwrap();
        site.command(0, &[&["runs", "retry", run_id], flags].concat());
        site.command(code, &["run", "--until-idle"]);
    }

    async fn entries(&mut self) -> i64 {
        self.ledger.number(ENTRIES).await
    }
}

const NOTE: &str = "INSERT INTO entry (step) VALUES (1)";

async fn a_retry_continues_at_the_failed_statement_with_the_settings(kind: Kind) {
    let mut fixture = Fixture::blocked(kind).await;
    let (setting, value) = match kind {
        Kind::Postgres => ("SET app.step = 7", "current_setting('app.step')::int"),
        Kind::Mariadb => ("SET @step = 7", "@step"),
        Kind::Sqlite => (
            "PRAGMA recursive_triggers = ON",
            "(SELECT 7 * recursive_triggers FROM pragma_recursive_triggers)",
        ),
    };
    let _leader = fixture.project.site.leader("a").await;
    fixture.deploy("autocommit", &[setting, BLOCKED, NOTE]);
    fixture.fail(false);

    let last = format!("INSERT INTO entry (step) VALUES ({value})");
    fixture.deploy("autocommit", &[setting, NOTE, BLOCKED, &last]);
    let request = fixture.fail(true);
    fixture.retry(6, &request, &[]);
    fixture.unblock().await;
    for mode in ["transaction", "autocommit"] {
        fixture.deploy(mode, &["INSERT INTO entry (step) VALUES (2)", BLOCKED]);
        fixture.retry(6, &request, &[]);
    }
    fixture.deploy("autocommit", &[setting, NOTE, BLOCKED, &last]);
    fixture.retry(0, &request, &[]);
    let steps = "SELECT step FROM entry ORDER BY step";
    assert_eq!(fixture.ledger.0.integers(steps).await.unwrap(), [1, 7]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_does_not_trust_the_progress_in_an_old_dump() {
    let mut fixture = Fixture::blocked(Kind::Sqlite).await;
    fixture.deploy("autocommit", &[NOTE, BLOCKED, NOTE]);
    fixture.pass(6);
    fixture.unblock().await;
    let dump = fixture.dump().await;
    fixture.retry_in_pass(0, &[]);

    fixture.load(&dump);
    fixture.unblock().await;
    fixture.retry_in_pass(6, &[]);
    fixture.retry_in_pass(0, &["--done"]);
    assert_eq!(fixture.entries().await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_whose_record_is_lost_needs_a_declaration() {
    for (flag, entries) in [("--done", 1), ("--not-done", 2)] {
        let mut fixture = Fixture::new(Kind::Sqlite, Kind::Sqlite).await;
        fixture.deploy("autocommit", &[NOTE]);
        fixture.project.plugin(&["set", JOB, "--every=1h"]);
        let dump = fixture.dump().await;
        fixture.project.site.command(0, &["run", "--until-idle"]);

        fixture.load(&dump);
        fixture.pass(6);
        fixture.retry_in_pass(6, &[]);
        assert_eq!(fixture.entries().await, 1);
        fixture.retry_in_pass(0, &[flag]);
        assert_eq!(fixture.entries().await, entries);
    }
}

async fn a_temporary_table_lasts_for_an_attempt_but_is_not_rebuilt_after_a_write(kind: Kind) {
    let mut fixture = Fixture::blocked(kind).await;
    let copy = "INSERT INTO entry (step) SELECT step FROM due";
    let create = "CREATE TEMPORARY TABLE due AS SELECT 1 AS step";
    let _leader = fixture.project.site.leader("a").await;
    fixture.deploy("autocommit", &[create, BLOCKED, copy]);
    let unwritten = fixture.fail(false);
    fixture.unblock().await;
    fixture.retry(0, &unwritten, &[]);
    assert_eq!(fixture.entries().await, 1);

    fixture.deploy("autocommit", &[create, copy, BLOCKED, copy]);
    let written = fixture.fail(true);
    fixture.unblock().await;
    fixture.retry(6, &written, &[]);
    assert_eq!(fixture.entries().await, 2);
}

async fn after_a_crash_an_operator_declares_the_statement_done_or_not(kind: Kind) {
    for (flag, balance) in [("--done", 0), ("--not-done", 1)] {
        let mut fixture = Fixture::new(Kind::Sqlite, kind).await;
        fixture.deploy("autocommit", &[NOTE, CREDIT, NOTE]);
        let mut blocker = fixture.target.raw().await.unwrap();
        blocker.run(&format!("BEGIN; {CREDIT}")).await.unwrap();
        let mut leader = fixture.project.site.leader("a").await;
        let request = fixture.project.request(JOB);
        let waiting = match kind {
            Kind::Postgres => {
                "SELECT count(*) FROM pg_stat_activity \
                 WHERE datname = current_database() AND wait_event_type = 'Lock'"
            }
            _ => {
                "SELECT count(*) FROM information_schema.processlist \
                 WHERE db = database() AND info LIKE 'UPDATE account%'"
            }
        };
        let is_waiting = async || (fixture.ledger.number(waiting).await > 0).then_some(());
        until("the second statement", BOUND, is_waiting).await;
        leader.crash();
        blocker.run("ROLLBACK").await.unwrap();

        let _next = fixture.project.site.node("b");
        let failed = fixture.project.outcome(6, &request);
        assert_eq!(failed["request"]["may_have_committed"], true);
        fixture.retry(6, &request, &[]);
        assert_eq!(fixture.entries().await, 1);
        fixture.retry(0, &request, &[flag]);
        assert_eq!(fixture.entries().await, 2);
        assert_eq!(fixture.ledger.balance().await, balance);
    }
}

async fn no_declaration_is_accepted_while_the_statement_runs(kind: Kind) {
    let mut fixture = Fixture::new(Kind::Sqlite, kind).await;
    // It outlives its client, as it would behind a pooler, until the test adds an account.
    let wait = "NOT EXISTS (SELECT 1 FROM account WHERE id = 2)";
    let create = match kind {
        Kind::Postgres => format!(
            "CREATE PROCEDURE post() LANGUAGE plpgsql AS $$BEGIN \
             SET client_connection_check_interval = 0; {NOTE}; COMMIT; \
             WHILE {wait} LOOP PERFORM pg_sleep(0.1); END LOOP; {NOTE}; COMMIT; END$$"
        ),
        _ => format!(
            "CREATE PROCEDURE post() BEGIN {NOTE}; COMMIT; \
             WHILE {wait} DO COMMIT; DO SLEEP(0.1); END WHILE; {NOTE}; COMMIT; END"
        ),
    };
    fixture.ledger.0.run(&create).await.unwrap();
    fixture.deploy("autocommit", &["\n  CALL post();\n"]);
    let mut leader = fixture.project.site.leader("a").await;
    let request = fixture.project.request(JOB);
    let has_begun = async || (fixture.entries().await == 1).then_some(());
    until("the procedure's start", BOUND, has_begun).await;
    leader.crash();

    let _next = fixture.project.site.node("b");
    fixture.project.outcome(6, &request);
    fixture.retry(6, &request, &["--not-done"]);
    assert_eq!(fixture.entries().await, 1);
    fixture.ledger.0.run(BLOCKED).await.unwrap();
    let has_ended = async || (fixture.entries().await == 2).then_some(());
    until("the procedure's end", BOUND, has_ended).await;
    fixture.retry(0, &request, &["--done"]);
    assert_eq!(fixture.entries().await, 2);
}

async fn a_procedure_that_has_committed_a_part_is_not_called_again(kind: Kind) {
    let mut fixture = Fixture::blocked(kind).await;
    let body = format!("BEGIN {NOTE}; COMMIT; {BLOCKED}; END");
    let create = match kind {
        Kind::Postgres => format!("CREATE PROCEDURE post() LANGUAGE plpgsql AS $${body}$$"),
        _ => format!("CREATE PROCEDURE post() {body}"),
    };
    fixture.ledger.0.run(&create).await.unwrap();
    fixture.deploy("autocommit", &["CALL post()"]);
    let _leader = fixture.project.site.leader("a").await;
    let request = fixture.fail(true);
    fixture.unblock().await;
    fixture.retry(6, &request, &[]);
    assert_eq!(fixture.entries().await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn no_attempt_follows_an_incomplete_rollback() {
    let mut fixture = Fixture::new(Kind::Sqlite, Kind::Mariadb).await;
    // A lock timeout is a temporary error.
    let tables = "ALTER TABLE entry ENGINE = MyISAM; \
        CREATE TRIGGER audit BEFORE UPDATE ON account FOR EACH ROW BEGIN \
        INSERT INTO entry (step) VALUES (1); SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205; END";
    fixture.ledger.0.run(tables).await.unwrap();
    let _leader = fixture.project.site.leader("a").await;
    for (mode, entries) in [("transaction", 1), ("repeat", 2), ("autocommit", 3)] {
        fixture.deploy(mode, &[CREDIT]);
        let request = fixture.fail(true);
        let failed = fixture.project.outcome(6, &request);
        assert_eq!(failed["run"]["totals"]["at_least"], true, "{failed}");
        fixture.retry(6, &request, &[]);
        assert_eq!(fixture.entries().await, entries, "{mode}");
    }

    let transactional = "ALTER TABLE entry ENGINE = InnoDB";
    fixture.ledger.0.run(transactional).await.unwrap();
    let queued = fixture.project.plugin(&["run", JOB, "--force"]);
    let request = queued["request"]["id"].as_str().unwrap();
    let is_retried = |shown: &Value| shown["request"]["attempts"].as_u64() >= Some(2);
    let retried = fixture
        .project
        .await_request(request, "a retry", is_retried);
    assert_eq!(retried.await["request"]["may_have_committed"], false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn no_attempt_follows_a_deadlock_that_leaves_changes_behind() {
    let mut fixture = Fixture::blocked(Kind::Mariadb).await;
    let tables = "ALTER TABLE entry ENGINE = MyISAM; CREATE TABLE ballast (n INT)";
    fixture.ledger.0.run(tables).await.unwrap();
    let credit = |id: u8| format!("{CREDIT} WHERE id = {id}");
    fixture.deploy("transaction", &[NOTE, &credit(1), &credit(2)]);
    // The server spares a transaction that has changed such a table, or else the larger one.
    let mut rival = fixture.target.raw().await.unwrap();
    let begin = format!(
        "BEGIN; {NOTE}; INSERT INTO ballast SELECT seq FROM seq_1_to_1000; {}",
        credit(2)
    );
    rival.run(&begin).await.unwrap();
    let _leader = fixture.project.site.leader("a").await;
    let request = fixture.project.request(JOB);
    let waiting = "SELECT count(*) FROM information_schema.processlist \
                   WHERE db = database() AND info LIKE 'UPDATE account%id = 2'";
    let is_waiting = async || (fixture.ledger.number(waiting).await > 0).then_some(());
    until("the last statement", BOUND, is_waiting).await;
    rival.run(&format!("{}; COMMIT", credit(1))).await.unwrap();

    let failed = fixture.project.outcome(6, &request);
    assert_eq!(failed["request"]["may_have_committed"], true);
    assert_eq!(fixture.entries().await, 2);
}
