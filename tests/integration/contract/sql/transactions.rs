//! A transaction commits as a whole, and only when asked to.

use aedile_tests_support::for_each_database;

use super::*;

for_each_database!(
    only_commit_applies_a_transaction,
    mistakes_are_typed_and_commit_nothing,
    errors_quote_no_stored_value,
    no_statement_commits_a_part,
    calls_out_of_order_are_refused,
    a_query_cannot_write,
    a_session_lasts_for_one_tick,
);

async fn only_commit_applies_a_transaction(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    for end in [Call::Rollback, Call::Commit(Vec::new())] {
        tick.begin().await;
        tick.call(end.clone()).await.unwrap();
        tick.begin().await;
        assert_eq!(tick.execute(ADD).await.unwrap().changed, 1);
        let own = tick
            .query("SELECT max(balance) FROM account; ")
            .await
            .unwrap();
        assert_eq!((own.rows, own.changed), (vec![vec![Value::Integer(1)]], 0));
        assert_eq!(app.balance().await, 0);
        tick.call(end).await.unwrap();
    }
    tick.begin().await;
    tick.execute(ADD).await.unwrap();
    tick.end().await;
    app.run(ADD).await;
    assert_eq!(app.balance().await, 2);
}

/// PostgreSQL itself answers `COMMIT` after a failure without an error, and the others commit.
async fn mistakes_are_typed_and_commit_nothing(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    let one = [Value::Integer(1)];
    for (sql, parameters, expected, mention) in [
        (
            "DELETE FROM acount",
            &[][..],
            ErrorKind::Statement,
            "acount",
        ),
        (
            "UPDATE account SET blance = 1",
            &[],
            ErrorKind::Statement,
            "blance",
        ),
        ("UPDAT account", &[], ErrorKind::Statement, "UPDAT"),
        (
            "INSERT INTO account VALUES ($1, 0)",
            &one,
            ErrorKind::Constraint,
            "",
        ),
        (
            "DELETE FROM account WHERE id = $1",
            &[],
            ErrorKind::Statement,
            "",
        ),
        ("DELETE FROM account", &one, ErrorKind::Statement, ""),
    ] {
        tick.claim("key").await.unwrap();
        tick.execute(ADD).await.unwrap();
        let error = fails(
            tick.with(Call::Execute, &native(kind, sql), parameters)
                .await,
            expected,
        );
        assert!(
            error.sqlstate.is_some() && error.message.contains(mention),
            "{error:?}"
        );
        fails(tick.execute(ADD).await, expected);
        assert_eq!(
            fails(tick.commit().await, expected).sqlstate,
            error.sqlstate
        );
    }
    fails(tick.query("SELEC 1").await, ErrorKind::Statement);
    assert_eq!(tick.add_once("key").await, Ok(true));
    assert_eq!(app.balance().await, 1);
}

async fn no_statement_commits_a_part(kind: Kind) {
    let mut app = App::new(kind).await;
    let special: &[&str] = match kind {
        Kind::Postgres => &[
            "DO 'BEGIN COMMIT; END'",
            "PREPARE TRANSACTION 'x'",
            "VACUUM",
        ],
        Kind::Sqlite => &["VACUUM", "INSERT OR ROLLBACK INTO account VALUES (1, 0)"],
        Kind::Mariadb => {
            app.run("CREATE PROCEDURE finish() COMMIT").await;
            &[
                "ANALYZE TABLE account",
                "CREATE TABLE t (i INT)",
                "TRUNCATE account",
                "CALL finish()",
                "/*!COMMIT*/",
                "EXECUTE IMMEDIATE 'COMMIT'",
                "LOCK TABLES account WRITE",
            ]
        }
    };
    let many = "SELECT 1;".repeat(100_000);
    let mut tick = app.tick();
    for sql in [
        "COMMIT",
        "/* x */ ; end",
        "BEGIN",
        "SELECT 1; COMMIT",
        "",
        &many,
    ]
    .iter()
    .chain(special)
    {
        tick.begin().await;
        tick.execute(ADD).await.unwrap();
        let error = tick.execute(sql).await.unwrap_err();
        assert!(!error.kind.is_temporary(), "{error:?}");
        tick.commit().await.unwrap_err();
        assert_eq!(app.balance().await, 0, "{sql:.40}");
    }
}

async fn calls_out_of_order_are_refused(kind: Kind) {
    let mut app = App::new(kind).await;
    let mut tick = app.tick();
    fails(tick.execute(ADD).await, ErrorKind::InvalidArgument);
    fails(tick.commit().await, ErrorKind::InvalidArgument);
    fails(tick.autocommit("BEGIN").await, ErrorKind::InvalidArgument);
    for nested in [
        Call::Begin(None),
        Call::Autocommit(Statement::new(ADD, Vec::new())),
    ] {
        tick.begin().await;
        tick.execute(ADD).await.unwrap();
        fails(tick.call(nested).await, ErrorKind::InvalidArgument);
        tick.commit().await.unwrap_err();
    }
    assert_eq!(tick.autocommit(ADD).await.unwrap().changed, 1);
    assert_eq!(app.balance().await, 1);
}

async fn a_query_cannot_write(kind: Kind) {
    let mut app = App::new(kind).await;
    let special: &[&str] = match kind {
        Kind::Postgres => &[
            "WITH d AS (DELETE FROM account) SELECT 1",
            "EXPLAIN ANALYZE DELETE FROM account",
        ],
        Kind::Sqlite => &[
            "WITH x AS (SELECT 1) DELETE FROM account",
            "PRAGMA user_version = 1",
        ],
        Kind::Mariadb => {
            app.run(&format!(
                "CREATE FUNCTION bump() RETURNS INT DETERMINISTIC BEGIN {ADD}; RETURN 1; END"
            ))
            .await;
            &[
                "SELECT bump()",
                "SET STATEMENT tx_read_only=0 FOR DROP TABLE account",
            ]
        }
    };
    let mut tick = app.tick();
    for sql in [ADD, "DROP TABLE account"] {
        fails(tick.query(sql).await, ErrorKind::Denied);
    }
    for sql in special.iter().chain(&["SELECT 1; DROP TABLE account"]) {
        let error = tick.query(sql).await.unwrap_err();
        assert!(!error.kind.is_temporary(), "{error:?}");
    }
    assert_eq!(app.balance().await, 0);
}

async fn a_session_lasts_for_one_tick(kind: Kind) {
    let mut app = App::new(kind).await;
    let database = entry(&app.database.url(), |options| options.max_connections = 1);
    let mut tick = Tick::on(database.clone());
    let maintenance = match kind {
        Kind::Postgres => ["SET maintenance_work_mem = '8MB'", "VACUUM account"],
        Kind::Mariadb => ["SET autocommit = 0", "OPTIMIZE TABLE account"],
        Kind::Sqlite => ["PRAGMA optimize", "VACUUM"],
    };
    for sql in maintenance
        .into_iter()
        .chain([ADD, "CREATE TEMPORARY TABLE mine (i INT)"])
    {
        tick.autocommit(sql).await.unwrap();
    }
    assert_eq!(
        tick.query("SELECT i FROM mine").await.unwrap().columns[0].name,
        "i"
    );
    assert_eq!(tick.add_once("key").await, Ok(true));
    tick.end().await;
    fails(
        Tick::on(database).query("SELECT i FROM mine").await,
        ErrorKind::Statement,
    );
    assert_eq!(app.balance().await, 2);
}

async fn errors_quote_no_stored_value(kind: Kind) {
    let mut app = App::new(kind).await;
    app.run(
        "CREATE TABLE token (name VARCHAR(20) PRIMARY KEY); INSERT INTO token VALUES ('s3cret')",
    )
    .await;
    let invalid = match kind {
        Kind::Postgres => "INSERT INTO account SELECT 3, name::int FROM token",
        Kind::Sqlite => "INSERT INTO account SELECT 3, json(name) FROM token",
        Kind::Mariadb => "INSERT INTO account SELECT 3, name FROM token",
    };
    for sql in ["INSERT INTO token SELECT name FROM token", invalid] {
        let error = app.tick().autocommit(sql).await.unwrap_err();
        assert!(error.sqlstate.is_some(), "{error:?}");
        assert!(!error.message.contains("s3cret"), "{error:?}");
    }
}
