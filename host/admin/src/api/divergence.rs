//! Recovery of nodes whose replayed state diverged from a cluster snapshot.

use std::sync::Arc;

use axum::extract::State;

use super::actions::{ApiResult, Done};
use super::name::Name;
use super::tasks::Empty;
use crate::response::{Json, Problem};
use crate::state::AppState;

/// `POST /api/v1/nodes/{node}/clear-divergence`.
pub(super) async fn clear(
    State(app): State<Arc<AppState>>,
    Name(node): Name,
    Json(_): Json<Empty>,
) -> ApiResult {
    let cleared = app.observer.log().records().clear_divergence(&node).await;
    let Some(noted) = cleared? else {
        let text = format!("`{}` has not diverged", node.escape_debug());
        return Err(Problem::conflict(text));
    };
    Ok(Done::with_note(
        "cleared",
        format!(
            "{} will replay the log within seconds; it diverged from the snapshot at index {} in \
             section \"{}\"",
            noted.node, noted.index, noted.section
        ),
    ))
}
