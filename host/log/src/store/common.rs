//! The [`SqlBackend`] implementation shared by all SQL backends.
//!
//! Each statement is written once, with `$1`, `$2`, … placeholders. Differences between
//! databases are in [`Dialect`].

use std::sync::Arc;

use aedile_clock::UnixMillis;
use aedile_connect::Syntax;
use async_trait::async_trait;
use sqlx::{AssertSqlSafe, ColumnIndex, Database, Decode, Encode, Executor, Row as _, Type};

use super::pool::{Pool, run_idempotent, run_once};
use super::statement::{self, EncodedStatement, Value};
use super::{
    Append, AppendError, Bounds, FETCH_BYTES, Fetch, Location, Position, Row, RowSize, SqlBackend,
    Timeouts, Tip, classify, fault, rows,
};
use crate::excerpt::Excerpt;
use crate::health::HealthStore;
use crate::history::HistoryStore;
use crate::records::{DivergenceRecord, LeaseRecord, NODE_KEPT, NodeRecord, PICOMQ_LEASE};
use crate::schema::{AEDILE_DIALECT, Table};
use crate::url::Backend;
use crate::{Fence, LogError, Verification};

/// The name of an append in error messages.
pub(super) const APPEND: &str = "an append";

/// A connection pool with its timeouts and redacted URL.
pub(super) struct Client<D: Database> {
    pub(super) pool: Pool<D>,
    pub(super) timeouts: Timeouts,
    pub(super) url: String,
}

impl<D: Database> Client<D> {
    /// Converts a driver error from the operation `what`.
    pub(super) fn fail(&self, what: &'static str) -> impl FnOnce(sqlx::Error) -> LogError + '_ {
        move |error| classify(error, &self.url, what).into_error(&self.url, what)
    }

    /// Classifies the error of a failed append.
    pub(super) fn append_failure(&self, error: sqlx::Error) -> Result<Append, AppendError> {
        match classify(error, &self.url, APPEND) {
            super::Classified::Taken => Ok(Append::Conflict),
            super::Classified::Refused(error) => Err(AppendError::Refused(error)),
            super::Classified::Unknown(error) => Err(AppendError::Unknown(error)),
        }
    }
}

/// The SQL and behaviour specific to one database.
#[async_trait]
pub(super) trait Dialect: Send + Sync {
    /// The sqlx driver.
    type Driver: Database;

    /// The kind of database.
    const BACKEND: Backend;

    /// The syntax of its literals.
    const SYNTAX: Syntax;

    /// Now, in Unix milliseconds, read when the expression is evaluated; not when
    /// the transaction began.
    const NOW: &'static str;

    /// An expression for [`Fetch::server`].
    const SERVER: &'static str;

    /// Statements that store a snapshot if it is newer and the server id matches. They run
    /// in order until one changes a row. `{server}` expands to [`Dialect::SERVER`]. The
    /// parameters are the index, the payload and the expected server id.
    const STORE_SNAPSHOT: &'static [&'static str] =
        &["INSERT INTO meta_snapshot (id, applied_idx, payload) \
         SELECT 0, $1, $2 WHERE {server} = $3 \
         ON CONFLICT (id) DO UPDATE SET applied_idx = excluded.applied_idx, \
         payload = excluded.payload WHERE excluded.applied_idx > meta_snapshot.applied_idx"];

    /// As [`SqlBackend::location`].
    fn location(&self) -> &Location;

    /// The backend's connections.
    fn client(&self) -> &Client<Self::Driver>;

    /// The connections that write the run history.
    fn history_client(&self) -> &Client<Self::Driver> {
        self.client()
    }

    /// How many rows a statement has changed.
    fn changed(done: &<Self::Driver as Database>::QueryResult) -> u64;

    /// Add or replace a row, by its first column.
    fn upsert(table: &str, columns: &[&str], values: &str) -> String {
        let sets: Vec<String> = columns[1..]
            .iter()
            .map(|column| format!("{column} = excluded.{column}"))
            .collect();
        format!(
            "INSERT INTO {table} ({}) VALUES ({values}) ON CONFLICT ({}) DO UPDATE SET {}",
            columns.join(", "),
            columns[0],
            sets.join(", ")
        )
    }

    /// As [`SqlBackend::columns`]; nothing if there is no such table.
    async fn columns(&self, table: &Table) -> Result<Vec<(String, String)>, LogError>;

    /// As [`SqlBackend::writable`].
    async fn writable(&self) -> Result<(), LogError>;

    /// [`SqlBackend::append`] for [`Position::At`].
    async fn append_at(
        &self,
        first: u64,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError>;

    /// [`SqlBackend::append`] for [`Position::End`].
    async fn append_at_end(
        &self,
        bounds: &Bounds,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError>;

    /// Rejects a request that exceeds the server's size limit.
    async fn fits(&self, _what: &'static str, _bytes: usize) -> Result<(), LogError> {
        Ok(())
    }

    /// Hands over a connection outside the pools, to be closed after them.
    fn last_connection(&self) -> Option<<Self::Driver as sqlx::Database>::Connection> {
        None
    }

    /// As [`SqlBackend::is_stale`].
    fn is_stale(&self) -> bool {
        false
    }
}

/// Encodes a statement. Call it after checkout, which may detect a pooler.
pub(super) fn encode_statement<S>(
    store: &S,
    sql: &str,
    values: &[Value],
) -> Result<EncodedStatement<S::Driver>, sqlx::Error>
where
    S: Dialect,
    for<'v> i64: Encode<'v, S::Driver> + Type<S::Driver>,
    for<'v> String: Encode<'v, S::Driver> + Type<S::Driver>,
    for<'v> Vec<u8>: Encode<'v, S::Driver> + Type<S::Driver>,
{
    match store.client().pool.settings() {
        Some(settings) => Ok(statement::plain::<S::Driver>(settings, sql, values)),
        None => statement::prepared::<S::Driver>(S::BACKEND, sql, values),
    }
}

/// Fetches rows, retrying if the connection died while idle.
macro_rules! fetch_rows {
    ($store:ident, $limit:ident, $sql:expr, $values:expr) => {{
        let client = $store.client();
        let (sql, values): (&str, &[Value]) = ($sql, $values);
        run_idempotent!(client, client.timeouts.$limit, |connection| async {
            connection
                .fetch_all(encode_statement($store, sql, values)?)
                .await
        })
    }};
}

/// Executes a write at most once and returns the affected-row count.
macro_rules! change {
    ($store:ident, $($rest:tt)*) => {
        change!($store.client, $($rest)*)
    };
    ($store:ident.$client:ident, $limit:ident, $what:literal, $sql:expr, $values:expr) => {{
        let client = $store.$client();
        let (sql, values): (&str, &[Value]) = ($sql, $values);
        run_once!(client, client.timeouts.$limit, |connection| async {
            connection
                .execute(encode_statement($store, sql, values)?)
                .await
        })
        .map(|done| S::changed(&done))
        .map_err(client.fail($what))?
    }};
}

pub(super) use change;
pub(super) use fetch_rows;

#[async_trait]
impl<S> SqlBackend for S
where
    S: Dialect,
    for<'c> &'c mut <S::Driver as Database>::Connection: Executor<'c, Database = S::Driver>,
    usize: ColumnIndex<<S::Driver as Database>::Row>,
    &'static str: ColumnIndex<<S::Driver as Database>::Row>,
    for<'v> i64: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
    for<'v> String: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
    for<'v> Vec<u8>: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
{
    fn location(&self) -> Location {
        Dialect::location(self).clone()
    }

    async fn columns(&self, table: &Table) -> Result<Option<Vec<(String, String)>>, LogError> {
        let found = Dialect::columns(self, table).await?;
        Ok(Some(found).filter(|found| !found.is_empty()))
    }

    async fn create(&self, table: &Table) -> Result<(), LogError> {
        let statements = std::iter::once(table.ddl(S::BACKEND)).chain(table.seeding(S::BACKEND));
        for statement in statements {
            // Use the long timeout: this may wait for other nodes creating the table.
            let client = self.client();
            match run_idempotent!(client, client.timeouts.snapshot, |connection| {
                let settings = client.pool.settings().unwrap_or_default();
                connection.execute(AssertSqlSafe(format!("{settings}{statement}")))
            }) {
                Ok(_) => {}
                Err(error) if fault::is_concurrent_create(&error) => {}
                Err(error) => return Err(client.fail("creating a table")(error)),
            }
        }
        Ok(())
    }

    async fn hand_over(&self, table: &'static str) -> Result<(), LogError> {
        if S::BACKEND != crate::Backend::Postgres {
            return Ok(());
        }
        // The owner of the log, its schema or the database, if this role can act as that one.
        let statement = format!(
            "DO $$ DECLARE heir name; BEGIN \
               SELECT r.rolname INTO heir FROM pg_class c \
                 JOIN pg_namespace n ON n.oid = c.relnamespace \
                 JOIN pg_database d ON d.datname = current_database() \
                 JOIN pg_roles r ON r.oid IN (c.relowner, n.nspowner, d.datdba) \
               WHERE c.oid = 'meta_log'::regclass AND r.rolname <> current_user AND NOT r.rolsuper \
                 AND r.rolname !~ '^pg_' AND pg_has_role(r.oid, 'USAGE') \
               ORDER BY r.oid = c.relowner DESC, r.oid = n.nspowner DESC LIMIT 1; \
               IF FOUND THEN EXECUTE format('ALTER TABLE IF EXISTS {table} OWNER TO %I', heir); END IF; \
             END $$"
        );
        fetch_rows!(self, snapshot, &statement, &[])
            .map_err(self.client().fail("changing a table's owner"))?;
        Ok(())
    }

    async fn drop_table(&self, table: &Table) -> Result<(), LogError> {
        let statement = format!("DROP TABLE IF EXISTS {}", table.name);
        fetch_rows!(self, snapshot, &statement, &[])
            .map_err(self.client().fail("dropping a table"))?;
        Ok(())
    }

    async fn writable(&self) -> Result<(), LogError> {
        Dialect::writable(self).await
    }

    async fn tip(&self) -> Result<Tip, LogError> {
        const SQL: &str = "SELECT (SELECT MAX(idx) FROM meta_log), \
                           (SELECT applied_idx FROM meta_snapshot WHERE id = 0)";
        let found = fetch_rows!(self, small, SQL, &[]).and_then(|found| {
            let row = found.first().ok_or(sqlx::Error::RowNotFound)?;
            Ok((row.try_get(0)?, row.try_get(1)?))
        });
        rows::tip(found.map_err(self.client().fail("reading the last log index"))?)
    }

    async fn poll(&self, from: u64, excerpt: Excerpt, limit: u32) -> Result<Fetch, LogError> {
        // The last row that starts within the fetch's size limit.
        const LAST: &str = "SELECT MAX(idx) FROM (SELECT idx, bytes, SUM(bytes) OVER (ORDER BY idx) AS total \
             FROM (SELECT idx, CASE WHEN idx > $1 THEN LENGTH(payload) ELSE 0 END AS bytes \
             FROM meta_log WHERE idx >= $1 ORDER BY idx LIMIT $2) sizes) sums \
             WHERE total - bytes < $3";
        let sql = format!(
            "SELECT s.applied_idx, l.idx, l.payload, s.server, s.now_ms \
             FROM (SELECT (SELECT applied_idx FROM meta_snapshot WHERE id = 0) AS applied_idx, \
             {} AS server, {} AS now_ms) s \
             LEFT JOIN (SELECT idx, CASE WHEN idx = $1 THEN {known} ELSE payload END AS payload \
             FROM meta_log WHERE idx >= $1 AND idx <= ({LAST}) \
             ORDER BY idx LIMIT $2) l ON true ORDER BY l.idx",
            S::SERVER,
            S::NOW,
            known = excerpt.sql(S::SYNTAX, "payload"),
        );
        let bytes = i64::try_from(FETCH_BYTES).unwrap_or(i64::MAX);
        let values = [from.into(), i64::from(limit).into(), bytes.into()];
        let found = fetch_rows!(self, fetch, &sql, &values).and_then(|found| {
            let fetched = |row: &<S::Driver as Database>::Row| {
                Ok((
                    row.try_get(0)?,
                    row.try_get(1)?,
                    row.try_get(2)?,
                    row.try_get(3)?,
                    row.try_get(4)?,
                ))
            };
            found.iter().map(fetched).collect()
        });
        let found = found.map_err(self.client().fail("reading the log"))?;
        rows::fetch(found, excerpt.available_in(S::SYNTAX))
    }

    async fn row_sizes(&self, first: u64, last: u64) -> Result<Vec<RowSize>, LogError> {
        // The second term gives the length 64 bits in every database.
        const SQL: &str = "SELECT idx, LENGTH(payload) + 0 * idx FROM meta_log \
             WHERE idx >= $1 AND idx <= $2 ORDER BY idx DESC";
        fetch_rows!(self, snapshot, SQL, &[first.into(), last.into()])
            .and_then(|found| {
                found
                    .iter()
                    .map(|row| Ok(rows::size(row.try_get(0)?, row.try_get(1)?)))
                    .collect()
            })
            .map_err(self.client().fail("measuring the log"))
    }

    async fn snapshot(&self) -> Result<Option<Row>, LogError> {
        const SQL: &str = "SELECT applied_idx, payload FROM meta_snapshot WHERE id = 0";
        let found = fetch_rows!(self, snapshot, SQL, &[]).and_then(|found| {
            let row = found.first();
            row.map(|row| Ok((row.try_get(0)?, row.try_get(1)?)))
                .transpose()
        });
        rows::snapshot(found.map_err(self.client().fail("reading the snapshot"))?)
    }

    async fn append(
        &self,
        position: &Position,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        match position {
            Position::At(first) => self.append_at(*first, rows, fence).await,
            Position::End(bounds) => self.append_at_end(bounds, rows, fence).await,
        }
    }

    async fn store_snapshot(
        &self,
        server: i64,
        index: u64,
        payload: Vec<u8>,
        truncate: u64,
    ) -> Result<bool, LogError> {
        self.check_snapshot_size(payload.len()).await?;
        let values = [index.into(), Value::Bytes(payload), server.into()];
        for statement in S::STORE_SNAPSHOT {
            let statement = statement.replace("{server}", S::SERVER);
            if change!(self, snapshot, "storing a snapshot", &statement, &values) > 0 {
                self.truncate(truncate).await?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn truncate(&self, index: u64) -> Result<(), LogError> {
        const SQL: &str = "DELETE FROM meta_log WHERE idx <= $1 AND EXISTS \
             (SELECT 1 FROM meta_snapshot WHERE id = 0 AND applied_idx >= $1)";
        change!(self, snapshot, "truncating the log", SQL, &[index.into()]);
        Ok(())
    }

    async fn check_snapshot_size(&self, bytes: usize) -> Result<(), LogError> {
        self.fits("a snapshot", bytes).await
    }

    async fn now(&self) -> Result<UnixMillis, LogError> {
        let sql = format!("SELECT {}", S::NOW);
        let found = fetch_rows!(self, small, &sql, &[]).and_then(|found| {
            let row = found.first().ok_or(sqlx::Error::RowNotFound)?;
            row.try_get(0)
        });
        found
            .map(UnixMillis)
            .map_err(self.client().fail("reading the clock"))
    }

    async fn heartbeat(&self, table: &Table, record: &NodeRecord) -> Result<(), LogError> {
        let sql = S::upsert(
            table.name,
            &[
                "node",
                "started_ms",
                "seen_ms",
                "version",
                "applied_idx",
                "status",
            ],
            &format!("$1, $2, {}, $3, $4, $5", S::NOW),
        );
        let values = [
            (&record.node).into(),
            record.started.into(),
            (&record.version).into(),
            record.applied_index.into(),
            Value::Text(record.status.to_string()),
        ];
        change!(self, small, "writing a heartbeat", &sql, &values);
        // Rows would pile up if each start has a new node name, as in containers.
        let sql = format!("DELETE FROM {} WHERE seen_ms < {} - $1", table.name, S::NOW);
        let kept = i64::try_from(NODE_KEPT.as_millis()).unwrap_or(i64::MAX);
        change!(
            self,
            small,
            "deleting expired heartbeats",
            &sql,
            &[kept.into()]
        );
        Ok(())
    }

    fn health(&self) -> &dyn HealthStore {
        self
    }

    fn history(&self) -> &dyn HistoryStore {
        self
    }

    async fn nodes(&self, table: &Table) -> Result<Vec<NodeRecord>, LogError> {
        let sql = format!("SELECT * FROM {} ORDER BY node", table.name);
        fetch_rows!(self, small, &sql, &[])
            .and_then(|found| found.iter().map(rows::node).collect())
            .map_err(self.client().fail("listing nodes"))
    }

    async fn leases(&self) -> Result<Vec<LeaseRecord>, LogError> {
        let mut leases = Vec::new();
        for statement in rows::LEASES {
            let found = match fetch_rows!(self, small, statement, &[]) {
                // The table may not be there yet.
                Err(error) if fault::is_missing_table(&error) => continue,
                other => other
                    .and_then(|found| found.iter().map(rows::lease).collect::<Result<Vec<_>, _>>()),
            };
            leases.extend(found.map_err(self.client().fail("listing leases"))?);
        }
        // Where Aedile elects on a row of its own, that row takes over the name.
        if let [picomq, others @ ..] = &mut leases[..]
            && others.iter().any(|own| own.name == picomq.name)
        {
            PICOMQ_LEASE.clone_into(&mut picomq.name);
        }
        Ok(leases)
    }

    async fn record_divergence(&self, record: &DivergenceRecord) -> Result<(), LogError> {
        let sql = S::upsert(
            "aedile_divergence",
            &["node", "idx", "section", "reason", "found_ms"],
            &format!("$1, $2, $3, $4, {}", S::NOW),
        );
        let values = [
            (&record.node).into(),
            record.index.into(),
            (&record.section).into(),
            (&record.reason).into(),
        ];
        change!(self, small, "recording a divergence", &sql, &values);
        Ok(())
    }

    async fn divergences(&self) -> Result<Vec<DivergenceRecord>, LogError> {
        fetch_rows!(self, small, rows::DIVERGENCES, &[])
            .and_then(|found| found.iter().map(rows::divergence).collect())
            .map_err(self.client().fail("listing divergences"))
    }

    async fn clear_divergence(&self, node: &str) -> Result<bool, LogError> {
        const SQL: &str = "DELETE FROM aedile_divergence WHERE node = $1";
        let values = [Value::Text(node.to_owned())];
        Ok(change!(self, small, "clearing a divergence", SQL, &values) > 0)
    }

    async fn verification(&self) -> Result<Option<Verification>, LogError> {
        const SQL: &str = "SELECT dialect, idx, verified_ms FROM aedile_dialect WHERE id = 0";
        if SqlBackend::columns(self, &AEDILE_DIALECT).await?.is_none() {
            return Ok(None);
        }
        let found: Option<(String, i64, i64)> = fetch_rows!(self, small, SQL, &[])
            .and_then(|found| {
                found
                    .first()
                    .map(|row| Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?)))
                    .transpose()
            })
            .map_err(self.client().fail("reading the verification"))?;
        Ok(found.and_then(|(dialect, index, at)| {
            Some(Verification {
                dialect: dialect.parse().ok()?,
                index: index.try_into().ok()?,
                at: UnixMillis(at),
            })
        }))
    }

    async fn set_verification(&self, record: Option<Verification>) -> Result<(), LogError> {
        let present = SqlBackend::columns(self, &AEDILE_DIALECT).await?.is_some();
        let Some(record) = record else {
            if present {
                change!(
                    self,
                    small,
                    "revoking a verification",
                    "DELETE FROM aedile_dialect",
                    &[]
                );
            }
            return Ok(());
        };
        if !present {
            self.create(&AEDILE_DIALECT).await?;
        }
        let sql = S::upsert(
            "aedile_dialect",
            &["id", "dialect", "idx", "verified_ms"],
            "0, $1, $2, $3",
        );
        let values = [
            Value::Text(record.dialect.to_string()),
            record.index.into(),
            record.at.into(),
        ];
        change!(self, small, "storing a verification", &sql, &values);
        Ok(())
    }

    async fn collapse(&self, last: u64, payload: Vec<u8>) -> Result<(), LogError> {
        const SQL: &str =
            "UPDATE meta_log SET payload = CASE WHEN idx = $1 THEN $2 ELSE $3 END WHERE idx <= $1";
        self.fits("the converted log", payload.len()).await?;
        let empty = aedile_state::codec::encode_batch(&[]);
        let values = [last.into(), Value::Bytes(payload), Value::Bytes(empty)];
        change!(self, snapshot, "converting the log", SQL, &values);
        Ok(())
    }

    fn is_stale(&self) -> bool {
        Dialect::is_stale(self)
    }

    async fn close(&self) {
        self.history_client().pool.close().await;
        let pool = &self.client().pool;
        pool.close().await;
        if let Some(connection) = self.last_connection() {
            pool.close_connection(connection).await;
        }
    }
}
