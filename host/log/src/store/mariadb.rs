//! The MariaDB and MySQL backend.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_connect::{Literal, MysqlServer, Syntax, mariadb, mariadb_name};
use async_trait::async_trait;
use sqlx::mysql::{MySqlConnection, MySqlQueryResult, MySqlRow};
use sqlx::{AssertSqlSafe, FromRow, Row as _};

use super::common::{APPEND, Client, Dialect};
use super::pool::{Connecting, Pool, ReadOnlyServer, Session, run_idempotent, run_once};
use super::position::{ALLOWED, Claim, declined, next_index_sql};
use super::{Access, Append, AppendError, Bounds, Location, Timeouts, fault, rows, to_column};
use crate::excerpt::Excerpt;
use crate::schema::{KEY_MARK, Table};
use crate::url::Backend;
use crate::{Fence, LogError, LogOptions, MetaUrl};

/// Requests below this size fit any server. Larger ones are first checked against
/// `max_allowed_packet`.
const ALWAYS_FITS_BYTES: usize = 512 * 1024;

/// Whether the server is read-only. Privileged users can still write to a replica, but
/// those writes never reach the primary.
const READ_ONLY: &str = "SELECT CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')";

/// How many consecutive indexes one request tries to claim.
const CLAIMS: usize = 8;

/// A MariaDB or MySQL server.
pub(super) struct Mariadb {
    location: Location,
    client: Client<sqlx::MySql>,
}

impl Mariadb {
    pub(super) async fn connect(
        url: &MetaUrl,
        server: &MysqlServer,
        access: Access,
        options: &LogOptions,
        clock: &SharedClock,
    ) -> Result<Self, LogError> {
        let shown = url.to_string();
        let timeouts = Timeouts::of(options);
        let location = Location::at(vec![mariadb_name(server.address())]);
        let server = server.clone();
        let session_setup = session_setup(access, options.statement_timeout, timeouts.snapshot);
        let connect = move |_| -> Connecting<sqlx::MySql> {
            let server = server.clone();
            Box::pin(async move { server.connect().await })
        };
        let pool =
            Pool::<sqlx::MySql>::new(Box::new(connect), clock, options.connect_timeout, &shown)
                .after_connect(move |connection| {
                    let session_setup = sqlx::raw_sql(AssertSqlSafe(session_setup.clone()));
                    Box::pin(async move {
                        let row = session_setup.fetch_one(connection).await?;
                        if access == Access::Write && row.try_get(0)? {
                            return Err(ReadOnlyServer.into());
                        }
                        Ok(Session::Own)
                    })
                });
        // Connect eagerly, to report a wrong address immediately.
        pool.checkout().await?.release();
        Ok(Self {
            location,
            client: Client {
                pool,
                timeouts,
                url: shown,
            },
        })
    }

    /// Runs an append's query and passes the results of [`appended`] to `outcome`.
    async fn transact<T: for<'r> FromRow<'r, MySqlRow>>(
        &self,
        sql: String,
        outcome: impl FnOnce(T, String) -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        let client = &self.client;
        self.fits(APPEND, sql.len()).await?;
        let answer = run_once!(client, client.timeouts.append, |connection| {
            run_or_roll_back(connection, sql)
        });
        match answer {
            Ok(answer) => {
                let answer = appended(&answer).map_err(client.fail(APPEND));
                let (row, lease) = answer.map_err(AppendError::Unknown)?;
                outcome(row, lease)
            }
            Err(error) => client.append_failure(error),
        }
    }
}

/// Session settings that override the server's defaults: strict mode, UTC, and lock and
/// idle-transaction timeouts that match the append timeout.
fn session_setup(access: Access, statement: Duration, longest: Duration) -> String {
    let read_only = match access {
        Access::Write => "",
        Access::Read => ", READ ONLY",
    };
    let lock = statement.as_secs_f64().ceil().max(1.0);
    // Have the server cancel statements that the client has abandoned.
    let seconds = longest.as_secs_f64();
    let millis = longest.as_millis();
    format!(
        "SET NAMES utf8mb4; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED{read_only}; \
         SET SESSION time_zone = '+00:00', \
         sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION,PIPES_AS_CONCAT', autocommit = 1, \
         innodb_lock_wait_timeout = {lock}, lock_wait_timeout = {lock} \
         /*M!100300 , max_statement_time = {seconds}, idle_transaction_timeout = {lock} */ \
         /*!80000 , max_execution_time = {millis} */; {READ_ONLY}"
    )
}

/// Builds an append as one query that includes its `COMMIT`, so that the server never waits
/// for this client while blocking other writers.
///
/// The insert comes first. If its index is taken or being taken, it waits and fails. A
/// *separate* statement then reads the snapshot index, and under READ COMMITTED sees
/// concurrent commits. It takes no lock, so appends continue while a large snapshot is
/// written. If the index is invalid, the rows are deleted before the commit.
///
/// The fence is checked with a row lock, which serializes it with a takeover.
fn append_statement(first: u64, rows: &[Arc<[u8]>], fence: Option<&Fence>) -> String {
    let bytes: usize = rows.iter().map(|row| row.len() * 2 + 32).sum();
    let mut sql = String::with_capacity(bytes + 1536);
    sql.push_str("START TRANSACTION; INSERT INTO meta_log (idx, payload) VALUES ");
    for (index, payload) in (first..).zip(rows) {
        let comma = if index == first { "" } else { ", " };
        let payload = Syntax::Mariadb.encode(Literal::Bytes(payload));
        let _ = write!(sql, "{comma}({index}, {payload})");
    }
    let before = first - 1;
    let last = first + rows.len() as u64 - 1;
    let (check, is_current, description) = fence_check(fence);
    let suffix = Excerpt::Suffix.sql(Syntax::Mariadb, "predecessor.payload");
    // A missing snapshot counts as one at index 0. The check's result is saved as the
    // session's last insert id, so the server can skip the `DELETE` without a scan.
    let _ = write!(
        sql,
        "; {check}SELECT snapshot.applied_idx, {suffix}, \
         LAST_INSERT_ID(IFNULL(snapshot.applied_idx, 0) \
         BETWEEN IF(predecessor.idx IS NULL, {before}, 0) AND {before}), {is_current} \
         FROM meta_log own LEFT JOIN meta_log predecessor ON predecessor.idx = {before} \
         LEFT JOIN meta_snapshot snapshot ON snapshot.id = 0 WHERE own.idx = {first}; {description}\
         DELETE FROM meta_log WHERE idx BETWEEN {first} AND {last} \
         AND NOT (LAST_INSERT_ID() AND {is_current}); COMMIT"
    );
    sql
}

/// Like [`append_statement`], but the server chooses the index, and tries the next one when
/// it loses a race. The query returns whether it reached a verdict, the index of the first
/// row, the verdict and whether the fence held.
///
/// MySQL has no control flow outside stored programs, so the attempts are unrolled and the
/// last statement is chosen as text. A lost race raises no error, which would skip that
/// statement. Tables are read with `SELECT … INTO`, because `SET` would lock their rows.
///
/// The verdict is also evaluated beforehand, to skip a claim that would be undone: in InnoDB,
/// two writers that wait for such a row deadlock, and one must retry.
fn append_at_end_statement(bounds: &Bounds, rows: &[Arc<[u8]>], fence: Option<&Fence>) -> String {
    const ATTEMPT: &str = "INSERT IGNORE INTO meta_log (idx, payload) \
         SELECT @aedile_index, @aedile_row FROM DUAL WHERE NOT @aedile_done; \
         SET @aedile_index = @aedile_index + IF(@aedile_done OR ROW_COUNT() = 1, 0, 1), \
         @aedile_done = @aedile_done OR ROW_COUNT() = 1; ";
    let Claim { row, rest, offset } = Claim::new(Syntax::Mariadb, rows);
    let (check, is_current, description) = fence_check(fence);
    let allowed = format!("@aedile_done AND @aedile_verdict = {ALLOWED}");
    let mut sql = format!(
        "SET @aedile_row = {row}; START TRANSACTION; \
         SELECT {next} INTO @aedile_index; SELECT {verdict} INTO @aedile_verdict; \
         SELECT {next}, @aedile_verdict <> {ALLOWED} INTO @aedile_index, @aedile_done; {attempts}\
         SELECT IF(@aedile_verdict = {ALLOWED}, {verdict}, @aedile_verdict) INTO @aedile_verdict; ",
        next = next_index_sql(Syntax::Mariadb),
        attempts = ATTEMPT.repeat(CLAIMS),
        verdict = bounds.verdict_sql::<Mariadb>("@aedile_index", rows),
    );
    for (step, payload) in (1..).zip(rest) {
        let _ = write!(
            sql,
            "INSERT INTO meta_log (idx, payload) \
             SELECT @aedile_index + {step}, {payload} FROM DUAL WHERE {allowed}; "
        );
    }
    let _ = write!(
        sql,
        "{check}SELECT @aedile_done, CAST(@aedile_index + {offset} AS UNSIGNED), \
         CAST(@aedile_verdict AS SIGNED), {is_current}; {description}\
         SET @aedile_end = IF({allowed} AND {is_current}, 'COMMIT', 'ROLLBACK'); \
         PREPARE aedile_end FROM @aedile_end; EXECUTE aedile_end"
    );
    sql
}

/// Returns a statement that checks the fence, the variable that holds its result, and a
/// statement that describes the lease row.
fn fence_check(fence: Option<&Fence>) -> (String, &'static str, String) {
    let Some(fence) = fence else {
        return (String::new(), "1", String::new());
    };
    let text = |text: &str| Syntax::Mariadb.encode(Literal::HexText(text));
    let row = match &fence.name {
        None => "meta_lease WHERE id = 0".to_owned(),
        Some(name) => format!("aedile_lease WHERE name = {}", text(name)),
    };
    // A separate statement, because other reads in it would predate the lock wait.
    let check = format!(
        "SELECT EXISTS (SELECT 1 FROM {row} AND holder = {} AND epoch = {} \
         AND expires_at_ms >= {} LOCK IN SHARE MODE) INTO @aedile_stands; ",
        text(&fence.holder),
        to_column(fence.epoch),
        Mariadb::NOW,
    );
    let description = format!("SELECT {} FROM {row}; ", rows::LEASE_TEXT);
    (check, "@aedile_stands", description)
}

/// Runs a multi-statement transaction and rolls it back on error. Until then it locks the
/// conflicting row, which does not block appends after that row.
async fn run_or_roll_back(
    connection: &mut MySqlConnection,
    sql: String,
) -> Result<Vec<MySqlRow>, sqlx::Error> {
    let answer = sqlx::raw_sql(AssertSqlSafe(sql))
        .fetch_all(&mut *connection)
        .await;
    if let Err(sqlx::Error::Database(_)) = answer {
        sqlx::raw_sql("ROLLBACK").execute(connection).await?;
    }
    answer
}

/// Decodes an append's result row and its description of the lease row.
fn appended<T: for<'r> FromRow<'r, MySqlRow>>(
    rows: &[MySqlRow],
) -> Result<(T, String), sqlx::Error> {
    let row = rows.first().ok_or(sqlx::Error::RowNotFound)?;
    let lease = rows.get(1).map(|row| row.try_get(0)).transpose()?;
    Ok((
        T::from_row(row)?,
        lease.unwrap_or_else(|| rows::NO_LEASE.to_owned()),
    ))
}

#[async_trait]
impl Dialect for Mariadb {
    type Driver = sqlx::MySql;
    const BACKEND: Backend = Backend::Mariadb;
    const SYNTAX: Syntax = Syntax::Mariadb;
    const NOW: &'static str = mariadb::NOW_MS;
    const SERVER: &'static str =
        "CAST(CRC32(CONCAT_WS(' ', @@server_id, @@hostname, @@port)) AS SIGNED)";

    /// Two statements, because an upsert's affected-row count depends on client flags.
    const STORE_SNAPSHOT: &'static [&'static str] = &[
        "UPDATE meta_snapshot SET applied_idx = $1, payload = $2 \
         WHERE id = 0 AND applied_idx < $1 AND {server} = $3",
        "INSERT IGNORE INTO meta_snapshot (id, applied_idx, payload) \
         SELECT 0, $1, $2 FROM DUAL WHERE {server} = $3",
    ];

    fn location(&self) -> &Location {
        &self.location
    }

    fn client(&self) -> &Client<sqlx::MySql> {
        &self.client
    }

    fn changed(done: &MySqlQueryResult) -> u64 {
        done.rows_affected()
    }

    fn upsert(table: &str, columns: &[&str], values: &str) -> String {
        let columns = columns.join(", ");
        format!("REPLACE INTO {table} ({columns}) VALUES ({values})")
    }

    async fn columns(&self, table: &Table) -> Result<Vec<(String, String)>, LogError> {
        let client = &self.client;
        // Filter by constants only, or the server scans every table. It waits two lock timeouts for
        // a table that another client is creating, and then reports it as missing.
        let found: Vec<(String, String, String)> =
            run_idempotent!(client, client.timeouts.fetch, |connection| sqlx::query_as(
                "SELECT column_name, data_type, column_key FROM information_schema.columns \
                 WHERE table_schema = DATABASE() AND table_name = ? ORDER BY ordinal_position",
            )
            .bind(table.name)
            .fetch_all(connection))
            .map_err(client.fail("reading the schema"))?;
        let is_key = |key: &str| key == "PRI";
        let alone = found.iter().filter(|(.., key)| is_key(key)).count() == 1;
        let described = found.into_iter().map(|(name, kind, key)| {
            let mark = if alone && is_key(&key) { KEY_MARK } else { "" };
            (name, kind + mark)
        });
        Ok(described.collect())
    }

    async fn writable(&self) -> Result<(), LogError> {
        let client = &self.client;
        let read_only: bool = run_idempotent!(client, client.timeouts.small, |connection| {
            sqlx::query_scalar(READ_ONLY).fetch_one(connection)
        })
        .map_err(client.fail("checking write access"))?;
        if read_only {
            return Err(LogError::ReadOnly {
                url: client.url.clone(),
                reason: "the server has read_only set and may be a replica".to_owned(),
            });
        }
        // Needs the INSERT privilege but writes nothing. It names no column, because the
        // schema is validated later.
        const NOTHING: &str = "INSERT INTO meta_log SELECT * FROM meta_log WHERE 1 = 0";
        match run_idempotent!(client, client.timeouts.fetch, |connection| {
            sqlx::query(NOTHING).execute(connection)
        }) {
            Ok(_) => Ok(()),
            // Creating the table will test write access.
            Err(error) if fault::is_missing_table(&error) => Ok(()),
            // Another client may be creating it. The server checks privileges before it waits.
            Err(sqlx::Error::Database(error)) if fault::is_lock_timeout(&*error) => Ok(()),
            Err(error) => Err(client.fail("checking write access")(error)),
        }
    }

    async fn append_at(
        &self,
        first: u64,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let sql = append_statement(first, rows, fence);
        self.transact(
            sql,
            |(snapshot, before, is_valid, is_current), lease| match (is_valid, is_current) {
                (true, true) => rows::landed(first, (snapshot, before)),
                (true, false) => Ok(Append::FencedOut(lease)),
                (false, _) => Ok(Append::Conflict),
            },
        )
        .await
    }

    async fn append_at_end(
        &self,
        bounds: &Bounds,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let sql = append_at_end_statement(bounds, rows, fence);
        self.transact(sql, |(done, first, verdict, is_current), lease| {
            Ok(match (done, declined(verdict), is_current) {
                (false, ..) => Append::Conflict,
                (true, Some(outcome), _) => outcome,
                (true, None, false) => Append::FencedOut(lease),
                (true, None, true) => Append::Landed(first, None),
            })
        })
        .await
    }

    /// The server may drop the connection instead of reporting an oversized packet.
    async fn fits(&self, what: &'static str, bytes: usize) -> Result<(), LogError> {
        if bytes < ALWAYS_FITS_BYTES {
            return Ok(());
        }
        let client = &self.client;
        let limit: i64 = run_idempotent!(client, client.timeouts.small, |connection| {
            sqlx::query_scalar("SELECT CAST(@@max_allowed_packet AS SIGNED)").fetch_one(connection)
        })
        .map_err(client.fail("reading max_allowed_packet"))?;
        // Allow for statement and protocol overhead.
        if i64::try_from(bytes + 1024).is_ok_and(|bytes| bytes <= limit) {
            return Ok(());
        }
        // A session keeps the limit that it began with, even after an operator has raised it.
        client.pool.discard_all();
        Err(LogError::TooLarge {
            url: client.url.clone(),
            what,
            reason: format!("{bytes} bytes, and the limit is {limit}"),
        })
    }
}
