//! Selects the PostgreSQL host and schema to connect to.
//!
//! The queries are single plain-text messages, so they also work through a pooler.

use std::io;
use std::time::Duration;

use aedile_clock::SharedClock;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Connection as _, Row as _};

use crate::{Literal, PostgresServer, PostgresUrl, Syntax};

impl PostgresUrl {
    /// The server for the next connection. Call it for each one, to follow a failover and
    /// to reread the files with the login.
    ///
    /// A URL with one host and no schema parameter needs no connection. Otherwise each server
    /// has `limit` to answer.
    ///
    /// # Errors
    /// A server that had to be asked could not be reached or refused the login.
    pub async fn locate(
        &self,
        clock: &SharedClock,
        limit: Duration,
    ) -> Result<PostgresServer, sqlx::Error> {
        let mut server = self.primary(clock, limit).await?;
        let Some(path) = &self.0.search_path else {
            return Ok(server);
        };
        let decided = &self.0.sets_search_path;
        if decided.get().is_none() {
            let needed = within(clock, limit, needs_search_path(&server, path)).await?;
            decided.get_or_init(|| needed);
        }
        if decided.get() == Some(&true) {
            server.add_option("search_path", path);
        }
        Ok(server)
    }

    /// Like [`Self::locate`], for a database without a log: the caller sets [`Self::search_path`].
    ///
    /// # Errors
    /// A server that had to be asked could not be reached or refused the login.
    pub async fn primary(
        &self,
        clock: &SharedClock,
        limit: Duration,
    ) -> Result<PostgresServer, sqlx::Error> {
        match &self.servers()?[..] {
            [only] => Ok(only.clone()),
            hosts => primary(hosts, clock, limit).await.cloned(),
        }
    }

    /// The URL's schema parameter, unless `options` overrides it.
    pub fn search_path(&self) -> Option<&str> {
        self.0.search_path.as_deref()
    }
}

/// The first host that accepts writes, or the first host if all are read-only.
/// They are asked concurrently, so that silent hosts cost one `limit` in total.
async fn primary<'a>(
    hosts: &'a [PostgresServer],
    clock: &SharedClock,
    limit: Duration,
) -> Result<&'a PostgresServer, sqlx::Error> {
    const READ_ONLY: &str = "SELECT current_setting('transaction_read_only')::bool";
    let mut answers = FuturesOrdered::new();
    for host in hosts {
        answers.push_back(async move {
            (
                host,
                within(clock, limit, query(host, READ_ONLY.to_owned())).await,
            )
        });
    }
    let mut failure = None;
    while let Some((host, answer)) = answers.next().await {
        match answer.and_then(|[row]| row.try_get(0)) {
            Ok(false) => return Ok(host),
            Ok(true) => {}
            // A refused login explains more than a host that is down.
            Err(error @ sqlx::Error::Database(_)) => failure = Some(error),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(&hosts[0]), Err)
}

/// Whether the search path has to be set to reach the log.
///
/// PicoMQ's driver ignores the parameter, so a cluster started with the same URL has its
/// tables in the default schema. They are used if the named schema has no log.
async fn needs_search_path(host: &PostgresServer, path: &str) -> Result<bool, sqlx::Error> {
    const LOG: &str = "SELECT to_regclass('meta_log')::oid::bigint, current_schema()::text";
    let sql = format!(
        "{LOG}; SELECT set_config('search_path', {}, true); {LOG}",
        Syntax::Postgres.encode(Literal::Text(path))
    );
    let [default, _, named] = query(host, sql).await?;
    let first_schemas: [Option<String>; 2] = [default.try_get(1)?, named.try_get(1)?];
    let (default, named): (Option<i64>, Option<i64>) = (default.try_get(0)?, named.try_get(0)?);
    if default.is_some() && named.is_none() {
        tracing::warn!(
            "the schema named in the database URL has no meta_log, so the one in the default \
             schema is used, as PicoMQ does; if that is the intended cluster, remove the parameter"
        );
        return Ok(false);
    }
    // A pooler refuses the setting, so it is sent only if it makes a difference.
    Ok(match (named, first_schemas) {
        (Some(_), _) => named != default,
        (None, [default, named]) => named.is_none() || named != default,
    })
}

/// Run statements that return `N` rows in total, on a connection of their own.
async fn query<const N: usize>(
    host: &PostgresServer,
    sql: String,
) -> Result<[PgRow; N], sqlx::Error> {
    let mut connection = host.connect().await?;
    let rows = sqlx::raw_sql(AssertSqlSafe(sql))
        .fetch_all(&mut connection)
        .await?;
    connection.close().await?;
    rows.try_into().map_err(|_| sqlx::Error::RowNotFound)
}

/// Limit the time of a database operation.
pub(crate) async fn within<T>(
    clock: &SharedClock,
    limit: Duration,
    operation: impl Future<Output = Result<T, sqlx::Error>>,
) -> Result<T, sqlx::Error> {
    let result = clock.timeout(limit, operation).await;
    result.map_err(|elapsed| io::Error::new(io::ErrorKind::TimedOut, elapsed.to_string()))?
}
