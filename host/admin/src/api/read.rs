//! Read-only node and cluster status, served from memory.

use std::sync::Arc;

use aedile_backup::archive::why_pending;
use aedile_clock::UnixMillis;
use aedile_control::compat::DialectStatus;
use aedile_control::model::activity::Running;
use aedile_control::model::{activity, runs};
use aedile_control::{
    ClusterReport, Counted, LeaseStatus, ReclaimedTotals, Role, SHARED_LEASE, Status,
};
use aedile_log::NodeRecord;
use aedile_ops::recovery::{BackupStatus, backup_status};
use aedile_ops::standalone::picomq_arrival;
use aedile_ops::status::{NodeRole, node_reports};
use aedile_ops::{HealthCounts, Listing};
use aedile_state::{Mode, RestoreActivation};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};

use crate::history::Point;
use crate::ready::{Ready, ready};
use crate::response::{Json, Problem};
use crate::state::AppState;

/// The problems that a brief list has of each node.
const BRIEF_PROBLEMS: usize = 50;

/// Freshness of the cached database data, which is polled at a fixed interval.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Asked))]
pub(crate) struct Freshness {
    /// Milliseconds since the last successful poll; null if there was none.
    #[cfg_attr(feature = "openapi", schema(required))]
    ago_ms: Option<u64>,
    /// The error from the last poll; null if it succeeded.
    #[cfg_attr(feature = "openapi", schema(required))]
    error: Option<String>,
}

impl Freshness {
    /// Reports the failure of a query like that of a poll.
    pub(super) fn or_error(self, error: Option<String>) -> Self {
        Self {
            error: self.error.or(error),
            ..self
        }
    }
}

pub(crate) fn freshness(app: &AppState) -> Freshness {
    let cache = app.cache();
    Freshness {
        ago_ms: cache.at.map(|at| millis(app.clock.boot().since(at))),
        error: cache.error.clone(),
    }
}

pub(crate) fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The holder of the shared lease.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Leader {
    /// The holder name in the lease row; null if there is no leader.
    #[cfg_attr(feature = "openapi", schema(required))]
    holder: Option<String>,
    /// The fencing token.
    epoch: u64,
    /// Whether the leader is a PicoMQ node.
    native: bool,
    /// Whether the leader is this node.
    here: bool,
    /// Milliseconds until the lease expires or, if this node leads, until its authority
    /// ends; null if this node is not tracking the lease.
    #[cfg_attr(feature = "openapi", schema(required))]
    left_ms: Option<u64>,
    /// Milliseconds without a leader, as observed by this node.
    #[cfg_attr(feature = "openapi", schema(required))]
    leaderless_ms: Option<u64>,
    /// Who froze the leases; null if they are not frozen.
    #[cfg_attr(feature = "openapi", schema(required))]
    frozen: Option<String>,
}

/// A summary of this node and the cluster, as shown on the dashboard.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Overview {
    /// Unix milliseconds by this node's clock.
    now: i64,
    pub(super) node: Status,
    /// Each plugin as the holder of its lease reports it.
    pub(super) plugins: Vec<ClusterReport>,
    /// The built-in plugins that lists leave out, because this standalone cluster does not use them.
    pub(super) unlisted_plugins: Vec<String>,
    health: HealthCounts,
    leader: Leader,
    reclaimed: ReclaimedTotals,
    #[cfg_attr(feature = "openapi", schema(inline))]
    dialect: DialectStatus,
    /// Whether the cluster runs without PicoMQ.
    standalone: bool,
    /// Why a standalone database needs an operator: it was restored, or PicoMQ has started on it.
    #[cfg_attr(feature = "openapi", schema(required))]
    standalone_warning: Option<String>,
    /// Held objects and streams whose data has disappeared.
    lost_holds: Vec<String>,
    ready: Ready,
    database: Freshness,
    /// Milliseconds by which the database clock is ahead of this node's clock.
    #[cfg_attr(feature = "openapi", schema(required))]
    clock_offset_ms: Option<i64>,
    /// Log rows seen by the last database poll that this node has not applied yet; null
    /// before the first poll.
    #[cfg_attr(feature = "openapi", schema(required))]
    log_lag: Option<u64>,
    /// A lower bound on how long the oldest deletable mark has waited, in milliseconds.
    #[cfg_attr(feature = "openapi", schema(required))]
    oldest_ms: Option<u64>,
    /// Whether this node has an admin token and therefore accepts changes.
    writes: bool,
    /// ID of the newest run known to this node.
    #[cfg_attr(feature = "openapi", schema(required))]
    last_run: Option<String>,
    /// Runs that have been in progress for a second or more. Other nodes' are as of the last poll.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub(super) running: Vec<Running>,
}

pub(crate) fn overview(app: &AppState) -> Overview {
    let node = app.observer.status();
    let now = app.clock.boot();
    let cache = app.cache();
    let own = app.observer.runs();
    let oldest = app.oldest();
    let leader = leader(&node, &app.history(), now);
    let mut running = activity::running(&cache.nodes, cache.now);
    running.retain(|run| run.node != node.node && cache.error.is_none());
    running.extend(app.observer.running());
    let state = &app.observer.log().view().state;
    let mode = Mode::of(state);
    let needs_confirmation = mode.restore_activation() == RestoreActivation::OperatorConfirmation;
    let unconfirmed = why_pending(state).filter(|_| needs_confirmation);
    let statuses = app.jobs(&node);
    let jobs = app.listed(&statuses);
    let listing = Listing::of(state).with_jobs(&jobs);
    let unlisted = listing.unlisted_plugins().iter();
    Overview {
        standalone: mode.is_reported_as_standalone(),
        standalone_warning: unconfirmed.map(str::to_owned).or(picomq_arrival(state)),
        now: app.clock.unix().0,
        health: HealthCounts::of(&jobs),
        unlisted_plugins: unlisted.map(|&name| name.to_owned()).collect(),
        plugins: statuses.reports().cloned().collect(),
        leader,
        reclaimed: ReclaimedTotals::new(state),
        dialect: app.observer.dialect(),
        lost_holds: app
            .observer
            .lost_holds()
            .iter()
            .map(ToString::to_string)
            .collect(),
        ready: ready(app, &node),
        database: freshness(app),
        clock_offset_ms: cache.offset_ms,
        log_lag: app.log_lag(),
        oldest_ms: oldest.map(millis),
        writes: app.options.token.is_some(),
        last_run: own
            .iter()
            .chain(&cache.runs)
            .max_by_key(|run| run.ended)
            .map(|run| runs::name(run)),
        running,
        node,
    }
}

fn leader(
    node: &Status,
    history: &crate::history::History,
    now: aedile_clock::BootInstant,
) -> Leader {
    let leaderless_ms = history.leaderless(now).map(millis);
    if node.role == Role::Holder {
        return Leader {
            holder: Some(node.holder.clone()),
            epoch: node.epoch,
            native: false,
            here: true,
            left_ms: node.authority_ms,
            leaderless_ms: None,
            frozen: None,
        };
    }
    match history.holder(now) {
        Some((seen, left)) => Leader {
            holder: Some(seen.holder.clone()),
            epoch: seen.epoch,
            native: seen.native,
            here: false,
            left_ms: left.map(millis),
            leaderless_ms: None,
            frozen: None,
        },
        None => Leader {
            holder: None,
            epoch: node.epoch,
            native: false,
            here: false,
            left_ms: None,
            leaderless_ms,
            frozen: history.frozen(now).map(str::to_owned),
        },
    }
}

/// `GET /api/v1/status`.
pub(super) async fn status(State(app): State<Arc<AppState>>) -> Json<Overview> {
    Json(overview(&app))
}

/// A node's last heartbeat.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Node {
    node: String,
    version: String,
    /// Start time in Unix milliseconds (the node's clock).
    started: i64,
    /// Time of the last heartbeat in Unix milliseconds (database clock).
    seen: i64,
    gone: bool,
    #[cfg_attr(feature = "openapi", schema(inline))]
    role: NodeRole,
    applied_index: u64,
    /// The number of plugins in its status, apart from the built-in ones that the cluster does not use.
    listed_plugins: usize,
    /// The reported status, without the leases that the node has lost since; null if another version wrote it in an unknown format.
    #[cfg_attr(feature = "openapi", schema(required))]
    status: Option<Status>,
}

/// All nodes.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Nodes {
    database: Freshness,
    /// Database time at the last poll, in Unix milliseconds.
    now: i64,
    nodes: Vec<Node>,
    /// The state of the backups, as the nodes report it; null if none does.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    backup: Option<BackupStatus>,
}

/// Query parameters of `GET /api/v1/nodes`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct NodesQuery {
    /// Whether each status has no `plugins`, and only its first `problems`.
    #[serde(default)]
    brief: bool,
}

/// `GET /api/v1/nodes`.
pub(super) async fn nodes(
    State(app): State<Arc<AppState>>,
    query: Result<Query<NodesQuery>, QueryRejection>,
) -> Result<Json<Nodes>, Problem> {
    let Query(query) = query?;
    let cache = app.cache();
    let own = app.observer.status();
    let mut records = cache.nodes.clone();
    // This node's row is older than its status, and may not exist yet.
    let is_own = |row: &NodeRecord| row.status["holder"] == own.holder;
    let name = match records.iter().position(is_own) {
        Some(position) => records.remove(position).node,
        None => {
            records.retain(|row| row.node != own.node);
            own.node.clone()
        }
    };
    let mut leases = cache.leases.clone();
    // This node follows the shared lease more closely than it polls.
    let leader = leader(&own, &app.history(), app.clock.boot()).holder;
    leases.retain(|lease| lease.name != SHARED_LEASE);
    leases.push(LeaseStatus {
        name: SHARED_LEASE.to_owned(),
        holder: leader,
        ..LeaseStatus::default()
    });
    records.push(NodeRecord {
        node: name,
        started: UnixMillis(own.started),
        seen: UnixMillis(cache.now),
        version: own.version.clone(),
        applied_index: own.applied_index,
        status: serde_json::json!(own),
    });
    records.sort_by(|a, b| a.node.cmp(&b.node));
    let jobs = app.listed(&app.jobs(&own));
    let listing = Listing::of(&app.observer.log().view().state).with_jobs(&jobs);
    let unlisted = listing.unlisted_plugins();
    let nodes = node_reports(&records, &leases, cache.now)
        .into_iter()
        .map(|mut report| {
            let plugins = report.status.iter().flat_map(|status| &status.plugins);
            let listed = plugins.filter(|plugin| !unlisted.contains(&plugin.name.as_str()));
            let listed_plugins = listed.count();
            if let Some(status) = report.status.as_mut().filter(|_| query.brief) {
                status.plugins.clear();
                status.problems.truncate(BRIEF_PROBLEMS);
            }
            Node {
                node: report.node,
                version: report.version,
                started: report.started,
                seen: report.seen,
                gone: report.gone,
                role: report.role,
                applied_index: report.applied_index,
                listed_plugins,
                status: report.status,
            }
        });
    Ok(Json(Nodes {
        backup: backup_status(&cache.nodes, cache.now),
        nodes: nodes.collect(),
        now: cache.now,
        database: freshness(&app),
    }))
}

/// All leases.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Leases {
    database: Freshness,
    now: i64,
    leases: Vec<LeaseStatus>,
}

/// `GET /api/v1/leases`.
pub(super) async fn leases(State(app): State<Arc<AppState>>) -> Json<Leases> {
    let cache = app.cache();
    Json(Leases {
        leases: cache.leases.clone(),
        now: cache.now,
        database: freshness(&app),
    })
}

/// `GET /api/v1/state`.
pub(super) async fn state(State(app): State<Arc<AppState>>) -> Json<Counted> {
    let view = app.observer.log().view();
    Json(Counted::new(&view, app.database_now()))
}

/// The time range of the backlog history.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
enum Span {
    #[default]
    Hour,
    Day,
}

/// Query parameters of `GET /api/v1/backlog`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct BacklogQuery {
    /// `hour` (default) has a sample every 10 seconds, `day` one every 2 minutes.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", param(inline))]
    span: Span,
}

/// Backlog samples, oldest first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Curve))]
pub(super) struct Backlog {
    points: Vec<Point>,
}

/// `GET /api/v1/backlog`.
pub(super) async fn backlog(
    State(app): State<Arc<AppState>>,
    query: Result<Query<BacklogQuery>, QueryRejection>,
) -> Result<Json<Backlog>, Problem> {
    let Query(query) = query?;
    let points = app.history().samples(matches!(query.span, Span::Day));
    Ok(Json(Backlog { points }))
}
