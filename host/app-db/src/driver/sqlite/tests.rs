//! What depends on the version of rusqlite. `tests/packages/rusqlite.sh` also runs these tests with
//! the oldest and the newest version.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::authorizer::Access;
use super::file::File;
use crate::rules::Kind;
use crate::{Statement, Value};

const TRIGGER: &str = "CREATE TEMP TRIGGER log AFTER DELETE ON t BEGIN \
    SELECT CASE WHEN 1 THEN ';' END; SELECT 2; END";

/// Runs the statement on a new table `t`. Returns its rows, or the SQLSTATE of its error.
fn run(text: &str, cancelled: AtomicBool) -> Result<Vec<Vec<Value>>, String> {
    let path = tempfile::NamedTempFile::new().expect("a file");
    let setup = rusqlite::Connection::open(&path).expect("a database");
    setup.execute_batch("CREATE TABLE t (a)").expect("a table");
    let file = File::open(path.path(), Duration::ZERO, Arc::new(cancelled)).expect("a connection");
    file.run(&Statement::plain(text), Kind::Other, Access::Write, 1024)
        .map(|result| result.rows)
        .map_err(|error| error.sqlstate.unwrap_or_default())
}

#[test]
fn a_second_statement_is_refused() {
    let after_trigger = format!("{TRIGGER}; DELETE FROM t");
    for text in ["SELECT 1; DELETE FROM t", ";VACUUM;;VACUUM", &after_trigger] {
        assert_eq!(run(text, false.into()), Err("42601".to_owned()), "{text}");
    }
}

#[test]
fn one_statement_may_contain_semicolons() {
    let text = "; SELECT ';' AS [;], 2 AS \";\", 3 AS `;` /* ; a */ ;; -- ; b";
    let row = vec![
        Value::Text(";".into()),
        Value::Integer(2),
        Value::Integer(3),
    ];
    assert_eq!(run(text, false.into()), Ok(vec![row]));
    assert_eq!(run(&format!("{TRIGGER};"), false.into()), Ok(Vec::new()));
}

#[test]
fn the_authorizer_the_size_limit_and_cancellation_apply() {
    let long = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100000) \
        SELECT count(*) FROM n";
    for (text, cancelled, sqlstate) in [
        ("ATTACH ':memory:' AS other", false, "42501"),
        ("SELECT length(zeroblob(900000000))", false, "22000"),
        (long, true, "57014"),
    ] {
        assert_eq!(
            run(text, cancelled.into()),
            Err(sqlstate.to_owned()),
            "{text}"
        );
    }
}
