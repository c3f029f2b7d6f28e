//! A plugin's life cycle: rollbacks under `--wait`, schedules across leaders, and pruning.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_log::RunRecord;
use aedile_runtime::control::{self, Action, WriteOutcome};
use aedile_runtime::{PluginStatus, Role};
use aedile_state::Command;
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::nodes::key;
use aedile_tests_support::operator::{Module, Operator};
use aedile_tests_support::wait::until;
use serde_json::Value;

/// Code that ends a tick with the reason `no luck`, and the text to expect for it.
const TRAP: (&str, &str) = ("(unreachable)", "unreachable");
const REJECT: (&str, &str) = ("(return (i32.const 64))", "no luck");
const RETRY: (&str, &str) = ("(return (i32.const 128))", "5 retries in a row: no luck");
const EXCEPTION: (&str, &str) = (
    "(call $log (i32.const 3) (i32.const 0) (i32.const 23)) (return (i32.const 128))",
    "uncaught exception: no luck: run@job.js:7:3",
);

/// The plugin `job`. It runs `code` only under a lease, so it passes a deploy's dry run.
fn job(version: &str, code: &str) -> Module {
    let text = format!(
        r#"(import "aedile:maintenance/job@0.1.0" "epoch" (func $epoch (result i64)))
(import "aedile:maintenance/logging@0.1.0" "log" (func $log (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "no luck: run@job.js:7:3")
(data (i32.const 64) "\01") (data (i32.const 72) "\01") (data (i32.const 84) "\07")
(data (i32.const 128) "\01") (data (i32.const 156) "\07")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (if (i64.ne (call $epoch) (i64.const 0)) (then {code}))
    (i32.const 1024))"#
    );
    Module::of("job", version, &[], &text)
}

struct Fixture {
    operator: Operator,
    env: Environment,
}

impl Fixture {
    async fn new() -> Self {
        let env = Environment::new(Kind::Sqlite, 4, 0).await;
        std::fs::create_dir(env.dir().join("plugins")).unwrap();
        let operator = Operator::new(&env).await;
        Self { operator, env }
    }

    /// Starts a node and waits until it reports that it leads.
    async fn leader(&self, name: &str, more: &[&str]) -> Node {
        let dir = self.env.dir().join("plugins");
        let args = ["--heartbeat", "1s", "--plugin-dir", dir.to_str().unwrap()];
        let node = self.env.node(name, &[&args[..], more].concat());
        self.operator
            .any("it leads", |status| {
                status.node == name && status.role == Role::Holder
            })
            .await;
        node
    }

    fn plugin(&self, code: i32, args: &str) -> Value {
        let args = format!("plugin {args} --json");
        let storage = self.env.storage();
        let place = [
            ("AEDILE_META_URL", self.env.url()),
            ("AEDILE_STORAGE", &storage),
        ];
        binary::json_with(code, &Vec::from_iter(args.split_whitespace()), &place)
    }

    /// Deploys with a bare `--wait`, and returns the verdict.
    fn deploy(&self, code: i32, module: &Module, flags: &str) -> Value {
        let path = self.env.dir().join("job.wasm");
        std::fs::write(&path, &module.bytes).unwrap();
        self.plugin(code, &format!("deploy --wait {} {flags}", path.display()))["verdict"].take()
    }

    fn install(&self, module: &Module, schedule: &str) -> std::path::PathBuf {
        let path = self.env.dir().join(format!("plugins/{}.wasm", module.name));
        let settings = format!("grants = {:?}\n[schedule]\n{schedule}", module.grants);
        std::fs::write(path.with_extension("toml"), settings).unwrap();
        std::fs::write(&path, &module.bytes).unwrap();
        path
    }

    async fn status(
        &self,
        node: &str,
        name: &str,
        ready: impl Fn(&PluginStatus) -> bool,
    ) -> PluginStatus {
        self.operator
            .all(&[node], name, "its status", ready)
            .await
            .remove(0)
    }

    async fn put(&self, key: &str, value: String) {
        let (key, value) = (key.to_owned(), value.into_bytes());
        let put = vec![Command::PutKv { key, value }];
        self.operator.log().propose(put).await.unwrap();
    }

    async fn get(&self, key: &str) -> Option<String> {
        let view = self.operator.log().catch_up(BOUND).await.unwrap();
        Some(String::from_utf8(view.state.kv_get(key)?.to_vec()).unwrap())
    }

    fn assert_rolled_back(&self, (code, reason): (&str, &str), flags: &str) {
        let verdict = self.deploy(6, &job("2.0.0", code), flags);
        assert_eq!(verdict["state"], "rolled-back", "{verdict}");
        assert!(
            verdict["detail"].as_str().unwrap().contains(reason),
            "{verdict}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_reports_the_rollback_of_a_failing_revision() {
    let fixture = Fixture::new().await;
    let _node = fixture.leader("a", &[]).await;
    assert_eq!(
        fixture.deploy(0, &job("1.0.0", ""), "--every 24h")["state"],
        "accepted"
    );
    for failure in [REJECT, EXCEPTION] {
        fixture.assert_rolled_back(failure, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_failure_ends_a_canary_without_waiting_for_the_schedule() {
    let fixture = Fixture::new().await;
    let _node = fixture.leader("a", &[]).await;
    assert_eq!(
        fixture.deploy(0, &job("1.0.0", ""), "--on-demand")["state"],
        "undecided"
    );
    for failure in [TRAP, REJECT, EXCEPTION, RETRY] {
        fixture.assert_rolled_back(failure, "--canary 3");
    }
    let retried = |run: &RunRecord| run.summary.contains("will be retried: no luck");
    assert_eq!(fixture.operator.run("a retry", retried).await.plugin, "job");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_can_replace_a_version_that_is_backing_off() {
    let fixture = Fixture::new().await;
    let _node = fixture.leader("a", &["--roll-back-after", "0"]).await;
    fixture
        .operator
        .deploy(&job("1.0.0", REJECT.0), |_| {})
        .await;
    fixture.status("a", "job", |job| job.failures > 0).await;
    assert_eq!(
        fixture.plugin(6, "enable job --wait 1ms")["verdict"]["state"],
        "failing"
    );
    assert_eq!(
        fixture.deploy(0, &job("2.0.0", ""), "--canary 3")["state"],
        "accepted"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn single_pass_runs_a_plugin_that_is_not_due() {
    let fixture = Fixture::new().await;
    fixture.install(
        &Module::noter("daily", "1.0.0", "ran", "1"),
        "interval = '24h'",
    );
    let mut node = fixture.leader("a", &["--enable", "orphans"]).await;
    for name in ["daily", "orphans"] {
        fixture
            .operator
            .key(&format!("aedile/plugin-interval/{name}"), true)
            .await;
    }
    assert_eq!(node.stop(), Some(0));

    fixture.put(&key("daily", "ran"), "0".to_owned()).await;
    let env = &fixture.env;
    let (storage, dir) = (env.storage(), env.dir().join("plugins"));
    let pass = ["run", "--until-idle", "--plugin-dir", dir.to_str().unwrap()];
    binary::run_for(
        0,
        &[pass, ["--meta-url", env.url(), "--storage", &storage]].concat(),
    );
    assert_eq!(fixture.get(&key("daily", "ran")).await.unwrap(), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_replaced_with_equal_size_and_mtime_runs_on_request() {
    let fixture = Fixture::new().await;
    let [old, new] = ["old", "new"].map(|value| Module::noter("job", "1.0.0", "ran", value));
    assert_eq!(old.bytes.len(), new.bytes.len());
    let path = fixture.install(&old, "on-demand = true");
    let _node = fixture.leader("a", &[]).await;
    let modified = path.metadata().unwrap().modified().unwrap();
    std::fs::write(&path, &new.bytes).unwrap();
    std::fs::File::open(&path)
        .unwrap()
        .set_modified(modified)
        .unwrap();
    fixture
        .status("a", "job", |job| job.digest == new.digest())
        .await;
    fixture.plugin(0, "run job");
    let ran = until("a tick", BOUND, async || {
        fixture.get(&key("job", "ran")).await
    })
    .await;
    assert_eq!(ran.0, "new");
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_keeps_the_rollback_target_and_never_reuses_a_number() {
    let fixture = Fixture::new().await;
    let (operator, module) = (&fixture.operator, job("1.0.0", ""));
    operator.deploy(&module, |_| {}).await;
    let stale = operator.newest("job").await.unwrap().record;
    for ms in 102..=120 {
        operator
            .revise("job", Action::Set, |job| {
                job.schedule.interval_ms = Some(ms)
            })
            .await;
    }
    fixture
        .put("aedile/plugin-good/job/0000000015", "1".to_owned())
        .await;
    let prune = |flags: &str| {
        let pruned = fixture.plugin(0, &format!("prune job {flags}"));
        ["revisions", "first"].map(|field| pruned[field].as_u64().unwrap())
    };
    assert_eq!(prune("--dry-run"), [10, 11]);
    assert_eq!(prune("--keep-last 1"), [14, 15]);
    assert_eq!(prune(""), [0, 15]);
    for previous in [0, 1, 14] {
        let outcome = control::write(operator.log(), "job", previous, stale.clone()).await;
        assert!(
            matches!(outcome, Ok(WriteOutcome::Lost { .. })),
            "{outcome:?}"
        );
    }

    fixture.plugin(0, "remove job");
    assert_eq!(prune(""), [6, 21]);
    let view = operator.log().catch_up(BOUND).await.unwrap();
    let keys: Vec<_> = view
        .state
        .kv_scan("aedile/plugin", None)
        .map(|(key, _)| key)
        .collect();
    assert_eq!(
        keys,
        [
            "aedile/plugin-pruned/job/0000000021",
            "aedile/plugin/job/rev/0000000021"
        ]
    );
    fixture.plugin(0, "diff job");
    assert_eq!(operator.deploy(&module, |_| {}).await, 22);
    let _node = fixture.leader("a", &[]).await;
    operator
        .key("aedile/plugin-good/job/0000000022", true)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cron_records_its_start_and_ignores_a_run_in_the_future() {
    let fixture = Fixture::new().await;
    let noter = |name| Module::noter(name, "1.0.0", "ran", "1");
    fixture.install(&noter("new"), "cron = '0 0 29 2 *'");
    fixture.install(&noter("missed"), "cron = '0 0 29 2 *'");
    fixture.install(&noter("future"), "cron = '* * * * * *'");
    fixture
        .put("aedile/plugin-cron/missed", "0".to_owned())
        .await;
    fixture
        .put(
            "aedile/plugin-cron/future",
            (aedile_tests_support::wait::clock().unix().0 * 2).to_string(),
        )
        .await;
    let _node = fixture.leader("a", &[]).await;
    for key in [
        "aedile/plugin-cron/new",
        &key("missed", "ran"),
        &key("future", "ran"),
    ] {
        fixture.operator.key(key, true).await;
    }
    assert_eq!(fixture.get(&key("new", "ran")).await, None);
}
