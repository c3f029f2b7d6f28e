//! `file:PATH` as the metadata's address, for a password that rotates.
//!
//! The address is read once. It gets a parameter that names the file, from which each new connection
//! takes only the login and its demands for TLS, so that all connections of a node reach one database.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::parameters::{LOGIN_FILE, Query};
use crate::secret_file::{read_secret_file, secret_line, secret_text};
use crate::{DatabaseUrl, UrlError};

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-');

impl DatabaseUrl {
    /// Parses the address of the metadata, which may be `file:PATH`.
    ///
    /// # Errors
    /// The address is invalid, or its file cannot be read.
    pub fn of_metadata(text: &str) -> Result<Self, UrlError> {
        let Some(path) = text.strip_prefix("file:") else {
            return text.parse();
        };
        let url = read(path)?;
        if matches!(url, Self::Sqlite(_)) {
            return Ok(url);
        }
        let url = url.expose();
        let separator = if url.contains('?') { '&' } else { '?' };
        let path = utf8_percent_encode(path, ENCODED);
        format!("{url}{separator}{LOGIN_FILE}={path}").parse()
    }
}

/// The last valid address in the URL's file, which can be empty or invalid while it is rewritten.
pub(crate) fn current(url: &str) -> Option<DatabaseUrl> {
    // The log and the lease each parse the URL for themselves.
    static LAST: Mutex<BTreeMap<String, DatabaseUrl>> = Mutex::new(BTreeMap::new());
    let (_, query) = Query::split(url);
    let path = query.get(&[LOGIN_FILE])?;
    let read = read(path);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    match read {
        Ok(url) => drop(last.insert(path.to_owned(), url)),
        Err(error) => {
            tracing::warn!("keeping the previous login of the metadata database: {error}")
        }
    }
    last.get(path).cloned()
}

fn read(path: &str) -> Result<DatabaseUrl, UrlError> {
    let bytes = read_secret_file(path.as_ref()).map_err(unusable)?;
    let text = secret_text(&bytes).map_err(unusable)?;
    secret_line(&text).map_err(unusable)?.parse()
}

fn unusable(reason: impl Display) -> UrlError {
    UrlError::Setting(format!(
        "cannot use the file: {reason}; file:PATH names a file that contains the URL, so write a \
         SQLite database as sqlite:PATH"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_regular_file_with_one_whole_url_is_used() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("url");
        let address = format!("file:{}", path.display());
        let long = format!("postgres://h/d?password={}", "x".repeat(1 << 20));
        for (text, is_valid) in [
            ("\u{feff}postgres://h/d\r\n", true),
            ("postgres://h/d\npostgres://h/e", false),
            (" \n", false),
            (&long, false),
        ] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(DatabaseUrl::of_metadata(&address).is_ok(), is_valid);
        }
        assert!(DatabaseUrl::of_metadata("file:/dev/zero").is_err());
    }

    #[test]
    fn the_last_valid_login_outlasts_an_invalid_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "postgres://u:first@h/d").unwrap();
        let address = format!("file:{}", file.path().display());
        let Ok(DatabaseUrl::Postgres(url)) = DatabaseUrl::of_metadata(&address) else {
            panic!("not PostgreSQL");
        };
        for text in [
            "postgres://u:second@other/e",
            "",
            "a\nb",
            "postgres://h/d?tls=1",
        ] {
            std::fs::write(&file, text).unwrap();
            let server = url.servers().unwrap().remove(0);
            assert_eq!(
                (&*server.host, server.password.as_deref()),
                ("h", Some("second"))
            );
        }
    }
}
