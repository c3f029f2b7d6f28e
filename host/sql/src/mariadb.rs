//! Connect options, SQL fragments and error numbers for MariaDB and MySQL.

use sqlx::ConnectOptions as _;
use sqlx::error::DatabaseError;
use sqlx::mysql::{MySqlConnectOptions, MySqlDatabaseError};

use crate::parameters::{self, Query};
use crate::{mysql_session, tls};

/// The current time in Unix milliseconds, in a UTC session. `NOW()` would return the
/// statement's start time, before any lock wait.
pub const NOW_MS: &str = "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', SYSDATE(6)) DIV 1000)";

/// Table options for a transactional engine and bytewise comparison, including trailing
/// spaces. MariaDB and MySQL each execute only their own versioned comment.
pub const TABLE_OPTIONS: &str = " ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 \
    COLLATE /*M!100300 utf8mb4_nopad_bin */ /*!80017 utf8mb4_0900_bin */";

/// Connect options without the driver's session setup, which saves a round trip. The caller
/// must set the character set, time zone and SQL mode.
///
/// # Errors
/// The driver rejects the URL.
pub fn options(url: &str) -> Result<MySqlConnectOptions, sqlx::Error> {
    Ok(url
        .parse::<MySqlConnectOptions>()?
        .pipes_as_concat(false)
        .no_engine_substitution(false)
        .timezone(None)
        .set_names(false)
        .disable_statement_logging())
}

/// Where the URL does less than it would in other clients, and what to do about it.
pub(crate) fn warnings(url: &str) -> Vec<String> {
    let (_, query) = Query::split(url);
    let is_used = |key: &str, _: &str| parameters::MARIADB.contains(&key);
    let mut warnings = query.ignored(url, is_used, tls::MARIADB_ADVICE);
    let values = query.0.iter();
    warnings.extend(values.filter_map(|(key, value)| mysql_session::warning(key, value)));
    if let Ok(options) = options(url) {
        warnings.extend(tls::mariadb_warning(options.get_ssl_mode(), &query).map(str::to_owned));
    }
    warnings.dedup();
    warnings
}

/// The error number, which is more specific than the SQLSTATE. `None` for other databases.
pub fn error_number(error: &dyn DatabaseError) -> Option<u16> {
    error.try_downcast_ref().map(MySqlDatabaseError::number)
}
