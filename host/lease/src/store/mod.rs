//! Database backends. Each implements [`Session`], which executes protocol requests as
//! conditional SQL statements.

pub(crate) mod batch;
mod mariadb;
mod postgres;
pub(crate) mod reserving;
mod resuming;
#[cfg(feature = "simulation")]
pub(crate) mod simulated;
#[cfg(feature = "simulation")]
pub mod simulated_server;
mod sqlite;
mod statements;

use std::sync::Arc;

use aedile_clock::SystemClock;
use aedile_connect::DatabaseUrl;
use async_trait::async_trait;

use crate::protocol::{Reply, Request, Row};
use crate::{LeaseError, LeaseOptions, url};

/// Makes connections.
#[async_trait]
pub(crate) trait Connector: Send + Sync {
    /// Opens a connection. The caller applies the timeout.
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError>;
}

/// One connection.
#[async_trait]
pub(crate) trait Session: Send {
    /// Executes a request and returns the row, or `None` if its condition did not hold.
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError>;

    /// Waits for a release notification. Cancel safe.
    async fn announced(&mut self) -> Result<(), StoreError>;

    /// The statement builder for named leases, if the backend supports them.
    fn batch_builder(&self) -> Option<batch::BatchBuilder> {
        None
    }

    /// The simulated server, which executes batches without SQL.
    #[cfg(feature = "simulation")]
    fn simulated(&self) -> Option<Arc<dyn simulated_server::Server>> {
        None
    }

    /// Executes a statement on named leases and returns each row with its name.
    async fn rows(&mut self, text: String) -> Result<Vec<(String, Row)>, StoreError> {
        Err(StoreError::Lost(format!(
            "this backend cannot execute the statement: {text}"
        )))
    }
}

/// Why a request failed.
#[derive(Debug)]
pub(crate) enum StoreError {
    /// The row or its table does not exist.
    Missing,
    /// The request conflicted with another transaction and had no effect.
    Busy(String),
    /// The database is read-only. A new connection may reach the primary.
    WrongRole(String),
    /// Any other failure. The connection must be discarded.
    Lost(String),
}

impl StoreError {
    /// Returns the protocol reply and whether the connection is reusable.
    pub(crate) fn into_reply(self) -> (Reply, bool) {
        match self {
            Self::Missing => (Reply::Missing, true),
            Self::Busy(error) => (Reply::Busy(error), true),
            Self::WrongRole(detail) => (Reply::WrongRole(detail), false),
            Self::Lost(error) => (Reply::Failed(error), false),
        }
    }
}

/// Creates a connector for the database in `options`.
pub(crate) fn connector(
    options: &LeaseOptions,
    holder: &str,
) -> Result<Box<dyn Connector>, LeaseError> {
    let lease = statements::Lease {
        name: options.name.clone(),
        holder: holder.to_owned(),
        ttl_ms: i64::try_from(options.ttl.as_millis()).unwrap_or(i64::MAX),
        timeout: options.attempt_limit(),
    };
    #[cfg(feature = "simulation")]
    if let Some(connector) = simulated_server::connector(&options.url, &lease) {
        return Ok(connector);
    }
    let resuming = |server: Arc<dyn Connector>| {
        let clock = Arc::new(SystemClock);
        Box::new(resuming::Resuming::new(
            server,
            clock,
            options.attempt_limit(),
        ))
    };
    match url::parse(&options.url)? {
        DatabaseUrl::Sqlite(path) => Ok(Box::new(sqlite::Sqlite::new(path, lease))),
        DatabaseUrl::Postgres(url) => Ok(resuming(Arc::new(postgres::Postgres::new(url, lease)))),
        DatabaseUrl::Mariadb(server) => {
            tracing::info!(
                interval = ?options.interval,
                "MariaDB and MySQL have no notifications; polling for lease releases"
            );
            Ok(resuming(Arc::new(mariadb::Mariadb::new(*server, lease))))
        }
    }
}

/// Converts an epoch to its column value.
fn to_column(epoch: u64) -> i64 {
    i64::try_from(epoch).unwrap_or(i64::MAX)
}

/// Decodes holder, epoch, expiry and database time, starting at column `from`.
fn decode<'r, R: sqlx::Row>(found: &'r R, from: usize) -> Result<Row, sqlx::Error>
where
    usize: sqlx::ColumnIndex<R>,
    String: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,
    i64: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,
{
    let epoch: i64 = found.try_get(from + 1)?;
    Ok(Row {
        holder: found.try_get(from)?,
        epoch: u64::try_from(epoch).unwrap_or(0),
        expires_at_ms: found.try_get(from + 2)?,
        now_ms: found.try_get(from + 3)?,
    })
}

/// Like [`decode`], with the lease name in the first column.
fn decode_named<'r, R: sqlx::Row>(found: &'r R) -> Result<(String, Row), sqlx::Error>
where
    usize: sqlx::ColumnIndex<R>,
    String: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,
    i64: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,
{
    Ok((found.try_get(0)?, decode(found, 1)?))
}
