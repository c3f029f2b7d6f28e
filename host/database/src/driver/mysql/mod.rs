//! MySQL and MariaDB. A plugin's text is always prepared first, which admits only one statement.

mod errors;
mod values;

use std::time::Duration;

use aedile_clock::SharedClock;
use async_trait::async_trait;
use futures_util::TryStreamExt as _;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection, MySqlTypeInfo};
use sqlx::{
    AssertSqlSafe, Column as _, ConnectOptions as _, Connection as _, Either, Executor as _,
    Row as _, SqlSafeStr as _, Statement as _,
};

use self::errors::convert;
use super::{Begin, Connection, KEY_TABLE, OWN_RESULT_BYTES, Server};
use crate::rules::Kind;
use crate::value::{Collector, sql_date_time};
use crate::{Column, Dialect, Error, Options, Rows, Statement, Value};

/// The arguments of `CONVERT_TZ` for parameters.
const FROM_UTC: &str = "'+00:00', @@time_zone";
/// The same for results.
const TO_UTC: &str = "@@time_zone, '+00:00'";
/// How many instants one query converts.
const CONVERSION_BATCH: usize = 500;

pub(crate) struct Mysql {
    connection: MySqlConnection,
    server: Server,
    /// For the second connection that cancels a statement.
    address: MySqlConnectOptions,
    /// A random name for the session's XA transactions, and for a lock that identifies it.
    token: String,
    /// sqlx has no constructor for this type.
    decimal: MySqlTypeInfo,
    /// Statements to send when a transaction starts and ends, if the server needs any in order to
    /// limit idle ones.
    idle_limit: (String, String),
    transaction: Option<Begin>,
    is_ready: bool,
}

/// Whole seconds, up to the year that the settings accept.
fn seconds(time: Duration) -> u128 {
    time.as_millis().div_ceil(1000).clamp(1, 365 * 24 * 3600)
}

impl Mysql {
    /// The session keeps the server's time zone and SQL mode, so that `NOW()` means what it means
    /// to the application.
    pub(crate) async fn open(
        url: &str,
        options: &Options,
        statement_limit: Duration,
        clock: &SharedClock,
    ) -> Result<Self, Error> {
        let address = aedile_sql::mariadb::options(url).map_err(convert)?;
        let mut connection = address.connect().await.map_err(convert)?;
        let mut random = [0; 12];
        clock.random(&mut random);
        let token = format!("'aedile-{}'", hex::encode(random));
        let facts = "SET NAMES utf8mb4; SELECT 0.0, VERSION(), CURRENT_USER()";
        let facts = connection.fetch_one(facts).await.map_err(convert)?;
        let fact = |column: usize| {
            facts
                .try_get_unchecked::<String, _>(column)
                .map_err(convert)
        };
        let (version, account) = (fact(1)?, fact(2)?);
        let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
        let [lock, idle, statement] = [
            options.lock_timeout,
            options.idle_transaction_timeout,
            statement_limit,
        ]
        .map(seconds);
        let wait = format!(
            "wait_timeout = {}",
            seconds(statement_limit.saturating_mul(2)).max(idle)
        );
        let (own_limits, idle_limit) = if version.contains("MariaDB") {
            let limits =
                format!("max_statement_time = {statement}, idle_transaction_timeout = {idle}");
            (limits, Default::default())
        } else {
            let milliseconds = (statement * 1000).min(u32::MAX.into());
            let toggle = (
                format!("SET wait_timeout = {idle}; "),
                format!("; SET {wait}"),
            );
            (format!("max_execution_time = {milliseconds}"), toggle)
        };
        let settings = format!(
            "SET autocommit = 1, completion_type = 0, sql_select_limit = {}, \
             innodb_lock_wait_timeout = {lock}, lock_wait_timeout = {lock}, \
             net_write_timeout = {idle}, {wait}, {own_limits}; DO GET_LOCK({token}, 0)",
            u64::MAX
        );
        connection
            .execute(AssertSqlSafe(settings))
            .await
            .map_err(convert)?;
        let quote = |name| Dialect::Mysql.quote(name);
        let server = Server {
            dialect: Dialect::Mysql,
            version,
            key_table: format!(
                "{}.{KEY_TABLE}",
                quote(address.get_database().unwrap_or_default())
            ),
            login: format!("{}@{}", quote(user), quote(host)),
        };
        Ok(Self {
            connection,
            server,
            address,
            token,
            decimal: facts.column(0).type_info().clone(),
            idle_limit,
            transaction: None,
            is_ready: true,
        })
    }

    /// Ends an exchange. It is complete if the server has answered it, even with an error.
    fn settle<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        let is_answer = |error: &Error| error.code.is_some() && !errors::ends_session(error);
        self.is_ready = result.as_ref().err().is_none_or(is_answer);
        result
    }

    /// Runs statements of the host, up to the first that fails.
    async fn script(&mut self, text: String) -> Result<(), Error> {
        self.is_ready = false;
        let result = self.connection.execute(AssertSqlSafe(text)).await;
        self.settle(result.map(drop).map_err(convert))
    }

    /// The statement's columns, or `None` if it is valid but must be sent as text.
    async fn describe(&mut self, statement: &Statement) -> Result<Option<Vec<Column>>, Error> {
        self.is_ready = false;
        let text = AssertSqlSafe(statement.text.as_str()).into_sql_str();
        let prepared = self.connection.prepare(text).await.map_err(convert);
        let given = statement.parameters.len();
        let prepared = match self.settle(prepared) {
            Err(error) if error.code == Some(errors::NOT_PREPARABLE) && given == 0 => {
                return Ok(None);
            }
            prepared => prepared?,
        };
        match prepared.parameters() {
            Some(Either::Right(expected)) if expected != given => {
                Err(Error::parameter_count(expected, given))
            }
            _ => Ok(Some(values::columns(prepared.columns()))),
        }
    }

    /// Runs a statement, as text if it has no list of parameters. Of a procedure's several results,
    /// it returns the last.
    async fn fetch(
        &mut self,
        text: &str,
        parameters: Option<&[Value]>,
        limit: usize,
    ) -> Result<Rows, Error> {
        let arguments = parameters.map(|parameters| values::encode(parameters, &self.decimal));
        let arguments = arguments
            .transpose()
            .map_err(|error| Error::invalid(error.to_string()))?;
        self.is_ready = false;
        let collected = async {
            let mut items = self.connection.fetch_many((AssertSqlSafe(text), arguments));
            let (mut collector, mut changed, mut is_first_row) = (Collector::new(limit), 0, true);
            while let Some(item) = items.try_next().await.map_err(convert)? {
                match item {
                    Either::Left(end) => (changed, is_first_row) = (end.rows_affected(), true),
                    Either::Right(row) => {
                        if std::mem::take(&mut is_first_row) {
                            collector.result.rows.clear();
                            collector.set_columns(values::columns(row.columns()))?;
                        }
                        collector.push(values::decode(&row).map_err(convert)?)?;
                    }
                }
            }
            Ok(Rows {
                changed,
                ..collector.result
            })
        };
        let result = collected.await;
        self.settle(result)
    }

    /// Converts instants on the server, which alone knows the rules of the session's time zone.
    async fn convert_zone(
        &mut self,
        mut instants: Vec<&mut String>,
        zones: &str,
    ) -> Result<(), Error> {
        for batch in instants.chunks_mut(CONVERSION_BATCH) {
            // The texts are canonical, so they need no escaping.
            let calls: Vec<_> = (batch.iter())
                .map(|time| {
                    format!(
                        "CAST(CONVERT_TZ('{}', {zones}) AS CHAR) t",
                        sql_date_time(time)
                    )
                })
                .collect();
            let query = format!("SELECT {}", calls.join(", "));
            let converted = self.fetch(&query, None, OWN_RESULT_BYTES).await?;
            for (column, time) in batch.iter_mut().enumerate() {
                let text = converted.text(column).unwrap_or_default();
                let parsed: jiff::civil::DateTime = (text.parse()).map_err(|_| {
                    Error::of_sqlstate("22008", "a time is out of the server's range")
                })?;
                **time = format!("{parsed}Z");
            }
        }
        Ok(())
    }

    /// Kills the session. Its lock identifies it: behind a load balancer or after a restart, its id
    /// could be another client's.
    async fn kill(&self) -> Result<(), sqlx::Error> {
        let mut other = self.address.connect().await?;
        let holder = format!("SELECT IS_USED_LOCK({})", self.token);
        let holder = other.fetch_one(AssertSqlSafe(holder)).await?;
        if let Some(id) = holder.try_get_unchecked::<Option<u64>, _>(0)? {
            other.execute(AssertSqlSafe(format!("KILL {id}"))).await?;
        }
        other.close().await
    }
}

fn instants<'a>(values: impl IntoIterator<Item = &'a mut Value>) -> Vec<&'a mut String> {
    let instants = values.into_iter().filter_map(|value| match value {
        Value::Instant(text) => Some(text),
        _ => None,
    });
    instants.collect()
}

#[async_trait]
impl Connection for Mysql {
    fn server(&self) -> &Server {
        &self.server
    }

    fn is_ready(&self) -> bool {
        self.is_ready
    }

    async fn begin(&mut self, purpose: Begin) -> Result<(), Error> {
        let before = &self.idle_limit.0;
        self.script(match purpose {
            Begin::ReadOnly => format!("{before}START TRANSACTION READ ONLY"),
            Begin::Single => format!("{before}START TRANSACTION"),
            // In any other transaction, DDL or a procedure could commit.
            Begin::Guarded => format!("{before}XA START {}", self.token),
        })
        .await?;
        self.transaction = Some(purpose);
        Ok(())
    }

    async fn run(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        let columns = self.describe(statement).await?;
        let mut parameters = statement.parameters.clone();
        self.convert_zone(instants(&mut parameters), FROM_UTC)
            .await?;
        let parameters = columns.is_some().then_some(parameters.as_slice());
        let mut rows = self.fetch(&statement.text, parameters, limit).await?;
        let times = instants(rows.rows.iter_mut().flatten());
        self.convert_zone(times, TO_UTC).await?;
        if rows.rows.is_empty() {
            rows.columns = columns.unwrap_or_default();
        }
        match kind {
            Kind::Read => {}
            // MariaDB gives no count with `RETURNING`.
            Kind::Write => rows.changed = rows.changed.max(rows.rows.len() as u64),
            _ => {
                errors::check_report(&rows)?;
                // A prepared statement would ignore a later `USE`.
                self.is_ready = false;
                let cleared = self.connection.clear_cached_statements().await;
                self.settle(cleared.map_err(convert))?;
                if self.transaction.is_none() {
                    // Neither a setting nor a procedure may leave a transaction open.
                    self.script("SET autocommit = 1; COMMIT".to_owned()).await?;
                }
            }
        }
        Ok(rows)
    }

    async fn prepare(&mut self, statement: &Statement, _: Kind) -> Result<Vec<Column>, Error> {
        Ok(self.describe(statement).await?.unwrap_or_default())
    }

    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error> {
        if let Some(last) = last {
            self.fetch(&last.text, Some(&last.parameters), OWN_RESULT_BYTES)
                .await?;
        }
        let (token, after) = (&self.token, &self.idle_limit.1);
        let commit = match self.transaction.take() {
            Some(Begin::Guarded) => format!("XA END {token}; XA COMMIT {token} ONE PHASE{after}"),
            _ => format!("COMMIT{after}"),
        };
        let committed = self.script(commit).await;
        // A kill or a timeout can be reported after the commit, so no error settles the outcome.
        self.is_ready = committed.is_ok();
        committed
    }

    async fn rollback(&mut self) {
        let rollback = match self.transaction.take() {
            Some(Begin::Guarded) if self.is_ready => {
                // This fails after a deadlock, which has already ended the transaction.
                let _ = self.script(format!("XA END {}", self.token)).await;
                format!("XA ROLLBACK {}", self.token)
            }
            _ => "ROLLBACK".to_owned(),
        };
        self.is_ready = self.is_ready && self.script(rollback + &self.idle_limit.1).await.is_ok();
    }

    async fn close(mut self: Box<Self>) {
        if self.transaction.is_some() {
            self.rollback().await;
        }
        let closed = if self.is_ready {
            self.connection.close().await
        } else {
            self.kill().await
        };
        if let Err(error) = closed {
            tracing::debug!(%error, "cannot end a session on the server");
        }
    }
}
