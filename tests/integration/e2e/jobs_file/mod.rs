//! `aedile apply` and `aedile export`, and the built-in jobs `sql`, `http`, `notify` and `pagerduty`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod apply;
mod approvals;
mod consent;
mod export;
mod groups;
mod http;
mod notify;
mod pipeline;
mod previews;
mod proxy;
mod receivers;
mod sql;
mod stops;
mod terminal;

use std::fs;

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::ledger::Site;
use aedile_tests_support::wait::until;
use serde_json::Value;
use tempfile::TempDir;

const GRANT: &str = "--grant=sql.execute";
const YEARLY: &str = "cron = '0 3 1 1 *'";

/// A standalone cluster without a running node, and the directory of its jobs file.
struct Project {
    site: Site,
    dir: TempDir,
}

impl Project {
    async fn new(metadata: Kind, config: &str) -> Self {
        let config = format!("heartbeat = '1s'\n{config}");
        let site = Site::new(metadata, &config).await;
        site.command(0, &["run", "--standalone", "--until-idle"]);
        let dir = tempfile::tempdir().unwrap();
        Self { site, dir }
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> String {
        let path = self.dir.path().join(name);
        fs::write(&path, contents).unwrap();
        path.display().to_string()
    }

    /// Runs `aedile apply` on a file with this text, and asserts its exit code.
    fn apply(&self, code: i32, text: &str, flags: &[&str]) -> Value {
        let file = self.write("jobs.toml", text);
        self.site
            .command(code, &[&["apply", &file], flags].concat())
    }

    /// The same without `--json`. Returns all that the command prints.
    fn apply_as_text(&self, code: i32, text: &str, flags: &[&str]) -> String {
        let (file, config) = (self.write("jobs.toml", text), self.site.config_flag());
        let output = binary::run(&[&["apply", &file, &config], flags].concat());
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{printed}");
        printed
    }

    fn plugin(&self, args: &[&str]) -> Value {
        self.site.command(0, &[&["plugin"], args].concat())
    }

    /// The index of the log's last row.
    async fn last_row(&self) -> i64 {
        let mut raw = self.site.metadata.raw().await.unwrap();
        raw.last().await.unwrap()
    }

    /// Requests a run, and returns the request's id.
    fn request(&self, plugin: &str) -> String {
        let queued = self.plugin(&["run", plugin]);
        queued["request"]["id"].as_str().unwrap().to_owned()
    }

    /// Waits until a request's record satisfies a condition.
    async fn await_request(&self, id: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let read = async || Some(self.site.command(0, &["runs", "show", id])).filter(&holds);
        until(what, BOUND, read).await.0
    }

    /// Waits for the end of a request, and asserts the exit code.
    fn outcome(&self, code: i32, id: &str) -> Value {
        self.site.command(code, &["runs", "show", id, "--wait=2m"])
    }
}

/// One field of each element of a list.
fn each(list: &Value, field: &str) -> Value {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item[field].clone()).collect()
}
