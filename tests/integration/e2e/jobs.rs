//! Typical jobs through `plugin test`, preflights, canaries and instances.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::sync::LazyLock;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::plugin_cli::c_plugin;
use aedile_tests_support::record_server::{Fault, RecordServer};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

pub(crate) const GRANTS: &str = "state,commands.put-kv,commands.trim-stream,records.read,records.append:/,\
                      streams.delete-at,http.send,bucket.put";

pub(crate) static MODULE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let grants: Vec<_> = GRANTS
        .split(',')
        .map(|grant| grant.trim_end_matches(":/"))
        .collect();
    let manifest = json!({"name": "job", "version": "0.1.0", "grants": grants, "schedule": {"interval": "1h"}});
    c_plugin(&manifest, include_str!("jobs.c"))
});

struct Author {
    server: RecordServer,
    /// The polled service, which no test may reach.
    feed: Api,
    dir: TempDir,
}

impl Author {
    async fn start() -> Self {
        let author = Self {
            server: RecordServer::start().await,
            feed: Api::start(),
            dir: tempfile::tempdir().unwrap(),
        };
        author.write("job.wasm", &*MODULE);
        author
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.dir.path().join(name), contents).unwrap();
    }

    fn variables(&self) -> [(&str, &str); 3] {
        [
            ("AEDILE_META_URL", &self.server.meta_url),
            ("AEDILE_STORAGE", &self.server.storage),
            ("AEDILE_PICOMQ_URL", &self.server.url),
        ]
    }

    /// Waits for the node to lead, because `--wait` does not wait for a node that has not started.
    async fn node(&self) -> Node {
        let allow = format!("--http-allow=job={}", self.feed.url());
        let node = Node::start_with("a", self.dir.path(), &[&allow], &self.variables());
        let leads = async || {
            let status = binary::run_with(&["status", "--json"], &self.variables());
            let status: Value = serde_json::from_slice(&status.stdout).ok()?;
            (status["nodes"][0]["role"] == "holder").then_some(())
        };
        until("the leader's heartbeat", BOUND, leads).await;
        node
    }

    /// The JSON output of `aedile plugin …`, if any.
    #[track_caller]
    fn plugin(&self, code: i32, line: &str) -> Value {
        let line =
            format!("plugin {line} --json").replace("DIR", self.dir.path().to_str().unwrap());
        let output = binary::run_with(
            &line.split_whitespace().collect::<Vec<_>>(),
            &self.variables(),
        );
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap_or_default()
    }

    #[track_caller]
    fn job(&self, code: i32, command: &str, job: &str) -> Value {
        let config = json!({"job": job, "url": format!("{}/feed", self.feed.url())});
        self.plugin(
            code,
            &format!("{command} --grant {GRANTS} --plugin-config {config} DIR/job.wasm"),
        )
    }
}

fn column(list: &Value, field: &str) -> Value {
    list.as_array()
        .unwrap()
        .iter()
        .map(|item| item[field].clone())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poller_is_tested_on_scripted_responses() {
    let author = Author::start().await;
    assert_eq!(author.job(0, "check", "poll")["ok"], true);
    let report = author.job(6, "test", "poll");
    assert_eq!(report["not_exercised"][0]["failure"], "empty");
    assert_eq!(
        report["output"],
        json!([{"tick": 1, "level": "info", "text": "got 0 bytes"}])
    );

    let url = format!("{}/feed", author.feed.url());
    let lines = [
        json!({"url": url, "body": [1]}),
        json!({"url": url, "body": [1]}),
        json!({"url": url, "error": "timeout"}),
        json!({"url": url, "body": [1, 2]}),
    ];
    author.write("responses", lines.map(|line| line.to_string()).join("\n"));
    let test = "test --responses DIR/responses";
    let report = author.job(0, test, "poll");
    assert_eq!(
        column(&report["ticks"], "outcome"),
        json!(["done", "done", "retry", "done", "done"])
    );
    assert_eq!(report["output"][2]["text"], "got 5 bytes");
    assert_eq!(report["ticks"][0]["unseen"], json!([]));
    assert_eq!(report["not_exercised"], json!([]));
    let bench = "bench --runs 2 --responses DIR/responses";
    assert_eq!(author.job(0, bench, "poll")["outcome"], "done");
    let unscripted = author.job(6, "bench --runs 2", "poll");
    assert_eq!(unscripted["not_exercised"][0]["failure"], "empty");

    author.write("responses", json!({"url": author.feed.url()}).to_string());
    assert_eq!(
        author.job(6, test, "poll")["unscripted_requests"],
        json!([format!("GET {url}")])
    );
    author.write("responses", "{}");
    author.job(2, test, "poll");
    author.feed.assert_idle();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_always_has_work_still_gets_its_idempotency_checks() {
    let author = Author::start().await;
    author.job(0, "check", "heartbeat");
    author.job(6, "test", "heartbeat");
    for job in ["heartbeat", "count"] {
        let report = author.job(0, "test --ticks 3", job);
        assert_eq!(report["ticks"].as_array().unwrap().len(), 3);
        assert_eq!(report["tried"], 19);
    }
    let report = author.job(6, "test --ticks 3", "two-counters");
    assert_eq!(report["failure"], Value::Null);
    assert_eq!(report["divergences"][0]["at"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_streams_of_a_test_are_trimmed_deleted_and_created_again() {
    let author = Author::start().await;
    author.write("records", "{\"stream\": \"/in\", \"body\": 1}\n".repeat(10));
    let test = "test --records DIR/records";
    let commands = |job| column(&author.job(0, test, job)["commands"], "command");
    let read = "ReadRecords";
    assert_eq!(commands("trim"), json!([read, "TrimStream", read]));
    assert_eq!(
        commands("empty"),
        json!([read, "DeleteNamedStream", "CreateNamedStream", read, read])
    );
    assert_eq!(
        author.job(6, test, "trim-too-far")["ticks"][0]["outcome"],
        "reject"
    );
    assert!(author.server.contents().requests.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invented_response_fails_a_canary_only_if_the_live_version_accepts_it() {
    let author = Author::start().await;
    let _node = author.node().await;
    let deploy = "deploy --on-demand --wait 2m";
    let report = author.job(0, deploy, "poll");
    assert_eq!(report["not_exercised"][0]["source"], "http");
    assert_eq!(report["not_exercised"][0]["failure"], "empty");

    let canary = format!("{deploy} --canary 1 --limit commands=99");
    let verdict = author.job(0, &canary, "poll")["verdict"].take();
    assert_eq!(verdict["state"], "awaits-promotion");
    let runs = |words: &[&str]| -> Value {
        let output = binary::run_with(&[words, &["--json"]].concat(), &author.variables());
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let (entry, _) = until("the canary's entry", BOUND, async || {
        runs(&["runs", "--plugin=job"])["runs"].get(0).cloned()
    })
    .await;
    let gaps = runs(&["runs", "show", &entry["id"].to_string()])["detail"]["not_exercised"].take();
    assert_eq!(column(&gaps, "source"), json!(["records", "http"]));
    assert_eq!(column(&gaps, "failure"), json!([null, "empty"]));

    let lenient = author.job(0, deploy, "lenient-poll");
    assert_eq!(lenient["preflight"]["unseen"], json!(["http"]));
    assert_eq!(
        author.job(6, &canary, "poll")["verdict"]["state"],
        "rolled-back"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn force_skips_only_the_first_tick() {
    let author = Author::start().await;
    author.job(6, "deploy", "failing");
    author.plugin(
        6,
        r#"deploy DIR/job.wasm --force --plugin-config {"jbo":1}"#,
    );
    let ungranted = author.plugin(0, "deploy DIR/job.wasm --force --dry-run");
    assert!(
        ungranted["needs_approval"]
            .as_array()
            .unwrap()
            .contains(&json!("http.send"))
    );
    assert_eq!(author.job(0, "deploy --force", "failing")["revision"], 1);
    let interpreter = [&MODULE[..], b"\0\x13\x12aedile:development"].concat();
    author.write("job.wasm", interpreter);
    author.job(0, "test --ticks 1", "count");
    author.job(6, "deploy --force", "count");
    author.write("job.wasm", "no module");
    author.job(6, "deploy --force", "count");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_in_the_write_ahead_log_and_an_append_during_a_move_are_retried() {
    let author = Author::start().await;
    author.server.create("/in", 10, None).await;
    let first_outcome = |job: &str| {
        author.job(0, &format!("deploy --force --instance {job}"), job);
        let only = format!("--only=job.{job}");
        binary::run_with(&["run", "--until-idle", &only], &author.variables());
        author.plugin(0, &format!("logs job.{job}"))["runs"][0]["outcome"].take()
    };
    assert_eq!(first_outcome("trim"), "retry");
    assert_eq!(first_outcome("trim-too-far"), "reject");
    author
        .server
        .contents()
        .faults
        .push_back(Fault::Refused(409));
    assert_eq!(first_outcome("heartbeat"), "retry");

    // The preflight of a rollback reads those records too, and does not wait for their upload.
    author.job(0, "deploy --instance trim", "count");
    let rollback = author.plugin(0, "rollback job.trim --dry-run");
    assert_eq!(rollback["not_exercised"], Value::Null);
    assert_eq!(
        rollback["first_tick"]["commands"][2]["command"],
        "TrimStream"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_share_only_their_module() {
    let author = Author::start().await;
    let _node = author.node().await;
    let deploy = "deploy --on-demand --wait 2m";
    author.job(0, deploy, "count");
    assert_eq!(
        author.job(0, &format!("{deploy} --instance eu"), "count")["plugin"],
        "job.eu"
    );
    author.job(2, "deploy --instance other.eu", "count");
    for name in ["job.eu", "job", "job.eu"] {
        author.plugin(0, &format!("run {name} --wait 2m"));
    }
    let store = author.server.storage.split_once("file://").unwrap().1;
    for (name, count) in [("job", "1"), ("job.eu", "2")] {
        let output = binary::run_with(
            &["plugin", "keys", "get", name, "count"],
            &author.variables(),
        );
        assert_eq!(output.stdout.trim_ascii(), count.as_bytes());
        assert_eq!(
            fs::read(format!("{store}/aedile/data/{name}/file")).unwrap(),
            b"x"
        );
    }

    author.job(0, &format!("{deploy} --instance eu"), "poll");
    assert_eq!(
        author.plugin(6, "run job.eu --wait 2m")["run"]["outcome"],
        "reject"
    );
    author.plugin(0, "export job.eu DIR/bundle");
    assert_eq!(author.plugin(0, "import DIR/bundle")["plugin"], "job.eu");

    // A new module leaves an instance its own settings, whichever file is beside it.
    author.write("us.toml", "config.job = 'heartbeat'");
    author.write("job.toml", "config.job = 'count'");
    for flags in ["--settings DIR/us.toml", ""] {
        let report = author.plugin(0, &format!("deploy DIR/job.wasm --instance us {flags}"));
        assert_eq!(report["record"]["config"]["job"], "heartbeat");
    }
    author.plugin(0, "remove job --wait 2m");
    author.plugin(0, "rollback job.eu --to 1 --wait 2m");
    author.plugin(0, "run job.eu --wait 2m");
    author.feed.assert_idle();
}
