//! Decides in which zone to read SQLite's text if the job has no `zone`.

use aedile_plugin::sql::Dialect;
use aedile_plugin::{Failure, Host};
use jiff::tz::TimeZone;

use crate::db::Db;
use crate::limits::selection;
use crate::rules::config::Config;
use crate::rules::expiry;
use crate::table::catalog::{Kind, Table};
use crate::table::target;

/// The rows that show whether a column has times without an offset.
const SAMPLE_ROWS: u64 = 1000;

/// Takes a table and a column. SQLite runs in the node's process, and so has its zone.
const DOUBTS: &str = "
    WITH RECURSIVE past (months) AS (SELECT 0 UNION ALL SELECT months - 1 FROM past LIMIT 12)
    SELECT EXISTS (
            SELECT 1 FROM pragma_table_xinfo($1) WHERE name = $2 AND dflt_value LIKE '%localtime%'
        ) AS has_local_default,
        EXISTS (
            SELECT 1 FROM past
            WHERE datetime('now', months || ' months', 'localtime') <> datetime('now', months || ' months')
        ) AS has_local_node";

/// The job's zone, or UTC on SQLite if nothing suggests another. Without a zone, only the times
/// that have an offset can be read.
pub(crate) fn zone(
    host: &impl Host,
    db: Db<'_>,
    table: &Table,
    config: &Config,
) -> Result<Option<TimeZone>, Failure> {
    if db.dialect != Dialect::Sqlite || config.zone.is_some() {
        return Ok(config.zone.clone());
    }
    let column = target::time_column(db.dialect, table, &config.column).map_err(Failure::Reject)?;
    let (mut has_local_default, mut has_local_node) = (false, false);
    if column.kind != Kind::Number {
        for row in db.query(host, DOUBTS, (&table.name.table, &column.name))? {
            has_local_default = row.get("has_local_default")?;
            has_local_node = row.get("has_local_node")?;
        }
    }
    if !(has_local_default || has_local_node) || selection::had_zone_earlier(host, config) {
        return Ok(Some(TimeZone::UTC));
    }
    let name = db.dialect.quote(&column.name)?;
    let sample = format!(
        "SELECT 1 FROM (SELECT {name} AS time FROM {} LIMIT {SAMPLE_ROWS}) \
         WHERE {} AND NOT {} LIMIT 1",
        table.name.quote(db.dialect)?,
        expiry::is_time_text("time"),
        expiry::has_offset("time"),
    );
    let cause = if has_local_default {
        "its default says `localtime`"
    } else if db.query(host, &sample, ())?.is_empty() {
        return Ok(None);
    } else {
        "this machine's zone is not UTC"
    };
    Err(Failure::Reject(format!(
        "`zone` is required: the times in `{}` have no offset, and {cause}; set `zone` to the one \
         in which the application writes them, such as UTC or Europe/Berlin",
        column.name
    )))
}
