//! Finds the session of an earlier attempt that is still running a write.
//!
//! A server can go on with a statement, and commit it, long after its client has gone. Until then, the
//! data does not show what the statement will have done.

use aedile_plugin::sql::{self, Database, Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::config::{Config, Statement};

/// PostgreSQL shows only the start of a long statement.
const POSTGRES: &str = "SELECT pid FROM pg_catalog.pg_stat_activity WHERE state = 'active' \
    AND datname = current_database() AND usename = session_user AND left(query, 200) = left($1, 200)";

fn lock_name(run_id: &str) -> String {
    format!("aedile/{run_id}")
}

/// Lets a later attempt recognise this session. MySQL does not show the `CALL` that a session is in, so the
/// session takes a lock. Galera has none, which is no reason to fail.
pub(crate) fn identify(
    host: &mut impl Host,
    database: Database<'_>,
    dialect: Dialect,
    run_id: &str,
) {
    if dialect == Dialect::Mysql {
        let name = lock_name(run_id);
        let _ = database.autocommit(host, "SELECT GET_LOCK(?, 0)", (name,));
    }
}

/// Fails while a run's write at `index` is in progress.
pub(crate) fn require_ended(
    host: &mut impl Host,
    config: &Config,
    run_id: &str,
    index: usize,
) -> Result<(), Failure> {
    let text = config.statements().get(index).map_or("", Statement::text);
    match find(host, sql::database(&config.database), run_id, text)? {
        Some(session) => Err(Failure::Reject(format!(
            "statement {} is still running in the database's session {session}; wait for its end or \
             stop it, check the data again, and then repeat the command",
            index + 1
        ))),
        None => Ok(()),
    }
}

/// The id of the session that is running the write of a run that has this text.
fn find(
    host: &mut impl Host,
    database: Database<'_>,
    run_id: &str,
    text: &str,
) -> Result<Option<i64>, Error> {
    let rows = match crate::outcome::probe(host, database)? {
        Dialect::Postgres => database.autocommit(host, POSTGRES, (text,))?,
        Dialect::Mysql => {
            let name = lock_name(run_id);
            let Ok(rows) = database.autocommit(host, "SELECT IS_USED_LOCK(?)", (name,)) else {
                return Ok(None);
            };
            rows
        }
        _ => return Ok(None),
    };
    rows.first().map_or(Ok(None), |row| row.get_at(0))
}
