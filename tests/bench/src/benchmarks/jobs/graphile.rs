//! Graphile Worker on its own server.

use aedile_tests_support::binary::Node;
use aedile_tests_support::tools;
use serde_json::Value;
use tempfile::TempDir;

use super::cost::Meter;
use super::http::Endpoint;
use super::server::Server;
use super::{SOURCES, until};

pub(super) const NAME: &str = "Graphile Worker";

pub(super) struct Graphile {
    pub(super) process: Node,
    endpoint: Endpoint,
    server: Server,
    _dir: TempDir,
}

impl Graphile {
    /// Starts a worker with this many jobs that increment a counter every minute.
    pub(super) async fn start(cron_jobs: usize) -> anyhow::Result<Self> {
        let packages = tools::root().join("target/toolchains/peers");
        anyhow::ensure!(packages.is_dir(), "{NAME} is missing: run `.ci/setup jobs`");
        let server = Server::start(&[]).await?;
        server.create_counters(cron_jobs).await?;
        let (dir, endpoint) = (tempfile::tempdir()?, Endpoint::reserve()?);
        let mut command = tools::program("node");
        command
            .args([tools::root().join(SOURCES).join("worker.mjs"), packages])
            .args([
                server.url(),
                endpoint.port.number().to_string(),
                cron_jobs.to_string(),
            ])
            .env("NO_LOG_SUCCESS", "1");
        let mut process = Node::of(command, "graphile", dir.path());
        until("the worker listens", async || {
            anyhow::ensure!(process.ended().is_none(), "{}", process.log());
            Ok(endpoint.get("/").await.is_ok())
        })
        .await?;
        Ok(Self {
            process,
            endpoint,
            server,
            _dir: dir,
        })
    }

    pub(super) fn meter(&self) -> Meter<'_> {
        Meter {
            server: &self.server,
            nodes: vec![self.process.id()],
        }
    }

    /// Adds jobs one after another, and waits until they have succeeded.
    pub(super) async fn request(&self, payload: &Value, count: usize) -> anyhow::Result<()> {
        let before = self.completed().await?;
        self.endpoint.post_repeatedly("/", payload, count);
        let queued = "SELECT count(*) FROM graphile_worker.jobs";
        until("the worker's queue is empty", async || {
            Ok(self.server.number(queued).await? == 0)
        })
        .await?;
        let done = self.completed().await? - before;
        anyhow::ensure!(done >= count, "{NAME} completed {done} of {count} jobs");
        Ok(())
    }

    async fn completed(&self) -> anyhow::Result<usize> {
        Ok(serde_json::from_value(self.endpoint.get("/").await?)?)
    }
}
