//! The latest breakdown of the store, and requests to measure it again.

use std::sync::Arc;
use std::time::Duration;

use aedile_ops::task::Task;
use aedile_picomq::usage::{Usage, latest};
use axum::extract::State;
use serde::Serialize;

use super::tasks::{self, Empty};
use crate::response::{Json, Problem};
use crate::state::{AppState, UsageRefresh};

/// The time limit for a scan. It runs outside the queue of other tasks, which it would block.
const SCAN_LIMIT: Duration = Duration::from_hours(6);

/// The cluster's latest breakdown, and the state of this node's refresh.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct LatestUsage {
    /// The breakdown; null if none has been saved.
    #[cfg_attr(feature = "openapi", schema(required))]
    usage: Option<Usage>,
    /// Milliseconds since its scan began.
    #[cfg_attr(feature = "openapi", schema(required))]
    age_ms: Option<u64>,
    /// Whether this node is scanning the store.
    refreshing: bool,
    /// Why this node's last refresh failed, if it did.
    #[cfg_attr(feature = "openapi", schema(required))]
    error: Option<String>,
}

/// `GET /api/v1/usage`.
pub(super) async fn get(State(app): State<Arc<AppState>>) -> Json<LatestUsage> {
    // Read first, so that a finished refresh is never paired with the previous breakdown.
    let UsageRefresh { running, error } = app.usage.borrow().clone();
    let usage = latest(&app.observer.log().view().state);
    let age = |usage: &Usage| app.database_now().saturating_sub(usage.measured_at);
    Json(LatestUsage {
        age_ms: usage
            .as_ref()
            .map(|usage| u64::try_from(age(usage)).unwrap_or(0)),
        usage,
        refreshing: running,
        error,
    })
}

/// `POST /api/v1/usage/refresh`.
pub(super) async fn refresh(
    app: State<Arc<AppState>>,
    _: Json<Empty>,
) -> Result<Json<LatestUsage>, Problem> {
    tasks::program(&app)?;
    app.usage.send_replace(UsageRefresh {
        running: true,
        error: None,
    });
    Ok(get(app).await)
}

/// Runs the requested scans, one at a time, until shutdown.
pub(crate) async fn run_scans(app: Arc<AppState>) {
    let mut requests = app.usage.subscribe();
    let work = async {
        while requests.wait_for(|refresh| refresh.running).await.is_ok() {
            let scan = tasks::run(&app, Task::SaveUsage);
            let error = match app.clock.timeout(SCAN_LIMIT, scan).await {
                Ok(result) => result.err().map(|problem| problem.message),
                Err(elapsed) => Some(format!("{elapsed}; use `aedile usage --save`")),
            };
            if let Some(error) = &error {
                tracing::warn!(%error, "failed to measure the store");
            }
            app.usage.send_replace(UsageRefresh {
                running: false,
                error,
            });
        }
    };
    app.stop.run_until_cancelled(work).await;
}
