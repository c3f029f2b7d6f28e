//! Freezing and reserving leases beside PicoMQ's, on each database.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_tests_support::databases::Kind;
use aedile_tests_support::for_each_database;
use std::time::Duration;

use aedile_state::Dialect::{Base, Retention};
use aedile_tests_support::inspect;
use aedile_tests_support::leases::Native;
use aedile_tests_support::picomq::{Picomq, assert_contains};

for_each_database!(
    freeze_leaves_picomqs_row_alone,
    pass_under_a_hold_reserves_the_lease
);

const HOUR: Duration = Duration::from_secs(3600);

async fn native(pico: &Picomq) -> Native {
    Native::new(inspect::connect(&pico.url()).await, "node-1-1")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_freeze_left_on_meta_lease_still_stops_aedile_and_is_reported() {
    let mut pico = Picomq::empty(Kind::Sqlite, Retention).await;
    pico.aedile(0, "lease freeze");
    pico.start().await;
    assert_contains(&pico.aedile(0, "check"), "stops PicoMQ's node failover");
    pico.aedile(9, "run --until-idle --wait 1s");
    pico.aedile(0, "lease unfreeze");
    assert!(native(&pico).await.acquire(HOUR).await);
    pico.aedile(0, "run --until-idle");
}

async fn freeze_leaves_picomqs_row_alone(kind: Kind) {
    let mut pico = Picomq::new(kind, Retention, 2).await;
    let lease = inspect::lease(&mut pico.raw).await;
    pico.destroy(&[1]).await;
    assert_contains(&pico.aedile(0, "lease freeze"), "only Aedile is stopped");
    pico.aedile(9, "run --until-idle --wait 1s");
    assert_eq!(pico.stored(2), [0, 1]);
    pico.aedile(0, "lease unfreeze");
    pico.aedile(0, "run --until-idle");
    assert_eq!(pico.stored(2), [0]);
    assert_eq!(inspect::lease(&mut pico.raw).await, lease);
    pico.aedile(0, "lease freeze --who ann");
    assert_contains(&pico.aedile(0, "lease history"), "frozen by ann");
}

async fn pass_under_a_hold_reserves_the_lease(kind: Kind) {
    let pico = Picomq::new(kind, Base, 2).await;
    let mut native = native(&pico).await;
    assert!(native.acquire(HOUR).await);
    pico.aedile(5, "hold add 1");
    pico.aedile(0, "run --until-idle --take-over");
    assert!(!native.acquire(HOUR).await, "the lease is reserved");
    assert_eq!(pico.json("lease freeze")["stops_picomq"], true);
    pico.aedile(0, "lease unfreeze");
    assert!(!native.acquire(HOUR).await, "it is still reserved");
    pico.aedile(0, "hold rm 1");
    pico.aedile(0, "run --until-idle --take-over");
    assert!(native.acquire(HOUR).await, "without a hold it is released");
}
