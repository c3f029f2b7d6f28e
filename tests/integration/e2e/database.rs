//! A database that goes away: refusing, or saying nothing.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::binary::{Node, when};
use aedile_tests_support::databases::{Cluster, Database, Kind};
use aedile_tests_support::environment::{BOUND, Environment, drained, leader, logged};
use aedile_tests_support::proxy::Proxy;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_that_hangs_ends_leadership_before_another_leads() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let (host, port) = database.address().unwrap();
    let proxy = Proxy::start(host, port).await.unwrap();
    let env = Environment::at(database.url(), 20, 20).await;
    for key in env.catalog.keys() {
        env.put(&key);
    }
    let url = database.url_by("127.0.0.1", proxy.port()).unwrap();
    let storage = env.storage();
    let args = [
        "--meta-url",
        &url,
        "--storage",
        &storage,
        "--heartbeat",
        "1s",
    ];
    let a = Node::start("a", env.dir(), &args);
    let mut raw = env.raw().await;
    drained(&mut raw, BOUND).await;
    let (_, first, _) = leader(&mut raw, &[&a], BOUND).await;
    let b = env.node("b", &[]);
    until("b is up", BOUND, async || {
        let nodes = raw.texts("SELECT node FROM aedile_node").await.ok()?;
        nodes.iter().any(|node| node == "b").then_some(())
    })
    .await;
    proxy.black_hole();
    let (_, second, _) = leader(&mut raw, &[&b], BOUND).await;
    assert!(
        second.epoch > first.epoch,
        "{} follows {}",
        second.epoch,
        first.epoch
    );
    logged(&a, "term is ending").await;
    logged(&b, "leading epoch").await;
    let lost = when(&a.log(), "term is ending").unwrap();
    let led = when(&b.log(), "leading epoch").unwrap();
    println!(
        "the database hung: a was done {} ms before b led",
        led - lost
    );
    assert!(lost <= led, "two led at once");
    // What the other does meanwhile, and what comes of the first when it is
    // let through again: nothing.
    catalog::destroyed(&mut raw, &env.catalog.live[10..]).await;
    drained(&mut raw, BOUND).await;
    let last = raw.last().await.unwrap();
    proxy.open();
    logged(&a, "no longer leading").await;
    until("it follows", BOUND, async || {
        let rows = raw
            .texts("SELECT status FROM aedile_node WHERE node = 'a'")
            .await
            .ok()?;
        rows.first()?.contains("\"follower\"").then_some(())
    })
    .await;
    assert_eq!(raw.last().await.unwrap(), last);
    let lease = inspect::lease(&mut raw).await.unwrap();
    assert!(lease.names("b") && lease.epoch == second.epoch, "{lease:?}");
}
