//! The log client on later dialects: senders, the empty log and verification.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aedile_log::{Answer, DialectOptions, Log, LogError, LogOptions};
use aedile_state::Dialect::{Kafka, Proposer, Retention};
use aedile_state::{Command, NodeId, Sender, StreamId};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::{clock, lagging, meta_url, open, put};
use aedile_tests_support::picomq::{NODE, Picomq, register};
use aedile_tests_support::wait::until;

for_each_database!(
    a_guessed_layout_never_follows_picomqs_first_row,
    clients_that_share_a_sender_id_never_reject_each_other,
    a_snapshot_settles_the_dialect_and_a_divergence_revokes_it
);

async fn assert_applied(log: &Log, key: &str, count: usize) {
    let puts = (0..count).map(|at| put(&format!("aedile/{key}/{at}"), "v"));
    let answers = log.propose(puts.collect()).await.unwrap();
    assert_eq!(
        answers
            .iter()
            .filter(|answer| matches!(answer, Answer::Applied(_)))
            .count(),
        count,
        "{answers:?}"
    );
}

async fn a_guessed_layout_never_follows_picomqs_first_row(kind: Kind) {
    let mut pico = Picomq::empty(kind, Retention).await;
    let log = open(&pico.url(), lagging()).await.unwrap();
    log.catch_up(BOUND).await.unwrap();
    pico.start().await;
    // It is refused if the client had not read the new row yet, and else re-encoded.
    let first = log.propose(vec![put("aedile/a", "v")]).await;
    assert_applied(&log, "b", 1).await;
    let (_, state) = pico.accepted_after(0).await;
    assert_eq!(state.kv_get("aedile/a").is_some(), first.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_sender_is_chosen_when_the_first_has_gone() {
    let mut pico = Picomq::new(Kind::Sqlite, Retention, 1).await;
    pico.send(vec![register(NodeId(2))]).await;
    let log = open(&pico.url(), lagging()).await.unwrap();
    log.catch_up(BOUND).await.unwrap();
    pico.stop().await;
    assert_applied(&log, "fenced", 600).await;
    pico.send(vec![register(NodeId(2))]).await;
    assert_applied(&log, "restarted", 1).await;
    assert_eq!(pico.state().await.counts().keys, 601);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_live_node_only_an_unused_sender_id_writes() {
    let mut pico = Picomq::new(Kind::Sqlite, Proposer, 1).await;
    pico.stop().await;
    let (url, last) = (meta_url(&pico.url()), pico.last().await);
    let client = async |sender_id| {
        let dialect = DialectOptions {
            sender_id,
            ..DialectOptions::default()
        };
        Log::open_with(&url, LogOptions::default(), dialect, clock())
            .await
            .unwrap()
    };
    for id in [None, Some(NODE.node)] {
        let refused = client(id).await.propose(vec![put("aedile/a", "v")]).await;
        assert!(
            matches!(refused, Err(LogError::NotAppended { .. })),
            "{refused:?}"
        );
    }
    assert_eq!(pico.last().await, last);
    let (one, other) = (
        client(Some(NodeId(90))).await,
        client(Some(NodeId(90))).await,
    );
    assert_applied(&one, "a", 600).await;
    pico.accepted_after(last).await;
    tokio::join!(assert_applied(&one, "b", 1), assert_applied(&other, "c", 1));
    let state = pico.state().await;
    assert_eq!(
        (
            state.live_nodes().count(),
            state.node(NodeId(90)).unwrap().slots
        ),
        (0, 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_while_an_intermediate_format_fits() {
    let mut pico = Picomq::empty(Kind::Sqlite, Retention).await;
    pico.send(vec![register(NODE.node)]).await;
    let log = open(&pico.url(), LogOptions::default()).await.unwrap();
    assert!(log.propose(vec![put("aedile/a", "v")]).await.is_err());
    assert_eq!(pico.last().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_snapshot_is_written_before_the_dialect_is_verified() {
    let mut pico = Picomq::new(Kind::Sqlite, Kafka, 1).await;
    let options = LogOptions {
        snapshot_every: Some(1),
        ..LogOptions::default()
    };
    let log = open(&pico.url(), options).await.unwrap();
    assert_applied(&log, "a", 1).await;
    log.close().await;
    assert_eq!(pico.raw.snapshot_index().await.unwrap(), 0);
}

async fn a_snapshot_settles_the_dialect_and_a_divergence_revokes_it(kind: Kind) {
    for (dialect, marks) in [(Proposer, 0), (Retention, 2)] {
        let mut pico = Picomq::new(kind, dialect, 3).await;
        let Sender {
            node,
            epoch: node_epoch,
        } = NODE;
        pico.send(vec![Command::TrimStream {
            node,
            node_epoch,
            stream: StreamId(0),
            epoch: 1,
            new_start_offset: 2,
        }])
        .await;
        let log = open(&pico.url(), LogOptions::default()).await.unwrap();
        assert_eq!(log.view().state.counts().marks, 0);
        pico.snapshot().await;
        until("a verification", BOUND, async || {
            log.view().state.is_dialect_confirmed().then_some(())
        })
        .await;
        assert_eq!(log.verification().unwrap().dialect, dialect);
        assert_eq!(log.view().state.counts().marks, marks);
        assert!(pico.json("status")["dialect"]["restriction"].is_null());

        let stale = pico.state().await.encode_snapshot();
        assert_applied(&log, "a", 1).await;
        let index = pico.last().await;
        pico.raw.store_snapshot(index, &stale).await.unwrap();
        until("a revocation", BOUND, async || {
            log.verification().is_none().then_some(())
        })
        .await;
        assert!(pico.json("status")["dialect"]["restriction"].is_string());
    }
}

async fn clients_that_share_a_sender_id_never_reject_each_other(kind: Kind) {
    let mut pico = Picomq::new(kind, Proposer, 1).await;
    pico.stop().await;
    let (url, last) = (meta_url(&pico.url()), pico.last().await);
    let (mut dialect, mut clients) = (DialectOptions::default(), Vec::new());
    dialect.sender_id = Some(NodeId(90));
    for _ in 0..8 {
        clients.push(
            Log::open_with(&url, lagging(), dialect, clock())
                .await
                .unwrap(),
        );
    }
    // All views show the same epoch, so all but the first client must choose another.
    let writes = clients.iter().zip(0..).map(async |(client, number)| {
        assert_applied(client, &number.to_string(), 2).await;
    });
    futures_util::future::join_all(writes).await;
    let (_, state) = pico.accepted_after(last).await;
    assert_eq!(state.live_nodes().count(), 0);
}
