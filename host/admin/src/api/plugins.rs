//! Plugin revisions and plugin status on this node.

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_runtime::PluginStatus;
use aedile_runtime::control::{self, Damaged, Record};
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use super::name::Name;
use crate::response::{Json, Problem};
use crate::state::AppState;

/// Maximum number of suggestions for an unknown name.
const MAX_SUGGESTIONS: usize = 3;

/// A revision. If it is unreadable, `damaged` gives the reason.
#[derive(Debug, Serialize, ToSchema)]
struct Revision {
    #[schema(required)]
    revision: Option<u64>,
    #[schema(required)]
    record: Option<Record>,
    #[schema(required)]
    damaged: Option<String>,
}

impl From<Result<control::Revision, Damaged>> for Revision {
    fn from(found: Result<control::Revision, Damaged>) -> Self {
        match found {
            Ok(found) => Self {
                revision: Some(found.number),
                record: Some(found.record),
                damaged: None,
            },
            Err(damaged) => Self {
                revision: damaged.number,
                record: None,
                damaged: Some(damaged.to_string()),
            },
        }
    }
}

/// A plugin's desired revision and its status on this node.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Plugin {
    plugin: String,
    /// The newest revision; null if the plugin was never deployed or configured.
    #[schema(required)]
    newest: Option<Revision>,
    /// The status on this node; null if the node does not have the plugin.
    #[schema(required)]
    here: Option<PluginStatus>,
}

/// All plugins.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Plugins {
    plugins: Vec<Plugin>,
}

/// `GET /api/v1/plugins`.
pub(super) async fn list(State(app): State<Arc<AppState>>) -> Json<Plugins> {
    let state = app.observer.log().view().state.clone();
    let mut here = app.observer.status().plugins;
    let names: BTreeSet<String> = control::names(&state)
        .into_iter()
        .chain(here.iter().map(|plugin| plugin.name.clone()))
        .collect();
    let plugins = names.into_iter().map(|name| Plugin {
        newest: control::latest(&state, &name).map(Revision::from),
        here: here
            .iter()
            .position(|plugin| plugin.name == name)
            .map(|at| here.swap_remove(at)),
        plugin: name,
    });
    Json(Plugins {
        plugins: plugins.collect(),
    })
}

/// `GET /api/v1/plugins/{plugin}`.
pub(super) async fn one(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
) -> Result<Json<Plugin>, Problem> {
    let state = app.observer.log().view().state.clone();
    require_plugin(&app, &name)?;
    let status = app.observer.status();
    Ok(Json(Plugin {
        newest: control::latest(&state, &name).map(Revision::from),
        here: status.plugins.into_iter().find(|here| here.name == name),
        plugin: name,
    }))
}

/// The revisions of a plugin.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct History {
    plugin: String,
    /// Newest first.
    revisions: Vec<Revision>,
}

/// `GET /api/v1/plugins/{plugin}/history`.
pub(super) async fn history(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
) -> Result<Json<History>, Problem> {
    require_plugin(&app, &name)?;
    let state = app.observer.log().view().state.clone();
    let mut revisions = control::history(&state, &name);
    revisions.reverse();
    Ok(Json(History {
        plugin: name,
        revisions: revisions.into_iter().map(Revision::from).collect(),
    }))
}

/// Fails with 404 and spelling suggestions if the plugin does not exist.
pub(super) fn require_plugin(app: &AppState, name: &str) -> Result<(), Problem> {
    let mut names = control::names(&app.observer.log().view().state);
    let here = app.observer.status().plugins;
    names.extend(here.into_iter().map(|plugin| plugin.name));
    if names.iter().any(|known| known == name) {
        return Ok(());
    }
    names.sort();
    names.dedup();
    let near = near(name, &names);
    let hint = match near.first() {
        Some(first) => format!("; did you mean `{first}`?"),
        None => "; see /api/v1/plugins for the available plugins".to_owned(),
    };
    let name: String = name.chars().take(64).collect();
    let text = format!("unknown plugin `{}`{hint}", name.escape_debug());
    Err(Problem::new(404, "unknown-plugin", text).near(near))
}

pub(super) fn near(name: &str, names: &[String]) -> Vec<String> {
    // Edit distance is quadratic, so truncate names that are too long to be typos.
    let name: String = name.chars().take(128).collect();
    let mut near: Vec<(usize, &String)> = names
        .iter()
        .map(|known| (strsim::damerau_levenshtein(&name, known), known))
        .filter(|(distance, known)| *distance <= 1 + known.len() / 3)
        .collect();
    near.sort();
    near.into_iter()
        .take(MAX_SUGGESTIONS)
        .map(|(_, known)| known.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::near;

    #[test]
    fn the_nearest_names_come_first() {
        let names = ["cleaner", "expiry", "scrub"].map(str::to_owned);
        assert_eq!(near("claener", &names), ["cleaner"]);
        assert_eq!(near("expire", &names), ["expiry"]);
        assert!(near("something-else", &names).is_empty());
        assert!(near(&"x".repeat(100_000), &names).is_empty());
    }
}
