//! Ends the requests that will never run, and clears ended ones from the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, watch};
use aedile_control as control;
use aedile_control::model::error::chain;
use aedile_control::runs::requested::finish::KeyWriter as _;
use aedile_control::runs::requested::{finish, queue};
use aedile_control::{ControlError, Heartbeat, JobState};
use aedile_state::KeyWatch;

use super::requests::QueueOwner;
use crate::source::JobSet;

const INTERVAL: Duration = Duration::from_secs(1);
/// How long no node may have a plugin before its requests are cancelled. A node may be
/// restarting, or compiling the file.
const ABSENCE: Duration = Duration::from_secs(120);
/// How long the history may refuse outcomes before they are dropped. A node needs no privilege
/// on that table, and the state must not grow without it.
const HISTORY_OUTAGE: Duration = Duration::from_secs(600);

/// The most outcomes that move to the history together.
const ARCHIVE_BATCH: usize = 128;

pub(super) const FILE_REMOVED: &str = "the job's file was removed";

pub(super) struct Sweep<'a> {
    owner: &'a QueueOwner,
    changes: KeyWatch,
    /// The keys of all requests. In the state they lie between the plugins' revisions.
    keys: BTreeSet<Arc<str>>,
    /// Since when this node has lacked each plugin that has requests.
    absent: BTreeMap<String, BootInstant>,
    history_failing_since: Option<BootInstant>,
}

/// Sweeps until the term ends. A round without requests makes no queries.
pub(super) async fn sweep_requests(owner: &QueueOwner, set: watch::Receiver<Arc<JobSet>>) {
    let mut sweep = Sweep::new(owner);
    let rounds = async {
        loop {
            let now = set.borrow().clone();
            sweep.round(&now).await;
            owner.clock.sleep(INTERVAL).await;
        }
    };
    // Every step is fenced or can be repeated, so a round may end anywhere.
    owner.stop.run_until_cancelled(rounds).await;
}

impl<'a> Sweep<'a> {
    pub(super) fn new(owner: &'a QueueOwner) -> Self {
        Self {
            owner,
            changes: KeyWatch::default(),
            keys: BTreeSet::new(),
            absent: BTreeMap::new(),
            history_failing_since: None,
        }
    }

    /// The plugins that have any key of a request.
    fn plugins(&mut self) -> BTreeSet<String> {
        let state = &self.owner.log().view().state;
        self.keys.extend(self.changes.advance(state));
        self.keys
            .retain(|key| queue::job_of_key(key).is_some() && state.kv_get(key).is_some());
        let plugins = self.keys.iter().filter_map(|key| queue::job_of_key(key));
        plugins.map(str::to_owned).collect()
    }

    pub(super) async fn round(&mut self, set: &JobSet) {
        let plugins = self.plugins();
        self.absent
            .retain(|name, _| plugins.contains(name.as_str()));
        for plugin in &plugins {
            let enabled = set
                .plugins
                .get(plugin)
                .filter(|loaded| loaded.settings.enabled);
            if enabled.and_then(|loaded| loaded.settings.lease.as_ref())
                != self.owner.lease.as_ref()
            {
                continue;
            }
            if let Err(error) = self.sweep(set, plugin).await {
                tracing::warn!(
                    plugin,
                    error = chain(&error),
                    "failed to update requested runs"
                );
            }
        }
    }

    async fn sweep(&mut self, set: &JobSet, plugin: &str) -> Result<(), ControlError> {
        let owner = self.owner;
        let view = owner.log().view();
        let is_gone = self.is_gone(set, plugin).await?;
        if is_gone || !set.orphaned_requests.is_empty() {
            let orphaned = queue::pending(&view.state, plugin)
                .filter(|request| is_gone || set.orphaned_requests.contains(&request.key))
                .filter(|request| request.cancellation(&view.state).is_none());
            owner
                .write(
                    orphaned
                        .map(|request| request.cancel(FILE_REMOVED))
                        .collect(),
                )
                .await?;
        }
        finish::end_cancelled(owner, plugin).await?;
        let view = owner.log().view();
        let mut deletes = Vec::new();
        for ids in finish::ended_ids(&view.state, plugin).chunks(ARCHIVE_BATCH) {
            match finish::archive(owner.log(), &view.state, plugin, ids).await {
                Ok(()) => self.history_failing_since = None,
                Err(error) => {
                    let now = owner.clock.boot();
                    let since = *self.history_failing_since.get_or_insert_with(|| {
                        tracing::warn!(
                            plugin,
                            error = chain(&error),
                            "failed to record a requested run"
                        );
                        now
                    });
                    if now.since(since) < HISTORY_OUTAGE {
                        break;
                    }
                    tracing::warn!(?ids, "dropping outcomes that the history does not accept");
                }
            }
            deletes.extend(ids.iter().flat_map(|id| finish::forget(&view.state, id)));
        }
        owner.write(deletes).await
    }

    /// Whether a plugin's file was removed while this node was not watching.
    async fn is_gone(&mut self, set: &JobSet, plugin: &str) -> Result<bool, ControlError> {
        let log = self.owner.log();
        let is_deployed = || {
            control::latest(&log.view().state, plugin)
                .is_some_and(|latest| !latest.is_ok_and(|revision| revision.record.removed))
        };
        if set.has(plugin) || is_deployed() {
            self.absent.remove(plugin);
            return Ok(false);
        }
        let now = self.owner.clock.boot();
        if now.since(*self.absent.entry(plugin.to_owned()).or_insert(now)) < ABSENCE {
            return Ok(false);
        }
        self.absent.remove(plugin);
        let since = log.database_now().await?.0 - ABSENCE.as_millis() as i64;
        let mut nodes = log.records().nodes().await?;
        nodes.retain(|node| node.seen.0 >= since);
        Ok(nodes.iter().all(|node| {
            Heartbeat::of(node)
                .plugin(plugin)
                .is_none_or(|plugin| plugin.state == JobState::Absent)
        }))
    }
}
