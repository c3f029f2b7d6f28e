//! File generators, and helpers for the repository lints.

pub mod configuration;
pub mod contract;
pub mod evidence;
pub mod metrics;
pub mod mutants;
pub mod named;
pub mod sdks;

use std::fs;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

/// Returns the path and contents of every generated file.
#[must_use]
pub fn generated() -> Vec<(String, Vec<u8>)> {
    let pages = [
        (configuration::PAGE, configuration::page()),
        (evidence::PAGE, evidence::page()),
        (metrics::PAGE, metrics::page()),
        ("host/admin/openapi.json", aedile_admin::generate_openapi()),
    ];
    let mut all = contract::generated();
    let texts = pages.into_iter().chain(sdks::generated());
    all.extend(texts.map(|(path, text)| (path.to_owned(), text.into_bytes())));
    all
}

/// Returns the repository root.
#[must_use]
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent()
        .expect("xtask is in the repository")
        .to_path_buf()
}

/// Lists the regular files under a directory, relative to the repository root. Skips
/// symlinks, `target` and `node_modules`.
///
/// # Panics
/// If the folder cannot be read.
#[must_use]
pub fn files(folder: &str) -> Vec<String> {
    let mut found = Vec::new();
    let path = root().join(folder);
    let entries = fs::read_dir(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    for entry in entries {
        let entry = entry.expect("an entry of the folder");
        let name = entry.file_name().into_string().expect("a name in UTF-8");
        let kind = entry.file_type().expect("the kind of the entry");
        let path = format!("{folder}/{name}");
        if kind.is_dir() && name != "target" && name != "node_modules" {
            found.extend(files(&path));
        } else if kind.is_file() {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// A file's bytes.
///
/// # Panics
/// If it cannot be read.
#[must_use]
pub fn read(path: &str) -> Vec<u8> {
    fs::read(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// A file's text.
///
/// # Panics
/// If it cannot be read.
#[must_use]
pub fn text(path: &str) -> String {
    String::from_utf8(read(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// SHA-256 in hex.
#[must_use]
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}
