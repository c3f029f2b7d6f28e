//! The `aedile plugin` commands with three running nodes: each node applies a change, or is
//! reported with the reason.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, leader};
use aedile_tests_support::nodes::{NAMES, ThreeNodes, key};
use aedile_tests_support::operator::Module;
use aedile_tests_support::wait::until;
use aedile_tests_support::{binary, inspect};
use serde_json::{Value, json};

/// How long a command waits for the nodes: far longer than needed.
const WAIT: &str = "60s";

/// Runs `aedile plugin … --json` and returns its output.
fn plugin(env: &Environment, code: i32, args: &[&str]) -> Value {
    let storage = env.storage();
    let mut all = [&["plugin"], args, &["--json", "--meta-url", env.url()]].concat();
    if matches!(args[0], "deploy" | "set") {
        all.extend(["--storage", &storage]);
    }
    binary::json_for(code, &all)
}

fn file(env: &Environment, module: &Module) -> String {
    let path = env
        .dir()
        .join(format!("{}-{}.wasm", module.name, module.version));
    std::fs::write(&path, &module.bytes).unwrap();
    path.display().to_string()
}

/// The state of each node in a command's output.
fn nodes(report: &Value) -> Vec<(&str, &str)> {
    let nodes = report["nodes"].as_array().unwrap();
    nodes
        .iter()
        .map(|node| {
            let text = |key: &str| node[key].as_str().unwrap();
            (text("node"), text("state"))
        })
        .collect()
}

const ALL: [(&str, &str); 3] = [("a", "done"), ("b", "done"), ("c", "done")];

async fn value(env: &Environment, key: &str) -> Option<Vec<u8>> {
    let state = inspect::state(&mut env.raw().await).await;
    state.kv_get(key).map(<[u8]>::to_vec)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_returns_once_every_node_has_applied_the_change() {
    let three = ThreeNodes::start(Kind::Postgres).await;
    let env = &three.env;
    let one = Module::noter("night-watch", "1.0.0", "seen", "one");
    let two = Module::noter("night-watch", "2.0.0", "seen", "two");
    let wait = |args: &[&str]| plugin(env, 0, &[args, &["--wait", WAIT]].concat());
    let done = wait(&["deploy", &file(env, &one), "--grant", "commands.put-kv"]);
    assert_eq!(nodes(&done), ALL);
    let seen = key("night-watch", "seen");
    let is = async |expected: &[u8]| {
        let what = format!("{} is seen", String::from_utf8_lossy(expected));
        until(&what, BOUND, async || {
            (value(env, &seen).await.as_deref() == Some(expected)).then_some(())
        })
        .await;
    };
    is(b"one").await;
    let done = wait(&["deploy", &file(env, &two), "--why", "OPS-8"]);
    assert_eq!(
        (done["revision"].as_u64(), nodes(&done)),
        (Some(2), ALL.to_vec())
    );
    // adm-controller 531: success is reported only after every node has switched.
    for status in three
        .operator
        .all(&NAMES, "night-watch", "both agree", |_| true)
        .await
    {
        assert_eq!((status.revision, status.digest), (Some(2), two.digest()));
    }
    is(b"two").await;
    let shown = plugin(env, 0, &["show", "night-watch"]);
    assert_eq!(shown["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(shown["nodes"][0]["plugin"]["digest"], json!(two.digest()));
    let done = wait(&["rollback", "night-watch"]);
    assert_eq!(
        (done["record"]["of"].as_u64(), nodes(&done)),
        (Some(1), ALL.to_vec())
    );
    is(b"one").await;
    assert_eq!(nodes(&wait(&["disable", "night-watch"])), ALL);
    assert_eq!(nodes(&wait(&["enable", "night-watch"])), ALL);
    assert_eq!(nodes(&wait(&["remove", "night-watch"])), ALL);
    let listed = plugin(env, 0, &["list"]);
    let left = listed["nodes"].as_array().unwrap();
    assert!(
        left.iter().all(|plugin| plugin["name"] != "night-watch"),
        "{left:?}"
    );
    three.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_suggested_command_grants_the_missing_permissions() {
    let three = ThreeNodes::start(Kind::Sqlite).await;
    let env = &three.env;
    let module = Module::noter("night-watch", "1.0.0", "seen", "one");
    let report = plugin(env, 6, &["deploy", &file(env, &module), "--wait", WAIT]);
    assert_eq!(report["outcome"], "written");
    assert_eq!(report["needs_approval"], json!(["commands.put-kv"]));
    let states: Vec<_> = nodes(&report).into_iter().map(|(_, state)| state).collect();
    assert_eq!(states, ["refused"; 3]);
    let detail = report["nodes"][0]["detail"].as_str().unwrap();
    let command = detail.rsplit_once("aedile ").unwrap().1;
    let mut args: Vec<&str> = command.split_whitespace().skip(1).collect();
    args.extend(["--wait", WAIT]);
    assert_eq!(nodes(&plugin(env, 0, &args)), ALL);
    assert_eq!(
        value(env, "aedile/plugin/night-watch/rev/0000000003").await,
        None
    );
    three.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_demand_plugin_runs_on_request() {
    let three = ThreeNodes::start(Kind::Sqlite).await;
    let env = &three.env;
    let module = Module::noter("night-watch", "1.0.0", "seen", "one");
    let path = file(env, &module);
    let args = [
        "deploy",
        &path,
        "--grant",
        "commands.put-kv",
        "--on-demand",
        "--wait",
        WAIT,
    ];
    assert_eq!(nodes(&plugin(env, 0, &args)), ALL);
    let seen = key("night-watch", "seen");
    assert_eq!(value(env, &seen).await, None, "it ticked without a request");
    plugin(env, 0, &["run", "night-watch", "--who", "ann"]);
    until("the tick that was asked for", BOUND, async || {
        value(env, &seen).await.map(|_| ())
    })
    .await;
    three.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_used_in_a_plugin_directory_is_refused() {
    let env = Environment::new(Kind::Sqlite, 4, 0).await;
    let folder = env.dir().join("plugins");
    std::fs::create_dir(&folder).unwrap();
    let module = Module::of("night-watch", "1.0.0", &[], "(data (i32.const 0) \"idle\")");
    std::fs::write(folder.join("watch.wasm"), &module.bytes).unwrap();
    let path = folder.display().to_string();
    let mut node = env.node("rack-4", &["--plugin-dir", &path, "--heartbeat", "1s"]);
    let mut raw = env.raw().await;
    leader(&mut raw, &[&node], BOUND).await;
    let file = file(&env, &module);
    let storage = env.storage();
    let args = [
        "plugin",
        "deploy",
        &file,
        "--meta-url",
        env.url(),
        "--storage",
        &storage,
    ];
    until("the node reports its file", BOUND, async || {
        let dry = binary::run(&[&args[..], &["--dry-run"]].concat());
        (dry.status.code() != Some(0)).then_some(())
    })
    .await;
    let refused = binary::run(&args);
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{text}");
    for part in [
        "the name `night-watch` is taken",
        "rack-4",
        "watch.wasm",
        "nothing was written",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let state = inspect::state(&mut raw).await;
    assert_eq!(state.kv_scan("aedile/plugin/", None).count(), 0);
    assert!(!env.objects().join("aedile/modules").exists());
    assert_eq!(node.stop(), Some(0));
}

/// `--canary`: the new version is dry-run alongside the old one, then replaces it.
#[tokio::test(flavor = "multi_thread")]
async fn a_canary_is_promoted_automatically() {
    let three = ThreeNodes::start(Kind::Sqlite).await;
    let env = &three.env;
    let one = Module::noter("night-watch", "1.0.0", "seen", "one");
    let two = Module::noter("night-watch", "2.0.0", "seen", "two");
    let grant = ["--grant", "commands.put-kv", "--wait", WAIT];
    let path = file(env, &one);
    let first = [&["deploy", &path], &grant[..]].concat();
    assert_eq!(nodes(&plugin(env, 0, &first)), ALL);
    let done = plugin(env, 0, &["deploy", &file(env, &two), "--canary", "3"]);
    assert_eq!(
        (done["revision"].as_u64(), done["record"]["canary"].as_u64()),
        (Some(2), Some(3))
    );
    let (history, _) = until("it is promoted", BOUND, async || {
        let history = plugin(env, 0, &["history", "night-watch"]);
        (history["revisions"].as_array()?.len() == 3).then_some(history)
    })
    .await;
    let promoted = &history["revisions"][0];
    assert_eq!(promoted["action"], "promote");
    let text = |key: &str| promoted[key].as_str().unwrap();
    assert!(text("who").starts_with("aedile@"), "{promoted}");
    assert!(text("why").contains("3 canary ticks"), "{promoted}");
    let seen = key("night-watch", "seen");
    until("two is seen", BOUND, async || {
        (value(env, &seen).await.as_deref() == Some(b"two")).then_some(())
    })
    .await;
    three.end().await;
}
