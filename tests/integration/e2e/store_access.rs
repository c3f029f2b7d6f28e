//! A node that cannot use the store does not keep others from working.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use aedile_state::Dialect;
use aedile_tests_support::binary::Node;
use aedile_tests_support::catalog::content;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, drained, leader, logged};
use aedile_tests_support::inspect;
use aedile_tests_support::leases::Native;
use aedile_tests_support::picomq::Picomq;
use aedile_tests_support::s3::{self, S3Server};
use aedile_tests_support::wait::until;

const HOUR: Duration = Duration::from_secs(3600);

async fn cluster() -> (Picomq, Native) {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 8).await;
    pico.destroy(&[6, 7]).await;
    std::fs::create_dir(pico.dir().join("mount")).unwrap();
    let native = Native::new(inspect::connect(&pico.url()).await, "node-1-1");
    (pico, native)
}

/// A node whose store is an empty mount point, once it has noticed.
async fn unmounted(pico: &Picomq, name: &str, more: &[&str]) -> Node {
    let storage = format!("-2@file://{}/mount", pico.dir().display());
    let place = ["--meta-url", &pico.url(), "--storage", &storage];
    let node = Node::start(name, pico.dir(), &[&place[..], more].concat());
    logged(&node, "this node cannot use the store").await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn under_a_hold_the_lease_passes_only_between_aedile_nodes() {
    let (mut pico, mut native) = cluster().await;
    pico.aedile(0, "hold add 7");
    let anna = unmounted(&pico, "anna", &[]).await;
    let ben = unmounted(&pico, "ben", &[]).await;
    let _cleo = pico.node("cleo", &[]);
    until("the healthy node deletes", BOUND, async || {
        assert!(!native.acquire(HOUR).await, "PicoMQ got the lease");
        (pico.state().await.counts().marks == 1).then_some(())
    })
    .await;
    assert_eq!(pico.stored(8), [0, 1, 2, 3, 4, 5, 7]);
    for node in [anna, ben] {
        assert!(node.log().contains("no longer leading"), "{}", node.log());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_takes_over_only_once_the_store_is_back() {
    let (mut pico, mut native) = cluster().await;
    assert!(native.acquire(HOUR).await);
    pico.aedile(5, "run --until-idle --take-over --storage file://DIR/mount");
    let node = unmounted(&pico, "anna", &["--take-over"]).await;
    assert_eq!(
        inspect::lease(&mut pico.raw).await.unwrap().holder,
        "node-1-1"
    );
    std::fs::rename(pico.dir().join("objects"), pico.dir().join("mount")).unwrap();
    leader(&mut pico.raw, &[&node], BOUND).await;
    drained(&mut pico.raw, BOUND).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_clusters_directory_mounted_during_a_term_is_not_adopted() {
    let (mut pico, _) = cluster().await;
    let other = Picomq::new(Kind::Sqlite, Dialect::Base, 20).await;
    let node = pico.node("anna", &[]);
    drained(&mut pico.raw, BOUND).await;
    std::fs::rename(pico.dir().join("objects"), pico.dir().join("mount")).unwrap();
    std::fs::rename(other.dir().join("objects"), pico.dir().join("objects")).unwrap();
    pico.destroy(&[5]).await;
    logged(&node, "the directory was replaced, and").await;
    assert_eq!(pico.stored(20).len(), 20);
    assert_eq!(pico.state().await.counts().marks, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_revoked_keys_it_yields_to_picomq_until_they_work_again() {
    let server = S3Server::start("records").await.unwrap();
    let env = Environment::without_bytes(Kind::Sqlite, 8, 2).await;
    for key in env.catalog.keys() {
        server.put(&key, &content(&key)).unwrap();
    }
    let args = [
        "--meta-url",
        env.url(),
        "--storage",
        &server.uri(),
        "--take-over",
    ];
    let node = Node::start_with("anna", env.dir(), &args, &server.environment());
    let mut raw = env.raw().await;
    drained(&mut raw, BOUND).await;

    server
        .faults()
        .refuse(s3::Kind::Any, 403, "InvalidAccessKeyId", usize::MAX);
    logged(&node, "the storage cannot be used").await;
    let mut native = Native::new(env.raw().await, "node-1-1");
    until("PicoMQ leads", BOUND, async || {
        native.acquire(HOUR).await.then_some(())
    })
    .await;
    logged(&node, "this node cannot use the store").await;

    server.faults().clear();
    leader(&mut raw, &[&node], BOUND).await;
}
