//! Libraries behave in a plugin on a real node as they do elsewhere.
//!
//! A guest's input is `random`, `health`, `native`, or the origin that serves `table.toml`.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use aedile_tests_examples::{Language, Toolchain, build, root};
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::site::{Site, aedile};

const GUEST: &str = "tests/examples/guests/libraries";
const KEY: &str = "k3y+of/a=job";
/// The whole table runs in one tick.
const SETTINGS: &str = r#"
    grants = ["http.send", "run.input", "bucket.put", "secrets.get", "health.jobs"]
    limits = { cpu = "2m", wall = "10m" }"#;

struct Services {
    process: Child,
    origins: Value,
    key: NamedTempFile,
}

impl Services {
    fn start() -> Self {
        let mut command = Command::new(Toolchain::python());
        command.arg(root().join(GUEST).join("server.py")).arg(KEY);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let line = BufReader::new(process.stdout.take().unwrap())
            .lines()
            .next();
        let origins = line.unwrap().unwrap().parse().unwrap();
        let key = NamedTempFile::new().unwrap();
        fs::write(&key, KEY).unwrap();
        Self {
            process,
            origins,
            key,
        }
    }

    fn origin(&self, name: &str) -> &str {
        self.origins[name].as_str().unwrap()
    }

    fn node_settings(&self) -> String {
        let key = self.key.path().display();
        let mut listed =
            ["SECRET", "A", "B", "DOWN"].map(|name| format!("libraries={}", self.origin(name)));
        listed[0] += &format!(" X-Key=file:{key}");
        format!("http-allow = {listed:?}\n[secrets.key]\nfile = '{key}'\nplugins = ['libraries']")
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        // Waiting closes its input, which ends it.
        let _ = self.process.wait();
    }
}

fn json_of(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// How a row's outcome in the plugin departs from the table.
fn fault(row: &Value, real: &Value) -> Option<String> {
    let (name, result, warnings) = (&row["name"], &row["result"], &row["warnings"]);
    if let Some(crash) = row.get("crash").or(real.get("crash")) {
        return Some(format!("{name} crashed: {crash}"));
    }
    let real = &real["result"];
    let expected = row.get("plugin").unwrap_or(real);
    let has_warned = *warnings != json!([]);
    if result != expected {
        Some(format!("{name} gives\n{result}\ninstead of\n{expected}"))
    } else if row.get("plugin") == Some(real) {
        Some(format!("{name} does not differ from the real library"))
    } else {
        (has_warned != row.get("warns").is_some()).then(|| format!("{name} warns {warnings}"))
    }
}

fn check_table(site: &Site, origin: &str, real: &mut Command) {
    real.current_dir(root().join(GUEST)).env("no_proxy", "*");
    let real = json_of(real.args([origin, KEY]));
    site.request(0, origin);
    let file = "aedile-data/store/aedile/data/libraries/results.json";
    let results = fs::read(site.folder.path().join(file)).unwrap();
    let rows: Vec<Value> = serde_json::from_slice(&results).unwrap();
    let real = real.as_array().unwrap();
    assert!(!rows.is_empty() && rows.len() == real.len());
    let faults = rows
        .iter()
        .zip(real)
        .filter_map(|(row, real)| fault(row, real));
    let faults = Vec::from_iter(faults).join("\n\n");
    assert!(faults.is_empty(), "{faults}");
}

fn check_randomness(site: &Site) {
    let live = || site.request(0, "random")["run"]["summary"].to_string();
    let (first, second) = (live(), live());
    for (one, other) in first.split(' ').zip(second.split(' ')) {
        assert_ne!(one, other);
    }
    let test = [
        "plugin",
        "test",
        "module.wasm",
        "--json",
        "--input",
        "\"random\"",
    ];
    let dry = || json_of(&mut aedile(site.folder.path(), &test))["ticks"][0]["text"].to_string();
    let repeatable = dry();
    assert_eq!(repeatable.split(' ').count(), first.split(' ').count());
    assert_eq!(repeatable, dry());
}

async fn check(language: Language, real: &mut Command) -> Site {
    let (module, services) = (build(language, GUEST, "libraries"), Services::start());
    let site = Site::start("libraries", &module, &services.node_settings()).await;
    fs::write(site.folder.path().join("module.toml"), SETTINGS).unwrap();
    site.command(0, &["deploy", "module.wasm", "--settings", "module.toml"]);
    check_table(&site, services.origin("A"), real);
    check_randomness(&site);
    assert_contains(
        &site.request(0, "health")["run"]["summary"].to_string(),
        "libraries",
    );
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn javascript() {
    check(Language::JavaScript, Command::new("node").arg("rows.mjs")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn python() {
    let site = check(
        Language::Python,
        Command::new(Toolchain::python()).arg("rows.py"),
    )
    .await;
    assert_contains(
        &site.request(6, "native").to_string(),
        "_lzma needs compiled",
    );
}
