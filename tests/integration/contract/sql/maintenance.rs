//! Concurrent index builds on PostgreSQL, and transactions on Galera.

use aedile_tests_support::databases::Cluster;

use super::dry_runs::dry;
use super::*;

const INVALID: &str = "SELECT indexrelid::regclass::text FROM pg_index WHERE NOT indisvalid";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_attempt_succeeds_over_the_index_that_an_interrupted_one_has_left() {
    for statement in [
        "CREATE INDEX CONCURRENTLY IF NOT EXISTS \"By balance\" ON account (balance)",
        "CREATE INDEX CONCURRENTLY ON public.account (balance)",
        "REINDEX INDEX CONCURRENTLY account_pkey",
        "REINDEX TABLE CONCURRENTLY account",
        "REINDEX INDEX CONCURRENTLY events_day",
        "REINDEX TABLE CONCURRENTLY events",
        "REINDEX (CONCURRENTLY) SCHEMA public",
    ] {
        let mut app = App::new(Kind::Postgres).await;
        app.run(
            "CREATE TABLE events (day int, body text) PARTITION BY LIST (day); \
             CREATE TABLE rest PARTITION OF events DEFAULT; CREATE INDEX events_day ON events (day)",
        )
        .await;
        app.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            .await;
        let mut impatient =
            app.tick_with(|options| options.lock_timeout = Duration::from_millis(200));
        let interruption = fails(impatient.autocommit(statement).await, ErrorKind::Conflict);
        app.run("COMMIT").await;
        let left = app.raw.texts(INVALID).await.unwrap();
        assert!(!left.is_empty(), "{statement}");

        let mut tick = app.tick();
        let refusal = tick.autocommit(statement).await.unwrap_err();
        assert_eq!(app.raw.texts(INVALID).await.unwrap(), left, "{statement}");
        fails(
            dry(&app.database.url()).autocommit(statement).await,
            ErrorKind::Statement,
        );
        for index in left {
            let cure = format!("DROP INDEX CONCURRENTLY {index};");
            assert!(interruption.message.contains(&cure), "{interruption}");
            assert!(refusal.message.contains(&cure), "{refusal}");
            tick.autocommit(&cure).await.unwrap();
        }
        tick.autocommit(statement).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn only_a_concurrent_statement_loses_the_default_lock_timeout() {
    // Its function asserts the setting under which it is built.
    const BUILD: &str = "CREATE INDEX CONCURRENTLY ON account (checked(id))";
    let mut app = App::new(Kind::Postgres).await;
    let mut tick = app.tick_with(|options| *options = Options::default());
    for (set, during, after) in [
        (None, "0", "2s"),
        (Some("SET lock_timeout = '7s'"), "7s", "7s"),
    ] {
        app.run(&format!(
            "CREATE OR REPLACE FUNCTION checked(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS \
             $$BEGIN ASSERT current_setting('lock_timeout') = '{during}'; RETURN n; END$$"
        ))
        .await;
        if let Some(set) = set {
            tick.autocommit(set).await.unwrap();
        }
        tick.autocommit(BUILD).await.unwrap();
        assert_eq!(tick.value("SHOW lock_timeout").await, after.into());
    }
}

#[tokio::test]
#[ignore = "needs MariaDB and Galera"]
async fn without_xa_a_transaction_takes_only_statements_that_cannot_commit() {
    let mut cluster = Cluster::mariadb().await.unwrap();
    cluster.enable_galera().await.unwrap();
    let mut raw = Raw::connect(&cluster.maintenance_url()).await.unwrap();
    raw.run(&format!(
        "CREATE DATABASE app; USE app; {ACCOUNT}; CREATE PROCEDURE p() COMMIT"
    ))
    .await
    .unwrap();
    let url = cluster.url("app");
    assert_eq!(Tick::at(&url).add_once("a").await, Ok(true));
    assert_eq!(Tick::at(&url).add_once("a").await, Ok(false));
    for statement in [
        "CALL p()",
        "SET autocommit = 0",
        "TRUNCATE account",
        "EXECUTE IMMEDIATE 'COMMIT'",
    ] {
        for mut tick in [Tick::at(&url), dry(&url)] {
            tick.claim("b").await.unwrap();
            tick.execute("SET @step = 1").await.unwrap();
            tick.execute(ADD).await.unwrap();
            assert!(
                !tick
                    .execute(statement)
                    .await
                    .unwrap_err()
                    .kind
                    .is_temporary()
            );
        }
    }
    let balances = raw
        .integers("SELECT balance FROM account ORDER BY id")
        .await;
    assert_eq!(balances.unwrap(), [1, 0]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_skipped_vacuum_fails_even_if_the_login_hides_warnings() {
    let app = App::new(Kind::Postgres).await;
    let url = app.database.role(&["SELECT ON account"]).await.unwrap();
    let mut tick = Tick::at(&format!("{url}?options=-cclient_min_messages%3Derror"));
    fails(tick.autocommit("VACUUM account").await, ErrorKind::Denied);
}
