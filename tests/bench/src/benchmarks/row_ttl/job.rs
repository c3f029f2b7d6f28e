//! The shipped plugin, deployed to a standalone cluster.

use std::fs;
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::ledger::Site;
use aedile_tests_support::tools;
use serde::Deserialize;

use super::server::DATABASE;
use super::table::{NAME, TIME_COLUMN, TTL_DAYS};
use super::{BATCH_SIZE, Span};
use crate::process::{cpu_time, mebibytes};

const MODULE: &str = "host/builtins/modules/row_ttl.wasm";
const MANIFEST: &str = "plugins/row-ttl/manifest.json";
const INSTANCE: &str = "bench";
const JOB: &str = "row-ttl.bench";
const MEBIBYTE: f64 = 1024.0 * 1024.0;

/// The settings that make a run count its rows first, and look for overdue ones afterwards.
pub(super) const LIMITS: &str = "max-delete = '60%'\nmax-overdue = '1h'";
/// Spares a job's first run the check for a hold, so that it costs the same as the later ones.
pub(super) const UNCHECKED: &str = "max-delete = '100%'";

#[derive(Deserialize)]
struct Manifest {
    grants: Vec<String>,
}

/// What one run of the job did and took.
pub(super) struct Run {
    pub(super) deleted: usize,
    pub(super) span: Span,
    pub(super) node_cpu: Duration,
    pub(super) plugin_mebibytes: f64,
    pub(super) node_mebibytes: f64,
}

pub(super) struct Job(Site);

impl Job {
    /// Deploys a job with these further lines of configuration. Its preflight needs the table.
    pub(super) async fn deploy(url: &str, further: &str) -> anyhow::Result<Self> {
        let entry = format!("[databases.{DATABASE}]\nurl = {url:?}\nplugins = [{JOB:?}]\n");
        let site = Site::new(Kind::Sqlite, &entry).await;
        // A standalone cluster's first leader creates its metadata.
        site.leader("founder").await.stop();

        let settings = tempfile::Builder::new().suffix(".toml").tempfile()?;
        let config = format!(
            "[config]\ndatabase = {DATABASE:?}\ntable = {NAME:?}\ncolumn = {TIME_COLUMN:?}\n\
             ttl = \"{TTL_DAYS}d\"\nbatch-size = {BATCH_SIZE}\n{further}\n"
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
    pub(super) async fn run(&self) -> anyhow::Result<Run> {
        let Self(site) = self;
        let mut history = site.metadata.raw().await?;
        let last_entry = "SELECT coalesce(max(id), 0) FROM aedile_run";
        let before = history.integers(last_entry).await?[0];

        let mut node = site.leader(&format!("node-{before}")).await;
        let start_up = cpu_time(node.id())?;
        site.command(0, &["plugin", "run", JOB, "--wait=10m"]);
        let node_cpu = cpu_time(node.id())? - start_up;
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
        Ok(Run {
            deleted: total("sum(detail ->> 'changed_rows')").await?.try_into()?,
            node_cpu,
            span: Span {
                started: UnixMillis(total("min(started_ms)").await?),
                ended: UnixMillis(total("max(ended_ms)").await?),
            },
            plugin_mebibytes: total("max(detail ->> 'peak_memory')").await? as f64 / MEBIBYTE,
            node_mebibytes,
        })
    }
}
