//! A direct database connection that behaves like a non-Aedile node: it uses PicoMQ's
//! statements, each in its own transaction.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_state::{Command, Outcome, State, codec};
use sqlx::error::UnexpectedNullError;
use sqlx::mysql::MySqlConnectOptions;
use sqlx::postgres::PgConnectOptions;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode};
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, MySqlConnection, PgConnection,
    SqliteConnection,
};

/// A direct database connection.
#[derive(Debug)]
pub enum Raw {
    /// A connection to a SQLite file, which is created if missing.
    Sqlite(SqliteConnection),
    /// A PostgreSQL connection.
    Postgres(PgConnection),
    /// A MariaDB connection.
    Mariadb(MySqlConnection),
}

/// Evaluates the same expression for any connection type.
macro_rules! either {
    ($raw:expr, $connection:ident => $body:expr) => {
        match $raw {
            Raw::Sqlite($connection) => $body,
            Raw::Postgres($connection) => $body,
            Raw::Mariadb($connection) => $body,
        }
    };
}

/// Rejects NULLs. For a non-optional type, the SQLite driver would return 0 or an empty string,
/// whereas the PostgreSQL driver fails.
fn whole<T>(column: Vec<Option<T>>) -> Result<Vec<T>, sqlx::Error> {
    column
        .into_iter()
        .map(|value| value.ok_or_else(|| sqlx::Error::Decode(UnexpectedNullError.into())))
        .collect()
}

/// PicoMQ's tables and its seeded lease row.
const SQLITE_TABLES: &str = "\
    CREATE TABLE IF NOT EXISTS meta_log (idx INTEGER PRIMARY KEY, payload BLOB NOT NULL); \
    CREATE TABLE IF NOT EXISTS meta_snapshot (id INTEGER PRIMARY KEY, \
      applied_idx INTEGER NOT NULL, payload BLOB NOT NULL); \
    CREATE TABLE IF NOT EXISTS meta_lease (id INTEGER PRIMARY KEY, holder TEXT NOT NULL, \
      epoch INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL); \
    INSERT INTO meta_lease (id, holder, epoch, expires_at_ms) VALUES (0, '', 0, 0) \
      ON CONFLICT (id) DO NOTHING";
const POSTGRES_TABLES: &str = "\
    CREATE TABLE IF NOT EXISTS meta_log (idx BIGINT PRIMARY KEY, payload BYTEA NOT NULL); \
    CREATE TABLE IF NOT EXISTS meta_snapshot (id BIGINT PRIMARY KEY, \
      applied_idx BIGINT NOT NULL, payload BYTEA NOT NULL); \
    CREATE TABLE IF NOT EXISTS meta_lease (id BIGINT PRIMARY KEY, holder TEXT NOT NULL, \
      epoch BIGINT NOT NULL, expires_at_ms BIGINT NOT NULL); \
    INSERT INTO meta_lease (id, holder, epoch, expires_at_ms) VALUES (0, '', 0, 0) \
      ON CONFLICT (id) DO NOTHING";
/// Aedile's MariaDB schema. PicoMQ does not have one.
const MARIADB_TABLES: &str = "\
    CREATE TABLE IF NOT EXISTS meta_log (idx BIGINT PRIMARY KEY, payload LONGBLOB NOT NULL) \
      ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin; \
    CREATE TABLE IF NOT EXISTS meta_snapshot (id BIGINT PRIMARY KEY, \
      applied_idx BIGINT NOT NULL, payload LONGBLOB NOT NULL) \
      ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin; \
    CREATE TABLE IF NOT EXISTS meta_lease (id BIGINT PRIMARY KEY, holder LONGTEXT NOT NULL, \
      epoch BIGINT NOT NULL, expires_at_ms BIGINT NOT NULL) \
      ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_nopad_bin; \
    INSERT IGNORE INTO meta_lease (id, holder, epoch, expires_at_ms) VALUES (0, '', 0, 0)";

impl Raw {
    /// Connects to a URL in `--meta-url` format.
    ///
    /// # Errors
    /// The connection fails.
    pub async fn connect(url: &str) -> Result<Self, sqlx::Error> {
        if url.starts_with("sqlite:") {
            let options = SqliteConnectOptions::from_str(url)?
                .create_if_missing(true)
                .journal_mode(SqliteJournalMode::Wal);
            return Ok(Self::Sqlite(options.connect().await?));
        }
        if url.starts_with("mariadb:") || url.starts_with("mysql:") {
            let options = MySqlConnectOptions::from_str(url)?;
            return Ok(Self::Mariadb(options.connect().await?));
        }
        // A pooler rejects startup parameters that it does not know.
        let options = PgConnectOptions::from_str(url)?.extra_float_digits(None);
        // Other tests share the server, so it may briefly be at its connection limit.
        let clock: SharedClock = Arc::new(SystemClock);
        let mut left = 200;
        loop {
            match options.connect().await {
                Err(sqlx::Error::Database(error))
                    if left > 0 && error.code().as_deref() == Some("53300") =>
                {
                    left -= 1;
                    clock.sleep(Duration::from_millis(50)).await;
                }
                other => return Ok(Self::Postgres(other?)),
            }
        }
    }

    /// Creates PicoMQ's tables, as a starting PicoMQ node does.
    ///
    /// # Errors
    /// Returns any database error, as do the other methods.
    pub async fn make_tables(&mut self) -> Result<(), sqlx::Error> {
        match self {
            Self::Sqlite(_) => self.run(SQLITE_TABLES).await,
            Self::Postgres(_) => self.run(POSTGRES_TABLES).await,
            Self::Mariadb(_) => self.run(MARIADB_TABLES).await,
        }
    }

    /// Converts placeholders to the driver's syntax. They must appear in numerical order.
    fn numbered(&self, sql: &str) -> AssertSqlSafe<String> {
        AssertSqlSafe(match self {
            Self::Sqlite(_) | Self::Postgres(_) => sql.to_owned(),
            Self::Mariadb(_) => sql.replace("$1", "?").replace("$2", "?"),
        })
    }

    /// The names of the existing tables.
    pub async fn tables(&mut self) -> Result<Vec<String>, sqlx::Error> {
        let sql = match self {
            Self::Sqlite(_) => "SELECT name FROM sqlite_master WHERE type = 'table'",
            Self::Postgres(_) => {
                "SELECT tablename::text FROM pg_tables WHERE schemaname = 'public'"
            }
            Self::Mariadb(_) => {
                "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE()"
            }
        };
        self.texts(sql).await
    }

    /// Executes SQL statements verbatim.
    pub async fn run(&mut self, sql: &str) -> Result<(), sqlx::Error> {
        let sql = AssertSqlSafe(sql.to_owned());
        either!(self, connection => {
            sqlx::raw_sql(sql).execute(connection).await?;
            Ok(())
        })
    }

    /// The first column of every row, as integers; a NULL is an error.
    pub async fn integers(&mut self, sql: &str) -> Result<Vec<i64>, sqlx::Error> {
        let sql = AssertSqlSafe(sql.to_owned());
        whole(either!(self, connection => sqlx::query_scalar(sql).fetch_all(connection).await)?)
    }

    /// The first column of every row, as texts; a NULL is an error.
    pub async fn texts(&mut self, sql: &str) -> Result<Vec<String>, sqlx::Error> {
        let sql = AssertSqlSafe(sql.to_owned());
        whole(either!(self, connection => sqlx::query_scalar(sql).fetch_all(connection).await)?)
    }

    /// Appends a row with a plain insert, as PicoMQ does. Returns `false` if the index is
    /// taken.
    pub async fn append(&mut self, index: i64, payload: &[u8]) -> Result<bool, sqlx::Error> {
        let sql = self.numbered("INSERT INTO meta_log (idx, payload) VALUES ($1, $2)");
        let done = either!(self, connection => sqlx::query(sql)
            .bind(index)
            .bind(payload)
            .execute(connection)
            .await
            .map(drop));
        match done {
            Ok(()) => Ok(true),
            Err(sqlx::Error::Database(error)) if error.is_unique_violation() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Appends commands at the end of the log and returns the row's index.
    pub async fn append_next(&mut self, commands: &[Command]) -> Result<i64, sqlx::Error> {
        let payload = codec::encode_batch(commands);
        loop {
            let index = self.last().await? + 1;
            if self.append(index, &payload).await? {
                return Ok(index);
            }
        }
    }

    /// The highest index in the log or the snapshot.
    pub async fn last(&mut self) -> Result<i64, sqlx::Error> {
        let found = self
            .integers(
                "SELECT coalesce(max(i), 0) FROM (SELECT max(idx) AS i FROM meta_log \
                 UNION ALL SELECT max(applied_idx) FROM meta_snapshot) AS ends",
            )
            .await?;
        Ok(found.first().copied().unwrap_or(0))
    }

    /// Index of the snapshot; 0 if there is none.
    pub async fn snapshot_index(&mut self) -> Result<i64, sqlx::Error> {
        let found = self
            .integers("SELECT applied_idx FROM meta_snapshot WHERE id = 0")
            .await?;
        Ok(found.first().copied().unwrap_or(0))
    }

    /// Stores a snapshot if it is newer, as PicoMQ does. Returns whether it was stored.
    pub async fn store_snapshot(
        &mut self,
        index: i64,
        payload: &[u8],
    ) -> Result<bool, sqlx::Error> {
        const SQL: &str = "INSERT INTO meta_snapshot (id, applied_idx, payload) VALUES (0, $1, $2) \
             ON CONFLICT (id) DO UPDATE SET applied_idx = excluded.applied_idx, \
             payload = excluded.payload WHERE meta_snapshot.applied_idx < excluded.applied_idx";
        if let Self::Mariadb(connection) = self {
            // Stop at the first statement that changes a row.
            for sql in [
                format!(
                    "UPDATE meta_snapshot SET applied_idx = ?, payload = ? \
                     WHERE id = 0 AND applied_idx < {index}"
                ),
                "INSERT IGNORE INTO meta_snapshot (id, applied_idx, payload) VALUES (0, ?, ?)"
                    .to_owned(),
            ] {
                let query = sqlx::query(AssertSqlSafe(sql)).bind(index).bind(payload);
                if query.execute(&mut *connection).await?.rows_affected() > 0 {
                    return Ok(true);
                }
            }
            return Ok(false);
        }
        either!(self, connection => {
            let done = sqlx::query(SQL).bind(index).bind(payload).execute(connection).await?;
            Ok(done.rows_affected() > 0)
        })
    }

    /// Deletes every row up to and including `index`, as PicoMQ does.
    pub async fn truncate(&mut self, index: i64) -> Result<(), sqlx::Error> {
        self.run(&format!("DELETE FROM meta_log WHERE idx <= {index}"))
            .await
    }

    /// The rows after `index`, regardless of the snapshot.
    pub async fn rows_after(&mut self, index: i64) -> Result<Vec<(i64, Vec<u8>)>, sqlx::Error> {
        let sql = self.numbered("SELECT idx, payload FROM meta_log WHERE idx > $1 ORDER BY idx");
        either!(self, connection => sqlx::query_as(sql).bind(index).fetch_all(connection).await)
    }

    /// Reads the snapshot and the rows after it in one statement.
    pub async fn read(&mut self) -> Result<Replay, sqlx::Error> {
        const SQL: &str = "SELECT applied_idx, payload, 0 FROM meta_snapshot WHERE id = 0 \
             UNION ALL SELECT idx, payload, 1 FROM meta_log \
             WHERE idx > coalesce((SELECT applied_idx FROM meta_snapshot WHERE id = 0), 0) \
             ORDER BY 3, 1";
        let found: Vec<(i64, Vec<u8>, i32)> =
            either!(self, connection => sqlx::query_as(SQL).fetch_all(connection).await?);
        let mut replay = Replay::default();
        for (index, payload, kind) in found {
            match kind {
                0 => replay.snapshot = Some((index, payload)),
                _ => replay.rows.push((index, payload)),
            }
        }
        Ok(replay)
    }

    /// Closes the connection.
    pub async fn close(self) -> Result<(), sqlx::Error> {
        either!(self, connection => connection.close().await)
    }
}

/// Each row's index, with its commands and their outcomes.
pub type Answers = Vec<(i64, Vec<(Command, Outcome)>)>;

/// The contents of the log at one instant.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    /// The snapshot and its index.
    pub snapshot: Option<(i64, Vec<u8>)>,
    /// The rows after the snapshot.
    pub rows: Vec<(i64, Vec<u8>)>,
}

impl Replay {
    /// The last index.
    pub fn last(&self) -> i64 {
        let snapshot = self.snapshot.as_ref().map_or(0, |(index, _)| *index);
        self.rows.last().map_or(snapshot, |(index, _)| *index)
    }

    /// The first missing index, if the log has a gap.
    pub fn hole(&self) -> Option<i64> {
        let first = self.snapshot.as_ref().map_or(0, |(index, _)| *index) + 1;
        self.rows
            .iter()
            .zip(first..)
            .find(|((found, _), expected)| found != expected)
            .map(|(_, expected)| expected)
    }

    /// Replays the log as a new node would, without using the client under test. Returns the
    /// state and the outcomes of each row's commands.
    ///
    /// # Panics
    /// A row or the snapshot cannot be decoded, or a row is missing.
    pub fn state(&self) -> (State, Answers) {
        assert_eq!(self.hole(), None, "a row is missing");
        let mut state = match &self.snapshot {
            Some((_, payload)) => State::decode_snapshot(payload).expect("a snapshot"),
            None => State::new(),
        };
        let mut answers = Vec::with_capacity(self.rows.len());
        for (index, payload) in &self.rows {
            let commands = codec::decode_batch(payload).expect("a row");
            let outcomes = commands
                .into_iter()
                .map(|command| {
                    let outcome = state.apply(&command);
                    (command, outcome)
                })
                .collect();
            answers.push((*index, outcomes));
        }
        (state, answers)
    }
}

#[cfg(test)]
mod tests {
    use crate::databases::{Database, Kind};

    crate::for_each_database!(a_null_is_an_error);

    async fn a_null_is_an_error(kind: Kind) {
        let database = Database::create(kind).await.expect("a database");
        let mut raw = database.raw().await.expect("a connection");
        raw.make_tables().await.expect("tables");
        raw.integers("SELECT min(idx) FROM meta_log")
            .await
            .expect_err("no row, no least index");
        raw.texts("SELECT min(holder) FROM meta_lease WHERE id = 1")
            .await
            .expect_err("no row, no holder");
    }
}
