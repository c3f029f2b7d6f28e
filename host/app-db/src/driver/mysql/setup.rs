//! Learns what a new session's login has set, and adds the settings of the URL and the host.

use std::time::Duration;

use aedile_connect::MysqlSession;
use sqlx::mysql::{MySqlConnection, MySqlRow, MySqlTypeInfo};
use sqlx::{AssertSqlSafe, Column as _, Executor as _, Row as _};

use super::cancel::Mark;
use super::errors::{convert, is_refusal};
use super::warnings;
use crate::driver::{KEY_TABLE, Server};
use crate::limits::{Limits, unless_zero};
use crate::{Dialect, Error};

const UNKNOWN_VARIABLE: u32 = 1193;
const UNKNOWN_TIME_ZONE: u32 = 1298;

const FACTS: &str = "SELECT 0.0 AS number, VERSION() AS version, CURRENT_USER() AS account";

/// The login's own limits. MariaDB and MySQL each execute only their own versioned comment.
const LIMITS: [&str; 6] = [
    ", @@innodb_lock_wait_timeout * 1000 AS innodb_lock_wait_timeout",
    ", @@lock_wait_timeout * 1000 AS lock_wait_timeout",
    ", @@wait_timeout * 1000 AS wait_timeout",
    " /*M!100300 , CEIL(@@max_statement_time * 1000) AS max_statement_time */",
    " /*M!100300 , @@idle_transaction_timeout * 1000 AS idle_transaction_timeout */",
    " /*!50708 , @@max_execution_time AS max_execution_time */",
];

/// The settings that only back up the host's own deadlines. A job runs without those that a server or a
/// proxy refuses.
const OPTIONAL: [&str; 5] = [
    "net_write_timeout",
    "wait_timeout",
    "max_statement_time",
    "idle_transaction_timeout",
    "max_execution_time",
];

/// A session variable and its value in SQL.
type Setting = (&'static str, String);

/// A session that is ready for a plugin.
pub(super) struct Setup {
    pub(super) server: Server,
    /// sqlx has no constructor for this type.
    pub(super) decimal: MySqlTypeInfo,
    /// Statements to send when a transaction starts and ends, if the server needs any in order to
    /// limit idle ones.
    pub(super) idle_limit: (String, String),
    pub(super) mark: Option<Mark>,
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
/// `NOW()` means what it means to the application. It takes the lock `token`, if it can.
pub(super) async fn set_up(
    connection: &mut MySqlConnection,
    (session, database): (MysqlSession, &str),
    mut limits: Limits,
    token: &str,
) -> Result<Setup, Error> {
    let facts = read_facts(connection, session.collation).await?;
    let (mut settings, mut idle_limit) = choose_limits(&facts, &mut limits);
    settings.extend([
        ("autocommit", "1".to_owned()),
        ("completion_type", "'NO_CHAIN'".to_owned()),
        ("sql_select_limit", u64::MAX.to_string()),
    ]);
    settings.extend(
        session
            .time_zone
            .map(|zone| ("time_zone", format!("'{zone}'"))),
    );
    let lock = format!("DO GET_LOCK({token}, 0)");
    let all = format!("{}; {lock}; {}", assignment(&settings), warnings::CLEAR);
    let mut mark = Some(Mark::of_lock(token));
    if refusal(connection, &all).await?.is_some() {
        let skipped = apply_each(connection, &settings).await?;
        if skipped.contains(&"wait_timeout") {
            idle_limit = Default::default();
        }
        if refusal(connection, &lock).await?.is_some() {
            mark = Mark::of_process(connection).await.ok();
        }
        connection.execute(warnings::CLEAR).await.map_err(convert)?;
    }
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
        mark,
    })
}

/// Runs statements, and returns the error if the server refuses one and keeps the session.
async fn refusal(connection: &mut MySqlConnection, text: &str) -> Result<Option<Error>, Error> {
    match connection
        .execute(AssertSqlSafe(text))
        .await
        .map_err(convert)
    {
        Ok(_) => Ok(None),
        Err(error) if is_refusal(&error) => Ok(Some(error)),
        Err(error) => Err(error),
    }
}

/// Also sets the character set. It leaves out the limits that the server does not show.
async fn read_facts(
    connection: &mut MySqlConnection,
    collation: Option<String>,
) -> Result<Facts, Error> {
    let collation = collation
        .map(|name| format!(" COLLATE {name}"))
        .unwrap_or_default();
    match query_facts(connection, &collation, &LIMITS).await {
        Err(error) if is_refusal(&error) => {}
        facts => return facts,
    }
    let mut shown = Vec::new();
    for limit in LIMITS {
        let refused = refusal(connection, &format!("SELECT 1{limit}")).await?;
        if refused.is_none() {
            shown.push(limit);
        }
    }
    query_facts(connection, &collation, &shown).await
}

async fn query_facts(
    connection: &mut MySqlConnection,
    collation: &str,
    limits: &[&str],
) -> Result<Facts, Error> {
    let query = format!("SET NAMES utf8mb4{collation}; {FACTS}{}", limits.concat());
    let row = connection.fetch_one(AssertSqlSafe(query)).await;
    row.map(Facts).map_err(convert)
}

fn assignment(settings: &[Setting]) -> String {
    let each: Vec<_> = settings
        .iter()
        .map(|(name, value)| format!("{name} = {value}"))
        .collect();
    format!("SET {}", each.join(", "))
}

/// Applies the settings one by one, and returns the names of those that the session does without.
async fn apply_each(
    connection: &mut MySqlConnection,
    settings: &[Setting],
) -> Result<Vec<&'static str>, Error> {
    let mut skipped = Vec::new();
    for setting @ (name, _) in settings {
        let Some(error) = refusal(connection, &assignment(std::slice::from_ref(setting))).await?
        else {
            continue;
        };
        if error.code == Some(UNKNOWN_TIME_ZONE) {
            return Err(error.with_note(
                "give the URL's `timezone` as an offset, or load the server's tables of time zones",
            ));
        }
        let is_dispensable = OPTIONAL.contains(name) || error.code == Some(UNKNOWN_VARIABLE);
        if !is_dispensable && !is_in_effect(connection, setting).await {
            return Err(error.with_note(format!("a job's session needs to set `{name}`")));
        }
        tracing::debug!(%error, "a job's session does not set `{name}`");
        skipped.push(*name);
    }
    Ok(skipped)
}

async fn is_in_effect(connection: &mut MySqlConnection, (name, value): &Setting) -> bool {
    let query = AssertSqlSafe(format!("SELECT 1 FROM DUAL WHERE @@{name} = {value}"));
    connection
        .fetch_all(query)
        .await
        .is_ok_and(|rows| !rows.is_empty())
}

/// The limits of the session, and [`Setup::idle_limit`].
fn choose_limits(facts: &Facts, limits: &mut Limits) -> (Vec<Setting>, (String, String)) {
    let mut settings: Vec<_> = ["innodb_lock_wait_timeout", "lock_wait_timeout"]
        .map(|name| {
            (
                name,
                seconds(limits.lock(name, facts.wait(name))).to_string(),
            )
        })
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
    let wait = (2 * statement).clamp(idle, seconds(Duration::MAX));
    let mut add = |name, value: u128| settings.push((name, value.to_string()));
    add("net_write_timeout", idle);
    add("wait_timeout", wait);
    if is_mariadb {
        add("max_statement_time", statement);
        add("idle_transaction_timeout", idle);
        return (settings, Default::default());
    }
    add(
        "max_execution_time",
        (statement * 1000).min(u32::MAX.into()),
    );
    let toggle = (
        format!("SET wait_timeout = {idle}; "),
        format!("; SET wait_timeout = {wait}"),
    );
    (settings, toggle)
}
