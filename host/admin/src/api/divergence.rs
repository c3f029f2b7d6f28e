//! Recovery of nodes whose replayed state diverged from a cluster snapshot.

use std::sync::Arc;

use axum::extract::State;

use super::actions::{Answer, Done};
use super::name::Name;
use super::tasks::Empty;
use super::{Json, Problem};
use crate::site::Site;

/// `POST /api/v1/nodes/{node}/clear-divergence`.
pub(super) async fn clear(
    State(site): State<Arc<Site>>,
    Name(node): Name,
    Json(_): Json<Empty>,
) -> Answer {
    let cleared = site.observer.log().records().clear_divergence(&node).await;
    let Some(noted) = cleared? else {
        let node: String = node.chars().take(64).collect();
        let text = format!("`{}` has not diverged", node.escape_debug());
        return Err(Problem::conflict(text));
    };
    Ok(Done::so(
        "cleared",
        format!(
            "{} will replay the log within seconds; it diverged from the snapshot at index {} in \
             section \"{}\"",
            noted.node, noted.index, noted.section
        ),
    ))
}
