//! The dialects, and the settings of a node's entry.

use std::time::Duration;

use aedile_connect::DatabaseUrl;

const DEFAULT_LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// A family of databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL and MariaDB.
    Mysql,
    /// SQLite.
    Sqlite,
}

impl Dialect {
    /// The dialect of the database at this address.
    pub fn of(url: &DatabaseUrl) -> Self {
        match url {
            DatabaseUrl::Postgres(_) => Self::Postgres,
            DatabaseUrl::Mariadb(_) => Self::Mysql,
            DatabaseUrl::Sqlite(_) => Self::Sqlite,
        }
    }

    /// The name that plugins see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
            Self::Sqlite => "sqlite",
        }
    }

    pub(crate) fn quote(self, identifier: &str) -> String {
        match self {
            Self::Mysql => format!("`{}`", identifier.replace('`', "``")),
            Self::Postgres | Self::Sqlite => format!("\"{}\"", identifier.replace('"', "\"\"")),
        }
    }

    /// The placeholder for the parameter at this position, which starts at 1.
    pub(crate) fn placeholder(self, position: usize) -> String {
        match self {
            Self::Postgres => format!("${position}"),
            Self::Mysql | Self::Sqlite => "?".to_owned(),
        }
    }
}

/// Whether a login that can write the cluster's metadata is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// It is refused.
    Restricted,
    /// It is accepted. The metadata's own SQLite file is still refused.
    Trusted,
}

/// For how long a pooler in front of PostgreSQL, if there is one, assigns a server connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolMode {
    /// For one transaction, so the session can have no state.
    Transaction,
    /// Until the client disconnects.
    Session,
}

/// The settings of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether the login may be an administrator of the cluster.
    pub trust: Trust,
    /// How many sessions may be connected at once.
    pub max_connections: u16,
    /// How long a statement may wait for a lock.
    pub lock_timeout: Duration,
    /// How long the server keeps a transaction whose client is silent.
    pub idle_transaction_timeout: Duration,
    /// Whether the entry names the first, even if with its default value.
    names_lock_timeout: bool,
    /// The same for the second.
    names_idle_timeout: bool,
    /// The minimum time for which a key is kept.
    pub key_retention: Duration,
    /// What to assume if a pooler is detected.
    pub pool_mode: PoolMode,
}

impl Options {
    /// Sets the limit on lock waits, which then also replaces a tighter one of the login.
    pub fn set_lock_timeout(&mut self, limit: Duration) {
        (self.lock_timeout, self.names_lock_timeout) = (limit, true);
    }

    /// The same for the limit on idle transactions.
    pub fn set_idle_transaction_timeout(&mut self, limit: Duration) {
        (self.idle_transaction_timeout, self.names_idle_timeout) = (limit, true);
    }

    /// The limit on lock waits, unless it is only the default.
    pub(crate) fn chosen_lock_timeout(&self) -> Option<Duration> {
        Some(self.lock_timeout)
            .filter(|&limit| self.names_lock_timeout || limit != DEFAULT_LOCK_TIMEOUT)
    }

    pub(crate) fn chosen_idle_timeout(&self) -> Option<Duration> {
        Some(self.idle_transaction_timeout)
            .filter(|&limit| self.names_idle_timeout || limit != DEFAULT_IDLE_TIMEOUT)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            trust: Trust::Restricted,
            max_connections: 4,
            lock_timeout: DEFAULT_LOCK_TIMEOUT,
            idle_transaction_timeout: DEFAULT_IDLE_TIMEOUT,
            names_lock_timeout: false,
            names_idle_timeout: false,
            // A key that names a month or a quarter must outlive it.
            key_retention: Duration::from_hours(100 * 24),
            pool_mode: PoolMode::Transaction,
        }
    }
}
