//! A dry run reads, finds mistakes, and executes no write.

use aedile_app_db::{Origin, Remark};
use aedile_tests_support::{for_each_database, for_each_server};

use super::*;

for_each_database!(
    writes_are_only_prepared,
    skipped_ddl_causes_no_false_errors,
    the_table_of_keys_is_announced
);
for_each_server!(
    missing_privileges_are_found,
    what_was_not_checked_is_named,
    what_a_transaction_refuses_is_refused
);

pub(super) fn dry(url: &str) -> Tick {
    Tick::new(Session::dry(Some(entry(url, |_| {})), clock()))
}

async fn origin(tick: &mut Tick, call: fn(Statement) -> Call, sql: &str) -> Origin {
    tick.answer(call(Statement::new(sql, Vec::new())))
        .await
        .unwrap()
        .origin
}

async fn writes_are_only_prepared(kind: Kind) {
    let mut app = App::new(kind).await;
    // Executing the update would wait for this lock.
    app.run(&format!("BEGIN; {ADD}")).await;
    let mut tick = dry(&app.database.url());
    assert_eq!(
        tick.value("SELECT count(*) FROM account").await,
        Value::Integer(2)
    );
    fails(
        tick.autocommit("DELETE FROM acount").await,
        ErrorKind::Statement,
    );
    fails(tick.query(ADD).await, ErrorKind::Denied);
    tick.claim("key").await.unwrap();
    assert_eq!(
        origin(&mut tick, Call::Query, "SELECT id FROM account").await,
        Origin::Real
    );
    let hidden = match kind {
        Kind::Sqlite => "WITH x AS (SELECT 1) DELETE FROM account",
        _ => "SELECT id FROM account FOR UPDATE",
    };
    for sql in [ADD, hidden] {
        assert_eq!(
            origin(&mut tick, Call::Execute, sql).await,
            Origin::Invented
        );
        assert_eq!(origin(&mut tick, Call::Query, sql).await, Origin::Invented);
    }
    assert_eq!(tick.commit().await, Ok(Reply::Committed { changed: 0 }));
    fails(tick.claim("key").await, ErrorKind::InvalidArgument);
    assert_eq!(
        origin(&mut tick, Call::Autocommit, "DROP TABLE account").await,
        Origin::Invented
    );
    app.run("ROLLBACK").await;
    assert_eq!(app.balance().await, 0);
    assert_eq!(app.raw.tables().await.unwrap(), ["account"]);
}

async fn skipped_ddl_causes_no_false_errors(kind: Kind) {
    let app = App::new(kind).await;
    let mut tick = dry(&app.database.url());
    tick.autocommit("CREATE TABLE totals (n INT)")
        .await
        .unwrap();
    assert_eq!(
        origin(&mut tick, Call::Autocommit, "DELETE FROM totals").await,
        Origin::Invented
    );
    assert_eq!(
        origin(&mut tick, Call::Query, "SELECT n FROM totals").await,
        Origin::Invented
    );
    fails(
        tick.autocommit("DELET FROM totals").await,
        ErrorKind::Statement,
    );
}

async fn missing_privileges_are_found(kind: Kind) {
    let app = App::new(kind).await;
    let mut tick = dry(&app.database.role(&["SELECT ON account"]).await.unwrap());
    fails(tick.autocommit(ADD).await, ErrorKind::Denied);
    fails(tick.claim("key").await, ErrorKind::Denied);
}

async fn the_table_of_keys_is_announced(kind: Kind) {
    let app = App::new(kind).await;
    for is_missing in [true, false] {
        let mut tick = dry(&app.database.url());
        tick.claim("key").await.unwrap();
        let remarks = tick.session.take_remarks();
        assert_eq!(remarks.contains(&Remark::CreatesKeyTable), is_missing);
        app.tick().add_once("key").await.unwrap();
    }
}

async fn what_was_not_checked_is_named(kind: Kind) {
    const MISSPELT: &str = "DELETE FROM acount";
    let app = App::new(kind).await;
    let mut tick = dry(&app.database.url());
    let tuning = match kind {
        Kind::Mariadb => "SET lock_wait_timeout = 5",
        _ => "SET lock_timeout = 5",
    };
    tick.autocommit(tuning).await.unwrap();
    tick.autocommit("TRUNCATE account").await.unwrap();
    fails(tick.autocommit(MISSPELT).await, ErrorKind::Statement);
    tick.session.take_remarks();
    for (statement, expected) in [
        ("CREATE TABLE totals (n INT)", Some(Remark::OnlyParsed)),
        (ADD, None),
        (MISSPELT, Some(Remark::DependsOnSkipped)),
    ] {
        tick.autocommit(statement).await.unwrap();
        assert_eq!(tick.session.take_remarks(), expected.as_slice());
    }
}

async fn what_a_transaction_refuses_is_refused(kind: Kind) {
    let app = App::new(kind).await;
    let maintenance = match kind {
        Kind::Mariadb => "TRUNCATE account",
        _ => "/* nightly */ VACUUM account",
    };
    for statement in [maintenance, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"] {
        let mut sqlstates = Vec::new();
        for mut tick in [dry(&app.database.url()), app.tick()] {
            tick.claim("key").await.unwrap();
            sqlstates.push(fails(tick.execute(statement).await, ErrorKind::Statement).sqlstate);
        }
        assert_eq!(sqlstates[0], sqlstates[1], "{statement}");
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn queries_use_the_time_zone_that_the_tick_has_set() {
    let app = App::new(Kind::Mariadb).await;
    let mut tick = dry(&app.database.url());
    tick.autocommit("SET time_zone = '+09:00'").await.unwrap();
    let hour = tick.value("SELECT HOUR(FROM_UNIXTIME(86400))").await;
    assert_eq!(hour, Value::Integer(9));
    fails(tick.query("SELECT n FROM typo").await, ErrorKind::Statement);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_missing_privilege_on_a_sequence_and_a_read_only_login_are_found() {
    let mut app = App::new(Kind::Postgres).await;
    app.run(r#"CREATE TABLE "Old" (id serial, n int); CREATE TABLE new (id int GENERATED ALWAYS AS IDENTITY, n int)"#).await;
    app.run("CREATE SCHEMA closed; CREATE SEQUENCE closed.ids; GRANT USAGE ON closed.ids TO PUBLIC; ALTER TABLE new ADD shared int DEFAULT nextval('closed.ids')").await;
    app.run(r#"CREATE VIEW shown AS SELECT id, n FROM "Old""#)
        .await;
    let privileges = r#"SELECT, INSERT, UPDATE ON "Old", new, shown"#;
    let url = app.database.role(&[privileges]).await.unwrap();
    let mut tick = dry(&url);
    for statement in [
        r#"INSERT INTO "Old" (n) VALUES (1), (2)"#,
        r#"UPDATE "Old" SET id = DEFAULT"#,
    ] {
        fails(tick.autocommit(statement).await, ErrorKind::Denied);
    }
    let merge = |table| {
        format!(
            "MERGE INTO {table} USING (SELECT) s ON false WHEN NOT MATCHED THEN INSERT (n) VALUES (1)"
        )
    };
    for statement in [
        r#"INSERT INTO "Old" VALUES (1, 1)"#,
        "INSERT INTO new (n) VALUES (1)",
        &merge("new"),
    ] {
        tick.autocommit(statement).await.unwrap();
    }
    assert_eq!(tick.session.take_remarks(), []);
    for statement in [
        r#"INSERT INTO "Old" VALUES (DEFAULT, 1), (7, 2)"#,
        r#"WITH added AS (INSERT INTO "Old" VALUES (DEFAULT, 1), (7, 2)) SELECT 1"#,
        "INSERT INTO shown VALUES (DEFAULT, 1), (7, 2)",
        &merge(r#""Old""#),
    ] {
        tick.autocommit(statement).await.unwrap();
        let doubt = Remark::MayUseSequence(r#""Old_id_seq""#.to_owned());
        assert_eq!(tick.session.take_remarks(), [doubt], "{statement}");
    }
    for statement in [
        r#"INSERT INTO new (n) VALUES (nextval('"Old_id_seq"')), (2)"#,
        r#"SELECT setval(pg_get_serial_sequence('"Old"', 'id'), 500)"#,
    ] {
        tick.autocommit(statement).await.unwrap();
        assert_eq!(tick.session.take_remarks(), [Remark::CallsSequence]);
    }

    let mut tick = dry(&format!(
        "{url}?options=-cdefault_transaction_read_only%3Don"
    ));
    tick.autocommit("INSERT INTO new (n) VALUES (1)")
        .await
        .unwrap();
    assert!(matches!(
        tick.session.take_remarks()[..],
        [Remark::Differs(_)]
    ));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_copy_of_many_wide_partitions_is_checked() {
    let mut app = App::new(Kind::Postgres).await;
    let columns = (0..100).map(|number| format!(", c{number:060} int"));
    let columns: String = columns.collect();
    app.run(&format!(
        "CREATE TABLE events (day int{columns}) PARTITION BY LIST (day); \
         CREATE TABLE copies (LIKE events, id serial)"
    ))
    .await;
    for day in 0..200 {
        let partition = format!("CREATE TABLE day_{day} PARTITION OF events FOR VALUES IN ({day})");
        app.run(&partition).await;
    }
    let privileges = "SELECT, INSERT ON events, copies";
    let mut tick = dry(&app.database.role(&[privileges]).await.unwrap());
    let with_ids = "INSERT INTO copies SELECT *, 1 FROM events";
    tick.autocommit(with_ids).await.unwrap();
    let without_ids = "INSERT INTO copies SELECT * FROM events";
    fails(tick.autocommit(without_ids).await, ErrorKind::Denied);
}
