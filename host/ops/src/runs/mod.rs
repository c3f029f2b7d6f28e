//! Follows a plugin's run history, and runs a plugin on request.

pub(crate) mod requested;

use std::time::Duration;

use aedile_log::{LogError, Reader, RunRecord};
use aedile_runtime::control;
pub use aedile_runtime::control::{RequestedRun, RunState, WaitKind, WaitReason};
use aedile_runtime::internal::Heartbeat;

pub use self::requested::{
    Requested, RunQueue, cancel, find, input_to_repeat, is_id, list, repeat, request,
    request_with_input, wait,
};
use crate::{Cluster, Error, check_name};

/// How often to look for new runs.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs per query.
const PAGE: u32 = 64;
/// Ids to read again, because concurrent inserts can become visible out of order.
const OVERLAP: i64 = 32;

/// A cursor over one plugin's runs, on all nodes.
#[derive(Debug)]
pub struct RunFeed {
    pub(crate) reader: Reader,
    pub(crate) plugin: String,
    /// Runs up to this id have been returned or skipped.
    seen: i64,
}

impl RunFeed {
    /// Opens a cursor before the plugin's oldest run.
    ///
    /// # Errors
    /// The name is invalid, or the database is unreachable.
    pub async fn open(cluster: &Cluster, plugin: &str) -> Result<Self, Error> {
        Ok(Self {
            plugin: check_name(plugin)?.to_owned(),
            reader: cluster.reader().await?,
            seen: 0,
        })
    }

    /// Returns the latest `limit` runs recorded since the previous call, oldest first.
    ///
    /// # Errors
    /// The database cannot be read. The cursor does not move, so a retry misses nothing.
    pub async fn poll(&mut self, limit: usize) -> Result<Vec<RunRecord>, Error> {
        let mut runs = Vec::new();
        let mut before = i64::MAX;
        let mut seen = self.seen;
        while before > self.seen && runs.len() < limit {
            let page = self.reader.runs_before(before, PAGE).await?;
            before = page.get(PAGE as usize - 1).map_or(0, |last| last.id);
            for run in page.into_iter().filter(|run| run.id > self.seen) {
                seen = seen.max(run.id - OVERLAP);
                if run.plugin == self.plugin {
                    seen = seen.max(run.id);
                    runs.push(run);
                }
            }
        }
        self.seen = seen;
        runs.truncate(limit);
        runs.reverse();
        Ok(runs)
    }

    /// Whether the plugin is built in, is reported by a node or has a revision.
    ///
    /// # Errors
    /// The database cannot be read.
    pub async fn plugin_exists(&self) -> Result<bool, Error> {
        let name = &self.plugin;
        let nodes = self.reader.nodes().await?;
        let mut heartbeats = nodes.iter().map(Heartbeat::of);
        Ok(aedile_builtins::find(name).is_some()
            || heartbeats.any(|node| node.plugin(name).is_some())
            || control::latest(&self.reader.view().await?.state, name).is_some())
    }

    /// Closes the database connection.
    pub async fn close(self) {
        self.reader.close().await;
    }
}

/// Number of runs per query.
const SEARCH_PAGE: u32 = 500;

/// Visits the runs, newest first, until `visit` returns `true`.
///
/// # Errors
/// The database fails.
pub async fn each(
    reader: &Reader,
    mut visit: impl FnMut(RunRecord) -> bool,
) -> Result<(), LogError> {
    let mut before = i64::MAX;
    loop {
        let page = reader.runs_before(before, SEARCH_PAGE).await?;
        let last = page.len() < SEARCH_PAGE as usize;
        for run in page {
            before = run.id;
            if visit(run) {
                return Ok(());
            }
        }
        if last {
            return Ok(());
        }
    }
}
