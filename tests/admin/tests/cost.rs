//! Read requests must not load the database or depend on it.

use aedile_tests_admin::{Client, TOKEN};
use aedile_tests_support::databases::{Cluster, Kind};
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::wait::{clock, until};

use crate::start;

/// Number of concurrent dashboards.
const DASHBOARDS: usize = 100;

/// Simulates dashboards that each open the event stream and load all their data.
async fn dashboards(client: &Client) {
    let mut dashboards = tokio::task::JoinSet::new();
    for _ in 0..DASHBOARDS {
        let client = client.with(TOKEN);
        dashboards.spawn(async move {
            let events = client.listen().await;
            for path in [
                "status",
                "nodes",
                "leases",
                "plugins",
                "runs",
                "backlog",
                "objects/1",
            ] {
                client.get(&format!("/api/v1/{path}")).await;
            }
            assert_eq!(client.ask("GET", "/metrics", &[], None).await.status, 200);
            drop(events);
        });
    }
    while let Some(ended) = dashboards.join_next().await {
        ended.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboards_cause_no_database_queries() {
    let server = Cluster::start().await.unwrap();
    let env = Environment::at(server.maintenance_url(), 5, 5).await;
    let (_node, client) = start(&env, "anna", &[]).await;
    client
        .until("a leader", "/api/v1/status", |status| {
            status["leader"]["here"] == true
        })
        .await;
    server.log_statements().await.unwrap();
    // Measure the node's baseline statement rate.
    let before = server.statements().unwrap();
    let own = async || {
        let own = server.statements().unwrap() - before;
        (own >= 50).then_some(own)
    };
    let (own, pace) = until("the node's own statements", BOUND, own).await;
    let (before, began) = (server.statements().unwrap(), clock().boot());
    dashboards(&client).await;
    let took = clock().boot().since(began);
    let asked = server.statements().unwrap() - before;
    let own = own as f64 * took.as_secs_f64() / pace.as_secs_f64();
    println!("{DASHBOARDS} dashboards in {took:?}: {asked} statements, baseline {own:.0}");
    // Even one statement per dashboard would exceed this bound.
    assert!((asked as f64) < 2.0 * own + DASHBOARDS as f64 / 2.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hundred_dashboards_get_answers_while_the_database_is_locked() {
    let env = Environment::new(Kind::Postgres, 5, 5).await;
    let (_node, client) = start(&env, "anna", &[]).await;
    client
        .until("a leader", "/api/v1/status", |status| {
            status["leader"]["here"] == true
        })
        .await;
    client
        .until("the first poll", "/api/v1/nodes", |nodes| {
            !nodes["database"]["ago_ms"].is_null()
        })
        .await;
    // Block every query on these tables.
    let mut raw = env.raw().await;
    raw.run("BEGIN").await.unwrap();
    raw.run(
        "LOCK TABLE meta_log, meta_snapshot, meta_lease, aedile_lease, aedile_run, aedile_node, \
         aedile_divergence IN ACCESS EXCLUSIVE MODE",
    )
    .await
    .unwrap();
    let began = clock().boot();
    dashboards(&client).await;
    let took = clock().boot().since(began);
    println!("{DASHBOARDS} dashboards, the database locked: {took:?}");
    // The node must report the outage.
    client
        .until("the lease's loss", "/api/v1/status", |status| {
            status["ready"]["ready"] == false && status["node"]["role"] != "holder"
        })
        .await;
    raw.run("ROLLBACK").await.unwrap();
    client
        .until("a leader again", "/api/v1/status", |status| {
            status["ready"]["ready"] == true && status["leader"]["here"] == true
        })
        .await;
    raw.close().await.unwrap();
}
