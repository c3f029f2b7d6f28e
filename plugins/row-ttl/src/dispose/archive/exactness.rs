//! Keeps a copy on MySQL or MariaDB from storing another value than it reads.

use aedile_plugin::Host;
use aedile_plugin::sql::Error;

use crate::db::Db;
use crate::table::catalog;
use crate::table::catalog::Definition;

/// Makes a session refuse what does not fit, and take zero for a key like any other.
pub(super) const STRICT_MODE: &str = "sql_mode = \
    CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES', 'NO_AUTO_VALUE_ON_ZERO')";
const IN_UTC: &str = "/*+ SET_VAR(time_zone = '+00:00') */";
/// The first version of MySQL that takes that hint.
const FIRST_VERSION: [u32; 3] = [8, 0, 17];

pub(super) fn version(host: &impl Host, db: Db<'_>) -> Result<String, Error> {
    let rows = db.query(host, "SELECT VERSION() AS version", ())?;
    let version = rows.first().map(|row| catalog::text(row, "version"));
    Ok(version.transpose()?.unwrap_or_default())
}

/// What follows `INSERT`. MySQL, unlike MariaDB, copies a `TIMESTAMP` by way of the session's local
/// time, which is ambiguous when clocks go back.
pub(super) fn hint(version: &str, columns: &[Definition]) -> Result<&'static str, String> {
    let has_timestamp = (columns.iter()).any(|column| column.type_name.starts_with("timestamp"));
    let numbers = (version.split(['.', '-'])).map_while(|part| part.parse::<u32>().ok());
    if !has_timestamp || version.contains("MariaDB") {
        Ok("")
    } else if numbers.ge(FIRST_VERSION) {
        Ok(IN_UTC)
    } else {
        Err("MySQL before 8.0.17 could change a TIMESTAMP while it copies it".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::catalog::{Filling, Nulls};

    #[test]
    fn mysql_copies_a_timestamp_in_utc_or_not_at_all() {
        let columns = [Definition {
            name: String::new(),
            type_name: "timestamp(6)".to_owned(),
            charset: String::new(),
            nulls: Nulls::Kept,
            filling: Filling::None,
        }];
        for (version, expected) in [
            ("9.6.0", Some(IN_UTC)),
            ("8.0.17-log", Some(IN_UTC)),
            ("8.0.9", None),
            ("10.11.19-MariaDB-0+deb12u1", Some("")),
        ] {
            assert_eq!(hint(version, &columns).ok(), expected, "{version}");
            assert_eq!(hint(version, &[]), Ok(""));
        }
    }
}
