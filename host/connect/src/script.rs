//! Runs a fixed script on a SQLite file.

use std::path::Path;

use sqlx::{ConnectOptions as _, Connection as _};

/// Runs the statements on the file, which is created if it is missing.
///
/// # Errors
/// The file cannot be written, or a statement fails.
pub async fn run_sqlite_script(path: &Path, script: &'static str) -> Result<(), sqlx::Error> {
    let mut connection = crate::sqlite::writable(path).connect().await?;
    let executed = sqlx::raw_sql(script).execute(&mut connection).await;
    executed.and(connection.close().await)
}
