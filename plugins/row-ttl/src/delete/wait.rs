//! Rests between batches in the database, because a core module cannot sleep. It holds no lock meanwhile.

use std::time::Duration;

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};

use crate::db::Db;
use crate::progress::deadline::Deadline;

/// Ends early if the tick must.
pub(crate) fn wait(host: &impl Host, db: Db<'_>, time: Duration) -> Result<(), Error> {
    let sleep = match db.dialect {
        Dialect::Postgres => "SELECT pg_sleep($1)",
        Dialect::Mysql => "SELECT SLEEP(?)",
        _ => aedile_turns::SLEEP,
    };
    let deadline = Deadline::after(host, time);
    while !deadline.has_passed(host) {
        db.query(host, sleep, [deadline.remaining(host).as_secs_f64()])?;
    }
    Ok(())
}
