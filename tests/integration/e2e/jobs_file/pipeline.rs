//! What a pipeline relies on: `--check`, a readable preview, results and a bounded cost.

use std::time::Duration;

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::operator::Module;
use aedile_tests_support::proxy::Proxy;
use serde_json::{Value, json};

use super::apply::{JOBS, project};
use super::{GRANT, Project, YEARLY, each};

#[test]
fn a_check_needs_no_cluster_and_finds_what_the_modules_refuse() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let module = Module::noter("own", "1.0.0", "note", "own");
    std::fs::write(path("own.wasm"), &module.bytes).unwrap();
    let own = "[[job]]\nname = 'own'\nmodule = 'own.wasm'\ngrants = ['commands.put-kv']\n";
    let valid = format!("{JOBS}{own}");
    let check = |code, text: &str, flags: &[&str]| -> Value {
        std::fs::write(path("jobs.toml"), text).unwrap();
        let (file, cache) = (path("jobs.toml"), path("cache"));
        let command = ["apply", &file, "--check", "--json", "--cache-dir", &cache];
        // Nothing listens there.
        let cluster = [
            ("AEDILE_META_URL", "postgres://u@127.0.0.1:9/meta"),
            ("AEDILE_STORAGE", &format!("file://{}", path("store"))),
        ];
        binary::json_with(code, &[&command, flags].concat(), &cluster)
    };
    let checked = check(0, &valid, &[]);
    assert_eq!(each(&checked["jobs"], "line"), json!([2, 7, 16]));
    check(2, &valid, &["--prune"]);
    for (old, new, code, line) in [
        ("[job.config]", "[job.confg]", 2, 9),
        ("database = ", "mode = \"once\"\ndatabase = ", 6, 10),
        ("http://127", "ftp://127", 6, 4),
        ("name = 'own'", "name = 'other'", 2, 16),
        ("own.wasm", "missing.wasm", 2, 17),
        ("'commands.put-kv'", "", 2, 18),
    ] {
        let refused = check(code, &valid.replace(old, new), &[]);
        assert_eq!(each(&refused["mistakes"], "line"), json!([line]), "{new}");
    }
    assert!(!dir.path().join("store").exists());
    for flags in [
        &["--exit-code"][..],
        &["--check", "--dry-run", "--exit-code"],
    ] {
        binary::run_for(2, &[&["apply", &path("jobs.toml")], flags].concat());
    }
}

fn many(jobs: usize, statement: &str) -> String {
    let entry = |number| {
        format!(
            "[[job]]\nname = 'sql.n{number}'\nschedule.cron = '0 3 1 1 *'\n\
             config = {{ database = 'app', statements = [{statement:?}, 'SELECT {number}'] }}\n"
        )
    };
    (0..jobs).map(entry).collect()
}

#[tokio::test]
async fn a_preview_has_each_cause_once_and_only_the_lines_that_change() {
    let (project, _target) = project("").await;
    let padding = "\n  AND balance IS NOT NULL".repeat(30);
    let statement = format!("DELETE FROM account WHERE true{padding}\n  AND balance > 90{padding}");
    let jobs = many(3, &statement);
    let preview = project.apply_as_text(0, &jobs, &["--dry-run"]);
    for cause in ["aedile_transaction_key", "--grant sql.execute", "3 new"] {
        assert_eq!(preview.matches(cause).count(), 1, "{cause}: {preview}");
    }
    let refused = project.apply_as_text(6, &jobs.replace("account", "acount"), &["--dry-run"]);
    assert_eq!(refused.matches("acount").count(), 1, "{refused}");

    project.apply(0, &jobs, &["--yes", GRANT]);
    let preview = project.apply_as_text(0, &jobs.replacen("> 90", "> 9", 1), &["--dry-run"]);
    let lines = preview.lines().map(str::trim_start);
    let changed: Vec<_> = lines.filter(|line| line.starts_with(['+', '-'])).collect();
    assert_eq!(changed, ["-     AND balance > 90", "+     AND balance > 9"]);
    assert_eq!(preview.matches("IS NOT NULL").count(), 4);
}

#[tokio::test]
async fn waiting_gives_each_jobs_verdict_and_result() {
    let (project, _target) = project("").await;
    let _node = project.site.leader("anna").await;
    let job = |name, schedule, statement| {
        format!(
            "[[job]]\nname = 'sql.{name}'\nschedule.{schedule}\n\
             config = {{ database = 'app', statements = '{statement}' }}\n"
        )
    };
    let overflow = "UPDATE account SET balance = abs(-9223372036854775807 - 1)";
    let jobs = [
        job("good", "interval = '1h'", "UPDATE account SET balance = 1"),
        job("rare", "interval = '1d'", overflow),
        job("often", "interval = '10s'", overflow),
        job("later", "on-demand = true", overflow),
    ];
    let applied = project.apply(6, &jobs.concat(), &["--yes", "--force", GRANT, "--wait"]);
    let verdicts = each(&each(&applied["jobs"], "verdict"), "state");
    assert_eq!(
        verdicts,
        json!(["accepted", "failing", "failing", "undecided"])
    );
    assert_eq!(applied["jobs"][0]["result"]["succeeded"], true);

    let yearly = jobs[..2]
        .concat()
        .replace("interval = '1h'", YEARLY)
        .replace("interval = '1d'", YEARLY);
    let preview = project.apply(0, &yearly, &["--dry-run", "--force"]);
    let is_told = |job: usize| {
        preview["jobs"][job]["notes"]
            .to_string()
            .contains("plugin run")
    };
    assert_eq!([0, 1].map(is_told), [false, true]);
    for (name, is_told) in [("sql.good", false), ("sql.rare", true)] {
        let notes = project.plugin(&["set", name, "--cron=@yearly"])["notes"].to_string();
        assert_eq!(notes.contains("plugin run"), is_told, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_connections_to_the_metadata_do_not_grow_with_the_file() {
    let project = Project::new(Kind::Postgres, "").await;
    let (proxy, url) = Proxy::distant(&project.site.metadata, Duration::ZERO)
        .await
        .unwrap();
    let connections_for = |jobs| {
        let before = *proxy.connections().borrow();
        let flags = ["--yes", GRANT, "--wait", "--meta-url", &url];
        project.apply(0, &many(jobs, &format!("SELECT {jobs}")), &flags);
        *proxy.connections().borrow() - before
    };
    let (few, many) = (connections_for(1), connections_for(40));
    // A pool may open a second connection for queries that happen to overlap.
    assert!(many <= 2 * few, "{many} connections against {few}");
}

#[tokio::test]
async fn a_huge_entry_is_refused_with_its_line() {
    let (project, _target) = project("").await;
    let prefixes: String = (0..200_000)
        .map(|number| format!("'p{number}/',"))
        .collect();
    let keys: String = (0..10_000)
        .map(|number| format!("k{number} = 1,"))
        .collect();
    let long_key = "k".repeat(100_000);
    for (code, addition) in [
        (2, format!("kv-prefixes = [{prefixes}]")),
        (6, format!("config.{long_key} = [{}]", "1,".repeat(50_000))),
        (6, format!("config.{long_key} = {{ {keys} z = 1 }}")),
    ] {
        let text = format!(
            "[[job]]\nname = 'sql.a'\nschedule.on-demand = true\nconfig.database = 'app'\n{addition}"
        );
        let refused = project.apply(code, &text, &["--dry-run"]);
        assert_eq!(each(&refused["mistakes"], "plugin"), json!(["sql.a"]));
    }
}
