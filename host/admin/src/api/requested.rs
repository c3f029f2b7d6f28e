//! Requested runs.

use std::sync::Arc;

use aedile_control::RequestFilter;
use aedile_ops::Author;
use aedile_ops::runs::{
    Declared, HeldRun, RequestPage, RequestedRun, Retried, Retry, RunQueue, RunState,
    input_to_repeat, request_page,
};
use aedile_ops::standalone::Effect;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Extension, Query, State};
use serde::{Deserialize, Serialize};

use super::actions::{Done, author, editor};
use super::name::Name;
use super::runs::limit;
use crate::audience::Audience;
use crate::response::{Json, Problem};
use crate::state::AppState;

type App = State<Arc<AppState>>;

/// A request for a run.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RunNow {
    /// Any value of up to 16 KiB, for a plugin with the grant `run.input`.
    input: Option<serde_json::Value>,
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
    /// Start it although a failed run may have taken effect.
    #[serde(default)]
    force: bool,
}

/// A request for a new run with the input of an earlier one.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RunAgain {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// Start it although a failed run may have taken effect.
    #[serde(default)]
    force: bool,
}

/// A request to run a failed run again.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RetryRun {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// Whether the statement or request of unknown outcome has taken effect.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    declare: Option<Declared>,
}

/// A request to resume a run.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct RepeatRun {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
}

/// The approval of a held run.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Approval {
    /// The `value` of the held run that you have seen. If the plugin holds another, nothing is approved.
    value: String,
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
}

/// A request to cancel a run.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct CancelRun {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
}

/// A run that has been queued.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct QueuedRun {
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    done: Done,
    request: RequestedRun,
}

/// The unfinished runs in their order, then the latest others.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct RequestedRuns {
    requests: Vec<RequestedRun>,
    /// Whether further runs match.
    more: bool,
}

/// Query parameters of `GET /api/v1/requested-runs`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct RequestedQuery {
    /// Only runs of this plugin.
    plugin: Option<String>,
    /// Only runs in this state.
    #[cfg_attr(feature = "openapi", param(inline))]
    state: Option<RunState>,
    /// The number of matching runs to skip.
    #[serde(default)]
    offset: usize,
    /// Maximum number of runs. Default: 50.
    #[cfg_attr(feature = "openapi", param(minimum = 1, maximum = 1000))]
    limit: Option<usize>,
}

fn queue(app: &AppState) -> RunQueue<'_> {
    RunQueue::new(app.observer.log())
}

async fn submit(
    app: &AppState,
    plugin: &str,
    author: &Author,
    input: Option<&str>,
    force: bool,
) -> Result<Json<QueuedRun>, Problem> {
    let editor = editor(app, plugin, author)?;
    let request = if force {
        editor.force_run(&app.clock, input).await?
    } else {
        editor.submit_run(&app.clock, input).await?
    };
    let note = format!("run {} is queued", request.id);
    Ok(queued(app, request, vec![note]))
}

fn queued(app: &AppState, request: RequestedRun, notes: Vec<String>) -> Json<QueuedRun> {
    let done =
        Done::with_notes("asked", notes).with_notice(app, Effect::of_request(&request.plugin));
    Json(QueuedRun { done, request })
}

/// `POST /api/v1/runs/{run}/retry`.
pub(super) async fn retry(
    State(app): App,
    Name(run): Name,
    Json(body): Json<RetryRun>,
) -> Result<Json<QueuedRun>, Problem> {
    let author = author(body.who, String::new(), None)?;
    let retry = Retry::find(app.observer.log(), &run).await?;
    let retry = retry.declaring(body.declare);
    let editor = editor(&app, retry.plugin(), &author)?;
    let Retried { request, notes, .. } = retry.submit(&editor, &app.clock).await?;
    Ok(queued(&app, request, notes))
}

/// `POST /api/v1/plugins/{plugin}/run`.
pub(super) async fn run(
    State(app): App,
    Name(name): Name,
    Json(body): Json<RunNow>,
) -> Result<Json<QueuedRun>, Problem> {
    let author = author(body.who, String::new(), body.revision)?;
    let input = body.input.map(|input| input.to_string());
    submit(&app, &name, &author, input.as_deref(), body.force).await
}

/// `POST /api/v1/plugins/{plugin}/approve`.
pub(super) async fn approve(
    State(app): App,
    Name(name): Name,
    Json(body): Json<Approval>,
) -> Result<Json<QueuedRun>, Problem> {
    let author = author(body.who, String::new(), None)?;
    let editor = editor(&app, &name, &author)?;
    let shown = HeldRun::parse(&name, body.value.as_bytes()).map_err(|reason| {
        Problem::bad(format!("`value` does not describe a held run: {reason}"))
    })?;
    let request = editor.approve(&app.clock, &shown).await?;
    tracing::info!(
        plugin = name,
        who = author.who,
        count = shown.count,
        "approved a held run"
    );
    let note = format!("run {} is queued", request.id);
    Ok(queued(&app, request, vec![note]))
}

/// `GET /api/v1/requested-runs`.
pub(super) async fn list(
    State(app): App,
    Extension(audience): Extension<Audience>,
    query: Result<Query<RequestedQuery>, QueryRejection>,
) -> Result<Json<RequestedRuns>, Problem> {
    let Query(query) = query?;
    let filter = RequestFilter {
        plugin: query.plugin.as_deref(),
        state: query.state,
        offset: query.offset,
        limit: limit(query.limit)?,
    };
    let RequestPage { mut requests, more } = request_page(app.observer.log(), filter).await?;
    for request in &mut requests {
        audience.mask_input(request);
    }
    Ok(Json(RequestedRuns { requests, more }))
}

/// `GET /api/v1/requested-runs/{request}`.
pub(super) async fn one(
    State(app): App,
    Name(id): Name,
    Extension(audience): Extension<Audience>,
) -> Result<Json<RequestedRun>, Problem> {
    let mut request = queue(&app).find(&id).await?;
    audience.mask_input(&mut request);
    Ok(Json(request))
}

/// `POST /api/v1/requested-runs/{request}/cancel`.
pub(super) async fn cancel(
    State(app): App,
    Name(id): Name,
    Json(body): Json<CancelRun>,
) -> Result<Json<RequestedRun>, Problem> {
    let author = author(body.who, body.why, None)?;
    Ok(Json(queue(&app).cancel(&id, &author).await?))
}

/// `POST /api/v1/requested-runs/{request}/resume`.
pub(super) async fn resume(
    State(app): App,
    Name(id): Name,
    Json(body): Json<RepeatRun>,
) -> Result<Json<RequestedRun>, Problem> {
    let who = author(body.who, String::new(), None)?.who;
    let request = queue(&app).resume(&id).await?;
    tracing::info!(id, who, "resumed a requested run");
    Ok(Json(request))
}

/// `POST /api/v1/requested-runs/{request}/repeat`.
pub(super) async fn repeat(
    State(app): App,
    Name(id): Name,
    Json(body): Json<RunAgain>,
) -> Result<Json<QueuedRun>, Problem> {
    let author = author(body.who, String::new(), None)?;
    let earlier = queue(&app).find(&id).await?;
    submit(
        &app,
        &earlier.plugin,
        &author,
        input_to_repeat(&earlier)?,
        body.force,
    )
    .await
}
