//! The MariaDB and MySQL backend.
//!
//! Each request is one text query, because the driver cannot prepare multiple statements.
//! Each statement autocommits, so a failure never leaves a transaction open.

use aedile_connect::{MysqlServer, Syntax, mariadb, with_remedy};
use async_trait::async_trait;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Row as _};

use super::batch::BatchBuilder;
use super::statements::{Dialect, Lease, Statements, render};
use super::{Connector, Session, StoreError, decode_named};
use crate::protocol::{Request, Row};

const DIALECT: Dialect = Dialect {
    now: mariadb::NOW_MS,
    greatest: "greatest",
    id: "BIGINT",
    integer: "BIGINT",
    text: "LONGTEXT",
    text_key: "VARCHAR(255)",
    options: mariadb::TABLE_OPTIONS,
    insert_ignore: ["INSERT IGNORE", ""],
    returning: false,
};

/// A MariaDB or MySQL server.
pub(super) struct Mariadb {
    server: MysqlServer,
    lease: Lease,
}

struct MariadbSession {
    connection: MySqlConnection,
    /// Session settings to send with the first request; empty afterwards.
    session_setup: String,
    statements: Statements,
    lease: Lease,
}

impl Mariadb {
    pub(super) fn new(server: MysqlServer, lease: Lease) -> Self {
        Self { server, lease }
    }

    /// Session settings that override the server's defaults. Timeouts are shorter than an
    /// attempt, to distinguish a locked row from an unresponsive server. MySQL limits only
    /// lock waits, in whole seconds.
    fn session_setup(&self) -> String {
        let limit = self.lease.timeout.as_secs_f64() * 0.8;
        let lock = limit.floor().max(1.0);
        format!(
            "SET NAMES utf8mb4; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED; \
             SET SESSION time_zone = '+00:00', \
             sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', autocommit = 1, \
             innodb_lock_wait_timeout = {lock}, lock_wait_timeout = {lock} \
             /*M!100300 , max_statement_time = {limit} */; "
        )
    }
}

#[async_trait]
impl Connector for Mariadb {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        let connection = self.server.connect().await.map_err(classify)?;
        let mut statements = Statements::new(&self.lease.name, &DIALECT);
        // Privileged users can write to a replica, so updates must check `read_only` too.
        for statement in [
            &mut statements.read,
            &mut statements.acquire,
            &mut statements.renew,
            &mut statements.release,
        ] {
            *statement = statement.replace(
                " AS now_ms",
                " AS now_ms, CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')",
            );
        }
        Ok(Box::new(MariadbSession {
            connection,
            session_setup: self.session_setup(),
            statements,
            lease: self.lease.clone(),
        }))
    }
}

impl MariadbSession {
    async fn send_request(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        let text = render(Syntax::Mariadb, &self.statements, &self.lease, request);
        self.fetch(text).await
    }

    /// Sends a query and fetches to completion, because an error can follow the rows.
    async fn send(&mut self, text: String) -> Result<Vec<MySqlRow>, StoreError> {
        let text = format!("{}{text}", self.session_setup);
        let found = sqlx::raw_sql(AssertSqlSafe(text))
            .fetch_all(&mut self.connection)
            .await
            .map_err(classify)?;
        self.session_setup.clear();
        Ok(found)
    }

    async fn fetch(&mut self, text: String) -> Result<Option<Row>, StoreError> {
        let found = self.send(text).await?;
        match found.first().map(decode).transpose().map_err(classify)? {
            Some((_, true)) => Err(read_only()),
            row => Ok(row.map(|(row, _)| row)),
        }
    }

    async fn read(&mut self) -> Result<Option<Row>, StoreError> {
        let found = self.send_request(&Request::Read).await?;
        found.ok_or(StoreError::Missing).map(Some)
    }
}

#[async_trait]
impl Session for MariadbSession {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        match request {
            Request::Read => self.read().await,
            Request::Seed { .. } => {
                // `CREATE TABLE` needs an extra privilege, so try the insert first.
                if let Err(error) = self.send_request(request).await {
                    let StoreError::Missing = error else {
                        return Err(error);
                    };
                    self.fetch(self.statements.create.clone()).await?;
                    self.send_request(request).await?;
                }
                self.read().await
            }
            Request::Acquire { .. } | Request::Renew { .. } | Request::Release { .. } => {
                self.send_request(request).await
            }
        }
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        // MariaDB and MySQL have no notifications.
        std::future::pending().await
    }

    fn batch_builder(&self) -> Option<BatchBuilder> {
        Some(BatchBuilder {
            dialect: DIALECT,
            syntax: Syntax::Mariadb,
            list: "",
            channel: None,
        })
    }

    async fn rows(&mut self, text: String) -> Result<Vec<(String, Row)>, StoreError> {
        let found = self.send(text).await?;
        let rows = found.iter().map(decode_named).collect::<Result<_, _>>();
        rows.map_err(classify)
    }
}

/// The row, and whether the server is read-only.
fn decode(found: &MySqlRow) -> Result<(Row, bool), sqlx::Error> {
    Ok((super::decode(found, 0)?, found.try_get(4)?))
}

fn read_only() -> StoreError {
    StoreError::WrongRole("the server is read-only".to_owned())
}

/// Classifies an error by its number, because SQLSTATE codes are too coarse.
fn classify(error: sqlx::Error) -> StoreError {
    let text = with_remedy(&error);
    match error.as_database_error().and_then(mariadb::error_number) {
        Some(1146) => StoreError::Missing,
        // The server or the transaction is read-only.
        Some(1290 | 1792 | 1836) => read_only(),
        // Row changed, lock wait timeout, deadlock. An interrupted statement is not listed:
        // it may be the read that follows a committed update.
        Some(1020 | 1205 | 1213) => StoreError::Busy(text),
        _ => StoreError::Lost(text),
    }
}
