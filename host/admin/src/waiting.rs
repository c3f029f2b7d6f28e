//! A minimal server that answers probes while the node waits for a dependency at startup.

use std::sync::{Arc, Mutex, PoisonError};

use aedile_clock::SharedClock;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use crate::api::{Json, Problem};
use crate::ready::{ALIVE, Check, Ready};
use crate::server::{Admin, Listener};
use crate::{AdminOptions, assets, gate};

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
struct Room {
    options: AdminOptions,
    reason: Mutex<Reason>,
}

impl Room {
    /// Returns the dependency, with its error if the client is authorized to see it.
    fn reason(&self, headers: &HeaderMap) -> (Part, Option<String>) {
        let reason = self.reason.lock().unwrap_or_else(PoisonError::into_inner);
        let may = gate::may_know(&self.options, headers);
        (reason.0, may.then(|| reason.1.clone()))
    }
}

/// The admin server of a node that has not started yet.
#[derive(Debug)]
pub struct Waiting {
    room: Arc<Room>,
    admin: Admin,
    listener: Listener,
}

impl Waiting {
    pub(crate) fn new(listener: Listener, clock: SharedClock, part: Part, text: String) -> Self {
        let room = Arc::new(Room {
            options: listener.options.clone(),
            reason: Mutex::new((part, text)),
        });
        let mut app = Router::new()
            .route("/livez", get(alive))
            .route("/readyz", get(is_ready));
        for path in assets::paths() {
            app = app.route(path, get(asset));
        }
        let app = app
            .fallback(nothing)
            .layer(from_fn_with_state(room.clone(), door))
            .with_state(room.clone());
        Self {
            room,
            admin: listener.answer(app, clock),
            listener,
        }
    }

    /// Updates the reported dependency and error.
    pub fn say(&self, part: Part, text: String) {
        let mut reason = self
            .room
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
async fn door(State(room): State<Arc<Room>>, request: Request, next: Next) -> Response {
    let allowed = gate::check_page(&room.options, request.headers(), request.uri());
    let mut response = match allowed {
        Ok(()) => next.run(request).await,
        Err(refused) => gate::refuse(refused),
    };
    gate::finish(&mut response);
    response
}

async fn alive() -> Response {
    Json(ALIVE).into_response()
}

async fn is_ready(State(room): State<Arc<Room>>, headers: HeaderMap) -> Response {
    let (part, reason) = room.reason(&headers);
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

async fn nothing(State(room): State<Arc<Room>>, headers: HeaderMap) -> Response {
    let text = match room.reason(&headers).1 {
        Some(reason) => format!("the node has not started yet: {reason}"),
        None => "the node has not started yet; see its log for the reason".to_owned(),
    };
    Problem::new(503, "starting", text).into_response()
}
