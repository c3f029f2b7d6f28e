//! The application comes first.

use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::{for_each_database, for_each_server};

use super::*;

const BRIEF: Duration = Duration::from_millis(200);

for_each_database!(
    connections_are_bounded,
    lock_waits_are_short,
    a_statement_ends_with_its_time,
    a_large_result_is_an_error,
);
for_each_server!(
    a_paused_leader_loses_its_locks,
    an_interrupted_statement_is_cancelled,
    a_deadlock_is_temporary,
    outages_are_temporary,
    a_lost_session_is_not_replaced_in_silence,
);

async fn connections_are_bounded(kind: Kind) {
    let app = App::new(kind).await;
    let database = entry(&app.database.url(), |options| options.max_connections = 1);
    let [mut first, mut second] = [Tick::on(database.clone()), Tick::on(database)];
    first.query("SELECT 1").await.unwrap();
    second.budget.time = BRIEF;
    fails(second.query("SELECT 1").await, ErrorKind::Unavailable);
    second.budget.time = PATIENCE;
    tokio::join!(second.query("SELECT 1"), first.end())
        .0
        .unwrap();
}

async fn lock_waits_are_short(kind: Kind) {
    let mut app = App::new(kind).await;
    app.run(&format!("BEGIN; {ADD}")).await;
    let mut tick = app.tick_with(|options| options.lock_timeout = BRIEF);
    fails(tick.add_once("key").await, ErrorKind::Conflict);
    fails(
        tick.autocommit("ALTER TABLE account ADD note INT").await,
        ErrorKind::Conflict,
    );
    if kind == Kind::Mariadb {
        fails(
            tick.autocommit("OPTIMIZE TABLE account").await,
            ErrorKind::Conflict,
        );
    }
    app.run("COMMIT").await;
    assert_eq!(tick.add_once("key").await, Ok(true));
}

async fn a_statement_ends_with_its_time(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    tick.query("SELECT 1").await.unwrap();
    tick.budget.time = BRIEF;
    fails(
        tick.autocommit(&endless_update(kind)).await,
        ErrorKind::Timeout,
    );
    tick.budget.time = PATIENCE;
    tick.autocommit(ADD).await.unwrap();
    assert_eq!(app.balance().await, 1);
}

#[tokio::test]
async fn a_sleep_on_sqlite_ends_with_its_time_and_frees_its_lock() {
    let mut app = App::new(Kind::Sqlite).await;
    let mut tick = app.tick();
    tick.query("SELECT aedile_sleep(0), aedile_sleep(0.001)")
        .await
        .unwrap();
    for seconds in ["-1", "NULL", "'soon'", "9e999"] {
        let refused = tick.query(&format!("SELECT aedile_sleep({seconds})")).await;
        assert!(refused.is_err(), "{seconds}");
    }
    tick.budget.time = BRIEF;
    let endless = format!("{ADD} AND aedile_sleep(1e18) IS NULL");
    fails(tick.autocommit(&endless).await, ErrorKind::Timeout);
    tick.budget.time = PATIENCE;
    tick.autocommit(ADD).await.unwrap();
    assert_eq!(app.balance().await, 1);
}

#[tokio::test]
async fn a_query_in_autocommit_needs_no_write_lock_on_sqlite() {
    let mut app = App::new(Kind::Sqlite).await;
    app.run(&format!("BEGIN; {ADD}")).await;
    let mut tick = app.tick_with(|options| options.lock_timeout = BRIEF);
    tick.autocommit("SELECT aedile_sleep(0)").await.unwrap();
    let write = "WITH x AS (SELECT 1) DELETE FROM account";
    fails(tick.autocommit(write).await, ErrorKind::Conflict);
    app.run("COMMIT").await;
    assert_eq!(tick.autocommit(write).await.unwrap().changed, 2);
}

async fn a_large_result_is_an_error(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    tick.budget.result_bytes = 1000;
    // Nothing could buffer these 2^40 rows.
    let endless = match kind {
        Kind::Postgres => "SELECT generate_series(1, 1099511627776)".to_owned(),
        _ => {
            app.run("CREATE TABLE n (i INT); INSERT INTO n VALUES (1)")
                .await;
            app.run(&"INSERT INTO n SELECT i FROM n;".repeat(10)).await;
            "SELECT /*+ NO_BNL() */ a.i FROM n a, n b, n c, n d".to_owned()
        }
    };
    fails(tick.query(&endless).await, ErrorKind::ResultTooLarge);
    let wide = format!("'{}' AS x", "x".repeat(5000));
    fails(
        tick.query(&format!("SELECT {wide}")).await,
        ErrorKind::ResultTooLarge,
    );
    tick.autocommit(&format!("DELETE FROM account RETURNING {wide}"))
        .await
        .unwrap_err();
    assert_eq!(tick.autocommit(ADD).await.unwrap().changed, 1);
}

async fn a_paused_leader_loses_its_locks(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut paused =
        app.tick_with(|options| options.idle_transaction_timeout = Duration::from_secs(3));
    paused.claim("key").await.unwrap();
    assert_eq!(app.tick().add_once("key").await, Ok(true));
    fails(paused.execute(ADD).await, ErrorKind::Unavailable);
    fails(paused.commit().await, ErrorKind::Unavailable);
    assert_eq!(app.balance().await, 1);
}

async fn an_interrupted_statement_is_cancelled(kind: Kind) {
    let mut app = App::new(kind).await;
    let (proxy, url) = Proxy::distant(&app.database, Duration::ZERO).await.unwrap();
    let (mut tick, update) = (Tick::at(&url), endless_update(kind));
    tokio::select! {
        biased;
        result = tick.autocommit(&update) => panic!("{result:?}"),
        () = app.until_running("UPDATE", 1) => {}
    }
    proxy.freeze_existing();
    tick.end().await;
    app.until_running("UPDATE", 0).await;
    assert_eq!(app.balance().await, 0);
}

async fn a_deadlock_is_temporary(kind: Kind) {
    let app = App::new(kind).await;
    let (mut first, mut second, other) = (app.tick(), app.tick(), ADD.replace("id = 1", "id = 2"));
    for (tick, update) in [(&mut first, ADD), (&mut second, &other)] {
        tick.begin().await;
        tick.execute(update).await.unwrap();
    }
    let (one, two) = tokio::join!(first.execute(&other), second.execute(ADD));
    fails(one.and(two), ErrorKind::Conflict);
    assert_ne!(first.commit().await.is_ok(), second.commit().await.is_ok());
    assert_eq!(first.add_once("key").await, Ok(true));
    assert_eq!(second.add_once("key").await, Ok(false));
}

async fn outages_are_temporary(kind: Kind) {
    let app = App::new(kind).await;
    let (proxy, url) = Proxy::distant(&app.database, Duration::ZERO).await.unwrap();
    let mut tick = Tick::at(&url);
    tick.budget.time = BRIEF;
    for outage in [Proxy::black_hole, Proxy::shut] {
        outage(&proxy);
        fails(tick.add_once("key").await, ErrorKind::Unavailable);
    }
    proxy.open();
    tick.budget.time = PATIENCE;
    assert_eq!(tick.add_once("key").await, Ok(true));
    // A standby gives the same error.
    let session = if kind == Kind::Postgres {
        "SESSION CHARACTERISTICS AS"
    } else {
        "SESSION"
    };
    tick.autocommit(&format!("SET {session} TRANSACTION READ ONLY"))
        .await
        .unwrap();
    fails(tick.add_once("other").await, ErrorKind::Unavailable);
}

async fn a_lost_session_is_not_replaced_in_silence(kind: Kind) {
    let mut app = App::new(kind).await;
    let (proxy, url) = Proxy::distant(&app.database, Duration::ZERO).await.unwrap();
    let mut tick = Tick::at(&url);
    tick.autocommit("CREATE TEMPORARY TABLE account (id INT)")
        .await
        .unwrap();
    proxy.disconnect();
    until("the loss", PATIENCE, async || {
        tick.query("SELECT 1").await.err()
    })
    .await;
    fails(
        tick.autocommit("DELETE FROM account").await,
        ErrorKind::Unavailable,
    );
    assert_eq!(app.balance().await, 0);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_default_keeps_the_tighter_limits_of_mariadb_and_a_check_names_the_others() {
    const LIMITS: &str = "SELECT CONCAT_WS(' ', @@innodb_lock_wait_timeout, @@lock_wait_timeout, \
        @@idle_transaction_timeout)";
    let cluster = aedile_tests_support::databases::Cluster::mariadb()
        .await
        .unwrap();
    let url = cluster.maintenance_url();
    let tighten = "SET GLOBAL innodb_lock_wait_timeout = 1, GLOBAL idle_transaction_timeout = 8, \
        GLOBAL max_statement_time = 30";
    Raw::connect(&url)
        .await
        .unwrap()
        .run(tighten)
        .await
        .unwrap();
    let replaced = async |database: Database| {
        let limits = database.check(&clock()).await.unwrap().replaced_limits;
        limits.iter().map(|limit| limit.setting).collect::<Vec<_>>()
    };
    let defaults = entry(&url, |options| *options = Options::default());
    assert_eq!(
        Tick::on(defaults.clone()).value(LIMITS).await,
        "1 2 8".into()
    );
    assert_eq!(replaced(defaults).await, ["max_statement_time"]);
    assert_eq!(Tick::at(&url).value(LIMITS).await, "60 60 600".into());
    assert_eq!(
        replaced(entry(&url, |_| {})).await,
        [
            "innodb_lock_wait_timeout",
            "max_statement_time",
            "idle_transaction_timeout"
        ]
    );
}

#[tokio::test]
async fn the_values_of_a_wide_sqlite_row_share_one_limit() {
    let app = App::new(Kind::Sqlite).await;
    let lengths = |count| {
        format!(
            "SELECT {}",
            vec!["length(randomblob(30000000))"; count].join(", ")
        )
    };
    let mut tick = app.tick();
    fails(tick.query(&lengths(12)).await, ErrorKind::Statement);
    assert_eq!(tick.value(&lengths(1)).await, Value::Integer(30_000_000));
}
