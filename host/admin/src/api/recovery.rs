//! Backups and undelete. These routes replay the archive, so they run in a child process.

use std::sync::Arc;

use aedile_ops::recovery::Undelete;
use aedile_ops::task::Task;
use axum::extract::State;
use axum::response::Response;
use serde::Deserialize;

use super::tasks::{self, Empty};
use crate::response::{Json, Problem};
use crate::state::AppState;

const DEFAULT_LIMIT: usize = 20;

type App = State<Arc<AppState>>;
type ApiResult = Result<Response, Problem>;

/// Options for a list of deleted streams.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DeletedRequest {
    /// How many of the latest deletions to list; 20 by default.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    limit: Option<usize>,
}

/// `POST /api/v1/backups/list`.
pub(super) async fn list(State(app): App, _: Json<Empty>) -> ApiResult {
    tasks::run(&app, Task::LIST_BACKUPS).await
}

/// `POST /api/v1/backups/verify`.
pub(super) async fn verify(State(app): App, _: Json<Empty>) -> ApiResult {
    tasks::run(&app, Task::VERIFY_BACKUPS).await
}

/// `POST /api/v1/undelete/list`.
pub(super) async fn deleted(State(app): App, Json(body): Json<DeletedRequest>) -> ApiResult {
    tasks::run(
        &app,
        Task::DeletedStreams(body.limit.unwrap_or(DEFAULT_LIMIT)),
    )
    .await
}

/// `POST /api/v1/undelete`.
pub(super) async fn undelete(State(app): App, Json(body): Json<Undelete>) -> ApiResult {
    tasks::run(&app, Task::Undelete(body)).await
}
