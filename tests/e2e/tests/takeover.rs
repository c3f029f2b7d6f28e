//! Failover after the leader is killed or stopped.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends there")]

use aedile_storage::object_key;
use aedile_tests_e2e::binary::{Node, when};
use aedile_tests_e2e::site::{BOUND, SHORT_TTL, Site, drained, leader, said};
use aedile_tests_e2e::wait::until;
use aedile_tests_e2e::{cluster, outside};
use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::for_each_database;

for_each_database!(a_killed_leader_is_succeeded, a_stopped_leader_hands_over);

/// Waits for the node's first heartbeat.
async fn seen(raw: &mut Raw, node: &Node) {
    let name = node.name.clone();
    until(&format!("{name} is up"), BOUND, async || {
        let nodes = raw.texts("SELECT node FROM aedile_node").await.ok()?;
        nodes.contains(&name).then_some(())
    })
    .await;
}

async fn a_killed_leader_is_succeeded(kind: Kind) {
    let site = Site::new(kind, 20, 20).await;
    let mut raw = site.raw().await;
    let mut a = site.node("a", &["--ttl", SHORT_TTL]);
    drained(&mut raw, BOUND).await;
    let (_, before, _) = leader(&mut raw, &[&a], BOUND).await;
    let b = site.node("b", &["--ttl", SHORT_TTL]);
    seen(&mut raw, &b).await;
    a.crash();
    // The lease's unit tests bound the delay on a controlled clock; `takeover` measures it.
    let (_, after, _) = leader(&mut raw, &[&b], BOUND).await;
    assert!(
        after.epoch > before.epoch,
        "{} follows {}",
        after.epoch,
        before.epoch
    );
    // The new leader works.
    let marked = more_marks(&site, &mut raw).await;
    drained(&mut raw, BOUND).await;
    for key in marked {
        assert!(!site.objects().join(key).exists());
    }
}

/// Destroys five live objects and returns their keys.
async fn more_marks(site: &Site, raw: &mut Raw) -> Vec<String> {
    let state = outside::state(raw).await;
    let some: Vec<u64> = outside::live(&state).into_iter().take(5).collect();
    assert_eq!(some.len(), 5, "live objects are left to destroy");
    let keys: Vec<String> = some.iter().copied().map(object_key).collect();
    assert!(keys.iter().all(|key| site.objects().join(key).exists()));
    cluster::destroyed(raw, &some).await;
    keys
}

async fn a_stopped_leader_hands_over(kind: Kind) {
    let site = Site::new(kind, 20, 20).await;
    let mut raw = site.raw().await;
    let mut nodes: Vec<Node> = ["a", "b", "c"]
        // Long enough that a lapse cannot be mistaken for a release.
        .map(|name| site.node(name, &["--ttl", "20s"]))
        .into();
    for node in &nodes {
        seen(&mut raw, node).await;
    }
    drained(&mut raw, BOUND).await;
    let mut handovers = Vec::new();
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
        said(rest[next], &epoch).await;
        let began = when(&rest[next].log(), &epoch).expect("it says that it leads");
        assert!(began >= ended, "the next began before the last had ended");
        assert!(
            began < before.expires,
            "the lease lapsed instead of being released"
        );
        handovers.push(began - ended);
    }
    println!("handovers after a clean stop on {kind:?}: {handovers:?} ms");
}
