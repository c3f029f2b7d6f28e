//! The HTTP API: the router, probes and fallback handlers.

mod actions;
mod divergence;
mod explain;
mod holds;
mod json;
mod lease;
mod name;
mod parked;
mod plugins;
mod problem;
mod read;
mod routes;
mod run_detail;
mod runs;
mod tasks;

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

pub(crate) use json::Json;
pub(crate) use problem::Problem;
pub(crate) use read::overview;
pub(crate) use routes::routes;

use crate::ready::{ALIVE, Check, ready};
use crate::site::Site;
use crate::{OPENAPI, assets, gate, metrics};

/// Builds the router for the API and the dashboard.
pub(crate) fn router(site: Arc<Site>) -> Router {
    let mut router = Router::new();
    for route in routes() {
        router = router.route(route.path, route.handler);
    }
    for path in assets::paths() {
        router = router.route(path, get(asset));
    }
    router
        .fallback(nothing)
        .method_not_allowed_fallback(other_method)
        .layer(DefaultBodyLimit::max(gate::BODY))
        .layer(axum::middleware::from_fn_with_state(
            site.clone(),
            gate::gate,
        ))
        .with_state(site)
}

async fn alive(State(site): State<Arc<Site>>) -> Response {
    if site.observer.is_running() {
        return Json(ALIVE).into_response();
    }
    Problem::new(503, "stopped", "the node has stopped".to_owned()).into_response()
}

async fn is_ready(State(site): State<Arc<Site>>, headers: HeaderMap) -> Response {
    let mut found = ready(&site, &site.observer.status());
    if !gate::may_know(&site.options, &headers) {
        let silent = |check: Check| Check {
            reason: None,
            ..check
        };
        found.checks = found.checks.into_iter().map(silent).collect();
    }
    let status = match found.ready {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, Json(found)).into_response()
}

async fn scrape(State(site): State<Arc<Site>>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], metrics::render(&site)).into_response()
}

async fn openapi() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn asset(uri: Uri) -> Response {
    match assets::file(uri.path()) {
        Some(response) => response,
        None => nothing(uri).await,
    }
}

async fn nothing(uri: Uri) -> Response {
    let text = format!(
        "{} not found; see /api/v1/openapi.json for the available paths",
        uri.path()
    );
    Problem::new(404, "no-such-path", text).into_response()
}

async fn other_method(uri: Uri) -> Response {
    let text = format!(
        "method not allowed for {}; see /api/v1/openapi.json for its methods",
        uri.path()
    );
    Problem::new(405, "method", text).into_response()
}
