//! Named leases, freezes, and nodes that never contend.

use aedile_control as control;
use aedile_control::{NamedLease, Role, RuntimeOptions, Status, TermStatus};
use aedile_lease::Freezer;
use aedile_log::Reader;
use aedile_outbound::Services;
use aedile_state::Command;
use aedile_tests_support::catalog::world::World;

use super::cluster::{Cluster, KV_TTL};
use crate::{Runtime, RuntimeHandle};

const SETTINGS: &str = r#"
lease = "sweeps"
fenced = true
grants = ["state", "metrics", "commands.put-kv", "commands.delete-kv"]
kv-prefixes = ["tmp/"]
[schedule]
interval = "100ms"
jitter = "0s"
[config]
rules = [{ prefix = "tmp/", ttl = "1ms" }]
"#;

async fn cluster() -> Cluster {
    let mut world = World::new();
    world.apply(Command::PutKv {
        key: "tmp/a".to_owned(),
        value: b"x".to_vec(),
    });
    let cluster = Cluster::with(&world.commands).await;
    std::fs::write(cluster.plugins().join("ttl.wasm"), KV_TTL).expect("written");
    std::fs::write(cluster.plugins().join("ttl.toml"), SETTINGS).expect("written");
    cluster
}

async fn start(cluster: &Cluster, node: &str, contends: bool) -> RuntimeHandle {
    let options = RuntimeOptions {
        contends,
        plugin_dir: Some(cluster.plugins()),
        ..cluster.options(node)
    };
    let parts = cluster.parts(node).await;
    Runtime::start(options, parts, Services::default())
        .await
        .expect("it starts")
}

fn sweeps(status: &Status) -> Option<&NamedLease> {
    status.named_leases.iter().find(|of| of.name == "sweeps")
}

fn leads(status: &Status) -> bool {
    sweeps(status).is_some_and(|lease| lease.role == Role::Holder)
}

fn ticks(status: &Status) -> u64 {
    let plugin = status.plugins.iter().find(|plugin| plugin.name == "kv-ttl");
    plugin.map_or(0, |plugin| plugin.ticks)
}

async fn history(cluster: &Cluster) -> Vec<TermStatus> {
    let reader = Reader::open(&cluster.url(), &cluster.clock).await;
    let reader = reader.expect("a reader");
    let records = reader.terms(100).await.expect("the terms");
    reader.close().await;
    aedile_control::terms(&records, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_with_a_lease_runs_where_that_one_is_held() {
    let cluster = cluster().await;
    let first = start(&cluster, "a", true).await;
    let status = cluster
        .until(&first, "it leads both", |status| {
            status.role == Role::Holder && leads(status) && ticks(status) > 2
        })
        .await;
    let epoch = sweeps(&status).expect("the lease").epoch;
    assert_eq!(
        cluster.view().await.state.kv_get("tmp/a"),
        None,
        "it worked"
    );
    let second = start(&cluster, "b", true).await;
    cluster
        .until(&second, "it follows", |status| {
            sweeps(status).is_some_and(|lease| lease.role == Role::Follower && lease.epoch == epoch)
        })
        .await;
    assert_eq!(ticks(&second.status()), 0);

    // Stepping down from the named lease does not affect the shared one.
    let log = cluster.log().await;
    let by = ("ann", "OPS-7");
    let term = (Some("sweeps"), epoch);
    control::ask_to_step_down(&log, &cluster.clock, term, by, control::LONGEST_COOL_DOWN)
        .await
        .expect("asked");
    cluster
        .until(&second, "it took that one", |status| {
            leads(status) && ticks(status) > 0 && status.role == Role::Follower
        })
        .await;
    let status = first.status();
    assert!(
        status.role == Role::Holder && !leads(&status),
        "{status:#?}"
    );
    log.close().await;

    // Without the lease in its settings it goes back to the shared one.
    let before = ticks(&first.status());
    let settings = SETTINGS.replace("lease = \"sweeps\"", "");
    std::fs::write(cluster.plugins().join("ttl.toml"), settings).expect("written");
    cluster
        .until(&first, "it runs there again", |status| {
            ticks(status) > before && status.named_leases.is_empty()
        })
        .await;
    cluster
        .until(&second, "nobody contends for it", |status| {
            status.named_leases.is_empty()
        })
        .await;
    second.stop().await;
    first.stop().await;

    let terms = history(&cluster).await;
    let of = |lease: &str| -> Vec<(&str, &str)> {
        let terms = terms.iter().filter(|term| term.lease == lease);
        terms.map(|term| (&*term.node, &*term.state)).collect()
    };
    let nodes: Vec<&str> = of("sweeps").iter().map(|(node, _)| *node).collect();
    assert_eq!(nodes, ["b", "a"]);
    assert_eq!(of("sweeps")[1].1, "stepped-down");
    assert_eq!(of("shared"), [("a", "stopped")]);
    assert!(
        terms.iter().any(|term| term.reason == "asked by ann"),
        "{terms:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_the_leases_are_frozen_no_plugin_runs_anywhere() {
    let cluster = cluster().await;
    let first = start(&cluster, "a", true).await;
    cluster
        .until(&first, "it leads both", |status| {
            status.role == Role::Holder && leads(status)
        })
        .await;
    let freezer = Freezer::new(cluster.url().expose(), cluster.clock.clone());
    let who = ("ann", "OPS-7");
    let (frozen, _) = control::freeze(&freezer, &cluster.clock, who, None)
        .await
        .expect("frozen");
    let is_frozen = |status: &Status| {
        status.detail.contains("frozen by ann (OPS-7)")
            && sweeps(status).is_some_and(|lease| lease.detail.contains("frozen by ann"))
    };
    cluster.until(&first, "it is frozen", is_frozen).await;
    first.stop().await;
    // A restart changes nothing.
    let second = start(&cluster, "a", true).await;
    cluster.until(&second, "it still is", is_frozen).await;
    assert_eq!(second.status().terms, 0);

    control::unfreeze(&freezer, &cluster.clock, who)
        .await
        .expect("an answer")
        .expect("it was frozen");
    let status = cluster
        .until(&second, "it leads again", |status| {
            status.role == Role::Holder && leads(status)
        })
        .await;
    assert!(status.epoch > frozen.epoch);
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn river_336_a_node_that_never_contends_follows_and_leads_nothing() {
    let cluster = cluster().await;
    let watcher = start(&cluster, "w", false).await;
    cluster
        .until(&watcher, "it says why", |status| {
            status.role == Role::Ineligible && status.detail.contains("--no-lease")
        })
        .await;
    let worker = start(&cluster, "a", true).await;
    cluster
        .until(&worker, "another leads", |status| {
            status.role == Role::Holder && leads(status)
        })
        .await;
    worker.stop().await;
    let status = watcher.status();
    assert_eq!((status.terms, status.role), (0, Role::Ineligible));
    assert!(status.named_leases.is_empty());
    watcher.stop().await;
}
