//! A stop file halts plugins on one node, without the log.

use aedile_runtime::PluginState;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::inspect;
use aedile_tests_support::nodes::{key, node};
use aedile_tests_support::operator::{Module, Operator};
use aedile_tests_support::wait::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_file_stops_on_this_node_without_the_log() {
    use std::os::unix::fs::PermissionsExt as _;
    let env = Environment::new(Kind::Sqlite, 4, 0).await;
    let file = env.dir().join("stop");
    let path = file.display().to_string();
    let more = ["--heartbeat", "1s", "--stop-file", &path];
    let mut one = env.node("a", &more);
    let operator = Operator::new(&env).await;
    let noter = Module::noter("noter", "0.1.0", "key", "1");
    operator.deploy(&noter, |_| {}).await;
    operator.key(&key("noter", "key"), true).await;

    std::fs::write(&file, "# broken\nnoter\n").expect("written");
    let stopped = operator
        .all(&["a"], "noter", "it is stopped", |plugin| {
            plugin.state == PluginState::Stopped
        })
        .await;
    let ticks = stopped[0].ticks;
    let status = operator
        .any("the file", |status| status.stop_file.is_some())
        .await;
    let told = status.stop_file.expect("the file");
    assert_eq!(
        (told.plugins.as_slice(), told.problem),
        (&["noter".to_owned()][..], None)
    );
    // The others go on: an interval of the cleaner, in which the noter's would
    // have passed many times.
    let others = ticks_of(&operator, "expiry").await;
    until("the others go on", BOUND, async || {
        (ticks_of(&operator, "expiry").await > others).then_some(())
    })
    .await;
    assert_eq!(ticks_of(&operator, "noter").await, ticks);

    // One that others may write is refused, loudly, and stops nothing.
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o666)).expect("set");
    operator
        .any("it is refused", |status| {
            status.stop_file.as_ref().is_some_and(|file| {
                file.problem
                    .as_ref()
                    .is_some_and(|problem| problem.contains("chmod go-w"))
            })
        })
        .await;
    assert!(one.log().contains("is ignored"));
    until("it ticks", BOUND, async || {
        (ticks_of(&operator, "noter").await > ticks).then_some(())
    })
    .await;

    // All of them: another node leads.
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).expect("set");
    std::fs::write(&file, "*\n").expect("written");
    let two = node(&env, "b");
    let mut raw = env.raw().await;
    until("another leads", BOUND, async || {
        inspect::lease(&mut raw).await?.names("b").then_some(())
    })
    .await;
    std::fs::remove_file(&file).expect("removed");
    operator
        .any("it contends again", |status| {
            status.node == "a" && status.role == aedile_runtime::Role::Follower
        })
        .await;
    operator.close().await;
    assert_eq!(one.stop(), Some(0));
    drop(two);
}

async fn ticks_of(operator: &Operator, name: &str) -> u64 {
    operator
        .all(&["a"], name, "its ticks", |_| true)
        .await
        .first()
        .map_or(0, |plugin| plugin.ticks)
}
