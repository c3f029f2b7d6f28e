//! Routes that run in a child process: most plugin changes, plans, checks and log searches.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use aedile_ops::task::{Failure, Task};
use aedile_ops::{Author, Change, Edit, ErrorKind, Grants, Settings};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::Deserialize;

use super::actions::author;
use super::name::Name;
use super::plugins::require_job;
use crate::program::Program;
use crate::response::{Json, Problem};
use crate::state::AppState;

const SIGNATURE_START: &str = "untrusted comment:";
/// The origin that the history records for an upload.
const SOURCE: &str = "stdin";
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

type App = State<Arc<AppState>>;
type ApiResult = Result<Response, Problem>;

/// A change without parameters.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Order))]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeRequest {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
}

/// A change to a plugin's settings.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Set {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
    #[serde(default)]
    settings: Settings,
    /// Validate the change and report its effect without writing it.
    #[serde(default)]
    dry_run: bool,
}

/// Permissions to grant or revoke.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = GrantOrder))]
#[serde(deny_unknown_fields)]
pub(super) struct GrantRequest {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
    /// Grant names, such as `commands.put-kv`.
    #[serde(default)]
    grants: Vec<String>,
    /// Key prefixes that the plugin may write in addition to its own keys.
    #[serde(default)]
    kv_prefixes: Vec<String>,
}

/// A module to deploy.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Deploy {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
    /// The Wasm module in base64.
    #[cfg_attr(feature = "openapi", schema(content_encoding = "base64"))]
    module: String,
    /// The text of the module's minisign signature.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    signature: Option<String>,
    /// Dry-run the module alongside the current version for this many runs first.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    canary: Option<u32>,
    /// Deploy a separate plugin, whose name is the manifest's, a dot and this suffix.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    instance: Option<String>,
    /// Skip the dry run of the first tick. The module, grants and configuration are still validated.
    #[serde(default)]
    force: bool,
    /// Grant names, such as `commands.put-kv`.
    #[serde(default)]
    grants: Vec<String>,
    /// Key prefixes that the plugin may write in addition to its own keys.
    #[serde(default)]
    kv_prefixes: Vec<String>,
    #[serde(default)]
    settings: Settings,
    /// Validate the change and report its effect without writing it.
    #[serde(default)]
    dry_run: bool,
}

/// An exported plugin to deploy.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Import {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
    /// The exported bundle in base64.
    #[cfg_attr(feature = "openapi", schema(content_encoding = "base64"))]
    bundle: String,
    /// Deploy a separate plugin, whose name is the manifest's, a dot and this suffix.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    instance: Option<String>,
    /// Skip the dry run of the first tick. The module, grants and configuration are still validated.
    #[serde(default)]
    force: bool,
    /// Grant names, such as `commands.put-kv`.
    #[serde(default)]
    grants: Vec<String>,
    /// Key prefixes that the plugin may write in addition to its own keys.
    #[serde(default)]
    kv_prefixes: Vec<String>,
}

/// The changes that a pass would make, and the storage that it would reclaim.
#[derive(serde::Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct PassPlan {
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    plan: aedile_runtime::Plan,
    reclaimed: aedile_control::Reclaimed,
    /// What the plugins that use SQL or HTTP say in their first tick.
    #[cfg_attr(feature = "openapi", schema(inline))]
    reports: Vec<aedile_runtime::plan::TickReport>,
    /// Whose settings the plan used, one sentence each.
    settings: Vec<String>,
}

/// Options for a plan.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = PlanOrder))]
#[serde(deny_unknown_fields)]
pub(super) struct PlanRequest {
    /// Built-in plugins to treat as enabled, such as `orphans`.
    #[serde(default)]
    enable: Vec<String>,
}

/// An empty object.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Nothing))]
#[serde(deny_unknown_fields)]
pub(super) struct Empty {}

/// The executable that runs tasks.
pub(super) fn program(app: &AppState) -> Result<&Program, Problem> {
    app.options.program.as_ref().ok_or_else(|| {
        let text = "this node has no `aedile` executable configured to run the request";
        Problem::new(501, "no-program", text.to_owned())
    })
}

/// Runs a task and forwards its JSON report.
pub(super) async fn run(app: &AppState, task: Task) -> ApiResult {
    let report = report(app, task).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], report).into_response())
}

/// Runs a task and returns its JSON report.
pub(super) async fn report(app: &AppState, task: Task) -> Result<Vec<u8>, Problem> {
    let result = program(app)?.run(task).await;
    // The next request must see what the child wrote.
    let _ = app.observer.log().catch_up(CATCH_UP_TIMEOUT).await;
    let report = result.map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => {
            let text = "the response is too large for the API; use the command line";
            Problem::conflict(text.to_owned())
        }
        _ => Problem::new(503, "process", format!("cannot start a process: {error}")),
    })?;
    Ok(report?)
}

impl From<Failure> for Problem {
    fn from(Failure { kind, message }: Failure) -> Self {
        match kind {
            ErrorKind::Invalid => Self::bad(message),
            ErrorKind::Database => Self::new(503, "database", message),
            ErrorKind::Content | ErrorKind::Conflict => Self::conflict(message),
            ErrorKind::Storage => Self::new(503, "storage", message),
            ErrorKind::Plugin => Self::new(422, "refused", message),
            ErrorKind::NotStopped => Self::new(504, "not-stopped", message),
            ErrorKind::Internal => Self::new(500, "failed", message),
        }
    }
}

async fn apply(app: &AppState, change: Change, author: Author, dry_run: bool) -> ApiResult {
    let task = if dry_run { Task::DryRun } else { Task::Apply };
    run(app, task(change, author)).await
}

pub(super) fn decode(text: String, field: &str) -> Result<Vec<u8>, Problem> {
    let bytes = BASE64_STANDARD.decode(text);
    bytes.map_err(|error| Problem::bad(format!("`{field}` is not valid base64: {error}")))
}

/// Trims the entries and drops empty ones, as `--grant` and `--kv-prefix` do.
fn trimmed(values: &[String]) -> Vec<String> {
    let values = values.iter().map(|value| value.trim().to_owned());
    values.filter(|value| !value.is_empty()).collect()
}

/// `POST /api/v1/deploy`.
pub(super) async fn deploy(State(app): App, Json(body): Json<Deploy>) -> ApiResult {
    if body.module.is_empty() {
        let text = "`module` is required: pass the Wasm module as base64";
        return Err(Problem::bad(text.to_owned()));
    }
    if matches!(&body.signature, Some(text) if !text.starts_with(SIGNATURE_START)) {
        let text = format!("`signature` must be minisign text starting with `{SIGNATURE_START}`");
        return Err(Problem::bad(text));
    }
    let author = author(body.who, body.why, body.revision)?;
    let mut deploy = aedile_ops::Deploy::new(decode(body.module, "module")?, SOURCE);
    deploy.signature = body.signature;
    deploy.grants = Grants::new(trimmed(&body.grants), trimmed(&body.kv_prefixes));
    deploy.settings = body.settings;
    deploy.canary = body.canary;
    deploy.instance = body.instance;
    deploy.force = body.force;
    apply(&app, Change::Deploy(deploy), author, body.dry_run).await
}

/// `POST /api/v1/import`.
pub(super) async fn import(State(app): App, Json(body): Json<Import>) -> ApiResult {
    let author = author(body.who, body.why, body.revision)?;
    let grants = Grants::new(trimmed(&body.grants), trimmed(&body.kv_prefixes));
    let mut import = aedile_ops::Import::new(decode(body.bundle, "bundle")?, SOURCE, grants);
    import.instance = body.instance;
    import.force = body.force;
    run(&app, Task::Apply(Change::Import(import), author)).await
}

/// `POST /api/v1/plugins/{plugin}/export`.
pub(super) async fn export(State(app): App, Name(name): Name, _: Json<Empty>) -> ApiResult {
    require_job(&app, &name)?;
    run(&app, Task::Export(name)).await
}

/// `POST /api/v1/plugins/{plugin}/set`.
pub(super) async fn set(State(app): App, Name(name): Name, Json(body): Json<Set>) -> ApiResult {
    require_job(&app, &name)?;
    let author = author(body.who, body.why, body.revision)?;
    let change = Change::Set(name, body.settings);
    apply(&app, change, author, body.dry_run).await
}

async fn edit_grants(
    app: &AppState,
    name: String,
    edit: fn(Grants) -> Edit,
    body: GrantRequest,
) -> ApiResult {
    require_job(app, &name)?;
    if body.grants.is_empty() && body.kv_prefixes.is_empty() {
        return Err(Problem::bad("`grants` or `kv_prefixes` is required".into()));
    }
    let author = author(body.who, body.why, body.revision)?;
    let edit = edit(Grants::new(body.grants, body.kv_prefixes));
    run(app, Task::Apply(Change::Edit(name, edit), author)).await
}

/// `POST /api/v1/plugins/{plugin}/grant`.
pub(super) async fn grant(
    State(app): App,
    Name(name): Name,
    Json(body): Json<GrantRequest>,
) -> ApiResult {
    edit_grants(&app, name, Edit::Grant, body).await
}

/// `POST /api/v1/plugins/{plugin}/revoke`.
pub(super) async fn revoke(
    State(app): App,
    Name(name): Name,
    Json(body): Json<GrantRequest>,
) -> ApiResult {
    edit_grants(&app, name, Edit::Revoke, body).await
}

/// `POST /api/v1/plugins/{plugin}/reset`.
pub(super) async fn reset(
    State(app): App,
    Name(name): Name,
    Json(body): Json<ChangeRequest>,
) -> ApiResult {
    require_job(&app, &name)?;
    let author = author(body.who, body.why, body.revision)?;
    run(&app, Task::Apply(Change::Reset(name), author)).await
}

/// `POST /api/v1/plugins/{plugin}/remove`.
pub(super) async fn remove(
    State(app): App,
    Name(name): Name,
    Json(body): Json<ChangeRequest>,
) -> ApiResult {
    require_job(&app, &name)?;
    let author = author(body.who, body.why, body.revision)?;
    run(&app, Task::Apply(Change::Edit(name, Edit::Remove), author)).await
}

/// `POST /api/v1/plan`.
pub(super) async fn plan(State(app): App, Json(body): Json<PlanRequest>) -> ApiResult {
    run(&app, Task::Plan(body.enable)).await
}

/// `POST /api/v1/check`.
pub(super) async fn check(State(app): App, _: Json<Empty>) -> ApiResult {
    run(&app, Task::Check).await
}

/// `POST /api/v1/objects/{object}/explain`.
pub(super) async fn explain(State(app): App, Name(name): Name, _: Json<Empty>) -> ApiResult {
    run(&app, Task::Explain(name)).await
}
