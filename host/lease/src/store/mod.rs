//! The databases behind one small trait: a session carries out a request of the
//! protocol as conditional statements. A further database is one more module.

mod literal;
pub(crate) mod many;
mod mariadb;
mod postgres;
pub(crate) mod reserving;
#[cfg(feature = "simulation")]
pub(crate) mod simulated;
mod sqlite;
mod statements;

use aedile_sql::DatabaseUrl;
use async_trait::async_trait;

use crate::protocol::{Reply, Request, Row};
use crate::url::{self, mask};
use crate::{LeaseError, LeaseOptions};

/// Makes connections.
#[async_trait]
pub(crate) trait Connector: Send + Sync {
    /// A new connection. Whoever waits for it bounds the time.
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError>;
}

/// One connection.
#[async_trait]
pub(crate) trait Session: Send {
    /// Carry out a request: the row as read or read back; `None` if its
    /// condition did not hold.
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError>;

    /// Wait until a release is announced. Dropping the wait loses nothing.
    async fn announced(&mut self) -> Result<(), StoreError>;

    /// How a text about named leases is written; none if there are none.
    fn writing(&self) -> Option<many::Writing> {
        None
    }

    /// Carry out a text about named leases: names and rows, as it brings them.
    async fn rows(&mut self, text: String) -> Result<Vec<(String, Row)>, StoreError> {
        Err(StoreError::Lost(format!(
            "nothing carries this out: {text}"
        )))
    }
}

/// Why there is no row.
#[derive(Debug)]
pub(crate) enum StoreError {
    /// The row or its table does not exist.
    Missing,
    /// Another transaction was in the way and ours did not happen.
    Busy(String),
    /// The database takes no writes: a new connection may find the one that does.
    WrongRole(String),
    /// Anything else: the connection is not to be used again.
    Lost(String),
}

impl StoreError {
    /// What the protocol is told, and whether the connection is still good.
    pub(crate) fn into_reply(self) -> (Reply, bool) {
        match self {
            Self::Missing => (Reply::Missing, true),
            Self::Busy(error) => (Reply::Busy(error), true),
            Self::WrongRole(detail) => (Reply::WrongRole(detail), false),
            Self::Lost(error) => (Reply::Failed(error), false),
        }
    }
}

/// The database that the options name.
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
    match url::parse(&options.url)? {
        DatabaseUrl::Sqlite(path) => Ok(Box::new(sqlite::Sqlite::new(path, lease))),
        DatabaseUrl::Postgres(url) => Ok(Box::new(postgres::Postgres::new(url, lease))),
        DatabaseUrl::Mariadb(url) => match mariadb::Mariadb::new(&url, lease) {
            Ok(mariadb) => {
                tracing::info!(
                    interval = ?options.interval,
                    "MariaDB and MySQL announce nothing: a released lease is found by looking"
                );
                Ok(Box::new(mariadb))
            }
            Err(source) => Err(LeaseError::Driver {
                url: mask(&url),
                source,
            }),
        },
    }
}

/// An epoch as the database keeps it.
fn stored(epoch: u64) -> i64 {
    i64::try_from(epoch).unwrap_or(i64::MAX)
}

/// A lease's row: holder, epoch, expiry and the database's time, from this column on.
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

/// The same with the lease's name before it.
fn decode_named<'r, R: sqlx::Row>(found: &'r R) -> Result<(String, Row), sqlx::Error>
where
    usize: sqlx::ColumnIndex<R>,
    String: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,
    i64: sqlx::Decode<'r, R::Database> + sqlx::Type<R::Database>,
{
    Ok((found.try_get(0)?, decode(found, 1)?))
}
