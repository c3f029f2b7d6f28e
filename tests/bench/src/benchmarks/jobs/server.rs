//! A private PostgreSQL server for one product.

use std::cell::Cell;
use std::time::Duration;

use aedile_tests_support::databases::{Cluster, Raw};
use anyhow::Context as _;

use crate::process::{parent, server_time};

/// These keep the server from cleaning up after the set-up during a measurement.
const SETTINGS: [&str; 2] = ["autovacuum = off", "checkpoint_timeout = '1h'"];
/// A scheduled statement, which the job's number completes.
pub(super) const INCREMENT: &str = "UPDATE counter SET n = n + 1 WHERE id = ";

pub(super) struct Server {
    /// The harness's only connection, which a query takes and puts back.
    connection: Cell<Option<Raw>>,
    /// The process that serves that connection.
    own_backend: u32,
    cluster: Cluster,
}

impl Server {
    pub(super) async fn start(settings: &[&str]) -> anyhow::Result<Self> {
        let mut cluster = Cluster::start().await?;
        let mut connection = Raw::connect(&cluster.maintenance_url()).await?;
        for setting in SETTINGS.iter().chain(settings) {
            connection
                .run(&format!("ALTER SYSTEM SET {setting}"))
                .await?;
        }
        connection.close().await?;
        cluster.stop();
        cluster.restart().await?;
        let mut connection = Raw::connect(&cluster.maintenance_url()).await?;
        // A parallel worker's time would count as the product's.
        connection
            .run("SET max_parallel_workers_per_gather = 0")
            .await?;
        let backend = connection
            .integers("SELECT pg_backend_pid()::bigint")
            .await?;
        Ok(Self {
            connection: Cell::new(Some(connection)),
            own_backend: backend[0].try_into()?,
            cluster,
        })
    }

    pub(super) fn url(&self) -> String {
        self.cluster.maintenance_url()
    }

    /// Runs a statement, and returns its first column.
    pub(super) async fn run(&self, sql: &str) -> anyhow::Result<Vec<i64>> {
        let mut connection = self.connection.take().context("one query at a time")?;
        let column = connection.integers(sql).await;
        self.connection.set(Some(connection));
        column.with_context(|| sql.to_owned())
    }

    /// The value of a query that returns one number. `NULL` is 0.
    pub(super) async fn number(&self, query: &str) -> anyhow::Result<usize> {
        let sql = format!("SELECT coalesce(({query}), 0)::bigint");
        Ok(self.run(&sql).await?[0].try_into()?)
    }

    /// Creates the table that the jobs change.
    pub(super) async fn create_counters(&self, jobs: usize) -> anyhow::Result<()> {
        self.run("CREATE TABLE counter (id int PRIMARY KEY, n int)")
            .await?;
        self.run(&format!(
            "INSERT INTO counter SELECT generate_series(0, {jobs} - 1), 0"
        ))
        .await?;
        Ok(())
    }

    /// Leaves a table that was filled in bulk as the server's housekeeping would.
    pub(super) async fn vacuum(&self, table: &str) -> anyhow::Result<()> {
        self.run(&format!("VACUUM ANALYZE {table}")).await?;
        self.run("CHECKPOINT").await.map(drop)
    }

    /// The time of all its processes, living or ended, except the harness's backend.
    pub(super) fn cpu_time(&self) -> anyhow::Result<Duration> {
        server_time(parent(self.own_backend)?, Some(self.own_backend))
    }
}
