//! Lease history and operator actions: step down, freeze and unfreeze.

use std::sync::Arc;
use std::time::Duration;

use aedile_lease::{Freezer, Frozen, LeaseError};
use aedile_log::RunRecord;
use aedile_runtime::control::{self, COOL_DOWN, LONGEST_COOL_DOWN, SHARED_LEASE};
use aedile_runtime::{LeaseStatus, TermStatus, terms};
use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::actions::{ApiResult, Done, who};
use super::plugins::near;
use super::read::{Freshness, freshness};
use super::{Json, Problem};
use crate::state::AppState;

/// Lease terms, newest first.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = LeaseHistory)]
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
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StepDown {
    /// The name to record in the history: 1 to 128 characters.
    #[schema(nullable = false)]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The lease name. Default: `shared`.
    #[schema(nullable = false)]
    lease: Option<String>,
    /// The expected epoch. The request fails with 409 if the current epoch differs.
    #[schema(nullable = false)]
    epoch: Option<u64>,
    /// How long the node waits before competing for the lease again. Default: one minute.
    #[schema(nullable = false, maximum = 3600000)]
    cool_down_ms: Option<u64>,
}

/// `POST /api/v1/lease/step-down`.
pub(super) async fn step_down(
    State(app): State<Arc<AppState>>,
    Json(body): Json<StepDown>,
) -> ApiResult {
    let who = who(body.who, &body.why)?;
    let cool_down = body.cool_down_ms.map_or(COOL_DOWN, Duration::from_millis);
    if cool_down > LONGEST_COOL_DOWN {
        return Err(Problem::bad(format!(
            "`cool_down_ms` must be at most {}",
            LONGEST_COOL_DOWN.as_millis()
        )));
    }
    let name = body.lease.as_deref().filter(|name| *name != SHARED_LEASE);
    let row = row(&app, name.unwrap_or(SHARED_LEASE)).await?;
    let Some(holder) = row.holder else {
        return Err(Problem::conflict(match row.frozen {
            Some(by) => format!("cannot step down: the lease is frozen by {by}"),
            None => "cannot step down: no node holds the lease".to_owned(),
        }));
    };
    if row.native {
        return Err(Problem::conflict(format!(
            "the lease holder {holder} is a PicoMQ node, which does not accept step-down requests"
        )));
    }
    let epoch = row.epoch;
    if let Some(seen) = body.epoch.filter(|seen| *seen != epoch) {
        return Err(Problem::conflict(format!(
            "the lease is at epoch {epoch}, not {seen}; check the current holder and retry"
        )));
    }
    let by = (who.as_str(), body.why.as_str());
    let log = app.observer.log();
    control::ask_to_step_down(log, &app.clock, (name, epoch), by, cool_down).await?;
    Ok(Done::with_note(
        "asked",
        format!(
            "{holder} will finish its ticks, release the lease and not compete for it for {} s",
            cool_down.as_secs()
        ),
    ))
}

/// Reads a lease row from the database, bypassing the cache.
async fn row(app: &AppState, name: &str) -> Result<LeaseStatus, Problem> {
    let log = app.observer.log();
    let now = log.database_now().await?.0;
    let rows = log.records().leases().await?;
    let names: Vec<String> = rows.iter().map(|row| row.name.clone()).collect();
    let row = rows.into_iter().find(|row| row.name == name);
    row.map(|row| LeaseStatus::new(row, now)).ok_or_else(|| {
        let text = format!("unknown lease `{}`", name.escape_debug());
        Problem::new(404, "unknown-lease", text).near(near(name, &names))
    })
}

/// A request to freeze all leases.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Freeze {
    /// The name to record in the history: 1 to 128 characters.
    #[schema(nullable = false)]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// Duration of the freeze in milliseconds. Default: until unfrozen.
    #[schema(nullable = false, minimum = 1)]
    for_ms: Option<u64>,
}

/// `POST /api/v1/lease/freeze`.
pub(super) async fn freeze(
    State(app): State<Arc<AppState>>,
    Json(body): Json<Freeze>,
) -> ApiResult {
    let who = who(body.who, &body.why)?;
    let length = body.for_ms.map(Duration::from_millis);
    if length.is_some_and(|length| length.is_zero()) {
        return Err(Problem::bad("`for_ms` must be at least 1".to_owned()));
    }
    // A log that stopped before any node registered is in an unknown format.
    let log = app.observer.log();
    let health = log.health().borrow().clone();
    if health.is_final() && log.view().state.counts().nodes == 0 {
        return Err(Problem::conflict(format!("nothing was frozen: {health}")));
    }
    let (freezer, by) = (&freezer(&app), (who.as_str(), body.why.as_str()));
    let (frozen, record) = control::freeze(freezer, &app.clock, by, length).await?;
    record_action(&app, &record).await;
    let until = match &frozen {
        Frozen { until_ms: None, .. } => "until the leases are unfrozen",
        _ => "until the freeze expires",
    };
    let scope = match aedile_runtime::status::lease_statuses(log).await {
        Ok(leases) => control::freeze_scope(&leases),
        Err(_) => "`aedile lease ls` shows whether PicoMQ is stopped too",
    };
    Ok(Done::with_note(
        "frozen",
        format!("maintenance is stopped on all Aedile nodes {until}; {scope}"),
    ))
}

fn freezer(app: &AppState) -> Freezer {
    control::freezer_for(app.observer.freezer(), &app.observer.log().view().state)
}

/// A request to unfreeze all leases.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Unfreeze {
    /// The name to record in the history: 1 to 128 characters.
    #[schema(nullable = false)]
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
    let who = who(body.who, &body.why)?;
    let (freezer, by) = (&freezer(&app), (who.as_str(), body.why.as_str()));
    let Some((frozen, record)) = control::unfreeze(freezer, &app.clock, by).await? else {
        return Ok(Done::with_note("unchanged", "nothing is frozen".to_owned()));
    };
    record_action(&app, &record).await;
    let text = format!(
        "lifted the freeze by {}; maintenance will resume",
        frozen.by
    );
    Ok(Done::with_note("unfrozen", text))
}

/// Adds an action to the lease history. A failure is only logged, because the action has
/// already taken effect.
async fn record_action(app: &AppState, record: &RunRecord) {
    if let Err(error) = app.observer.log().records().run(record).await {
        tracing::warn!(%error, "action succeeded but could not be recorded in the lease history");
    }
}

impl From<LeaseError> for Problem {
    fn from(error: LeaseError) -> Self {
        Self::new(503, "database", error.to_string())
    }
}
