//! A cluster's leases, backlog, nodes and recent runs, as read from its database.

use aedile_backup::admission::Refusal;
use aedile_backup::archive::why_pending;
use aedile_control::compat::{DialectStatus, LeasePolicy};
use aedile_control::model::status::is_gone;
use aedile_control::{
    Counted, Items, JobHealth, LeaseStatus, NodeConfig, Reclaimed, ReclaimedTotals, SHARED_LEASE,
    Status, last_pass_warnings,
};
use aedile_log::{DivergenceRecord, LogError, NodeRecord, Reader, RunRecord};
use aedile_state::{Mode, RestoreActivation};
use aedile_storage::{StorageError, Store};
use serde::{Deserialize as _, Serialize};

use crate::Cluster;
use crate::inspect::health;
use crate::inspect::in_force::Nodes;
use crate::inspect::listing::Listing;
pub use crate::inspect::overview::NodeRole;
use crate::inspect::overview::heartbeats;
use crate::node::review;
use crate::recovery::{BackupStatus, backup_status};
use crate::runs::HeldRun;
use crate::standalone::admission::report::known_refusal;
use crate::standalone::{self, StoreUse};

/// How many records of the lease history are searched for the last pass.
const RECENT_TERMS: u32 = 50;

const PICOMQ_LEADS: &str = "Aedile's maintenance and backups are paused while a PicoMQ node holds \
                            the lease; to lead, a node needs --take-over and must pass \
                            `aedile check`";

/// The status of a cluster. It serializes as `aedile status --json`. Times are Unix milliseconds.
#[derive(Debug, Serialize)]
pub struct ClusterStatus {
    /// The database's time.
    pub now: i64,
    /// All leases.
    pub leases: Vec<LeaseStatus>,
    /// The log's dialect and its verification.
    pub dialect: DialectStatus,
    /// The size of the metadata.
    pub state: Counted,
    /// The storage that was reclaimed, or is about to be.
    pub reclaimed: ReclaimedTotals,
    /// The archive of the metadata; `None` if no node has reported on it.
    pub backup: Option<BackupStatus>,
    /// The nodes that have reported.
    pub nodes: Vec<NodeReport>,
    /// Recent runs, newest first.
    pub runs: Vec<RunSummary>,
    /// The nodes whose state a snapshot contradicts.
    pub divergences: Vec<Divergence>,
    /// Problems of the cluster as a whole.
    pub warnings: Vec<String>,
    /// Whether the cluster runs without PicoMQ.
    pub standalone: bool,
    /// Each job's health, the failing and late ones first. Only its JSON is stable.
    pub jobs: Vec<JobHealth>,
    /// The runs that wait for an approval, in the order of `jobs`.
    pub held: Vec<HeldRun>,
    /// Why a standalone database runs no job; also the first warning. Only its JSON is stable.
    pub refusal: Option<Refusal>,
    /// What its text shows.
    #[serde(skip)]
    pub listing: Listing,
    /// The position in `warnings` of the one about a database that only Aedile has used.
    #[serde(skip)]
    undecided: Option<usize>,
}

/// A node's last heartbeat.
#[derive(Debug, Serialize)]
pub struct NodeReport {
    /// The node's name.
    pub node: String,
    /// Its version of Aedile.
    pub version: String,
    /// When it started.
    pub started: i64,
    /// When it last reported.
    pub seen: i64,
    /// Whether it has stopped reporting.
    pub gone: bool,
    /// Its role.
    pub role: NodeRole,
    /// The last log row that it has applied.
    pub applied_index: u64,
    /// What it reported, without the leases that it has lost since; `None` if another version wrote an unknown format.
    pub status: Option<Status>,
}

/// A tick that did work or failed.
#[derive(Debug, Serialize)]
pub struct RunSummary {
    /// The id for `aedile runs show`.
    pub id: i64,
    /// The plugin's name.
    pub plugin: String,
    /// The plugin's version.
    pub version: String,
    /// The module's digest.
    pub digest: String,
    /// The node that ran it.
    pub node: String,
    /// The epoch of that node's term.
    pub epoch: u64,
    /// When the tick started.
    pub started: i64,
    /// When it ended.
    pub ended: i64,
    /// How it ended.
    pub outcome: String,
    /// What it did, followed by the number of failed items if there are any.
    pub summary: String,
    /// The storage that it reclaimed, if recorded.
    pub reclaimed: Option<Reclaimed>,
}

/// A snapshot that contradicts a node's state.
#[derive(Debug, Serialize)]
pub struct Divergence {
    /// The node's name.
    pub node: String,
    /// The snapshot's index.
    pub index: u64,
    /// The first section that differs.
    pub section: String,
    /// When the node noticed.
    pub found: i64,
    /// The same as a sentence.
    pub reason: String,
}

impl ClusterStatus {
    /// Reads the status, with at most `runs` runs. Revisions that override the plugin settings in `own`
    /// cause a warning. It briefly compares a standalone database with the store of `cluster`.
    ///
    /// # Errors
    /// The database fails or its log is unreadable. The store causes none.
    pub async fn read(
        reader: &Reader,
        runs: u32,
        own: &NodeConfig,
        cluster: Option<&Cluster>,
    ) -> Result<Self, LogError> {
        let (view, verification) = reader.verified_view().await?;
        let (nodes, leases, now) = heartbeats(reader).await?;
        let runs = reader.runs(runs).await?.into_iter();
        let divergences = reader.divergences().await?.into_iter();
        let refusal = known_refusal(reader, &view.state, (&nodes, &leases, now), cluster).await;
        let mut warnings: Vec<_> = refusal.iter().map(ToString::to_string).collect();
        warnings.extend(review::cluster(&view.state, &Nodes::new(&nodes, now), own));
        warnings.extend(crate::standalone::admission::report::copy_warning(
            &nodes, now,
        ));
        warnings.extend(crate::standalone::lost_commits::warning(&view.state, now));
        warnings.extend(crate::change::repeats::unsettled_warnings(&view.state, now));
        warnings.extend(last_pass_warnings(&reader.terms(RECENT_TERMS).await?));
        let policy = LeasePolicy::of(view.state.dialect());
        if leases.iter().any(|row| picomq_leads(row, policy)) {
            warnings.push(PICOMQ_LEADS.to_owned());
        }
        let mode = Mode::of(&view.state);
        let is_used = view.index > 0 || !nodes.is_empty();
        let undecided = (!mode.is_claimed() && is_used).then_some(warnings.len());
        warnings
            .extend(undecided.map(|_| format!("{}; see `aedile check`", standalone::UNDECIDED)));
        if mode.restore_activation() == RestoreActivation::OperatorConfirmation {
            warnings.extend(why_pending(&view.state).map(str::to_owned));
        }
        let backup = backup_status(&nodes, now);
        let jobs = health::read(reader, &view.state, &nodes, &leases, now).await?;
        let listing = Listing::of(&view.state).with_nodes(&nodes).with_jobs(&jobs);
        let held_by = |job: &JobHealth| HeldRun::listed(&view.state, &job.plugin);
        let nodes = node_reports(&nodes, &leases, now);
        Ok(Self {
            now,
            warnings,
            standalone: mode.is_reported_as_standalone(),
            held: jobs.iter().filter_map(held_by).collect(),
            jobs,
            refusal,
            listing,
            undecided,
            backup,
            leases,
            dialect: DialectStatus::new(&view, verification),
            state: Counted::new(&view, now),
            reclaimed: ReclaimedTotals::new(&view.state),
            nodes,
            runs: runs.map(RunSummary::new).collect(),
            divergences: divergences.map(Divergence::new).collect(),
        })
    }

    /// Suggests `--standalone` for a database that only Aedile has used, unless the store shows that
    /// it may have replaced a lost one. For any other database, the store is not opened.
    ///
    /// # Errors
    /// The store fails.
    pub async fn advise(
        &mut self,
        open: impl FnOnce() -> Result<Store, StorageError>,
    ) -> Result<(), StorageError> {
        if let Some(warning) = self
            .undecided
            .and_then(|position| self.warnings.get_mut(position))
            && let StoreUse::Unused | StoreUse::Plugins(_) = StoreUse::of(&open()?).await?
        {
            *warning = format!("{}; {}", standalone::UNDECIDED, standalone::CHOOSE);
        }
        Ok(())
    }

    /// The statuses of running nodes.
    pub fn running(&self) -> impl Iterator<Item = &Status> {
        let running = self.nodes.iter().filter(|node| !node.gone);
        running.filter_map(|node| node.status.as_ref())
    }
}

/// Whether this is the lease that elects Aedile's leader, and a PicoMQ node holds it.
pub(crate) fn picomq_leads(row: &LeaseStatus, policy: LeasePolicy) -> bool {
    policy == LeasePolicy::Shared && row.name == SHARED_LEASE && row.native && row.holder.is_some()
}

/// The nodes as the heartbeats and the leases show them at `now`.
pub fn node_reports(nodes: &[NodeRecord], leases: &[LeaseStatus], now: i64) -> Vec<NodeReport> {
    let report = |record: &NodeRecord| {
        let gone = is_gone(record, now);
        let mut status = Status::deserialize(&record.status).ok();
        NodeReport {
            gone,
            role: NodeRole::settle(status.as_mut(), gone, leases),
            node: record.node.clone(),
            version: record.version.clone(),
            started: record.started.0,
            seen: record.seen.0,
            applied_index: record.applied_index,
            status,
        }
    };
    nodes.iter().map(report).collect()
}

impl RunSummary {
    fn new(mut run: RunRecord) -> Self {
        if let Some(failed) = Items::of(&run).describe_failed() {
            run.summary = format!("{} ({failed})", run.summary)
                .trim_start()
                .to_owned();
        }
        Self {
            reclaimed: Reclaimed::of_run(&run),
            id: run.id,
            plugin: run.plugin,
            version: run.version,
            digest: run.digest,
            node: run.node,
            epoch: run.epoch,
            started: run.started.0,
            ended: run.ended.0,
            outcome: run.outcome,
            summary: run.summary,
        }
    }
}

impl Divergence {
    fn new(record: DivergenceRecord) -> Self {
        Self {
            node: record.node,
            index: record.index,
            section: record.section,
            found: record.found.0,
            reason: record.reason,
        }
    }
}
