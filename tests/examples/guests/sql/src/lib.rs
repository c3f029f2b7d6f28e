//! The SQL guest in Rust. `tests/sql.rs` describes the cases.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aedile_plugin::sql::{self, ErrorKind, Value};
use aedile_plugin::{Error, Host, Plugin, Report};
use serde_json::{Value as Json, json};

const DB: sql::Database = sql::database("app");

/// The plugin.
pub struct Ledger;

impl Plugin for Ledger {
    type Config = Json;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn run(host: &mut impl Host, _config: &Json) -> Result<Report, Error> {
        let Some(input) = host.input() else {
            return Ok(Report::idle());
        };
        let summary = match serde_json::from_str(&input)? {
            "copy" => copy(host)?,
            "charge" => charge(host)?,
            "overdraw" => overdraw(host),
            statement => format!("changed {}", DB.autocommit(host, statement, ())?.changed()),
        };
        Ok(Report {
            summary,
            ..Report::idle()
        })
    }
}

fn copy(host: &mut impl Host) -> Result<String, Error> {
    let dialect = DB.dialect(host)?;
    let table = dialect.quote_qualified(["public", "all \"types\""])?;
    let row = &DB.query(host, &format!("SELECT * FROM {table}"), ())?[0];
    let at: SystemTime = row.get("at")?;
    assert_eq!(
        at,
        UNIX_EPOCH + Duration::from_micros(1_800_000_000_123_456)
    );
    assert_eq!(row.get("least"), Ok(i64::MIN));
    assert_eq!(row.get("flag"), Ok(true));
    assert_eq!(row.get("nothing"), Ok(None::<String>));
    assert_eq!(row.get("bytes"), Ok(vec![0_u8, 255]));
    assert!(row.get::<Json>("document").is_err());

    let sent = (at, u128::MAX, json!({"a": [0.1, u64::MAX]}));
    let echo = &DB.query(
        host,
        "SELECT $1::timestamptz, $2::numeric, $3::jsonb",
        &sent,
    )?[0];
    assert_eq!((echo.get_at(0)?, echo.get_at(1)?, echo.get_at(2)?), sent);

    let marks = dialect.placeholders(1..=row.values().len())?;
    let insert = format!("INSERT INTO {table} VALUES ({marks})");
    let copied = DB.transaction(host, |tx| tx.execute(&insert, row.values()))?;
    Ok(format!("copied {copied}"))
}

fn charge(host: &mut impl Host) -> Result<String, Error> {
    let outcome = DB.once(host, "charge", |tx| {
        let rows = tx.query(
            "UPDATE account SET credit = credit - $1 RETURNING credit",
            [1],
        )?;
        rows[0].get::<Value>("credit")
    })?;
    assert_eq!(outcome.value, Value::Decimal("9.50".to_owned()));
    Ok(format!("redundant {}", outcome.redundant))
}

fn overdraw(host: &mut impl Host) -> String {
    let result = DB.transaction(host, |tx| {
        tx.execute("UPDATE account SET credit = 0", ())?;
        tx.execute("UPDATE account SET credit = -1", ())
    });
    let error = result.expect_err("a violation");
    assert!(error.kind == ErrorKind::Constraint && !error.is_temporary());
    error.sqlstate.unwrap_or_default()
}

aedile_plugin::export!(Ledger);
