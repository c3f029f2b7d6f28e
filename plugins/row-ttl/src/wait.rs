//! Waits in the database, because a core module cannot sleep. It holds no lock meanwhile.

use std::time::Duration;

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};

use crate::db::Db;
use crate::deadline::Deadline;

/// SQLite has no function that sleeps. This takes a few milliseconds.
const SQLITE_DELAY: &str = "
    WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20000)
    SELECT max(i) FROM n";

/// Ends early if the tick must.
pub(crate) fn wait(host: &impl Host, db: Db<'_>, time: Duration) -> Result<(), Error> {
    let deadline = Deadline::after(host, time);
    while !deadline.has_passed(host) {
        let seconds = [deadline.remaining(host).as_secs_f64()];
        match db.dialect {
            Dialect::Postgres => db.query(host, "SELECT pg_sleep($1)", seconds)?,
            Dialect::Mysql => db.query(host, "SELECT SLEEP(?)", seconds)?,
            _ => db.query(host, SQLITE_DELAY, ())?,
        };
    }
    Ok(())
}
