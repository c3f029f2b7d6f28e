//! Runs `aedile plugin dev` and reads its reports.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::wait::until;
use serde_json::Value;

use crate::Toolchain;

/// A report may follow the build and compilation of a language runtime on a busy machine.
const BOUND: Duration = Duration::from_secs(600);

/// A running `plugin dev`.
#[derive(Debug)]
pub struct Dev {
    /// Its process.
    pub process: Node,
    project: PathBuf,
    reports_read: usize,
}

impl Dev {
    /// Starts it in `project`, with a compile cache that only this project uses.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn start(project: &Path, flags: &[&str]) -> Self {
        fs::write(project.join("reports.json"), "").expect("a writable file");
        let mut command = binary::unconfigured("sh");
        command
            .args(["-c", "exec \"$0\" plugin dev --json \"$@\" > reports.json"])
            .arg(binary::path())
            .args(["--compile-timeout", "10m", "--cache-dir", ".cache"])
            .args(flags)
            .current_dir(project)
            .env("CLANG", Toolchain::clang());
        Self {
            process: Node::of(command, "dev", project),
            project: project.to_owned(),
            reports_read: 0,
        }
    }

    /// Waits for the next report.
    ///
    /// # Panics
    /// If none arrives.
    pub async fn report(&mut self) -> Value {
        let read = async || {
            assert_eq!(self.process.ended(), None, "{}", self.process.log());
            let text = fs::read_to_string(self.project.join("reports.json")).ok()?;
            text.lines().nth(self.reports_read)?.parse().ok()
        };
        let (report, _) = until("a test report", BOUND, read).await;
        self.reports_read += 1;
        report
    }

    /// Replaces text in one of the project's files, and waits for the report.
    ///
    /// # Panics
    /// If the file lacks that text.
    pub async fn edit(&mut self, file: &str, old: &str, new: &str) -> Value {
        let (path, staged) = (self.project.join(file), self.project.join(".staged"));
        let text = fs::read_to_string(&path).expect("a file");
        assert!(text.contains(old), "{file} lacks {old}");
        // A file that is written in place could be seen empty, and cause a second report.
        fs::write(&staged, text.replace(old, new)).expect("a writable file");
        fs::rename(staged, path).expect("a writable folder");
        self.report().await
    }
}
