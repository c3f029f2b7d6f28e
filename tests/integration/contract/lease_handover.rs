//! A successor acts on a release or an expiry without waiting for its next poll.

use aedile_lease::Leadership;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::leases::{Node, options, rarely_polling, shared_row};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn oban_847_a_clean_handover_takes_a_moment() {
    const ROUNDS: usize = 60;
    let database = Database::create(Kind::Postgres).await.expect("a database");
    let url = database.url();
    let mut nodes = [
        Node::start(rarely_polling(&url, "a")),
        Node::start(rarely_polling(&url, "b")),
    ];
    for round in 0..ROUNDS {
        let leading = loop {
            let [a, b] = &nodes;
            match (a.now().holding(), b.now().holding()) {
                (Some(_), _) => break 0,
                (_, Some(_)) => break 1,
                _ => {
                    let [a, b] = &mut nodes;
                    tokio::select! { _ = a.term() => {} _ = b.term() => {} }
                }
            }
        };
        let (term, authority) = nodes[leading].term().await;
        // The other one knows the row of this term.
        nodes[1 - leading]
            .until("following", |now| {
                matches!(now, Leadership::Follower { seen: Some(seen) }
                    if seen.epoch == term.epoch)
            })
            .await;
        nodes[leading].hand_over(&term).await;
        assert!(!authority.holds(), "round {round}");
        let (next, _) = nodes[1 - leading].term().await;
        assert_eq!(next.epoch, term.epoch + 1);
        nodes[leading].fit();
    }
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn vault_2949_a_crash_is_taken_over_when_the_lease_lapses() {
    for kind in [Kind::Sqlite, Kind::Postgres] {
        const ROUNDS: usize = 3;
        let database = Database::create(kind).await.expect("a database");
        let url = database.url();
        let mut raw = database.raw().await.expect("a connection");
        for _ in 0..ROUNDS {
            let mut leader = Node::start(options(&url, "n"));
            leader.term().await;
            let mut other = Node::start(rarely_polling(&url, "n"));
            other.following().await;
            drop(leader);
            let abandoned = shared_row(&mut raw).await.expect("a row");
            abandoned.assert_expires_within_ttl();
            other.term().await;
            abandoned.assert_expired();
            other.stop().await;
        }
    }
}
