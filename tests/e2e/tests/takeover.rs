//! Failover after the leader is killed, stopped or paused.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends there")]

use std::time::Duration;

use aedile_storage::object_key;
use aedile_tests_e2e::binary::{Node, when};
use aedile_tests_e2e::outside::Lease;
use aedile_tests_e2e::site::{BOUND, SHORT_TTL, Site, drained, leader, said};
use aedile_tests_e2e::wait::{clock, until};
use aedile_tests_e2e::{cluster, outside};
use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::for_each_database;
use aedile_tests_support::s3::S3Server;

for_each_database!(
    a_killed_leader_is_succeeded,
    a_stopped_leader_hands_over,
    a_paused_leader_never_acts_again,
    an_idle_cluster_appends_nothing,
);

/// Waits for the node's first heartbeat.
async fn seen(raw: &mut Raw, node: &Node) {
    let name = node.name.clone();
    until(&format!("{name} is up"), BOUND, async || {
        let nodes = raw.texts("SELECT node FROM aedile_node").await.ok()?;
        nodes.contains(&name).then_some(())
    })
    .await;
}

async fn killed(kind: Kind, ttl: &str) {
    let site = Site::new(kind, 20, 20).await;
    let mut raw = site.raw().await;
    let mut a = site.node("a", &["--ttl", ttl]);
    drained(&mut raw, BOUND).await;
    let (_, before, _) = leader(&mut raw, &[&a], BOUND).await;
    let b = site.node("b", &["--ttl", ttl]);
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

async fn a_killed_leader_is_succeeded(kind: Kind) {
    killed(kind, SHORT_TTL).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_succeeded_with_the_defaults() {
    killed(Kind::Sqlite, "10s").await;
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

async fn a_paused_leader_never_acts_again(kind: Kind) {
    let server = S3Server::start("records").await.unwrap();
    let site = Site::without_bytes(kind, 60, 20).await;
    for key in site.made.keys() {
        server.put(&key, &cluster::content(&key)).unwrap();
    }
    let uri = server.uri();
    let place = ["--meta-url", site.url(), "--storage", &uri];
    let start = |name: &str, ttl: &str| {
        let args = [&place[..], &["--ttl", ttl, "--heartbeat", "1s"]].concat();
        Node::start_with(name, site.dir(), &args, &server.environment())
    };
    let mut raw = site.raw().await;
    let a = start("a", SHORT_TTL);
    drained(&mut raw, BOUND).await;

    // The leader is paused between a delete and the clean that would follow its response.
    let (live, destroyed) = site.made.live.split_at(20);
    server.faults().hold_delete_responses();
    cluster::destroyed(&mut raw, destroyed).await;
    until("the store executes the deletes", BOUND, async || {
        let gone = |id: &u64| !server.holds(&object_key(*id));
        destroyed.iter().all(gone).then_some(())
    })
    .await;
    let before = pause_while_leading(&a, &mut raw, kind).await;
    let paused_at = clock().unix().0;
    let logged = a.log().len();
    server.faults().let_deletes_go();

    let b = start("b", "10s");
    let (_, after, _) = leader(&mut raw, &[&b], BOUND).await;
    assert!(after.epoch > before.epoch, "{after:?} follows {before:?}");
    drained(&mut raw, BOUND).await;
    let last = raw.last().await.unwrap();
    let requests = server.faults().requests();

    a.resume();
    until("a ends its term and follows", BOUND, async || {
        let status = "SELECT status FROM aedile_node WHERE node = 'a'";
        let follows = raw
            .texts(status)
            .await
            .ok()?
            .pop()?
            .contains("\"follower\"");
        (follows && a.log()[logged..].contains("no longer leading")).then_some(())
    })
    .await;
    // The old term left no log row, run record or delete.
    assert_eq!(raw.last().await.unwrap(), last);
    let records = raw
        .texts(&format!(
            "SELECT plugin || ': ' || outcome || ': ' || summary FROM aedile_run
             WHERE epoch = {} AND ended_ms > {paused_at}
             AND outcome <> 'lease-lost' AND plugin NOT LIKE 'lease:%'",
            before.epoch
        ))
        .await
        .unwrap();
    assert_eq!(records, [""; 0], "a tick of the old term is on record");
    let now = server.faults().requests();
    assert_eq!((now.bulk, now.single), (requests.bulk, requests.single));
    let lease = outside::lease(&mut raw).await.unwrap();
    assert!(lease.names("b") && lease.epoch == after.epoch, "{lease:?}");
    for id in live {
        assert!(server.holds(&object_key(*id)));
    }
}

/// Pauses a node during one of its terms, and returns its lease. On SQLite, the pause must not
/// interrupt a write, because the node would keep the file's only write lock.
async fn pause_while_leading(node: &Node, raw: &mut Raw, kind: Kind) -> Lease {
    until("a paused leader", BOUND, async || {
        node.pause();
        let log = node.log();
        let leads = log.rfind("leading epoch=") > log.rfind("no longer leading");
        if leads && (kind != Kind::Sqlite || raw.run("BEGIN IMMEDIATE; ROLLBACK").await.is_ok()) {
            return outside::lease(raw).await;
        }
        node.resume();
        None
    })
    .await
    .0
}

async fn an_idle_cluster_appends_nothing(kind: Kind) {
    let site = Site::new(kind, 20, 20).await;
    let mut raw = site.raw().await;
    let a = site.node("a", &["--heartbeat", "1s"]);
    let b = site.node("b", &["--heartbeat", "1s"]);
    for node in [&a, &b] {
        seen(&mut raw, node).await;
    }
    leader(&mut raw, &[&a, &b], BOUND).await;
    drained(&mut raw, BOUND).await;
    let runs = "SELECT count(*) FROM aedile_run WHERE plugin NOT LIKE 'lease:%'";
    until("the drain is on record", BOUND, async || {
        (raw.integers(runs).await.ok()? != [0]).then_some(())
    })
    .await;
    let before = (raw.last().await.unwrap(), raw.integers(runs).await.unwrap());
    let window = match std::env::var_os("AEDILE_LONG") {
        Some(_) => Duration::from_secs(60),
        None => Duration::from_secs(5),
    };
    clock().sleep(window).await;
    let after = (raw.last().await.unwrap(), raw.integers(runs).await.unwrap());
    assert_eq!(after, before, "an idle cluster wrote a log row or a run");
}
