//! `aedile export`, and its round trip through `apply`.

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::operator::Module;
use aedile_tests_support::registry::Registry;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::apply::{JOBS, project};
use super::{GRANT, Project, each};

const RANDOM_JOBS: usize = 120;
const DEPLOY: [&str; 3] = ["--yes", "--force", GRANT];
const COMPARE: [&str; 3] = ["--dry-run", "--force", "--exit-code"];

impl Project {
    fn export(&self, args: &[&str]) -> Value {
        self.site.command(0, &[&["export"], args].concat())
    }

    /// What a shell's `>` would save.
    fn exported_file(&self, args: &[&str]) -> String {
        let output = binary::run(&[&["export", &self.site.config_flag()], args].concat());
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap()
    }
}

fn text() -> impl Strategy<Value = String> {
    let awkward = [
        "'",
        "\"",
        "'\'\'",
        "\"\"\"",
        "\\",
        "\\n",
        "\n",
        "\r\n",
        "\r",
        "\t",
        " ",
        "#",
        "\0",
        "\u{1b}[31m",
        "\u{7f}",
        "\u{85}",
        "\u{202e}",
        "\u{2028}",
        "\u{feff}",
        "\n[[job]]\n",
        ".",
        "=",
        "1979-05-27",
        "é😀",
    ];
    let piece =
        prop_oneof![3 => select(awkward.to_vec()).prop_map(str::to_owned), 1 => "\\PC{0,6}"];
    vec(piece, 0..6).prop_map(|pieces| pieces.concat())
}

fn any_value() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        4 => text().prop_map(Value::from),
        1 => any::<i64>().prop_map(Value::from),
        1 => any::<bool>().prop_map(Value::from),
        1 => (-1e9..1e9_f64).prop_map(Value::from),
        1 => prop::num::f64::NORMAL.prop_map(Value::from),
    ];
    scalar.prop_recursive(3, 12, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            btree_map(text(), inner, 0..4).prop_map(|pairs| json!(pairs)),
        ]
    })
}

/// Writes TOML without the product's code. JSON's escapes are TOML's, but leave out one control character.
fn toml(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            format!("[{}]", items.iter().map(toml).collect::<Vec<_>>().join(","))
        }
        Value::Object(pairs) => {
            let pair =
                |(key, value): (&String, _)| format!("{} = {}", toml(&json!(key)), toml(value));
            format!(
                "{{{}}}",
                pairs.iter().map(pair).collect::<Vec<_>>().join(",")
            )
        }
        scalar => scalar.to_string().replace('\u{7f}', "\\u007f"),
    }
}

/// A built-in job's module and configuration.
fn work() -> impl Strategy<Value = (&'static str, Value)> {
    let statement = text().prop_map(|text| format!("SELECT 1 {}", text.replace('\0', "")));
    prop_oneof![
        3 => any_value().prop_map(|body| ("http", json!({"url": "http://127.0.0.1:9/", "body": [body]}))),
        2 => vec(statement, 1..4).prop_map(|list| ("sql", json!({"database": "app", "statements": list}))),
        1 => Just(("row-ttl", json!({"database": "app", "table": "t", "column": "c", "ttl": "1d"}))),
        1 => Just(("notify", json!({"url": "http://127.0.0.1:9/"}))),
    ]
}

fn other_keys() -> impl Strategy<Value = String> {
    let one_of = |lines: &'static [&'static str]| select(lines);
    let schedule = one_of(&[
        "schedule.cron = '0 3 +1-7 * MON'",
        "schedule.on-demand = true",
        "schedule = { interval = '1h30m', jitter = '1500ms' }",
        "schedule = { interval = '2 months', attempts = 'none' }",
        "schedule = { cron = 'CRON_TZ=Europe/Berlin 0 3 L * *', deadline = '90s', attempts = 7 }",
        "schedule = { cron = '@daily', jitter = '0s' }",
    ]);
    let limits = one_of(&[
        "",
        "limits = { wall = '2h', cpu = '1001ms', memory = '100MB', commands = 5 }",
        "limits = { host-call-bytes = '2MiB', log-bytes = 1025, kv-bytes = 0, storage-operations = 6 }",
    ]);
    let switches = one_of(&[
        "",
        "",
        "enabled = false",
        "fenced = true",
        "lease = 'reports'",
    ]);
    let permissions = one_of(&[
        "",
        "",
        "grants = ['bucket.get']",
        "kv-prefixes = ['a\"b/', 'c/']",
    ]);
    (schedule, limits, switches, permissions).prop_map(|lines| <[_; 4]>::from(lines).join("\n"))
}

#[tokio::test]
async fn random_jobs_survive_a_round_trip() {
    let jobs = vec((work(), other_keys()), RANDOM_JOBS);
    let jobs = jobs
        .new_tree(&mut TestRunner::deterministic())
        .unwrap()
        .current();
    let entry = |(number, ((module, config), keys)): (usize, &((&str, Value), String))| {
        format!(
            "[[job]]\nname = '{module}.n{number}'\n{keys}\nconfig = {}\n",
            toml(config)
        )
    };
    let written = format!(
        "group = 'all'\n{}",
        String::from_iter(jobs.iter().enumerate().map(entry))
    );
    let original = Project::new(Kind::Sqlite, "").await;
    original.apply(0, &written, &DEPLOY);
    original.apply(0, &written, &COMPARE);

    let report = original.export(&[]);
    assert_eq!(
        (&report["omitted"], &report["notes"]),
        (&json!([]), &json!([]))
    );
    assert_eq!(report["jobs"].as_array().unwrap().len(), RANDOM_JOBS);
    let exported = original.exported_file(&[]);
    assert_eq!(report["file"], exported);
    original.apply(0, &exported, &[&COMPARE[..], &["--prune"]].concat());

    let copy = Project::new(Kind::Sqlite, "").await;
    copy.apply(0, &exported, &DEPLOY);
    copy.apply(0, &written, &COMPARE);
}

#[tokio::test]
async fn only_a_complete_export_of_one_group_has_a_group() {
    let (project, _target) = project("").await;
    assert_eq!(project.export(&[])["jobs"], json!([]));
    project.apply(0, &format!("group = 'red'\n{JOBS}"), &DEPLOY);
    assert_eq!(project.export(&[])["group"], "red");
    assert_eq!(
        project.export(&["http.ping", "sql.credit"])["group"],
        Value::Null
    );

    project.write("own.wasm", &Module::trapping("own", "1.0.0").bytes);
    let blue = JOBS
        .replace("ping\"\n", "pong\"\n")
        .replace("credit", "debit")
        .replace("+ 1", "- 1");
    let blue = format!("group = 'blue'\n{blue}[[job]]\nname = 'own'\nmodule = 'own.wasm'");
    project.apply(0, &blue, &DEPLOY);
    let red = project.export(&["--group=red"]);
    assert_eq!(
        (&red["group"], &red["jobs"]),
        (&json!("red"), &json!(["http.ping", "sql.credit"]))
    );
    for selection in [&[][..], &["--group=blue"], &["own"]] {
        let export = project.export(selection);
        assert_eq!(export["group"], Value::Null);
        assert_eq!(each(&export["omitted"], "plugin"), json!(["own"]));
        let file = project.exported_file(selection);
        project.apply(0, &file, &COMPARE);
        project.apply(2, &file, &["--prune", "--yes"]);
    }
    let uncommented = project.exported_file(&["own"]).replace("\n# ", "\n");
    let completed = project.apply(0, &uncommented, &COMPARE);
    assert_eq!(each(&completed["jobs"], "plugin"), json!(["own"]));

    let config = project.site.config_flag();
    for wrong in [
        &["--group=green"][..],
        &["sql.none"],
        &["backup"],
        &["own", "--group=blue"],
    ] {
        binary::run_for(2, &[&["export", &config], wrong].concat());
    }
}

#[tokio::test]
async fn what_commands_have_set_is_exported_or_named() {
    let (project, _target) = project("").await;
    project.apply(0, JOBS, &DEPLOY);
    project.plugin(&["set", "http.ping", "--limit=wall=60s", "--every=90s"]);
    project.plugin(&["revoke", "http.ping", "metrics"]);
    project.plugin(&["revoke", "sql.credit", "sql.execute"]);
    project.plugin(&["disable", "sql.credit"]);
    let deploy = |instance, body: &str, grants| {
        let config =
            format!("--plugin-config={{\"url\": \"http://127.0.0.1:9\", \"body\": [{body}]}}");
        project.plugin(&[
            "deploy",
            "http",
            "--force",
            "--on-demand",
            "--instance",
            instance,
            &config,
            grants,
        ]);
    };
    let needed = "--grant=commands.put-kv,http.send";
    deploy("huge", "18446744073709551615", needed);
    deploy("null", "null", needed);
    deploy("waiting", "1", "--grant=commands.put-kv");

    let export = project.export(&[]);
    assert_eq!(export["jobs"], json!(["http.ping", "sql.credit"]));
    let omitted = json!(["http.huge", "http.null", "http.waiting"]);
    assert_eq!(each(&export["omitted"], "plugin"), omitted);
    assert!(export["notes"].to_string().contains("sql.execute"));
    project.apply(
        0,
        &project.exported_file(&[]),
        &[&COMPARE[..], &[GRANT]].concat(),
    );
}

#[tokio::test]
#[ignore = "needs an OCI registry"]
async fn a_module_from_a_registry_is_exported_by_its_digest() {
    let (project, _target) = project("plain-http = true").await;
    let registry = Registry::start();
    let reference = registry.reference("own:1");
    let push = |version| {
        let file = project.write(
            "own.wasm",
            &Module::noter("own", version, "note", "a").bytes,
        );
        binary::run_for(0, &["plugin", "push", &file, &reference, "--plain-http"]);
    };
    push("1.0.0");
    let entry =
        format!("[[job]]\nname = 'own'\nmodule = '{reference}'\ngrants = ['commands.put-kv']");
    project.apply(0, &entry, &DEPLOY);
    push("2.0.0");
    project.apply(14, &entry, &COMPARE);
    let canary = project.write(
        "canary.wasm",
        &Module::noter("own", "3.0.0", "note", "a").bytes,
    );
    project.plugin(&["deploy", &canary, "--canary=5"]);

    assert_eq!(project.export(&[])["jobs"], json!(["own"]));
    let exported = project.exported_file(&[]);
    project.apply(0, &exported, &COMPARE);
    project.apply(0, &format!("group = 'red'\n{exported}"), &DEPLOY);
    let shown = project.plugin(&["show", "own"]);
    assert_eq!(shown["candidate"]["record"]["version"], "3.0.0");
    assert_eq!(shown["live"]["record"]["version"], "1.0.0");
}
