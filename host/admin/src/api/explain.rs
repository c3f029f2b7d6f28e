//! The current state of one object.

use std::sync::Arc;

use aedile_control::explain::{Aside, Explained, ObjectHistory, explain};
use aedile_control::model::runs::deletions;
use aedile_ops::runs::RunSearch;
use aedile_state::ObjectId;
use axum::extract::State;

use super::name::Name;
use crate::cluster_cache::MAX_RUNS;
use crate::response::{Json, Problem};
use crate::state::AppState;

/// `GET /api/v1/objects/{object}`.
pub(super) async fn object(
    State(app): State<Arc<AppState>>,
    Name(text): Name,
) -> Result<Json<Explained>, Problem> {
    let id = text
        .parse::<u64>()
        .map_err(|_| Problem::bad("the object ID must be a non-negative integer".to_owned()))?;
    let id = ObjectId(id);
    let aside = app.observer.set_aside(id);
    let runs = app.find_runs(&RunSearch::Deleting, MAX_RUNS).await.runs;
    let history = ObjectHistory {
        aside: aside.map(|(reason, waits)| Aside { reason, waits }),
        held: app.observer.held(id),
        window: app.observer.undelete_window(),
        deletions: deletions(runs.iter().map(|run| &**run), id),
    };
    let view = app.observer.log().view();
    Ok(Json(explain(&view, id, history)))
}
