//! Plugins deployed through the log to three nodes: deployed, swapped, refused,
//! fixed.

use aedile_runtime::control::Action;
use aedile_runtime::{PluginState, WantedState};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::nodes::{key, wanted};
use aedile_tests_support::operator::{Module, Operator};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployed_plugin_displaces_a_file_of_the_same_name() {
    let env = Environment::new(Kind::Sqlite, 4, 0).await;
    let folder = env.dir().join("plugins");
    std::fs::create_dir(&folder).expect("a directory");
    let noter = Module::noter("noter", "0.1.0", "file", "1");
    std::fs::write(folder.join("noter.wasm"), &noter.bytes).expect("written");
    std::fs::write(
        folder.join("noter.toml"),
        "grants = [\"commands.put-kv\"]\n[schedule]\non-demand = true\n",
    )
    .expect("written");
    let path = folder.display().to_string();
    let mut one = env.node("a", &["--heartbeat", "1s", "--plugin-dir", &path]);
    let operator = Operator::new(&env).await;
    operator
        .all(&["a"], "noter", "the file runs", |plugin| {
            plugin.origin.ends_with("noter.wasm") && plugin.wanted.is_none()
        })
        .await;
    let deployed = Module::noter("noter", "0.2.0", "deployed", "1");
    operator.deploy(&deployed, |_| {}).await;
    operator.key(&key("noter", "deployed"), true).await;
    let status = operator
        .any("the file is a problem", |status| {
            !status.problems.is_empty()
        })
        .await;
    let text = &status.problems[0].text;
    assert!(
        text.contains("is deployed (revision 1)") && text.contains("remove the file"),
        "{text}"
    );
    operator
        .revise("noter", Action::Remove, |record| record.removed = true)
        .await;
    operator
        .all(&["a"], "noter", "the file runs again", |plugin| {
            plugin.origin.ends_with("noter.wasm")
        })
        .await;
    operator.close().await;
    assert_eq!(one.stop(), Some(0));
}

/// A tick that takes some seconds: it counts before it puts its key.
fn slow(version: &str, key: &str) -> Module {
    let text = aedile_tests_support::operator::noter("noter", key, version).replacen(
        "(result i32)\n",
        "(result i32) (local $left i64)\n\
         (local.set $left (i64.const 15000000000))\n\
         (loop $again (local.set $left (i64.sub (local.get $left) (i64.const 1)))\n\
         (br_if $again (i64.ne (local.get $left) (i64.const 0))))\n",
        1,
    );
    Module::of("noter", version, &["commands.put-kv"], &text)
}

/// What is deployed in the middle of a tick changes nothing of that tick.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adm_controller_531_a_tick_ends_on_the_version_that_it_began_with() {
    let env = Environment::new(Kind::Sqlite, 4, 0).await;
    // The tick ends with its term, which a stall of this machine must not end.
    let mut one = env.node("a", &["--ttl", "60s", "--heartbeat", "1s"]);
    let operator = Operator::new(&env).await;
    let old = slow("0.1.0", "old");
    let patient = |record: &mut aedile_runtime::control::Record| {
        record.limits.cpu_ms = Some(120_000);
        record.limits.wall_ms = Some(240_000);
    };
    operator.deploy(&old, patient).await;
    operator
        .any("it is in the middle of a tick", |status| {
            status
                .plugins
                .iter()
                .any(|plugin| plugin.name == "noter" && plugin.state == PluginState::Running)
        })
        .await;
    let new = Module::noter("noter", "0.2.0", "new", "2");
    operator.deploy(&new, |_| {}).await;
    // The status tells what really runs.
    operator
        .all(&["a"], "noter", "it waits for the tick's end", |plugin| {
            plugin.digest == old.digest() && *wanted(plugin) == WantedState::Swapping
        })
        .await;
    // As long as its limits let it: a busy machine computes slowly.
    let old_key = key("noter", "old");
    operator.key_within(4 * BOUND, &old_key, true).await;
    operator.key(&key("noter", "new"), true).await;
    let first_of = async |digest: String| operator.run(&digest, |run| run.digest == digest).await;
    let (before, after) = (first_of(old.digest()).await, first_of(new.digest()).await);
    assert_eq!(
        (before.outcome.as_str(), after.outcome.as_str()),
        ("done", "done")
    );
    assert!(before.ended.0 <= after.started.0, "{before:?} {after:?}");
    operator.close().await;
    assert_eq!(one.stop(), Some(0));
}
