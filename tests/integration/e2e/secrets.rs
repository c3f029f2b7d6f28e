//! What a live tick gets: named secrets, unpredictable random numbers, and no other job's keys.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::LazyLock;

use aedile_engine::wit::ErrorKind;
use aedile_tests_admin::Client;
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::plugin_cli::{PluginCli, c_plugin};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

/// Every secret in these tests contains this, and no output may.
const MARK: &str = "swordfish";
const GRANTS: &str = "state,commands.put-kv,labeled-metrics.count,run.input,secrets.get";
const STAND_IN: &str = "18 <dry-run-secret-key>";

static MODULE: LazyLock<Vec<u8>> = LazyLock::new(|| build(json!({"name": "job"})));

fn build(mut manifest: Value) -> Vec<u8> {
    manifest["version"] = json!("0.1.0");
    manifest["grants"] = GRANTS.split(',').collect();
    manifest["schedule"] = json!({"interval": "1h"});
    c_plugin(&manifest, include_str!("secrets.c"))
}

/// The summary of a tick whose call has failed.
fn error(kind: ErrorKind) -> String {
    format!("error {}", kind as u8)
}

/// A cluster whose nodes and commands share a configuration directory.
struct Site {
    cli: PluginCli,
    storage: String,
}

impl Site {
    async fn new() -> Self {
        let cli = PluginCli::new(Kind::Sqlite).await;
        let site = Self {
            storage: cli.env.storage(),
            cli,
        };
        site.write("key", "\u{feff}swordfish-1\r\n");
        site.configure(
            "key = { file = 'DIR/key', plugins = ['job'] }
            other = { file = 'DIR/key', plugins = ['job.*'] }",
        );
        site
    }

    async fn with_module() -> Self {
        let site = Self::new().await;
        site.write("job.wasm", &*MODULE);
        site
    }

    fn dir(&self) -> &str {
        self.cli.env.dir().to_str().unwrap()
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        self.cli.file(name, contents.as_ref());
    }

    fn configure(&self, secrets: &str) {
        self.write(
            "aedile.toml",
            format!("[secrets]\n{secrets}").replace("DIR", self.dir()),
        );
    }

    fn variables(&self) -> [(&str, &str); 3] {
        [
            ("AEDILE_META_URL", self.cli.env.url()),
            ("AEDILE_STORAGE", &self.storage),
            ("CONFIGURATION_DIRECTORY", self.dir()),
        ]
    }

    async fn node(&self, name: &str) -> Node {
        let node = Node::start_with(name, self.cli.env.dir(), &[], &self.variables());
        Client::of(&node).await.until_leader().await;
        node
    }

    /// The JSON output of a command, if any.
    #[track_caller]
    fn json(&self, code: i32, line: &str) -> Value {
        let line = format!("{line} --json")
            .replace("GRANTS", GRANTS)
            .replace("DIR", self.dir());
        let output = binary::run_with(
            &line.split_whitespace().collect::<Vec<_>>(),
            &self.variables(),
        );
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        assert!(!format!("{output:?}").contains(MARK), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    /// Asserts that a run with this input has `text` in its result.
    #[track_caller]
    fn run(&self, code: i32, input: &str, text: &str) {
        let run = self.json(code, &format!("plugin run job --input \"{input}\" --wait"));
        assert!(run.to_string().contains(text), "{text} is not in {run}");
    }

    /// The states of the findings of `check` on a topic.
    fn findings(&self, topic: &str) -> Vec<Value> {
        let report = self.json(0, "check");
        let items = report["items"].as_array().unwrap().iter();
        let found = items.filter(|item| item["what"] == topic);
        found.map(|item| item["state"].clone()).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_is_rotated_and_revoked_without_a_restart_and_never_shown() {
    let site = Site::with_module().await;
    let mut node = site.node("a").await;
    site.json(0, "plugin deploy DIR/job.wasm --grant GRANTS --wait");
    site.run(0, "save", "11 <***>");
    site.run(0, "try-other", &error(ErrorKind::NotConfigured));

    site.write("key", "second\nswordfish!\n");
    site.run(0, "read", "17 <***>");
    site.run(0, "recall", "11 <***>");
    site.write("key", "");
    site.run(6, "reject", "17 <***>");
    fs::remove_file(site.cli.env.dir().join("key")).unwrap();
    site.run(0, "try", &error(ErrorKind::Unavailable));

    let reload = async |count: usize, secrets: &str| {
        site.configure(secrets);
        let reloads = || node.log().matches("reloaded http-allow").count();
        until("a reload", BOUND, async || {
            (reloads() >= count).then_some(())
        })
        .await;
    };
    site.write("credentials", "KEY=third:swordfish");
    reload(1, "key = { env = 'KEY', plugins = 'another' }").await;
    site.run(0, "try", &error(ErrorKind::NotConfigured));
    reload(2, "key = { env = 'KEY', plugins = 'job' }").await;
    site.run(0, "recall", "11 <***>");
    site.configure("key = { env = '$swordfish', plugins = 'job' }");
    logged(&node, "because the configuration is invalid").await;
    site.run(0, "save", "15 <***>");

    let metrics = Client::of(&node)
        .await
        .ask("GET", "/metrics", &[], None)
        .await
        .body;
    assert!(
        metrics.contains(r#"key="***""#) && !metrics.contains(MARK),
        "{metrics}"
    );
    assert_eq!(node.stop(), Some(0));

    // The next leader masks a value that it has never given to the plugin.
    site.configure("key = { env = 'KEY', plugins = 'job' }");
    let next = site.node("b").await;
    site.run(0, "recall", "15 <***>");
    site.run(6, "trap", "15 <***>");
    for command in ["runs", "plugin logs job", "plugin show job", "status"] {
        site.json(0, command);
    }
    assert!(!(node.log() + &next.log()).contains(MARK));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_runs_get_a_stand_in_and_deploys_name_the_nodes_without_the_secret() {
    let site = Site::with_module().await;
    let node = site.node("a").await;
    let deploy = "plugin deploy DIR/job.wasm --grant GRANTS";
    let report = site.json(0, &format!("{deploy} --wait"));
    let preview = site.json(0, &format!("{deploy} --every 2h --dry-run"));
    assert!(preview.to_string().contains(STAND_IN), "{preview}");
    assert_eq!(report["not_exercised"][0]["source"], "secrets");
    assert!(site.json(0, "plan").to_string().contains(STAND_IN));
    let tested = site.json(0, "plugin test DIR/job.wasm");
    assert_eq!(tested["output"][0]["text"], STAND_IN);

    site.write(
        "next.wasm",
        build(json!({"name": "job", "description": "next"})),
    );
    site.json(0, "plugin deploy DIR/next.wasm --canary 1 --wait");
    logged(&node, STAND_IN).await;

    let warns = |report: &Value| report["notes"].to_string().contains("[secrets.NAME]");
    assert!(!warns(&report), "{report}");
    site.write("dice.wasm", build(json!({"name": "dice"})));
    assert!(warns(
        &site.json(0, "plugin deploy DIR/dice.wasm --dry-run")
    ));

    // This instance has a secret, but not the one that it asks for.
    let grants = Value::from_iter(GRANTS.split(','));
    site.write(
        "jobs.toml",
        format!("[[job]]\nname = 'job.eu'\nmodule = 'job.wasm'\ngrants = {grants}"),
    );
    site.json(6, "apply DIR/jobs.toml --dry-run");
    site.configure("key = { file = 'DIR/missing', plugins = 'job.*' }");
    site.json(0, "apply DIR/jobs.toml --dry-run");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_masks_values_of_its_own() {
    let site = Site::with_module().await;
    let test = "plugin test DIR/job.wasm --test-secrets DIR/values.json";
    site.write("values.json", r#"{"key": "a test's swordfish\n"}"#);
    let report = site.json(0, test);
    assert_eq!(report["output"][0]["text"], "18 <***>");
    assert_eq!(report["not_exercised"], json!([]));
    let retried = site.json(6, &format!("{test} --input \"retry\""));
    assert!(retried["failure"].as_str().unwrap().contains("18 <***>"));
    for invalid in [
        r#""swordfish""#,
        r#"{"swordfish!": ""}"#,
        r#"{"key": 1}"#,
        "",
    ] {
        site.write("values.json", invalid);
        site.json(2, test);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_warns_of_unusable_values_and_refuses_invalid_entries() {
    let site = Site::new().await;
    assert_eq!(site.findings("secrets"), ["ok", "ok"]);
    let long = MARK.repeat(2000);
    for value in [
        b" \n".as_slice(),
        b"short",
        b"swordfish\xff",
        b"swordfish\0",
        long.as_bytes(),
    ] {
        site.write("key", value);
        assert_eq!(site.findings("secrets"), ["warn", "warn"]);
    }
    for source in ["file = 'swordfish'", "file = 'DIR'", "env = 'swordfish'"] {
        site.configure(&format!("key = {{ {source}, plugins = 'job' }}"));
        assert_eq!(site.findings("secrets"), ["warn"], "{source}");
    }
    for invalid in [
        "key = 'swordfish'",
        "key = { value = 'swordfish' }",
        "key = { env = '$swordfish' }",
        "key = { file = '' }",
        "key = { file = 'swordfish', env = 'swordfish' }",
        "key = { file = 'key', plugins = 'swordfish!' }",
        "API_KEY = { file = 'key' }",
    ] {
        site.configure(invalid);
        site.json(2, "check");
    }

    site.configure("api-key = { plugins = 'job' }");
    assert!(site.findings("configuration").contains(&json!("warn")));
    site.write(
        "credentials",
        "AEDILE_SECRETS_API_KEY_ENV=KEY\nKEY=swordfish",
    );
    assert!(!site.findings("configuration").contains(&json!("warn")));
    assert_eq!(site.findings("secrets"), ["ok"]);
}

/// How many different numbers a module draws in three live ticks that have the same seed.
async fn distinct_draws(manifest: Value) -> usize {
    let site = Site::new().await;
    site.write("dice.wasm", build(manifest));
    let dry_run = || {
        site.json(0, "plugin test DIR/dice.wasm")["output"][0]["text"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    assert_eq!(dry_run(), dry_run());

    site.json(
        0,
        "plugin deploy DIR/dice.wasm --grant GRANTS --every 100ms",
    );
    let node = site.node("a").await;
    let (distinct, _) = until("three ticks with one seed", BOUND, async || {
        let log = node.log();
        let mut by_seed = BTreeMap::<&str, Vec<&str>>::new();
        for draw in log
            .split("drew ")
            .skip(1)
            .filter(|draw| draw.contains('\n'))
        {
            let mut numbers = draw.split(|c: char| !c.is_ascii_digit());
            by_seed
                .entry(numbers.next()?)
                .or_default()
                .extend(numbers.next());
        }
        let draws = by_seed.values().find_map(|draws| draws.get(..3))?;
        Some(BTreeSet::from_iter(draws).len())
    })
    .await;
    distinct
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_numbers_never_repeat_whatever_the_manifest_says() {
    assert_eq!(distinct_draws(json!({"name": "dice"})).await, 3);
    let manifest = json!({"name": "dice", "randomness": "repeatable"});
    assert_eq!(distinct_draws(manifest).await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_of_another_job_need_a_grant() {
    let site = Site::with_module().await;
    let _node = site.node("a").await;
    site.json(0, "plugin deploy DIR/job.wasm --grant GRANTS --wait");
    site.json(0, "plugin keys set job own mine");
    site.json(0, "plugin keys set cleaner theirs yours");
    site.run(0, "get:aedile/kv/job/own", "[mine]");
    site.run(0, "scan:aedile/kv/", "[mine]");
    for input in [
        "get:aedile/kv/cleaner/theirs",
        "get:aedile/kv/cleaner/unset",
        "scan:aedile/kv/cleaner/t",
    ] {
        site.run(6, input, "state.read:aedile/kv/cleaner/");
    }
    site.run(6, "scan:aedile/plugin/", "state.read:aedile/plugin/");

    site.json(2, "plugin grant job state.read");
    site.json(0, "plugin grant job state.read:aedile/kv/cleaner/ --wait");
    site.run(0, "get:aedile/kv/cleaner/theirs", "[yours]");
    site.run(0, "scan:aedile/kv/", "[yoursmine]");
    let next = json!({"name": "job", "description": "next"});
    site.write("next.wasm", build(next));
    site.json(0, "plugin deploy DIR/next.wasm --canary 1 --wait");
    site.run(0, "get:aedile/kv/cleaner/theirs", "[yours]");
    site.json(0, "plugin revoke job state.read --wait");
    site.run(6, "get:aedile/kv/cleaner/theirs", "state.read");
}
