//! Reads a URL or another secret from a file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use encoding_rs::UTF_8;

const MAX_BYTES: usize = 16 << 10;

/// Reads enough of a file for [`secret_text`] to accept or refuse it.
///
/// # Errors
/// It is unreadable, or not a regular file.
pub fn read_secret_file(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe could block forever.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// The text of a secret, without what editors add around it.
///
/// # Errors
/// It is empty, too long, or not text.
pub fn secret_text(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    if is_malformed || bytes.len() > MAX_BYTES || text.contains('\0') {
        return Err(format!(
            "its value must be UTF-8 text of at most {MAX_BYTES} bytes"
        ));
    }
    match text.trim_ascii() {
        "" => Err("its value is empty".to_owned()),
        text => Ok(text.to_owned()),
    }
}

/// Passes on a secret's text.
///
/// # Errors
/// It has several lines.
pub fn secret_line(text: &str) -> Result<&str, String> {
    if text.contains(['\r', '\n']) {
        return Err("its value must be one line".to_owned());
    }
    Ok(text)
}
