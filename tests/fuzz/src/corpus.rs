//! The saved corpus: one text file per target, with one input per line. Bytes other than
//! printable ASCII are escaped as in a Rust string.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::Target;

/// The size in bytes up to which a corpus grows automatically.
const LARGEST: usize = 24 << 10;

/// Returns the path of a target's corpus file.
pub fn file(target: &Target) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    folder.join(format!("{}.txt", target.name))
}

/// Escapes an input as a corpus line.
pub fn line(input: &[u8]) -> String {
    input.escape_ascii().to_string()
}

/// Parses a corpus line. Returns `None` unless it is escaped exactly as [`line()`] does it.
fn input(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        rest = after;
        if first != b'\\' {
            bytes.push(first);
            continue;
        }
        let (&kind, after) = rest.split_first()?;
        rest = after;
        bytes.push(match kind {
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'x' => {
                let (digits, after) = rest.split_at_checked(2)?;
                rest = after;
                *hex::decode(digits).ok()?.first()?
            }
            plain => plain,
        });
    }
    (line(&bytes) == text).then_some(bytes)
}

/// Loads a target's corpus.
///
/// # Panics
/// If the file is missing or a line is not in the format that [`line()`] writes.
pub fn kept(target: &Target) -> Vec<Vec<u8>> {
    let path = file(target);
    let text = std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    text.lines()
        .enumerate()
        .map(|(at, line)| {
            let wrong = || panic!("{}:{}: not an escaped input", path.display(), at + 1);
            input(line).unwrap_or_else(wrong)
        })
        .collect()
}

/// Adds inputs to a target's corpus, shortest first, up to a size limit that keeps the
/// repository small. Never removes an input, because it may be a regression case.
///
/// # Panics
/// If the file cannot be written.
pub fn add(target: &Target, inputs: impl IntoIterator<Item = Vec<u8>>) {
    let mut kept: BTreeSet<String> = kept(target).iter().map(|input| line(input)).collect();
    let mut new: Vec<String> = inputs.into_iter().map(|input| line(&input)).collect();
    new.sort_by_key(String::len);
    let mut size: usize = kept.iter().map(String::len).sum();
    for line in new {
        if size + line.len() <= LARGEST && !line.is_empty() {
            size += line.len();
            kept.insert(line);
        }
    }
    let text: String = kept.into_iter().map(|line| line + "\n").collect();
    let path = file(target);
    std::fs::write(&path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}
