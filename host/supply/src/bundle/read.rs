//! Bundle reading and verification.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use tar::{Archive, EntryType};

use super::{Bundle, INDEX, Index, MAX_TEXT_BYTES, MODULE, RECORD, SIGNATURE, VERSION};
use crate::{SupplyError, check_signature_text, sha256_hex};

/// A decoding error, before the bundle's path is attached.
pub(super) enum DecodeError {
    Io(io::Error),
    Version(u64),
    Bad(String),
    Other(SupplyError),
}

impl Bundle {
    /// Reads and verifies a bundle whose module is at most `max_module` bytes.
    ///
    /// # Errors
    /// Fails if the file is unreadable, is not a bundle of a supported version, has
    /// unexpected entries, or does not match its index.
    pub fn read(path: &Path, max_module: u64) -> Result<Self, SupplyError> {
        let failed = |source| SupplyError::File {
            path: path.to_owned(),
            action: "read",
            source,
        };
        let file = File::open(path).map_err(failed)?;
        if !file.metadata().map_err(failed)?.is_file() {
            return Err(SupplyError::BadBundle {
                path: path.to_owned(),
                reason: "it is not a regular file".to_owned(),
            });
        }
        Self::read_from(BufReader::new(file), path, max_module)
    }

    /// Like [`Bundle::read`], but from a reader. `path` is used only in error messages.
    ///
    /// # Errors
    /// See [`Bundle::read`].
    pub fn read_from(from: impl Read, path: &Path, max_module: u64) -> Result<Self, SupplyError> {
        Self::decode(from, max_module).map_err(|error| match error {
            DecodeError::Io(source) => SupplyError::File {
                path: path.to_owned(),
                action: "read",
                source,
            },
            DecodeError::Other(error) => error,
            DecodeError::Version(found) => SupplyError::BundleVersion {
                path: path.to_owned(),
                found,
                known: VERSION,
            },
            DecodeError::Bad(reason) => SupplyError::BadBundle {
                path: path.to_owned(),
                reason,
            },
        })
    }

    pub(super) fn decode(from: impl Read, max_module: u64) -> Result<Self, DecodeError> {
        let mut files = entries(from, max_module)?;
        let record = files
            .remove(RECORD)
            .ok_or_else(|| bad(format!("it has no {RECORD}")))?;
        let record: serde_json::Value = serde_json::from_slice(&record)
            .map_err(|error| bad(format!("{RECORD} is not valid JSON: {error}")))?;
        if !record.is_object() {
            return Err(bad(format!("{RECORD} is not a JSON object")));
        }
        let module = files
            .remove(MODULE)
            .ok_or_else(|| bad(format!("it has no {MODULE}")))?;
        let signature = match files.remove(SIGNATURE) {
            None => None,
            Some(bytes) => {
                let text = String::from_utf8(bytes)
                    .map_err(|_| bad(format!("{SIGNATURE} is not UTF-8")))?;
                check_signature_text(&text, SIGNATURE).map_err(DecodeError::Other)?;
                Some(text)
            }
        };
        Ok(Self {
            record,
            module,
            signature,
        })
    }
}

/// Reads the entries that follow the index and verifies each against it.
fn entries(from: impl Read, max_module: u64) -> Result<BTreeMap<String, Vec<u8>>, DecodeError> {
    // Bound the input regardless of the sizes that the archive declares.
    let max_bytes = max_module.saturating_add(4 * MAX_TEXT_BYTES);
    let mut archive = Archive::new(from.take(max_bytes));
    let mut index: Option<Index> = None;
    let mut files = BTreeMap::new();
    for entry in archive.entries().map_err(DecodeError::Io)? {
        let mut entry = entry.map_err(not_a_tar)?;
        let name = entry
            .path()
            .ok()
            .and_then(|path| path.to_str().map(str::to_owned))
            .ok_or_else(|| bad("the name of an entry is not UTF-8"))?;
        if entry.header().entry_type() != EntryType::Regular {
            return Err(bad(format!(
                "`{}` is not a plain file",
                name.escape_debug()
            )));
        }
        let limit = match name.as_str() {
            MODULE => max_module,
            INDEX | RECORD | SIGNATURE => MAX_TEXT_BYTES,
            _ => {
                return Err(bad(format!(
                    "`{}` does not belong in a bundle",
                    name.escape_debug()
                )));
            }
        };
        let size = entry.size();
        if size > limit {
            return Err(DecodeError::Other(SupplyError::TooLarge {
                place: format!("{name} in the bundle"),
                size,
                limit,
            }));
        }
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes).map_err(not_a_tar)?;
        if bytes.len() as u64 != size {
            return Err(bad(format!("it ends in the middle of {name}")));
        }
        match &index {
            None if name == INDEX => index = Some(parse(&bytes)?),
            None => return Err(bad(format!("it does not begin with {INDEX}"))),
            Some(index) => {
                check(index, &name, &bytes)?;
                if files.insert(name.clone(), bytes).is_some() {
                    return Err(bad(format!("{name} appears twice")));
                }
            }
        }
    }
    let index = index.ok_or_else(|| bad(format!("it has no {INDEX}")))?;
    match index.files.keys().find(|name| !files.contains_key(*name)) {
        Some(name) => Err(bad(format!(
            "`{}` is listed in the index but missing",
            name.escape_debug()
        ))),
        None => Ok(files),
    }
}

fn parse(bytes: &[u8]) -> Result<Index, DecodeError> {
    let invalid = |error: serde_json::Error| bad(format!("{INDEX} is invalid: {error}"));
    let value: serde_json::Value = serde_json::from_slice(bytes).map_err(invalid)?;
    match value.get("v").and_then(serde_json::Value::as_u64) {
        Some(VERSION) => serde_json::from_value(value).map_err(invalid),
        Some(other) => Err(DecodeError::Version(other)),
        None => Err(bad(format!("{INDEX} has no version"))),
    }
}

fn check(index: &Index, name: &str, bytes: &[u8]) -> Result<(), DecodeError> {
    let named = index
        .files
        .get(name)
        .ok_or_else(|| bad(format!("{name} is not listed in the index")))?;
    let found = sha256_hex(bytes);
    if named.sha256 != found {
        return Err(DecodeError::Other(SupplyError::WrongDigest {
            place: format!("{name} in the bundle"),
            found,
            expected: named.sha256.escape_debug().to_string(),
        }));
    }
    if named.size == bytes.len() as u64 {
        Ok(())
    } else {
        Err(bad(format!("the size of {name} does not match the index")))
    }
}

/// The archive itself is malformed, or ends early.
fn not_a_tar(error: io::Error) -> DecodeError {
    match error.kind() {
        io::ErrorKind::Other | io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData => {
            bad(format!("it is not a complete tar archive: {error}"))
        }
        _ => DecodeError::Io(error),
    }
}

fn bad(reason: impl Into<String>) -> DecodeError {
    DecodeError::Bad(reason.into())
}
