//! Measures a database's raw insert rate: sequential rows, each in its own transaction.

use std::time::Duration;

use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqliteSynchronous};
use sqlx::{Connection as _, MySqlConnection, PgConnection, SqliteConnection};

use crate::Context;

/// The payload of every row.
const PAYLOAD: &[u8] = &[7; 48];

/// Creates a table, times the inserts and closes the connection.
macro_rules! rows {
    ($context:ident, $connection:ident, $rows:ident, $create:literal, $insert:literal) => {{
        let mut connection = $connection;
        sqlx::query($create).execute(&mut connection).await?;
        let began = $context.now();
        for row in 0..$rows {
            sqlx::query($insert)
                .bind(row as i64)
                .bind(PAYLOAD)
                .execute(&mut connection)
                .await?;
        }
        let took = $context.since(began);
        connection.close().await?;
        Ok(took)
    }};
}

/// Inserts `rows` rows and returns the elapsed time.
pub(crate) async fn insert(context: &Context, url: &str, rows: usize) -> anyhow::Result<Duration> {
    if let Some(path) = url.strip_prefix("sqlite:") {
        let options = SqliteConnectOptions::new()
            .filename(path)
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .synchronous(SqliteSynchronous::Full);
        let connection = SqliteConnection::connect_with(&options).await?;
        return rows!(
            context,
            connection,
            rows,
            "CREATE TABLE raw_rows (idx INTEGER PRIMARY KEY, payload BLOB NOT NULL)",
            "INSERT INTO raw_rows VALUES (?1, ?2)"
        );
    }
    if url.starts_with("postgres") {
        let connection = PgConnection::connect(url).await?;
        return rows!(
            context,
            connection,
            rows,
            "CREATE TABLE raw_rows (idx BIGINT PRIMARY KEY, payload BYTEA NOT NULL)",
            "INSERT INTO raw_rows VALUES ($1, $2)"
        );
    }
    let connection = MySqlConnection::connect(url).await?;
    rows!(
        context,
        connection,
        rows,
        "CREATE TABLE raw_rows (idx BIGINT PRIMARY KEY, payload LONGBLOB NOT NULL)",
        "INSERT INTO raw_rows VALUES (?, ?)"
    )
}
