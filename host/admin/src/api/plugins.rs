//! Plugin revisions and status.

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_control as control;
use aedile_control::{
    ClusterReport, Damaged, Heartbeat, JobHealth, JobReport, Record, RunLimits, RunningSettings,
    similar_names,
};
use aedile_ops::overview::{Candidate, JobVersions, Version};
use aedile_ops::runs::HeldRun;
use aedile_runtime::{is_loaded, own_heartbeat};
use axum::extract::{Extension, State};
use axum::response::Response;
use serde::Serialize;

use super::name::Name;
use crate::audience::Audience;
use crate::response::Problem;
use crate::state::AppState;

/// Maximum number of suggestions for an unknown name.
const MAX_SUGGESTIONS: usize = 3;

/// A revision. If it is unreadable, `damaged` gives the reason.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
struct Revision {
    #[cfg_attr(feature = "openapi", schema(required))]
    revision: Option<u64>,
    #[cfg_attr(feature = "openapi", schema(required))]
    record: Option<Record>,
    /// Its `attempts`, `deadline` and `idempotent`.
    #[serde(skip_serializing_if = "RunLimits::is_empty")]
    run_limits: RunLimits,
    #[cfg_attr(feature = "openapi", schema(required))]
    damaged: Option<String>,
}

impl Revision {
    fn new(found: Result<control::Revision, Damaged>) -> Self {
        match found {
            Ok(found) => Self {
                revision: Some(found.number),
                run_limits: found.record.spec.run_limits,
                record: Some(found.record),
                damaged: None,
            },
            Err(damaged) => Self {
                revision: damaged.number,
                record: None,
                run_limits: RunLimits::default(),
                damaged: Some(damaged.to_string()),
            },
        }
    }
}

/// A plugin's desired revision and its status.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Plugin {
    plugin: String,
    /// The newest revision; null if the plugin was never deployed or configured.
    #[cfg_attr(feature = "openapi", schema(required))]
    newest: Option<Revision>,
    /// The version that ticks; null for a removed plugin or a plugin file.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    live: Option<Version>,
    /// The version that is to replace it; null if there is none.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    candidate: Option<Candidate>,
    /// The status on this node; null if the node does not have the plugin.
    #[cfg_attr(feature = "openapi", schema(required))]
    here: Option<JobReport>,
    /// The status on the holder of its lease; null if no running node has the plugin.
    #[cfg_attr(feature = "openapi", schema(required))]
    cluster: Option<ClusterReport>,
    /// The settings on that node; null if it has not loaded the plugin or does not report them.
    #[cfg_attr(feature = "openapi", schema(required))]
    settings: Option<RunningSettings>,
    /// Whether the running revision has yet to complete any work.
    on_probation: bool,
    /// Its health; null if it has been removed.
    #[cfg_attr(feature = "openapi", schema(required))]
    health: Option<JobHealth>,
    /// The run that it holds for approval; null if there is none.
    #[cfg_attr(feature = "openapi", schema(required))]
    held: Option<HeldRun>,
}

/// Describes the plugins whose names are `wanted`.
fn describe(app: &AppState, wanted: impl Fn(&str) -> bool) -> Vec<Plugin> {
    let state = &app.observer.log().view().state;
    let own = own_heartbeat(&app.observer);
    let others: Vec<_> = app.cache().nodes.iter().map(Heartbeat::of).collect();
    let jobs = app.jobs(&own.status);
    let mut names = BTreeSet::from_iter(control::names(state));
    names.extend(jobs.names().cloned());
    names.retain(|name| wanted(name));
    let plugins = names.into_iter().map(|name| {
        let job = jobs.get(&name);
        let cluster = job.report.as_ref();
        let node = cluster.and_then(|plugin| match plugin.seen {
            None => Some(&own),
            Some(_) => others.iter().find(|other| other.status.node == plugin.node),
        });
        let builtin = app.observer.builtin_defaults(&name);
        let JobVersions {
            live, candidate, ..
        } = JobVersions::of(state, &name, builtin.as_ref(), cluster);
        Plugin {
            health: job.health.clone(),
            held: HeldRun::listed(state, &name),
            live,
            candidate,
            newest: control::latest(state, &name).map(Revision::new),
            here: own.plugin(&name).cloned(),
            cluster: cluster.cloned(),
            settings: node.and_then(|node| RunningSettings::of(state, node, &name)),
            on_probation: cluster.is_some_and(|plugin| plugin.is_on_probation(state)),
            plugin: name,
        }
    });
    plugins.collect()
}

/// All plugins.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Plugins {
    plugins: Vec<Plugin>,
}

/// `GET /api/v1/plugins`.
pub(super) async fn list(
    State(app): State<Arc<AppState>>,
    Extension(audience): Extension<Audience>,
) -> Response {
    audience.show(Plugins {
        plugins: describe(&app, |_| true),
    })
}

/// `GET /api/v1/plugins/{plugin}`.
pub(super) async fn one(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
    Extension(audience): Extension<Audience>,
) -> Result<Response, Problem> {
    let found = describe(&app, |known| known == name).pop();
    Ok(audience.show(found.ok_or_else(|| unknown(&name, names(&app)))?))
}

/// The revisions of a plugin.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct History {
    plugin: String,
    /// Newest first.
    revisions: Vec<Revision>,
}

/// `GET /api/v1/plugins/{plugin}/history`.
pub(super) async fn history(
    State(app): State<Arc<AppState>>,
    Name(name): Name,
    Extension(audience): Extension<Audience>,
) -> Result<Response, Problem> {
    require_job(&app, &name)?;
    let state = app.observer.log().view().state.clone();
    let mut revisions = control::history(&state, &name);
    revisions.reverse();
    Ok(audience.show(History {
        revisions: revisions.into_iter().map(Revision::new).collect(),
        plugin: name,
    }))
}

/// Fails with 404 and spelling suggestions if the plugin does not exist.
pub(super) fn require_job(app: &AppState, name: &str) -> Result<(), Problem> {
    if is_loaded(&app.observer, name) {
        return Ok(());
    }
    let names = names(app);
    if names.iter().any(|known| known == name) {
        return Ok(());
    }
    Err(unknown(name, names))
}

fn names(app: &AppState) -> Vec<String> {
    let mut names = control::names(&app.observer.log().view().state);
    let running = app.reports(&app.observer.status());
    names.extend(running.into_iter().map(|plugin| plugin.status.name));
    names
}

fn unknown(name: &str, mut names: Vec<String>) -> Problem {
    names.sort();
    names.dedup();
    let near = near(name, &names);
    let hint = match near.first() {
        Some(first) => format!("; did you mean `{first}`?"),
        None => "; see /api/v1/plugins for the available jobs".to_owned(),
    };
    let text = format!("unknown job `{}`{hint}", name.escape_debug());
    Problem::new(404, "unknown-plugin", text).near(near)
}

pub(super) fn near(name: &str, names: &[String]) -> Vec<String> {
    let similar = similar_names(name, names.iter().map(String::as_str)).into_iter();
    similar.take(MAX_SUGGESTIONS).map(str::to_owned).collect()
}
