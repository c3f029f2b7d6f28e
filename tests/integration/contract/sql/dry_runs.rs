//! A dry run reads, finds mistakes, and executes no write.

use aedile_database::Origin;
use aedile_tests_support::{for_each_database, for_each_server};

use super::*;

for_each_database!(writes_are_only_prepared, skipped_ddl_causes_no_false_errors);
for_each_server!(missing_privileges_are_found);

fn dry(url: &str) -> Tick {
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
