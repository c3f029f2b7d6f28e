//! Objects that cannot be deleted: parked, kept across restarts, tried again
//! when an operator asks, or forgotten.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;

use aedile_state::ObjectId;
use aedile_storage::object_key;
use aedile_tests_support::catalog::faults::{Left, composite, conflict, unreadable, write};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::wait::until;
use aedile_tests_support::{binary, inspect};

/// A environment with a composite of two live objects, marked DeepDelete, whose own
/// bytes are damaged; the composite and its parts.
async fn damaged(kind: Kind, left: Left) -> (Environment, u64, Vec<u64>) {
    let env = Environment::new(kind, 8, 20).await;
    let (id, parts) = unreadable(&env, left).await;
    (env, id, parts)
}

fn parked(env: &Environment) -> Vec<u64> {
    let list = binary::json_for(0, &["parked", "list", "--json", "--meta-url", env.url()]);
    let objects = list["parked"].as_array().unwrap();
    objects
        .iter()
        .map(|object| object["id"].as_u64().unwrap())
        .collect()
}

async fn marks(env: &Environment) -> BTreeSet<u64> {
    let mut raw = env.raw().await;
    let marks = inspect::marks(&inspect::state(&mut raw).await);
    raw.close().await.unwrap();
    marks
}

fn has(env: &Environment, id: u64) -> bool {
    env.objects().join(object_key(id)).exists()
}

/// Ask for something that must be taken.
fn ask(env: &Environment, what: &[&str]) {
    binary::run_for(0, &[&["parked"], what, &["--meta-url", env.url()]].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forget_requires_leave_bytes() {
    let (env, id, parts) = damaged(Kind::Sqlite, |bytes| &bytes[..9]).await;
    let name = id.to_string();
    let mut node = env.node("one", &[]);
    until("a parked object", BOUND, async || {
        (parked(&env) == [id]).then_some(())
    })
    .await;
    // A passing look, and a single pass, show it and leave it.
    let storage = env.storage();
    let place = ["--meta-url", env.url(), "--storage", &storage];
    let plan = binary::json_for(0, &[&["plan", "--json"], &place[..]].concat());
    assert_eq!(plan["parked"][0]["id"], id, "{plan}");

    let list = binary::json_for(0, &["parked", "list", "--json", "--meta-url", env.url()]);
    let entry = &list["parked"][0];
    assert_eq!(
        (&entry["operation"], &entry["tries"]),
        (&"deep-delete".into(), &3.into())
    );
    binary::run_for(2, &["parked", "retry", "999", "--meta-url", env.url()]);
    binary::run_for(2, &["parked", "retry", "--meta-url", env.url()]);

    let refused = binary::run(&["parked", "forget", &name, "--meta-url", env.url()]);
    assert_eq!(refused.status.code(), Some(2));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        said.contains(&object_key(id)) && said.contains("--leave-bytes"),
        "{said}"
    );
    assert_eq!(marks(&env).await, BTreeSet::from([id]));

    ask(&env, &["forget", &name, "--leave-bytes"]);
    until("an empty queue", BOUND, async || {
        marks(&env).await.is_empty().then_some(())
    })
    .await;
    assert!(has(&env, id) && parts.iter().all(|&part| has(&env, part)));
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forgetting_a_conflict_keeps_the_live_object() {
    let env = Environment::new(Kind::Sqlite, 4, 0).await;
    let id = env.catalog.live[1];
    conflict(&env, id).await;
    let name = id.to_string();
    let refused = binary::run(&["parked", "forget", &name, "--meta-url", env.url()]);
    assert_eq!(refused.status.code(), Some(2));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        said.contains("would remain in use") && said.contains("--leave-bytes"),
        "{said}"
    );
    // What is live and not marked is a slip.
    let other = env.catalog.live[2].to_string();
    let slip = ["parked", "forget", &other, "--leave-bytes"];
    binary::run_for(2, &[&slip[..], &["--meta-url", env.url()]].concat());

    ask(&env, &["forget", &name, "--leave-bytes"]);
    let mut node = env.node("one", &[]);
    until("an empty queue", BOUND, async || {
        marks(&env).await.is_empty().then_some(())
    })
    .await;
    assert_eq!(node.stop(), Some(0));
    let state = inspect::state(&mut env.raw().await).await;
    assert!(state.is_live(ObjectId(id)) && has(&env, id));
}

#[tokio::test]
async fn retry_is_stored_for_the_next_leader() {
    let (env, id, parts) = damaged(Kind::Sqlite, |bytes| &bytes[1..]).await;
    let mut node = env.node("one", &[]);
    until("a parked object", BOUND, async || {
        (parked(&env) == [id]).then_some(())
    })
    .await;
    assert_eq!(node.stop(), Some(0));
    write(&env, id, &composite(&parts));
    ask(&env, &["retry", &id.to_string()]);
    assert_eq!(parked(&env), [id]);
    binary::run_for(
        0,
        &[
            "run",
            "--until-idle",
            "--meta-url",
            env.url(),
            "--storage",
            &env.storage(),
        ],
    );
    assert!(parked(&env).is_empty() && !has(&env, id));
}
