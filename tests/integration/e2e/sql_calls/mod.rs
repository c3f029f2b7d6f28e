//! The host's side of `sql`: sessions, counts, dry runs and scratch databases.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod guest;
mod passes;

use std::fs;

use aedile_engine::wit::SqlErrorKind;
use aedile_state::Dialect;
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use self::guest::Step::{self, *};
use self::guest::job;
use crate::standalone::Shell;

const ADD: &str = "UPDATE account SET balance = balance + 1";
const READ: &str = "SELECT balance FROM account";
const MISSPELT: &str = "UPDATE account SET balanse = 0";
const ENDLESS: &str =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n";
const KEYED: &[Step] = &[BeginOnce, Execute(ADD), Commit];
const UNKEYED: &[Step] = &[Begin, Execute(ADD), Commit];
const PASS: &str = "run --until-idle --only job";

/// An application's database with one account, and a directory whose configuration lists it.
struct Fixture {
    shell: Shell,
    raw: Raw,
    app: Database,
}

impl Fixture {
    async fn new(kind: Kind) -> Self {
        let app = Database::create(kind).await.unwrap();
        let mut raw = app.raw().await.unwrap();
        raw.run("CREATE TABLE account (balance BIGINT)")
            .await
            .unwrap();
        raw.run("INSERT INTO account VALUES (0)").await.unwrap();
        let shell = Shell::new(&job(KEYED));
        let fixture = Self { shell, raw, app };
        fixture.list(&fixture.app.url());
        fixture
    }

    /// The same with a standalone cluster.
    async fn standalone() -> Self {
        let mut fixture = Self::new(Kind::Sqlite).await;
        fs::create_dir(fixture.shell.dir.path().join("meta")).unwrap();
        fixture.shell.connect("sqlite:meta/meta.db".to_owned());
        fixture.shell.aedile(0, "run --standalone --until-idle");
        fixture
    }

    fn write(&self, file: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.shell.dir.path().join(file), contents).unwrap();
    }

    fn list(&self, url: &str) {
        self.write(
            "aedile.toml",
            format!("[databases.app]\nurl = '{url}'\nplugins = ['job']"),
        );
    }

    /// Returns the command that deploys this job.
    fn prepare(&self, steps: &[Step], flags: &str) -> String {
        self.write("job.wasm", job(steps).bytes);
        format!("plugin deploy job.wasm --grant sql.query,sql.execute {flags}")
    }

    #[track_caller]
    fn deploy(&self, steps: &[Step], flags: &str) {
        self.shell
            .aedile(0, &(self.prepare(steps, flags) + " --force"));
    }

    fn deploy_other(&self) {
        self.write(
            "other.wasm",
            Module::noter("other", "1.0.0", "key", "value").bytes,
        );
        self.shell.aedile(
            0,
            "plugin deploy other.wasm --grant commands.put-kv --on-demand",
        );
    }

    /// The latest entry of the job's history.
    fn last_run(&self) -> Value {
        self.shell.json("runs --plugin job")["runs"][0].clone()
    }

    fn last_detail(&self) -> Value {
        let show = format!("runs show {}", self.last_run()["id"]);
        self.shell.json(&show)["detail"].take()
    }

    async fn balance(&mut self) -> i64 {
        self.raw.integers(READ).await.unwrap()[0]
    }

    /// Waits until a writer holds the SQLite file's lock, or until none does.
    async fn await_lock(&mut self, is_held: bool) {
        self.raw.run("PRAGMA busy_timeout = 0").await.unwrap();
        until("the lock changes hands", BOUND, async || {
            let written = self.raw.run("UPDATE account SET balance = balance").await;
            (written.is_err() == is_held).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_key_commits_once_beside_picomq_which_has_no_cluster_id_yet() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    fixture.shell.variables = vec![
        ("AEDILE_META_URL", pico.url()),
        ("AEDILE_STORAGE", pico.storage()),
    ];
    fixture.deploy(KEYED, "");
    fixture.shell.aedile(0, PASS);
    let detail = fixture.last_detail();
    assert_eq!(detail["changed_rows"], 1);
    assert_eq!(
        detail["commands"],
        json!({"SqlStatement": {"applied": 1}, "SqlTransaction": {"applied": 1}})
    );
    let runs = fixture
        .raw
        .texts("SELECT run_id FROM aedile_transaction_key")
        .await;
    assert_eq!(json!(runs.unwrap()), json!([detail["run_id"]]));

    fixture.shell.aedile(0, "plugin run job");
    fixture.shell.aedile(0, PASS);
    assert_eq!(
        fixture.last_detail()["commands"],
        json!({"SqlTransaction": {"redundant": 1}})
    );
    assert_eq!(fixture.balance().await, 1);
}

#[tokio::test]
async fn only_changed_rows_are_work_and_a_pass_does_not_repeat_them() {
    let mut fixture = Fixture::standalone().await;
    let idle = [
        Query(READ),
        Begin,
        Execute("DELETE FROM account WHERE 0"),
        Commit,
        Times(3),
    ];
    fixture.deploy(&idle, "--limit commands=1");
    fixture.shell.aedile(0, PASS);
    assert_eq!(fixture.last_run(), Value::Null);

    // The other plugin's write causes a second round.
    fixture.deploy_other();
    fixture.deploy(UNKEYED, "");
    fixture.shell.aedile(0, "run --until-idle");
    assert_eq!(fixture.balance().await, 1);

    let batch = Autocommit("UPDATE account SET balance = balance + 1 WHERE balance < 5");
    fixture.deploy(&[batch, MoreIfChanged], "");
    fixture.shell.aedile(0, PASS);
    assert_eq!(fixture.balance().await, 5);
}

#[tokio::test]
async fn an_unfinished_or_failed_transaction_is_rolled_back() {
    let mut fixture = Fixture::standalone().await;
    let failing = [
        Fails(&Execute(MISSPELT), SqlErrorKind::Statement),
        Unchecked(&Commit),
    ];
    for (ending, code, level) in [
        (&[][..], 0, json!("warn")),
        (&[Trap], 6, json!("warn")),
        (&failing, 0, Value::Null),
    ] {
        fixture.deploy(&[&[BeginOnce, Execute(ADD)], ending].concat(), "");
        fixture.shell.aedile(code, PASS);
        let detail = fixture.last_detail();
        assert_eq!(detail["commands"]["SqlTransaction"], json!({"rejected": 1}));
        assert_eq!(detail["changed_rows"], 0);
        assert_eq!(detail["log"][0]["level"], level);
        assert_eq!(fixture.balance().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endless_statement_delays_no_other_job_and_ends_with_its_tick() {
    let mut fixture = Fixture::standalone().await;
    let steps = [Begin, Execute(ADD), Query(ENDLESS), Commit];
    fixture.deploy(&steps, "--limit wall=1h");
    let mut node = fixture.shell.node("a", "");
    fixture.await_lock(true).await;
    fixture.deploy_other();
    fixture.shell.aedile(0, "plugin run other --wait 2m");
    for (stop, resume) in [
        ("plugin disable job", "plugin enable job"),
        ("lease freeze --why test", "lease unfreeze"),
    ] {
        fixture.shell.aedile(0, stop);
        fixture.await_lock(false).await;
        fixture.shell.aedile(0, resume);
        fixture.await_lock(true).await;
    }
    assert_eq!(node.stop(), Some(0));
    assert_eq!(fixture.balance().await, 0);
}

#[tokio::test]
async fn a_dry_run_finds_mistakes_but_excuses_invented_results_and_outages() {
    let mut fixture = Fixture::standalone().await;
    let shell = &fixture.shell;
    for steps in [
        &[Begin, Execute(MISSPELT)][..],
        &[Begin, Execute(ADD), Execute(MISSPELT)],
        &[Begin, Query(READ), Trap],
    ] {
        shell.aedile(6, &fixture.prepare(steps, ""));
    }
    let gap = |steps| shell.json(&fixture.prepare(steps, ""))["not_exercised"][0].clone();
    assert!(gap(&[Begin, Execute(ADD), Trap])["failure"].is_string());
    assert!(gap(&[Autocommit(ADD), Times(u32::MAX)])["failure"].is_string());
    assert_eq!(gap(&[Query(READ)]), Value::Null);
    assert_eq!(gap(KEYED)["source"], "sql");
    let plan = shell.json("plan");
    let mut commands = plan["commands"].as_array().unwrap().iter();
    let write = commands
        .find(|command| command["command"] == "SqlStatement")
        .unwrap();
    assert!(
        write["detail"]
            .as_str()
            .unwrap()
            .starts_with(&format!("app: {ADD}"))
    );

    fixture.list("sqlite:missing.db");
    assert!(gap(&[Query(READ)])["failure"].is_string());

    // Without the entry, only a preflight invents the result.
    fixture.write("aedile.toml", "");
    assert!(gap(&[Fails(&Query(READ), SqlErrorKind::UnlistedDatabase)])["failure"].is_string());
    shell.aedile(0, "plan");
    shell.aedile(0, PASS);
    assert_eq!(fixture.balance().await, 0);
    assert_eq!(fixture.raw.tables().await.unwrap(), ["account"]);
}

#[tokio::test]
async fn a_summary_is_shown_only_if_no_answer_was_invented() {
    const SUMMARY: &str = "the plugin's own figure";
    let fixture = Fixture::standalone().await;
    let shell = &fixture.shell;
    for (step, unseen) in [(Query(READ), json!([])), (Autocommit(ADD), json!(["sql"]))] {
        let (steps, is_shown) = ([step, Summary(SUMMARY)], unseen == json!([]));
        let preview = fixture.prepare(&steps, "--dry-run");
        fixture.deploy(&steps, "--every 2h");
        let preview = format!("{preview} --every 3h");
        for (command, tick) in [(&*preview, "/preflight"), ("plan", "/reports/0")] {
            let report = shell.json(command);
            assert_eq!(report.pointer(tick).unwrap()["unseen"], unseen, "{command}");
            for output in [report.to_string(), shell.aedile(0, command)] {
                assert_eq!(output.contains(SUMMARY), is_shown, "{output}");
            }
        }
    }

    let scratch = format!("--database app={}", fixture.app.path().unwrap().display());
    for (flags, unseen) in [("", json!(["sql"])), (&scratch, json!([]))] {
        let test = format!("plugin test job.wasm {flags}");
        let tick = shell.json(&test)["ticks"][0].take();
        assert_eq!((&tick["unseen"], &tick["text"]), (&unseen, &json!(SUMMARY)));
        assert_eq!(
            shell.aedile(0, &test).contains(SUMMARY),
            unseen == json!([])
        );
    }
    let bench = "plugin bench job.wasm --runs 1";
    assert_eq!(shell.json(bench)["unseen"], json!(["sql"]));
    assert!(!shell.aedile(0, bench).contains(SUMMARY));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_fails_on_a_mistake_and_waits_for_an_outage() {
    let mut fixture = Fixture::standalone().await;
    let outcome = async |fixture: &Fixture, wanted: &str| {
        until(wanted, BOUND, async || {
            (fixture.last_run()["outcome"] == wanted).then_some(())
        })
        .await;
    };
    let mut node = fixture.shell.node("a", "");
    fixture.deploy(&[], "--wait 2m");
    fixture.deploy(&[Autocommit(ADD), Begin, Execute(MISSPELT)], "--canary 1");
    outcome(&fixture, "canary-failed").await;
    assert_eq!(node.stop(), Some(0));
    assert_eq!(fixture.balance().await, 0);

    fixture.list("sqlite:missing.db");
    fixture.deploy(&[Query(READ)], "--canary 1");
    let _node = fixture.shell.node("b", "");
    outcome(&fixture, "canary").await;
    fixture.list(&fixture.app.url());
    // It may write, but has only read.
    until("the end of the canary's run", BOUND, async || {
        let summary = fixture.last_run()["summary"].to_string();
        summary.contains("nothing to delete or send").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_succeeds_while_the_metadata_is_in_doubt() {
    let mut fixture = Fixture::standalone().await;
    let careless = [
        Unchecked(&Autocommit(ADD)),
        Unchecked(&BeginOnce),
        Unchecked(&Execute(ADD)),
        Unchecked(&Commit),
    ];
    fixture.deploy(&careless, "");
    fixture.shell.aedile(0, "plugin disable backup");
    fixture.shell.copy("meta", "outdated");
    fixture.shell.copy("meta", "forked");
    fixture.shell.aedile(0, "plugin keys set job cursor 1");
    fixture.shell.aedile(0, "backup now");
    for (state, cause) in [
        ("outdated", None),
        ("forked", Some("plugin keys set job cursor 2")),
        ("rehearsal", Some("restore --yes --rehearsal")),
        ("pending", Some("restore --yes")),
    ] {
        fs::create_dir_all(fixture.shell.dir.path().join(state)).unwrap();
        fixture.shell.connect(format!("sqlite:{state}/meta.db"));
        if let Some(cause) = cause {
            fixture.shell.aedile(0, cause);
        }
        let mut node = fixture.shell.node(state, "");
        if matches!(state, "outdated" | "forked") {
            logged(&node, "does not contend").await;
            fixture.shell.aedile(5, PASS);
        } else {
            logged(&node, "leading").await;
            let (outcome, _) = until(state, BOUND, async || {
                fixture.last_run().get("outcome").cloned()
            })
            .await;
            assert_eq!(outcome, "waiting", "{state}");
        }
        assert_eq!(node.stop(), Some(0));
        assert_eq!(fixture.balance().await, 0, "{state}");
    }
    fixture.shell.aedile(0, "store confirm");
    fixture.shell.aedile(0, PASS);
    assert_eq!(fixture.balance().await, 2);
}

/// Tests a keyed job twice and an unkeyed one, and returns the balance that they leave.
async fn balance_after_tests(kind: Kind, faults: u64) -> i64 {
    let mut fixture = Fixture::new(kind).await;
    fixture.write("aedile.toml", "");
    fixture.shell.variables = vec![("SCRATCH", fixture.app.url())];
    for (steps, again) in [(KEYED, 0), (KEYED, 0), (UNKEYED, 1)] {
        fixture.write("job.wasm", job(steps).bytes);
        let report = fixture
            .shell
            .json("plugin test job.wasm --database app=env:SCRATCH");
        assert_eq!(report["sql"]["changed_rows"], 1);
        assert_eq!(report["sql"]["repeat"]["changed_rows"], again);
        assert_eq!(report["tried"], faults);
        assert_eq!(report["not_exercised"], json!([]));
    }
    fixture.balance().await
}

#[tokio::test]
async fn a_test_reports_repeated_changes_to_a_copy_of_a_file() {
    assert_eq!(balance_after_tests(Kind::Sqlite, 4).await, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_test_on_a_server_has_its_own_keys() {
    assert_eq!(balance_after_tests(Kind::Postgres, 0).await, 4);
}

#[tokio::test]
#[ignore = "needs PostgreSQL and MariaDB"]
async fn a_test_refuses_a_listed_database_on_a_server_but_not_its_neighbour() {
    const TEST: &str = "plugin test job.wasm --database app=env:SCRATCH";
    for kind in [Kind::Postgres, Kind::Mariadb] {
        let mut live = Fixture::new(kind).await;
        let url = live.app.url();
        let alias = url.replace("127.0.0.1", "localhost");
        assert_ne!(alias, url);
        for scratch in [url, alias] {
            live.shell.variables = vec![("SCRATCH", scratch)];
            assert_contains(&live.shell.aedile(2, TEST), "[databases.app]");
        }
        let mut copy = Fixture::new(kind).await;
        live.shell.variables = vec![("SCRATCH", copy.app.url())];
        live.shell.aedile(0, TEST);
        assert_eq!((live.balance().await, copy.balance().await), (0, 1));
    }
}

#[tokio::test]
async fn a_test_uses_only_the_databases_on_its_command_line() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    let (shell, file) = (&fixture.shell, fixture.app.path().unwrap());
    let file = file.display();
    assert_eq!(
        shell.json("plugin test job.wasm")["not_exercised"][0]["source"],
        "sql"
    );
    for (code, argument) in [
        (0, format!("app={file}")),
        (6, format!("other={file}")),
        (2, format!("app={file} --database app={file}")),
        (2, "app=sqlite:missing.db".to_owned()),
        (2, "app=job.wasm".to_owned()),
        (2, "app=env:UNSET".to_owned()),
        (2, "app=unknown://user:s3cret@localhost/app".to_owned()),
        (2, "unknown://user:s3cret@localhost/app?a=b".to_owned()),
    ] {
        let output = shell.aedile(code, &format!("plugin test job.wasm --database {argument}"));
        assert!(!output.contains("s3cret"), "{output}");
    }
    assert_eq!(fixture.balance().await, 0);
}
