//! The metadata database URL, in the formats that PicoMQ accepts.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use aedile_connect::{DatabaseUrl, PostgresUrl, url_warnings};

use crate::LogError;

/// Which database a [`MetaUrl`] names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// A SQLite file.
    Sqlite,
    /// A PostgreSQL server.
    Postgres,
    /// A MariaDB or MySQL server.
    Mariadb,
}

/// The metadata database: `sqlite:PATH`, `sqlite://PATH`, `postgres://…`,
/// `mariadb://…`, `mysql://…`, a libpq `key=value` string, or `file:PATH`, which contains one of these.
///
/// Its display never shows a password.
#[derive(Clone)]
pub struct MetaUrl {
    address: DatabaseUrl,
    warnings: Box<[String]>,
}

// Part of the released API. The TLS configuration inside hides these, but it is immutable.
impl std::panic::UnwindSafe for MetaUrl {}
impl std::panic::RefUnwindSafe for MetaUrl {}

impl MetaUrl {
    fn new(address: DatabaseUrl) -> Self {
        let warnings = url_warnings(&address).into();
        Self { address, warnings }
    }

    /// A SQLite file.
    pub fn sqlite(path: impl Into<PathBuf>) -> Self {
        Self::new(DatabaseUrl::Sqlite(path.into()))
    }

    /// The kind of database.
    pub fn backend(&self) -> Backend {
        match self.address {
            DatabaseUrl::Sqlite(_) => Backend::Sqlite,
            DatabaseUrl::Postgres(_) => Backend::Postgres,
            DatabaseUrl::Mariadb(_) => Backend::Mariadb,
        }
    }

    /// The file of a SQLite database.
    pub fn path(&self) -> Option<&Path> {
        match &self.address {
            DatabaseUrl::Sqlite(path) => Some(path),
            _ => None,
        }
    }

    /// The URL including its password. Use it only to connect.
    pub fn expose(&self) -> String {
        self.address.expose()
    }

    /// The parsed address.
    pub fn address(&self) -> &DatabaseUrl {
        &self.address
    }

    /// Parameters that do less than their author may expect, one sentence each.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    pub(crate) fn postgres(&self) -> Result<&PostgresUrl, LogError> {
        match &self.address {
            DatabaseUrl::Postgres(url) => Ok(url),
            _ => Err(LogError::Url {
                url: self.to_string(),
                reason: "expected a PostgreSQL URL".to_owned(),
            }),
        }
    }
}

impl FromStr for MetaUrl {
    type Err = LogError;

    fn from_str(url: &str) -> Result<Self, LogError> {
        DatabaseUrl::of_metadata(url)
            .map(Self::new)
            .map_err(|error| LogError::Url {
                url: aedile_connect::mask(url),
                reason: error.to_string(),
            })
    }
}

impl fmt::Display for MetaUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl fmt::Debug for MetaUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MetaUrl({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picomq_url_formats_are_accepted() {
        for (text, shown) in [
            ("sqlite:./data/meta.db", "sqlite:./data/meta.db"),
            ("sqlite:///var/lib/meta.db", "sqlite:/var/lib/meta.db"),
            ("sqlite://meta.db", "sqlite:meta.db"),
            ("sqlite:////var/meta.db", "sqlite:////var/meta.db"),
            ("postgres://u@h:5432/db", "postgres://u@h:5432/db"),
            ("postgresql://u:secret@h/db", "postgresql://u:***@h/db"),
            ("mysql://u:secret@h:3306/db", "mysql://u:***@h:3306/db"),
            ("mariadb://u@h/db", "mariadb://u@h/db"),
            (
                "postgres://h/db?password=secret&user=b",
                "postgres://h/db?password=***&user=b",
            ),
        ] {
            let url: MetaUrl = text.parse().unwrap();
            assert_eq!(url.to_string(), shown);
            let again: MetaUrl = url.expose().parse().unwrap();
            assert_eq!(again.path(), url.path());
        }
    }

    #[test]
    fn a_wrong_url_says_why_and_keeps_its_secret() {
        for (text, part) in [
            ("sqlite::memory:", "cannot be shared"),
            ("sqlite:", "path is missing"),
            ("mysql://u:secret@h", "the database is missing"),
            ("mysql:db", "expected sqlite:PATH"),
            ("http://u:secret@h/db", "expected sqlite:PATH"),
            (
                "postgres://u:secret@h:notaport/db",
                "postgres://u:***@h:notaport/db",
            ),
            ("postgres://u:a?secret@h/db", "postgres://u:***?***"),
            ("postgres://u:a@b:x?secret@h/db", "postgres://u:***@b:x?***"),
            ("postgres://u:a?sslmode=secret@h/db", "write %3F"),
        ] {
            let error = text.parse::<MetaUrl>().unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
