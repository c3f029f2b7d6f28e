//! Stores the results of long test runs, one JSON file per kind of run.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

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
    /// The code that was measured; see [`commit`].
    pub commit: String,
}

impl Found {
    /// Creates a result of the checked-out commit, dated today.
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
            commit: commit(),
        }
    }
}

/// The checked-out commit, followed by `with uncommitted changes` if the sources differ from it.
/// It is `unknown` outside a git checkout.
pub fn commit() -> String {
    commit_of(&crate::tools::root()).unwrap_or_else(|| "unknown".to_owned())
}

fn commit_of(checkout: &Path) -> Option<String> {
    let commit = git(checkout, "rev-parse --short=8 HEAD")?;
    // Pages and results do not affect a measurement, and a run rewrites them.
    let sources = ":!*.md :!tests/evidence :!tests/mutants.json";
    let status = format!("status --porcelain --untracked-files=all -- {sources}");
    Some(if git(checkout, &status)?.is_empty() {
        commit
    } else {
        format!("{commit} with uncommitted changes")
    })
}

fn git(checkout: &Path, line: &str) -> Option<String> {
    let mut git = Command::new("git");
    let output = git.current_dir(checkout).args(line.split(' ')).output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs git"]
    fn only_changed_sources_qualify_the_commit() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let run = |line: &str| git(dir, line).expect(line);
        let write = |file: &str, text: &str| std::fs::write(dir.join(file), text).unwrap();
        run("init");
        assert_eq!(commit_of(dir), None);
        write("lib.rs", "old");
        run("add lib.rs");
        run("-c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -m a");
        let commit = run("rev-parse HEAD")[..8].to_owned();

        std::fs::create_dir_all(dir.join("tests/evidence")).unwrap();
        write("tests/evidence/run.json", "[]");
        write("tests/README.md", "new");
        assert_eq!(commit_of(dir), Some(commit.clone()));

        let changed = Some(format!("{commit} with uncommitted changes"));
        write("lib.rs", "new");
        assert_eq!(commit_of(dir), changed);
        write("lib.rs", "old");
        write("tests/untracked.rs", "new");
        assert_eq!(commit_of(dir), changed);
    }
}
