//! Every future of the client, dropped at each of its awaits; and each statement,
//! given up at each of its own.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{Clock as _, UnixMillis};
use aedile_log::{Answer, Fence, Log, LogError, LogOptions, NodeRecord, RunRecord};
use aedile_state::Command;
use aedile_tests_support::cut::{Cut, Moment, at_every_await};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::expiring::Expiring;
use aedile_tests_support::logs::{
    clock, create_stream, id, lagging, meta_url, open, propose, put, register, until,
};

for_each_database!(
    an_opening_that_is_dropped_leaves_nothing_behind,
    a_client_that_is_dropped_leaves_nothing_behind,
    client_calls_are_cancel_safe,
    a_closing_that_is_dropped_is_finished_by_the_next,
    a_statement_that_is_given_up_is_done_once,
    an_append_that_is_given_up_before_it_lands_is_done_once,
);

/// Everybody's lease is held by `a`, at epoch 7, for long.
const HELD: &str = "UPDATE meta_lease SET holder = 'a', epoch = 7, expires_at_ms = 9000000000000";

/// How long another client may be kept from appending: on SQLite, as long as a
/// busy file is waited for.
const SOON: Duration = Duration::from_secs(5);

/// Statements that have to be given up before the end says anything.
const ENOUGH: usize = 10;

const TABLES: [&str; 7] = [
    "meta_log",
    "meta_snapshot",
    "meta_lease",
    "aedile_lease",
    "aedile_run",
    "aedile_node",
    "aedile_divergence",
];

/// A database and a look at it beside the clients.
struct Outside {
    database: Database,
    raw: Raw,
    appends: usize,
    /// The longest that another client took for an append.
    slowest: Duration,
}

impl Outside {
    async fn new(kind: Kind) -> Self {
        let database = Database::create(kind).await.unwrap();
        let mut raw = database.raw().await.unwrap();
        if kind == Kind::Postgres {
            // Hundreds of tables are made here, and none has to outlive a power cut.
            let name = raw.texts("SELECT current_database()::text").await.unwrap();
            let sql = format!("ALTER DATABASE {} SET synchronous_commit = off", name[0]);
            raw.run(&sql).await.unwrap();
            raw = database.raw().await.unwrap();
        }
        Self {
            database,
            raw,
            appends: 0,
            slowest: Duration::ZERO,
        }
    }

    /// With tables, the suites' node, and a lease that is held.
    async fn with_tables(kind: Kind) -> Self {
        let mut outside = Self::new(kind).await;
        let log = outside.open().await;
        propose(&log, register()).await;
        log.close().await;
        outside.raw.run(HELD).await.unwrap();
        outside
    }

    async fn open(&self) -> Log {
        open(&self.database.url(), lagging()).await.unwrap()
    }

    /// Wait until no client has a connection.
    async fn alone(&mut self) {
        let (kind, raw) = (self.database.kind(), &mut self.raw);
        until("every connection is closed", async || match kind {
            Kind::Postgres => {
                let others = "SELECT count(*) FROM pg_stat_activity \
                     WHERE datname = current_database() AND pid <> pg_backend_pid()";
                (raw.integers(others).await.unwrap() == [0]).then_some(())
            }
            Kind::Mariadb => {
                let others = "SELECT count(*) FROM information_schema.processlist \
                     WHERE db = database() AND id <> connection_id()";
                (raw.integers(others).await.unwrap() == [0]).then_some(())
            }
            // Only the last connection may change it. A dropped connection's thread can still open
            // the file between these statements, and SQLite then refuses the second without waiting.
            Kind::Sqlite => {
                raw.texts("PRAGMA journal_mode = DELETE").await.ok()?;
                raw.texts("PRAGMA journal_mode = WAL").await.ok().map(drop)
            }
        })
        .await;
    }

    /// Nobody is kept from appending: a fresh client does it at once.
    async fn another_appends(&mut self) {
        let log = self.open().await;
        let clock = clock();
        let start = clock.boot();
        self.appends += 1;
        let answer = propose(&log, put("/another", &self.appends.to_string())).await;
        let took = clock.boot().since(start);
        assert!(matches!(answer, Answer::Applied(_)), "{answer:?}");
        assert!(took < SOON, "a lock was left: {took:?}");
        self.slowest = self.slowest.max(took);
        log.close().await;
    }

    /// How often each key stands in the log.
    async fn written(&mut self) -> HashMap<String, usize> {
        let (_, rows) = self.raw.read().await.unwrap().state();
        let mut written = HashMap::new();
        for (command, _) in rows.into_iter().flat_map(|(_, commands)| commands) {
            if let Command::PutKv { key, .. } = command {
                *written.entry(key).or_default() += 1;
            }
        }
        written
    }

    /// What was asked for stands there at most once, in order; what was
    /// acknowledged exactly once.
    async fn once(&mut self, asked: &[String], acknowledged: usize) {
        let written = self.written().await;
        let times: Vec<usize> = asked
            .iter()
            .map(|key| written.get(key).copied().unwrap_or(0))
            .collect();
        let landed = times.iter().filter(|&&times| times > 0).count();
        assert!(landed >= acknowledged, "an acknowledged one is lost");
        let expected = (0..asked.len()).map(|position| usize::from(position < landed));
        assert!(times.iter().copied().eq(expected), "{times:?}");
    }
}

fn ours() -> Fence {
    Fence::shared("a", 7)
}

fn applied(answers: Result<Vec<Answer>, LogError>) -> usize {
    let answers = answers.unwrap();
    for answer in &answers {
        assert!(matches!(answer, Answer::Applied(_)), "{answer:?}");
    }
    answers.len()
}

fn heartbeat() -> NodeRecord {
    NodeRecord {
        node: "n".to_owned(),
        started: UnixMillis(0),
        seen: UnixMillis(0),
        version: "0".to_owned(),
        applied_index: 0,
        status: serde_json::Value::Null,
    }
}

/// Keys of their own for one cut.
fn keys(what: &str, cut: Cut, count: usize) -> Vec<String> {
    let Cut { wait, moment } = cut;
    let key = |number| format!("/{what}/{moment:?}/{wait}/{number}");
    (0..count).map(key).collect()
}

fn puts(keys: &[String]) -> Vec<Command> {
    keys.iter().map(|key| put(key, "")).collect()
}

async fn an_opening_that_is_dropped_leaves_nothing_behind(kind: Kind) {
    let mut outside = Outside::new(kind).await;
    let url = outside.database.url();
    let cuts = at_every_await(async |cut| {
        for table in TABLES {
            let drop = format!("DROP TABLE IF EXISTS {table}");
            outside.raw.run(&drop).await.unwrap();
        }
        let opened = cut.off(open(&url, lagging())).await;
        let through = opened.is_some();
        if let Some(log) = opened {
            log.unwrap().close().await;
        }
        outside.alone().await;
        outside.another_appends().await;
        through
    })
    .await;
    println!(
        "opening, {kind:?}: {cuts} cuts; another appended within {:?}",
        outside.slowest
    );
    assert!(cuts > 10, "{cuts}");
}

async fn a_client_that_is_dropped_leaves_nothing_behind(kind: Kind) {
    let mut outside = Outside::with_tables(kind).await;
    let url = outside.database.url();
    let cuts = at_every_await(async |cut| {
        let keys = keys("life", cut, 6);
        let mut acknowledged = 0;
        let life = async {
            let log = open(&url, lagging()).await.unwrap();
            acknowledged += applied(log.propose(puts(&keys[..1])).await);
            acknowledged += applied(log.propose_fenced(puts(&keys[1..3]), &ours()).await);
            log.catch_up(SOON).await.unwrap();
            log.records().heartbeat(&heartbeat()).await.unwrap();
            acknowledged += applied(log.propose(puts(&keys[3..])).await);
            log.close().await;
        };
        let through = cut.off(life).await.is_some();
        assert!(!through || acknowledged == keys.len());
        outside.alone().await;
        outside.once(&keys, acknowledged).await;
        outside.another_appends().await;
        through
    })
    .await;
    println!(
        "a client's life, {kind:?}: {cuts} cuts; another appended within {:?}",
        outside.slowest
    );
    assert!(cuts > 10, "{cuts}");
}

async fn client_calls_are_cancel_safe(kind: Kind) {
    let mut outside = Outside::with_tables(kind).await;
    // A row for each command and room for one: there is much to wait for.
    let options = LogOptions {
        batch_max: 1,
        rows_max: 1,
        queue: 1,
        ..lagging()
    };
    let log = open(&outside.database.url(), options).await.unwrap();
    let mut cuts = 0;
    for fenced in [false, true] {
        cuts += at_every_await(async |cut| {
            let keys = keys(if fenced { "fenced" } else { "plain" }, cut, 6);
            let fence = ours();
            let answers = if fenced {
                cut.off(log.propose_fenced(puts(&keys), &fence)).await
            } else {
                cut.off(log.propose(puts(&keys))).await
            };
            let through = answers.is_some();
            let acknowledged = answers.map_or(0, applied);
            // Whatever of it was taken stands before this.
            propose(&log, put("/behind", "")).await;
            outside.once(&keys, acknowledged).await;
            through
        })
        .await;
    }
    // More often than there are connections, should one be kept.
    for _ in 0..3 {
        cuts += at_every_await(async |cut| cut.off(log.catch_up(SOON)).await.is_some()).await;
        cuts += at_every_await(async |cut| cut.off(log.database_now()).await.is_some()).await;
        let (records, node) = (log.records(), heartbeat());
        cuts += at_every_await(async |cut| cut.off(records.heartbeat(&node)).await.is_some()).await;
        cuts += at_every_await(async |cut| cut.off(log.tip()).await.is_some()).await;
        cuts += at_every_await(async |cut| cut.off(records.leases()).await.is_some()).await;
        let clear = async |cut: Cut| cut.off(records.clear_divergence("a")).await.is_some();
        cuts += at_every_await(clear).await;
    }
    cuts += runs_are_noted_once(&log).await;
    propose(&log, put("/after", "")).await;
    outside.another_appends().await;
    log.close().await;
    outside.alone().await;
    println!("what is asked of a client, {kind:?}: {cuts} cuts");
    assert!(cuts > 10, "{cuts}");
}

/// A record of a run stands once or not at all, and once if its writer heard so.
async fn runs_are_noted_once(log: &Log) -> usize {
    let records = log.records();
    at_every_await(async |cut| {
        let run = run(format!("{cut:?}"));
        let through = cut.off(records.run(&run)).await.is_some();
        // What was sent has come to its end before this.
        records.run(&self::run("behind".to_owned())).await.unwrap();
        let noted = records.runs(1000).await.unwrap();
        let noted = noted.iter().filter(|noted| noted.summary == run.summary);
        let noted = noted.count();
        assert!(noted == 1 || (noted == 0 && !through), "{cut:?}: {noted}");
        through
    })
    .await
}

fn run(summary: String) -> RunRecord {
    RunRecord {
        id: 0,
        plugin: "cut".to_owned(),
        version: "0.1.0".to_owned(),
        digest: String::new(),
        node: "a".to_owned(),
        epoch: 7,
        started: UnixMillis(0),
        ended: UnixMillis(1),
        outcome: "done".to_owned(),
        summary,
        detail: serde_json::json!({}),
    }
}

/// Tasks of this test's runtime.
fn tasks() -> usize {
    tokio::runtime::Handle::current()
        .metrics()
        .num_alive_tasks()
}

/// Have nobody append until the transaction ends.
fn lock(kind: Kind) -> &'static str {
    match kind {
        Kind::Postgres => "BEGIN; LOCK TABLE meta_log IN EXCLUSIVE MODE",
        // Locks the gap behind the last row too.
        Kind::Mariadb => {
            "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; BEGIN; \
             SELECT idx FROM meta_log FOR UPDATE"
        }
        Kind::Sqlite => "BEGIN IMMEDIATE",
    }
}

async fn a_closing_that_is_dropped_is_finished_by_the_next(kind: Kind) {
    let mut outside = Outside::with_tables(kind).await;
    let patience = Duration::from_millis(300);
    let clock = Expiring::new(patience);
    let url = meta_url(&outside.database.url());
    let options = LogOptions {
        statement_timeout: clock.options().statement_timeout,
        ..lagging()
    };
    let log = Log::open(&url, options, Arc::new(clock.clone()));
    let log = log.await.unwrap();
    // The look of its start is not to be taken for the append.
    log.catch_up(SOON).await.unwrap();
    outside.raw.run(lock(kind)).await.unwrap();
    let (waited, began) = (clock.waited(), clock.boot());
    // An append that hangs for as long as a statement may.
    let proposal = log.propose(puts(&["/hangs".to_owned()]));
    let cut = Cut {
        wait: 1,
        moment: Moment::Waiting,
    };
    assert!(cut.off(proposal).await.is_none());
    until("it hangs", async || (clock.waited() > waited).then_some(())).await;
    assert!(cut.off(log.clone().close()).await.is_none(), "it waits");
    log.close().await;
    let took = clock.boot().since(began);
    assert!(took >= patience, "closed while an append went on: {took:?}");
    outside.raw.run("ROLLBACK").await.unwrap();
    until("every task ends", async || (tasks() == 0).then_some(())).await;
    outside.alone().await;
    outside.another_appends().await;
}

async fn a_statement_that_is_given_up_is_done_once(kind: Kind) {
    let mut outside = Outside::with_tables(kind).await;
    let clock = Expiring::default();
    let url = meta_url(&outside.database.url());
    let log = Log::open(&url, clock.options(), Arc::new(clock.clone()));
    let log = log.await.unwrap();
    let (mut given_up, mut streams) = (0, 0);
    // On a busy machine an answer may be there before it is waited for: then the
    // sweep starts over.
    for _ in 0..100 {
        // One is given up, and while that is put right, another.
        for first in 1.. {
            let mut any = false;
            for second in 1.. {
                clock.expire(&[first, second]);
                let answer = propose(&log, create_stream()).await;
                let fired = clock.rest();
                assert_eq!(id(&answer), streams, "{first}, {second}");
                streams += 1;
                given_up += fired;
                any |= fired > 0;
                if fired < 2 {
                    break;
                }
            }
            if !any {
                break;
            }
        }
        if given_up >= ENOUGH {
            break;
        }
    }
    log.close().await;
    outside.alone().await;
    let (state, _) = outside.raw.read().await.unwrap().state();
    assert_eq!(
        state.counts().streams as u64,
        streams,
        "a command was applied twice"
    );
    println!("{kind:?}: {given_up} statements given up in {streams} appends");
    assert!(given_up >= ENOUGH, "{given_up}");
}

async fn an_append_that_is_given_up_before_it_lands_is_done_once(kind: Kind) {
    let mut outside = Outside::with_tables(kind).await;
    let clock = Expiring::default();
    let url = meta_url(&outside.database.url());
    let log = Log::open(&url, clock.options(), Arc::new(clock.clone()));
    let log = log.await.unwrap();
    for stream in 0..10 {
        outside.raw.run(lock(kind)).await.unwrap();
        clock.expire(&[1]);
        let release = async {
            // The server has it, and the client has turned away.
            until("the append is given up", async || {
                (clock.fired() > 0).then_some(())
            })
            .await;
            outside.raw.run("ROLLBACK").await.unwrap();
        };
        let (answer, ()) = tokio::join!(propose(&log, create_stream()), release);
        assert_eq!(id(&answer), stream);
    }
    log.close().await;
    outside.alone().await;
    let (state, _) = outside.raw.read().await.unwrap().state();
    assert_eq!(state.counts().streams, 10, "a command was applied twice");
}
