//! The shipped plugin, deployed to a standalone cluster.

use std::fs;

use aedile_clock::UnixMillis;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::ledger::Site;
use aedile_tests_support::tools;
use serde::Deserialize;

use super::server::{DATABASE, Server};
use super::table::{NAME, Shape, TIME_COLUMN, TTL_DAYS, Table};
use super::{BATCH_SIZE, Span};
use crate::process::mebibytes;

const MODULE: &str = "host/builtins/modules/row_ttl.wasm";
const MANIFEST: &str = "plugins/row-ttl/manifest.json";
const INSTANCE: &str = "bench";
const JOB: &str = "row-ttl.bench";
const MEBIBYTE: f64 = 1024.0 * 1024.0;
/// A deploy's preflight check needs the table.
const PREFLIGHT_TABLE: Table = Table {
    shape: Shape::Scattered,
    rows: 2,
};

#[derive(Deserialize)]
struct Manifest {
    grants: Vec<String>,
}

/// What one run of the job took.
pub(super) struct Run {
    pub(super) span: Span,
    pub(super) plugin_mebibytes: f64,
    pub(super) node_mebibytes: f64,
}

pub(super) struct Job(Site);

impl Job {
    pub(super) async fn deploy(server: &Server) -> anyhow::Result<Self> {
        server.reset(PREFLIGHT_TABLE).await?;
        let url = server.url();
        let entry = format!("[databases.{DATABASE}]\nurl = {url:?}\nplugins = [{JOB:?}]\n");
        let site = Site::new(Kind::Sqlite, &entry).await;
        // A standalone cluster's first leader creates its metadata.
        site.leader("founder").await.stop();

        let settings = tempfile::Builder::new().suffix(".toml").tempfile()?;
        let config = format!(
            "[config]\ndatabase = {DATABASE:?}\ntable = {NAME:?}\ncolumn = {TIME_COLUMN:?}\n\
             ttl = \"{TTL_DAYS}d\"\nbatch-size = {BATCH_SIZE}\n"
        );
        fs::write(&settings, config)?;
        let manifest: Manifest = serde_json::from_str(&tools::text(MANIFEST))?;
        let deploy = [
            "plugin",
            "deploy",
            &tools::root().join(MODULE).display().to_string(),
            &format!("--instance={INSTANCE}"),
            &format!("--settings={}", settings.path().display()),
            &format!("--grant={}", manifest.grants.join(",")),
            "--on-demand",
        ];
        site.command(0, &deploy);
        Ok(Self(site))
    }

    /// Runs the job to its end on a new node, whose peak memory is therefore this run's.
    pub(super) async fn run(&self, table: Table) -> anyhow::Result<Run> {
        let Self(site) = self;
        let mut history = site.metadata.raw().await?;
        let last_entry = "SELECT coalesce(max(id), 0) FROM aedile_run";
        let before = history.integers(last_entry).await?[0];

        let mut node = site.leader(&format!("node-{before}")).await;
        let outcome = site.command(0, &["plugin", "run", JOB, "--wait=10m"]);
        let node_mebibytes = mebibytes(node.id(), "VmHWM")?;
        node.stop();

        // A long run has several entries.
        let mut total = async |aggregate: &str| {
            let query = format!(
                "SELECT {aggregate} FROM aedile_run \
                 WHERE id > {before} AND plugin = '{JOB}' AND outcome IN ('more', 'done')"
            );
            anyhow::Ok(history.integers(&query).await?[0])
        };
        let deleted = total("sum(detail ->> 'changed_rows')").await?;
        anyhow::ensure!(
            usize::try_from(deleted)? == table.expired_rows(),
            "the history accounts for {deleted} deleted rows of {table:?}: {outcome}"
        );
        Ok(Run {
            span: Span {
                started: UnixMillis(total("min(started_ms)").await?),
                ended: UnixMillis(total("max(ended_ms)").await?),
            },
            plugin_mebibytes: total("max(detail ->> 'peak_memory')").await? as f64 / MEBIBYTE,
            node_mebibytes,
        })
    }
}
