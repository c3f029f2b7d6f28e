//! `file:PATH` as the metadata's address, for a password that rotates.
//!
//! The address is read once. It gets a parameter that names the file, from which each new connection
//! takes only the user and the password, so that all connections of a node reach one database.

use std::fs::File;
use std::io::Read as _;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::parameters::{LOGIN_FILE, Query};
use crate::{DatabaseUrl, UrlError};

/// Far more than the longest token.
const MAX_BYTES: u64 = 64 << 10;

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

/// The address that the URL's file has now. There is none while the file is being replaced.
pub(crate) fn current(url: &str) -> Option<DatabaseUrl> {
    read(Query::split(url).1.get(&[LOGIN_FILE])?).ok()
}

fn read(path: &str) -> Result<DatabaseUrl, UrlError> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES).read_to_string(&mut text));
    if let Err(error) = read {
        return Err(UrlError::Setting(format!(
            "cannot read the file: {error}; file:PATH names a file that contains the URL, so \
             write a SQLite database as sqlite:PATH"
        )));
    }
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(UrlError::Form("the file is empty")),
        lines if lines.contains('\n') => Err(UrlError::Form("the file has several lines")),
        line => line.parse(),
    }
}
