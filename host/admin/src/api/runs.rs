//! Run history. Local runs appear immediately, other nodes' runs after the next poll.

use std::sync::Arc;

use aedile_control::model::runs::{Choice, Run};
use aedile_control::{Reclaimed, RunDetail, RunOutcome, RunTrigger};
use aedile_log::RunRecord;
use aedile_ops::runs::RunSearch;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::name::Name;
use super::read::{Freshness, freshness};
use crate::response::{Json, Problem};
use crate::state::AppState;

/// Default number of runs in a response.
const DEFAULT_LIMIT: usize = 50;
/// Maximum number of runs in a response.
const MAX_LIMIT: usize = 1000;

/// Validates the parameter `limit`.
pub(super) fn limit(given: Option<usize>) -> Result<usize, Problem> {
    match given.unwrap_or(DEFAULT_LIMIT) {
        limit @ 1..=MAX_LIMIT => Ok(limit),
        _ => Err(Problem::bad(format!(
            "`limit` must be between 1 and {MAX_LIMIT}"
        ))),
    }
}

/// Query parameters of `GET /api/v1/runs`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct RunsQuery {
    /// Only runs of this plugin.
    plugin: Option<String>,
    /// Only the entries of the run with this id. It needs `plugin`, and excludes `failed` and `since`.
    run_id: Option<String>,
    /// Only failed runs.
    #[serde(default)]
    failed: bool,
    /// Only runs that ended at or after this time, in Unix milliseconds.
    since: Option<i64>,
    /// Maximum number of runs. Default: 50.
    #[cfg_attr(feature = "openapi", param(minimum = 1, maximum = 1000))]
    limit: Option<usize>,
}

impl RunsQuery {
    fn search(self) -> Result<RunSearch, Problem> {
        let is_id = |id: &str| !id.is_empty() && id.bytes().all(|digit| digit.is_ascii_hexdigit());
        match (self.run_id, self.plugin, self.failed, self.since) {
            (None, plugin, failed, since) => Ok(RunSearch::Chosen(Choice {
                plugin,
                failed,
                since,
            })),
            (Some(run_id), Some(plugin), false, None) if is_id(&run_id) => {
                Ok(RunSearch::Entries { plugin, run_id })
            }
            _ => Err(Problem::bad(
                "`run_id` must be hexadecimal, needs `plugin`, and excludes `failed` and `since`"
                    .to_owned(),
            )),
        }
    }
}

/// A run with the storage that it reclaimed.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct ListedRun {
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    run: Run,
    /// The id that its ticks can read. Null for a canary, and if an older version recorded it.
    #[cfg_attr(feature = "openapi", schema(required))]
    run_id: Option<String>,
    /// Why it ran. Null if an older version did not record that.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    trigger: Option<RunTrigger>,
    /// Null for a canary, and for a run recorded by an older version.
    #[cfg_attr(feature = "openapi", schema(required))]
    reclaimed: Option<Reclaimed>,
    /// Whether the run was scheduled, succeeded, and reported no failed item or warning.
    routine: bool,
    /// The number of items that the plugin could not process, even if the run succeeded.
    failed_items: u64,
}

impl ListedRun {
    fn new(record: &RunRecord) -> Self {
        let detail = RunDetail::of(record);
        Self {
            run: Run::new(record),
            run_id: detail.run_id,
            trigger: RunTrigger::of(record),
            reclaimed: Reclaimed::of_run(record),
            failed_items: detail.failed,
            routine: RunOutcome::parse(&record.outcome).is_success()
                && detail.failed == 0
                && detail.asked_by.is_empty()
                && detail.log.iter().all(|line| line.level == "info"),
        }
    }
}

/// Runs, newest first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Runs {
    database: Freshness,
    runs: Vec<ListedRun>,
}

/// `GET /api/v1/runs`.
pub(super) async fn list(
    State(app): State<Arc<AppState>>,
    query: Result<Query<RunsQuery>, QueryRejection>,
) -> Result<Json<Runs>, Problem> {
    let Query(query) = query?;
    let limit = limit(query.limit)?;
    let found = app.find_runs(&query.search()?, limit).await;
    Ok(Json(Runs {
        runs: found.runs.iter().map(|run| ListedRun::new(run)).collect(),
        database: freshness(&app).or_error(found.error),
    }))
}

/// A run with its statistics, command results and log lines.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct DetailedRun {
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    run: Run,
    /// The id that its ticks can read. Null for a canary, and if an older version recorded it.
    #[cfg_attr(feature = "openapi", schema(required))]
    run_id: Option<String>,
    /// Why it ran. Null if an older version did not record that.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    trigger: Option<RunTrigger>,
    #[cfg_attr(feature = "openapi", schema(value_type = RunDetail))]
    detail: Value,
}

/// `GET /api/v1/runs/{run}`.
pub(super) async fn one(
    State(app): State<Arc<AppState>>,
    Name(wanted): Name,
) -> Result<Json<DetailedRun>, Problem> {
    let found = app.find_runs(&RunSearch::Named(wanted), 1).await;
    let run = found.runs.first().ok_or_else(|| match found.error {
        Some(error) => Problem::new(503, "database", error),
        None => Problem::new(
            404,
            "unknown-run",
            "run not found; see /api/v1/runs for recent runs".to_owned(),
        ),
    })?;
    Ok(Json(DetailedRun {
        run: Run::new(run),
        run_id: RunDetail::of(run).run_id,
        trigger: RunTrigger::of(run),
        detail: run.detail.clone(),
    }))
}
