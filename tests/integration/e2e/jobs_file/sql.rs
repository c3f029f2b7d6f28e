//! The job `sql` on each database.

mod once;

use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::ledger::Ledger;
use aedile_tests_support::port::closed_port;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use super::{GRANT, Project};

aedile_tests_support::for_each_database!(
    a_single_pass_runs_each_mode_once,
    a_failed_statement_commits_nothing,
    batches_continue_under_the_next_leader,
    a_retry_has_the_time_and_the_id_of_its_run,
);

const JOB: &str = "sql.job";
const CREDIT: &str = "UPDATE account SET balance = balance + 1";
const ENTRIES: &str = "SELECT count(*) FROM entry";

struct Fixture {
    project: Project,
    ledger: Ledger,
    target: Database,
}

impl Fixture {
    async fn new(metadata: Kind, kind: Kind) -> Self {
        let target = Database::create(kind).await.unwrap();
        let ledger = Ledger::create(&target.url()).await;
        let config = format!(
            "[databases.app]\nurl = {:?}\nplugins = ['sql.*']\ntrusted = true\nlock-timeout = '50s'",
            target.url()
        );
        Self {
            project: Project::new(metadata, &config).await,
            ledger,
            target,
        }
    }

    fn deploy(&self, mode: &str, statements: &[&str]) {
        let file = format!(
            "[[job]]\nname = '{JOB}'\nschedule.on-demand = true\n\
             config = {{ database = 'app', mode = '{mode}', statements = {statements:?} }}"
        );
        self.project.apply(0, &file, &["--yes", GRANT]);
    }

    fn pass(&self, code: i32) {
        self.project
            .site
            .command(code, &["run", "--until-idle", "--only", JOB]);
    }

    async fn await_balance(&mut self, least: i64) {
        let reached = async || (self.ledger.balance().await >= least).then_some(());
        until("the balance", BOUND, reached).await;
    }

    async fn has_key_table(&mut self) -> bool {
        let query = "SELECT count(*) FROM aedile_transaction_key";
        self.ledger.0.integers(query).await.is_ok()
    }
}

async fn a_single_pass_runs_each_mode_once(kind: Kind) {
    let mut fixture = Fixture::new(Kind::Sqlite, kind).await;
    let maintenance = match kind {
        Kind::Mariadb => "OPTIMIZE TABLE entry",
        Kind::Postgres | Kind::Sqlite => "VACUUM",
    };
    fixture.deploy("autocommit", &[CREDIT, maintenance]);
    assert_eq!(fixture.ledger.balance().await, 0);
    fixture.pass(0);
    assert_eq!(fixture.ledger.balance().await, 1);

    fixture.deploy("repeat", &[&format!("{CREDIT} WHERE balance < 20")]);
    fixture.pass(0);
    assert_eq!(fixture.ledger.balance().await, 20);
    assert!(!fixture.has_key_table().await);

    fixture.deploy("transaction", &[CREDIT, CREDIT]);
    fixture.pass(0);
    assert_eq!(fixture.ledger.balance().await, 22);
    fixture.project.request(JOB);
    fixture.pass(0);
    assert_eq!(fixture.ledger.balance().await, 24);
    assert!(fixture.has_key_table().await);
}

async fn a_failed_statement_commits_nothing(kind: Kind) {
    let mut fixture = Fixture::new(Kind::Sqlite, kind).await;
    for mode in ["transaction", "repeat"] {
        fixture.deploy(mode, &[CREDIT, "INSERT INTO account VALUES (1, 0)"]);
        fixture.pass(6);
        assert_eq!(fixture.ledger.balance().await, 0, "{mode}");
    }
}

async fn batches_continue_under_the_next_leader(kind: Kind) {
    let mut fixture = Fixture::new(Kind::Sqlite, kind).await;
    let endless = "CREATE TABLE goal (total BIGINT); INSERT INTO goal VALUES (1000000000)";
    fixture.ledger.0.run(endless).await.unwrap();
    let is_open = "WHERE balance < (SELECT total FROM goal)";
    let note = format!("INSERT INTO entry (step) SELECT balance FROM account {is_open}");
    fixture.deploy("repeat", &[&note, &format!("{CREDIT} {is_open}")]);
    let mut first = fixture.project.site.leader("a").await;
    let request = fixture.project.request(JOB);
    fixture.await_balance(10).await;
    first.crash();

    // The margin covers a commit that was in flight.
    let goal = fixture.ledger.balance().await + 50;
    let update = format!("UPDATE goal SET total = {goal}");
    fixture.ledger.0.run(&update).await.unwrap();
    let _second = fixture.project.site.node("b");
    fixture.project.outcome(0, &request);
    assert_eq!(fixture.ledger.balance().await, goal);
    assert_eq!(fixture.ledger.number(ENTRIES).await, goal);
}

/// Waits until this or a later attempt of the only request has begun and has its run's id, so that it needs no further
/// write to the metadata before its commit. Returns its number.
async fn await_attempt(metadata: &mut Raw, least: u64) -> u64 {
    let attempt = async || {
        let (state, _) = metadata.read().await.ok()?.state();
        let mut records = state.kv_scan("aedile/", None);
        records.find_map(|(_, value)| {
            let progress: Value = serde_json::from_slice(value).ok()?;
            let is_ready = progress["run"].is_object() && progress["claim"].is_object();
            progress["attempts"]
                .as_u64()
                .filter(|&attempt| is_ready && attempt >= least)
        })
    };
    until("an attempt", BOUND, attempt).await.0
}

/// The metadata is on PostgreSQL, where the test can keep a leader from recording its run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL and MariaDB"]
async fn a_run_commits_once_although_its_leaders_are_killed_before_and_after_the_commit() {
    for kind in [Kind::Sqlite, Kind::Postgres, Kind::Mariadb] {
        let mut fixture = Fixture::new(Kind::Postgres, kind).await;
        fixture.deploy(
            "transaction",
            &["INSERT INTO entry (step) VALUES (1)", CREDIT],
        );
        let mut blocker = fixture.target.raw().await.unwrap();
        blocker.run(&format!("BEGIN; {CREDIT}")).await.unwrap();
        let request = fixture.project.request(JOB);
        let mut metadata = fixture.project.site.metadata.raw().await.unwrap();
        let mut leader = fixture.project.site.node("a");
        let attempts = await_attempt(&mut metadata, 1).await;
        leader.crash();

        let mut leader = fixture.project.site.node("b");
        await_attempt(&mut metadata, attempts + 1).await;
        metadata
            .run("BEGIN; LOCK meta_log IN EXCLUSIVE MODE")
            .await
            .unwrap();
        blocker.run("ROLLBACK").await.unwrap();
        fixture.await_balance(1).await;
        leader.crash();
        let drop_appends = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity \
                            WHERE datname = current_database() AND pid <> pg_backend_pid(); ROLLBACK";
        metadata.run(drop_appends).await.unwrap();

        let _last = fixture.project.site.node("c");
        let outcome = fixture.project.outcome(0, &request);
        let entry = outcome["run"]["id"].to_string();
        let shown = fixture.project.site.command(0, &["runs", "show", &entry]);
        let transactions = &shown["detail"]["commands"]["SqlTransaction"];
        assert_eq!(
            *transactions,
            json!({"redundant": 1}),
            "{kind:?}: {outcome}"
        );
        assert_eq!(fixture.ledger.balance().await, 1, "{kind:?}");
        assert_eq!(fixture.ledger.number(ENTRIES).await, 1, "{kind:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_preview_names_what_it_cannot_promise_and_respects_a_revocation() {
    let mut fixture = Fixture::new(Kind::Sqlite, Kind::Postgres).await;
    let tighten = "DO $$BEGIN EXECUTE format('ALTER DATABASE %I SET lock_timeout = 900', \
        current_database()); END$$";
    fixture.ledger.0.run(tighten).await.unwrap();
    let preview = |code, statements: &[&str]| {
        let file = format!(
            "[[job]]\nname = '{JOB}'\nschedule.on-demand = true\n\
             config = {{ database = 'app', statements = {statements:?} }}"
        );
        let report = fixture.project.apply(code, &file, &["--dry-run", GRANT]);
        report["jobs"][0].clone()
    };
    let notes =
        preview(0, &["CREATE TABLE totals (n int)", "DELETE FROM totals"])["notes"].to_string();
    for subject in [
        "lock_timeout",
        "aedile_transaction_key",
        "CREATE TABLE totals",
        "DELETE FROM totals",
    ] {
        assert!(notes.contains(subject), "{notes}");
    }
    let misspelt = ["SET LOCAL lock_timeout = '9s'", "DELETE FROM acount"];
    preview(6, &misspelt);
    preview(6, &[CREDIT, "COMMIT"]);

    // Without the grant, the preflight cannot find the mistake.
    fixture.deploy("transaction", &[CREDIT]);
    fixture.project.plugin(&["revoke", JOB, "sql.execute"]);
    assert_eq!(preview(0, &misspelt)["preflight"], Value::Null);
    fixture.project.plugin(&["remove", JOB]);
    let restored = fixture.project.plugin(&["rollback", JOB]);
    assert_eq!(restored["preflight"], Value::Null, "{restored}");
    fixture.project.plugin(&["grant", JOB, "sql.execute"]);
    preview(6, &misspelt);
}

async fn a_retry_has_the_time_and_the_id_of_its_run(kind: Kind) {
    let mut fixture = Fixture::new(Kind::Sqlite, kind).await;
    let (time, values) = match kind {
        Kind::Postgres => ("TIMESTAMPTZ", "$1, $2"),
        _ => ("DATETIME(3)", "?, ?"),
    };
    let tables = format!(
        "CREATE TABLE seen (at {time}, run VARCHAR(64)); CREATE TABLE busy (n INT PRIMARY KEY); INSERT INTO busy VALUES (1)"
    );
    fixture.ledger.0.run(&tables).await.unwrap();
    let file = format!(
        "[[job]]\nname = '{JOB}'\nschedule.on-demand = true\nidempotent = true\n\
         config = {{ database = 'app', mode = 'autocommit', statements = [{{ sql = \
         'INSERT INTO seen VALUES ({values})', with = ['scheduled-time', 'run-id'] }}, \
         'INSERT INTO busy VALUES (1)'] }}"
    );
    let (project, raw) = (&fixture.project, &mut fixture.ledger.0);
    project.apply(0, &file, &["--yes", GRANT]);
    let _leader = project.site.leader("a").await;
    project.outcome(6, &project.request(JOB));
    let id = &*raw.texts("SELECT run FROM seen").await.unwrap().remove(0);
    for command in [
        ["plugin", "run", JOB, "--wait=2m"],
        ["runs", "retry", id, "--wait=2m"],
    ] {
        raw.run("DELETE FROM busy").await.unwrap();
        project.site.command(0, &command);
    }
    let attempts = format!("SELECT count(*) FROM seen WHERE run = '{id}' GROUP BY at");
    assert_eq!(raw.integers(&attempts).await.unwrap(), [2]);
    let times = raw.integers("SELECT count(DISTINCT at) FROM seen").await;
    assert_eq!(times.unwrap(), [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_has_failed_to_connect_names_its_database_and_awaits_no_retry() {
    let url = format!("postgres://jobs@127.0.0.1:{}/orders", closed_port());
    let config = format!("[databases.shop]\nurl = '{url}'\nplugins = ['sql.*']");
    let project = Project::new(Kind::Sqlite, &config).await;
    let file = format!(
        "[[job]]\nname = '{JOB}'\nschedule = {{ interval = '1h', attempts = 1 }}\n\
         config = {{ database = 'shop', statements = ['{CREDIT}'] }}"
    );
    project.apply(0, &file, &["--yes", "--force", GRANT]);
    let _node = project.site.node("a");
    let is_given_up = |shown: &Value| {
        shown["health"]["permanent"] == true && shown["cluster"]["status"]["state"] == "waiting"
    };
    let given_up = async || Some(project.plugin(&["show", JOB])).filter(is_given_up);
    let (shown, _) = until("the end of the run", BOUND, given_up).await;
    assert!(shown["health"]["reason"].to_string().contains("`shop`"));
    assert_eq!(shown["cluster"]["waits_for"], Value::Null);
}
