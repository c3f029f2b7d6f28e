//! A standalone cluster of `aedile run` processes, whose jobs are `job.0`, `job.1` and so on, or
//! `sql.0` and so on.

use std::process::Command;

use aedile_control::{JobReport, Role, Status, revision_key};
use aedile_state::Command::PutKvIfAbsent;
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::operator::Operator;
use aedile_tests_support::tools;
use anyhow::Context as _;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::cost::Meter;
use super::http::{Endpoint, TOKEN};
use super::server::{INCREMENT, Server};
use super::{Workload, until};

/// Selects the jobs' completed runs in `aedile_run`.
pub(super) const JOB_RUNS: &str = "plugin ~ '^(job|sql)[.]' AND outcome = 'done'";
/// Selects the outcomes of the requests that have succeeded.
const SERVED_REQUESTS: &str = "summary LIKE '% succeeded'";
/// The grants of `jobs/plugin.c` that need approval.
pub(super) const GRANTS: &str = "--grant=commands.put-kv,run.input";
/// The name in the manifests of the benchmark's own modules.
const PLUGIN: &str = "job";
/// New jobs run at once, and a node drops a record that it cannot write in time.
const JOBS_PER_STEP: usize = 100;

pub(super) fn run_path(job: usize) -> String {
    run_path_of(PLUGIN, job)
}

fn run_path_of(plugin: &str, job: usize) -> String {
    format!("/api/v1/plugins/{plugin}.{job}/run")
}

pub(super) struct Member {
    pub(super) process: Node,
    pub(super) api: Endpoint,
}

impl Member {
    pub(super) async fn status(&self) -> anyhow::Result<Status> {
        let mut answer = self.api.get("/api/v1/status").await?;
        Ok(serde_json::from_value(answer["node"].take())?)
    }
}

/// The jobs that a node has loaded.
pub(super) fn loaded_jobs(status: &Status) -> impl Iterator<Item = &JobReport> {
    let plugins = status.plugins.iter();
    plugins.filter(|plugin| plugin.name.contains('.') && plugin.revision.is_some())
}

pub(super) struct Installation {
    /// The leader first.
    pub(super) members: Vec<Member>,
    pub(super) server: Server,
    pub(super) jobs: usize,
    plugin: &'static str,
    dir: TempDir,
}

impl Installation {
    /// A stopped cluster with one job, which is deployed with these flags.
    pub(super) async fn new(module: &[u8], flags: &[&str]) -> anyhow::Result<Self> {
        let mut cluster = Self::empty(PLUGIN).await?;
        std::fs::write(cluster.dir.path().join("job.wasm"), module)?;
        let deploy = ["plugin", "deploy", "job.wasm", "--instance=0", "--force"];
        tools::passes(cluster.command().args(deploy).args(flags));
        cluster.jobs = 1;
        Ok(cluster)
    }

    /// A stopped cluster with `sql` jobs that each increment a row of `counter` on a schedule.
    pub(super) async fn of_statements(jobs: usize, cron: &str) -> anyhow::Result<Self> {
        let mut cluster = Self::for_statements(jobs).await?;
        cluster.write_jobs_file(jobs, cron)?;
        cluster.apply(&["--force"])?;
        cluster.jobs = jobs;
        Ok(cluster)
    }

    /// A stopped cluster without jobs, whose `sql` jobs may use a table `counter` with this many rows.
    pub(super) async fn for_statements(jobs: usize) -> anyhow::Result<Self> {
        let cluster = Self::empty("sql").await?;
        let server = &cluster.server;
        server.create_counters(jobs).await?;
        for statement in [
            "CREATE ROLE jobs LOGIN",
            "GRANT SELECT, UPDATE ON counter TO jobs",
            "GRANT CREATE ON SCHEMA public TO jobs",
        ] {
            server.run(statement).await?;
        }
        let url = server.url().replace("//postgres@", "//jobs@");
        let entry = format!("[databases.app]\nurl = {url:?}\nplugins = ['sql.*']\n");
        std::fs::write(cluster.dir.path().join("aedile.toml"), entry)?;
        Ok(cluster)
    }

    pub(super) fn write_jobs_file(&self, jobs: usize, cron: &str) -> std::io::Result<()> {
        let job = |id| {
            format!(
                "[[job]]\nname = 'sql.{id}'\nschedule = {{ cron = '{cron}' }}\n\
                 config = {{ database = 'app', statements = '{INCREMENT}{id}' }}\n"
            )
        };
        let entries: String = (0..jobs).map(job).collect();
        let file = self.dir.path().join("jobs.toml");
        std::fs::write(file, format!("group = 'bench'\n{entries}"))
    }

    /// Applies the jobs file, and returns the report.
    pub(super) fn apply(&self, flags: &[&str]) -> anyhow::Result<Value> {
        let apply = [
            "apply",
            "jobs.toml",
            "--grant=sql.execute",
            "--yes",
            "--json",
        ];
        let output = self.command().args(apply).args(flags).output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "{error}");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// A stopped cluster whose first leader has created the metadata.
    async fn empty(plugin: &'static str) -> anyhow::Result<Self> {
        let mut cluster = Self {
            members: Vec::new(),
            server: Server::start(&[]).await?,
            jobs: 0,
            plugin,
            dir: tempfile::tempdir()?,
        };
        std::fs::create_dir(cluster.dir.path().join("store"))?;
        cluster.start_node().await?;
        cluster.stop();
        Ok(cluster)
    }

    /// One node whose jobs have full histories, and are next due in a day.
    pub(super) async fn daily(workload: &Workload<'_>, jobs: usize) -> anyhow::Result<Self> {
        let mut cluster = Self::new(workload.module, &[GRANTS]).await?;
        cluster.start_node().await?;
        while cluster.jobs < jobs {
            cluster
                .grow_to(jobs.min(cluster.jobs + JOBS_PER_STEP))
                .await?;
            cluster.await_rows(0, JOB_RUNS, cluster.jobs).await?;
        }
        cluster.fill_history(workload.history).await?;
        Ok(cluster)
    }

    fn storage(&self) -> String {
        format!("file://{}/store", self.dir.path().display())
    }

    fn command(&self) -> Command {
        let mut command = binary::unconfigured(binary::path());
        command
            .current_dir(self.dir.path())
            .env("AEDILE_META_URL", self.server.url())
            .env("AEDILE_STORAGE", self.storage())
            .env("AEDILE_CACHE_DIR", self.dir.path().join("cache"))
            .env("AEDILE_COMPILE_TIMEOUT", "5m")
            .env("AEDILE_ADMIN_TOKEN", TOKEN);
        command
    }

    /// Adds instances by copying the revision of the first.
    pub(super) async fn grow_to(&mut self, jobs: usize) -> anyhow::Result<()> {
        let operator = Operator::at(&self.server.url(), &self.storage()).await;
        let key = |job: usize| revision_key(&format!("job.{job}"), 1);
        let view = operator.log().view();
        let revision = view.state.kv_get(&key(0)).context("the first job")?;
        let copies = (self.jobs..jobs).map(|job| PutKvIfAbsent {
            key: key(job),
            value: revision.to_vec(),
        });
        operator.log().propose(copies.collect()).await?;
        operator.close().await;
        self.jobs = jobs;
        Ok(())
    }

    /// Adds a node, and waits until it has loaded every job. The first one must also lead.
    pub(super) async fn start_node(&mut self) -> anyhow::Result<()> {
        let (name, api) = (format!("node-{}", self.members.len()), Endpoint::reserve()?);
        let mut command = self.command();
        command.args(["run", "--standalone", "--node", &name, "--admin"]);
        command.arg(api.port.address().to_string());
        let process = Node::of(command, &name, self.dir.path());
        let mut member = Member { process, api };
        let is_ready = |status: Status| {
            loaded_jobs(&status).count() == self.jobs
                && (status.role == Role::Holder || !self.members.is_empty())
        };
        until("the node is ready", async || {
            anyhow::ensure!(member.process.ended().is_none(), "{}", member.process.log());
            Ok(member.status().await.is_ok_and(is_ready))
        })
        .await?;
        self.members.push(member);
        Ok(())
    }

    pub(super) fn stop(&mut self) {
        for mut member in self.members.drain(..) {
            member.process.stop();
        }
    }

    /// Replaces each job's history with copies of its newest run, a minute apart, and restarts the node.
    pub(super) async fn fill_history(&mut self, runs: usize) -> anyhow::Result<()> {
        self.stop();
        let kept = "plugin, version, digest, node, epoch, outcome, summary, detail";
        let copy = format!(
            "WITH old AS (DELETE FROM aedile_run WHERE {JOB_RUNS} RETURNING *),
             newest AS MATERIALIZED (SELECT DISTINCT ON (plugin) * FROM old ORDER BY plugin, id DESC)
             INSERT INTO aedile_run ({kept}, started_ms, ended_ms)
             SELECT copies.* FROM generate_series({runs} - 1, 0, -1) AS age, LATERAL (
                 SELECT {kept}, started_ms - age * 60000, ended_ms - age * 60000 FROM newest OFFSET 0
             ) AS copies"
        );
        self.server.run(&copy).await?;
        self.server.vacuum("aedile_run").await?;
        let rows = self.rows(0, JOB_RUNS).await?;
        anyhow::ensure!(rows == self.jobs * runs, "the history has {rows} runs");
        self.start_node().await
    }

    pub(super) fn leader(&self) -> &Member {
        &self.members[0]
    }

    pub(super) fn meter(&self) -> Meter<'_> {
        let nodes = self.members.iter().map(|member| member.process.id());
        Meter {
            server: &self.server,
            nodes: nodes.collect(),
        }
    }

    /// The id of the history's last row.
    pub(super) async fn last_row(&self) -> anyhow::Result<usize> {
        self.server.number("SELECT max(id) FROM aedile_run").await
    }

    /// Counts the history's later rows that meet a condition.
    pub(super) async fn rows(&self, after: usize, condition: &str) -> anyhow::Result<usize> {
        let count = format!("SELECT count(*) FROM aedile_run WHERE id > {after} AND {condition}");
        self.server.number(&count).await
    }

    pub(super) async fn await_rows(
        &self,
        after: usize,
        condition: &str,
        count: usize,
    ) -> anyhow::Result<()> {
        let what = format!("the history has {count} new rows with {condition}");
        until(&what, async || {
            Ok(self.rows(after, condition).await? >= count)
        })
        .await
    }

    /// Requests runs of the first job one after another, and waits until their success is recorded.
    pub(super) async fn request(&self, body: &Value, count: usize) -> anyhow::Result<()> {
        let before = self.last_row().await?;
        self.leader().api.post_repeatedly(&run_path(0), body, count);
        self.await_rows(before, SERVED_REQUESTS, count).await
    }

    /// Requests a run of every job, and waits until their success is recorded.
    pub(super) async fn run_all(&self) -> anyhow::Result<()> {
        let before = self.last_row().await?;
        for job in 0..self.jobs {
            let path = run_path_of(self.plugin, job);
            self.leader().api.post(&path, &json!({})).await?;
        }
        self.await_rows(before, SERVED_REQUESTS, self.jobs).await
    }
}
