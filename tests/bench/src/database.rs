//! Creates metadata databases with a snapshot and no log rows.

use std::path::Path;

use aedile_clock::SharedClock;
use aedile_log::{Log, LogOptions, MetaUrl};
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection, SqliteJournalMode};
use sqlx::{Connection as _, PgConnection};

/// Index of the snapshot.
const INDEX: i64 = 1;

/// Creates a SQLite database with PicoMQ's schema and the given snapshot.
pub(crate) async fn with_snapshot(path: &Path, payload: &[u8]) -> anyhow::Result<MetaUrl> {
    let options = SqliteConnectOptions::new()
        .filename(path)
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal);
    let mut connection = SqliteConnection::connect_with(&options).await?;
    for statement in [
        "CREATE TABLE meta_log (idx INTEGER PRIMARY KEY, payload BLOB NOT NULL)",
        "CREATE TABLE meta_snapshot (id INTEGER PRIMARY KEY, applied_idx INTEGER NOT NULL, \
         payload BLOB NOT NULL)",
        "CREATE TABLE meta_lease (id INTEGER PRIMARY KEY, holder TEXT NOT NULL, \
         epoch INTEGER NOT NULL, expires_at_ms INTEGER NOT NULL)",
        "INSERT INTO meta_lease VALUES (0, '', 0, 0)",
    ] {
        sqlx::query(statement).execute(&mut connection).await?;
    }
    sqlx::query("INSERT INTO meta_snapshot VALUES (0, ?1, ?2)")
        .bind(INDEX)
        .bind(payload)
        .execute(&mut connection)
        .await?;
    connection.close().await?;
    Ok(MetaUrl::sqlite(path))
}

/// Puts a snapshot into a database on a PostgreSQL server.
pub(crate) async fn on_server(
    url: &str,
    payload: &[u8],
    clock: &SharedClock,
) -> anyhow::Result<MetaUrl> {
    let meta: MetaUrl = url.parse()?;
    // Opening the log creates the tables.
    let log = Log::open(&meta, LogOptions::default(), clock.clone()).await?;
    log.close().await;
    let mut connection = PgConnection::connect(url).await?;
    sqlx::query("INSERT INTO meta_snapshot (id, applied_idx, payload) VALUES (0, $1, $2)")
        .bind(INDEX)
        .bind(payload)
        .execute(&mut connection)
        .await?;
    connection.close().await?;
    Ok(meta)
}
