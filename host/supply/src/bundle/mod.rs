//! Bundles: single files that carry a plugin to an air-gapped site.
//!
//! A bundle is a reproducible, standard tar archive of the module, its deployment record
//! and an optional signature. Its first entry, `bundle.json`, lists the size and SHA-256 of
//! the others. The whole archive is verified before any content is returned.

mod read;
mod write;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The bundle format version.
const VERSION: u64 = 1;

const INDEX: &str = "bundle.json";
const RECORD: &str = "record.json";
const MODULE: &str = "module.wasm";
const SIGNATURE: &str = "module.wasm.minisig";

/// Maximum size of the index, the signature and the record, which includes a configuration.
const MAX_TEXT_BYTES: u64 = 4 * 1024 * 1024;

/// A plugin packaged for offline transfer.
#[derive(Clone, Debug, PartialEq)]
pub struct Bundle {
    /// The deployment record: a JSON object whose schema the caller defines.
    pub record: serde_json::Value,
    /// The module, as uploaded.
    pub module: Vec<u8>,
    /// The minisign signature, if any.
    pub signature: Option<String>,
}

/// The contents of `bundle.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Index {
    v: u64,
    files: BTreeMap<String, Entry>,
}

/// The expected size and digest of an archive entry.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    size: u64,
    sha256: String,
}

#[cfg(test)]
mod tests;
