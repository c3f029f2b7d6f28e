//! Dashboard files embedded in the binary.

use axum::http::header;
use axum::response::{IntoResponse, Response};

macro_rules! files {
    ($($path:literal, $kind:ident, $file:literal;)*) => {
        &[$(($path, $kind, include_str!(concat!("assets/", $file))),)*]
    };
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

/// URL path, content type and contents of each file.
const FILES: &[(&str, &str, &str)] = files! {
    "/", HTML, "index.html";
    "/assets/style.css", CSS, "style.css";
    "/assets/app.js", SCRIPT, "app.js";
    "/assets/chart.js", SCRIPT, "chart.js";
    "/assets/dialog.js", SCRIPT, "dialog.js";
    "/assets/dom.js", SCRIPT, "dom.js";
    "/assets/durations.js", SCRIPT, "durations.js";
    "/assets/groups.js", SCRIPT, "groups.js";
    "/assets/health.js", SCRIPT, "health.js";
    "/assets/held.js", SCRIPT, "held.js";
    "/assets/job.js", SCRIPT, "job.js";
    "/assets/jobs.js", SCRIPT, "jobs.js";
    "/assets/operations.js", SCRIPT, "operations.js";
    "/assets/parts.js", SCRIPT, "parts.js";
    "/assets/plugin.js", SCRIPT, "plugin.js";
    "/assets/rollout.js", SCRIPT, "rollout.js";
    "/assets/refresh.js", SCRIPT, "refresh.js";
    "/assets/requested.js", SCRIPT, "requested.js";
    "/assets/run.js", SCRIPT, "run.js";
    "/assets/runs.js", SCRIPT, "runs.js";
    "/assets/schedule.js", SCRIPT, "schedule.js";
    "/assets/storage.js", SCRIPT, "storage.js";
    "/assets/tasks.js", SCRIPT, "tasks.js";
    "/assets/text.js", SCRIPT, "text.js";
    "/assets/view.js", SCRIPT, "view.js";
    "/assets/icon.svg", SVG, "icon.svg";
};

/// The URL paths of all files.
pub(crate) fn paths() -> impl Iterator<Item = &'static str> {
    FILES.iter().map(|(path, ..)| *path)
}

/// Serves the file at `path`, if there is one.
pub(crate) fn file(path: &str) -> Option<Response> {
    let (_, kind, text) = FILES.iter().find(|(known, ..)| *known == path)?;
    Some(([(header::CONTENT_TYPE, *kind)], *text).into_response())
}
