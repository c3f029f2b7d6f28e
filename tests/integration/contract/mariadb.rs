//! What MariaDB has of its own: rights, settings of the server, and the moments
//! inside an append, which differ from PostgreSQL's.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use std::time::Duration;

use aedile_lease::Leadership;
use aedile_log::{Fence, Log, LogError, LogErrorKind, LogOptions, NodeRecord, Reader};
use aedile_state::Command;
use aedile_tests_support::databases::{Cluster, Database, Kind, Raw};
use aedile_tests_support::leases::{Node, options, shared_row, wall_ms};
use aedile_tests_support::logs::held::{patient, someone_waits};
use aedile_tests_support::logs::{
    clock, create_stream, id, lagging, literal, meta_url, open, propose, put, register, until,
};

async fn database() -> (Database, Raw) {
    let database = Database::create(Kind::Mariadb).await.unwrap();
    let raw = database.raw().await.unwrap();
    (database, raw)
}

/// A server of our own, whose settings a test may change, with a database.
async fn server() -> (Cluster, String, Raw) {
    let cluster = Cluster::mariadb().await.unwrap();
    let mut raw = Raw::connect(&cluster.maintenance_url()).await.unwrap();
    raw.run("CREATE DATABASE meta").await.unwrap();
    let url = cluster.url("meta");
    (cluster, url, raw)
}

async fn refused(url: &str) -> LogError {
    match open(url, LogOptions::default()).await {
        Ok(_) => panic!("{url} was opened"),
        Err(error) => error,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn a_server_that_is_read_only_has_the_wrong_role_whoever_may_write() {
    let (_cluster, root, mut raw) = server().await;
    raw.run("CREATE USER app IDENTIFIED BY 'app'; GRANT ALL ON meta.* TO app")
        .await
        .unwrap();
    let app = root.replace("root@", "app:app@");
    let wrong = |now: &Leadership| matches!(now, Leadership::WrongRole { .. });
    for url in [&root, &app] {
        let mut node = Node::start(options(url, "a"));
        let (term, authority) = node.term().await;
        let mut other = Node::start(options(url, "b"));
        other.following().await;
        raw.run("SET GLOBAL read_only = ON").await.unwrap();
        // The one that holds it and the one that looks, and one that comes new.
        node.until("wrong role", wrong).await;
        assert!(!authority.holds());
        other.until("wrong role", wrong).await;
        let error = refused(url).await;
        assert_eq!(error.kind(), LogErrorKind::ReadOnly, "{error}");
        other.stop().await;
        raw.run("SET GLOBAL read_only = OFF").await.unwrap();
        assert!(node.term().await.0.epoch > term.epoch);
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn whatever_the_servers_defaults_are_a_session_has_its_own() {
    let (_cluster, url, mut raw) = server().await;
    raw.run(
        "SET GLOBAL tx_isolation = 'SERIALIZABLE', time_zone = '+13:00', \
         sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,IGNORE_SPACE', \
         character_set_server = latin1, default_storage_engine = 'Aria', \
         innodb_lock_wait_timeout = 50, max_allowed_packet = 1048576, autocommit = 0",
    )
    .await
    .unwrap();
    let mut node = Node::start(options(&url, "it's \\ \u{1F642}"));
    let (term, _) = node.term().await;
    let mut raw = Raw::connect(&url).await.unwrap();
    let row = shared_row(&mut raw).await.unwrap();
    assert_eq!(row.holder, term.holder);
    assert!(row.expires_at_ms > wall_ms(), "{row:?}");
    row.assert_expires_within_ttl();

    let log = open(&url, patient()).await.unwrap();
    propose(&log, register()).await;
    let fence = Fence::shared(term.holder.clone(), term.epoch);
    let answers = log.propose_fenced(vec![create_stream()], &fence).await;
    assert_eq!(id(&answers.unwrap()[0]), 0);
    let before = wall_ms();
    let now = log.database_now().await.unwrap().0;
    assert!((before..=wall_ms()).contains(&now), "{now}");
    assert_eq!(
        raw.texts(
            "SELECT DISTINCT concat(engine, ' ', table_collation) FROM information_schema.tables \
             WHERE table_schema = 'meta'"
        )
        .await
        .unwrap(),
        ["InnoDB utf8mb4_nopad_bin"]
    );

    // What the server does not take at once is named with its setting, and the
    // next goes through.
    let error = log
        .propose(vec![Command::PutKv {
            key: "/large".to_owned(),
            value: vec![7; 2 << 20],
        }])
        .await
        .unwrap_err();
    assert!(error.to_string().contains("max_allowed_packet"), "{error}");
    propose(&log, put("/small", "x")).await;

    // A session from before the limit was raised refuses once more, and is replaced.
    raw.run("SET GLOBAL max_allowed_packet = 16777216")
        .await
        .unwrap();
    let large = put("/large", &"x".repeat(2 << 20));
    let _ = log.propose(vec![large.clone()]).await;
    propose(&log, large).await;
    assert!(log.view().state.kv_get("/large").is_some());
    log.close().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn rights_on_the_tables_are_enough_and_those_that_lack_are_named() {
    let (database, mut raw) = database().await;
    open(&database.url(), LogOptions::default())
        .await
        .unwrap()
        .close()
        .await;
    let reading = database.role(&["SELECT ON *"]).await.unwrap();
    let error = refused(&reading).await;
    assert_eq!(error.kind(), LogErrorKind::ReadOnly, "{error}");
    let reader = Reader::open(&meta_url(&reading), &clock()).await.unwrap();
    assert_eq!(reader.view().await.unwrap().index, 0);
    reader.close().await;
    let mut node = Node::start(options(&reading, "a"));
    node.until(
        "reason",
        |now| matches!(now, Leadership::Unreachable { error, .. } if error.contains("denied")),
    )
    .await;
    node.stop().await;

    let writing = database.role(&["SELECT, INSERT, UPDATE, DELETE ON *"]);
    let writing = writing.await.unwrap();
    let each = LogOptions {
        snapshot_every: Some(1),
        ..LogOptions::default()
    };
    let log = open(&writing, each).await.unwrap();
    propose(&log, register()).await;
    assert_eq!(id(&propose(&log, create_stream()).await), 0);
    let record = NodeRecord {
        node: "n".to_owned(),
        started: aedile_clock::UnixMillis(1),
        seen: aedile_clock::UnixMillis(0),
        version: "0".to_owned(),
        applied_index: 1,
        status: Default::default(),
    };
    for _ in 0..2 {
        log.records().heartbeat(&record).await.unwrap();
    }
    until("a snapshot is stored", async || {
        (raw.snapshot_index().await.unwrap() >= 2).then_some(())
    })
    .await;
    log.close().await;
    let mut node = Node::start(options(&writing, "a"));
    node.term().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn a_snapshot_between_insert_and_check_takes_the_append_out_again() {
    let (database, mut raw) = database().await;
    let mut watch = database.raw().await.unwrap();
    let log = open(&database.url(), patient()).await.unwrap();
    propose(&log, register()).await;
    let (mut state, _) = raw.read().await.unwrap().state();
    let _ = state.apply(&create_stream());
    // The insert passes; the check waits for this lock.
    raw.run("LOCK TABLES meta_snapshot WRITE").await.unwrap();
    let asked = ask(&log);
    someone_waits(&mut watch).await;
    let payload = literal(Kind::Mariadb, &state.encode_snapshot());
    raw.run(&format!(
        "INSERT INTO meta_snapshot (id, applied_idx, payload) VALUES (0, 4, {payload}); \
         UNLOCK TABLES"
    ))
    .await
    .unwrap();
    // It landed above, and the state is that of the snapshot and its own row.
    assert_eq!(id(&asked.await.unwrap()), 1);
    let rows = "SELECT idx FROM meta_log ORDER BY idx";
    assert_eq!(raw.integers(rows).await.unwrap(), [1, 5]);
    assert_eq!(log.view().index, 5);
    log.close().await;
}

fn ask(log: &Log) -> tokio::task::JoinHandle<aedile_log::Answer> {
    let log = log.clone();
    tokio::spawn(async move { propose(&log, create_stream()).await })
}

/// While a snapshot is being written, which takes long if it is large, appends
/// go on: they read which is there without a lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn a_snapshot_that_is_being_written_holds_up_no_append() {
    let (database, mut raw) = database().await;
    let log = open(&database.url(), patient()).await.unwrap();
    propose(&log, register()).await;
    let (state, _) = raw.read().await.unwrap().state();
    raw.store_snapshot(1, &state.encode_snapshot())
        .await
        .unwrap();
    raw.run("BEGIN; UPDATE meta_snapshot SET payload = concat(payload, '')")
        .await
        .unwrap();
    for stream in 0..3 {
        assert_eq!(id(&propose(&log, create_stream()).await), stream);
    }
    raw.run("COMMIT").await.unwrap();
    log.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn a_refused_append_leaves_no_transaction_open() {
    let (database, mut raw) = database().await;
    let log = open(&database.url(), lagging()).await.unwrap();
    propose(&log, register()).await;
    for _ in 0..3 {
        // The place is taken, and then there is a hole before it.
        raw.append_next(&[put("/k", "v")]).await.unwrap();
        propose(&log, put("/k", "w")).await;
    }
    // The server renews what it shows only if nobody has looked for a while.
    let clock = clock();
    let end = clock.boot() + Duration::from_secs(30);
    loop {
        clock.sleep(Duration::from_millis(250)).await;
        let open = "SELECT count(*) FROM information_schema.innodb_trx t \
                    JOIN information_schema.processlist p ON p.id = t.trx_mysql_thread_id \
                    WHERE p.db = DATABASE()";
        if raw.integers(open).await.unwrap() == [0] {
            break;
        }
        assert!(clock.boot() < end, "a transaction stays open");
    }
    log.close().await;
}
