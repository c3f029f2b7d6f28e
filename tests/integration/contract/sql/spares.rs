//! A PostgreSQL session that is kept for another tick. Only the tests move the clock.

use std::sync::Arc;
use std::time::Duration;

use aedile_app_db::{Call, Database, ErrorKind, Keeper, Metadata, Session, Value};
use aedile_clock::{ManualClock, UnixMillis};
use aedile_tests_support::databases::{Cluster, Kind, Pooler};

use super::{ADD, App, Tick, entry, entry_beside, fails};

/// Starts ticks on one entry.
struct Node {
    database: Database,
    clock: ManualClock,
    keepers: Vec<Keeper>,
}

impl Node {
    fn new(database: Database) -> Self {
        Self {
            database,
            clock: ManualClock::new(UnixMillis(0)),
            keepers: Vec::new(),
        }
    }

    fn tick(&self) -> Tick {
        Tick::new(Session::live(
            self.database.clone(),
            Arc::new(self.clock.clone()),
        ))
    }

    /// Starts a tick, and returns it with its server process.
    async fn connect(&self) -> (Tick, Value) {
        let mut tick = self.tick();
        let process = tick.value("SELECT pg_backend_pid()").await;
        (tick, process)
    }

    /// Ends a tick, and returns whether its session is kept.
    async fn end(&mut self, tick: Tick) -> bool {
        let keeper = tick.session.release().await;
        keeper.map(|keeper| self.keepers.push(keeper)).is_some()
    }
}

/// All that a session can see of its own state.
const STATE: &str = "SELECT (current_user, session_user,
    ARRAY(SELECT (name, setting) FROM pg_settings ORDER BY name),
    ARRAY(SELECT pg_listening_channels()), ARRAY(SELECT name FROM pg_cursors WHERE name <> ''),
    ARRAY(SELECT name FROM pg_prepared_statements WHERE from_sql),
    ARRAY(SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()),
    to_regclass('scratch'), current_setting('is_superuser'))::text";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_next_tick_gets_the_session_and_nothing_that_was_in_it() {
    let mut app = App::new(Kind::Postgres).await;
    app.run("CREATE SEQUENCE counter").await;
    let mut node = Node::new(entry(&app.database.url(), |_| {}));
    let (mut first, process) = node.connect().await;
    let fresh = first.value(STATE).await;
    for statement in [
        "SET search_path = elsewhere, public",
        "SET lock_timeout = 0",
        "SELECT set_config('TimeZone', 'Asia/Tokyo', false), pg_advisory_lock(1), nextval('counter')",
        "LISTEN news",
        "PREPARE own AS SELECT 1",
        "DECLARE held CURSOR WITH HOLD FOR SELECT 1",
        "SET ROLE pg_monitor",
    ] {
        first.autocommit(statement).await.unwrap();
    }
    assert_ne!(first.value(STATE).await, fresh);
    assert!(node.end(first).await);
    // The lock is free before another tick comes.
    assert_eq!(
        app.number("SELECT pg_try_advisory_lock(1)::int::bigint")
            .await,
        1
    );

    let (mut second, same) = node.connect().await;
    assert_eq!((same, second.value(STATE).await), (process, fresh.clone()));
    assert!(second.add_once("key").await.unwrap());
    second
        .autocommit("CREATE TEMP TABLE scratch AS SELECT 1")
        .await
        .unwrap();
    node.end(second).await;

    let mut third = node.tick();
    assert_eq!(third.value(STATE).await, fresh);
    third.autocommit("SET temp_buffers = '16MB'").await.unwrap();
    fails(third.query("SELECT lastval()").await, ErrorKind::Statement);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_session_in_doubt_is_not_kept() {
    let mut app = App::new(Kind::Postgres).await;
    let mut node = Node::new(entry(&app.database.url(), |_| {}));
    let mut failed = node.tick();
    failed.query("SELECT 1 / 0").await.unwrap_err();
    failed.value("SELECT 1").await;

    let mut unfinished = node.tick();
    unfinished.begin().await;
    unfinished.execute(ADD).await.unwrap();

    let mut customised = node.tick();
    customised
        .value("SELECT set_config('app.tenant', '7', true)")
        .await;

    let mut abandoned = node.tick();
    tokio::select! {
        _ = abandoned.query("SELECT pg_sleep(3600)") => panic!("the statement has ended"),
        () = app.until_running("SELECT pg_sleep", 1) => {}
    }
    for tick in [failed, unfinished, customised, abandoned] {
        assert!(!node.end(tick).await);
    }
    let custom = "SELECT current_setting('app.tenant', true)";
    assert_eq!(node.tick().value(custom).await, Value::Null);
    assert_eq!(app.balance().await, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_canary_writes_nothing_through_the_live_versions_session() {
    let mut app = App::new(Kind::Postgres).await;
    let mut node = Node::new(entry(&app.database.url(), |_| {}));
    let (live, process) = node.connect().await;
    assert!(node.end(live).await);

    let (database, clock) = (node.database.clone(), Arc::new(node.clock.clone()));
    let mut canary = Tick::new(Session::dry(Some(database), clock));
    assert_eq!(canary.value("SELECT pg_backend_pid()").await, process);
    canary.claim("key").await.unwrap();
    canary.execute(ADD).await.unwrap();
    canary.call(Call::Commit(Vec::new())).await.unwrap();
    canary.autocommit(ADD).await.unwrap();
    canary.session.close().await;
    assert_eq!(app.balance().await, 0);

    assert!(node.tick().add_once("key").await.unwrap());
    assert_eq!(app.balance().await, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_change_at_the_server_reaches_the_next_tick() {
    let mut app = App::new(Kind::Postgres).await;
    app.run("CREATE TABLE meta_log (idx bigint)").await;
    let url = app.database.role(&["SELECT ON account"]).await.unwrap();
    let metadata = Metadata::at(app.database.url().parse().unwrap());
    let mut node = Node::new(entry_beside(metadata, &url, |_| {}));
    let Value::Text(role) = node.tick().value("SELECT current_user::text").await else {
        panic!("a name is text");
    };
    let end_sessions = format!(
        "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = '{role}'"
    );
    let zone = Value::Text("Asia/Tokyo".to_owned());
    for (change, undo, expected) in [
        (
            format!("ALTER ROLE {role} SET timezone = 'Asia/Tokyo'"),
            String::new(),
            Ok(zone.clone()),
        ),
        (end_sessions, String::new(), Ok(zone)),
        (
            format!("ALTER ROLE {role} NOLOGIN"),
            format!("ALTER ROLE {role} LOGIN"),
            Err(ErrorKind::Unavailable),
        ),
        (
            format!("GRANT INSERT ON meta_log TO {role}"),
            String::new(),
            Err(ErrorKind::Denied),
        ),
    ] {
        let (tick, _) = node.connect().await;
        assert!(node.end(tick).await);
        app.run(&change).await;
        node.clock.advance(Duration::from_millis(250));
        let shown = node.tick().query("SHOW timezone").await;
        let shown = shown.map(|rows| rows.rows[0][0].clone());
        assert_eq!(shown.map_err(|error| error.kind), expected, "{change}");
        app.run(&undo).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_tick_has_its_own_limit_on_a_statement() {
    let app = App::new(Kind::Postgres).await;
    let mut node = Node::new(entry(&app.database.url(), |_| {}));
    for minutes in [7, 9] {
        let mut tick = node.tick();
        tick.budget.time = Duration::from_mins(minutes);
        let limit = tick.value("SHOW statement_timeout").await;
        assert_eq!(limit, Value::Text(format!("{minutes}min")));
        assert!(node.end(tick).await);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_poolers_connection_is_not_kept() {
    let server = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&server, 2).await.unwrap();
    let mut node = Node::new(entry(&pooler.url("postgres"), |_| {}));
    let (tick, _) = node.connect().await;
    assert!(!node.end(tick).await);
}
