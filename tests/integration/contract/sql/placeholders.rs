//! Parameters that a statement does not use.

use aedile_tests_support::for_each_database;

use super::dry_runs::dry;
use super::*;

for_each_database!(
    a_quoted_placeholder_is_never_stored,
    a_dry_run_refuses_every_unused_parameter,
    placeholders_beside_quotes_and_comments_are_used
);

async fn with_notes(kind: Kind) -> App {
    let mut app = App::new(kind).await;
    app.run("CREATE TABLE notes (a VARCHAR(64), b VARCHAR(64))")
        .await;
    app
}

async fn insert(tick: &mut Tick, values: &str) -> Result<Rows, Error> {
    let sql = format!("INSERT INTO notes VALUES ({values})");
    // PostgreSQL itself refuses an unused parameter only if it has no type.
    let parameters = [Value::Integer(1), Value::Integer(2)];
    tick.with(Call::Autocommit, &sql, &parameters).await
}

#[track_caller]
fn assert_refused(result: Result<Rows, Error>, values: &str) {
    let sqlstate = result.err().and_then(|error| error.sqlstate);
    assert_eq!(sqlstate.as_deref(), Some("07001"), "{values}");
}

fn quoted(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Postgres => &[
            "'$1', $2",
            "$1, '$2'",
            "$1, $$ $2 $$",
            "$1, $body$ $$ $2 $body$",
            r"$1, E'\' $2'",
            r"'\' || '$1', $2",
        ],
        Kind::Mariadb => &["'?', ?", "?, \"?\"", r"?, '\' ?'"],
        Kind::Sqlite => &["'?', ?", "'$1', $2", "'?1', ?2", "$1, '$2'"],
    }
}

async fn a_quoted_placeholder_is_never_stored(kind: Kind) {
    let mut app = with_notes(kind).await;
    for values in quoted(kind) {
        assert_refused(insert(&mut app.tick(), values).await, values);
        assert_refused(insert(&mut dry(&app.database.url()), values).await, values);
    }
    assert_eq!(app.number("SELECT count(*) FROM notes").await, 0);
}

async fn a_dry_run_refuses_every_unused_parameter(kind: Kind) {
    let app = with_notes(kind).await;
    let unused: &[&str] = match kind {
        Kind::Postgres => &["$2, $2", "$1, 0 -- $2\n", "$1, 0 /* /* */ $2 */"],
        Kind::Mariadb => &["?, 0", "?, 0 # ?\n", "?, 0 /* ? */"],
        Kind::Sqlite => &["$2, $2", "?2, ?2", "0 /* $1 */, $2", ":a, :a"],
    };
    let mut tick = dry(&app.database.url());
    // After a skipped statement, the database's own objections are only remarks.
    let skipped = tick.autocommit("CREATE TABLE later (a INT)").await;
    skipped.unwrap();
    for values in unused {
        assert_refused(insert(&mut tick, values).await, values);
    }
    // A deployed job whose unused parameter does no harm keeps running.
    if kind != Kind::Mariadb {
        assert_eq!(insert(&mut app.tick(), "$2, $2").await.unwrap().changed, 1);
    }
}

async fn placeholders_beside_quotes_and_comments_are_used(kind: Kind) {
    let app = with_notes(kind).await;
    let used: &[&str] = match kind {
        Kind::Postgres => &[
            "$2::int, $1::int",
            "'$1' || $1, /* it's */ $2",
            "$$it's$$ || $1, $a$ $$ $a$ || $2",
            r"E'it\'s' || $1, '\' || $2",
        ],
        Kind::Mariadb => &["concat('?', ?), /* it's */ ?", r"concat('it\'s', ?), ?"],
        Kind::Sqlite => &[
            "'?' || ?, /* it's */ ?",
            "$2, $1",
            "?2, ?1",
            "?1, ?",
            ":a, @a",
            r"'\' || $a, $b",
        ],
    };
    for values in used {
        insert(&mut dry(&app.database.url()), values).await.unwrap();
        assert_eq!(insert(&mut app.tick(), values).await.unwrap().changed, 1);
    }
}
