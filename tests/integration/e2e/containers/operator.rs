//! What the installation guide's reader does with a standalone cluster, however it is deployed.

use std::fs::File;
use std::process::Command;

use aedile_tests_support::databases::Raw;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::tools::{passes, root, text};
use aedile_tests_support::wait::until;
use serde_json::Value;

use super::image::{Image, Variables};

pub(crate) const GUIDE: &str = "docs/start/install.md";
pub(crate) const JOBS: &str = "examples/deployment/jobs.toml";
/// The table of `sample-app.sql`, for any database. Two of its rows have expired.
pub(crate) const SESSIONS: &str = "\
    CREATE TABLE sample_sessions (id bigint PRIMARY KEY, last_seen timestamptz);
    INSERT INTO sample_sessions VALUES (1, '2020-01-01 00:00:00'), (2, '2020-01-02 00:00:00'),
        (3, CURRENT_TIMESTAMP), (4, CURRENT_TIMESTAMP)";

/// The rest of each line of the guide that starts with `prefix`.
pub(crate) fn documented(prefix: &str) -> Vec<String> {
    let guide = text(GUIDE);
    let lines = guide.lines().filter_map(|line| line.strip_prefix(prefix));
    let lines: Vec<_> = lines.map(str::to_owned).collect();
    assert!(!lines.is_empty(), "{GUIDE} has no `{prefix}`");
    lines
}

pub(crate) struct Operator<'a> {
    pub(crate) image: &'a Image,
    pub(crate) user: u32,
    pub(crate) variables: &'a Variables,
}

impl Operator<'_> {
    fn command(&self, line: &str) -> Command {
        let redirected = line.strip_suffix(" < jobs.toml");
        let mut command = self.image.command(self.user, ["aedile"], self.variables);
        command.args(redirected.unwrap_or(line).split(' '));
        if redirected.is_some() {
            command.stdin(File::open(root().join(JOBS)).unwrap());
        }
        command
    }

    pub(crate) fn run(&self, line: &str) {
        passes(&mut self.command(line));
    }

    /// Repeats a command until its JSON output meets a condition.
    async fn await_json(&self, line: &str, condition: impl Fn(&Value) -> bool) {
        let is_met = async || {
            let output = self.command(line).arg("--json").output().unwrap();
            let json = serde_json::from_slice(&output.stdout).ok();
            json.filter(&condition)
        };
        until(line, BOUND, is_met).await;
    }

    pub(crate) async fn await_leader(&self) {
        self.await_json("status", |status| {
            let mut nodes = status["nodes"].as_array().into_iter().flatten();
            status["standalone"] == true && nodes.any(|node| node["role"] == "holder")
        })
        .await;
    }

    /// Waits until the nodes have run the applied job and backed it up, both by themselves.
    pub(crate) async fn await_run_and_backup(&self, app: &mut Raw, metadata: &mut Raw) {
        let deployed = metadata.last().await.unwrap();
        await_expiry(app).await;
        self.await_json("backup list", |list| {
            list["chains"][0]["rows"][1].as_i64() >= Some(deployed)
        })
        .await;
        self.run("check");
    }

    /// Checks that the job is still deployed, and deletes a further row.
    pub(crate) async fn run_job_again(&self, app: &mut Raw) {
        let expired = "INSERT INTO sample_sessions VALUES (5, '2020-01-01 00:00:00')";
        app.run(expired).await.unwrap();
        self.run("plugin run row-ttl.sessions --wait 2m");
        await_expiry(app).await;
    }
}

async fn await_expiry(app: &mut Raw) {
    let expired = async || {
        let ids = app.integers("SELECT id FROM sample_sessions ORDER BY id");
        (ids.await.unwrap() == [3, 4]).then_some(())
    };
    until("only the recent sessions", BOUND, expired).await;
}
