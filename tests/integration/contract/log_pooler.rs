//! A log by way of a pooler in transaction mode: neither a prepared statement nor a
//! setting of the session outlives a transaction.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use aedile_log::{Answer, Fence, LogErrorKind, LogOptions, Reader};
use aedile_tests_support::databases::{Cluster, Pooler, Raw};
use aedile_tests_support::logs::{
    BOUND, clock, create_stream, id, meta_url, open, propose, put, register, until,
};

/// Everybody's lease is held by `a`, at epoch 7, for long.
const HELD: &str = "UPDATE meta_lease SET holder = 'a', epoch = 7, expires_at_ms = 9000000000000";

/// Nothing of a client is left on the server's connection.
const CLEAN: &str = "DO $$ BEGIN IF current_setting('statement_timeout') <> '0' \
     OR current_setting('lock_timeout') <> '0' \
     OR current_setting('default_transaction_read_only') <> 'off' \
     OR EXISTS (SELECT 1 FROM pg_prepared_statements) THEN \
     RAISE EXCEPTION 'something is left behind'; END IF; END $$";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PgBouncer"]
async fn a_pooler_that_refuses_settings_is_enough() {
    // Two connections for all: a client meets now one, now the other.
    works(2, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PgBouncer"]
async fn a_pooler_that_drops_settings_is_enough() {
    works(1, "ignore_startup_parameters = extra_float_digits, options").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PgBouncer"]
async fn what_the_url_sets_is_never_dropped() {
    let cluster = Cluster::start().await.unwrap();
    for setting in ["", "ignore_startup_parameters = options"] {
        let pooler = Pooler::with(&cluster, 1, setting).await.unwrap();
        // The log of another schema: what `aedile bench` writes to.
        let url = format!("{}&options[search_path]=other", pooler.url("postgres"));
        let refused = open(&url, LogOptions::default()).await.unwrap_err();
        assert!(refused.to_string().contains("options"), "{refused}");
    }
    let mut direct = Raw::connect(&cluster.url("postgres")).await.unwrap();
    assert_eq!(direct.tables().await.unwrap(), [""; 0]);
}

async fn works(connections: u32, setting: &str) {
    let cluster = Cluster::start().await.unwrap();
    let pooler = Pooler::with(&cluster, connections, setting).await.unwrap();
    let url = pooler.url("postgres");
    let options = LogOptions {
        snapshot_every: Some(8),
        // What the other appends is answered by its rows, also if its reply comes late.
        snapshot_tail: 16,
        ..LogOptions::default()
    };
    let first = open(&url, options).await.unwrap();
    let second = open(&url, LogOptions::default()).await.unwrap();
    let mut direct = Raw::connect(&cluster.url("postgres")).await.unwrap();

    // Appends that meet each other, until a snapshot has taken the first rows.
    propose(&first, register()).await;
    for number in 0..20 {
        let (a, b) = (format!("/a/{number}"), format!("/b/{number}"));
        let (a, b) = tokio::join!(
            propose(&first, put(&a, "it's \\ $1")),
            propose(&second, put(&b, "x"))
        );
        assert!(matches!((&a, &b), (Answer::Applied(_), Answer::Applied(_))));
    }
    until("a snapshot", async || {
        let index = direct.snapshot_index().await.unwrap();
        (index > 0).then_some(index)
    })
    .await;

    // A fence holds, and then does not.
    direct.run(HELD).await.unwrap();
    let ours = Fence::shared("a", 7);
    let landed = first.propose_fenced(vec![create_stream()], &ours).await;
    assert_eq!(id(&landed.unwrap()[0]), 0);
    let stale = Fence::shared("a", 6);
    let out = second.propose_fenced(vec![create_stream()], &stale).await;
    assert!(matches!(out.unwrap()[0], Answer::FencedOut(_)));

    // All see the same, whoever reads, and however late.
    let (state, _) = direct.read().await.unwrap().state();
    let late = open(&url, LogOptions::default()).await.unwrap();
    for log in [&first, &second, &late] {
        let view = log.catch_up(BOUND).await.unwrap();
        assert_eq!(view.state.encode_snapshot(), state.encode_snapshot());
    }
    let reader = Reader::open(&meta_url(&url), &clock()).await.unwrap();
    let view = reader.view().await.unwrap();
    assert_eq!(view.state.encode_snapshot(), state.encode_snapshot());
    let mut stranger = Raw::connect(&url).await.unwrap();
    for _ in 0..4 {
        stranger.run(CLEAN).await.unwrap();
    }

    // A reader writes nothing, not even where what it reads would.
    direct
        .run(
            "CREATE FUNCTION writes() RETURNS bigint LANGUAGE sql AS \
             $$ INSERT INTO meta_log VALUES (1000000, '') RETURNING idx $$; \
             DROP TABLE aedile_lease; CREATE VIEW aedile_lease AS SELECT 'a'::text AS name, \
             ''::text AS holder, writes() AS epoch, 0::bigint AS expires_at_ms",
        )
        .await
        .unwrap();
    let refused = reader.lease_rows().await.unwrap_err();
    assert_eq!(refused.kind(), LogErrorKind::ReadOnly, "{refused}");
    reader.close().await;
    for log in [first, second, late] {
        log.close().await;
    }
}
