//! Surprises of single databases: the host prevents them, or the manual's statements avoid them.
//! Those that concern commits and read-only transactions are in `transactions`.

use super::*;

/// The manual's way to delete in batches.
const DELETE_BATCH: &str =
    "DELETE FROM t WHERE id IN (SELECT id FROM t WHERE expired LIMIT 500) AND expired";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_ctid_is_not_unique_across_partitions() {
    let mut app = App::new(Kind::Postgres).await;
    app.run(
        "CREATE TABLE t (id INT, expired BOOL) PARTITION BY LIST (expired); \
         CREATE TABLE a PARTITION OF t FOR VALUES IN (true); CREATE TABLE b PARTITION OF t DEFAULT; \
         INSERT INTO t SELECT i, i <= 10 FROM generate_series(1, 20) i",
    )
    .await;
    for (delete, deleted) in [
        (
            "DELETE FROM t WHERE ctid IN (SELECT ctid FROM t WHERE expired)",
            20,
        ),
        (DELETE_BATCH, 10),
    ] {
        let mut tick = app.tick();
        tick.begin().await;
        assert_eq!(tick.execute(delete).await.unwrap().changed, deleted);
        tick.end().await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn repeating_the_condition_keeps_a_refreshed_row() {
    for (delete, deleted) in [
        (DELETE_BATCH.trim_end_matches("AND expired"), 1),
        (DELETE_BATCH, 0),
    ] {
        let mut app = App::new(Kind::Postgres).await;
        app.run("CREATE TABLE t AS SELECT 1 AS id, true AS expired")
            .await;
        app.run("BEGIN; UPDATE t SET expired = false").await;
        let mut tick = app.tick();
        let (result, ()) = tokio::join!(tick.autocommit(delete), async {
            let blocked = "SELECT count(*) FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid))";
            until("the wait", PATIENCE, async || {
                (app.number(blocked).await > 0).then_some(())
            })
            .await;
            app.run("COMMIT").await;
        });
        assert_eq!(result.unwrap().changed, deleted);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_statement_stops_when_its_client_has_gone() {
    let mut app = App::new(Kind::Postgres).await;
    let block = format!("DO 'BEGIN {}; END'", endless_update(Kind::Postgres));
    let mut tick = app.tick();
    tokio::select! {
        biased;
        result = tick.autocommit(&block) => panic!("{result:?}"),
        () = app.until_running("DO", 1) => {}
    }
    // Like a killed node, this sends no cancellation.
    drop(tick);
    app.until_running("DO", 0).await;
    assert_eq!(app.balance().await, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn skipped_maintenance_is_an_error() {
    let mut app = App::new(Kind::Postgres).await;
    let mut tick = Tick::at(&app.database.role(&["SELECT ON account"]).await.unwrap());
    let statements = ["VACUUM account", "ANALYZE account", "VACUUM"];
    for sql in statements {
        fails(tick.autocommit(sql).await, ErrorKind::Denied);
    }
    let Value::Text(login) = tick.value("SELECT current_user").await else {
        panic!("a name is text");
    };
    let name = app
        .raw
        .texts("SELECT current_database()::text")
        .await
        .unwrap();
    app.run(&format!("ALTER DATABASE {} OWNER TO {login}", name[0]))
        .await;
    for sql in statements {
        tick.autocommit(sql).await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn mariadb_errors_in_rows_are_errors() {
    let app = App::new(Kind::Mariadb).await;
    let mut tick = app.tick();
    for operation in ["OPTIMIZE", "ANALYZE", "CHECK"] {
        tick.autocommit(&format!("{operation} TABLE account"))
            .await
            .unwrap();
        let missing = tick
            .autocommit(&format!("{operation} TABLE account, missing"))
            .await;
        assert!(
            fails(missing, ErrorKind::Statement)
                .message
                .contains("missing")
        );
    }
}

#[tokio::test]
async fn sqlite_reaches_no_other_file() {
    let app = App::new(Kind::Sqlite).await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("other.db").display().to_string();
    let mut tick = app.tick();
    for sql in [
        format!("VACUUM INTO '{path}'"),
        format!("ATTACH '{path}' AS other"),
        format!("ATTACH '' || '{path}' AS other"),
        format!(
            "PRAGMA temp_store_directory = '{}'",
            directory.path().display()
        ),
        "PRAGMA hard_heap_limit = 1000000000000".to_owned(),
        "PRAGMA locking_mode = EXCLUSIVE".to_owned(),
    ] {
        fails(tick.query(&sql).await, ErrorKind::Denied);
        fails(tick.autocommit(&sql).await, ErrorKind::Denied);
    }
    fails(
        Tick::at(&format!("sqlite:{path}"))
            .autocommit("VACUUM")
            .await,
        ErrorKind::Unavailable,
    );
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    tick.autocommit("VACUUM").await.unwrap();
    tick.autocommit("PRAGMA wal_checkpoint(TRUNCATE)")
        .await
        .unwrap();
    assert_eq!(
        tick.query("PRAGMA table_info(account)")
            .await
            .unwrap()
            .rows
            .len(),
        2
    );
}

#[tokio::test]
async fn sqlite_compares_no_time_with_another_format() {
    let mut app = App::new(Kind::Sqlite).await;
    app.run(
        "CREATE TABLE t AS SELECT unixepoch(column1) AS seconds, column1 AS iso, datetime(column1) AS plain \
         FROM (VALUES ('2026-12-31T01:00:00'), ('2026-12-31T23:00:00'))",
    )
    .await;
    let mut tick = app.tick();
    let mut delete = async |condition| {
        let noon = [Value::Instant("2026-12-31T13:00:00+01:00".into())];
        tick.begin().await;
        let deleted = tick
            .with(
                Call::Execute,
                &format!("DELETE FROM t WHERE {condition}"),
                &noon,
            )
            .await;
        tick.call(Call::Rollback).await.unwrap();
        deleted
    };
    for wrong in [
        "seconds < ?",
        "$1 >= t.\"seconds\"",
        "[ISO]<=?1",
        "iso NOT BETWEEN ? AND 'z'",
        "\"plian\" > ?",
    ] {
        fails(delete(wrong).await, ErrorKind::Statement);
    }
    for right in [
        "plain < ?",
        "seconds < unixepoch(?)",
        "julianday(iso) < julianday(?)",
    ] {
        assert_eq!(delete(right).await.unwrap().changed, 1, "{right}");
    }
}

#[tokio::test]
async fn sqlite_binds_numbered_placeholders_by_number() {
    let app = App::new(Kind::Sqlite).await;
    let rows = app
        .tick()
        .with(
            Call::Query,
            "SELECT $2 || $1 || $2",
            &["a".into(), "b".into()],
        )
        .await;
    assert_eq!(rows.unwrap().rows, [["bab".into()]]);
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_time_parameter_cannot_replace_the_count_of_changed_rows() {
    let app = App::new(Kind::Mariadb).await;
    let time = [Value::Instant("2027-01-31T00:00:00Z".to_owned())];
    let mut tick = app.tick();
    tick.begin().await;
    tick.execute(ADD).await.unwrap();
    tick.execute("SET @count = ROW_COUNT()").await.unwrap();
    let kept = tick.with(Call::Execute, "SELECT @count, ?", &time).await;
    assert_eq!(kept.unwrap().rows[0][0], Value::Integer(1));
    let direct = tick.with(Call::Execute, "SELECT ROW_COUNT(), ?", &time);
    fails(direct.await, ErrorKind::InvalidArgument);
}
