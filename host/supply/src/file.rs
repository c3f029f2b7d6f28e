//! Reads files whose size the caller does not control.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use encoding_rs::UTF_8;

/// The size limit of a configuration, credentials or manifest file.
const TEXT_BYTES: u64 = 16 << 20;

/// Reads a file of at most `limit` bytes. A larger regular file is not read at all, and a pipe or
/// device only up to the limit.
///
/// # Errors
/// The file cannot be read, or fails with [`ErrorKind::FileTooLarge`].
pub fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let too_large = |size: String| {
        let text = format!("it has {size} bytes; the limit is {limit}");
        io::Error::new(ErrorKind::FileTooLarge, text)
    };
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    if size > limit {
        return Err(too_large(size.to_string()));
    }
    let mut bytes = Vec::with_capacity(usize::try_from(size).unwrap_or(0));
    if file.take(limit.saturating_add(1)).read_to_end(&mut bytes)? as u64 > limit {
        return Err(too_large(format!("more than {limit}")));
    }
    Ok(bytes)
}

/// Reads a text file of at most 16 MiB.
///
/// # Errors
/// As for [`read`], or the file is not UTF-8.
pub fn read_text(path: &Path) -> io::Result<String> {
    let bytes = read(path, TEXT_BYTES)?;
    let (text, _, is_malformed) = UTF_8.decode(&bytes);
    if is_malformed {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "it is not valid UTF-8",
        ));
    }
    Ok(text.into_owned())
}
