//! The HTTP API: the router, probes and fallback handlers.

mod actions;
mod divergence;
pub(crate) mod events;
mod explain;
mod holds;
mod jobs;
mod keys;

mod lease;
mod name;
mod parked;
mod plugins;

mod read;
mod recovery;
mod requested;
mod roster;
mod routes;
mod runs;
mod tasks;
mod usage;

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Extension, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use routes::routes;
pub(crate) use usage::run_scans;

use crate::audience::Audience;
use crate::openapi::OPENAPI;
use crate::ready::{ALIVE, Check, ready};
use crate::response::{Json, MAX_BODY, Problem};
use crate::state::AppState;
use crate::{assets, metrics, middleware};

/// Builds the router for the API and the dashboard.
pub(crate) fn router(app: Arc<AppState>) -> Router {
    let mut router = Router::new();
    for route in routes() {
        router = router.route(route.path, route.handler);
    }
    for path in assets::paths() {
        router = router.route(path, get(asset));
    }
    router
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(axum::middleware::from_fn_with_state(
            app.clone(),
            middleware::handle,
        ))
        .with_state(app)
}

/// Generates the OpenAPI 3.1 document. [`OPENAPI`] holds the same text.
#[cfg(feature = "openapi")]
pub fn generate_openapi() -> String {
    crate::openapi::document(routes().map(|route| (route.path, route.operation)))
}

async fn alive(State(app): State<Arc<AppState>>) -> Response {
    let reason = match (app.observer.is_running(), app.observer.stall()) {
        (true, None) => return Json(ALIVE).into_response(),
        (true, Some(_)) => "the node has stopped making progress",
        (false, _) => "the node has stopped",
    };
    Problem::new(503, "stopped", reason.to_owned()).into_response()
}

async fn is_ready(
    State(app): State<Arc<AppState>>,
    Extension(audience): Extension<Audience>,
) -> Response {
    let mut found = ready(&app, &app.observer.status());
    if !audience.may_see_reasons(&app.options) {
        let silent = |check: Check| Check {
            reason: None,
            ..check
        };
        found.checks = found.checks.into_iter().map(silent).collect();
    }
    let status = if found.ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(found)).into_response()
}

async fn scrape(State(app): State<Arc<AppState>>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], metrics::render(&app)).into_response()
}

async fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn asset(uri: Uri) -> Response {
    match assets::file(uri.path()) {
        Some(response) => response,
        None => not_found(uri).await,
    }
}

async fn not_found(uri: Uri) -> Response {
    let text = format!(
        "{} not found; see /api/v1/openapi.json for the available paths",
        uri.path()
    );
    Problem::new(404, "no-such-path", text).into_response()
}

async fn method_not_allowed(uri: Uri) -> Response {
    let text = format!(
        "method not allowed for {}; see /api/v1/openapi.json for its methods",
        uri.path()
    );
    Problem::new(405, "method", text).into_response()
}
