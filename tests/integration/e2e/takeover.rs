//! A handover between real nodes, on each database.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_storage::object_key;
use aedile_tests_support::binary::{Node, when};
use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::environment::{BOUND, Environment, drained, leader, logged};
use aedile_tests_support::for_each_database;
use aedile_tests_support::wait::until;
use aedile_tests_support::{catalog, inspect};

for_each_database!(a_stopped_leader_hands_over);

/// Waits for the node's first heartbeat.
async fn seen(raw: &mut Raw, node: &Node) {
    let name = node.name.clone();
    until(&format!("{name} is up"), BOUND, async || {
        let nodes = raw.texts("SELECT node FROM aedile_node").await.ok()?;
        nodes.contains(&name).then_some(())
    })
    .await;
}

/// Destroys five live objects and returns their keys.
async fn more_marks(env: &Environment, raw: &mut Raw) -> Vec<String> {
    let state = inspect::state(raw).await;
    let some: Vec<u64> = inspect::live(&state).into_iter().take(5).collect();
    assert_eq!(some.len(), 5, "live objects are left to destroy");
    let keys: Vec<String> = some.iter().copied().map(object_key).collect();
    assert!(keys.iter().all(|key| env.objects().join(key).exists()));
    catalog::destroyed(raw, &some).await;
    keys
}

async fn a_stopped_leader_hands_over(kind: Kind) {
    let env = Environment::new(kind, 20, 20).await;
    let mut raw = env.raw().await;
    let mut nodes: Vec<Node> = ["a", "b"]
        // Long enough that a lapse cannot be mistaken for a release.
        .map(|name| env.node(name, &["--ttl", "20s"]))
        .into();
    for node in &nodes {
        seen(&mut raw, node).await;
    }
    drained(&mut raw, BOUND).await;

    while nodes.len() > 1 {
        let all: Vec<&Node> = nodes.iter().collect();
        let (which, before, _) = leader(&mut raw, &all, BOUND).await;
        let mut stopped = nodes.remove(which);
        assert_eq!(stopped.stop(), Some(0), "{}", stopped.log());
        let rest: Vec<&Node> = nodes.iter().collect();
        let (next, after, _) = leader(&mut raw, &rest, BOUND).await;
        assert!(
            after.epoch > before.epoch,
            "{} follows {}",
            after.epoch,
            before.epoch
        );
        // "no longer leading" is logged after the release, so the successor may log first.
        let ticks_stopped = format!("all ticks have stopped epoch={} ", before.epoch);
        let ended = when(&stopped.log(), &ticks_stopped).expect("it says that it stopped");
        let epoch = format!("leading epoch={}", after.epoch);
        logged(rest[next], &epoch).await;
        let began = when(&rest[next].log(), &epoch).expect("it says that it leads");
        assert!(began >= ended, "the next began before the last had ended");
        assert!(
            began < before.expires,
            "the lease lapsed instead of being released"
        );
    }
    // The last leader works.
    let marked = more_marks(&env, &mut raw).await;
    drained(&mut raw, BOUND).await;
    assert!(marked.iter().all(|key| !env.objects().join(key).exists()));
}
