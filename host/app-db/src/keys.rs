//! The table of keys. Its primary key lets only one of several transactions commit.

use std::time::Duration;

use aedile_connect::{Exposure, Writers, create_protected, other_roles};

use crate::driver::{Begin, Connection, KEY_TABLE, Server};
use crate::rules::Kind;
use crate::{Dialect, Error, ErrorKind, Key, Remark, Statement, Value};

const MAX_KEY_BYTES: usize = 512;
const MAX_RESULT_BYTES: usize = 16 << 10;

/// The most keys that one statement expires.
pub(crate) const EXPIRY_BATCH: usize = 1000;

pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    if (1..=MAX_KEY_BYTES).contains(&name.len()) && !name.contains('\0') {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "a key must have 1 to {MAX_KEY_BYTES} bytes and no NUL character"
    )))
}

pub(crate) fn check_result(result: &[u8]) -> Result<(), Error> {
    if result.len() <= MAX_RESULT_BYTES {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "the result of a keyed transaction has {} bytes, but at most {MAX_RESULT_BYTES} are stored",
        result.len()
    )))
}

/// Builds a statement whose parameters are added in the order of their placeholders.
struct Builder {
    dialect: Dialect,
    parameters: Vec<Value>,
}

impl Builder {
    fn new(server: &Server) -> Self {
        Self {
            dialect: server.dialect,
            parameters: Vec::new(),
        }
    }

    fn bind(&mut self, value: impl Into<Value>) -> String {
        self.parameters.push(value.into());
        self.dialect.placeholder(self.parameters.len())
    }

    fn list<'a>(&mut self, texts: impl IntoIterator<Item = &'a String>) -> String {
        let placeholders = texts.into_iter().map(|text| self.bind(text.as_str()));
        placeholders.collect::<Vec<_>>().join(", ")
    }

    fn finish(self, text: String) -> Statement {
        Statement::new(text, self.parameters)
    }
}

/// Stored keys have this form, so it must not change. A plugin's name has no slash.
fn owner(key: &Key) -> String {
    format!("{}/{}", key.scope.cluster, key.scope.plugin)
}

/// The primary key is one column. With several, PostgreSQL finds a key by scanning the other index.
fn id(key: &Key) -> String {
    format!("{}/{}", owner(key), key.name)
}

/// The database's time in Unix seconds.
fn now(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => "date_part('epoch', now())::bigint",
        Dialect::Mysql => "UNIX_TIMESTAMP()",
        Dialect::Sqlite => "unixepoch()",
    }
}

/// One statement, so that the table never lacks the index for expiry.
fn definition(server: &Server) -> String {
    let (text, bytes, options) = match server.dialect {
        Dialect::Postgres => ("TEXT COLLATE \"C\"", "BYTEA", ""),
        Dialect::Mysql => ("VARBINARY(1024)", "BLOB", " ENGINE = InnoDB"),
        Dialect::Sqlite => ("TEXT", "BLOB", " WITHOUT ROWID"),
    };
    // InnoDB would lock gaps to check a second unique index.
    let index = match server.dialect {
        Dialect::Mysql => "INDEX (owner, created_at)",
        Dialect::Postgres | Dialect::Sqlite => "UNIQUE (owner, created_at, id)",
    };
    format!(
        "CREATE TABLE IF NOT EXISTS {} (id {text} PRIMARY KEY, owner {text} NOT NULL, \
         run_id {text} NOT NULL, created_at BIGINT NOT NULL, result {bytes}, {index}){options}",
        server.key_table
    )
}

/// Default privileges must not let another role forge or remove a key.
fn creation(server: &Server) -> String {
    match server.dialect {
        Dialect::Postgres => create_protected(&definition(server), &server.key_table, Writers::All),
        Dialect::Mysql | Dialect::Sqlite => definition(server),
    }
}

/// Adds what an administrator must run to an error about the table.
fn explain(error: Error, server: &Server) -> Error {
    if error.kind.is_temporary() || server.dialect == Dialect::Sqlite {
        return error;
    }
    error.with_kind(ErrorKind::Denied).with_note(format_args!(
        "for keyed transactions, have an administrator run: {}; \
         GRANT SELECT, INSERT, UPDATE, DELETE ON {} TO {};",
        definition(server),
        server.key_table,
        server.login
    ))
}

fn is_missing(error: &Error) -> bool {
    error.has_sqlstate("42P01") || error.has_sqlstate("42S02")
}

/// Opens a transaction that holds the key, or returns the result of the one that committed it.
pub(crate) async fn claim(
    connection: &mut dyn Connection,
    key: &Key,
) -> Result<Option<Vec<u8>>, Error> {
    let claimed = match insert(connection, key).await {
        Err(error) if is_missing(&error) => {
            connection.rollback().await;
            let create = Statement::plain(creation(connection.server()));
            let created = connection.run_own(&create, Kind::Other).await;
            // Creation also fails if another session wins the race.
            match (insert(connection, key).await, created) {
                (Err(_), Err(cause)) => Err(cause),
                (claimed, _) => claimed,
            }
        }
        claimed => claimed,
    };
    claimed.map_err(|error| explain(error, connection.server()))
}

async fn insert(connection: &mut dyn Connection, key: &Key) -> Result<Option<Vec<u8>>, Error> {
    const DUPLICATE_ENTRY: u32 = 1062;
    let (server, scope) = (connection.server(), &key.scope);
    let mut sql = Builder::new(server);
    let text = format!(
        "INSERT INTO {} (id, owner, run_id, created_at) VALUES ({}, {}){}",
        server.key_table,
        sql.list([&id(key), &owner(key), &scope.run]),
        now(server.dialect),
        match server.dialect {
            // `INSERT IGNORE` would hide other errors too.
            Dialect::Mysql => "",
            Dialect::Postgres | Dialect::Sqlite => " ON CONFLICT DO NOTHING",
        }
    );
    connection.begin(Begin::Guarded).await?;
    match connection.run_own(&sql.finish(text), Kind::Write).await {
        Ok(inserted) if inserted.changed == 1 => Ok(None),
        Err(error) if error.code != Some(DUPLICATE_ENTRY) => Err(error),
        _ => read_result(connection, key).await.map(Some),
    }
}

async fn read_result(connection: &mut dyn Connection, key: &Key) -> Result<Vec<u8>, Error> {
    let server = connection.server();
    let mut sql = Builder::new(server);
    let id = sql.bind(Value::Text(id(key)));
    let text = format!("SELECT result FROM {} WHERE id = {id}", server.key_table);
    let stored = connection.run_own(&sql.finish(text), Kind::Read).await?;
    connection.rollback().await;
    match stored.field(0) {
        Some(Value::Bytes(result)) => Ok(result.clone()),
        Some(_) => Ok(Vec::new()),
        None => Err(Error::new(
            ErrorKind::Conflict,
            "the key was deleted while it was being read",
        )),
    }
}

/// Whether the run of `probe` has committed any key.
///
/// No query sees a commit that is still in progress, so `probe` is also claimed, which waits for a
/// transaction that holds it, and then released.
pub(crate) async fn has_committed(
    connection: &mut dyn Connection,
    probe: &Key,
) -> Result<bool, Error> {
    let server = connection.server();
    let mut sql = Builder::new(server);
    let text = format!(
        "SELECT id FROM {} WHERE owner = {} AND run_id = {} LIMIT 1",
        server.key_table,
        sql.bind(Value::Text(owner(probe))),
        sql.bind(probe.scope.run.as_str())
    );
    let found = match connection.run_own(&sql.finish(text), Kind::Read).await {
        Ok(found) if found.rows.is_empty() => insert(connection, probe)
            .await
            .map(|stored| stored.is_some()),
        found => found.map(|_| true),
    };
    connection.rollback().await;
    match found {
        // A job that has never used a key needs neither the table nor a right to it.
        Err(error) if is_missing(&error) || error.kind == ErrorKind::Denied => Ok(false),
        found => found,
    }
}

/// The statement that stores a transaction's result with its key.
pub(crate) fn store_result(server: &Server, key: &Key, result: Vec<u8>) -> Statement {
    let mut sql = Builder::new(server);
    let text = format!(
        "UPDATE {} SET result = {} WHERE id = {}",
        server.key_table,
        sql.bind(Value::Bytes(result)),
        sql.bind(Value::Text(id(key)))
    );
    sql.finish(text)
}

/// Deletes a batch of the plugin's expired keys, except for the one that it is about to use.
pub(crate) async fn expire(
    connection: &mut dyn Connection,
    next: &Key,
    retention: Duration,
) -> Result<(), Error> {
    let (server, scope) = (connection.server(), &next.scope);
    let table = &server.key_table;
    let mut sql = Builder::new(server);
    // Without the owner in the order, MariaDB would lock and sort all expired keys.
    let expired = format!(
        "FROM {table} WHERE owner = {} AND created_at < {} - {} AND id <> {} \
         AND run_id NOT IN ({}) ORDER BY owner, created_at LIMIT {EXPIRY_BATCH}",
        sql.bind(Value::Text(owner(next))),
        now(server.dialect),
        retention.as_secs().min(i32::MAX as u64),
        sql.bind(Value::Text(id(next))),
        sql.list(scope.resumable_runs.iter().chain([&scope.run])),
    );
    let text = match server.dialect {
        Dialect::Mysql => format!("DELETE {expired}"),
        Dialect::Postgres => {
            format!("DELETE FROM {table} WHERE id = ANY (ARRAY(SELECT id {expired}))")
        }
        Dialect::Sqlite => format!("DELETE FROM {table} WHERE id IN (SELECT id {expired})"),
    };
    match connection.run_own(&sql.finish(text), Kind::Write).await {
        Err(error) if !is_missing(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Checks, without writing, that the login can use the table or create it.
pub(crate) async fn check_access(connection: &mut dyn Connection) -> Result<Option<Remark>, Error> {
    let table = connection.server().key_table.clone();
    let mut checked = Ok(None);
    for text in [
        format!("INSERT INTO {table} (id) SELECT id FROM {table}"),
        format!("UPDATE {table} SET result = NULL"),
        format!("DELETE FROM {table}"),
    ] {
        checked = match connection
            .prepare(&Statement::plain(text), Kind::Write)
            .await
        {
            Ok(_) => continue,
            Err(error) if is_missing(&error) => {
                let creation = check_creation(connection).await;
                creation.map(|()| Some(Remark::CreatesKeyTable))
            }
            Err(error) => Err(error),
        };
        break;
    }
    checked.map_err(|error| explain(error, connection.server()))
}

/// The roles that can use the table, apart from this login and the administrators.
pub(crate) async fn other_users(mut connection: &mut dyn Connection) -> Result<Exposure, Error> {
    let server = connection.server();
    let table = match server.dialect {
        Dialect::Postgres => server.key_table.clone(),
        Dialect::Mysql | Dialect::Sqlite => KEY_TABLE.to_owned(),
    };
    other_roles(&mut connection, &[&table]).await
}

async fn check_creation(connection: &mut dyn Connection) -> Result<(), Error> {
    if connection.server().dialect != Dialect::Postgres {
        let create = Statement::plain(definition(connection.server()));
        return connection.prepare(&create, Kind::Other).await.map(drop);
    }
    let query = Statement::plain("SELECT has_schema_privilege(current_schema(), 'CREATE')");
    match connection.run_own(&query, Kind::Read).await?.field(0) {
        Some(Value::Boolean(true)) => Ok(()),
        _ => Err(Error::of_sqlstate(
            "42501",
            format!("the login cannot create the table {KEY_TABLE}"),
        )),
    }
}
