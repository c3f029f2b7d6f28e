//! Freezes, lost databases, divergence, and two nodes that both believe that they lead.

use aedile_control::Role;
use aedile_state::Dialect::Base;
use aedile_state::{Command, codec};
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::world::Server;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, ids, secs};

#[test]
fn freeze_stops_all_nodes_until_it_is_lifted() {
    let mut cluster = Cluster::new(Base, 2);
    let anna = cluster.leading("anna", "");
    let frozen = cluster.json(0, "lease freeze --who ann --why OPS-7");
    assert_eq!(
        json!([frozen["outcome"], frozen["by"], frozen["until"]]),
        json!(["frozen", "ann (OPS-7)", null])
    );
    assert_eq!(frozen["quiet_in_ms"], 0);
    cluster.logged(&anna, "ALL MAINTENANCE IS FROZEN");
    for command in ["status", "lease ls", "lease show"] {
        assert_contains(&cluster.aedile(0, command), "FROZEN by ann (OPS-7)");
    }
    cluster.terminate(&anna);
    let bert = cluster.node("bert", "");
    cluster.logged(&bert, "ALL MAINTENANCE IS FROZEN");
    assert_contains(&cluster.aedile(2, "lease step-down"), "frozen");

    assert_eq!(
        cluster.json(0, "lease unfreeze")["was_frozen_by"],
        "ann (OPS-7)"
    );
    assert_eq!(cluster.json(0, "lease unfreeze")["outcome"], "unchanged");
    cluster.wait_for_role(&bert, Role::Holder);
    cluster.advance(secs(1));
    let terms = cluster.json(0, "lease history")["terms"].take();
    let states = terms.as_array().unwrap().iter().map(|term| &term["state"]);
    assert_eq!(Vec::from_iter(states), ["leads", "unfrozen", "lost"]);
    assert_eq!(terms[2]["node"], "anna");
    assert_contains(&cluster.aedile(0, "lease history"), "frozen by ann (OPS-7)");

    cluster.aedile(0, "lease freeze --until 30s");
    cluster.advance(secs(26));
    assert_ne!(cluster.status(bert.machine).unwrap().role, Role::Holder);
    cluster.wait_for_role(&bert, Role::Holder);
}

#[test]
fn a_database_that_hangs_ends_leadership_before_another_leads() {
    let mut cluster = Cluster::new(Base, 20);
    let [a, b] = [cluster.leading("a", ""), cluster.node("b", "")];
    for server in [Server::Database, Server::Lease] {
        cluster.inject(Fault::Cut(a.machine, server, secs(40)));
    }
    cluster.logged(&a, "term is ending");
    assert!(
        !cluster.log(b.machine).contains("leading epoch"),
        "two led at once"
    );
    cluster.wait_for_role(&b, Role::Holder);
    cluster.mark(10..20);
    cluster.drain();
    cluster.advance(secs(5));
    let (rows, holder) = (cluster.rows().len(), cluster.meta_lease());
    cluster.wait_for_role(&a, Role::Follower);
    cluster.advance(secs(30));
    cluster.logged(&a, "no longer leading");
    assert_eq!((cluster.rows().len(), cluster.meta_lease()), (rows, holder));
}

#[test]
fn two_forced_holders_apply_each_command_once() {
    let mut cluster = Cluster::new(Base, 150);
    // With this TTL, the holder next looks at its row after 75 s.
    let a = cluster.leading("a", "--ttl 5m");
    cluster.advance(secs(2));
    cluster.steal_lease(secs(75));
    let b = cluster.leading("b", "--ttl 5m");
    cluster.advance(secs(10));
    // Verifying the store takes `a` one round trip and `b` up to two. With these latencies, each
    // sends its delete before the other's ends, however the jitter orders their ticks.
    cluster.set_latency(a.machine, Server::Bucket, secs(6));
    cluster.set_latency(b.machine, Server::Bucket, secs(4));
    cluster.mark(50..150);
    cluster.drain();
    cluster.advance(secs(10));
    assert!(
        ids(50..150)
            .into_iter()
            .all(|id| cluster.delete_attempts(id) == 2)
    );
    assert_eq!(cluster.stored_below(150), Vec::from_iter(0..50));

    let rows = cluster.rows();
    let commands = rows
        .iter()
        .flat_map(|row| codec::decode_batch(row).unwrap());
    let cleans =
        commands.filter(|command| matches!(command, Command::CleanDestroyedObjects { .. }));
    assert!(matches!(cleans.count(), 1 | 2));
    for node in [&a, &b] {
        let status = cluster.status(node.machine).unwrap();
        assert_eq!(status.role, Role::Holder);
        assert_contains(&json!(status).to_string(), r#""cleaned":100.0"#);
        let applied = cluster.within(node.machine, async |node| node.log().view().index);
        assert_eq!(applied, rows.len() as u64);
    }
    cluster.advance(secs(10));
    assert_eq!(
        cluster.rows().len(),
        rows.len(),
        "one of them still appends"
    );
}

#[test]
fn a_diverged_node_leads_again_once_it_is_cleared() {
    let mut cluster = Cluster::new(Base, 8);
    let node = cluster.leading("a", "");
    cluster.advance(secs(5));
    cluster.forge_snapshot();
    cluster.logged(&node, "no longer leading");
    cluster.logged(&node, "\"keys\"");
    assert_eq!(cluster.json(0, "status")["divergences"][0]["node"], "a");
    let check = cluster.aedile(0, "check");
    assert_contains(&check, "node a has diverged");
    assert_contains(&check, "aedile log clear-divergence --node a");

    cluster.terminate(&node);
    let node = cluster.node("a", "");
    cluster.logged(&node, "does not contend");
    cluster.aedile(2, "log clear-divergence --node b");
    cluster.advance(secs(30));
    let log = cluster.log(node.machine);
    assert!(
        log.contains("diverged") && !log.contains("leading epoch"),
        "{log}"
    );

    cluster.aedile(0, "log clear-divergence --node a");
    cluster.wait_for_role(&node, Role::Holder);
    cluster.mark(0..3);
    cluster.drain();
}
