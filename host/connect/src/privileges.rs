//! Tests a role's privileges without changing anything.

use std::fmt;
use std::time::Duration;

use aedile_clock::SharedClock;
use sqlx::mysql::MySqlConnection;
use sqlx::postgres::PgConnection;
use sqlx::{
    AssertSqlSafe, ColumnIndex, Connection as _, Decode, Executor as _, Row, SqlSafeStr as _,
};

use crate::exposure::Catalog;
use crate::mariadb::error_number;
use crate::postgres::locate::within;
use crate::{DatabaseUrl, Literal, Syntax};

/// The time limit for connecting and for each test.
const LIMIT: Duration = Duration::from_secs(5);

/// A SQL privilege for a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Privilege {
    /// Create the table.
    Create,
    /// Read rows.
    Select,
    /// Add rows.
    Insert,
    /// Change rows.
    Update,
    /// Remove rows.
    Delete,
}

impl fmt::Display for Privilege {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_ascii_uppercase())
    }
}

/// A connection for testing privileges.
#[derive(Debug)]
pub struct Privileges {
    connection: Connection,
    clock: SharedClock,
}

#[derive(Debug)]
enum Connection {
    Postgres(PgConnection),
    Mariadb(MySqlConnection),
}

impl Privileges {
    /// Connect. Returns `None` for SQLite, which has no roles.
    ///
    /// # Errors
    /// The server cannot be reached or refuses the login.
    pub async fn connect(
        url: &DatabaseUrl,
        clock: &SharedClock,
    ) -> Result<Option<Self>, sqlx::Error> {
        let connection = match url {
            DatabaseUrl::Sqlite(_) => return Ok(None),
            DatabaseUrl::Postgres(url) => {
                let server = url.locate(clock, LIMIT).await?;
                Connection::Postgres(within(clock, LIMIT, server.connect()).await?)
            }
            DatabaseUrl::Mariadb(server) => {
                let mut connection = within(clock, LIMIT, server.connect()).await?;
                within(clock, LIMIT, connection.execute("SET NAMES utf8mb4")).await?;
                Connection::Mariadb(connection)
            }
        };
        Ok(Some(Self {
            connection,
            clock: clock.clone(),
        }))
    }

    /// Whether the role has the privilege, or would have it after creating the table.
    ///
    /// # Errors
    /// The server gave no conclusive answer.
    pub async fn has(&mut self, privilege: Privilege, table: &str) -> Result<bool, sqlx::Error> {
        match &mut self.connection {
            Connection::Postgres(connection) => {
                within(&self.clock, LIMIT, postgres(connection, privilege, table)).await
            }
            Connection::Mariadb(connection) => {
                within(&self.clock, LIMIT, mariadb(connection, privilege, table)).await
            }
        }
    }

    /// Whether the role may run anonymous procedural blocks. Only PostgreSQL restricts them.
    ///
    /// # Errors
    /// The server gave no conclusive answer.
    pub async fn may_run_blocks(&mut self) -> Result<bool, sqlx::Error> {
        const SQL: &str = "SELECT EXISTS (SELECT 1 FROM pg_language \
            WHERE lanname = 'plpgsql' AND has_language_privilege(oid, 'USAGE'))";
        let Connection::Postgres(connection) = &mut self.connection else {
            return Ok(true);
        };
        let row = sqlx::raw_sql(SQL).fetch_one(connection);
        within(&self.clock, LIMIT, row).await?.try_get(0)
    }

    /// Close the connection.
    ///
    /// # Errors
    /// It was already broken.
    pub async fn close(self) -> Result<(), sqlx::Error> {
        match self.connection {
            Connection::Postgres(connection) => {
                within(&self.clock, LIMIT, connection.close()).await
            }
            Connection::Mariadb(connection) => within(&self.clock, LIMIT, connection.close()).await,
        }
    }
}

impl Catalog for Privileges {
    type Error = sqlx::Error;

    fn syntax(&self) -> Syntax {
        match self.connection {
            Connection::Postgres(_) => Syntax::Postgres,
            Connection::Mariadb(_) => Syntax::Mariadb,
        }
    }

    async fn rows<const N: usize>(
        &mut self,
        query: String,
    ) -> Result<Vec<[String; N]>, sqlx::Error> {
        let query = AssertSqlSafe(query);
        match &mut self.connection {
            Connection::Postgres(connection) => {
                let rows = within(&self.clock, LIMIT, connection.fetch_all(query)).await?;
                rows.iter().map(texts).collect()
            }
            Connection::Mariadb(connection) => {
                let rows = within(&self.clock, LIMIT, connection.fetch_all(query)).await?;
                rows.iter().map(texts).collect()
            }
        }
    }
}

fn texts<R: Row, const N: usize>(row: &R) -> Result<[String; N], sqlx::Error>
where
    usize: ColumnIndex<R>,
    String: for<'r> Decode<'r, R::Database>,
{
    let mut texts = [const { String::new() }; N];
    for (column, text) in texts.iter_mut().enumerate() {
        *text = row.try_get_unchecked(column)?;
    }
    Ok(texts)
}

async fn postgres(
    connection: &mut PgConnection,
    privilege: Privilege,
    table: &str,
) -> Result<bool, sqlx::Error> {
    let table = format!(
        "to_regclass({})::oid",
        Syntax::Postgres.encode(Literal::Text(table))
    );
    // A role owns the tables that it creates, so a missing table counts as granted.
    let test = match privilege {
        Privilege::Create => "has_schema_privilege(current_schema(), 'CREATE') IS TRUE".to_owned(),
        Privilege::Delete => format!("has_table_privilege({table}, 'DELETE') IS NOT FALSE"),
        _ => format!("has_any_column_privilege({table}, '{privilege}') IS NOT FALSE"),
    };
    sqlx::raw_sql(AssertSqlSafe(format!("SELECT {test}")))
        .fetch_one(connection)
        .await?
        .try_get(0)
}

/// Preparing a statement checks privileges, including those from roles, before it resolves
/// tables and columns. The statement is never executed.
async fn mariadb(
    connection: &mut MySqlConnection,
    privilege: Privilege,
    table: &str,
) -> Result<bool, sqlx::Error> {
    const UNKNOWN_COLUMN: u16 = 1054;
    const UNKNOWN_TABLE: u16 = 1146;
    const DATABASE_DENIED: u16 = 1044;
    const TABLE_DENIED: u16 = 1142;
    let table = format!("`{}`", table.replace('`', "``"));
    let sql = match privilege {
        Privilege::Create => format!("CREATE TABLE IF NOT EXISTS {table} (unused INT)"),
        Privilege::Select => format!("SELECT 1 FROM {table}"),
        Privilege::Insert => format!("INSERT INTO {table} (unused) VALUES (0)"),
        Privilege::Update => format!("UPDATE {table} SET unused = 0 WHERE FALSE"),
        Privilege::Delete => format!("DELETE FROM {table} WHERE FALSE"),
    };
    let Err(error) = connection.prepare(AssertSqlSafe(sql).into_sql_str()).await else {
        return Ok(true);
    };
    match error.as_database_error().and_then(error_number) {
        Some(UNKNOWN_COLUMN | UNKNOWN_TABLE) => Ok(true),
        Some(DATABASE_DENIED | TABLE_DENIED) => Ok(false),
        _ => Err(error),
    }
}
