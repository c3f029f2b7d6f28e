//! The PostgreSQL backend.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_connect::{Literal, PostgresSession, PostgresUrl, Syntax, postgres_names};
use async_trait::async_trait;
use sqlx::postgres::{PgConnection, PgQueryResult, PgRow};
use sqlx::{AssertSqlSafe, Executor as _, FromRow, Row as _};

use super::common::{APPEND, Client, Dialect, encode_statement, fetch_rows};
use super::pool::{Pool, PoolerMode, ReadOnlyServer, Session, run_idempotent, run_once};
use super::position::{ALLOWED, Claim, declined, next_index_sql};
use super::statement::Value;
use super::{Access, Append, AppendError, Bounds, Location, Timeouts, fault, rows, to_column};
use crate::excerpt::Excerpt;
use crate::schema::Table;
use crate::url::Backend;
use crate::{Fence, LogError, LogOptions, MetaUrl};

/// Division by zero, raised when an append's index or fence is invalid. A custom code would need
/// a PL/pgSQL block, which the server would compile for every append.
const CHECK_FAILED: &str = "22012";

/// Raised by the check of an append whose fence does not hold.
const FENCED_OUT: &str = "AE002";

/// Raised and caught within an append, to undo its claim.
const DECLINED: &str = "AE003";

/// How many times one request tries to claim the next index.
const CLAIMS: usize = 64;

/// Logged once when a connection pooler is detected.
const POOLED: &str = "connection pooler detected; using the simple query protocol. Transaction \
    pooling drops notifications, so a released lease is detected by polling, \
    within a quarter of its TTL";

const DROPPED: &str = "a connection pooler drops the URL's `options` or schema";

/// A PostgreSQL server, possibly behind a pooler.
pub(super) struct Postgres {
    location: Location,
    client: Client<sqlx::Postgres>,
    append_timeout: Duration,
}

impl Postgres {
    pub(super) async fn connect(
        url: &MetaUrl,
        access: Access,
        options: &LogOptions,
        clock: &SharedClock,
    ) -> Result<Self, LogError> {
        let shown = url.to_string();
        let timeouts = Timeouts::of(options);
        let statement = options.statement_timeout.as_millis();
        // Have the server cancel statements that the client has abandoned. Appends set a
        // shorter timeout.
        let longest = timeouts.snapshot.as_millis();
        let mut settings = vec![
            ("aedile.session", "own".to_owned()),
            // Simple queries return text, and the driver decodes only this format.
            ("bytea_output", "hex".to_owned()),
            ("default_transaction_isolation", "read committed".to_owned()),
            ("idle_in_transaction_session_timeout", statement.to_string()),
            ("statement_timeout", longest.to_string()),
        ];
        let (read_only, notice) = match access {
            Access::Write => {
                settings.push(("lock_timeout", statement.to_string()));
                ("", Some(POOLED))
            }
            Access::Read => {
                settings.push(("default_transaction_read_only", "on".to_owned()));
                (", READ ONLY", None)
            }
        };
        let server = url.postgres()?;
        let pool = pool(
            server.clone(),
            settings,
            clock,
            options.connect_timeout,
            &shown,
        );
        let located = server
            .locate(clock, options.connect_timeout / 2)
            .await
            .map_err(|error| refuse_pooled_options(pool.connect_error(error)))?;
        // A pooler must not silently drop the URL's options, which may select the schema.
        let pool = if located.options().is_some() {
            pool.after_connect(move |connection| Box::pin(own_session(connection, access)))
        } else {
            pool.after_connect(move |connection| Box::pin(session(connection, access)))
                .pooler_mode(PoolerMode {
                    settings: format!(
                        "SET TRANSACTION ISOLATION LEVEL READ COMMITTED{read_only}; \
                         SET LOCAL bytea_output = hex; \
                         SET LOCAL statement_timeout = {longest}; \
                         SET LOCAL lock_timeout = {statement}; "
                    ),
                    notice,
                })
        };
        // Connect eagerly, to report a wrong address immediately.
        pool.checkout()
            .await
            .map_err(refuse_pooled_options)?
            .release();
        let mut store = Self {
            location: Location::default(),
            client: Client {
                pool,
                timeouts,
                url: shown,
            },
            append_timeout: options.statement_timeout,
        };
        let session = store.describe_session().await?;
        store.location = Location {
            addresses: postgres_names(server, &session),
            schema: Some(session.schema),
        };
        Ok(store)
    }

    async fn describe_session(&self) -> Result<PostgresSession, LogError> {
        const SQL: &str = "SELECT current_database()::text, coalesce((SELECT nspname \
             FROM pg_namespace n JOIN pg_class c ON relnamespace = n.oid \
             WHERE c.oid = to_regclass('meta_log')), current_schema(), '')::text, session_user::text";
        let client = &self.client;
        let found = run_idempotent!(client, client.timeouts.small, |connection| {
            sqlx::raw_sql(SQL).fetch_all(connection)
        });
        let session = found.and_then(|found| {
            let row = found.first().ok_or(sqlx::Error::RowNotFound)?;
            Ok(PostgresSession {
                database: row.try_get(0)?,
                schema: row.try_get(1)?,
                role: row.try_get(2)?,
            })
        });
        session.map_err(client.fail("reading the schema"))
    }

    /// Runs an append's query and passes its result row to `outcome`.
    async fn transact<T: for<'r> FromRow<'r, PgRow>>(
        &self,
        sql: String,
        outcome: impl FnOnce(T) -> Result<Append, AppendError>,
    ) -> Result<Append, AppendError> {
        let client = &self.client;
        let timeout_ms = self.append_timeout.as_millis();
        match run_once!(client, client.timeouts.append, |connection| {
            let settings = client.pool.settings().unwrap_or_default();
            let sql = format!("{settings}SET LOCAL statement_timeout = {timeout_ms}; {sql}");
            sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(connection)
        }) {
            Ok(answer) => {
                let row = answer.first().ok_or(sqlx::Error::RowNotFound);
                let row = row.and_then(T::from_row).map_err(client.fail(APPEND));
                outcome(row.map_err(AppendError::Unknown)?)
            }
            Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(CHECK_FAILED) => {
                Ok(Append::Conflict)
            }
            Err(sqlx::Error::Database(error)) if error.code().as_deref() == Some(FENCED_OUT) => {
                Ok(Append::FencedOut(error.message().to_owned()))
            }
            Err(error) => client.append_failure(error),
        }
    }
}

/// A pooler that rejects or drops the URL's settings is no outage, so a starting node must not wait.
fn refuse_pooled_options(error: LogError) -> LogError {
    match error {
        LogError::Unreachable { url, reason }
            if fault::is_pooler(&reason) || reason.ends_with(DROPPED) =>
        {
            LogError::Database {
                url,
                what: "connecting through a pooler",
                reason: format!(
                    "{reason}; connect directly, or remove the schema and `options` from the URL and \
                 set them for a role that only this cluster uses: ALTER ROLE … SET search_path = …"
                ),
            }
        }
        other => other,
    }
}

/// Connections to whichever host is the primary at the time. `settings` apply to sessions
/// that are not shared through a pooler.
fn pool(
    server: PostgresUrl,
    settings: Vec<(&'static str, String)>,
    clock: &SharedClock,
    limit: Duration,
    shown: &str,
) -> Pool<sqlx::Postgres> {
    let captured = (server, settings, clock.clone());
    Pool::new(
        Box::new(move |session| {
            let (server, settings, clock) = captured.clone();
            Box::pin(async move {
                let mut server = server.locate(&clock, limit / 2).await?;
                server.application_name = Some("aedile".to_owned());
                if session == Session::Own {
                    for (name, value) in settings {
                        server.add_option(name, &value);
                    }
                }
                server.connect().await
            })
        }),
        clock,
        limit,
        shown,
    )
}

/// Detects whether the session is shared: some poolers accept settings but drop them.
///
/// Also enables LZ4 compression on a dedicated session, if available. The default method
/// takes 10 ms for an 80 KB row, during which an append may block other writers.
async fn session(connection: &mut PgConnection, access: Access) -> Result<Session, sqlx::Error> {
    const SQL: &str = "SELECT own, \
         pg_is_in_recovery() OR current_setting('default_transaction_read_only')::bool, (SELECT set_config(name, 'lz4', false) FROM pg_settings \
         WHERE own AND name = 'default_toast_compression' AND 'lz4' = ANY (enumvals)) \
         FROM (SELECT current_setting('aedile.session', true) IS NOT DISTINCT FROM 'own' AS own) s";
    let row = sqlx::raw_sql(SQL).fetch_one(connection).await?;
    if access == Access::Write && row.try_get(1)? {
        return Err(ReadOnlyServer.into());
    }
    Ok(if row.try_get(0)? {
        Session::Own
    } else {
        Session::Shared
    })
}

/// Like [`session`], but fails if the session is shared.
async fn own_session(
    connection: &mut PgConnection,
    access: Access,
) -> Result<Session, sqlx::Error> {
    match session(connection, access).await? {
        Session::Own => Ok(Session::Own),
        Session::Shared => Err(sqlx::Error::Configuration(DROPPED.into())),
    }
}

/// Builds an append as one simple query: one round trip and one implicit transaction, which
/// is rolled back if a check raises an error.
///
/// The insert comes first. If its index is taken or being taken, it waits and fails. A
/// *separate* statement then reads the snapshot index, and under READ COMMITTED sees
/// concurrent commits; a condition inside the insert could miss a truncation. That
/// statement also returns the append's context, which saves a poll.
///
/// The fence is checked last, with a row lock that serializes it with a takeover. Without
/// the lock, a takeover could commit between the check and the append's commit. A fence that
/// does not hold counts as a conflict, and the next attempt reports it.
fn append_statement(first: u64, rows: &[Arc<[u8]>], fence: Option<&Fence>) -> String {
    let bytes: usize = rows.iter().map(|row| row.len() * 2 + 32).sum();
    let mut sql = String::with_capacity(bytes + 1024);
    sql.push_str("INSERT INTO meta_log (idx, payload) VALUES ");
    for (row, payload) in rows.iter().enumerate() {
        let comma = if row == 0 { "" } else { ", " };
        let _ = write!(
            sql,
            "{comma}({}, {})",
            first + row as u64,
            Syntax::Postgres.encode(Literal::Bytes(payload))
        );
    }
    let before = first - 1;
    let suffix = Excerpt::Suffix.sql(Syntax::Postgres, "payload");
    // A missing snapshot counts as one at index 0. `OFFSET` keeps the planner from copying the subqueries.
    let _ = write!(
        sql,
        "; SELECT snapshot, predecessor, 1 / (COALESCE(snapshot, 0) \
           BETWEEN CASE WHEN predecessor IS NULL THEN {before} ELSE 0 END AND {before})::int \
         FROM (SELECT (SELECT applied_idx FROM meta_snapshot WHERE id = 0) AS snapshot, \
           (SELECT {suffix} FROM meta_log WHERE idx = {before}) AS predecessor OFFSET 0) context"
    );
    if let Some(fence) = fence {
        let _ = write!(
            sql,
            "; SELECT 1 / count(*) FROM (SELECT {}) term",
            lock_term(fence)
        );
    }
    sql
}

/// Like [`append_statement`], but the server chooses the index, and tries the next one when
/// it loses a race. The query returns the index of the first row and the verdict, or nulls
/// if it lost every race.
///
/// An anonymous block needs no stored function, and passes its result on in a setting that
/// ends with the transaction, so it works for any role and through a pooler.
fn append_at_end_statement(bounds: &Bounds, rows: &[Arc<[u8]>], fence: Option<&Fence>) -> String {
    let Claim { row, rest, offset } = Claim::new(Syntax::Postgres, rows);
    let mut finish = String::new();
    for (step, payload) in (1..).zip(rest) {
        let _ = write!(
            finish,
            "INSERT INTO meta_log (idx, payload) VALUES (claimed + {step}, {payload}); "
        );
    }
    finish.extend(fence.map(fence_check));
    format!(
        "DO $append$ DECLARE claimed bigint; verdict bigint; BEGIN \
           BEGIN \
             FOR attempt IN 1..{CLAIMS} LOOP \
               INSERT INTO meta_log (idx, payload) VALUES ({next}, {row}) \
                 ON CONFLICT DO NOTHING RETURNING idx INTO claimed; \
               CONTINUE WHEN NOT FOUND; \
               SELECT {verdict} INTO verdict; \
               IF verdict <> {ALLOWED} THEN RAISE SQLSTATE '{DECLINED}'; END IF; \
               {finish} EXIT; \
             END LOOP; \
           EXCEPTION WHEN SQLSTATE '{DECLINED}' THEN NULL; END; \
           PERFORM set_config('aedile.append', ARRAY[claimed + {offset}, verdict]::text, true); \
         END $append$; \
         SELECT result[1], result[2] \
         FROM (SELECT current_setting('aedile.append')::bigint[] AS result) setting",
        next = next_index_sql(Syntax::Postgres),
        verdict = bounds.verdict_sql::<Postgres>("claimed", rows),
    )
}

/// Statements that raise an error unless the fence's term is current.
fn fence_check(fence: &Fence) -> String {
    format!(
        "PERFORM {}; IF NOT FOUND THEN RAISE EXCEPTION '%', coalesce((SELECT {} FROM {}), '{}') \
         USING ERRCODE = '{FENCED_OUT}'; END IF;",
        lock_term(fence),
        rows::LEASE_TEXT,
        lease_row(fence),
        rows::NO_LEASE,
    )
}

/// A query, without its first keyword, that locks and returns one row if the fence's term is current.
fn lock_term(fence: &Fence) -> String {
    format!(
        "1 FROM {} AND holder = {} AND epoch = {} AND expires_at_ms >= {} FOR SHARE",
        lease_row(fence),
        Syntax::Postgres.encode(Literal::HexText(&fence.holder)),
        to_column(fence.epoch),
        Postgres::NOW,
    )
}

fn lease_row(fence: &Fence) -> String {
    match &fence.name {
        None => "meta_lease WHERE id = 0".to_owned(),
        Some(name) => format!(
            "aedile_lease WHERE name = {}",
            Syntax::Postgres.encode(Literal::HexText(name))
        ),
    }
}

#[async_trait]
impl Dialect for Postgres {
    type Driver = sqlx::Postgres;
    const BACKEND: Backend = Backend::Postgres;
    const SYNTAX: Syntax = Syntax::Postgres;
    const NOW: &'static str = "(EXTRACT(EPOCH FROM clock_timestamp()) * 1000)::bigint";
    const SERVER: &'static str =
        "(EXTRACT(EPOCH FROM pg_postmaster_start_time()) * 1000000)::bigint";

    fn location(&self) -> &Location {
        &self.location
    }

    fn client(&self) -> &Client<sqlx::Postgres> {
        &self.client
    }

    fn changed(done: &PgQueryResult) -> u64 {
        done.rows_affected()
    }

    async fn columns(&self, table: &Table) -> Result<Vec<(String, String)>, LogError> {
        // Resolve the name through the search path, as other statements do.
        const SQL: &str = "SELECT a.attname::text, \
             format_type(a.atttypid, NULL) || CASE WHEN EXISTS \
             (SELECT 1 FROM pg_index i WHERE i.indrelid = a.attrelid AND i.indisunique \
             AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 \
             AND i.indkey[0] = a.attnum) THEN ' PRIMARY KEY' ELSE '' END FROM pg_attribute a \
             WHERE a.attrelid = to_regclass($1) AND a.attnum > 0 AND NOT a.attisdropped \
             ORDER BY a.attnum";
        let column = |row: &PgRow| Ok((row.try_get(0)?, row.try_get(1)?));
        fetch_rows!(self, small, SQL, &[Value::Text(table.name.to_owned())])
            .and_then(|found| found.iter().map(column).collect())
            .map_err(self.client.fail("reading the schema"))
    }

    async fn writable(&self) -> Result<(), LogError> {
        const SQL: &str = "SELECT pg_is_in_recovery(), \
             current_setting('default_transaction_read_only')::bool, \
             coalesce(has_table_privilege(to_regclass('meta_log')::oid, 'INSERT'), true)";
        let client = &self.client;
        let found = fetch_rows!(self, small, SQL, &[]).and_then(|found| {
            let row = found.first().ok_or(sqlx::Error::RowNotFound)?;
            Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?))
        });
        let (recovery, read_only, may) = found.map_err(client.fail("checking write access"))?;
        let reason = match (recovery, read_only, may) {
            (true, ..) => "it is a replica in recovery",
            (_, true, _) => "transactions are read-only by default",
            (.., false) => "the role may not insert into meta_log",
            _ => return Ok(()),
        };
        Err(LogError::ReadOnly {
            url: client.url.clone(),
            reason: reason.to_owned(),
        })
    }

    async fn append_at(
        &self,
        first: u64,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let sql = append_statement(first, rows, fence);
        self.transact(sql, |context| rows::landed(first, context))
            .await
    }

    async fn append_at_end(
        &self,
        bounds: &Bounds,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let sql = append_at_end_statement(bounds, rows, fence);
        self.transact(sql, |(first, verdict): (Option<i64>, Option<i64>)| {
            Ok(first
                .zip(verdict)
                .map_or(Append::Conflict, |(first, verdict)| {
                    declined(verdict).unwrap_or(Append::Landed(first.unsigned_abs(), None))
                }))
        })
        .await
    }
}
