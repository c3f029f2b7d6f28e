//! Holds, which protect objects and streams from deletion.

use std::sync::Arc;

use aedile_control::hold;
use aedile_control::hold::Hold;
use aedile_ops::Controls;
use aedile_state::Registry;
use axum::extract::State;
use serde::{Deserialize, Serialize};

use super::actions::{ApiResult, Done, author};
use super::name::Name;
use super::tasks::Empty;
use crate::response::Json;
use crate::state::AppState;

/// All holds, ordered by target.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Holds {
    #[cfg_attr(feature = "openapi", schema(inline))]
    holds: Vec<Hold>,
}

/// `GET /api/v1/holds`.
pub(super) async fn list(State(app): State<Arc<AppState>>) -> Json<Holds> {
    let view = app.observer.log().view();
    Json(Holds {
        holds: hold::holds(&view.state),
    })
}

/// A request to place a hold.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = HoldOrder))]
#[serde(deny_unknown_fields)]
pub(super) struct AddHold {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// Expiry time in Unix milliseconds (database clock). Default: until released.
    until: Option<i64>,
}

/// `POST /api/v1/holds/{target}/add`.
pub(super) async fn add(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
    Json(body): Json<AddHold>,
) -> ApiResult {
    let author = author(body.who, body.why, None)?;
    let controls = Controls::through(&app.observer, &author);
    let held = controls.hold(&name, body.until).await?;
    let registry = Registry::of(&held.state);
    let labels = held.targets.iter().map(|target| target.label(&registry));
    let notes = labels.map(|label| format!("{label} will not be deleted by any Aedile node"));
    let notes = notes.chain(held.warning).collect();
    Ok(Json(Done::with_notes("held", notes)))
}

/// `POST /api/v1/holds/{target}/remove`.
pub(super) async fn remove(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
    Json(_): Json<Empty>,
) -> ApiResult {
    let author = author(None, String::new(), None)?;
    let released = Controls::through(&app.observer, &author)
        .release(&name)
        .await?;
    let notes = released.holds.iter().map(Hold::released).collect();
    Ok(Json(Done::with_notes("released", notes)))
}
