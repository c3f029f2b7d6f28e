//! A minimal server that answers probes while the node waits for a dependency at startup.

use std::sync::{Arc, Mutex, PoisonError};

use aedile_clock::SharedClock;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use crate::audience::Audience;
use crate::options::AdminOptions;
use crate::ready::{ALIVE, Check, Ready};
use crate::response::{Json, Problem};
use crate::server::{Admin, Listener};
use crate::{assets, middleware};

/// A dependency that a node needs in order to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The metadata database.
    Database,
    /// The object storage.
    Storage,
}

/// The unavailable dependency and its error.
type Reason = (Part, String);

#[derive(Debug)]
struct StartupState {
    options: AdminOptions,
    reason: Mutex<Reason>,
}

impl StartupState {
    /// Returns the dependency, with its error if the client is authorized to see it.
    fn reason(&self, headers: &HeaderMap) -> (Part, Option<String>) {
        let reason = self.reason.lock().unwrap_or_else(PoisonError::into_inner);
        let may = Audience::of(&self.options, headers).may_see_reasons(&self.options);
        (reason.0, may.then(|| reason.1.clone()))
    }
}

/// The admin server of a node that has not started yet.
#[derive(Debug)]
pub struct Waiting {
    state: Arc<StartupState>,
    admin: Admin,
    listener: Listener,
}

impl Listener {
    /// Serves probes that report why the node cannot start yet, until [`Waiting::end`].
    pub fn wait(self, clock: SharedClock, part: Part, reason: String) -> Waiting {
        Waiting::new(self, clock, part, reason)
    }
}

impl Waiting {
    pub(crate) fn new(listener: Listener, clock: SharedClock, part: Part, text: String) -> Self {
        let state = Arc::new(StartupState {
            options: listener.options.clone(),
            reason: Mutex::new((part, text)),
        });
        let mut router = Router::new()
            .route("/livez", get(alive))
            .route("/readyz", get(is_ready));
        for path in assets::paths() {
            router = router.route(path, get(asset));
        }
        let router = router
            .fallback(not_started)
            .layer(from_fn_with_state(state.clone(), check_access))
            .with_state(state.clone());
        Self {
            state,
            admin: listener.serve_router(router, clock),
            listener,
        }
    }

    /// Updates the reported dependency and error.
    pub fn say(&self, part: Part, text: String) {
        let mut reason = self
            .state
            .reason
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *reason = (part, text);
    }

    /// Stops serving and returns the socket. Requests in progress finish in the background,
    /// and new connections queue until [`Listener::serve`].
    pub fn end(self) -> Listener {
        drop(self.admin);
        self.listener
    }
}

/// Applies the same host and origin checks as the full server.
async fn check_access(
    State(state): State<Arc<StartupState>>,
    request: Request,
    next: Next,
) -> Response {
    let allowed =
        middleware::check_host_and_origin(&state.options, request.headers(), request.uri());
    let mut response = match allowed {
        Ok(()) => next.run(request).await,
        Err(refused) => middleware::refuse(refused),
    };
    middleware::finish(&mut response);
    response
}

async fn alive() -> Response {
    Json(ALIVE).into_response()
}

async fn is_ready(State(state): State<Arc<StartupState>>, headers: HeaderMap) -> Response {
    let (part, reason) = state.reason(&headers);
    let name = match part {
        Part::Database => "database",
        Part::Storage => "storage",
    };
    let found = Ready {
        ready: false,
        checks: vec![Check {
            name,
            ok: false,
            reason,
        }],
    };
    (StatusCode::SERVICE_UNAVAILABLE, Json(found)).into_response()
}

async fn asset(uri: Uri) -> Response {
    let gone = || StatusCode::NOT_FOUND.into_response();
    assets::file(uri.path()).unwrap_or_else(gone)
}

async fn not_started(State(state): State<Arc<StartupState>>, headers: HeaderMap) -> Response {
    let text = match state.reason(&headers).1 {
        Some(reason) => format!("the node has not started yet: {reason}"),
        None => "the node has not started yet; see its log for the reason".to_owned(),
    };
    Problem::new(503, "starting", text).into_response()
}
