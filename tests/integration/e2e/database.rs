//! A database server that stops and restarts.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::binary::when;
use aedile_tests_support::databases::Cluster;
use aedile_tests_support::environment::{BOUND, Environment, drained, leader, logged};
use aedile_tests_support::wait::{clock, until};
use aedile_tests_support::{catalog, inspect};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_stops_ends_leadership_in_time_and_comes_back() {
    let mut server = Cluster::start().await.unwrap();
    let env = Environment::at(server.url("postgres"), 40, 20).await;
    env.put_all();
    let mut a = env.node("a", &["--heartbeat", "1s"]);
    let mut raw = env.raw().await;
    drained(&mut raw, BOUND).await;
    // The moment after a renewal, so that the row's end is the true one.
    let (_, first, _) = leader(&mut raw, &[&a], BOUND).await;
    let (held, _) = until("a renewal", BOUND, async || {
        inspect::lease(&mut raw)
            .await
            .filter(|lease| lease.expires != first.expires)
    })
    .await;
    drop(raw);
    server.stop();
    logged(&a, "term is ending").await;
    let lost = when(&a.log(), "term is ending").unwrap();
    println!(
        "the database stopped: leadership ended {} ms before the lease could expire",
        held.expires - lost
    );
    assert!(lost < held.expires, "it led for longer than its lease");
    assert!(a.ended().is_none(), "the node died");

    let before = clock().boot();
    server.restart().await.unwrap();
    let mut raw = env.raw().await;
    let marked = &env.catalog.live[20..];
    catalog::destroyed(&mut raw, marked).await;
    drained(&mut raw, BOUND).await;
    println!(
        "drained {:?} after the database began to start",
        clock().boot().since(before)
    );
    let again = inspect::lease(&mut raw).await.unwrap();
    assert!(again.names("a") && again.epoch > held.epoch, "{again:?}");
    assert_eq!(a.stop(), Some(0), "{}", a.log());
}
