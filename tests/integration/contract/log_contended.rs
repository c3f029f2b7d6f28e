//! Appends whose index the database chooses: busy writers, delayed requests and each bound.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use std::time::Duration;

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_log::{Answer, Fence, Log, LogError, LogHealth, LogOptions};
use aedile_state::{Command, Dialect, Entry, ObjectId, Sender, codec};
use aedile_tests_support::databases::{Cluster, Database, Kind, Pooler, Raw};
use aedile_tests_support::logs::busy::BusyWriter;
use aedile_tests_support::logs::held::{HOLD, HOLD_AT_COMMIT, LET_GO, patient, someone_waits};
use aedile_tests_support::logs::{
    BOUND, NODE, NODE_EPOCH, clock, create_stream, id, lagging, literal, open, prepare, propose,
    put, register, until,
};
use aedile_tests_support::proxy::{Lose, Proxy};
use aedile_tests_support::{for_each_database, for_each_server};

for_each_database!(
    commands_apply_once_beside_busy_writers_snapshots_and_lost_messages,
    a_fence_applies_to_an_index_that_the_database_chose,
    nothing_lands_on_a_log_that_went_back_and_regrew,
    a_guessed_layout_never_follows_an_unread_row,
);

for_each_server!(
    a_distant_client_with_minimal_privileges_is_not_starved,
    a_late_original_does_not_repeat_its_resend,
    a_late_original_is_declined_once_its_resend_is_truncated,
    a_request_that_arrives_after_its_deadline_is_declined,
    a_snapshot_that_the_claim_waited_for_moves_the_append_above_it,
    a_lost_reply_is_resolved_after_the_term_has_ended,
    a_hold_is_confirmed_when_a_snapshot_has_replaced_its_row,
);

const PACE: Duration = Duration::from_millis(2);
const HELD: &str = "UPDATE meta_lease SET holder = 'a', epoch = 7, expires_at_ms = 9000000000000";

/// A client that has met other writers, so that the database chooses its next index.
struct Fixture {
    log: Log,
    raw: Raw,
    /// In front of the client, except on SQLite.
    proxy: Option<Proxy>,
    database: Database,
}

impl Fixture {
    async fn new(kind: Kind, options: LogOptions) -> Self {
        let database = Database::create(kind).await.unwrap();
        let mut raw = database.raw().await.unwrap();
        let (mut url, mut proxy) = (database.url(), None);
        if let Some((host, port)) = database.address() {
            let proxy = proxy.insert(Proxy::start(host, port).await.unwrap());
            url = database.url_by("127.0.0.1", proxy.port()).unwrap();
        }
        let log = open(&url, options).await.unwrap();
        raw.append_next(&[register()]).await.unwrap();
        log.catch_up(BOUND).await.unwrap();
        raw.run(HELD).await.unwrap();
        other_rows(&mut raw, 8).await;
        propose(&log, put("/own", "")).await;
        Self {
            log,
            raw,
            proxy,
            database,
        }
    }
}

async fn other_rows(raw: &mut Raw, count: usize) {
    for _ in 0..count {
        raw.append_next(&[put("/other", "")]).await.unwrap();
    }
}

async fn streams(raw: &mut Raw) -> usize {
    raw.read().await.unwrap().state().0.counts().streams
}

async fn snapshot_and_truncate(raw: &mut Raw) {
    let log = raw.read().await.unwrap();
    let payload = log.state().0.encode_snapshot();
    raw.store_snapshot(log.last(), &payload).await.unwrap();
    raw.truncate(log.last()).await.unwrap();
}

/// Runs `request`, drops its request or reply, and runs `meanwhile` before it can reconnect.
async fn interrupted<T>(
    proxy: &Proxy,
    what: Lose,
    request: impl Future<Output = T>,
    meanwhile: impl Future<Output = ()>,
) -> T {
    proxy.lose(what, 1);
    proxy.shut_after_loss();
    let outage = async {
        until("a message is lost", async || proxy.is_shut().then_some(())).await;
        meanwhile.await;
        proxy.open();
    };
    tokio::join!(request, outage).0
}

/// Creates one stream, in a small row, a large row or several rows.
fn proposal(round: u64) -> Vec<Command> {
    let padding = match round % 3 {
        0 => Vec::new(),
        1 => vec![Command::CleanDestroyedObjects {
            objects: (0..10_000).map(ObjectId).collect(),
        }],
        _ => vec![put("/padding", ""); 600],
    };
    [vec![create_stream()], padding].concat()
}

async fn commands_apply_once_beside_busy_writers_snapshots_and_lost_messages(kind: Kind) {
    let Fixture {
        log,
        mut raw,
        proxy,
        database,
    } = Fixture::new(kind, LogOptions::default()).await;
    // SQLite's write lock is not fair, so the writers must leave it free at times.
    let pace = if kind == Kind::Sqlite {
        PACE * 20
    } else {
        PACE * 4
    };
    let writers = [
        BusyWriter::start(database.raw().await.unwrap(), pace, Some(20)),
        BusyWriter::start(database.raw().await.unwrap(), pace, None),
    ];
    let (mut round, mut created) = (0, 0);
    while created < 30 || raw.snapshot_index().await.unwrap() == 0 {
        match (&proxy, round % 4) {
            (Some(proxy), 0) => proxy.lose(Lose::Reply, 1),
            (Some(proxy), 2) => proxy.lose(Lose::Request, 1),
            _ => {}
        }
        let answers = log.propose(proposal(round)).await.unwrap();
        let stored = raw.read().await.unwrap();
        assert_eq!(stored.hole(), None);
        let now = stored.state().0.counts().streams as u64;
        match &answers[0] {
            Answer::Unknown => assert!(now <= created + 1, "round {round} was applied twice"),
            answer => assert_eq!((id(answer), now), (created, created + 1)),
        }
        (round, created) = (round + 1, now);
        assert!(round < 2000, "no progress");
    }
    for writer in writers {
        assert!(writer.stop().await.unwrap() > 0);
    }
    assert!(proxy.as_ref().is_none_or(|proxy| proxy.lost() >= 10));
    let view = log.catch_up(BOUND).await.unwrap();
    let (state, _) = raw.read().await.unwrap().state();
    assert_eq!(view.state.encode_snapshot(), state.encode_snapshot());
    log.close().await;
}

/// Appends every kind of proposal, fenced and unfenced, while `raw` writes 500 rows/s.
async fn appends_beside_a_busy_writer(url: &str, mut raw: Raw) {
    let log = open(url, LogOptions::default()).await.unwrap();
    raw.run(HELD).await.unwrap();
    raw.append_next(&[register()]).await.unwrap();
    let writer = BusyWriter::start(raw, PACE, None);
    for round in 0..12 {
        let answers = match round % 2 {
            0 => log.propose(proposal(round)).await,
            _ => {
                log.propose_fenced(proposal(round), &Fence::shared("a", 7))
                    .await
            }
        };
        assert_eq!(id(&answers.unwrap()[0]), round);
    }
    assert!(writer.stop().await.unwrap() > 0);
    log.close().await;
}

async fn a_distant_client_with_minimal_privileges_is_not_starved(kind: Kind) {
    let Fixture {
        log, raw, database, ..
    } = Fixture::new(kind, lagging()).await;
    log.close().await;
    let [read, append] = match kind {
        Kind::Mariadb => ["SELECT ON *", "INSERT, DELETE ON meta_log"],
        _ => [
            "SELECT ON ALL TABLES IN SCHEMA public",
            "INSERT ON meta_log",
        ],
    };
    let role = database
        .role(&[read, append, "UPDATE ON meta_lease"])
        .await
        .unwrap();
    let (_proxy, distant) = Proxy::distant(&database, Duration::from_millis(20))
        .await
        .unwrap();
    let (login, _) = role.split_once('@').unwrap();
    let (_, address) = distant.split_once('@').unwrap();
    appends_beside_a_busy_writer(&format!("{login}@{address}"), raw).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PgBouncer"]
async fn the_database_chooses_indexes_through_a_pooler() {
    let cluster = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&cluster, 2).await.unwrap();
    let direct = Raw::connect(&cluster.url("postgres")).await.unwrap();
    appends_beside_a_busy_writer(&pooler.url("postgres"), direct).await;
}

async fn a_fence_applies_to_an_index_that_the_database_chose(kind: Kind) {
    let mut fixture = Fixture::new(kind, lagging()).await;
    let Fixture { log, raw, .. } = &mut fixture;
    for round in 0..3 {
        other_rows(raw, 3).await;
        let last = raw.last().await.unwrap();
        let answers = log
            .propose_fenced(proposal(round), &Fence::shared("a", 6))
            .await
            .unwrap();
        assert!(matches!(&answers[0], Answer::FencedOut(reason) if reason.contains("epoch 7")));
        assert_eq!(raw.last().await.unwrap(), last);
        other_rows(raw, 3).await;
        let answers = log
            .propose_fenced(proposal(round), &Fence::shared("a", 7))
            .await
            .unwrap();
        assert_eq!(id(&answers[0]), round);
    }
    fixture.log.close().await;
}

async fn nothing_lands_on_a_log_that_went_back_and_regrew(kind: Kind) {
    for regrown in [0, 5] {
        let mut fixture = Fixture::new(kind, lagging()).await;
        let Fixture { log, raw, .. } = &mut fixture;
        let lose = format!("DELETE FROM meta_log WHERE idx >= {}", log.view().index);
        raw.run(&lose).await.unwrap();
        other_rows(raw, regrown).await;
        log.propose(vec![create_stream()]).await.unwrap_err();
        assert!(matches!(*log.health().borrow(), LogHealth::WentBack { .. }));
        fixture.log.close().await;
        assert_eq!(streams(&mut fixture.raw).await, 0);
    }
}

async fn a_guessed_layout_never_follows_an_unread_row(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let log = open(&database.url(), lagging()).await.unwrap();
    log.catch_up(BOUND).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    let sender = Sender {
        node: NODE,
        epoch: NODE_EPOCH,
    };
    let row = codec::encode_row(Dialect::NEWEST, &[Entry::new(put("/a", ""), Some(sender))]);
    assert!(raw.append(1, &row.unwrap()).await.unwrap());
    // This fails unless the tailer happened to read the row first.
    let result = log.propose(vec![put("/b", "")]).await;
    assert!(
        matches!(result, Ok(_) | Err(LogError::NotAppended { .. })),
        "{result:?}"
    );
    log.close().await;
    for (_, row) in raw.rows_after(0).await.unwrap() {
        codec::decode_row(Dialect::NEWEST, &row).unwrap();
    }
}

async fn late_original(kind: Kind, truncate: bool) {
    let mut fixture = Fixture::new(kind, lagging()).await;
    let (raw, proxy) = (&mut fixture.raw, fixture.proxy.as_ref().unwrap());
    proxy.detain_next();
    other_rows(raw, 3).await;
    assert_eq!(id(&propose(&fixture.log, create_stream()).await), 0);
    if truncate {
        snapshot_and_truncate(raw).await;
    }
    other_rows(raw, 3).await;
    let last = raw.last().await.unwrap();
    deliver(proxy).await;
    assert_eq!((streams(raw).await, raw.last().await.unwrap()), (1, last));
    fixture.log.close().await;
}

/// Delivers the detained request and waits until the server has answered it.
async fn deliver(proxy: &Proxy) {
    proxy.release_detained();
    until("the late request ends", async || {
        (proxy.lost() == 1).then_some(())
    })
    .await;
}

async fn a_late_original_does_not_repeat_its_resend(kind: Kind) {
    late_original(kind, false).await;
}

async fn a_late_original_is_declined_once_its_resend_is_truncated(kind: Kind) {
    late_original(kind, true).await;
}

async fn a_request_that_arrives_after_its_deadline_is_declined(kind: Kind) {
    // The proposal's time runs out during its first attempt.
    let timeout = Duration::from_secs(3);
    let options = LogOptions {
        propose_timeout: timeout,
        statement_timeout: timeout,
        ..lagging()
    };
    let mut fixture = Fixture::new(kind, options).await;
    let (raw, proxy) = (&mut fixture.raw, fixture.proxy.as_ref().unwrap());
    proxy.detain_next();
    assert_eq!(
        propose(&fixture.log, create_stream()).await,
        Answer::Unknown
    );
    propose(&fixture.log, prepare(1, 0)).await;
    deliver(proxy).await;
    assert_eq!(streams(raw).await, 0);
    fixture.log.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn a_resend_waits_for_an_original_that_is_still_committing() {
    const BLOCKED: &str = "SELECT count(*) FROM pg_stat_activity \
        WHERE datname = current_database() AND wait_event_type = 'Lock'";
    let mut fixture = Fixture::new(Kind::Postgres, patient()).await;
    let (raw, proxy) = (&mut fixture.raw, fixture.proxy.as_ref().unwrap());
    raw.run(HOLD_AT_COMMIT).await.unwrap();
    raw.run(HOLD).await.unwrap();
    let race = async {
        someone_waits(raw).await;
        proxy.disconnect();
        until("both attempts wait", async || {
            (raw.integers(BLOCKED).await.unwrap() == [2]).then_some(())
        })
        .await;
        raw.run(LET_GO).await.unwrap();
    };
    let (answer, ()) = tokio::join!(propose(&fixture.log, create_stream()), race);
    assert_eq!(id(&answer), 0);
    assert_eq!(id(&propose(&fixture.log, create_stream()).await), 1);
    fixture.log.close().await;
}

/// The claimed index is free again, but only because it was written and truncated meanwhile.
async fn a_snapshot_that_the_claim_waited_for_moves_the_append_above_it(kind: Kind) {
    let mut fixture = Fixture::new(kind, patient()).await;
    let Fixture {
        log, raw, database, ..
    } = &mut fixture;
    let mut watch = database.raw().await.unwrap();
    let next = raw.last().await.unwrap() + 1;
    let empty = literal(kind, &codec::encode_batch(&[]));
    let snapshot = literal(kind, &log.view().state.encode_snapshot());
    raw.run(&format!(
        "BEGIN; INSERT INTO meta_log VALUES ({next}, {empty})"
    ))
    .await
    .unwrap();
    let truncate = async {
        someone_waits(&mut watch).await;
        let sql = format!(
            "INSERT INTO meta_snapshot VALUES (0, {next}, {snapshot}); \
             DELETE FROM meta_log WHERE idx = {next}; COMMIT"
        );
        raw.run(&sql).await.unwrap();
    };
    let (answer, ()) = tokio::join!(propose(log, create_stream()), truncate);
    assert_eq!(id(&answer), 0);
    let rows = raw.rows_after(next - 1).await.unwrap();
    assert_eq!(rows.iter().map(|row| row.0).collect::<Vec<_>>(), [next + 1]);
    fixture.log.close().await;
}

async fn a_lost_reply_is_resolved_after_the_term_has_ended(kind: Kind) {
    for what in [Lose::Reply, Lose::Request] {
        let mut fixture = Fixture::new(kind, lagging()).await;
        let (raw, proxy) = (&mut fixture.raw, fixture.proxy.as_ref().unwrap());
        let fence = Fence::shared("a", 7);
        let request = fixture.log.propose_fenced(proposal(1), &fence);
        let take_over = async { raw.run("UPDATE meta_lease SET epoch = 8").await.unwrap() };
        let answers = interrupted(proxy, what, request, take_over).await.unwrap();
        match what {
            Lose::Reply => assert_eq!(id(&answers[0]), 0),
            Lose::Request => assert!(matches!(answers[0], Answer::FencedOut(_))),
        }
        assert_eq!(streams(raw).await, usize::from(what == Lose::Reply));
        fixture.log.close().await;
    }
}

async fn a_hold_is_confirmed_when_a_snapshot_has_replaced_its_row(kind: Kind) {
    for what in [Lose::Reply, Lose::Request] {
        let mut fixture = Fixture::new(kind, lagging()).await;
        let (raw, proxy) = (&mut fixture.raw, fixture.proxy.as_ref().unwrap());
        let (clock, target) = (clock(), Target::Object(ObjectId(1)));
        let request = hold::add(&fixture.log, &clock, target, ("operator", "audit"), None);
        let cover = async {
            other_rows(raw, 1).await;
            snapshot_and_truncate(raw).await;
        };
        let added = interrupted(proxy, what, request, cover).await;
        assert_eq!(added.is_ok(), what == Lose::Reply, "{added:?}");
        fixture.log.close().await;
    }
}
