//! Liveness and readiness checks.

use aedile_control::{Role, Status};
use aedile_lease::Leadership;
use aedile_log::LogHealth;
use serde::Serialize;

#[cfg(feature = "openapi")]
use crate::field_schemas::{always_true, string_enum};
use crate::state::AppState;

/// The response to a successful liveness probe.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Alive {
    #[cfg_attr(feature = "openapi", schema(schema_with = always_true))]
    alive: bool,
}

pub(crate) const ALIVE: Alive = Alive { alive: true };

#[cfg(feature = "openapi")]
fn check_names() -> utoipa::openapi::ObjectBuilder {
    string_enum(&["database", "log", "storage", "lease"])
}

/// The result of one readiness check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Check {
    #[cfg_attr(feature = "openapi", schema(schema_with = check_names))]
    pub(crate) name: &'static str,
    pub(crate) ok: bool,
    /// Why the check failed; null if it passed or the client is not authorized to see it.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub(crate) reason: Option<String>,
}

/// Whether the node is ready to run maintenance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Ready {
    pub(crate) ready: bool,
    pub(crate) checks: Vec<Check>,
}

/// Describes the lag if the node has fallen behind the log.
fn behind(app: &AppState) -> Option<String> {
    if !app.observer.has_caught_up() {
        return Some("not caught up with the log yet".to_owned());
    }
    let applied = app.observer.log().view().index;
    let due = app.cache().overdue(applied)?;
    Some(format!(
        "this node has applied the log up to row {applied}, but row {due} was written at least \
         {} s ago",
        app.options.ask.as_secs()
    ))
}

/// Evaluates all checks from in-memory state.
pub(crate) fn ready(app: &AppState, status: &Status) -> Ready {
    let leadership = app.observer.leadership().borrow().clone();
    let health = app.observer.log().health().borrow().clone();
    let database = match (&leadership, &health) {
        (Leadership::WrongRole { detail }, _) => Some(detail.clone()),
        (Leadership::Unreachable { error, .. }, _) if leadership.is_kept() => {
            Some(format!("the lease database is unreachable: {error}"))
        }
        (_, LogHealth::Unreachable { .. }) => Some(health.to_string()),
        _ => None,
    };
    let log = match &health {
        LogHealth::Healthy | LogHealth::Unreachable { .. } => behind(app),
        stopped => Some(stopped.to_string()),
    };
    let storage = match (app.observer.store_said(), &status.store_suspect) {
        (Some(Err(error)), _) => Some(error),
        (None, _) => Some("not checked yet".to_owned()),
        (Some(Ok(())), problem) => problem.clone(),
    };
    let lease = if !leadership.is_kept() {
        Some("the lease thread has died; restart the node".to_owned())
    } else if !app.observer.is_running() || status.role == Role::Stopped {
        Some("the node is stopping".to_owned())
    } else {
        app.observer.stall()
    };
    let checks: Vec<Check> = [
        ("database", database),
        ("log", log),
        ("storage", storage),
        ("lease", lease),
    ]
    .into_iter()
    .map(|(name, reason)| Check {
        name,
        ok: reason.is_none(),
        reason,
    })
    .collect();
    Ready {
        ready: checks.iter().all(|check| check.ok),
        checks,
    }
}
