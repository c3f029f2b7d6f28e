//! Follows a plugin's run history, runs a plugin on request, and approves held runs.

mod approve;
mod held;
pub(crate) mod input;
pub(crate) mod requested;
pub(crate) mod retry;
pub(crate) mod search;

use std::ops::ControlFlow;
use std::time::Duration;

use aedile_control as control;
use aedile_control::Heartbeat;
pub use aedile_control::{Declared, RequestedRun, RunState, WaitKind, WaitReason};
use aedile_log::{Condition, LogError, Reader, RowKind, RunHistory, RunRecord};
pub use requested::{RequestPage, RunTarget, follow_request, request_page};
pub use retry::{Retried, Retry};
pub use search::{RunSearch, known_jobs};

pub use self::approve::{approve, held, held_in_group};
pub use self::held::HeldRun;
pub use self::requested::{Requested, RunQueue, cancel, find, input_to_repeat, is_id, list};
use crate::{Cluster, Error, check_name};

/// How often to look for new runs.
pub const POLL_INTERVAL: Duration = Duration::from_millis(250);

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
        let unseen = [Condition::After(self.seen)];
        let query = RowKind::Runs(Some(&self.plugin)).matching(&unseen);
        let mut runs = RunHistory::Reader(&self.reader)
            .newest(query, limit)
            .await?;
        self.seen = runs.first().map_or(self.seen, |newest| newest.id);
        runs.reverse();
        Ok(runs)
    }

    /// Whether the plugin is built in, is reported by a node or has a revision.
    ///
    /// # Errors
    /// The database cannot be read.
    pub async fn job_exists(&self) -> Result<bool, Error> {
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

/// Visits the runs, newest first, until `visit` returns `true`.
///
/// # Errors
/// The database fails.
pub async fn each(
    reader: &Reader,
    mut visit: impl FnMut(RunRecord) -> bool,
) -> Result<(), LogError> {
    let step = |run| {
        if visit(run) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    RunHistory::Reader(reader)
        .scan(RowKind::Runs(None).all(), usize::MAX, step)
        .await
}
