//! What an operator does with the leases, by the command line and on real nodes.

use std::time::Duration;

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::wait::until;
use serde_json::Value;

fn lease(env: &Environment, code: i32, args: &[&str]) -> Value {
    let meta = ["--meta-url", env.url(), "--json"];
    binary::json_for(code, &[&["lease"], args, &meta[..]].concat())
}

fn text(env: &Environment, args: &[&str]) -> String {
    binary::run_for(0, &[args, &["--meta-url", env.url()]].concat())
}

async fn until_held(env: &Environment, by: &str) {
    until("a holder", BOUND, async || {
        let rows = lease(env, 0, &["ls"]);
        let holder = rows["leases"][0]["holder"].as_str().unwrap_or_default();
        holder.starts_with(by).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn freeze_stops_all_nodes_until_it_is_lifted() {
    let env = Environment::new(Kind::Postgres, 2, 0).await;
    let mut anna = env.node("anna", &[]);
    until_held(&env, "anna").await;

    let frozen = lease(&env, 0, &["freeze", "--who", "ann", "--why", "OPS-7"]);
    assert_eq!(
        (&frozen["outcome"], &frozen["by"], &frozen["until"]),
        (&"frozen".into(), &"ann (OPS-7)".into(), &Value::Null)
    );
    assert!(frozen["quiet_in_ms"].as_u64() <= Some(10_000), "{frozen}");
    until("the node says so", BOUND, async || {
        anna.log()
            .contains("ALL MAINTENANCE IS FROZEN")
            .then_some(())
    })
    .await;
    for look in [&["status"][..], &["lease", "ls"], &["lease", "show"]] {
        let shown = text(&env, look);
        assert!(shown.contains("FROZEN by ann (OPS-7)"), "{look:?}: {shown}");
    }
    // It outlives every node.
    assert_eq!(anna.stop(), Some(0));
    let bert = env.node("bert", &[]);
    until("the next one says so", BOUND, async || {
        bert.log()
            .contains("ALL MAINTENANCE IS FROZEN")
            .then_some(())
    })
    .await;
    let refused = binary::run_for(2, &["lease", "step-down", "--meta-url", env.url()]);
    assert!(refused.is_empty(), "{refused}");

    assert_eq!(
        lease(&env, 0, &["unfreeze"])["was_frozen_by"],
        "ann (OPS-7)"
    );
    assert_eq!(lease(&env, 0, &["unfreeze"])["outcome"], "unchanged");
    until_held(&env, "bert").await;
    let (terms, _) = until("the history", BOUND, async || {
        let terms = lease(&env, 0, &["history"])["terms"].as_array()?.clone();
        (terms.len() == 3).then_some(terms)
    })
    .await;
    let states: Vec<&str> = terms.iter().filter_map(|of| of["state"].as_str()).collect();
    assert_eq!(states, ["leads", "unfrozen", "lost"]);
    assert_eq!(terms[2]["node"], "anna");
    assert!(text(&env, &["lease", "history"]).contains("frozen by ann (OPS-7)"));

    // Until a time: over by itself.
    lease(&env, 0, &["freeze", "--until", "3s"]);
    clock_sleep(Duration::from_secs(3)).await;
    until_held(&env, "bert").await;
}

async fn clock_sleep(time: Duration) {
    aedile_tests_support::wait::clock().sleep(time).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_lease_arguments_are_explained() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    for (args, expect) in [
        (&["lease", "show", "shard"][..], "did you mean `shared`?"),
        (&["lease", "history", "x"], "there is no lease `x`"),
        (&["lease", "freeze", "--until", "-1h"], "is not a time"),
        (
            &["lease", "freeze", "--until", "2020-01-01T00:00:00Z"],
            "is in the past",
        ),
        (
            &["plugin", "set", "cleaner", "--lease", "x"],
            "must use the shared lease",
        ),
        (
            &["plugin", "set", "scrub", "--lease", "X"],
            "not a valid lease name",
        ),
    ] {
        let output = binary::run(&[args, &["--meta-url", env.url()]].concat());
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{args:?}: {error}");
        assert!(error.contains(expect), "{args:?}: {error}");
    }
}
