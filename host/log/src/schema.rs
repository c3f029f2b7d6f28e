//! Table definitions. PicoMQ's three tables are created if missing but never altered.

use aedile_connect::{Writers, create_protected};

use crate::LogError;
use crate::store::SqlBackend;
use crate::url::Backend;

/// A column: its name, its type on SQLite, its type on PostgreSQL. MariaDB's
/// follows from the latter.
type Column = (&'static str, &'static str, &'static str);

/// A table of the metadata database.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Table {
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [Column],
    /// The first row: columns and values.
    pub(crate) seed: Option<&'static str>,
    index: Option<Index>,
}

/// A secondary index on a text column and an integer column.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Index {
    pub(crate) name: &'static str,
    text: &'static str,
    integer: &'static str,
}

impl Index {
    /// The column list. MariaDB indexes only a prefix of a text, and this one fits every row format.
    pub(crate) fn columns(&self, backend: Backend) -> String {
        let prefix = match backend {
            Backend::Sqlite | Backend::Postgres => "",
            Backend::Mariadb => "(191)",
        };
        format!("({}{prefix}, {})", self.text, self.integer)
    }
}

/// The index of [`AEDILE_RUN`].
pub(crate) const RUN_INDEX: Index = Index {
    name: "aedile_run_plugin_id",
    text: "plugin",
    integer: "id",
};

const KEY: &str = "INTEGER PRIMARY KEY";

/// On MariaDB, waiting for a concurrent `CREATE TABLE` can exceed the session's lock
/// timeout.
const MARIADB_DDL_TIMEOUT: &str = "/*M!100300 SET STATEMENT lock_wait_timeout = 60 FOR */ ";

/// The type suffix of a single-column primary key.
pub(crate) const KEY_MARK: &str = " PRIMARY KEY";

/// The rows of the log.
const META_LOG: Table = Table {
    name: "meta_log",
    columns: &[
        ("idx", KEY, "BIGINT PRIMARY KEY"),
        ("payload", "BLOB NOT NULL", "BYTEA NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// The snapshot: one row.
const META_SNAPSHOT: Table = Table {
    name: "meta_snapshot",
    columns: &[
        ("id", KEY, "BIGINT PRIMARY KEY"),
        ("applied_idx", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("payload", "BLOB NOT NULL", "BYTEA NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// The lease that PicoMQ nodes contend for too: one row.
const META_LEASE: Table = Table {
    name: "meta_lease",
    columns: &[
        ("id", KEY, "BIGINT PRIMARY KEY"),
        ("holder", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("epoch", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("expires_at_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
    ],
    seed: Some("(id, holder, epoch, expires_at_ms) VALUES (0, '', 0, 0)"),
    index: None,
};

/// Further leases, by name.
const AEDILE_LEASE: Table = Table {
    name: "aedile_lease",
    columns: &[
        (
            "name",
            "TEXT NOT NULL PRIMARY KEY",
            "TEXT NOT NULL PRIMARY KEY",
        ),
        ("holder", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("epoch", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("expires_at_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// History of runs.
pub(crate) const AEDILE_RUN: Table = Table {
    name: "aedile_run",
    columns: &[
        ("id", KEY, "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY"),
        ("plugin", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("version", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("digest", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("node", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("epoch", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("started_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("ended_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("outcome", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("summary", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("detail", "TEXT NOT NULL", "TEXT NOT NULL"),
    ],
    seed: None,
    index: Some(RUN_INDEX),
};

/// Node heartbeats.
pub(crate) const AEDILE_NODE: Table = Table {
    name: "aedile_node",
    columns: &[
        (
            "node",
            "TEXT NOT NULL PRIMARY KEY",
            "TEXT NOT NULL PRIMARY KEY",
        ),
        ("started_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("seen_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("version", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("applied_idx", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("status", "TEXT NOT NULL", "TEXT NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// Amendments to large heartbeats. Optional, and created on first use.
pub(crate) const AEDILE_ACTIVITY: Table = Table {
    name: "aedile_activity",
    ..AEDILE_NODE
};

/// Each job's latest attempts. Optional, and created on first use.
pub(crate) const AEDILE_HEALTH: Table = Table {
    name: "aedile_health",
    columns: &[
        (
            "plugin",
            "TEXT NOT NULL PRIMARY KEY",
            "TEXT NOT NULL PRIMARY KEY",
        ),
        ("serial", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("facts", "TEXT NOT NULL", "TEXT NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// Nodes whose state contradicts the cluster's snapshot, until cleared.
const AEDILE_DIVERGENCE: Table = Table {
    name: "aedile_divergence",
    columns: &[
        (
            "node",
            "TEXT NOT NULL PRIMARY KEY",
            "TEXT NOT NULL PRIMARY KEY",
        ),
        ("idx", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("section", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("reason", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("found_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// The last verification of the dialect: one row. Optional, and created on first use.
pub(crate) const AEDILE_DIALECT: Table = Table {
    name: "aedile_dialect",
    columns: &[
        ("id", KEY, "BIGINT PRIMARY KEY"),
        ("dialect", "TEXT NOT NULL", "TEXT NOT NULL"),
        ("idx", "INTEGER NOT NULL", "BIGINT NOT NULL"),
        ("verified_ms", "INTEGER NOT NULL", "BIGINT NOT NULL"),
    ],
    seed: None,
    index: None,
};

/// The first table of PicoMQ 0.2.0, which has no log. Aedile only looks whether it exists.
pub(crate) const PICO_META: Table = Table {
    name: "pico_meta",
    columns: &[],
    seed: None,
    index: None,
};

/// PicoMQ's tables: what a log consists of.
pub(crate) const LOG_TABLES: [&Table; 3] = [&META_LOG, &META_SNAPSHOT, &META_LEASE];

/// All required tables.
const TABLES: [&Table; 7] = [
    &META_LOG,
    &META_SNAPSHOT,
    &META_LEASE,
    &AEDILE_LEASE,
    &AEDILE_RUN,
    &AEDILE_NODE,
    &AEDILE_DIVERGENCE,
];

/// Aedile's own tables.
pub(crate) fn own_tables() -> impl Iterator<Item = &'static Table> {
    let required = TABLES
        .into_iter()
        .filter(|table| !LOG_TABLES.contains(table));
    required.chain([&AEDILE_DIALECT, &AEDILE_ACTIVITY, &AEDILE_HEALTH])
}

impl Table {
    /// The simple query that creates it with its index.
    pub(crate) fn ddl(&self, backend: Backend) -> String {
        let columns: Vec<String> = self
            .columns
            .iter()
            .map(|column| format!("{} {}", column.0, declared(column, backend)))
            .collect();
        let (prefix, options) = match backend {
            Backend::Sqlite | Backend::Postgres => ("", ""),
            Backend::Mariadb => (MARIADB_DDL_TIMEOUT, aedile_connect::mariadb::TABLE_OPTIONS),
        };
        let table = self.name;
        let mut columns = columns.join(", ");
        let mut then = String::new();
        if let Some(index) = &self.index {
            let (name, key) = (index.name, index.columns(backend));
            match backend {
                Backend::Mariadb => columns += &format!(", INDEX {name} {key}"),
                Backend::Sqlite | Backend::Postgres => {
                    then = format!("; CREATE INDEX IF NOT EXISTS {name} ON {table} {key}");
                }
            }
        }
        let creation =
            format!("{prefix}CREATE TABLE IF NOT EXISTS {table} ({columns}){options}{then}");
        match backend {
            Backend::Postgres => create_protected(&creation, table, Writers::Assumed),
            Backend::Sqlite | Backend::Mariadb => creation,
        }
    }

    /// The statement that adds its first row if it is not there.
    pub(crate) fn seeding(&self, backend: Backend) -> Option<String> {
        let name = self.name;
        let seed = self.seed?;
        Some(match backend {
            Backend::Sqlite | Backend::Postgres => {
                format!("INSERT INTO {name} {seed} ON CONFLICT DO NOTHING")
            }
            Backend::Mariadb => format!("INSERT IGNORE INTO {name} {seed}"),
        })
    }

    /// Compares the actual columns with the expected ones.
    fn check(&self, backend: Backend, found: &[(String, String)]) -> Result<(), LogError> {
        let expected: Vec<(String, String)> = self
            .columns
            .iter()
            .map(|column| (column.0.to_owned(), base(declared(column, backend))))
            .collect();
        let held: Vec<(String, String)> = found
            .iter()
            .map(|(name, kind)| (name.clone(), base(kind)))
            .collect();
        if expected == held {
            return Ok(());
        }
        Err(LogError::ForeignTable {
            table: self.name.to_owned(),
            found: show(&held),
            expected: show(&expected),
        })
    }
}

fn declared(column: &Column, backend: Backend) -> &'static str {
    match backend {
        Backend::Sqlite => column.1,
        Backend::Postgres => column.2,
        Backend::Mariadb => match column.2 {
            "BYTEA NOT NULL" => "LONGBLOB NOT NULL",
            "TEXT NOT NULL" => "LONGTEXT NOT NULL",
            // A key column needs a maximum length.
            "TEXT NOT NULL PRIMARY KEY" => "VARCHAR(255) NOT NULL PRIMARY KEY",
            "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY" => {
                "BIGINT AUTO_INCREMENT PRIMARY KEY"
            }
            same => same,
        },
    }
}

/// Normalizes a column type to its first word in upper case plus any key suffix. The key
/// matters because the unique index decides between concurrent appends.
fn base(kind: &str) -> String {
    let kind = kind.to_ascii_uppercase();
    let key = if kind.ends_with(KEY_MARK) {
        KEY_MARK
    } else {
        ""
    };
    format!("{}{key}", kind.split([' ', '(']).next().unwrap_or_default())
}

fn show(columns: &[(String, String)]) -> String {
    let columns: Vec<String> = columns
        .iter()
        .map(|(name, kind)| format!("{name} {kind}"))
        .collect();
    format!("({})", columns.join(", "))
}

/// Creates missing tables. `found` comes from [`inspect`], so none is created in an
/// unrelated database. A complete schema is only read and needs no CREATE privilege.
pub(crate) async fn ensure(
    store: &dyn SqlBackend,
    backend: Backend,
    found: &[TableState],
) -> Result<(), LogError> {
    let mut made = false;
    for (table, state) in TABLES.iter().zip(found) {
        let unseeded = table.seed.is_some() && store.leases().await?.is_empty();
        if !state.present || unseeded {
            store.create(table).await?;
            made = true;
        }
    }
    if made {
        // Another client may have concurrently created a table with a different schema.
        inspect(store, backend).await?;
    }
    Ok(())
}

/// One table as `aedile check` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableState {
    /// The table's name.
    pub name: &'static str,
    /// Whether this is one of PicoMQ's tables, which every log requires.
    pub of_log: bool,
    /// Whether the table exists. A schema mismatch is reported as an error instead.
    pub present: bool,
}

/// Validates every existing table without creating any.
pub(crate) async fn inspect(
    store: &dyn SqlBackend,
    backend: Backend,
) -> Result<Vec<TableState>, LogError> {
    let mut tables = Vec::with_capacity(TABLES.len());
    for table in TABLES {
        let found = store.columns(table).await?;
        if let Some(found) = &found {
            table.check(backend, found)?;
        }
        tables.push(TableState {
            name: table.name,
            of_log: LOG_TABLES.contains(&table),
            present: found.is_some(),
        });
    }
    Ok(tables)
}
