//! Aedile alongside PicoMQ's own lease and cleaner.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_tests_support::databases::Kind;
use aedile_tests_support::for_each_database;
use aedile_tests_support::wait::until;
use std::time::Duration;

use aedile_state::Dialect::{Base, Kafka, Retention};
use aedile_state::{Command, StreamId};
use aedile_tests_support::environment::{BOUND, leader, logged};
use aedile_tests_support::inspect;
use aedile_tests_support::leases::Native;
use aedile_tests_support::picomq::{NODE, Picomq, assert_says};

for_each_database!(
    a_freeze_stops_aedile_alone,
    a_restart_under_a_hold_keeps_the_lease_from_picomq
);

const HOUR: Duration = Duration::from_secs(3600);

async fn native(pico: &Picomq) -> Native {
    Native::new(inspect::connect(&pico.url()).await, "node-1-1")
}

async fn queue_length(pico: &mut Picomq, marks: usize) {
    until("the queue drains", BOUND, async || {
        (pico.state().await.counts().marks == marks).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn both_cleaners_run_and_aedile_drains_what_picomq_is_stuck_on() {
    let mut pico = Picomq::new(Kind::Sqlite, Retention, 400).await;
    pico.snapshot().await;
    assert!(native(&pico).await.acquire(HOUR).await);
    let lease = inspect::lease(&mut pico.raw).await;
    // PicoMQ's cleaner deletes up to this object, fails, and never cleans a mark.
    std::fs::remove_file(pico.path(100)).unwrap();
    std::fs::create_dir_all(pico.path(100).join("undeletable")).unwrap();
    pico.destroy(&Vec::from_iter(20..200)).await;
    pico.clean().await;
    assert_eq!(
        (pico.state().await.counts().marks, pico.stored(200).len()),
        (180, 120)
    );

    pico.aedile(0, "plugin enable scrub");
    pico.aedile(0, "plugin set scrub --every 100ms");
    let mut node = pico.node("anna", &[]);
    queue_length(&mut pico, 1).await;
    std::fs::remove_dir_all(pico.path(100)).unwrap();
    for id in 200..400 {
        pico.destroy(&[id]).await;
        if id % 4 == 0 {
            pico.clean().await;
        }
    }
    queue_length(&mut pico, 0).await;
    assert_eq!(node.stop(), Some(0));
    assert_eq!(pico.stored(400), Vec::from_iter(0..20));
    assert_eq!(inspect::lease(&mut pico.raw).await, lease);
    let log = node.log();
    assert!(
        !log.contains("ERROR") && !log.contains("nothing is deleted"),
        "{log}"
    );
    assert_says(&pico.aedile(0, "run --until-idle"), "no work remains");
}

#[tokio::test(flavor = "multi_thread")]
async fn meta_lease_is_released_when_a_later_dialect_appears() {
    let mut pico = Picomq::empty(Kind::Sqlite, Retention).await;
    let node = pico.node("anna", &["--take-over", "--min-age", "1s", "--ttl", "5m"]);
    leader(&mut pico.raw, &[&node], BOUND).await;
    pico.start().await;
    logged(&node, "ignoring --take-over").await;
    assert!(native(&pico).await.acquire(HOUR).await);
    pico.stream(2).await;
    pico.destroy(&[1]).await;
    queue_length(&mut pico, 0).await;
    assert_eq!(
        inspect::lease(&mut pico.raw).await.unwrap().holder,
        "node-1-1"
    );
    for command in ["check", "run", "run --until-idle"] {
        assert_says(
            &pico.aedile(2, &format!("{command} --take-over")),
            "failover",
        );
    }
}

async fn a_freeze_stops_aedile_alone(kind: Kind) {
    let mut pico = Picomq::new(kind, Retention, 2).await;
    let lease = inspect::lease(&mut pico.raw).await;
    pico.destroy(&[1]).await;
    assert_says(&pico.aedile(0, "lease freeze"), "only Aedile is stopped");
    pico.aedile(0, "plugin enable scrub");
    pico.aedile(0, "plugin set scrub --lease checks");
    let _node = pico.node("anna", &["--heartbeat", "1s"]);
    until("both leases read as frozen", BOUND, async || {
        let status = pico.json("status")["nodes"][0]["status"].clone();
        [&status, &status["named_leases"][0]]
            .iter()
            .all(|lease| lease["detail"].to_string().contains("frozen"))
            .then_some(())
    })
    .await;
    assert_eq!(pico.stored(2), [0, 1]);
    pico.aedile(0, "lease unfreeze");
    queue_length(&mut pico, 0).await;
    assert_eq!(inspect::lease(&mut pico.raw).await, lease);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_left_on_meta_lease_still_stops_aedile_and_is_reported() {
    let mut pico = Picomq::empty(Kind::Sqlite, Retention).await;
    pico.aedile(0, "lease freeze");
    pico.start().await;
    assert_says(&pico.aedile(0, "check"), "stops PicoMQ's node failover");
    pico.aedile(9, "run --until-idle --wait 1s");
    pico.aedile(0, "lease unfreeze");
    assert!(native(&pico).await.acquire(HOUR).await);
    pico.aedile(0, "run --until-idle");
}

async fn a_restart_under_a_hold_keeps_the_lease_from_picomq(kind: Kind) {
    for dialect in [Base, Kafka] {
        let mut pico = Picomq::new(kind, dialect, 2).await;
        let mut native = native(&pico).await;
        assert!(native.acquire(HOUR).await);
        assert_says(&pico.aedile(0, "hold add 1"), "--take-over");
        let mut node = pico.node("anna", &["--take-over"]);
        leader(&mut pico.raw, &[&node], BOUND).await;
        assert!(pico.json("hold add 1")["warning"].is_null());
        assert_eq!(node.stop(), Some(0));
        assert_eq!(node.log().contains("TTLs"), dialect == Kafka);
        let warns = |line: &str| line.contains("WARN") && line.contains("verifying the store");
        assert!(!node.log().lines().any(warns), "{}", node.log());
        assert!(!native.acquire(HOUR).await, "the lease is reserved");
        assert_eq!(pico.json("lease freeze")["stops_picomq"], true);
        pico.aedile(0, "lease unfreeze");
        assert!(!native.acquire(HOUR).await, "it is still reserved");

        let mut node = pico.node("ben", &["--take-over"]);
        leader(&mut pico.raw, &[&node], BOUND).await;
        pico.aedile(0, "hold rm 1");
        assert_eq!(node.stop(), Some(0));
        assert!(native.acquire(HOUR).await, "without a hold it is released");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holds_that_picomq_ignores_are_reported() {
    let mut pico = Picomq::new(Kind::Sqlite, Retention, 4).await;
    pico.snapshot().await;
    for command in ["hold add 3", "hold add stream:0", "check"] {
        assert_says(&pico.aedile(0, command), "cannot be stopped");
    }
    pico.destroy(&[3]).await;
    pico.clean().await;
    let node = pico.node("anna", &[]);
    logged(&node, "held=object 3").await;
    assert!(!node.log().contains("held=stream 0"));
    pico.send(vec![Command::TrimStream {
        node: NODE.node,
        node_epoch: NODE.epoch,
        stream: StreamId(0),
        epoch: 1,
        new_start_offset: 1,
    }])
    .await;
    pico.clean().await;
    logged(&node, "held=stream 0").await;
}
