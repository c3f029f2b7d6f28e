//! MySQL and MariaDB. A plugin's text is always prepared first, which admits only one statement.

mod cancel;
mod catalog;
mod errors;
mod setup;
mod values;
mod warnings;
mod zones;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_connect::{MysqlServer, MysqlSession, RowLimit};
use async_trait::async_trait;
use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use sqlx::mysql::{MySqlConnection, MySqlTypeInfo};
use sqlx::{
    AssertSqlSafe, Connection as _, Either, Executor as _, Row as _, SqlSafeStr as _,
    Statement as _,
};

use self::cancel::Canceller;
use self::errors::convert;
use self::setup::{Setup, set_up};
use super::{Begin, Connection, OWN_RESULT_BYTES, Server};
use crate::foresight::{self, Moment};
use crate::lexer::Cursor;
use crate::limits::Limits;
use crate::rules::Kind;
use crate::time_limit::time_limit;
use crate::value::Collector;
use crate::{Column, Dialect, Error, Options, Remark, Rows, Statement, Value, Warnings};

/// Whose statement it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Author {
    Host,
    Plugin,
}

/// An open transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transaction {
    ReadOnly,
    /// The host has chosen its statements.
    Plain,
    /// The server refuses whatever would commit it.
    Xa,
    /// The server has no XA transactions, so the host refuses whatever might.
    Screened,
}

pub(crate) struct Mysql {
    connection: MySqlConnection,
    server: Server,
    clock: SharedClock,
    lock_timeout: Duration,
    row_limit: Arc<RowLimit>,
    canceller: Canceller,
    /// A random name for the session's XA transactions.
    token: String,
    decimal: MySqlTypeInfo,
    /// See [`Setup::idle_limit`].
    idle_limit: (String, String),
    transaction: Option<Transaction>,
    is_ready: bool,
    warnings: Warnings,
    /// Whether the last statement was a plugin's. The next exchange then asks for its warnings.
    has_unread_warnings: bool,
    is_rollback_incomplete: bool,
}

impl Mysql {
    pub(crate) async fn open(
        address: &MysqlServer,
        options: &Options,
        statement_limit: Duration,
        clock: &SharedClock,
    ) -> Result<Self, Error> {
        let row_limit = Arc::new(RowLimit::default());
        let mut connection = address
            .connect_limited(row_limit.clone())
            .await
            .map_err(convert)?;
        let mut random = [0; 12];
        clock.random(&mut random);
        let token = format!("'aedile-{}'", hex::encode(random));
        let target = (
            MysqlSession::of(address),
            address.address().get_database().unwrap_or_default(),
        );
        let limits = Limits::new(options, statement_limit);
        let Setup {
            server,
            decimal,
            idle_limit,
            mark,
        } = set_up(&mut connection, target, limits, &token).await?;
        Ok(Self {
            connection,
            server,
            clock: clock.clone(),
            lock_timeout: options.lock_timeout,
            row_limit,
            canceller: Canceller::new(address.clone(), mark),
            token,
            decimal,
            idle_limit,
            transaction: None,
            is_ready: true,
            warnings: Warnings::default(),
            has_unread_warnings: false,
            is_rollback_incomplete: false,
        })
    }

    fn is_mariadb(&self) -> bool {
        self.server.version.contains("MariaDB")
    }

    /// Has MariaDB enforce a statement's own limit. It refuses a login's `KILL` while the statement
    /// is in a trigger of another definer.
    fn with_time_limit(&self, statement: &Statement, kind: Kind) -> Option<Statement> {
        let is_possible = self.is_mariadb() && matches!(kind, Kind::Read | Kind::Write);
        let time = time_limit(&statement.text).filter(|_| is_possible)?;
        let prefix = format!(
            "SET STATEMENT max_statement_time = {} FOR ",
            time.as_secs_f64()
        );
        let mut limited = statement.clone();
        limited.text.insert_str(0, &prefix);
        Some(limited)
    }

    /// Ends an exchange. It is complete if the server has answered it, even with an error.
    fn settle<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        self.is_ready = result.as_ref().err().is_none_or(errors::is_refusal);
        result
    }

    /// Runs statements of the host that return no rows, up to the first that fails.
    async fn script(&mut self, mut text: String) -> Result<(), Error> {
        if std::mem::take(&mut self.has_unread_warnings) {
            text = format!("{}; {}; {text}", warnings::SHOW, warnings::CLEAR);
        }
        self.is_ready = false;
        let shown = self.connection.fetch_all(AssertSqlSafe(text)).await;
        let shown = self.settle(shown.map_err(convert))?;
        warnings::count(&shown, &mut self.warnings);
        Ok(())
    }

    /// Runs statements of the host, and notes if one of them lists the warning of an incomplete rollback.
    async fn check_rollback(&mut self, text: String) -> Result<(), Error> {
        self.is_ready = false;
        let listed = self.connection.fetch_all(AssertSqlSafe(text)).await;
        let listed = self.settle(listed.map_err(convert))?;
        self.is_rollback_incomplete |= warnings::has_incomplete_rollback(&listed);
        Ok(())
    }

    async fn rollback_xa(&mut self, after: &str) -> Result<(), Error> {
        let (list, clear, token) = (warnings::LIST, warnings::CLEAR, self.token.clone());
        if !self.has_unread_warnings {
            self.check_rollback(list.to_owned()).await?;
        }
        match self.script(format!("XA END {token}")).await {
            Err(error) if !self.is_ready => Err(error),
            // It fails after a deadlock, which has already ended the transaction.
            _ => {
                let rollback = format!("XA ROLLBACK {token}; {list}{after}; {clear}");
                self.check_rollback(rollback).await
            }
        }
    }

    async fn read_warnings(&mut self) -> Result<(), Error> {
        if self.has_unread_warnings {
            self.script("DO 0".to_owned()).await?;
        }
        Ok(())
    }

    /// Runs a statement, and converts its times.
    async fn execute(
        &mut self,
        statement: &Statement,
        author: Author,
        limit: usize,
    ) -> Result<Rows, Error> {
        let columns = self.describe(statement).await?;
        let mut parameters = statement.parameters.clone();
        self.convert_parameters(&mut parameters).await?;
        let parameters = columns.is_some().then_some(parameters.as_slice());
        let mut rows = self.fetch(&statement.text, parameters, limit).await?;
        self.has_unread_warnings = author == Author::Plugin;
        self.convert_result(&mut rows).await?;
        if rows.rows.is_empty() {
            rows.columns = columns.unwrap_or_default();
        }
        Ok(rows)
    }

    /// Undoes what a statement other than a query or a write may have done to the session.
    async fn tidy(&mut self, statement: &Statement) -> Result<(), Error> {
        let mut sql = Cursor::new(&statement.text, Dialect::Mysql);
        // A commit would end the effect of `SET TRANSACTION`.
        if self.transaction.is_none() && !sql.accept("SET TRANSACTION") {
            // Neither a setting nor a procedure may leave a transaction open.
            self.script("SET autocommit = 1; COMMIT".to_owned()).await?;
        }
        // A prepared statement would ignore a later `USE`.
        self.is_ready = false;
        let cleared = self.connection.clear_cached_statements().await;
        self.settle(cleared.map_err(convert))
    }

    /// The statement's columns, or `None` if it is valid but must be sent as text.
    async fn describe(&mut self, statement: &Statement) -> Result<Option<Vec<Column>>, Error> {
        zones::check_parameters(statement)?;
        self.is_ready = false;
        let text = AssertSqlSafe(statement.text.as_str()).into_sql_str();
        let prepared = self.connection.prepare(text).await.map_err(convert);
        let given = statement.parameters.len();
        let prepared = match self.settle(prepared) {
            Err(error) if error.code == Some(errors::NOT_PREPARABLE) && given == 0 => {
                return self.script(warnings::CLEAR.to_owned()).await.map(|()| None);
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
        // A value can take twice its size as text. The host's own statements that follow need room too.
        self.row_limit
            .set(limit.max(OWN_RESULT_BYTES).saturating_mul(2));
        let collected = async {
            let mut items = self.connection.fetch_many((AssertSqlSafe(text), arguments));
            let (mut collector, mut changed, mut is_first_row) = (Collector::new(limit), 0, true);
            while let Some(item) = items
                .try_next()
                .await
                .map_err(|error| errors::convert_running(error, text))?
            {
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
        let mut result = collected.await;
        if self.row_limit.is_exceeded() {
            result = Err(Error::result_too_large(limit));
        }
        self.settle(result)
    }
}

/// Refuses a statement that might commit a transaction which is not an XA transaction.
fn screen(statement: &Statement, kind: Kind) -> Result<(), Error> {
    let text = &statement.text;
    if matches!(kind, Kind::Read | Kind::Write)
        || foresight::only_tunes(text, Dialect::Mysql)
        || foresight::is_about_temporary_table(text)
    {
        return Ok(());
    }
    Err(Error::unsupported(
        "this server, like Galera, has no XA transactions, so nothing would keep this statement \
         from committing part of the transaction; write it as INSERT, UPDATE or DELETE, or move \
         it into a stored function",
    ))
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
        let before = self.idle_limit.0.clone();
        let (start, transaction) = match purpose {
            Begin::ReadOnly => ("START TRANSACTION READ ONLY", Transaction::ReadOnly),
            Begin::Single => ("START TRANSACTION", Transaction::Plain),
            // In any other transaction, DDL or a procedure could commit.
            Begin::Guarded => match self
                .script(format!("{before}XA START {}", self.token))
                .await
            {
                Err(error) if error.code == Some(errors::NOT_SUPPORTED) => {
                    ("START TRANSACTION", Transaction::Screened)
                }
                started => return started.map(|()| self.transaction = Some(Transaction::Xa)),
            },
        };
        self.script(format!("{before}{start}; {}", warnings::CLEAR))
            .await?;
        self.transaction = Some(transaction);
        Ok(())
    }

    async fn run(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        if self.transaction == Some(Transaction::Screened) {
            screen(statement, kind)?;
        }
        // Asking for the warnings would replace what `ROW_COUNT()` returns.
        self.has_unread_warnings =
            self.has_unread_warnings && !foresight::reads_diagnostics(&statement.text);
        self.read_warnings().await?;
        let limited = self.with_time_limit(statement, kind);
        let statement = limited.as_ref().unwrap_or(statement);
        let mut rows = self.execute(statement, Author::Plugin, limit).await?;
        match kind {
            Kind::Read if catalog::is_read_by(statement) => {
                rows = self.complete_catalog(statement, rows, limit).await?;
            }
            Kind::Read => {}
            // MariaDB gives no count with `RETURNING`.
            Kind::Write => rows.changed = rows.changed.max(rows.rows.len() as u64),
            _ => {
                errors::check_report(&rows)?;
                warnings::count_report(&rows, &mut self.warnings);
                self.tidy(statement).await?;
            }
        }
        Ok(rows)
    }

    fn interrupt(&self) -> Option<BoxFuture<'static, ()>> {
        if self.is_mariadb() {
            return None;
        }
        let canceller = self.canceller.clone();
        Some(Box::pin(async move {
            if let Err(error) = canceller.kill("QUERY").await {
                tracing::debug!(%error, "cannot interrupt a statement on the server");
            }
        }))
    }

    async fn run_own(&mut self, statement: &Statement, _: Kind) -> Result<Rows, Error> {
        self.read_warnings().await?;
        self.execute(statement, Author::Host, OWN_RESULT_BYTES)
            .await
    }

    async fn prepare(&mut self, statement: &Statement, _: Kind) -> Result<Vec<Column>, Error> {
        Ok(self.describe(statement).await?.unwrap_or_default())
    }

    async fn foresee(
        &mut self,
        statement: &Statement,
        kind: Kind,
        moment: Moment,
    ) -> Result<Option<Remark>, Error> {
        if moment == Moment::Alone || matches!(kind, Kind::Read | Kind::Write) {
            return Ok(None);
        }
        self.begin(Begin::Guarded).await?;
        let transaction = self.transaction;
        self.rollback().await;
        if transaction == Some(Transaction::Screened) {
            screen(statement, kind)?;
        } else if foresight::is_about_temporary_table(&statement.text) {
            let detaches = "SHOW VARIABLES LIKE 'xa_detach_on_prepare'";
            if self.fetch(detaches, None, OWN_RESULT_BYTES).await?.text(1) == Some("ON") {
                return Err(Error::unsupported(errors::NO_TEMPORARY_TABLES));
            }
        }
        Ok(None)
    }

    fn take_warnings(&mut self) -> Warnings {
        std::mem::take(&mut self.warnings)
    }

    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error> {
        if let Some(last) = last {
            self.read_warnings().await?;
            self.fetch(&last.text, Some(&last.parameters), OWN_RESULT_BYTES)
                .await?;
        }
        let (token, after) = (&self.token, &self.idle_limit.1);
        let commit = match self.transaction.take() {
            Some(Transaction::Xa) => format!("XA END {token}; XA COMMIT {token} ONE PHASE{after}"),
            _ => format!("COMMIT{after}"),
        };
        let committed = self.script(commit).await;
        // A kill or a timeout can be reported after the commit, so no error settles the outcome.
        self.is_ready = committed.is_ok();
        committed
    }

    async fn rollback(&mut self) {
        let (list, clear) = (warnings::LIST, warnings::CLEAR);
        let after = self.idle_limit.1.clone();
        // After a deadlock, the server has rolled back by itself, and has warned with the error.
        let rolled_back = match self.transaction.take() {
            _ if !self.is_ready => return,
            Some(Transaction::Xa) => self.rollback_xa(&after).await,
            // The last statement has succeeded, as before the rollback of every query.
            _ if self.has_unread_warnings => self.script(format!("ROLLBACK{after}; {clear}")).await,
            _ => {
                let rollback = format!("{list}; ROLLBACK; {list}{after}; {clear}");
                self.check_rollback(rollback).await
            }
        };
        self.is_ready = rolled_back.is_ok();
    }

    fn take_incomplete_rollback(&mut self) -> bool {
        std::mem::take(&mut self.is_rollback_incomplete)
    }

    async fn close(mut self: Box<Self>) {
        if self.transaction.is_some() {
            self.rollback().await;
        }
        let closed = if self.is_ready {
            self.connection.close().await
        } else {
            self.canceller.kill("CONNECTION").await
        };
        if let Err(error) = closed {
            tracing::debug!(%error, "cannot end a session on the server");
        }
    }
}
