//! The rules of `aedile apply` that concern built-in jobs or real files. The simulator has the others.

use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::ledger::Ledger;
use aedile_tests_support::operator::Module;
use aedile_tests_support::{binary, tools};
use serde_json::{Value, json};

use super::{GRANT, Project, each};

pub(super) const JOBS: &str = r#"[[job]]
name = "http.ping"
schedule = { cron = "0 3 1 1 *" }
config = { url = "http://127.0.0.1:9/ping" }

[[job]]
name = "sql.credit"
schedule = { cron = "0 3 1 1 *" }
[job.config]
database = "app"
statements = [
  "UPDATE account SET balance = balance + 1",
  "DELETE FROM entry",
]
"#;

pub(super) async fn project(config: &str) -> (Project, Database) {
    let target = Database::create(Kind::Sqlite).await.unwrap();
    Ledger::create(&target.url()).await;
    let config = format!(
        "{config}\nhttp-allow = ['http.*=http://127.0.0.1:9']\n\
         [databases.app]\nurl = {:?}\nplugins = ['sql.*']",
        target.url()
    );
    (Project::new(Kind::Sqlite, &config).await, target)
}

pub(super) fn outcomes(applied: &Value) -> Value {
    each(&applied["jobs"], "outcome")
}

#[tokio::test]
async fn a_file_needs_consent_once_and_a_repeat_writes_nothing() {
    let (project, _target) = project("").await;
    let empty = project.last_row().await;
    let preview = project.apply(0, JOBS, &["--dry-run", "--yes"]);
    let needs = each(&preview["jobs"], "needs_approval");
    assert_eq!(needs, json!([[], ["sql.execute"]]));
    assert_eq!(preview["jobs"][0]["next_runs"].as_array().unwrap().len(), 3);
    assert_eq!(preview["jobs"][1]["preflight"]["plugin"], "sql.credit");
    project.apply(2, JOBS, &["--yes"]);
    assert_eq!(
        outcomes(&project.apply(2, JOBS, &[GRANT])),
        json!(["fits", "fits"])
    );
    assert_eq!(project.last_row().await, empty);

    let first = project.apply(0, JOBS, &["--yes", GRANT]);
    assert_eq!(outcomes(&first), json!(["written", "written"]));
    // A deploy that changes nothing shows the whole record.
    let http = project.plugin(&["deploy", "http", "--instance=ping"]);
    assert_eq!(http["outcome"], "unchanged");
    assert_eq!(http["run_limits"], json!({"attempts": 3}));
    let grants = json!(["state", "metrics", "commands.put-kv", "http.send"]);
    assert_eq!(http["record"]["grants"], grants);

    let written = project.last_row().await;
    let repeat = project.apply(0, &JOBS.replace('\n', "\r\n"), &[]);
    assert_eq!(outcomes(&repeat), json!(["unchanged", "unchanged"]));
    let fewer = project.apply(0, JOBS.split("\n\n").next().unwrap(), &["--yes"]);
    assert_eq!(fewer["not_in_file"], json!(["sql.credit"]));
    assert_eq!(project.last_row().await, written);

    let changed = project.apply(0, &JOBS.replace("+ 1", "+ 2"), &["--yes"]);
    assert_eq!(outcomes(&changed), json!(["unchanged", "written"]));
    assert_eq!(
        each(&changed["jobs"][1]["changes"], "key"),
        json!(["config.statements"])
    );
}

#[tokio::test]
async fn a_mistake_in_any_entry_changes_nothing_and_names_its_line() {
    let (project, _target) = project("").await;
    let empty = project.last_row().await;
    let oversized = format!("DELETE FROM entry -- {}", "x".repeat(300_000));
    for (old, new, code, line) in [
        ("[job.config]", "[job.confg]", 2, 9),
        (
            "\"sql.credit\"",
            "\"credit\"\nmodule = \"missing.wasm\"",
            2,
            8,
        ),
        ("DELETE FROM entry", &oversized, 2, 9),
        ("database = ", "mode = \"once\"\ndatabase = ", 6, 10),
        ("\"app\"", "\"ap\"", 6, 10),
        ("FROM entry", "FROM entries", 6, 13),
        ("FROM entry", "FROM entry; DELETE FROM account", 6, 13),
        ("DELETE FROM entry", "VACUUM", 6, 13),
        ("127.0.0.1:9/", "127.0.0.1:19/", 6, 4),
        ("{ url", "{ timeout = \"2h\", url", 6, 4),
    ] {
        let refused = project.apply(code, &JOBS.replace(old, new), &["--yes", GRANT]);
        assert_eq!(
            each(&refused["mistakes"], "line"),
            json!([line]),
            "{refused}"
        );
    }
    assert_eq!(project.last_row().await, empty);
}

#[tokio::test]
async fn a_disable_a_revocation_and_a_rollback_stay_in_force() {
    let (project, _target) = project("").await;
    let flags = ["--yes", GRANT];
    let edited = JOBS.replace("+ 1", "+ 2");
    project.apply(0, JOBS, &flags);
    project.apply(0, &edited, &flags);
    project.plugin(&["rollback", "sql.credit"]);
    project.plugin(&["revoke", "sql.credit", "sql.execute"]);
    project.plugin(&["disable", "http.ping"]);

    let decided = project.last_row().await;
    let kept = project.apply(0, &edited, &flags);
    assert_eq!(outcomes(&kept), json!(["unchanged", "skipped"]));
    assert_eq!(each(&kept["jobs"][0]["kept"], "action"), json!(["disable"]));
    let actions = each(&kept["jobs"][1]["kept"], "action");
    assert_eq!(actions, json!(["revoke", "rollback"]));
    assert_eq!(each(&kept["jobs"], "next_runs"), json!([[], []]));
    assert_eq!(project.last_row().await, decided);

    project.apply(0, &edited, &["--yes", GRANT, "--redeploy=sql.credit"]);
    let config = project.site.config_flag();
    binary::run_for(2, &["plugin", "reset", "sql.credit", &config]);
    project.plugin(&["prune", "sql.credit", "--keep-last=1"]);
    let later = project.apply(0, &JOBS.replace("+ 1", "+ 3"), &flags);
    assert_eq!(
        each(&later["jobs"][1]["changes"], "key"),
        json!(["config.statements"])
    );
    assert_eq!(each(&later["jobs"][1]["kept"], "action"), json!(["revoke"]));
}

#[tokio::test]
async fn built_in_jobs_need_no_signature() {
    let key = tools::root().join("host/supply/tests/data/key.pub");
    let trust = format!("trusted-keys = {key:?}\nrequire-signature = true");
    let (project, target) = project(&trust).await;
    project.apply(0, JOBS, &["--yes", GRANT]);
    project
        .site
        .command(0, &["run", "--until-idle", "--only=sql.credit"]);
    let mut raw = target.raw().await.unwrap();
    assert_eq!(
        raw.integers("SELECT balance FROM account").await.unwrap(),
        [1]
    );

    project.write("own.wasm", &Module::trapping("own", "1.0.0").bytes);
    let unsigned = "[[job]]\nname = 'own'\nmodule = 'own.wasm'";
    project.apply(6, unsigned, &["--yes", "--force"]);
}

#[tokio::test]
async fn a_plugin_of_the_users_own_keeps_the_name_of_a_built_in_job() {
    let (project, _target) = project("").await;
    let own = project.write(
        "http.wasm",
        &Module::noter("http", "7.0.0", "note", "own").bytes,
    );
    project.plugin(&["deploy", &own, "--grant=commands.put-kv"]);
    let instance =
        "[[job]]\nname = 'http.ping'\nmodule = 'http.wasm'\ngrants = ['commands.put-kv']";
    let applied = project.apply(0, instance, &["--yes"]);
    assert_eq!(applied["not_in_file"], json!(["http"]));

    let refused = project.apply(2, JOBS, &["--yes", GRANT]);
    assert_eq!(each(&refused["mistakes"], "plugin"), json!(["http.ping"]));
    project
        .site
        .command(0, &["run", "--until-idle", "--only=http"]);
    project.plugin(&["keys", "get", "http", "note"]);
    project.plugin(&["remove", "http"]);
    project.plugin(&["prune", "http", "--purge", "--yes"]);

    let directory = project.dir.path().join("sql");
    binary::run_for(
        0,
        &["plugin", "new", "sql", "--dir", directory.to_str().unwrap()],
    );
}

#[tokio::test]
async fn credentials_in_the_file_are_not_printed() {
    let (project, _target) = project("").await;
    let secrets = "/ping?token=swordfish\", headers = { X-Api-Key = \"swordfish\" }";
    let preview = project.apply(0, &JOBS.replace("/ping\"", secrets), &["--dry-run"]);
    assert_eq!(preview["jobs"][0]["outcome"], "fits");
    assert!(!preview.to_string().contains("swordfish"), "{preview}");
}
