//! Keeps plugins away from the cluster's own metadata.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use aedile_clock::SharedClock;
use aedile_connect::{DatabaseUrl, MysqlServer, PostgresUrl};

use crate::driver::postgres::Postgres;
use crate::driver::{CONNECT_TIMEOUT, Connection, KEY_TABLE};
use crate::rules::Kind;
use crate::{Dialect, Error, ErrorKind, Options, Statement, Value};

/// Where the cluster keeps its metadata.
#[derive(Clone, Debug)]
pub struct Metadata {
    url: Option<DatabaseUrl>,
    location: Arc<OnceLock<Location>>,
}

/// Identifies metadata in PostgreSQL, which many host names and poolers can lead to.
#[derive(Debug)]
struct Location {
    /// Shared by a primary and its standbys; `None` if the login may not read it.
    system: Option<Value>,
    /// The database, schema and login.
    names: Vec<Value>,
}

impl Metadata {
    /// The metadata at this address.
    pub fn at(url: DatabaseUrl) -> Self {
        Self {
            url: Some(url),
            location: Arc::default(),
        }
    }

    /// Metadata that no SQL can reach, such as that of a plugin test.
    pub fn in_memory() -> Self {
        Self {
            url: None,
            location: Arc::default(),
        }
    }

    /// Refuses the metadata's file under any name. It must not even be opened: closing it would
    /// release this process's locks on it.
    pub(crate) async fn check_file(&self, path: &Path) -> Result<(), Error> {
        let Some(DatabaseUrl::Sqlite(own)) = &self.url else {
            return Ok(());
        };
        let (Some(target), Ok(own)) = (file_id(path).await, tokio::fs::canonicalize(own).await)
        else {
            return Ok(());
        };
        for suffix in ["", "-wal", "-shm"] {
            let mut file = own.clone().into_os_string();
            file.push(suffix);
            if file_id(file.as_ref()).await == Some(target) {
                let message = "this file holds the cluster's metadata, which jobs can never \
                               open; keep the application's tables in another file";
                return Err(Error::new(ErrorKind::Denied, message));
            }
        }
        Ok(())
    }

    /// Refuses a login that can write the metadata.
    pub(crate) async fn check_login(
        &self,
        connection: &mut dyn Connection,
        clock: &SharedClock,
    ) -> Result<(), Error> {
        let (can_write, create_login) = match (&self.url, connection.server().dialect) {
            (Some(DatabaseUrl::Postgres(url)), Dialect::Postgres) => (
                can_write_postgres(connection, self.locate(url, clock).await?).await?,
                "CREATE ROLE jobs LOGIN PASSWORD '…'",
            ),
            (Some(DatabaseUrl::Mariadb(server)), Dialect::Mysql) => (
                can_write_mysql(connection, server).await?,
                "CREATE USER jobs IDENTIFIED BY '…'",
            ),
            _ => return Ok(()),
        };
        if !can_write {
            return Ok(());
        }
        let message = format!(
            "the login {} can write this cluster's metadata, so its jobs would be \
             administrators. Set `trusted = true` in the entry, or create a narrower login: \
             {create_login}; GRANT SELECT, INSERT, UPDATE, DELETE ON your_table TO jobs;",
            connection.server().login
        );
        Err(Error::new(ErrorKind::Denied, message))
    }

    async fn locate(&self, url: &PostgresUrl, clock: &SharedClock) -> Result<&Location, Error> {
        const NAMES: &str = "SELECT current_database(), (SELECT nspname FROM pg_namespace n \
            JOIN pg_class c ON relnamespace = n.oid WHERE c.oid = to_regclass('meta_log')), \
            current_user";
        if let Some(location) = self.location.get() {
            return Ok(location);
        }
        let ask = async {
            let host = url.locate(clock, CONNECT_TIMEOUT).await;
            let host = host.map_err(Error::connection)?;
            let mut own = Postgres::open(&host, None, &Options::default(), CONNECT_TIMEOUT).await?;
            let system = system_identifier(&mut own).await?;
            let names = own.run_own(&Statement::plain(NAMES), Kind::Read).await?;
            let names = names.rows.concat();
            Box::new(own).close().await;
            Ok(Location { system, names })
        };
        let location = ask.await.map_err(|error: Error| {
            let note = "the metadata's server is needed to check this login";
            error.with_kind(ErrorKind::Unavailable).with_note(note)
        })?;
        Ok(self.location.get_or_init(|| location))
    }
}

async fn file_id(path: &Path) -> Option<(u64, u64)> {
    let file = tokio::fs::metadata(path).await.ok()?;
    Some((file.dev(), file.ino()))
}

/// The condition that this column names a table of the metadata.
fn is_metadata_table(column: &str) -> String {
    format!(
        "({column} IN ('meta_log', 'meta_snapshot', 'meta_lease') \
         OR (LEFT({column}, 7) = 'aedile_' AND {column} <> '{KEY_TABLE}'))"
    )
}

async fn system_identifier(connection: &mut dyn Connection) -> Result<Option<Value>, Error> {
    let query = Statement::plain("SELECT system_identifier FROM pg_catalog.pg_control_system()");
    match connection.run_own(&query, Kind::Read).await {
        Ok(rows) => Ok(rows.field(0).cloned()),
        Err(error) if error.kind.is_temporary() => Err(error),
        Err(_) => Ok(None),
    }
}

/// Considers every role that the login can assume. Before version 16, `CREATEROLE` can join any.
async fn can_write_postgres(
    connection: &mut dyn Connection,
    metadata: &Location,
) -> Result<bool, Error> {
    if let (Some(target), Some(own)) = (&system_identifier(connection).await?, &metadata.system)
        && target != own
    {
        return Ok(false);
    }
    let text = format!(
        "SELECT 1 FROM pg_catalog.pg_roles r, pg_catalog.pg_database d \
         WHERE datname = $1 AND pg_catalog.pg_has_role(session_user, r.oid, 'MEMBER') AND (\
           rolsuper \
           OR rolname IN ($3, 'pg_execute_server_program', 'pg_write_server_files') \
           OR (rolcreaterole AND current_setting('server_version_num')::int < 160000) \
           OR CASE WHEN datname <> current_database() THEN datdba = r.oid ELSE EXISTS (\
             SELECT 1 FROM pg_catalog.pg_class c \
             JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace \
             WHERE nspname = coalesce($2, nspname) AND relkind IN ('r', 'p') AND {} AND (\
               r.oid IN (relowner, nspowner) \
               OR pg_catalog.has_table_privilege(r.oid, c.oid, 'DELETE, TRUNCATE, TRIGGER') \
               OR pg_catalog.has_any_column_privilege(r.oid, c.oid, 'INSERT, UPDATE'))) END) \
         LIMIT 1",
        is_metadata_table("relname")
    );
    let query = Statement::new(text, metadata.names.clone());
    let roles = connection.run_own(&query, Kind::Read).await?;
    Ok(!roles.rows.is_empty())
}

/// Goes by the name of the metadata's database, which a replica shares. The catalog lists only the
/// tables on which the login has some privilege.
async fn can_write_mysql(
    connection: &mut dyn Connection,
    server: &MysqlServer,
) -> Result<bool, Error> {
    let database = server.address().get_database().unwrap_or_default();
    let list = |catalog: &str, condition: &str| {
        let text = format!(
            "SELECT CAST(table_name AS CHAR) FROM information_schema.{catalog} \
             WHERE table_schema = ? AND {} AND ({condition})",
            is_metadata_table("table_name")
        );
        Statement::new(text, vec![database.into()])
    };
    let tables = connection
        .run_own(&list("tables", "TRUE"), Kind::Read)
        .await?;
    if tables.rows.is_empty() {
        return Ok(false);
    }
    for table in tables.rows.iter().flatten().filter_map(Value::as_str) {
        let table = [database, table].map(|name| Dialect::Mysql.quote(name));
        let delete = Statement::plain(format!("DELETE FROM {}", table.join(".")));
        match connection.prepare(&delete, Kind::Write).await {
            Ok(_) => return Ok(true),
            Err(error) if error.kind == ErrorKind::Denied => {}
            Err(error) => return Err(error),
        }
    }
    let writable = list(
        "columns",
        "privileges LIKE '%insert%' OR privileges LIKE '%update%'",
    );
    // Preparing does not check the privileges for DDL.
    let alterable = Statement::new(
        format!(
            "SELECT 1 FROM (\
               SELECT grantee, privilege_type FROM information_schema.user_privileges UNION ALL \
               SELECT grantee, privilege_type FROM information_schema.schema_privileges \
                 WHERE ? LIKE table_schema UNION ALL \
               SELECT grantee, privilege_type FROM information_schema.table_privileges \
                 WHERE table_schema = ? AND {}) granted \
             WHERE privilege_type IN ('DROP', 'ALTER', 'TRIGGER') \
               AND REPLACE(grantee, '''', '') = CURRENT_USER()",
            is_metadata_table("table_name")
        ),
        vec![database.into(); 2],
    );
    for query in [writable, alterable] {
        if !connection
            .run_own(&query, Kind::Read)
            .await?
            .rows
            .is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}
