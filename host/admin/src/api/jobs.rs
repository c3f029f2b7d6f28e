//! The jobs' health, and the preview of a schedule.

use std::sync::Arc;

use aedile_clock::UnixMillis;
use aedile_ops::internal::{HealthCounts, SchedulePreview};
use aedile_runtime::internal::{HealthState, JobHealth};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::read::{Freshness, freshness};
use super::runs::limit;
use crate::response::{Json, Problem};
use crate::state::AppState;

/// Query parameters of `GET /api/v1/jobs`.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct JobsQuery {
    /// Only jobs whose name contains this text, in any letter case.
    search: Option<String>,
    /// Only jobs in this state.
    #[param(inline)]
    state: Option<HealthState>,
    /// The number of matches to skip.
    offset: Option<usize>,
    /// Maximum number of jobs. Default: 50.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// A page of jobs: the failing ones, the late ones and then the others, each by name.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Jobs {
    /// Unix milliseconds by the database clock.
    now: i64,
    database: Freshness,
    /// All jobs, whether or not they match.
    counts: HealthCounts,
    /// The number of matches on all pages.
    total: usize,
    jobs: Vec<JobHealth>,
}

/// `GET /api/v1/jobs`.
pub(super) async fn list(
    State(app): State<Arc<AppState>>,
    query: Result<Query<JobsQuery>, QueryRejection>,
) -> Result<Json<Jobs>, Problem> {
    let Query(query) = query?;
    let limit = limit(query.limit)?;
    let search = query.search.unwrap_or_default().trim().to_lowercase();
    let mut jobs = app.listed_jobs(&app.plugins(&app.observer.status()));
    let counts = HealthCounts::of(&jobs);
    jobs.retain(|job| {
        job.plugin.contains(&search) && query.state.is_none_or(|state| state == job.state)
    });
    Ok(Json(Jobs {
        now: app.database_now(),
        database: freshness(&app),
        counts,
        total: jobs.len(),
        jobs: jobs
            .into_iter()
            .skip(query.offset.unwrap_or(0))
            .take(limit)
            .collect(),
    }))
}

/// Query parameters of `GET /api/v1/schedule`. Exactly one is required.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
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
