//! Plugin changes that need only the log, and so run in the node's own process.

use std::sync::Arc;

use aedile_control as control;
use aedile_ops::controls::STOP_TIMEOUT;
use aedile_ops::rollout::await_stop_on;
use aedile_ops::standalone::{Effect, change_notice};
use aedile_ops::task::{Failure, Task};
use aedile_ops::{
    Author, Change, Difference, Edit, Editor, Error, Outcome, no_preview, previewed_revision,
};
use aedile_runtime::own_heartbeat;
use aedile_runtime::plan::NotExercised;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::name::Name;
use super::plugins::{near, require_job};
use crate::response::{Json, Problem};
use crate::state::AppState;

const DEFAULT_AUTHOR: &str = "admin API";

// The other edits accept this body too. They ignore `to` and `force`, and refuse `dry_run`.
/// A rollback to an earlier revision.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Rollback))]
#[serde(deny_unknown_fields)]
pub(super) struct EditRequest {
    /// The name to record in the history: 1 to 128 characters.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    who: Option<String>,
    /// The reason to record in the history: up to 500 characters.
    #[serde(default)]
    why: String,
    /// The latest revision that you have seen. If another is the latest, nothing is written.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    revision: Option<u64>,
    /// The revision to restore; by default the one that ran before the latest.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    to: Option<u64>,
    /// Skip the preflight, which checks the revision like a deploy.
    #[serde(default)]
    force: bool,
    /// Run the preflight and report its result without writing the rollback.
    #[serde(default)]
    dry_run: bool,
}

impl EditRequest {
    fn author(&self) -> Result<Author, Problem> {
        author(self.who.clone(), self.why.clone(), self.revision)
    }

    fn author_of_write(&self) -> Result<Author, Problem> {
        if self.dry_run {
            let text = "`dry_run` applies only to a rollback without `force`";
            return Err(Problem::bad(text.to_owned()));
        }
        self.author()
    }
}

/// The result of an action.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(super) struct Done {
    #[cfg_attr(feature = "openapi", schema(schema_with = outcomes))]
    pub(super) outcome: &'static str,
    /// The plugin's latest revision; null if the action does not concern one.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub(super) revision: Option<u64>,
    /// Remarks for the operator.
    pub(super) notes: Vec<String>,
    /// What a change to a plugin alters for its live version.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(inline, nullable = false))]
    pub(super) live_changes: Option<Vec<Difference>>,
    /// Rollback and promotion: what the first tick has said in the preflight, if one has run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<aedile_runtime::plan::TickReport>, inline, nullable = false))]
    preflight: Option<Value>,
    /// What that preflight could not exercise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "openapi", schema(inline))]
    not_exercised: Vec<NotExercised>,
}

/// The part of a dry run's report that a [`Done`] repeats.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Preview {
    preflight: Option<Value>,
    not_exercised: Vec<NotExercised>,
    notes: Vec<String>,
}

impl Preview {
    /// Makes a dry run of an edit in a child process.
    async fn of(app: &AppState, name: &str, edit: Edit, author: Author) -> Result<Self, Problem> {
        let task = Task::DryRun(Change::Edit(name.to_owned(), edit), author);
        let report = super::tasks::report(app, task).await?;
        serde_json::from_slice(&report).map_err(|error| {
            Problem::new(
                500,
                "failed",
                format!("the dry run's report is invalid: {error}"),
            )
        })
    }
}

#[cfg(feature = "openapi")]
fn outcomes() -> utoipa::openapi::ObjectBuilder {
    crate::field_schemas::string_enum(&[
        "written",
        "unchanged",
        "asked",
        "held",
        "released",
        "frozen",
        "unfrozen",
        "cleared",
        "fits",
    ])
}

impl Done {
    /// The result of an action that writes no revision.
    pub(super) fn with_notes(outcome: &'static str, notes: Vec<String>) -> Self {
        Self {
            outcome,
            revision: None,
            notes,
            live_changes: None,
            preflight: None,
            not_exercised: Vec::new(),
        }
    }

    /// The same with one note.
    pub(super) fn with_note(outcome: &'static str, note: String) -> Json<Self> {
        Json(Self::with_notes(outcome, vec![note]))
    }

    fn with_preview(mut self, mut preview: Preview) -> Self {
        preview.notes.retain(|note| !self.notes.contains(note));
        self.notes.extend(preview.notes);
        (self.preflight, self.not_exercised) = (preview.preflight, preview.not_exercised);
        self
    }

    /// Adds a warning if this node runs no job, or if no node will back up the change.
    pub(super) fn with_notice(mut self, app: &AppState, effect: Effect) -> Self {
        let own = own_heartbeat(&app.observer);
        let plugins = app.reports(&own.status);
        let state = &app.observer.log().view().state;
        let notice = change_notice(effect, state, own.refusal.as_ref(), Some(&plugins));
        self.notes
            .extend(notice.map(|text| format!("warning: {text}")));
        self
    }
}

type App = State<Arc<AppState>>;
pub(super) type ApiResult = Result<Json<Done>, Problem>;

/// Validates a request's author and reason, and returns the author's name.
pub(super) fn who(given: Option<String>, why: &str) -> Result<String, Problem> {
    let who = given.unwrap_or_else(|| DEFAULT_AUTHOR.to_owned());
    control::check_who(&who).map_err(|reason| Problem::bad(format!("`who`: {reason}")))?;
    control::check_why(why).map_err(|reason| Problem::bad(format!("`why`: {reason}")))?;
    Ok(who)
}

pub(super) fn author(
    name: Option<String>,
    why: String,
    revision: Option<u64>,
) -> Result<Author, Problem> {
    let mut author = Author::new(who(name, &why)?, why);
    author.if_revision = revision;
    Ok(author)
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let kind = error.kind();
        let message = error.to_string();
        match error {
            Error::Control(error) => error.into(),
            Error::Precondition(_) | Error::Unenforceable { .. } => Self::conflict(message),
            Error::UnknownRun { .. } => Self::new(404, "unknown-run", message),
            Error::UnknownLease { name, known } => {
                Self::new(404, "unknown-lease", message).near(near(&name, &known))
            }
            _ => Failure { kind, message }.into(),
        }
    }
}

pub(super) fn editor<'a>(
    app: &'a AppState,
    name: &'a str,
    author: &'a Author,
) -> Result<Editor<'a>, Problem> {
    require_job(app, name)?;
    let defaults = app.observer.builtin_defaults(name);
    Ok(Editor::new(app.observer.log(), name, author, defaults)?)
}

async fn apply(app: &AppState, name: &str, edit: Edit, body: EditRequest) -> ApiResult {
    let author = body.author_of_write()?;
    let report = editor(app, name, &author)?.apply(&edit).await?;
    Box::pin(await_stop_on(app.observer.log(), &report, STOP_TIMEOUT)).await?;
    let outcome = match report.outcome {
        Outcome::Written => "written",
        _ => "unchanged",
    };
    let done = Done {
        revision: report.revision.filter(|number| *number > 0),
        live_changes: Some(report.live_changes),
        ..Done::with_notes(outcome, report.notes)
    };
    Ok(Json(done.with_notice(app, Effect::of(report.outcome))))
}

/// `POST /api/v1/plugins/{plugin}/enable`.
pub(super) async fn enable(
    State(app): App,
    Name(name): Name,
    Json(body): Json<EditRequest>,
) -> ApiResult {
    apply(&app, &name, Edit::Enable, body).await
}

/// `POST /api/v1/plugins/{plugin}/disable`.
pub(super) async fn disable(
    State(app): App,
    Name(name): Name,
    Json(body): Json<EditRequest>,
) -> ApiResult {
    apply(&app, &name, Edit::Disable, body).await
}

/// `POST /api/v1/plugins/{plugin}/promote`.
pub(super) async fn promote(
    State(app): App,
    Name(name): Name,
    Json(mut body): Json<EditRequest>,
) -> ApiResult {
    let author = body.author_of_write()?;
    let mut preview = Preview::default();
    if let Some(latest) = previewed_revision(&editor(&app, &name, &author)?, &Edit::Promote)? {
        // Only the canary that was previewed may be promoted.
        body.revision = Some(latest);
        match Preview::of(&app, &name, Edit::Promote, body.author()?).await {
            Ok(found) => preview = found,
            Err(problem) => preview.notes.push(no_preview(&problem.message)),
        }
    }
    let Json(done) = apply(&app, &name, Edit::Promote, body).await?;
    Ok(Json(done.with_preview(preview)))
}

/// `POST /api/v1/plugins/{plugin}/withdraw`.
pub(super) async fn withdraw(
    State(app): App,
    Name(name): Name,
    Json(body): Json<EditRequest>,
) -> ApiResult {
    apply(&app, &name, Edit::Withdraw, body).await
}

/// `POST /api/v1/plugins/{plugin}/rollback`.
pub(super) async fn rollback(
    State(app): App,
    Name(name): Name,
    Json(mut body): Json<EditRequest>,
) -> ApiResult {
    if body.force {
        return apply(&app, &name, Edit::ForceRollback(body.to), body).await;
    }
    if app.options.program.is_none() && !body.dry_run {
        return apply(&app, &name, Edit::Rollback(body.to), body).await;
    }
    require_job(&app, &name)?;
    let back = control::prepare_rollback(&app.observer.log().view().state, &name, body.to)?;
    // Only the rollback that passed the preflight may be written.
    body.revision.get_or_insert(back.previous);
    let preview = Preview::of(&app, &name, Edit::Rollback(body.to), body.author()?).await?;
    let Json(done) = if body.dry_run {
        Json(Done::with_notes("fits", Vec::new()))
    } else {
        apply(&app, &name, Edit::ForceRollback(body.to), body).await?
    };
    Ok(Json(done.with_preview(preview)))
}
