//! The jobs' health, and the preview of a schedule.

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_clock::UnixMillis;
use aedile_control::{
    ClusterReport, HealthState, JobHealth, JobState, WaitReason, Wanted, latest_number,
};
use aedile_ops::runs::HeldRun;
use aedile_ops::{HealthCounts, SchedulePreview};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};

use super::read::{Freshness, freshness};
use super::runs::limit;
use crate::response::{Json, Problem};
use crate::state::AppState;

/// Query parameters of `GET /api/v1/jobs`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct JobsQuery {
    /// Only jobs whose name contains this text, in any letter case.
    search: Option<String>,
    /// Only jobs in this state.
    #[cfg_attr(feature = "openapi", param(inline))]
    state: Option<HealthState>,
    /// The order of the matches.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", param(inline))]
    sort: Order,
    /// The number of matches to skip.
    offset: Option<usize>,
    /// Maximum number of jobs. Default: 50.
    #[cfg_attr(feature = "openapi", param(minimum = 1, maximum = 1000))]
    limit: Option<usize>,
}

/// `health` has the failing jobs, the late ones and then the others, each by name. `next-run` has
/// the earliest first, and the jobs without one last.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
enum Order {
    #[default]
    Health,
    NextRun,
}

/// What the holder of a job's lease is doing with it.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Activity {
    /// The newest revision that this node has read, or 0. A change can require it.
    newest: u64,
    version: String,
    #[cfg_attr(feature = "openapi", schema(inline))]
    state: JobState,
    #[cfg_attr(feature = "openapi", schema(required))]
    wanted: Option<Wanted>,
    #[cfg_attr(feature = "openapi", schema(required))]
    waits_for: Option<WaitReason>,
    /// The run that it holds for approval, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    held: Option<HeldRun>,
}

impl Activity {
    fn of(plugin: ClusterReport, state: &aedile_state::State) -> (String, Self) {
        let status = plugin.status;
        let activity = Self {
            newest: latest_number(state, &status.name),
            held: HeldRun::listed(state, &status.name),
            version: status.version,
            state: status.state,
            wanted: status.wanted,
            waits_for: plugin.waits_for,
        };
        (status.name, activity)
    }
}

/// A page of jobs.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Jobs {
    /// Unix milliseconds by the database clock.
    now: i64,
    database: Freshness,
    /// All jobs, whether or not they match.
    counts: HealthCounts,
    /// The number of matches on all pages.
    total: usize,
    jobs: Vec<JobHealth>,
    /// By name, for those of `jobs` that a node reports.
    activity: BTreeMap<String, Activity>,
}

/// `GET /api/v1/jobs`.
pub(super) async fn list(
    State(app): State<Arc<AppState>>,
    query: Result<Query<JobsQuery>, QueryRejection>,
) -> Result<Json<Jobs>, Problem> {
    let Query(query) = query?;
    let limit = limit(query.limit)?;
    let search = query.search.unwrap_or_default().trim().to_lowercase();
    let statuses = app.jobs(&app.observer.status());
    let mut jobs = app.listed(&statuses);
    let counts = HealthCounts::of(&jobs);
    jobs.retain(|job| {
        job.plugin.contains(&search) && query.state.is_none_or(|state| state == job.state)
    });
    match query.sort {
        Order::Health => {}
        Order::NextRun => jobs.sort_by_key(|job| (job.next_run.is_none(), job.next_run)),
    }
    let total = jobs.len();
    let page = jobs.into_iter().skip(query.offset.unwrap_or(0)).take(limit);
    let jobs: Vec<_> = page.collect();
    let state = &app.observer.log().view().state;
    let activity = jobs
        .iter()
        .filter_map(|job| statuses.get(&job.plugin).report.clone())
        .map(|report| Activity::of(report, state))
        .collect();
    Ok(Json(Jobs {
        now: app.database_now(),
        database: freshness(&app),
        counts,
        total,
        jobs,
        activity,
    }))
}

/// Query parameters of `GET /api/v1/schedule`. Exactly one is required.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct ScheduleQuery {
    /// A cron expression, such as `CRON_TZ=Europe/Berlin 0 3 * * *`.
    cron: Option<String>,
    /// An interval, such as `5m`.
    interval: Option<String>,
}

/// `GET /api/v1/schedule`.
pub(super) async fn schedule(
    State(app): State<Arc<AppState>>,
    query: Result<Query<ScheduleQuery>, QueryRejection>,
) -> Result<Json<SchedulePreview>, Problem> {
    let Query(ScheduleQuery { cron, interval }) = query?;
    let preview = SchedulePreview::new(cron, interval, UnixMillis(app.database_now()));
    preview.map(Json).map_err(Problem::bad)
}
