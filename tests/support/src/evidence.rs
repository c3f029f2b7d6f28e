//! Stores the results of long test runs, one JSON file per kind of run.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use aedile_clock::{Clock as _, SystemClock};
use chrono::DateTime;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Whether a run upheld its claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// Every check passed. A record without an outcome describes such a run.
    #[default]
    Passed,
    /// A check failed, or the run could not continue.
    Failed,
}

/// One result of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Found {
    /// The property that was tested.
    pub claim: String,
    /// The command that repeats the run.
    pub command: String,
    /// Whether the run passed.
    #[serde(default)]
    pub outcome: Outcome,
    /// The measured result.
    pub figure: String,
    /// The UTC date, such as `2026-12-17`.
    pub date: String,
    /// The code that was measured; see [`commit`].
    pub commit: String,
    checksum: Option<String>,
}

impl Found {
    /// Whether every field is as a run wrote it. This detects an edit, not a forgery.
    pub fn is_unedited(&self) -> bool {
        self.checksum == Some(self.compute_checksum())
    }

    fn compute_checksum(&self) -> String {
        let fields = Self {
            checksum: None,
            ..self.clone()
        };
        let json = serde_json::to_vec(&fields).expect("strings can be serialised");
        hex::encode(Sha256::digest(json))
    }
}

/// A run whose result replaces that of the previous one. If it is dropped before it has finished,
/// as after a failed assertion, it records a failure.
#[derive(Debug)]
#[must_use = "dropping it records a failure"]
pub struct LongRun {
    /// Taken when the result is written.
    file: Option<PathBuf>,
    claim: String,
    command: String,
    commit: String,
    further_claims: Vec<(String, String)>,
}

impl LongRun {
    /// Starts a run of the checked-out commit, to be recorded in `NAME.json`.
    pub fn start(name: &str, claim: impl Into<String>, command: impl Into<String>) -> Self {
        let file = folder().join(format!("{name}.json"));
        Self::recorded_in(file, claim.into(), command.into())
    }

    fn recorded_in(file: PathBuf, claim: String, command: String) -> Self {
        Self {
            file: Some(file),
            claim,
            command,
            commit: commit(),
            further_claims: Vec::new(),
        }
    }

    /// Adds another claim, which shares the run's outcome.
    pub fn add_claim(&mut self, claim: &str, figure: String) {
        self.further_claims.push((claim.to_owned(), figure));
    }

    /// Records the result.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn finish(mut self, outcome: Outcome, figure: &str) -> io::Result<()> {
        self.write_once(outcome, figure)
    }

    fn write_once(&mut self, outcome: Outcome, figure: &str) -> io::Result<()> {
        let Some(file) = self.file.take() else {
            return Ok(());
        };
        let now = DateTime::from_timestamp_millis(SystemClock.unix().0).unwrap_or_default();
        let mut claims = vec![(self.claim.clone(), figure.to_owned())];
        claims.append(&mut self.further_claims);
        let results: Vec<_> = claims
            .into_iter()
            .map(|(claim, figure)| {
                let mut found = Found {
                    claim,
                    command: self.command.clone(),
                    outcome,
                    figure,
                    date: now.date_naive().to_string(),
                    commit: self.commit.clone(),
                    checksum: None,
                };
                found.checksum = Some(found.compute_checksum());
                found
            })
            .collect();
        std::fs::write(file, serde_json::to_string_pretty(&results)? + "\n")
    }
}

impl Drop for LongRun {
    fn drop(&mut self) {
        if let Err(error) = self.write_once(Outcome::Failed, "the run stopped before its end") {
            eprintln!("cannot record the failure of `{}`: {error}", self.command);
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

    fn start(file: &Path) -> LongRun {
        LongRun::recorded_in(file.to_owned(), "claim".to_owned(), "make it".to_owned())
    }

    fn recorded(file: &Path) -> Vec<Found> {
        serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap()
    }

    #[test]
    fn a_panic_replaces_every_earlier_result_with_a_failure() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let file = file.path();
        let outcomes = || {
            recorded(file)
                .iter()
                .map(|found| found.outcome)
                .collect::<Vec<_>>()
        };
        let mut run = start(file);
        run.add_claim("another", "1 handover".to_owned());
        run.finish(Outcome::Passed, "2 of 2").unwrap();
        assert_eq!(outcomes(), [Outcome::Passed; 2]);

        let failed = std::panic::catch_unwind(|| {
            let _run = start(file);
            panic!("a violation");
        });
        assert!(failed.is_err());
        assert_eq!(outcomes(), [Outcome::Failed]);
        assert!(recorded(file)[0].is_unedited());
    }

    #[test]
    fn an_edit_of_any_field_is_detected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        start(file.path())
            .finish(Outcome::Failed, "1 of 2")
            .unwrap();
        let found = recorded(file.path()).remove(0);
        assert!(found.is_unedited());
        assert_eq!((found.outcome, &*found.figure), (Outcome::Failed, "1 of 2"));

        let written = serde_json::to_value(found).unwrap();
        for field in written.as_object().unwrap().keys() {
            let mut edited = written.clone();
            edited[field] = "passed".into();
            let edited: Found = serde_json::from_value(edited).unwrap();
            assert!(!edited.is_unedited(), "{field}");
        }
    }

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
