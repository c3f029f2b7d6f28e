//! Each command that gives a job with effects another configuration shows its preflight.

use aedile_tests_support::binary;
use aedile_tests_support::databases::{Database, Kind, Raw};
use serde_json::{Value, json};

use super::terminal::Terminal;
use super::{GRANT, Project};

const JOB: &str = "row-ttl.invoices";

/// Exit codes.
const DECLINED: i32 = 2;
const REFUSED: i32 = 6;
const CONFLICT: i32 = 11;

/// The invoices, one for each of the last days.
const ROWS: i64 = 300;
/// A time-to-live that keeps them all, a slip, and what the slip deletes.
const YEAR: &str = "365d";
const SLIP: &str = "36d";
const EXPIRED: i64 = 264;

fn config(ttl: &str) -> Value {
    json!({"database": "app", "table": "invoices", "column": "at", "ttl": ttl})
}

fn config_flag(config: &Value) -> String {
    format!("--plugin-config={config}")
}

/// Whether a text has the number of expired rows as a word.
fn counts_expired(text: &str) -> bool {
    let mut words = text.split(|c: char| c.is_whitespace() || c == ',' || c == ';');
    words.any(|word| word == EXPIRED.to_string())
}

#[track_caller]
fn assert_previewed(report: &Value) {
    let summary = report["preflight"]["summary"].as_str().unwrap_or_default();
    assert!(counts_expired(summary), "{report}");
}

/// Requires a written change with a warning in place of its preview.
#[track_caller]
fn assert_warned(report: &Value) {
    let notes = report["notes"].as_array().unwrap();
    let warns = |note: &Value| note.as_str().unwrap().contains("has no preview");
    assert!(notes.iter().any(warns), "{report}");
    assert_eq!(report["preflight"], Value::Null);
    assert_eq!(report["outcome"], "written");
}

/// A cluster whose job keeps the invoices for a year. Its previous revision has the slip.
struct Invoices {
    project: Project,
    raw: Raw,
    _app: Database,
}

impl Invoices {
    async fn new() -> Self {
        let app = Database::create(Kind::Sqlite).await.unwrap();
        let mut raw = app.raw().await.unwrap();
        let table = format!(
            "CREATE TABLE invoices (id INTEGER PRIMARY KEY, at TEXT); \
             CREATE INDEX by_time ON invoices (at); \
             WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT {ROWS}) \
             INSERT INTO invoices SELECT n, datetime('now', -n || ' days', '+12 hours') FROM s"
        );
        raw.run(&table).await.unwrap();
        let entry = format!(
            "[databases.app]\nurl = {:?}\nplugins = ['row-ttl.*']",
            app.url()
        );
        let invoices = Self {
            project: Project::new(Kind::Sqlite, &entry).await,
            raw,
            _app: app,
        };
        for ttl in [SLIP, YEAR] {
            let file = format!(
                "[[job]]\nname = '{JOB}'\nschedule = {{ on-demand = true }}\n\
                 config = {{ database = 'app', table = 'invoices', column = 'at', ttl = '{ttl}' }}"
            );
            invoices.project.apply(0, &file, &[GRANT, "--yes"]);
        }
        invoices
    }

    /// Runs `aedile plugin ACTION` on the job, and returns its JSON.
    fn plugin(&self, code: i32, action: &str, flags: &[&str]) -> Value {
        let args = [&["plugin", action, JOB], flags].concat();
        self.project.site.command(code, &args)
    }

    fn deploy(&self, flags: &[&str]) -> Value {
        let deploy = ["deploy", "row-ttl", "--instance=invoices"];
        self.project.plugin(&[&deploy, flags].concat())
    }

    /// Runs a command without a terminal, and returns its output and its errors.
    #[track_caller]
    fn text(&self, code: i32, args: &[&str]) -> String {
        let output = binary::run(&[args, &[&self.project.site.config_flag()]].concat());
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{text}");
        text
    }

    fn revision(&self) -> Value {
        self.plugin(0, "history", &[])["revisions"][0]["revision"].take()
    }

    async fn rows(&mut self) -> i64 {
        let count = "SELECT count(*) FROM invoices";
        self.raw.integers(count).await.unwrap()[0]
    }

    /// Runs the job, and returns the number of rows that remain.
    /// A run that fails must have been held, and is approved.
    async fn rows_after_a_run(&mut self, code: i32) -> i64 {
        let mut node = self.project.site.leader("a").await;
        self.plugin(code, "run", &["--wait=3m"]);
        if code != 0 {
            (self.project.site).command(0, &["approve", JOB, "--yes", "--wait=3m"]);
        }
        assert_eq!(node.stop(), Some(0));
        self.rows().await
    }

    /// Starts `aedile plugin …` on a pseudo-terminal. `rest` is the end of a shell command.
    fn on_terminal(&self, rest: &str) -> Terminal {
        Terminal::start(&self.project, &format!("plugin {rest}"))
    }

    /// The same, and waits for the question, which must follow the preview.
    #[track_caller]
    fn await_question(&self, rest: &str) -> Terminal {
        let mut terminal = self.on_terminal(rest);
        let shown = terminal.question();
        assert!(counts_expired(&shown), "{shown}");
        terminal
    }
}

/// The commands that ask, each of which brings the slip.
fn asking_commands() -> [String; 3] {
    let slip = config_flag(&config(SLIP));
    [
        format!("set {JOB} '{slip}'"),
        format!("rollback {JOB} --to 1"),
        format!("deploy row-ttl --instance invoices '{slip}'"),
    ]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn on_a_terminal_only_a_yes_lets_rows_go() {
    for command in asking_commands() {
        let mut invoices = Invoices::new().await;
        let last_row = invoices.project.last_row().await;
        for answer in ["", "no"] {
            let terminal = invoices.await_question(&command);
            terminal.answer(answer, DECLINED);
        }
        assert_eq!(invoices.project.last_row().await, last_row);
        assert_eq!(invoices.rows_after_a_run(0).await, ROWS);

        let terminal = invoices.await_question(&command);
        assert_eq!(invoices.revision(), 2);
        // A second preflight would fail.
        let rename = async |raw: &mut Raw, from, to| {
            let statement = format!("ALTER TABLE {from} RENAME TO {to}");
            raw.run(&statement).await.unwrap();
        };
        rename(&mut invoices.raw, "invoices", "hidden").await;
        let shown = terminal.answer("y", 0);
        assert!(!shown.contains("preflight") && !shown.contains("preview"));
        rename(&mut invoices.raw, "hidden", "invoices").await;
        assert_eq!(invoices.revision(), 3);
        assert_eq!(invoices.rows_after_a_run(REFUSED).await, ROWS - EXPIRED);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn a_change_during_the_question_is_a_conflict() {
    let invoices = Invoices::new().await;
    let others = ["disable", "enable", "disable"];
    for (command, other) in asking_commands().iter().zip(others) {
        let terminal = invoices.await_question(command);
        let winner = invoices.plugin(0, other, &[]);
        terminal.answer("yes", CONFLICT);
        assert_eq!(invoices.revision(), winner["revision"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn nothing_asks_with_yes_or_json_or_without_a_terminal() {
    let invoices = Invoices::new().await;
    let mut revision = 2;
    for command in asking_commands() {
        let dry_run = invoices.on_terminal(&format!("{command} --dry-run"));
        assert!(counts_expired(&dry_run.finish(0)));
        for flag in ["--yes", "--json", "</dev/null"] {
            let shown = invoices.on_terminal(&format!("{command} {flag}")).finish(0);
            assert!(counts_expired(&shown), "{shown}");
            let undone = invoices.plugin(0, "set", &[&config_flag(&config(YEAR))]);
            revision += 2;
            assert_eq!(undone["revision"], revision, "{command} {flag}");
        }
    }
    let slip = config_flag(&config(SLIP));
    for command in [
        format!("set {JOB} --cron @yearly"),
        format!("rollback {JOB}"),
        format!("deploy row-ttl --instance invoices --canary 9 '{slip}' --yes"),
        format!("promote {JOB}"),
    ] {
        invoices.on_terminal(&command).finish(0);
        revision += 1;
        assert_eq!(invoices.revision(), revision, "{command}");
    }
    let first = format!("deploy row-ttl --instance new '{slip}'");
    invoices.on_terminal(&first).finish(0);
    let forced = format!("rollback {JOB} --to 2 --force");
    let mut terminal = invoices.on_terminal(&forced);
    terminal.question();
    terminal.answer("n", DECLINED);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_that_changes_the_configuration_has_the_preflight() {
    let mut invoices = Invoices::new().await;
    let (slip, year) = (config_flag(&config(SLIP)), config_flag(&config(YEAR)));
    let undo = || invoices.plugin(0, "set", &[&year]);
    invoices.plugin(0, "disable", &[]);
    assert_previewed(&invoices.plugin(0, "set", &[&slip, "--dry-run"]));
    assert_eq!(invoices.revision(), 3);
    assert_previewed(&invoices.plugin(0, "set", &[&slip]));
    for flags in [&*slip, "--cron=@yearly"] {
        assert_eq!(
            invoices.plugin(0, "set", &[flags])["preflight"],
            Value::Null
        );
    }
    undo();
    assert_previewed(&invoices.plugin(0, "rollback", &["--to=1"]));
    undo();
    assert_previewed(&invoices.deploy(&[&slip]));
    undo();
    assert_previewed(&invoices.deploy(&[&slip, "--canary=9"]));
    assert_eq!(
        invoices.plugin(0, "withdraw", &[])["preflight"],
        Value::Null
    );
    invoices.deploy(&[&slip, "--canary=9"]);
    assert_previewed(&invoices.plugin(0, "promote", &[]));

    // The canary already has this configuration, but the live version does not.
    undo();
    invoices.deploy(&[&slip, "--canary=9"]);
    assert_previewed(&invoices.plugin(0, "set", &[&slip]));
    invoices.plugin(0, "remove", &[]);
    assert_previewed(&invoices.plugin(0, "rollback", &["--to=1"]));
    assert_eq!(invoices.rows().await, ROWS);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_has_the_preflight() {
    let invoices = Invoices::new().await;
    let project = &invoices.project;
    let job = aedile_builtins::find_job("row-ttl").unwrap();
    let module = project.write("job.wasm", job.bytes);
    let bundle = project.dir.path().join("job.tar").display().to_string();
    let slip = config_flag(&config(SLIP));
    project.plugin(&["deploy", &module, "--instance=source", &slip]);
    project.plugin(&["export", "row-ttl.source", &bundle]);
    let imported = project.plugin(&["import", &bundle, "--instance=invoices"]);
    assert_previewed(&imported);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_needs_yes_to_drop_a_key() {
    let invoices = Invoices::new().await;
    let project = &invoices.project;
    let job = aedile_builtins::find_job("row-ttl").unwrap();
    let module = project.write("job.wasm", job.bytes);
    let bundle = project.dir.path().join("job.tar").display().to_string();
    let mut narrow = config(YEAR);
    narrow["where"] = "id > 9".into();
    let (narrow, wide) = (config_flag(&narrow), config_flag(&config(YEAR)));
    project.plugin(&["deploy", &module, "--instance=source", &wide]);
    project.plugin(&["export", "row-ttl.source", &bundle]);
    let deploy = ["deploy", "row-ttl", "--instance=invoices", &wide];
    for command in [
        &["set", JOB, &wide][..],
        &["rollback", JOB, "--to=2"],
        &["rollback", JOB, "--to=2", "--force"],
        &deploy,
        &[&deploy[..], &["--canary=9"]].concat(),
        &["import", &bundle, "--instance=invoices"],
    ] {
        invoices.plugin(0, "set", &[&narrow]);
        let last_row = project.last_row().await;
        for format in ["--json=false", "--json"] {
            let error = invoices.text(DECLINED, &[&["plugin"], command, &[format]].concat());
            assert!(
                error.contains("`where`") && error.contains("--yes"),
                "{error}"
            );
        }
        assert_eq!(project.last_row().await, last_row, "{command:?}");
        let written = project.plugin(&[command, &["--yes"]].concat());
        assert_eq!(written["record"]["config"], config(YEAR), "{command:?}");
    }
    invoices.plugin(0, "set", &[&narrow]);
    assert_eq!(
        invoices.plugin(0, "set", &[&wide, "--dry-run"])["outcome"],
        "fits"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_text_has_the_summary_once_and_before_the_result() {
    let invoices = Invoices::new().await;
    let slip = config_flag(&config(SLIP));
    let set = ["plugin", "set", JOB, &slip];
    let rollback = ["plugin", "rollback", JOB, "--to=1"];
    let deploy = ["plugin", "deploy", "row-ttl", "--instance=invoices", &slip];
    for command in [&set[..], &rollback, &deploy] {
        let next = invoices.revision().as_u64().unwrap() + 1;
        let shown = invoices.text(0, command);
        let (before, after) = shown.split_once(&format!("revision {next}")).unwrap();
        assert!(counts_expired(before) && !counts_expired(after), "{shown}");
        invoices.plugin(0, "rollback", &["--to=2"]);
    }
    invoices.text(0, &set);
    let plan = invoices.text(0, &["plan"]);
    let (before, _) = plan.split_once("SqlStatement").unwrap();
    assert!(counts_expired(before), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_preflight_stops_a_rollback_but_no_other_change() {
    let mut invoices = Invoices::new().await;
    let (slip, year) = (config_flag(&config(SLIP)), config_flag(&config(YEAR)));
    let site = &invoices.project.site;
    let absent = invoices.project.dir.path().join("absent");
    let storage = format!("--storage=file://{}", absent.display());
    assert_eq!(invoices.plugin(0, "set", &[&slip, &storage])["revision"], 3);
    let url = format!("--meta-url={}", site.metadata.url());
    assert_warned(&binary::json_for(
        0,
        &["plugin", "set", JOB, &year, &url, "--json"],
    ));

    let unreachable = format!(
        "[databases.app]\nurl = 'sqlite:{}'\nplugins = ['row-ttl.*']",
        absent.display()
    );
    let file = format!(
        "--config={}",
        invoices.project.write("other.toml", unreachable)
    );
    let storage = format!("--storage=file://{}", invoices.project.dir.path().display());
    let set = ["plugin", "set", JOB, &slip, &url, &storage, &file, "--json"];
    let unchecked = binary::json_for(0, &set);
    assert_eq!(unchecked["not_exercised"][0]["source"], "sql");
    assert_eq!(unchecked["revision"], 5);

    invoices.deploy(&[&year, "--canary=9"]);
    invoices.raw.run("DROP TABLE invoices").await.unwrap();
    assert_warned(&invoices.plugin(0, "promote", &[]));
    invoices.text(REFUSED, &["plugin", "rollback", JOB, "--to=1"]);
    assert_eq!(invoices.revision(), 7);
    assert_warned(&invoices.plugin(0, "set", &[&slip]));
}

#[tokio::test(flavor = "multi_thread")]
async fn set_reads_nothing_with_a_revoked_grant() {
    let invoices = Invoices::new().await;
    invoices.plugin(0, "revoke", &["sql.query,sql.execute,commands.delete-kv"]);
    assert_warned(&invoices.plugin(0, "set", &[&config_flag(&config(SLIP))]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_configuration_is_refused_with_the_job_and_the_keys_that_it_lacks() {
    let invoices = Invoices::new().await;
    let partial = config_flag(&json!({"ttl": "60d"}));
    let error = invoices.text(REFUSED, &["plugin", "set", JOB, &partial]);
    for part in [&format!("`{JOB}`"), "whole configuration", "`column`"] {
        assert!(error.contains(part), "{error}");
    }
    let invalid = config_flag(&config("soon"));
    let error = invoices.text(REFUSED, &["plugin", "set", JOB, &invalid]);
    assert!(!error.contains("whole configuration"), "{error}");
    assert_eq!(invoices.revision(), 2);
}
