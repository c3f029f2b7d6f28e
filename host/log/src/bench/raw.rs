//! The benchmark baseline: sequential single-row commits that bypass the log client.

use std::sync::Arc;

use aedile_clock::{SharedClock, SystemClock};
use aedile_connect::{DatabaseUrl, PostgresUrl};
use sqlx::mysql::MySqlConnection;
use sqlx::postgres::PgConnection;
use sqlx::sqlite::SqliteConnection;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};

use crate::{LogError, LogOptions, MetaUrl};

/// A direct database connection for baseline measurements.
pub struct RawConnection {
    url: String,
    connection: Connection,
    next: i64,
}

impl std::fmt::Debug for RawConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RawConnection")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}

enum Connection {
    Sqlite(SqliteConnection),
    Postgres(PgConnection),
    Mariadb(MySqlConnection),
}

/// Runs an expression on any kind of connection and discards its value.
macro_rules! each {
    ($any:expr, $connection:ident => $done:expr) => {
        match $any {
            Connection::Sqlite($connection) => $done.await.map(drop),
            Connection::Postgres($connection) => $done.await.map(drop),
            Connection::Mariadb($connection) => $done.await.map(drop),
        }
    };
}

impl RawConnection {
    /// Connects to the database.
    ///
    /// # Errors
    /// The database is unreachable or rejects the login.
    pub async fn connect(url: &MetaUrl) -> Result<Self, LogError> {
        let connection = match url.address() {
            // As durable as the log's own connections.
            DatabaseUrl::Sqlite(path) => {
                let options = aedile_connect::sqlite::writable(path);
                options.connect().await.map(Connection::Sqlite)
            }
            DatabaseUrl::Mariadb(server) => server.connect().await.map(Connection::Mariadb),
            DatabaseUrl::Postgres(url) => connect_postgres(url).await.map(Connection::Postgres),
        };
        let url = url.to_string();
        match connection {
            Ok(connection) => Ok(Self {
                url,
                connection,
                next: 0,
            }),
            Err(error) => Err(refused(&url, &error)),
        }
    }

    /// Executes a trusted statement.
    pub(super) async fn execute(&mut self, statement: String) -> Result<(), LogError> {
        let statement = AssertSqlSafe(statement);
        let done = each!(&mut self.connection, connection => connection.execute(statement));
        done.map_err(|error| refused(&self.url, &error))
    }

    /// Creates the table that [`RawConnection::insert`] writes to.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn prepare(&mut self) -> Result<(), LogError> {
        let (index, bytes) = match self.connection {
            Connection::Sqlite(_) => ("INTEGER", "BLOB"),
            Connection::Postgres(_) => ("BIGINT", "BYTEA"),
            Connection::Mariadb(_) => ("BIGINT", "LONGBLOB"),
        };
        let columns = format!("idx {index} PRIMARY KEY, payload {bytes} NOT NULL");
        self.execute(format!("CREATE TABLE raw_rows ({columns})"))
            .await
    }

    /// Inserts and commits one row.
    ///
    /// # Errors
    /// The database is unreachable or rejects the statement.
    pub async fn insert(&mut self, payload: &[u8]) -> Result<(), LogError> {
        self.next += 1;
        let insert = match self.connection {
            Connection::Postgres(_) => "INSERT INTO raw_rows VALUES ($1, $2)",
            _ => "INSERT INTO raw_rows VALUES (?, ?)",
        };
        let done = each!(&mut self.connection, connection => sqlx::query(insert)
            .bind(self.next)
            .bind(payload)
            .execute(connection));
        done.map_err(|error| refused(&self.url, &error))
    }

    /// Closes the connection.
    ///
    /// # Errors
    /// The connection was already broken.
    pub async fn close(self) -> Result<(), LogError> {
        let closed = each!(self.connection, connection => connection.close());
        closed.map_err(|error| refused(&self.url, &error))
    }
}

async fn connect_postgres(url: &PostgresUrl) -> Result<PgConnection, sqlx::Error> {
    let clock: SharedClock = Arc::new(SystemClock);
    let server = url
        .locate(&clock, LogOptions::default().connect_timeout)
        .await?;
    server.connect().await
}

fn refused(url: &str, error: &sqlx::Error) -> LogError {
    LogError::Unreachable {
        url: url.to_owned(),
        reason: aedile_connect::with_remedy(error),
    }
}
