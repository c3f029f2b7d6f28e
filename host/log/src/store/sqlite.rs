//! The SQLite backend.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_connect::{Syntax, sqlite, sqlite_names};
use async_trait::async_trait;
use sqlx::query::QueryAs;
use sqlx::sqlite::{SqliteArguments, SqliteConnectOptions, SqliteQueryResult, SqliteSynchronous};
use sqlx::{AssertSqlSafe, ConnectOptions as _};

use super::common::{APPEND, Client, Dialect};
use super::pool::{Pool, run_idempotent, run_once};
use super::position::{ALLOWED, declined, next_index_sql};
use super::sqlite_file::{ReadFile, WrittenFile, file_id};
use super::{Access, Append, AppendError, Bounds, Location, Timeouts, rows, to_column};
use crate::excerpt::Excerpt;
use crate::schema::Table;
use crate::url::Backend;
use crate::{Fence, LogError, LogOptions, MetaUrl};

/// The same busy timeout as PicoMQ uses.
const BUSY: Duration = Duration::from_secs(5);

/// A SQLite file.
pub(super) struct Sqlite {
    location: Location,
    client: Client<sqlx::Sqlite>,
    /// Commits without syncing, so that failing plugins do not make lease renewals wait for the
    /// write lock. The next renewal or append syncs the WAL, and these commits with it.
    history: Client<sqlx::Sqlite>,
    file: File,
}

/// What is known about the open file, to detect that the path names another.
enum File {
    Read(ReadFile),
    Written(Arc<WrittenFile>),
}

impl Sqlite {
    pub(super) async fn connect(
        url: &MetaUrl,
        access: Access,
        options: &LogOptions,
        clock: &SharedClock,
    ) -> Result<Self, LogError> {
        let shown = url.to_string();
        let unreachable = |reason: String| LogError::Unreachable {
            url: shown.clone(),
            reason,
        };
        let path = url.path().unwrap_or_else(|| Path::new(""));
        if path.is_dir() {
            return Err(unreachable("it is a directory, not a file".to_owned()));
        }
        if let Some(parent) = path
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            && !parent.is_dir()
        {
            return Err(unreachable(format!(
                "the directory {} does not exist; create it first",
                parent.display()
            )));
        }
        let failed = |error: io::Error| unreachable(error.to_string());
        // A relative path would follow the working directory if that is renamed.
        let absolute = std::path::absolute(path).map_err(failed)?;
        let expected = file_id(&absolute).map_err(failed)?;
        let (connect, read) = match access {
            Access::Write => (sqlite::writable(path), None),
            Access::Read => {
                let file = ReadFile::find(&absolute).map_err(failed)?;
                let connect = sqlite::read_only(path).immutable(file.is_immutable());
                (connect, Some(file))
            }
        };
        let mut timeouts = Timeouts::of(options);
        for limit in [
            &mut timeouts.small,
            &mut timeouts.append,
            &mut timeouts.fetch,
        ] {
            *limit += BUSY;
        }
        let limit = options.connect_timeout + BUSY;
        let client = |connect: SqliteConnectOptions| Client::<sqlx::Sqlite> {
            pool: Pool::new(
                Box::new(move |_| {
                    let options = connect.clone().busy_timeout(BUSY);
                    Box::pin(async move { options.connect().await })
                }),
                clock,
                limit,
                &shown,
            ),
            timeouts,
            url: shown.clone(),
        };
        let mut history = client(connect.clone().synchronous(SqliteSynchronous::Normal));
        let mut client = client(connect);
        // Only a query detects a file that is not a database.
        let probe = async {
            run_idempotent!(client, client.timeouts.small, |connection| {
                sqlx::query("SELECT 1 FROM sqlite_master LIMIT 1").fetch_optional(connection)
            })
            .map_err(client.fail("opening the file"))
        };
        match probe.await {
            Ok(_) => {}
            Err(LogError::ReadOnly { reason, .. }) if access == Access::Read => {
                return Err(unreachable(reason));
            }
            Err(error) => return Err(error),
        }
        let file = match read {
            Some(file) => File::Read(file),
            None => {
                // The pool's only connection is the one that ran the probe.
                let anchor = client.pool.checkout().await?.detach();
                let file = WrittenFile::new(absolute, &shown, expected, anchor).map_err(failed)?;
                let file = Arc::new(file);
                for pool in [&mut client.pool, &mut history.pool] {
                    let file = file.clone();
                    pool.before_checkout(move || file.check());
                }
                File::Written(file)
            }
        };
        Ok(Self {
            location: Location::at(sqlite_names(path)),
            client,
            history,
            file,
        })
    }
}

/// Builds an insert that succeeds only above the snapshot and directly after a row or the
/// snapshot. As one autocommit statement, it evaluates all conditions, including the fence,
/// under the write lock. It returns one result row per inserted row; the first has the
/// append's context.
fn append_statement(rows: usize, fence: Option<&Fence>) -> String {
    let values: Vec<String> = (0..rows)
        .map(|row| format!("SELECT ?1 + {row} AS idx, ?{} AS payload", row + 2))
        .collect();
    let suffix = Excerpt::Suffix.sql(Syntax::Sqlite, "payload");
    format!(
        "INSERT INTO meta_log (idx, payload) \
         SELECT idx, payload FROM ({}) \
         WHERE NOT EXISTS (SELECT 1 FROM meta_snapshot WHERE id = 0 AND applied_idx >= ?1) \
         AND (EXISTS (SELECT 1 FROM meta_log WHERE idx = ?1 - 1) \
              OR EXISTS (SELECT 1 FROM meta_snapshot WHERE id = 0 AND applied_idx = ?1 - 1) \
              OR (?1 = 1 AND NOT EXISTS (SELECT 1 FROM meta_snapshot WHERE id = 0))){} \
         RETURNING (SELECT applied_idx FROM meta_snapshot WHERE id = 0), \
         CASE idx WHEN ?1 THEN (SELECT {suffix} FROM meta_log WHERE idx = ?1 - 1) END",
        values.join(" UNION ALL "),
        fence
            .map(|fence| format!(" AND EXISTS ({})", fence_statement(fence, rows + 2)))
            .unwrap_or_default()
    )
}

/// Builds an insert at the end of the log, and a query for the verdict that explains why it
/// inserted nothing. The write lock serves as the claim. The insert returns its indexes.
fn append_at_end_statements(
    bounds: &Bounds,
    rows: &[Arc<[u8]>],
    fence: Option<&Fence>,
) -> (String, String) {
    let next = format!("(SELECT {} AS claimed)", next_index_sql(Syntax::Sqlite));
    let verdict = bounds.verdict_sql::<Sqlite>("claimed", rows);
    let values: Vec<String> = (0..rows.len())
        .map(|row| format!("({row}, ?{})", row + 1))
        .collect();
    let insert = format!(
        "WITH allowed AS MATERIALIZED (SELECT claimed FROM {next} WHERE {verdict} = {ALLOWED}{}) \
         INSERT INTO meta_log (idx, payload) \
         SELECT claimed + column1, column2 FROM allowed, (VALUES {}) RETURNING idx",
        fence
            .map(|fence| format!(" AND EXISTS ({})", fence_statement(fence, rows.len() + 1)))
            .unwrap_or_default(),
        values.join(", "),
    );
    (insert, format!("SELECT {verdict} FROM {next}"))
}

/// Selects the lease row if the term is current. The parameters, numbered from `first`, are
/// the row's key, the holder and the epoch.
fn fence_statement(fence: &Fence, first: usize) -> String {
    format!(
        "SELECT 1 FROM {} = ?{first} AND holder = ?{} AND epoch = ?{} AND expires_at_ms >= {}",
        lease_row(fence),
        first + 1,
        first + 2,
        Sqlite::NOW
    )
}

/// The table and key column of a fence's lease row.
fn lease_row(fence: &Fence) -> &'static str {
    match fence.name {
        None => "meta_lease WHERE id",
        Some(_) => "aedile_lease WHERE name",
    }
}

/// Bind the key of a fence's lease row: a number, or a name.
macro_rules! bind_key {
    ($query:expr, $fence:expr) => {
        match &$fence.name {
            None => $query.bind(0_i64),
            Some(name) => $query.bind(name.clone()),
        }
    };
}

/// Binds the payloads and the fence of an append.
fn bind_append<'q, T>(
    mut query: QueryAs<'q, sqlx::Sqlite, T, SqliteArguments>,
    rows: &[Arc<[u8]>],
    fence: Option<&Fence>,
) -> QueryAs<'q, sqlx::Sqlite, T, SqliteArguments> {
    for row in rows {
        query = query.bind(row.to_vec());
    }
    match fence {
        Some(fence) => bind_key!(query, fence)
            .bind(fence.holder.clone())
            .bind(to_column(fence.epoch)),
        None => query,
    }
}

impl Sqlite {
    /// Describes the lease row if the fence's term has ended. A term never resumes, so this
    /// can be checked after the append.
    async fn fenced_out(&self, fence: Option<&Fence>) -> Result<Option<String>, LogError> {
        const WHAT: &str = "checking the fence";
        let Some(fence) = fence else { return Ok(None) };
        let client = &self.client;
        let is_current: Option<i64> =
            run_idempotent!(client, client.timeouts.small, |connection| bind_key!(
                sqlx::query_scalar(AssertSqlSafe(fence_statement(fence, 1))),
                fence
            )
            .bind(fence.holder.clone())
            .bind(to_column(fence.epoch))
            .fetch_optional(connection))
            .map_err(client.fail(WHAT))?;
        if is_current.is_some() {
            return Ok(None);
        }
        let sql = format!("SELECT {} FROM {} = ?1", rows::LEASE_TEXT, lease_row(fence));
        let description: Option<String> = run_idempotent!(
            client,
            client.timeouts.small,
            |connection| bind_key!(sqlx::query_scalar(AssertSqlSafe(sql.clone())), fence)
                .fetch_optional(connection)
        )
        .map_err(client.fail(WHAT))?;
        Ok(Some(
            description.unwrap_or_else(|| rows::NO_LEASE.to_owned()),
        ))
    }
}

#[async_trait]
impl Dialect for Sqlite {
    type Driver = sqlx::Sqlite;
    const BACKEND: Backend = Backend::Sqlite;
    const SYNTAX: Syntax = Syntax::Sqlite;
    const NOW: &'static str = "CAST(round(unixepoch('subsec') * 1000) AS INTEGER)";
    // SQLite has no server.
    const SERVER: &'static str = "0";

    fn location(&self) -> &Location {
        &self.location
    }

    fn client(&self) -> &Client<sqlx::Sqlite> {
        &self.client
    }

    fn history_client(&self) -> &Client<sqlx::Sqlite> {
        &self.history
    }

    fn changed(done: &SqliteQueryResult) -> u64 {
        done.rows_affected()
    }

    async fn columns(&self, table: &Table) -> Result<Vec<(String, String)>, LogError> {
        let client = &self.client;
        run_idempotent!(client, client.timeouts.small, |connection| sqlx::query_as(
            "SELECT name, type || CASE WHEN pk > 0 THEN ' PRIMARY KEY' ELSE '' END AS type \
             FROM pragma_table_info(?1) ORDER BY cid",
        )
        .bind(table.name)
        .fetch_all(connection))
        .map_err(client.fail("reading the schema"))
    }

    async fn writable(&self) -> Result<(), LogError> {
        // Takes the write lock without writing. `BEGIN IMMEDIATE` would succeed on a
        // read-only file.
        let client = &self.client;
        let taken = run_idempotent!(client, client.timeouts.small, |connection| {
            sqlx::query("DELETE FROM meta_log WHERE 0").execute(connection)
        });
        match taken {
            Ok(_) => Ok(()),
            // Creating the table will test write access.
            Err(sqlx::Error::Database(error)) if error.message().contains("no such table") => {
                Ok(())
            }
            Err(error) => Err(client.fail("checking write access")(error)),
        }
    }

    async fn append_at(
        &self,
        first: u64,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let query = sqlx::query_as(AssertSqlSafe(append_statement(rows.len(), fence)));
        let query = bind_append(query.bind(to_column(first)), rows, fence);
        let client = &self.client;
        match run_once!(client, client.timeouts.append, |connection| query
            .fetch_all(connection))
        {
            Ok(landed) if landed.len() == rows.len() => {
                rows::landed(first, landed.into_iter().next().unwrap_or_default())
            }
            Ok(_) => {
                let lease = self.fenced_out(fence).await?;
                Ok(lease.map_or(Append::Conflict, Append::FencedOut))
            }
            Err(error) => client.append_failure(error),
        }
    }

    async fn append_at_end(
        &self,
        bounds: &Bounds,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let client = &self.client;
        let (insert, explain) = append_at_end_statements(bounds, rows, fence);
        let query = sqlx::query_as(AssertSqlSafe(insert)).persistent(false);
        let inserted = run_once!(client, client.timeouts.append, |connection| {
            bind_append(query, rows, fence).fetch_all(connection)
        });
        match inserted.map(|indexes| indexes.into_iter().min()) {
            Ok(Some((first,))) => return Ok(Append::Landed(first, None)),
            Ok(None) => {}
            Err(error) => return client.append_failure(error),
        }
        // In this order, the verdict finds an attempt that committed before the term ended.
        let lease = self.fenced_out(fence).await?;
        let verdict = run_idempotent!(client, client.timeouts.small, |connection| {
            sqlx::query_scalar(AssertSqlSafe(explain.clone()))
                .persistent(false)
                .fetch_one(connection)
        })
        .map_err(client.fail(APPEND))?;
        Ok(declined(verdict).unwrap_or_else(|| lease.map_or(Append::Stale, Append::FencedOut)))
    }

    fn is_stale(&self) -> bool {
        matches!(&self.file, File::Read(file) if file.is_stale())
    }

    fn last_connection(&self) -> Option<sqlx::SqliteConnection> {
        let File::Written(file) = &self.file else {
            return None;
        };
        file.check().ok().and_then(|()| file.take_anchor())
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::SystemClock;

    use super::*;

    #[tokio::test]
    async fn only_the_run_history_commits_without_syncing() {
        const NORMAL: i64 = 1;
        const FULL: i64 = 2;
        let directory = tempfile::tempdir().expect("a directory");
        let url = format!("sqlite:{}", directory.path().join("meta.db").display());
        let url: MetaUrl = url.parse().expect("a URL");
        let clock: SharedClock = Arc::new(SystemClock);
        let store = Sqlite::connect(&url, Access::Write, &LogOptions::default(), &clock).await;
        let store = store.expect("a store");
        for (client, expected) in [(store.history_client(), NORMAL), (store.client(), FULL)] {
            let mut connection = client.pool.checkout().await.expect("a connection");
            let query = sqlx::query_scalar("PRAGMA synchronous");
            let level: i64 = query.fetch_one(&mut *connection).await.expect("a level");
            assert_eq!(level, expected);
        }
    }
}
