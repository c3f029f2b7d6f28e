//! Classifies driver errors.

use aedile_connect::{mariadb, metadata_message, with_remedy};
use sqlx::error::DatabaseError;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::LogError;

/// A driver error, classified by the statement's effect.
#[derive(Debug)]
pub(crate) enum Classified {
    /// A row with that index already exists.
    Taken,
    /// The statement had no effect.
    Refused(LogError),
    /// Whether it had an effect is not known.
    Unknown(LogError),
}

impl Classified {
    /// Converts to an error regardless of the effect.
    pub(crate) fn into_error(self, url: &str, what: &'static str) -> LogError {
        match self {
            Self::Taken => LogError::Database {
                url: url.to_owned(),
                what,
                reason: "a row with that key already exists".to_owned(),
            },
            Self::Refused(error) | Self::Unknown(error) => error,
        }
    }
}

/// PostgreSQL's codes after which the connection is gone and a commit may have
/// happened: connection exceptions, and a server that shuts down.
const CONNECTION_LOST: [&str; 5] = ["08", "57P01", "57P02", "57P03", "57P05"];

/// The MariaDB and MySQL equivalents: commit error, killed connection and idle timeout.
const MARIADB_LOST: [u16; 3] = [1180, 1927, 4031];

/// The packet exceeds `max_allowed_packet`.
const MARIADB_TOO_LARGE: u16 = 1153;

/// The server (1290, 1836) or the transaction (1792) is read-only.
const MARIADB_READ_ONLY: [u16; 3] = [1290, 1792, 1836];

/// A table privilege is missing.
const MARIADB_DENIED: u16 = 1142;

/// The wait for a row or table lock timed out.
const MARIADB_LOCK_TIMEOUT: u16 = 1205;

/// PostgreSQL's codes for a serialization failure, a deadlock, a cancelled statement and
/// insufficient resources.
const ABORTED: [&str; 4] = ["40001", "40P01", "57014", "53"];

/// The MariaDB and MySQL equivalents: full disk, deadlock, and interrupted or timed-out statement.
const MARIADB_ABORTED: [u16; 5] = [1021, 1213, 1317, 1969, 3024];

/// MariaDB and MySQL deny the database, user or host, do not know the database, or have
/// expired or locked the account. The SQLSTATE of the first also covers connection limits.
const MARIADB_LOGIN: [u16; 9] = [1044, 1045, 1049, 1130, 1698, 1820, 1862, 3118, 4151];

/// PostgreSQL's codes for a wrong user, password or database.
const LOGIN: [&str; 3] = ["28000", "28P01", "3D000"];

/// How poolers word a refused login. PgBouncer reports every error as a protocol violation.
const POOLER_LOGIN: [&str; 7] = [
    "does not exist",
    "authentication failed",
    "no such user",
    "no such database",
    "login rejected",
    "not permitted to log in",
    "wrong password type",
];

/// Classifies a statement's error.
pub(crate) fn classify(error: sqlx::Error, url: &str, what: &'static str) -> Classified {
    let refused = |reason: String| {
        Classified::Refused(LogError::Database {
            url: url.to_owned(),
            what,
            reason,
        })
    };
    let unreachable = |reason: String| {
        Classified::Unknown(LogError::Unreachable {
            url: url.to_owned(),
            reason,
        })
    };
    match error {
        sqlx::Error::Database(ref database) => {
            if database.is_unique_violation() {
                return Classified::Taken;
            }
            let code = database.code().unwrap_or_default().into_owned();
            let reason = metadata_message(&**database);
            if mariadb::error_number(&**database) == Some(MARIADB_TOO_LARGE) {
                Classified::Refused(LogError::TooLarge {
                    url: url.to_owned(),
                    what,
                    reason,
                })
            } else if is_pooler_login(&code, &reason) {
                // A pooler logs in to the server only when a statement needs it.
                Classified::Unknown(LogError::Login {
                    url: url.to_owned(),
                    reason,
                })
            } else if ends_connection(&**database) || is_io(&code) {
                unreachable(reason)
            } else if code == "14" {
                Classified::Refused(LogError::Unreachable {
                    url: url.to_owned(),
                    reason: format!(
                        "{reason}; reading a non-empty -wal file requires the -shm file or a \
                         writable directory"
                    ),
                })
            } else if code == "26" {
                Classified::Refused(LogError::NotADatabase {
                    url: url.to_owned(),
                    reason,
                })
            } else if is_read_only(&**database) {
                Classified::Refused(LogError::ReadOnly {
                    url: url.to_owned(),
                    reason,
                })
            } else if is_lock_timeout(&**database) {
                Classified::Refused(LogError::Locked {
                    url: url.to_owned(),
                    what,
                    reason,
                })
            } else if is_aborted(&**database) {
                Classified::Refused(LogError::Aborted {
                    url: url.to_owned(),
                    what,
                    reason,
                })
            } else {
                refused(reason)
            }
        }
        other => unreachable(other.to_string()),
    }
}

/// Classifies a database error that occurred while connecting.
pub(crate) fn classify_connect(error: &dyn DatabaseError, url: &str) -> LogError {
    let reason = error.message().to_owned();
    let url = url.to_owned();
    match error.code().as_deref() {
        // SQLite: NOTADB, and CANTOPEN.
        Some("26") => LogError::NotADatabase { url, reason },
        Some("14") => LogError::ReadOnly {
            url,
            reason: format!("{reason}, or its write-ahead log"),
        },
        _ if is_read_only(error) => LogError::ReadOnly { url, reason },
        _ if is_lock_timeout(error) => LogError::Locked {
            url,
            what: "connecting",
            reason,
        },
        _ if is_login(error) => LogError::Login { url, reason },
        _ => LogError::Unreachable {
            url,
            reason: with_remedy(reason),
        },
    }
}

/// Whether the server or a pooler refuses the user, the password or the database.
fn is_login(error: &dyn DatabaseError) -> bool {
    let code = error.code().unwrap_or_default();
    match mariadb::error_number(error) {
        Some(number) => MARIADB_LOGIN.contains(&number),
        None => LOGIN.contains(&&*code) || is_pooler_login(&code, error.message()),
    }
}

fn is_pooler_login(code: &str, message: &str) -> bool {
    let message = message.to_lowercase();
    code == "08P01" && POOLER_LOGIN.iter().any(|text| message.contains(text))
}

/// Whether the statement was aborted for a reason that a retry can overcome.
fn is_aborted(error: &dyn DatabaseError) -> bool {
    let code = error.code().unwrap_or_default();
    match mariadb::error_number(error) {
        Some(number) => MARIADB_ABORTED.contains(&number),
        None => code.len() == 5 && ABORTED.iter().any(|class| code.starts_with(class)),
    }
}

/// Whether the message is PgBouncer or Amazon RDS Proxy rejecting session settings.
pub(crate) fn is_pooler(message: &str) -> bool {
    message.starts_with("unsupported startup parameter") || message.contains("command-line options")
}

/// Whether the server ends the connection with this error.
pub(crate) fn ends_connection(error: &dyn DatabaseError) -> bool {
    let code = error.code().unwrap_or_default();
    CONNECTION_LOST.iter().any(|lost| code.starts_with(lost))
        || mariadb::error_number(error).is_some_and(|number| MARIADB_LOST.contains(&number))
        || error
            .try_downcast_ref::<PgDatabaseError>()
            .is_some_and(|error| matches!(error.severity(), PgSeverity::Fatal | PgSeverity::Panic))
}

/// Whether SQLite found the file locked by another client.
pub(crate) fn is_busy(error: &dyn DatabaseError) -> bool {
    is_sqlite(&error.code().unwrap_or_default(), 5)
}

/// Whether the statement timed out waiting for another client's lock.
pub(super) fn is_lock_timeout(error: &dyn DatabaseError) -> bool {
    is_busy(error)
        || error.code().as_deref() == Some("55P03")
        || mariadb::error_number(error) == Some(MARIADB_LOCK_TIMEOUT)
}

/// Whether another client concurrently created the table, its row type or its seed row.
/// PostgreSQL checks `IF NOT EXISTS` before it waits for locks, so it can still fail.
pub(crate) fn is_concurrent_create(error: &sqlx::Error) -> bool {
    let code = error.as_database_error().and_then(|error| error.code());
    matches!(code.as_deref(), Some("23505" | "42P07" | "42710"))
}

/// Whether there is no such table.
pub(crate) fn is_missing_table(error: &sqlx::Error) -> bool {
    error.as_database_error().is_some_and(|error| {
        matches!(error.code().as_deref(), Some("42P01" | "42S02"))
            || error.message().contains("no such table")
    })
}

/// Whether the database is read-only or this role may not write.
fn is_read_only(error: &dyn DatabaseError) -> bool {
    is_read_only_server(error)
        || error.code().as_deref() == Some("42501")
        || mariadb::error_number(error) == Some(MARIADB_DENIED)
}

/// Whether the database is read-only for all roles. SQLite's READONLY family also covers a
/// replaced file.
pub(super) fn is_read_only_server(error: &dyn DatabaseError) -> bool {
    let code = error.code().unwrap_or_default();
    code == "25006"
        || is_sqlite(&code, 8)
        || mariadb::error_number(error).is_some_and(|number| MARIADB_READ_ONLY.contains(&number))
}

/// Whether the code is in SQLite's IOERR family, after which the commit may still be in the
/// WAL.
fn is_io(code: &str) -> bool {
    is_sqlite(code, 10)
}

/// Whether the code is in a SQLite error family. Extended codes have the primary code in
/// their low byte; five-character codes are SQLSTATEs.
fn is_sqlite(code: &str, family: u32) -> bool {
    code.len() < 5 && code.parse::<u32>().is_ok_and(|code| code & 0xff == family)
}

#[cfg(test)]
mod tests {
    use super::is_pooler;

    #[test]
    fn pooler_errors_are_recognized() {
        for description in [
            "unsupported startup parameter: options",
            "unsupported startup parameter in options: lock_timeout",
            "Feature not supported: RDS Proxy currently doesn\u{2019}t support command-line options.",
        ] {
            assert!(is_pooler(description), "{description}");
        }
        assert!(!is_pooler(
            "password authentication failed for user \"options\""
        ));
    }
}
