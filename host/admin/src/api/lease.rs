//! Lease history and operator actions: step down, freeze and unfreeze.

use std::sync::Arc;
use std::time::Duration;

use aedile_control::{COOL_DOWN, LONGEST_COOL_DOWN, TermStatus, terms};
use aedile_ops::{Controls, controls};
use axum::extract::State;
use serde::{Deserialize, Serialize};

use super::actions::{ApiResult, Done, author};
use super::read::{Freshness, freshness};
use crate::response::{Json, Problem};
use crate::state::AppState;

/// Lease terms, newest first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LeaseHistory))]
pub(super) struct History {
    database: Freshness,
    now: i64,
    terms: Vec<TermStatus>,
}

/// `GET /api/v1/lease/history`.
pub(super) async fn history(State(app): State<Arc<AppState>>) -> Json<History> {
    let cache = app.cache();
    Json(History {
        terms: terms(&cache.terms, &cache.leases),
        now: cache.now,
        database: freshness(&app),
    })
}

/// A request for a lease holder to step down.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct StepDown {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The lease name. Default: `shared`.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    lease: Option<String>,
    /// The expected epoch. The request fails with 409 if the current epoch differs.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    epoch: Option<u64>,
    /// How long the node waits before competing for the lease again. Default: one minute.
    #[cfg_attr(feature = "openapi", schema(nullable = false, maximum = 3600000))]
    cool_down_ms: Option<u64>,
}

/// `POST /api/v1/lease/step-down`.
pub(super) async fn step_down(
    State(app): State<Arc<AppState>>,
    Json(body): Json<StepDown>,
) -> ApiResult {
    let author = author(body.who, body.why, None)?;
    let cool_down = body.cool_down_ms.map_or(COOL_DOWN, Duration::from_millis);
    if cool_down > LONGEST_COOL_DOWN {
        return Err(Problem::bad(format!(
            "`cool_down_ms` must be at most {}",
            LONGEST_COOL_DOWN.as_millis()
        )));
    }
    let mut request = controls::StepDown::default();
    request.if_epoch = body.epoch;
    request.cool_down = cool_down;
    request.lease = body.lease.unwrap_or(request.lease);
    let asked = Controls::through(&app.observer, &author)
        .step_down(&request)
        .await?;
    let holder = asked.holder;
    Ok(Done::with_note(
        "asked",
        format!(
            "{holder} will finish its ticks, release the lease and not compete for it for {} s",
            cool_down.as_secs()
        ),
    ))
}

/// A request to freeze all leases.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Freeze {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// Duration of the freeze in milliseconds. Default: until unfrozen.
    #[cfg_attr(feature = "openapi", schema(nullable = false, minimum = 1))]
    for_ms: Option<u64>,
}

/// `POST /api/v1/lease/freeze`.
pub(super) async fn freeze(
    State(app): State<Arc<AppState>>,
    Json(body): Json<Freeze>,
) -> ApiResult {
    let author = author(body.who, body.why, None)?;
    let length = body.for_ms.map(Duration::from_millis);
    if length.is_some_and(|length| length.is_zero()) {
        return Err(Problem::bad("`for_ms` must be at least 1".to_owned()));
    }
    let frozen = Controls::through(&app.observer, &author)
        .freeze(length)
        .await?;
    let until = match frozen.freeze.until_ms {
        None => "until the leases are unfrozen",
        Some(_) => "until the freeze expires",
    };
    let scope = frozen.scope;
    Ok(Done::with_note(
        "frozen",
        format!("maintenance is stopped on all Aedile nodes {until}; {scope}"),
    ))
}

/// A request to unfreeze all leases.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Unfreeze {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
}

/// `POST /api/v1/lease/unfreeze`.
pub(super) async fn unfreeze(
    State(app): State<Arc<AppState>>,
    Json(body): Json<Unfreeze>,
) -> ApiResult {
    let author = author(body.who, body.why, None)?;
    let unfrozen = Controls::through(&app.observer, &author).unfreeze().await?;
    Ok(match unfrozen.was_frozen_by {
        Some(by) => Done::with_note(
            "unfrozen",
            format!("lifted the freeze by {by}; maintenance will resume"),
        ),
        None => Done::with_note("unchanged", "nothing is frozen".to_owned()),
    })
}
