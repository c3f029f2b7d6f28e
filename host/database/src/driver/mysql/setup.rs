//! Learns what a new session's login has set, and adds the settings of the URL and the host.

use std::time::Duration;

use aedile_sql::internal::MysqlSession;
use sqlx::mysql::{MySqlConnection, MySqlRow, MySqlTypeInfo};
use sqlx::{AssertSqlSafe, Column as _, Executor as _, Row as _};

use super::errors::convert;
use super::warnings;
use crate::driver::{KEY_TABLE, Server};
use crate::limits::{Limits, unless_zero};
use crate::{Dialect, Error};

const UNKNOWN_TIME_ZONE: u32 = 1298;

/// MariaDB and MySQL each execute only their own versioned comment.
const FACTS: &str = "SELECT 0.0 AS number, VERSION() AS version, CURRENT_USER() AS account, \
    @@innodb_lock_wait_timeout * 1000 AS innodb_lock_wait_timeout, \
    @@lock_wait_timeout * 1000 AS lock_wait_timeout, @@wait_timeout * 1000 AS wait_timeout \
    /*M!100300 , CEIL(@@max_statement_time * 1000) AS max_statement_time, \
      @@idle_transaction_timeout * 1000 AS idle_transaction_timeout */ \
    /*!50708 , @@max_execution_time AS max_execution_time */";

/// A session that is ready for a plugin.
pub(super) struct Setup {
    pub(super) server: Server,
    /// sqlx has no constructor for this type.
    pub(super) decimal: MySqlTypeInfo,
    /// Statements to send when a transaction starts and ends, if the server needs any in order to
    /// limit idle ones.
    pub(super) idle_limit: (String, String),
}

/// Whole seconds, up to the year that the settings accept.
fn seconds(time: Duration) -> u128 {
    time.as_millis().div_ceil(1000).min(365 * 24 * 3600)
}

struct Facts(MySqlRow);

impl Facts {
    fn text(&self, name: &str) -> String {
        self.0.try_get_unchecked(name).unwrap_or_default()
    }

    /// A setting for which zero means no wait.
    fn wait(&self, name: &str) -> Option<Duration> {
        self.text(name).parse().ok().map(Duration::from_millis)
    }

    /// A setting for which zero means no limit.
    fn limit(&self, name: &str) -> Option<Duration> {
        self.text(name).parse().ok().and_then(unless_zero)
    }
}

/// The session keeps the server's SQL mode, and its time zone unless the URL has one, so that
/// `NOW()` means what it means to the application. It takes the lock `token`.
pub(super) async fn set_up(
    connection: &mut MySqlConnection,
    (session, database): (MysqlSession, &str),
    mut limits: Limits,
    token: &str,
) -> Result<Setup, Error> {
    let collation = session.collation.map(|name| format!(" COLLATE {name}"));
    let facts = format!(
        "SET NAMES utf8mb4{}; {FACTS}",
        collation.unwrap_or_default()
    );
    let facts = connection.fetch_one(AssertSqlSafe(facts)).await;
    let facts = Facts(facts.map_err(convert)?);
    let (mut assignments, idle_limit) = choose_limits(&facts, &mut limits);
    assignments.extend(
        session
            .time_zone
            .map(|zone| format!("time_zone = '{zone}'")),
    );
    let settings = format!(
        "SET autocommit = 1, completion_type = 0, sql_select_limit = {}, {}; \
         DO GET_LOCK({token}, 0); {}",
        u64::MAX,
        assignments.join(", "),
        warnings::CLEAR
    );
    let applied = connection.execute(AssertSqlSafe(settings)).await;
    applied.map_err(convert).map_err(|error| match error.code {
        Some(UNKNOWN_TIME_ZONE) => error.with_note(
            "give the URL's `timezone` as an offset, or load the server's tables of time zones",
        ),
        _ => error,
    })?;
    let account = facts.text("account");
    let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
    let quote = |name| Dialect::Mysql.quote(name);
    Ok(Setup {
        server: Server {
            dialect: Dialect::Mysql,
            version: facts.text("version"),
            key_table: format!("{}.{KEY_TABLE}", quote(database)),
            login: format!("{}@{}", quote(user), quote(host)),
            replaced_limits: limits.replaced,
        },
        decimal: facts.0.column(0).type_info().clone(),
        idle_limit,
    })
}

/// The assignments for the session, and [`Setup::idle_limit`].
fn choose_limits(facts: &Facts, limits: &mut Limits) -> (Vec<String>, (String, String)) {
    let mut assignments: Vec<_> = ["innodb_lock_wait_timeout", "lock_wait_timeout"]
        .map(|name| format!("{name} = {}", seconds(limits.lock(name, facts.wait(name)))))
        .into();
    let is_mariadb = facts.text("version").contains("MariaDB");
    let statement = if is_mariadb {
        "max_statement_time"
    } else {
        "max_execution_time"
    };
    let statement = seconds(limits.statement(statement, facts.limit(statement))).max(1);
    let idle = match facts.limit("idle_transaction_timeout") {
        Some(_) => "idle_transaction_timeout",
        None => "wait_timeout",
    };
    let idle = seconds(limits.idle(idle, facts.limit(idle)));
    let wait = format!(
        "wait_timeout = {}",
        (2 * statement).clamp(idle, seconds(Duration::MAX))
    );
    assignments.extend([format!("net_write_timeout = {idle}"), wait.clone()]);
    if is_mariadb {
        assignments.push(format!("max_statement_time = {statement}"));
        assignments.push(format!("idle_transaction_timeout = {idle}"));
        return (assignments, Default::default());
    }
    let milliseconds = (statement * 1000).min(u32::MAX.into());
    assignments.push(format!("max_execution_time = {milliseconds}"));
    let toggle = (
        format!("SET wait_timeout = {idle}; "),
        format!("; SET {wait}"),
    );
    (assignments, toggle)
}
