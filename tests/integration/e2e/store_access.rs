//! A node's directory is replaced while it runs.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_state::Dialect;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, drained, logged};
use aedile_tests_support::picomq::Picomq;

#[tokio::test(flavor = "multi_thread")]
async fn another_clusters_directory_mounted_during_a_term_is_not_adopted() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 8).await;
    pico.destroy(&[6, 7]).await;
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
