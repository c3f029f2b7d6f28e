//! Holds, which protect objects and streams from deletion.

use std::sync::Arc;

use aedile_runtime::compat::unenforced_holds;
use aedile_runtime::control::ControlError;
use aedile_runtime::hold::{self, Hold, Target};
use aedile_runtime::status::lease_statuses;
use aedile_state::Registry;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::actions::{ApiResult, Done, who};
use super::name::Name;
use super::tasks::Empty;
use super::{Json, Problem};
use crate::state::AppState;

/// All holds, ordered by target.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Holds {
    #[schema(inline)]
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
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = HoldOrder)]
#[serde(deny_unknown_fields)]
pub(super) struct AddHold {
    /// The name to record in the history: 1 to 128 characters.
    #[schema(nullable = false)]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// Expiry time in Unix milliseconds (database clock). Default: until released.
    until: Option<i64>,
}

fn targets(app: &AppState, text: &str) -> Result<Vec<Target>, Problem> {
    Target::resolve(text, &app.observer.log().view().state).map_err(Problem::bad)
}

/// `POST /api/v1/holds/{target}/add`.
pub(super) async fn add(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
    Json(body): Json<AddHold>,
) -> ApiResult {
    let targets = targets(&app, &name)?;
    let who = who(body.who, &body.why)?;
    if body.until.is_some_and(|until| until <= app.database_now()) {
        return Err(Problem::bad("`until` must be in the future".to_owned()));
    }
    let log = app.observer.log();
    let state = log.view().state.clone();
    let leases = lease_statuses(log).await.map_err(ControlError::Log)?;
    let registry = Registry::of(&state);
    let mut notes = Vec::new();
    for target in targets {
        target.check(&state).map_err(Problem::conflict)?;
        hold::add(log, &app.clock, target, (&who, &body.why), body.until).await?;
        notes.push(format!(
            "{} will not be deleted by any Aedile node",
            target.label(&registry)
        ));
    }
    notes.extend(unenforced_holds(state.dialect(), &leases));
    Ok(Json(Done {
        outcome: "held",
        revision: None,
        notes,
    }))
}

/// `POST /api/v1/holds/{target}/remove`.
pub(super) async fn remove(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
    Json(_): Json<Empty>,
) -> ApiResult {
    let targets = targets(&app, &name)?;
    let log = app.observer.log();
    let held = hold::of_all(&log.view().state, &targets).map_err(Problem::conflict)?;
    hold::remove(log, &held).await?;
    Ok(Json(Done {
        outcome: "released",
        revision: None,
        notes: held.iter().map(Hold::released).collect(),
    }))
}
