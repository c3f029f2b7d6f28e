//! The accepted forms of a database address.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use crate::parameters::Query;
use crate::{MysqlServer, PostgresUrl, dsn, mask};

/// A parsed database address. `Display` and `Debug` hide its password.
#[derive(Clone)]
pub enum DatabaseUrl {
    /// A SQLite file.
    Sqlite(PathBuf),
    /// One or more PostgreSQL servers.
    Postgres(PostgresUrl),
    /// A MariaDB or MySQL server.
    Mariadb(Box<MysqlServer>),
}

/// Why an address is invalid. It never contains a password.
#[derive(Debug, thiserror::Error)]
pub enum UrlError {
    /// It has none of the accepted forms.
    #[error("{0}")]
    Form(&'static str),
    /// One of its settings cannot be used.
    #[error("{0}")]
    Setting(String),
    /// The driver rejects part of it.
    #[error(transparent)]
    Driver(#[from] sqlx::Error),
}

impl UrlError {
    pub(crate) fn invalid(cause: impl Into<sqlx::error::BoxDynError>) -> Self {
        sqlx::Error::Configuration(cause.into()).into()
    }
}

impl DatabaseUrl {
    /// The address as a URL, including its password.
    pub fn expose(&self) -> String {
        match self {
            // Parsing drops two slashes after the scheme.
            Self::Sqlite(path) if path.as_os_str().as_encoded_bytes().starts_with(b"//") => {
                format!("sqlite://{}", path.display())
            }
            Self::Sqlite(path) => format!("sqlite:{}", path.display()),
            Self::Postgres(url) => url.0.text.clone(),
            Self::Mariadb(server) => server.expose().to_owned(),
        }
    }

    /// Like [`Self::expose`], for another schema on the same server: a database on MariaDB,
    /// and a sibling file on SQLite. `name` must not need URL encoding.
    pub fn expose_with_schema(&self, name: &str) -> String {
        let text = self.expose();
        let (base, query) = text.split_once('?').unwrap_or((&text, ""));
        match self {
            Self::Sqlite(_) => format!("{text}.{name}"),
            Self::Postgres(_) => format!("{base}?{query}&options[search_path]={name}"),
            Self::Mariadb(_) => {
                let server = base.rsplit_once('/').map_or(base, |(server, _)| server);
                format!("{server}/{name}?{query}")
            }
        }
    }
}

impl FromStr for DatabaseUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        if let Some(("sqlite" | "sqlite3", rest)) = text.split_once(':') {
            return sqlite(rest.strip_prefix("//").unwrap_or(rest));
        }
        if dsn::is_dsn(text) {
            return dsn::to_url(text).map_err(UrlError::Form)?.parse();
        }
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        // SQLAlchemy appends the name of its driver.
        let parsed = match scheme.split_once('+').map_or(scheme, |(name, _)| name) {
            name @ ("postgres" | "postgresql") => postgres(&format!("{name}://{rest}")),
            "postgis" => postgres(&format!("postgresql://{rest}")),
            "jdbc:postgresql" => postgres(&of_jdbc(rest)),
            name @ ("mysql" | "mariadb") => mariadb(name, rest),
            "mysql2" | "trilogy" => mariadb("mysql", rest),
            _ => Err(UrlError::Form(expected_form(text))),
        };
        parsed.map_err(|error| match error {
            // These quote what they reject.
            UrlError::Driver(_) | UrlError::Setting(_) if mask::has_stray_secret(text) => UrlError::Form(
                "if the password holds a `?`, `/` or `@`, write %3F, %2F or %40; separate parameters with `&`",
            ),
            other => other,
        })
    }
}

/// Parameters that do less than their author may expect, one sentence each.
pub fn url_warnings(url: &DatabaseUrl) -> Vec<String> {
    match url {
        DatabaseUrl::Sqlite(_) => Vec::new(),
        DatabaseUrl::Postgres(url) => url.warnings().to_vec(),
        DatabaseUrl::Mariadb(server) => crate::mariadb::warnings(server.expose()),
    }
}

fn sqlite(path: &str) -> Result<DatabaseUrl, UrlError> {
    let reason = if path == ":memory:" || path.starts_with("file::memory:") {
        "a database in memory cannot be shared between nodes; give a file path"
    } else if path.is_empty() {
        "the path is missing: sqlite:PATH"
    } else if path.contains('?') {
        "a SQLite URL accepts no options after the path"
    } else {
        return Ok(DatabaseUrl::Sqlite(path.into()));
    };
    Err(UrlError::Form(reason))
}

/// The form that the author of an unknown one has probably meant.
fn expected_form(text: &str) -> &'static str {
    let has_prefix = |prefixes: [&str; 2]| prefixes.iter().any(|prefix| text.starts_with(prefix));
    if has_prefix(["file:", "jdbc:sqlite:"]) || text.starts_with("sqlite+") {
        "write a SQLite file as sqlite:PATH"
    } else if has_prefix(["jdbc:mysql:", "jdbc:mariadb:"]) {
        "write this JDBC URL as mysql://user:password@host:port/database"
    } else {
        "expected sqlite:PATH or postgres://user@host:port/database, or mariadb://… or mysql://…"
    }
}

/// To JDBC, `ssl=true` means more than it does to libpq, unless there is an `sslmode`.
fn of_jdbc(rest: &str) -> String {
    let url = format!("postgresql://{rest}");
    let (_, query) = Query::split(&url);
    match (query.get(&["ssl"]), query.get(&["sslmode"])) {
        (Some("true"), mode) => format!("{url}&sslmode={}", mode.unwrap_or("verify-full")),
        _ => url,
    }
}

fn postgres(url: &str) -> Result<DatabaseUrl, UrlError> {
    PostgresUrl::parse(url).map(DatabaseUrl::Postgres)
}

fn mariadb(scheme: &str, rest: &str) -> Result<DatabaseUrl, UrlError> {
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    // The driver needs a host even for a socket, which other clients name in other ways.
    let url = if authority.ends_with('@') && !path.contains('@') {
        let path = path.replace("unix_socket=", "socket=");
        let path = path.replace("socketPath=", "socket=");
        format!("{scheme}://{authority}localhost{path}")
    } else {
        format!("{scheme}://{rest}")
    };
    let server = MysqlServer::parse(&url)?;
    match server.address().get_database() {
        Some(_) => Ok(DatabaseUrl::Mariadb(Box::new(server))),
        None => Err(UrlError::Form(
            "the database is missing: mariadb://user@host:port/database",
        )),
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&mask(&self.expose()))
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_frameworks_are_accepted() {
        for (text, expected) in [
            ("postgresql+psycopg2://u@h/d", "postgresql://u@h/d"),
            ("postgis://u@h/d", "postgresql://u@h/d"),
            ("jdbc:postgresql://h/d?user=u", "postgresql://h/d?user=u"),
            (
                "jdbc:postgresql://h/d?ssl=true",
                "postgresql://h/d?ssl=true&sslmode=verify-full",
            ),
            ("mysql2://u@h/d", "mysql://u@h/d"),
            (
                "mysql+pymysql://u:p@/d?unix_socket=/s",
                "mysql://u:p@localhost/d?socket=/s",
            ),
            ("sqlite3:db/app.db", "sqlite:db/app.db"),
        ] {
            assert_eq!(text.parse::<DatabaseUrl>().unwrap().expose(), expected);
        }
    }

    #[test]
    fn a_refusal_names_the_mistake() {
        for (text, form) in [
            ("file:./app.db", "as sqlite:PATH"),
            ("jdbc:mysql://h/d?user=u", "as mysql://user"),
            ("postgres://u:a@/secret@h/d", "empty host"),
            ("mysql://u:a@/secret@h/d", "empty host"),
        ] {
            let refusal = text.parse::<DatabaseUrl>().unwrap_err().to_string();
            assert!(refusal.contains(form), "{refusal}");
        }
    }
}
