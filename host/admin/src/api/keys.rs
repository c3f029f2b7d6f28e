//! A plugin's own keys. Reading a value is a POST, so that it always needs the token.

use std::sync::Arc;

use aedile_ops::Outcome;
use aedile_ops::keys::{self, KeyChange, KeyList, KeyValue, Keys};
use aedile_ops::standalone::Effect;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use serde::Deserialize;

use super::actions::{ApiResult, Done};
use super::name::Name;
use super::plugins::require_job;
use super::tasks::decode;
use crate::response::{Json, Problem};
use crate::state::AppState;

/// Keys per response.
const PAGE: usize = 1000;

type App = State<Arc<AppState>>;

/// Query parameters of `GET /api/v1/plugins/{plugin}/keys`.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct KeysQuery {
    /// List only the keys that begin with this.
    #[serde(default)]
    prefix: String,
    /// The last key of the previous page. A page has up to 1000.
    after: Option<String>,
}

/// One of a plugin's keys.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct KeyName {
    /// The key, without the plugin's prefix.
    key: String,
}

/// A key's new value, as either text or bytes.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PutKey {
    /// The key, without the plugin's prefix.
    key: String,
    /// The value as text.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    text: Option<String>,
    /// The value in base64.
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    base64: Option<String>,
}

/// The version of a plugin's state.
#[derive(Debug, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct StateVersion {
    /// The version that the state now has.
    version: u32,
}

/// `GET /api/v1/plugins/{plugin}/keys`.
pub(super) async fn list(
    State(app): App,
    Name(name): Name,
    query: Result<Query<KeysQuery>, QueryRejection>,
) -> Result<Json<KeyList>, Problem> {
    let Query(query) = query?;
    require_job(&app, &name)?;
    let view = app.observer.log().view();
    let keys = Keys::new(&view.state, &name)?;
    Ok(Json(keys.list(&query.prefix, query.after.as_deref(), PAGE)))
}

/// `POST /api/v1/plugins/{plugin}/keys/get`.
pub(super) async fn get(
    State(app): App,
    Name(name): Name,
    Json(body): Json<KeyName>,
) -> Result<Json<KeyValue>, Problem> {
    require_job(&app, &name)?;
    let view = app.observer.log().view();
    Ok(Json(Keys::new(&view.state, &name)?.get(&body.key)?))
}

/// `POST /api/v1/plugins/{plugin}/keys/put`.
pub(super) async fn put(State(app): App, Name(name): Name, Json(body): Json<PutKey>) -> ApiResult {
    let value = match (body.text, body.base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(encoded)) => decode(encoded, "base64")?,
        _ => return Err(Problem::bad("give either `text` or `base64`".to_owned())),
    };
    apply(&app, &name, KeyChange::Set(body.key, value)).await
}

/// `POST /api/v1/plugins/{plugin}/keys/delete`.
pub(super) async fn delete(
    State(app): App,
    Name(name): Name,
    Json(body): Json<KeyName>,
) -> ApiResult {
    apply(&app, &name, KeyChange::Delete(body.key)).await
}

/// `POST /api/v1/plugins/{plugin}/keys/set-version`.
pub(super) async fn set_version(
    State(app): App,
    Name(name): Name,
    Json(body): Json<StateVersion>,
) -> ApiResult {
    apply(&app, &name, KeyChange::SetVersion(body.version)).await
}

async fn apply(app: &AppState, name: &str, change: KeyChange) -> ApiResult {
    require_job(app, name)?;
    let outcome = keys::change(app.observer.log(), name, change).await?;
    let word = match outcome {
        Outcome::Written => "written",
        _ => "unchanged",
    };
    let note = "a tick in progress can overwrite the change";
    let Json(done) = Done::with_note(word, note.to_owned());
    Ok(Json(done.with_notice(app, Effect::of(outcome))))
}
