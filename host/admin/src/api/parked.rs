//! Listing, retrying and forgetting parked objects.

use std::sync::Arc;

use aedile_control::parked::{Asked, ParkedList};
use aedile_ops::Controls;
use axum::extract::State;
use serde::Deserialize;

use super::actions::{ApiResult, Done, author};
use crate::response::{Json, Problem};
use crate::state::AppState;

/// `GET /api/v1/parked`.
pub(super) async fn list(State(app): State<Arc<AppState>>) -> Json<ParkedList> {
    Json(ParkedList::of(&app.observer.log().view().state))
}

/// A request to retry deletion. Set either `objects` or `all`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ParkedRetry))]
#[serde(deny_unknown_fields)]
pub(super) struct Retry {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// IDs of the parked objects to retry.
    #[serde(default)]
    objects: Vec<u64>,
    /// Retry all parked objects.
    #[serde(default)]
    all: bool,
}

/// `POST /api/v1/parked/retry`.
pub(super) async fn retry(State(app): State<Arc<AppState>>, Json(body): Json<Retry>) -> ApiResult {
    let asked = match (body.all, body.objects.is_empty()) {
        (true, true) => Asked::RetryAll,
        (false, false) => Asked::Retry {
            objects: body.objects,
        },
        _ => {
            let text = "either list the objects to retry in `objects` or set `all` to true";
            return Err(Problem::bad(text.to_owned()));
        }
    };
    ask(&app, asked, body.who).await
}

/// A request to drop deletion marks. `leave_bytes` confirms that the data stays in storage.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ParkedForget))]
#[serde(deny_unknown_fields)]
pub(super) struct Forget {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// IDs of parked objects, or of objects that are marked but still in use.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required, min_items = 1))]
    objects: Vec<u64>,
    /// Must be true, to confirm that the data stays in storage.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required, schema_with = crate::field_schemas::always_true))]
    leave_bytes: bool,
}

/// `POST /api/v1/parked/forget`.
pub(super) async fn forget(
    State(app): State<Arc<AppState>>,
    Json(body): Json<Forget>,
) -> ApiResult {
    if body.objects.is_empty() || !body.leave_bytes {
        return Err(Problem::bad(
            "list the objects in `objects`, and set `leave_bytes` to true to confirm that their \
             data stays in storage"
                .to_owned(),
        ));
    }
    let objects = body.objects;
    ask(&app, Asked::Forget { objects }, body.who).await
}

async fn ask(app: &AppState, asked: Asked, by: Option<String>) -> ApiResult {
    let author = author(by, String::new(), None)?;
    let note = match Controls::through(&app.observer, &author)
        .request(asked)
        .await?
    {
        0 => "nothing is parked",
        _ => "the request is queued; the current or next leader will process it within seconds",
    };
    Ok(Done::with_note("asked", note.to_owned()))
}
