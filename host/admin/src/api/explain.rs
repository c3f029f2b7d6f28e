//! The current state of one object.

use std::sync::Arc;

use aedile_runtime::explain::{Aside, Explained, Told, explain};
use aedile_runtime::runs::deletions;
use aedile_state::ObjectId;
use axum::extract::State;

use super::name::Name;
use super::{Json, Problem, runs};
use crate::site::Site;

/// `GET /api/v1/objects/{object}`.
pub(super) async fn object(
    State(site): State<Arc<Site>>,
    Name(text): Name,
) -> Result<Json<Explained>, Problem> {
    let id = text
        .parse::<u64>()
        .map_err(|_| Problem::bad("the object ID must be a non-negative integer".to_owned()))?;
    let id = ObjectId(id);
    let aside = site.observer.set_aside(id);
    let runs = runs::all(&site);
    let told = Told {
        aside: aside.map(|(reason, waits)| Aside { reason, waits }),
        held: site.observer.held(id),
        window: site.observer.undelete_window(),
        deletions: deletions(runs.iter().map(|run| &**run), id),
    };
    let view = site.observer.log().view();
    Ok(Json(explain(&view, id, told)))
}
