//! The run history: its index, batched writes, pruning and queries.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use aedile_clock::UnixMillis;
use aedile_log::{
    Condition, IndexState, Log, LogOptions, RUNS_KEPT, Reader, RowKind, RunHistory, RunRecord,
    index_history, record_runs,
};
use aedile_tests_support::databases::{Cluster, Database, Kind, Pooler, Raw};
use aedile_tests_support::logs::{BOUND, clock, meta_url, open};
use aedile_tests_support::wait::until;
use aedile_tests_support::{for_each_database, for_each_server};
use futures_util::FutureExt as _;
use futures_util::future::{join_all, try_join_all};
use serde_json::json;

const KEPT: i64 = RUNS_KEPT as i64;

for_each_database!(
    nodes_add_the_index_together,
    an_index_under_another_name_counts,
    a_batch_keeps_its_order_and_its_text,
    concurrent_writers_prune_their_histories,
    short_lived_clients_share_the_pruning,
    readers_never_list_the_surplus,
    conditions_select_in_the_database,
    closing_writes_what_nobody_waits_for,
);

for_each_server!(
    a_role_that_cannot_index_keeps_recording,
    a_rejected_row_fails_alone,
    no_query_reads_the_rows_of_other_plugins,
);

fn run(plugin: &str, number: i64) -> RunRecord {
    RunRecord {
        id: 0,
        plugin: plugin.to_owned(),
        version: String::new(),
        digest: format!("d{number}"),
        node: "a".to_owned(),
        epoch: 1,
        started: UnixMillis(number),
        ended: UnixMillis(number),
        outcome: "done".to_owned(),
        summary: String::new(),
        detail: json!({"done": 1, "failed": 0}),
    }
}

fn numbers(runs: &[RunRecord]) -> Vec<i64> {
    runs.iter().map(|run| run.ended.0).collect()
}

async fn client(url: &str) -> Log {
    open(url, LogOptions::default()).await.unwrap()
}

async fn empty(kind: Kind) -> (Database, Raw) {
    let database = Database::create(kind).await.unwrap();
    client(&database.url()).await.close().await;
    let raw = database.raw().await.unwrap();
    (database, raw)
}

/// Adds `each` rows to `job.0`, `job.1` and so on, in turns.
async fn fill(raw: &mut Raw, jobs: i64, each: i64) {
    let sql = format!(
        "INSERT INTO aedile_run (plugin, version, digest, node, epoch, started_ms, ended_ms, outcome, \
         summary, detail) WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 49) \
         SELECT 'job.' || job.n, '', '', 'a', 1, 0, 0, 'done', '', '{{}}' FROM s a, s b, s job \
         WHERE job.n < {jobs} AND a.n * 50 + b.n < {each} ORDER BY a.n, b.n"
    );
    raw.run(&sql).await.unwrap();
}

async fn sizes(raw: &mut Raw) -> Vec<i64> {
    raw.integers("SELECT COUNT(*) FROM aedile_run GROUP BY plugin")
        .await
        .unwrap()
}

/// Leaves the table as earlier releases create it.
async fn drop_index(raw: &mut Raw) {
    let table = if matches!(raw, Raw::Mariadb(_)) {
        "ON aedile_run"
    } else {
        ""
    };
    raw.run(&format!("DROP INDEX aedile_run_plugin_id {table}"))
        .await
        .unwrap();
}

async fn index_state(url: &str) -> IndexState {
    let reader = Reader::open(&meta_url(url), &clock()).await.unwrap();
    let state = IndexState::read(&reader).await.unwrap();
    reader.close().await;
    state.unwrap()
}

async fn await_index(url: &str, wanted: IndexState) {
    until("the index", BOUND, async || {
        (index_state(url).await == wanted).then_some(())
    })
    .await;
}

async fn index_together(url: &str) {
    let logs = join_all((0..4).map(|_| client(url))).await;
    assert_ne!(index_state(url).await, IndexState::Usable);
    let writes = logs
        .iter()
        .map(|log| record_runs(log, vec![run("a", 1), run("b", 2)]));
    try_join_all(writes).await.unwrap();
    await_index(url, IndexState::Usable).await;
    join_all(logs.into_iter().map(Log::close)).await;
}

async fn nodes_add_the_index_together(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    assert_eq!(index_state(&database.url()).await, IndexState::Usable);
    drop_index(&mut raw).await;
    fill(&mut raw, 10, KEPT).await;
    index_together(&database.url()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PgBouncer"]
async fn nodes_add_the_index_through_a_pooler() {
    let cluster = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&cluster, 6).await.unwrap();
    client(&pooler.url("postgres")).await.close().await;
    let mut raw = Raw::connect(&cluster.url("postgres")).await.unwrap();
    drop_index(&mut raw).await;
    fill(&mut raw, 10, KEPT).await;
    index_together(&pooler.url("postgres")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn a_waiting_build_blocks_nobody_and_an_interrupted_one_is_repeated() {
    let (database, mut raw) = empty(Kind::Postgres).await;
    let url = database.url();
    drop_index(&mut raw).await;
    raw.run("BEGIN").await.unwrap();
    fill(&mut raw, 1, 1).await;
    let log = client(&url).await;
    index_history(&log);
    await_index(&url, IndexState::Building).await;
    log.records().run(&run("job", 1)).await.unwrap();
    log.close().await;
    let interrupt = "SELECT pg_cancel_backend(pid) FROM pg_stat_progress_create_index \
                     WHERE datname = current_database()";
    raw.run(interrupt).await.unwrap();
    await_index(&url, IndexState::Invalid).await;
    raw.run("COMMIT").await.unwrap();
    index_together(&url).await;
}

async fn an_index_under_another_name_counts(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    drop_index(&mut raw).await;
    let plugin = if kind == Kind::Mariadb {
        "plugin(100)"
    } else {
        "plugin"
    };
    for (name, columns, expected) in [
        ("swapped", format!("id, {plugin}"), IndexState::Missing),
        (
            "by_time",
            format!("{plugin}, ended_ms"),
            IndexState::Missing,
        ),
        ("theirs", format!("{plugin}, id DESC"), IndexState::Usable),
    ] {
        raw.run(&format!("CREATE INDEX {name} ON aedile_run ({columns})"))
            .await
            .unwrap();
        assert_eq!(index_state(&database.url()).await, expected, "{name}");
    }
}

async fn a_role_that_cannot_index_keeps_recording(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    drop_index(&mut raw).await;
    fill(&mut raw, 1, KEPT).await;
    let tables = if kind == Kind::Mariadb {
        "*"
    } else {
        "ALL TABLES IN SCHEMA public"
    };
    let grant = format!("SELECT, INSERT, UPDATE, DELETE ON {tables}");
    let url = database.role(&[&grant]).await.unwrap();
    let log = client(&url).await;
    log.records().run(&run("job.0", 7)).await.unwrap();
    assert_eq!(numbers(&log.records().runs(1).await.unwrap()), [7]);
    log.close().await;
    assert_eq!(sizes(&mut raw).await, [KEPT]);
    assert_eq!(index_state(&url).await, IndexState::Missing);
    for statement in IndexState::Missing.remedy(meta_url(&url).backend()) {
        raw.run(&statement).await.unwrap();
    }
    assert_eq!(index_state(&url).await, IndexState::Usable);
}

async fn a_batch_keeps_its_order_and_its_text(kind: Kind) {
    let (database, _) = empty(kind).await;
    let log = client(&database.url()).await;
    let texts = ["", "NULL", " {a,\"b\"} ", "\\", "it's $1 ?\n\u{1f642}"];
    let written: Vec<_> = (-5..300)
        .zip(texts.iter().cycle())
        .map(|(number, text)| RunRecord {
            summary: (*text).to_owned(),
            detail: json!({"text": text}),
            ..run("job", number)
        })
        .collect();
    record_runs(&log, written.clone()).await.unwrap();
    let read = log
        .records()
        .runs(RUNS_KEPT)
        .await
        .unwrap()
        .into_iter()
        .rev();
    assert_eq!(
        read.map(|run| RunRecord { id: 0, ..run })
            .collect::<Vec<_>>(),
        written
    );
    let with_nul = RunRecord {
        summary: "a\0b".to_owned(),
        ..run("job", 0)
    };
    log.records().run(&with_nul).await.unwrap();
    log.close().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_thousand_concurrent_runs_share_a_few_transactions() {
    let (database, mut raw) = empty(Kind::Postgres).await;
    let log = client(&database.url()).await;
    let writes = (0..1000).map(|job| record_runs(&log, vec![run(&format!("job.{job}"), 0)]));
    try_join_all(writes).await.unwrap();
    log.close().await;
    let batches = raw
        .integers("SELECT COUNT(*) FROM aedile_run GROUP BY xmin::text")
        .await
        .unwrap();
    assert_eq!(batches.iter().sum::<i64>(), 1000);
    assert!(batches.len() <= 16, "{batches:?}");
}

async fn a_rejected_row_fails_alone(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    raw.run("ALTER TABLE aedile_run ADD CHECK (ended_ms <> 2)")
        .await
        .unwrap();
    let log = client(&database.url()).await;
    let results = join_all((0..4).map(|number| record_runs(&log, vec![run("job", number)]))).await;
    assert_eq!(
        results.iter().map(Result::is_ok).collect::<Vec<_>>(),
        [true, true, false, true]
    );
    assert_eq!(numbers(&log.records().runs(9).await.unwrap()), [3, 1, 0]);
    log.close().await;
}

async fn concurrent_writers_prune_their_histories(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    fill(&mut raw, 20, KEPT + 200).await;
    let url = database.url();
    let logs = join_all((0..2).map(|_| client(&url))).await;
    for number in 0..140 {
        let jobs = (0..20).zip(logs.iter().cycle());
        let writes =
            jobs.map(|(job, log)| record_runs(log, vec![run(&format!("job.{job}"), number)]));
        try_join_all(writes).await.unwrap();
    }
    join_all(logs.into_iter().map(Log::close)).await;
    let sizes = sizes(&mut raw).await;
    assert!(
        sizes.iter().all(|size| (KEPT..=KEPT + 64).contains(size)),
        "{sizes:?}"
    );
}

async fn short_lived_clients_share_the_pruning(kind: Kind) {
    const JOBS: i64 = 40;
    const OVERFULL: i64 = KEPT + 100;
    let (database, mut raw) = empty(kind).await;
    fill(&mut raw, JOBS, OVERFULL).await;
    let mut unpruned = Vec::new();
    for pass in 0..12 {
        let log = client(&database.url()).await;
        let runs = (0..JOBS * 8).map(|row| run(&format!("job.{}", row % JOBS), pass));
        record_runs(&log, runs.collect()).await.unwrap();
        log.close().await;
        unpruned.push(
            sizes(&mut raw)
                .await
                .into_iter()
                .filter(|size| *size > OVERFULL)
                .count(),
        );
    }
    assert!(unpruned[0] > 12 && unpruned[11] < 12, "{unpruned:?}");
}

async fn readers_never_list_the_surplus(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    fill(&mut raw, 3, 1).await;
    fill(&mut raw, 2, KEPT + 300).await;
    let reader = Reader::open(&meta_url(&database.url()), &clock())
        .await
        .unwrap();
    let all = reader.runs(u32::MAX).await.unwrap();
    assert_eq!(all.len() as i64, 2 * KEPT + 1);
    let mut paged: Vec<RunRecord> = Vec::new();
    for _ in 0..6 {
        let before = paged.last().map_or(i64::MAX, |run| run.id);
        paged.extend(reader.runs_before(before, 400).await.unwrap());
    }
    assert_eq!(paged, all);
    reader.close().await;
}

async fn conditions_select_in_the_database(kind: Kind) {
    let (database, _) = empty(kind).await;
    let log = client(&database.url()).await;
    let rows = vec![
        RunRecord {
            summary: "100%!".to_owned(),
            ..run("job", 1)
        },
        RunRecord {
            outcome: "trap".to_owned(),
            summary: "100!".to_owned(),
            ..run("job", 2)
        },
        RunRecord {
            detail: json!({"done": 0, "failed": 10}),
            ..run("lease-check", 3)
        },
        run("lease:zoo", 4),
        run("request:job", 5),
        run("request:job.a", 6),
        run("backup:lost-rows", 7),
    ];
    record_runs(&log, rows).await.unwrap();
    let runs = RowKind::Runs(None);
    for (query, expected) in [
        (runs.all(), &[3, 2, 1][..]),
        (RowKind::Runs(Some("job")).all(), &[2, 1]),
        (RowKind::Runs(Some("lease:zoo")).all(), &[]),
        (RowKind::Terms.all(), &[4]),
        (RowKind::BackupNotes.all(), &[7]),
        (RowKind::Requests(None).all(), &[6, 5]),
        (RowKind::Requests(Some("job")).all(), &[5]),
        (runs.matching(&[Condition::Id(2)]), &[2]),
        (runs.matching(&[Condition::After(2)]), &[3]),
        (runs.matching(&[Condition::StartedAt(UnixMillis(2))]), &[2]),
        (
            runs.matching(&[Condition::EndedSince(UnixMillis(2))]),
            &[3, 2],
        ),
        (
            runs.matching(&[Condition::DigestIn(&["d1", "d3"])]),
            &[3, 1],
        ),
        (runs.matching(&[Condition::DigestIn(&[])]), &[]),
        (runs.matching(&[Condition::SummaryEndsWith("0%!")]), &[1]),
        (
            runs.matching(&[Condition::DetailContains("\"done\":0")]),
            &[3],
        ),
        (
            runs.matching(&[Condition::MayHaveFailed(&["done"])]),
            &[3, 2],
        ),
    ] {
        let found = RunHistory::Records(&log.records()).newest(query, 9).await;
        assert_eq!(numbers(&found.unwrap()), expected, "{query:?}");
    }
    log.close().await;
}

async fn closing_writes_what_nobody_waits_for(kind: Kind) {
    let (database, mut raw) = empty(kind).await;
    let log = client(&database.url()).await;
    record_runs(&log, vec![run("job", 1); 3]).now_or_never();
    log.close().await;
    assert_eq!(sizes(&mut raw).await, [3]);
}

/// The rows and index entries that the server has read for clients that have since closed.
async fn rows_read(raw: &mut Raw) -> i64 {
    let (others, read) = match raw {
        Raw::Mariadb(_) => (
            "SELECT COUNT(*) - 1 FROM information_schema.processlist WHERE db = DATABASE()",
            "SELECT CAST(rows_read AS SIGNED) FROM information_schema.table_statistics \
             WHERE table_schema = DATABASE() AND table_name = 'aedile_run'",
        ),
        _ => (
            "SELECT COUNT(*) - 1 FROM pg_stat_activity WHERE datname = current_database()",
            "SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = 'aedile_run' UNION ALL \
             SELECT idx_tup_read FROM pg_stat_user_indexes WHERE relname = 'aedile_run'",
        ),
    };
    let is_alone = async || (raw.integers(others).await.unwrap() == [0]).then_some(());
    until("the end of the sessions", BOUND, is_alone).await;
    raw.integers(read).await.unwrap().iter().sum()
}

async fn no_query_reads_the_rows_of_other_plugins(kind: Kind) {
    /// Enough for PostgreSQL to consider a generic plan.
    const REPEATS: i64 = 12;
    let (database, mut raw) = empty(kind).await;
    // Old and plentiful rows tempt a planner to walk the primary key.
    for name in ["removed", "request:removed", "lease:shared"] {
        fill(&mut raw, 1, KEPT).await;
        raw.run(&format!(
            "UPDATE aedile_run SET plugin = '{name}' WHERE plugin = 'job.0'"
        ))
        .await
        .unwrap();
    }
    fill(&mut raw, 30, KEPT).await;
    let prepare = match kind {
        Kind::Mariadb => "ANALYZE TABLE aedile_run; SET GLOBAL userstat = 1",
        _ => "VACUUM ANALYZE aedile_run",
    };
    raw.run(prepare).await.unwrap();
    raw.close().await.unwrap();
    let mut raw = database.raw().await.unwrap();
    for (query, most) in [
        (RowKind::Runs(None).all(), 50),
        (RowKind::Runs(Some("removed")).all(), 50),
        (
            RowKind::Runs(Some("removed")).matching(&[Condition::After(KEPT)]),
            50,
        ),
        (RowKind::Runs(Some("unknown")).all(), 50),
        (
            RowKind::Runs(Some("job.1")).matching(&[Condition::MayHaveFailed(&["done"])]),
            2 * KEPT,
        ),
        (
            RowKind::Requests(Some("removed")).matching(&[Condition::DigestIn(&["x"])]),
            2 * KEPT,
        ),
        (RowKind::Terms.all(), 2 * KEPT),
        (RowKind::BackupNotes.all(), 50),
    ] {
        let before = rows_read(&mut raw).await;
        let log = client(&database.url()).await;
        for _ in 0..REPEATS {
            RunHistory::Records(&log.records())
                .newest(query, 20)
                .await
                .unwrap();
        }
        log.close().await;
        let read = (rows_read(&mut raw).await - before) / REPEATS;
        assert!(read <= most, "{query:?} read {read} rows");
    }
    let before = rows_read(&mut raw).await;
    let log = client(&database.url()).await;
    record_runs(&log, vec![run("job.1", 0); RUNS_KEPT as usize])
        .await
        .unwrap();
    log.close().await;
    let read = (rows_read(&mut raw).await - before) / KEPT;
    assert!((1..50).contains(&read), "a run read {read} rows");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MariaDB"]
async fn a_client_starts_while_another_is_slow_to_create_the_log() {
    let database = Database::create(Kind::Mariadb).await.unwrap();
    let mut creator = database.raw().await.unwrap();
    let mut raw = database.raw().await.unwrap();
    let create = creator.run(
        "CREATE TABLE meta_log (idx BIGINT PRIMARY KEY, payload LONGBLOB NOT NULL) \
         SELECT 1 AS idx, '' AS payload FROM DUAL WHERE SLEEP(7)",
    );
    let start = async {
        let sql = "SELECT COUNT(*) FROM information_schema.processlist \
                   WHERE db = DATABASE() AND state = 'User sleep'";
        let has_begun = async || (raw.integers(sql).await.unwrap() == [1]).then_some(());
        until("the creation", BOUND, has_begun).await;
        client(&database.url()).await.close().await;
    };
    tokio::join!(create, start).0.unwrap();
}
