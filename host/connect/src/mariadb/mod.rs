//! Connections, SQL fragments and error numbers for MariaDB and MySQL.

mod login;
pub(crate) mod packet;
pub(crate) mod security;
pub(crate) mod server;
pub(crate) mod session;

use sqlx::error::DatabaseError;
use sqlx::mysql::MySqlDatabaseError;

use crate::parameters::{self, Query};

/// The current time in Unix milliseconds, in a UTC session. `NOW()` would return the
/// statement's start time, before any lock wait.
pub const NOW_MS: &str = "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', SYSDATE(6)) DIV 1000)";

/// Table options for a transactional engine and bytewise comparison, including trailing
/// spaces. MariaDB and MySQL each execute only their own versioned comment.
pub const TABLE_OPTIONS: &str = " ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 \
    COLLATE /*M!100300 utf8mb4_nopad_bin */ /*!80017 utf8mb4_0900_bin */";

/// Where the URL does less than it would in other clients, and what to do about it.
pub(crate) fn warnings(url: &str) -> Vec<String> {
    let (_, query) = Query::split(url);
    let is_used = |key: &str, _: &str| parameters::of_mariadb().any(|known| known == key);
    let mut warnings = query.ignored(url, is_used);
    let values = query.0.iter();
    warnings.extend(values.filter_map(|(key, value)| session::warning(key, value)));
    warnings.dedup();
    warnings
}

/// The error number, which is more specific than the SQLSTATE. `None` for other databases.
pub fn error_number(error: &dyn DatabaseError) -> Option<u16> {
    error.try_downcast_ref().map(MySqlDatabaseError::number)
}
