//! Stores the results of long test runs, one JSON file per kind of run.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use aedile_clock::{Clock as _, SystemClock};
use chrono::DateTime;
use serde::{Deserialize, Serialize};

/// One result of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Found {
    /// The property that was tested.
    pub claim: String,
    /// The command that repeats the run.
    pub command: String,
    /// The measured result.
    pub figure: String,
    /// The UTC date, such as `2026-12-17`.
    pub date: String,
}

impl Found {
    /// Creates a result dated today.
    pub fn today(
        claim: impl Into<String>,
        command: impl Into<String>,
        figure: impl Into<String>,
    ) -> Self {
        let now = DateTime::from_timestamp_millis(SystemClock.unix().0).unwrap_or_default();
        Self {
            claim: claim.into(),
            command: command.into(),
            figure: figure.into(),
            date: now.date_naive().to_string(),
        }
    }
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../evidence")
}

/// Replaces the results in `NAME.json`.
///
/// # Errors
/// The file cannot be written.
pub fn write(name: &str, found: &[Found]) -> io::Result<()> {
    let mut text = serde_json::to_string_pretty(found)?;
    text.push('\n');
    std::fs::write(folder().join(format!("{name}.json")), text)
}

/// Reads all results, keyed by file name.
///
/// # Errors
/// A file cannot be read or parsed.
pub fn read() -> io::Result<BTreeMap<String, Vec<Found>>> {
    let mut all = BTreeMap::new();
    for entry in std::fs::read_dir(folder())? {
        let path = entry?.path();
        if path.extension().is_none_or(|end| end != "json") {
            continue;
        }
        let name = path.file_stem().unwrap_or_default();
        let found = serde_json::from_slice(&std::fs::read(&path)?)
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        all.insert(name.to_string_lossy().into_owned(), found);
    }
    Ok(all)
}
